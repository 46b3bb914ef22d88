#!/usr/bin/env bash
# The test suites of redis-py, fakeredis and redis-rs, from their source packages, against tinykv-server and against Redis 8.8.
#
#   tests/suites/libraries.sh [redis-py | fakeredis | redis-rs]...
#
# Prints counts for both servers. Each test runs once. One that fails on tinykv-server makes the script fail, unless it also fails on
# redis-server or libraries/NAME.left-out excuses it. Tests that race against the clock run at the end, one at a time, and only on
# tinykv-server. They need a machine that does nothing else. Those of modules run only on tinykv-server too: no package of Redis
# has them all.
#
# With SHARDED_NODES, each tinykv-server is a node in the cluster of sharding/placed.py, which has this many nodes.
. "$(dirname "$0")/lib.sh"

NAMES=(fakeredis redis-py redis-rs)
if short_form "fakeredis, redis-rs, and redis-py's tests of RESP2, asyncio, Pub/Sub, connections, timing, time series and vector sets"; then
    NAMES=(redis-py)
fi
[ $# -eq 0 ] || NAMES=("$@")
HERE=$ROOT/tests/suites/libraries
STORE=$CACHE/libraries
LOGS=$STORE/logs${SHARDED_NODES:-}
# For one library on one server.
TIMEOUT_S=$((900 * ${SHARDED_NODES:-1}))

need python3 python3
need_newer_servers
need ip iproute2
need mount mount
need unshare util-linux
need_redis_py
export OPERATOR_PYTHON=$PYTHON
mkdir -p "$STORE"
export PYTHONDONTWRITEBYTECODE=1

# prepare_python PACKAGE: installs pytest, and unpacks the source of the installed version. Sets SOURCE and PYTHON.
prepare_python() {
    local version
    need_pypi libraries-python
    version=$(pypi_version libraries-python "$1")
    SOURCE=$STORE/$1-$version
    [ -e "$SOURCE.tar.gz" ] ||
        quietly "$PYTHON" -m pip download --no-deps --no-binary "$1" --dest "$STORE" "$1==$version"
    tar -xf "$SOURCE.tar.gz" -C "$STORE"
}

# prepare_redis_rs: compiles the crate's tests in a copy of libraries/redis-rs. Sets SOURCE and PYTHON.
prepare_redis_rs() {
    local crate file
    PYTHON=python3
    SOURCE=$STORE/redis-rs
    local options=(--locked --manifest-path "$SOURCE/Cargo.toml")
    rm -rf "$SOURCE/tests"
    cp -a "$HERE/redis-rs" "$STORE"
    crate=$(cargo metadata --quiet --format-version 1 "${options[@]}" |
        python3 -c 'import json, sys; print(*(p["manifest_path"] for p in json.load(sys.stdin)["packages"] if p["name"] == "redis"))')
    mkdir "$SOURCE/tests"
    # The other files need no server, or else modules, TLS, Redis Cluster, Sentinel, Redis 8 or a cloud account.
    for file in support test_{acl,async,basic,cache,geospatial,script,streams}.rs; do
        cp -a "$(dirname "$crate")/tests/$file" "$SOURCE/tests"
    done
    cargo test --quiet --no-run --message-format json-render-diagnostics --target-dir "$SOURCE/target" "${options[@]}" \
        >"$SOURCE/built.jsonl"
}

# start_tests NAME SERVER PHASE: in a network with only loopback, so the tests reach no server but their own. All their processes end
# with the first one in the namespace. The data is in memory: an fsync on a busy disk can outlast the timeouts of the libraries.
start_tests() {
    local out=$LOGS/$1/$2 binary=$TINYKV_BIN
    [ "$2" = tinykv-server ] || binary=$REDIS8
    mkdir -p "$out"
    # shellcheck disable=SC2016 # The inner shell expands its variables.
    TMPDIR=$WORK timeout --kill-after 1 "$TIMEOUT_S" unshare --map-root-user --net --pid --fork --kill-child --mount-proc \
        sh -c 'ip link set lo up && mount -t tmpfs data "$TMPDIR" && exec "$@"' sh \
        "${PYTHONS[$1]}" "$HERE/run.py" "$1" "${SOURCES[$1]}" "$binary" "$out" "$3" </dev/null &
    PIDS+=("$!")
}

# await_tests NAME SERVER: waits for the tests that were started first.
await_tests() {
    wait "${PIDS[0]}" || fail "the tests of $1 on $2 did not come to their end; logs are in $LOGS"
    PIDS=("${PIDS[@]:1}")
}

# No test runs while something is compiled or installed.
declare -A PYTHONS SOURCES
for name in "${NAMES[@]}"; do
    case $name in
        redis-py) prepare_python redis ;;
        fakeredis) prepare_python fakeredis ;;
        redis-rs) prepare_redis_rs ;;
        *) fail "there is no $name" ;;
    esac
    PYTHONS[$name]=$PYTHON SOURCES[$name]=$SOURCE
    rm -rf "${LOGS:?}/$name"
done
begin_tests
echo "prepared ($SECONDS s so far)"

phase=together judge_options=()
if is_short; then
    phase=sample judge_options=(--sample)
fi

for step in start_tests await_tests; do
    for name in "${NAMES[@]}"; do
        "$step" "$name" tinykv-server "$phase"
        "$step" "$name" redis-server "$phase"
    done
done
echo "the tests that run side by side have ended ($SECONDS s so far)"

failed=()
for name in "${NAMES[@]}"; do
    if ! is_short; then
        start_tests "$name" tinykv-server alone
        await_tests "$name" tinykv-server
    fi
    echo "$name ($SECONDS s so far)"
    python3 "$HERE/judge.py" "$name" "$LOGS/$name" "${judge_options[@]}" || failed+=("$name")
done
[ "${#failed[@]}" -eq 0 ] || fail "${failed[*]}; logs are in $LOGS"
