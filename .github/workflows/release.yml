# Publishes the archives, the Debian packages, the image and the Helm chart for a tag such as v1.2.3. With v1.2.3-rc1 it is a pre-release.
# It publishes the wheels and the npm package to their registries only if the repository's variables PUBLISH_PYPI and PUBLISH_NPM are "yes".
# docs/installing.md explains the setup.
name: release

on:
  push:
    tags: ["v[0-9]*"]

# Each job names its own. The one that runs the code of dependencies can only read.
permissions: {}

defaults:
  run:
    shell: bash

env:
  # The link in the wheels and the npm package.
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  version:
    runs-on: ubuntu-26.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Compare the tag with Cargo.toml
        id: names
        # The name of an image has no capitals.
        run: |
          version=$(python3 -c 'import tomllib; print(tomllib.load(open("Cargo.toml", "rb"))["workspace"]["package"]["version"])')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml says $version. Delete the tag, and tag a commit with that version."
            exit 1
          fi
          printf 'version=%s\nimage=ghcr.io/%s\n' "$version" "${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"

  # Nothing is pushed or published before this commit has passed the gate, every step of `.ci/run --full`, and the tests on AArch64.
  tests:
    needs: version
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  # Each processor has its own runner, because packaging/build runs the server to optimise it.
  packages:
    needs: version
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-26.04 }
          - { arch: arm64, runner: ubuntu-26.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    container:
      # The same Rust as in ci.yml. Debian 12 has the oldest glibc that the packages support.
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Prepare
        # The checkout belongs to the runner's user, so git refuses it to root.
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add llvm-tools
          apt-get update
          apt-get install -y --no-install-recommends python3-venv
      - run: packaging/build --only debian,archive,wheel
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: packages-${{ matrix.arch }}
          path: |
            target/packages/tinykv*
            !target/packages/tinykv_server-*.tar.gz
          if-no-files-found: error
      # Both runners make the same source distribution, and only PyPI needs it.
      - if: matrix.arch == 'amd64'
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: source-distribution
          path: target/packages/tinykv_server-*.tar.gz
          if-no-files-found: error

  # One npm package has the servers of both archives.
  npm-package:
    needs: [version, packages]
    runs-on: ubuntu-26.04
    timeout-minutes: 10
    permissions:
      contents: read
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: packages-{amd64,arm64}
          merge-multiple: true
          path: target/packages
      - name: Pack
        working-directory: target/packages
        run: |
          for archive in tinykv-*.tar.gz; do tar -xf "$archive"; done
          ../../packaging/npm/pack . "$VERSION" "x64=tinykv-$VERSION-linux-x86_64" "arm64=tinykv-$VERSION-linux-aarch64"
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: packages-npm
          path: target/packages/*.tgz
          if-no-files-found: error

  # A registry never accepts a version twice, so both processors run the very files that will be published.
  installations:
    needs: npm-package
    strategy:
      matrix:
        runner: [ubuntu-26.04, ubuntu-26.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Install the wheel and the npm package, and run their servers
        run: |
          python3 -m venv venv
          venv/bin/pip install --no-index --pre --find-links . tinykv-server
          npm install --offline --no-audit --prefix . ./tinykv-server-*.tgz
          for folder in venv/bin node_modules/.bin; do
            "$folder/tinykv-server" --version
            "$folder/tinykv-test-server" --version
          done

  # The image has the server of the archive.
  images:
    needs: [version, tests, packages, installations]
    strategy:
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-26.04 }
          - { arch: arm64, runner: ubuntu-26.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    permissions:
      contents: read
      packages: write
    env:
      IMAGE: ${{ needs.version.outputs.image }}:${{ needs.version.outputs.version }}-${{ matrix.arch }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: packages-${{ matrix.arch }}
          path: target/packages
      - name: Build
        # The label links the image to this repository.
        run: |
          tar -xf target/packages/tinykv-*.tar.gz -C target/packages --strip-components=1
          docker buildx build --load --file packaging/Dockerfile --build-context server=target/packages --tag "$IMAGE" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
      - name: Check that it has the licences, and takes a write
        run: |
          docker run --rm --entrypoint test "$IMAGE" -s /usr/local/share/doc/tinykv/third-party.txt
          docker run --detach --name tinykv "$IMAGE"
          for _ in $(seq 60); do
            [ "$(docker exec tinykv redis-cli SET key value)" != OK ] || exit 0
            sleep 1
          done
          docker logs tinykv
          exit 1
      - name: Push
        env:
          TOKEN: ${{ github.token }}
        run: |
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker push "$IMAGE"

  publish:
    needs: [version, images]
    runs-on: ubuntu-26.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
      IMAGE: ${{ needs.version.outputs.image }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          path: source
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Pack the chart
        # The runner has Helm.
        run: source/packaging/chart package "$VERSION" "$IMAGE"
      - name: Checksums
        # GitHub would replace the ~ in the name of a pre-release's package, and its checksum would name no file.
        run: |
          for file in tinykv*; do
            [[ $file != *~* ]] || mv "$file" "${file//\~/.}"
          done
          sha256sum tinykv* >SHA256SUMS
      - name: One image for both processors
        env:
          TOKEN: ${{ github.token }}
        run: |
          tags=(--tag "$IMAGE:$VERSION")
          [[ $VERSION == *-* ]] || tags+=(--tag "$IMAGE:latest")
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          docker buildx imagetools create "${tags[@]}" "$IMAGE:$VERSION-amd64" "$IMAGE:$VERSION-arm64"
      - name: Push the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm push "tinykv-$VERSION.tgz" "oci://$IMAGE/charts"
      - name: Release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          changelog=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md
          notes="See the [changelog]($changelog). The image is \`$IMAGE:$VERSION\`, and the chart \`oci://$IMAGE/charts/tinykv\`."
          options=(--verify-tag --title "TinyKV $VERSION" --notes "$notes")
          [[ $VERSION != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" "${options[@]}" tinykv* SHA256SUMS
      - name: Say that PyPI is skipped
        if: vars.PUBLISH_PYPI != 'yes'
        run: echo "::notice::The wheels are attached to the release, but not published to PyPI, because PUBLISH_PYPI is not yes."
      - name: Say that npm is skipped
        if: vars.PUBLISH_NPM != 'yes'
        run: echo "::notice::The npm package is attached to the release, but not published to npm, because PUBLISH_NPM is not yes."

  # Both registries use trusted publishing: they accept this workflow's identity in the job's environment, and no token is stored.
  pypi:
    needs: publish
    if: vars.PUBLISH_PYPI == 'yes'
    runs-on: ubuntu-26.04
    timeout-minutes: 10
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          merge-multiple: true
          pattern: "{packages-*,source-distribution}"
      - run: mkdir dist && mv tinykv_server-* dist
      - uses: pypa/gh-action-pypi-publish@7245906fb61fa33a13554f9d5fb856fe61758086 # v1.14.3
        with:
          # A repeated job uploads the files that the failed one has left out.
          skip-existing: true

  npm:
    needs: [version, publish]
    if: vars.PUBLISH_NPM == 'yes'
    runs-on: ubuntu-26.04
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write
    env:
      VERSION: ${{ needs.version.outputs.version }}
    steps:
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: packages-npm
      - name: Publish
        run: |
          tag=latest
          [[ $VERSION != *-* ]] || tag=next
          npm publish --tag "$tag" "./tinykv-server-$VERSION.tgz"
