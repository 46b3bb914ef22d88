# shellcheck shell=bash
# The part pip-npm of packages.sh. test-server.sh runs pytest-redis and redis-memory-server with the same two packages.
. "$(dirname "${BASH_SOURCE[0]}")/pip-npm.sh"

# is_rejected PATTERN COMMAND...: the command fails, and its output matches.
is_rejected() {
    local output
    ! output=$("${@:2}" 2>&1) || fail "${*:2} succeeds"
    holds "$1" <<<"$output" || fail "${*:2} does not say '$1', but: $output"
}

# serves COMMAND SIGNAL EXIT_CODE: the process that a caller starts is the server itself, and gets its arguments unchanged.
serves() {
    local pid code=0 password='two "words" *'
    free_port
    "$1" --bind 127.0.0.1 --port "$PORT" --requirepass "$password" >"$WORK/node-$PORT.log" 2>&1 &
    pid=$!
    PIDS+=("$pid")
    REDISCLI_AUTH=$password await "$PORT" "node-$PORT"
    REDISCLI_AUTH=$password redis-cli -p "$PORT" info server | holds "^process_id:$pid.$" ||
        fail "a process stays between $1 and its caller"
    kill "-$2" "$pid"
    wait "$pid" 2>/dev/null || code=$?
    [ "$code" = "$3" ] || fail "$1 exits with $code after SIG$2"
}

# commands_work FOLDER
commands_work() {
    cd "$(mktemp -d -p "$WORK")" || exit
    [ "$("$1/tinykv-server" --version)" = "$("$TINYKV_BIN" --version)" ] || fail "$1 has another server"
    is_rejected "no-such-directive" "$1/tinykv-test-server" --no-such-directive 1
    # As pipx and uv install it.
    ln -s "$1/tinykv-test-server" link
    serves ./link TERM 0
    serves "$1/tinykv-test-server" KILL 137
    [ ! -e data ] || fail "$1/tinykv-test-server keeps data"
    serves "$1/tinykv-server" INT 0
    [ -d data ] || fail "$1/tinykv-server keeps no data"
}

# in_node_with CODE COMMAND...: every Node.js process of the command runs the code first.
in_node_with() {
    echo "$1" >"$WORK/preload.cjs"
    NODE_OPTIONS="--require $WORK/preload.cjs" "${@:2}"
}

# unsupported_platforms PROJECT: imitates them. The project has the npm package, and loses its server.
unsupported_platforms() {
    local command=$1/node_modules/.bin/tinykv-test-server packages=$WORK/packages fact
    _PYTHON_HOST_PLATFORM=linux-riscv64 is_rejected "not a supported wheel on this platform" pip_install "$WORK/other" "$packages"/*.whl
    _PYTHON_HOST_PLATFORM=linux-riscv64 is_rejected "It needs Linux on x86-64 or AArch64" \
        pip_install "$WORK/other" --find-links "$WORK/index" tinykv-server
    for fact in "'platform', { value: 'darwin' }" "'arch', { value: 'riscv64' }"; do
        fact="Object.defineProperty(process, $fact)"
        is_rejected "Unsupported platform for tinykv-server" in_node_with "$fact" npm_install "$WORK/other" "$packages"/*.tgz
        is_rejected "needs Linux with glibc on .*, but this is \(darwin\|.*riscv64\)" in_node_with "$fact" "$command" --version
    done
    is_rejected "needs Node.js >=26" in_node_with "delete process.execve" "$command" --version
    rm "$1"/node_modules/tinykv-server/*/tinykv-server
    is_rejected "cannot start the server: ENOENT" "$command" --version
    is_rejected "without glibc" in_node_with "process.report.getReport = () => ({ header: {} })" "$command" --version
}

# What only a release has: a pre-release's version, the libraries' licences, a link, and two processors. Scripts stand in for the servers.
as_in_a_release() {
    local out=$WORK/release cpu installed
    for cpu in x64 arm64; do
        printf '#!/bin/sh\necho %s\n' "$cpu" | install -D /dev/stdin "$out/$cpu/bin/tinykv-server"
        echo "licences for $cpu" | install -Dm644 /dev/stdin "$out/$cpu/share/doc/tinykv/third-party.txt"
    done
    export REPOSITORY_URL=https://tinykv.invalid/tinykv WHEEL=$TOOLS/wheel SOURCE_DATE_EPOCH=1700000000

    quietly "$ROOT/packaging/pypi/pack" "$out" 1.0.0-beta.2 "manylinux_2_17_$(uname -m)" "$out/x64"
    quietly "$TOOLS/twine" check --strict "$out"/tinykv_server-1.0.0b2{-*.whl,.tar.gz}
    quietly pip_install "$out/venv" "$out"/*.whl
    installed=$(echo "$out"/venv/lib/*/site-packages/tinykv_server-1.0.0b2.dist-info)
    cmp "$installed/licenses/LICENSE" "$ROOT/LICENSE"
    holds "licences for x64" <"$installed/licenses/third-party.txt" || fail "the wheel lacks the libraries' licences"
    is_rejected "Python has no version like" "$ROOT/packaging/pypi/pack" "$out" 1.0.0-nightly any "$out/x64"

    quietly "$ROOT/packaging/npm/pack" "$out" 1.0.0-beta.2 "x64=$out/x64" "arm64=$out/arm64"
    quietly npm_install "$out/project" "$out/tinykv-server-1.0.0-beta.2.tgz"
    installed=$out/project/node_modules/tinykv-server
    cmp "$installed/LICENSE" "$ROOT/LICENSE"
    holds "git+$REPOSITORY_URL.git" <"$installed/package.json" || fail "the npm package does not name its repository"
    for cpu in x64 arm64; do
        holds "licences for $cpu" <"$installed/$cpu/third-party.txt" || fail "the npm package lacks the libraries' licences for $cpu"
        in_node_with "Object.defineProperty(process, 'arch', { value: '$cpu' })" "$installed/../.bin/tinykv-server" | holds "^$cpu$" ||
            fail "the npm package does not start the server for $cpu"
    done
}

pip-npm() {
    local packages=$WORK/packages tag PYTHON=$TOOLS/python
    # This runs in a subshell, whose servers the suite does not know.
    trap 'kill "${PIDS[@]}" 2>/dev/null || true' EXIT
    (umask 077 && quietly packaging/build --binary "$TINYKV_BIN" --only wheel,npm --out "$WORK/again")
    (cd "$packages" && sha256sum --quiet --check "$WORK/again/SHA256SUMS") || fail "a second build gives other files"
    quietly "$TOOLS/twine" check --strict "$packages"/tinykv_server-*
    tag=$(basename "$packages"/*.whl .whl)
    "$TOOLS/auditwheel" show "$packages"/*.whl | tr '\n' ' ' | holds "following  *platform  *tag:  *\"${tag##*-}\"" ||
        fail "auditwheel does not confirm the tag of $tag"

    # As on PyPI, pip chooses between the wheel and the source distribution.
    install -D -t "$WORK/index" "$packages"/tinykv_server-*
    quietly pip_install "$WORK/a user/venv" --find-links "$WORK/index" tinykv-server
    commands_work "$WORK/a user/venv/bin"
    quietly npm_install "$WORK/a user/project" "$packages"/*.tgz
    commands_work "$WORK/a user/project/node_modules/.bin"
    unsupported_platforms "$WORK/a user/project"
    as_in_a_release
    echo "the wheel and the npm package are reproducible, install offline, pass on signals and exit codes, and reject other platforms"
}
