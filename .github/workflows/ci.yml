name: ci

on:
  push:
    # For a tag, release.yml calls this workflow.
    branches: ["**"]
  workflow_call:
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # For a release, once a week, and when started by hand, each step of `.ci/run --full` runs beside the gate.
  steps:
    runs-on: ubuntu-26.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: |
          echo gate >names
          case $GITHUB_EVENT_NAME/$GITHUB_REF_TYPE in schedule/* | workflow_dispatch/* | */tag) .ci/run --full >>names ;; esac
          echo "names=$(jq -Rnc '[inputs]' names)" >>"$GITHUB_OUTPUT"

  tests:
    needs: steps
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.steps.outputs.names) }}
    runs-on: ubuntu-26.04
    timeout-minutes: 90
    env:
      # The weekly run shows what others' releases have changed.
      VERSIONS: ${{ github.event_name == 'schedule' && 'newest' || 'pinned' }}
    # The suites need root and the packages of Debian 12: Ubuntu's Chromium is a snap, and its Redis changes with each release.
    # In this image root has cargo, and RUSTUP_HOME and CARGO_HOME do not depend on HOME, which GitHub changes.
    container:
      # One version of Rust, because each new clippy has new lints.
      image: rust:1.100-bookworm
      # --privileged allows mounts and namespaces. The host's /dev has new loop devices and a large /dev/shm.
      # --init reaps orphans, which would otherwise look like running servers.
      # The kubelets of the suite kubernetes need the host's cgroup controllers.
      options: --privileged --cgroupns host --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          # The upgrade suite builds the last release from the history.
          fetch-depth: 0
      # Debian's Node.js 18 is older than the client libraries support.
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      # The suites install Redis 8 and Valkey 9 from conda-forge.
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
      - name: Prepare
        # The checkout belongs to the runner's user, so git refuses it to root. The image has no package lists.
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
          apt-get update
      - name: Gate
        if: matrix.step == 'gate'
        run: .ci/run
      - name: Full step
        if: matrix.step != 'gate'
        run: .ci/run --full ${{ matrix.step }}

  # The units, the golden scripts, the simulation and real processes, on the other processor of a release.
  tests-aarch64:
    runs-on: ubuntu-26.04-arm
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo test --locked
        env:
          PROPTEST_RNG_SEED: 1
      - run: "cargo test --locked --test process -- --skip limits::"

  # macOS is for development, so no release waits for it. Tests that need Linux's /proc or /dev/full are left out.
  tests-macos:
    if: github.ref_type != 'tag'
    runs-on: macos-26
    timeout-minutes: 90
    env:
      PROPTEST_RNG_SEED: 1
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo build --release --locked --bin tinykv-server
      - run: cargo test --locked -p tinykv-os -p tinykv-base -p tinykv-lua
      - run: cargo test --locked --test all commands::golden
      - name: Real servers
        run: |
          cargo test --locked --test system --test process -- crashes:: jobs:: playground:: status_page::
        env:
          TINYKV_BIN: ${{ github.workspace }}/target/release/tinykv-server

  # .cargo/audit.toml lists the accepted advisories, each with its reason.
  advisories:
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: cargo install cargo-audit --locked
      - run: cargo audit
