# shellcheck shell=bash
# Shared by all suites: installing, starting servers, cleaning up. Sourcing it makes the shell strict.
# A suite first installs what it needs, then calls begin_tests.
#
#   SUITES=short     runs the short form of the suite, as the gate does; default: the full form
#   INSTALL_ONLY=1   ends the suite at begin_tests
#   VERSIONS=newest  installs the newest versions of others' programs; default: those pinned in tests/suites/versions
#   TINYKV_BIN       the server to test; default: a release build of this tree
#   REDIS8, VALKEY9  the programs of Redis 8.8 and Valkey 9.1; default: those of conda-forge
#   TINYKV_TRIALS    the program `trials`; default: a release build of this tree

set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
CACHE=$(realpath -m "$ROOT/target/suites")
mkdir -p "$CACHE"
PINS=$ROOT/tests/suites/versions
WORK=$(mktemp -d)
PIDS=()
# A node also listens 10000 higher. Both ports stay below 32768, where the ports of outgoing connections begin.
NEXT_PORT=$((20000 + $$ % 2000))

clean_up() {
    for pid in "${PIDS[@]}"; do
        kill "$pid" 2>/dev/null || true
    done
    for pid in "${PIDS[@]}"; do
        wait "$pid" 2>/dev/null || true
    done
    rm -rf "$WORK"
}
trap clean_up EXIT

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# holds PATTERN: whether a line of the input matches. Unlike grep -q it reads all input, so the writer gets no SIGPIPE.
holds() {
    local text
    text=$(cat)
    grep -q -e "$1" <<<"$text"
}

# quietly COMMAND...: shows its output only if it fails.
quietly() {
    local output
    output=$("$@" 2>&1) || { tail -40 <<<"$output" >&2; fail "$*"; }
}

# ---- Short and full form ----

is_short() {
    [ "${SUITES:-full}" = short ]
}

# short_form OMITTED: as is_short, and tells what only the full form tests. Each suite calls it at most once.
short_form() {
    is_short && echo "short form, without $1"
}

[[ ${SUITES:-full} =~ ^(short|full)$ ]] || fail "SUITES=$SUITES: give short or full"
[[ ${VERSIONS:-pinned} =~ ^(pinned|newest)$ ]] || fail "VERSIONS=$VERSIONS: give pinned or newest"

# ---- Installing ----

# locked COMMAND...: suites may run side by side, but only one installs at a time.
locked() {
    (flock 9 && "$@") 9>"$CACHE/install.lock"
}

# apt_install PACKAGE
apt_install() {
    local install=(env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "$1")
    "${install[@]}" || { apt-get update -q && "${install[@]}"; }
}

# install_package PACKAGE: from Debian.
install_package() {
    echo "installing $1"
    quietly locked apt_install "$1"
}

# need COMMAND PACKAGE: installs a Debian package if the command is missing.
need() {
    command -v "$1" >/dev/null || install_package "$2"
    command -v "$1" >/dev/null || fail "the package $2 has no $1"
}

# once FOLDER COMMAND...: runs the command unless it has already succeeded for this folder.
once() {
    local folder=$1
    shift
    grep -qsxF -e "$*" "$folder/installed" && return
    mkdir -p "$folder" && "$@" && echo "$*" >>"$folder/installed"
}

# reset_folder FOLDER PINS: empties the folder unless it was installed from these pins. It keeps a copy of them.
reset_folder() {
    cmp -s "$2" "$1/${2##*/}" || { rm -rf "$1" && mkdir -p "$1" && cp "$2" "$1"; }
}

# pin FOLDER FILE: puts this file of $PINS into the folder. With VERSIONS=newest it is a renewed copy, which stays in $CACHE/newest.
pin() {
    local pins=$PINS/$2
    if [ "${VERSIONS:-}" = newest ]; then
        pins=$CACHE/newest/$2
        if [ ! -e "$pins" ]; then
            cp "$PINS/$2" "$WORK"
            quietly "$PINS/renew" "$WORK/$2"
            locked install -D -m 644 "$WORK/$2" "$pins"
        fi
    fi
    quietly locked reset_folder "$1" "$pins"
}

