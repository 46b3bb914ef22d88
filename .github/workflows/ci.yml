name: ci

on:
  push:
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The gate for each push and pull request. The full run once a week, and when started by hand.
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 60 || 360 }}
    # The suites need root and the packages of Debian 12: Ubuntu's Chromium is a snap, and its Redis changes with each release.
    # In this image root has cargo, and RUSTUP_HOME and CARGO_HOME do not depend on HOME, which GitHub changes.
    container:
      # One version of Rust, because each new clippy has new lints.
      image: rust:1.95-bookworm
      # --privileged allows mounts and namespaces. The host's /dev has new loop devices and a large /dev/shm.
      # --init reaps orphans, which would otherwise look like running servers.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Debian's Node.js 18 is older than the client libraries support.
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      # The suites install Redis 8 and Valkey 9 from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare
        # The checkout belongs to the runner's user, so git refuses it to root. The image has no package lists.
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
      - name: Gate
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: Full run
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: .ci/run --full

  # .cargo/audit.toml lists the accepted advisories, each with its reason.
  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo install cargo-audit --locked
      - run: cargo audit