need_python() {
    need python3 python3
    python3 -c 'import ensurepip' 2>/dev/null || install_package python3-venv
}

# need_pypi NAME [PACKAGE...]: installs all of versions/NAME.pypi, or only these of its wanted packages, in the virtual environment
# $CACHE/NAME. Sets PYTHON to its interpreter.
need_pypi() {
    local venv=$CACHE/$1 file=$1.pypi package
    shift
    for package; do
        [[ "$(head -1 "$PINS/$file") " == *" $package "* ]] || fail "add $package to the first line of $PINS/$file, and renew that file"
    done
    [ $# -gt 0 ] || set -- --requirement "$venv/$file"
    need_python
    pin "$venv" "$file"
    PYTHON=$venv/bin/python
    quietly locked once "$venv" python3 -m venv "$venv"
    quietly locked once "$venv" "$PYTHON" -m pip install --disable-pip-version-check --constraint "$venv/$file" "$@"
}

# pypi_version NAME PACKAGE: prints the version that need_pypi has installed.
pypi_version() {
    sed -n "s/^$2==//p" "$CACHE/$1/$1.pypi"
}

# need_redis_py [PACKAGE...]: installs redis-py and the packages; sets PYTHON.
# shellcheck disable=SC2120 # The arguments are optional.
need_redis_py() {
    need_pypi python redis "$@"
}

# need_conda NAME PACKAGE: installs a program from conda-forge in $CACHE/NAME/env/bin. It needs micromamba, which Debian does not have.
# A package that versions/programs.conda lacks must name its version.
need_conda() {
    local folder=$CACHE/$1 package
    command -v micromamba >/dev/null || fail "micromamba is missing: it installs $2 from conda-forge"
    pin "$folder" programs.conda
    package=$(grep "^${2}[=.]" "$folder/programs.conda") || package=$2
    [[ $package == *=* ]] || fail "add $2 to the first line of $PINS/programs.conda, and renew that file"
    quietly locked once "$folder" micromamba create --yes --prefix "$folder/env" --override-channels --channel conda-forge "$package"
}

# need_newer_servers: sets REDIS8 and VALKEY9 to the programs of Redis 8.8 and Valkey 9.1, unless they are set.
need_newer_servers() {
    [ -n "${REDIS8:-}" ] || need_conda redis8 redis-server=8.8
    [ -n "${VALKEY9:-}" ] || need_conda valkey9 valkey-server=9.1
    REDIS8=${REDIS8:-$CACHE/redis8/env/bin/redis-server}
    VALKEY9=${VALKEY9:-$CACHE/valkey9/env/bin/valkey-server}
}

# need_node: fails without Node.js. Debian's is too old, so it is not installed.
need_node() {
    command -v npm >/dev/null || fail "npm is missing: install Node.js 26 or later"
}

# need_node_clients: the packages of versions/package.json.
need_node_clients() {
    need_npm ""
}

# need_npm PREFIX: installs the packages of versions/PREFIXpackage.json, and makes node look there.
need_npm() {
    local folder=$CACHE/${1}node
    need_node
    pin "$folder" "${1}package-lock.json"
    [ -z "$1" ] || locked cp "$folder/${1}package-lock.json" "$folder/package-lock.json"
    locked cp "$PINS/${1}package.json" "$folder/package.json"
    quietly locked once "$folder" npm ci --engine-strict --prefix "$folder" --no-audit --no-fund
    export NODE_PATH=$folder/node_modules
}

# download_redis_source FOLDER [RELEASE]: Debian's source package of redis, into FOLDER/source. RELEASE is one of Debian, by default
# the system's; it is looked for in the archives that apt knows. The package lists are in FOLDER, so the system's stay as they are.
download_redis_source() {
    local apt=$1 own archive
    local options=(-q -o "Dir::Etc::sourcelist=$apt/sources.list" -o Dir::Etc::sourceparts=-
        -o "Dir::State::lists=$apt/lists" -o "Dir::Cache=$apt")
    own=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
    rm -rf "$apt/source"
    mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$apt/source"
    # shellcheck disable=SC2016 # apt expands the format.
    for archive in $(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $own" "Component: main" | sort -u); do
        echo "deb-src $archive ${2:-$own} main" >"$apt/sources.list"
        (cd "$apt/source" && apt-get "${options[@]}" update && apt-get "${options[@]}" source --download-only redis) && return
    done
    echo "no archive that apt knows for $own has the source package redis in ${2:-$own}"
    return 1
}

need_redis_source() {
    quietly locked once "$CACHE/apt" download_redis_source "$CACHE/apt"
}

# unpack_redis_source FOLDER [TAR OPTION...]: Debian's source package of redis.
unpack_redis_source() {
    mkdir "$1"
    tar -xf "$CACHE"/apt/source/redis_*.orig.tar.gz -C "$@"
}

# ---- Our programs ----

# The last release: version 0.13.0.
RELEASE=144c1c4723622b332336c495422579ada2913e73

# build_release PROGRAM: without optimisation, which would take longer than the tests. Only the program is kept.
build_release() {
    local source=$WORK/release
    echo "building the release $RELEASE"
    need git git
    # Root may run this in another user's clone.
    local git=(git -c "safe.directory=$ROOT" -C "$ROOT")
    "${git[@]}" cat-file -e "$RELEASE" 2>/dev/null || quietly "${git[@]}" fetch origin "$RELEASE"
    mkdir -p "$source" "$(dirname "$1")"
    "${git[@]}" archive "$RELEASE" | tar -x -C "$source"
    sed -i '/^\[profile.dev.package\]/,/^$/d' "$source/Cargo.toml"
    CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=false CARGO_PROFILE_DEV_OVERFLOW_CHECKS=false quietly nice \
        cargo build --locked --manifest-path "$source/Cargo.toml" --target-dir "$source/target" --package tinykv-server --bin tinykv-server
    # An interrupted copy must not count as the program.
    cp "$source/target/debug/tinykv-server" "$1.$$"
    mv "$1.$$" "$1"
}

# need_release: sets TINYKV_RELEASED_BIN to the server of the last release, unless it is set.
need_release() {
    [ -z "${TINYKV_RELEASED_BIN:-}" ] || return 0
    TINYKV_RELEASED_BIN=$CACHE/released/$RELEASE/tinykv-server
    [ -x "$TINYKV_RELEASED_BIN" ] || build_release "$TINYKV_RELEASED_BIN"
}

# begin_tests: ends the installing, and builds the server unless TINYKV_BIN names one.
begin_tests() {
    [ -z "${INSTALL_ONLY:-}" ] || exit 0
    if [ -z "${TINYKV_BIN:-}" ]; then
        (cd "$ROOT" && cargo build --release --locked --quiet --bin tinykv-server)
        TINYKV_BIN=$ROOT/target/release/tinykv-server
    fi
    TINYKV_BIN=$(realpath "$TINYKV_BIN")
    export TINYKV_BIN
}

# trials ARGUMENT...: runs tests/examples/trials. The first call builds it and sets TINYKV_TRIALS, unless that is set.
trials() {
    if [ -z "${TINYKV_TRIALS:-}" ]; then
        (cd "$ROOT" && cargo build --release --locked --quiet -p tests --example trials) || fail "trials does not compile"
        TINYKV_TRIALS=$ROOT/target/release/examples/trials
    fi
    "$TINYKV_TRIALS" "$@"
}

# extract_programs PAGE: copies the page to $WORK/page.md, and its programs beside it. A program is a block whose first line is a comment
# with its file's name.
extract_programs() {
    cp "$ROOT/$1" "$WORK/page.md"
    (cd "$WORK" && awk '/^```/ { file = "" } /^(#|\/\/) [A-Za-z]+\.[a-z]+$/ { file = $2 } file { print > file }' page.md)
}

# ---- Servers ----

# free_port: sets PORT to a free port. The port 10000 higher, for links between nodes, is free too.
free_port() {
    while :; do
        NEXT_PORT=$((NEXT_PORT + 1))
        (exec 3<>"/dev/tcp/127.0.0.1/$NEXT_PORT") 2>/dev/null && continue
        (exec 3<>"/dev/tcp/127.0.0.1/$((NEXT_PORT + 10000))") 2>/dev/null && continue
        PORT=$NEXT_PORT
        return
    done
}

# launch PORT NAME OPTIONS...: starts a server; sets PID.
launch() {
    local port=$1 name=$2
    shift 2
    "$TINYKV_BIN" --bind 127.0.0.1 --port "$port" --dir "$WORK/$name" "$@" >>"$WORK/$name.log" 2>&1 &
    PID=$!
    PIDS+=("$PID")
}

# await PORT NAME: waits until the server has loaded its data and answers.
await() {
    for _ in $(seq 600); do
        [ "$(redis-cli -p "$1" ping 2>/dev/null)" = PONG ] && return
        sleep 0.1
    done
    cat "$WORK/$2.log" >&2
    fail "no server answers on port $1"
}

# start_server OPTIONS...: a single node; sets PORT and PID.
# shellcheck disable=SC2120 # The options are optional.
start_server() {
    free_port
    launch "$PORT" "node-$PORT" "$@"
    await "$PORT" "node-$PORT"
}

# choose_cluster_ports: for the nodes 1 to 3. Sets PORT_OF (by id), PORTS (from index 0) and PEERS (for --cluster-peers).
choose_cluster_ports() {
    local id
    PORT_OF=() PEERS=""
    for id in 1 2 3; do
        free_port
        PORT_OF[id]=$PORT
        PEERS+=${PEERS:+,}$id@127.0.0.1:$PORT
    done
    PORTS=("${PORT_OF[@]}")
}

# start_cluster OPTIONS...: three nodes; sets LEADER and FOLLOWER (ports), and the variables of choose_cluster_ports.
# shellcheck disable=SC2034,SC2120 # The suites read FOLLOWER. The options are optional.
start_cluster() {
    local id port
    choose_cluster_ports
    for id in 1 2 3; do
        launch "${PORT_OF[id]}" "cluster-$id" --node-id "$id" --cluster-secret suites --cluster-peers "$PEERS" "$@"
    done
    for id in 1 2 3; do
        await "${PORT_OF[id]}" "cluster-$id"
    done
    LEADER=""
    for _ in $(seq 600); do
        for port in "${PORTS[@]}"; do
            if redis-cli -p "$port" info raft | holds "^raft_role:leader"; then
                LEADER=$port
            else
                FOLLOWER=$port
            fi
        done
        [ -n "$LEADER" ] && return
        sleep 0.1
    done
    fail "the three nodes elect no leader"
}

# run_on_three_nodes SCRIPT OPTION...: runs a script that uses sharding/nodes.py. If it fails, the nodes' logs are kept.
run_on_three_nodes() {
    local logs
    choose_cluster_ports
    "$PYTHON" "$ROOT/tests/suites/$1" "$TINYKV_BIN" "$WORK" "${PORTS[@]}" "${@:2}" && return
    logs=$(mktemp -d)
    cp "$WORK"/*.log "$logs"
    fail "see above; the nodes' logs are in $logs"
}

# leader_now [OLD]: prints the id of the leader. Fails if there is none, or if it is the node OLD.
leader_now() {
    local id
    for id in 1 2 3; do
        [ "$id" = "${1:-}" ] && continue
        if timeout 1 redis-cli -p "${PORT_OF[$id]}" info raft 2>/dev/null | holds "^raft_role:leader"; then
            echo "$id"
            return
        fi
    done
    return 1
}

# leader [OLD]: waits until leader_now succeeds.
leader() {
    for _ in $(seq 300); do
        leader_now "${1:-}" && return
        sleep 0.1
    done
    fail "no node leads${1:+ instead of node $1}"
}

# replicas_agree: waits until the three nodes have the same data.
replicas_agree() {
    local digests
    for _ in $(seq 300); do
        digests=$(for id in 1 2 3; do redis-cli -p "${PORT_OF[$id]}" raft.digest | tr '\n' ' '; echo; done | sort -u | wc -l)
        [ "$digests" = 1 ] && return
        sleep 0.1
    done
    fail "the replicas differ"
}
