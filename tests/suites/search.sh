#!/usr/bin/env bash
# Libraries that live on search, unmodified. Their programs are in tests/suites/search. They run on one node, on three whose leader is
# killed, and in the clusters of sharding/restless.py: three sharded nodes and seven placed ones. Then the libraries' own tests of search
# run on one node.
#
#   tests/suites/search.sh [PROGRAM | redis-py-search | redisvl | redis-om]...
. "$(dirname "$0")/lib.sh"

HERE=$ROOT/tests/suites/search
STORE=$CACHE/search
# The libraries' requirements conflict, so most programs have a virtual environment of their own.
declare -A REQUIREMENTS=([vl]=langgraph [langgraph]=langgraph [langchain]=langchain [llamaindex]=llamaindex [litellm]=litellm [om]=om)
declare -A PACKAGES=([redis-py-search]=redis [redisvl]=redisvl [redis-om]=redis-om)
NAMES=(vl langgraph langchain llamaindex litellm om langchain.js langgraph.js om.js redis-py-search redisvl redis-om)
if short_form "LangChain, LlamaIndex, LiteLLM, Redis OM, the libraries for Node, the placed cluster, and the libraries' own tests"; then
    NAMES=(vl langgraph)
fi
[ $# -eq 0 ] || NAMES=("$@")
# For one step of the programs, and for all tests of one library.
PATIENCE_S=180
TIMEOUT_S=1800
# The programs work until this many batches of slots have moved.
MOVES=3

# prepare_tests NAME: unpacks the source package of the installed version. Sets PYTHON and SOURCES[NAME].
prepare_tests() {
    local package=${PACKAGES[$1]} version source
    need ip iproute2
    need mount mount
    need unshare util-linux
    need_pypi search-om
    version=$(pypi_version search-om "$package")
    source=$STORE/${package/-/_}-$version
    [ -e "$source.tar.gz" ] || quietly "$PYTHON" -m pip download --no-deps --no-binary "$package" --dest "$STORE" "$package==$version"
    tar -xf "$source.tar.gz" -C "$STORE"
    # These tests import a module from a folder that the package leaves out. They have a copy of it.
    [ "$1" != redis-om ] || ln -sfn tests_sync "$source/tests"
    SOURCES[$1]=$source
}

need redis-cli redis-tools
need_redis_py
OPERATOR_PYTHON=$PYTHON
declare -A PYTHONS SOURCES
FOR_PYTHON=() FOR_NODE=() TESTED=()
for name in "${NAMES[@]}"; do
    if [ -n "${REQUIREMENTS[$name]:-}" ]; then
        need_pypi "search-${REQUIREMENTS[$name]}"
        FOR_PYTHON+=("$name")
    elif [[ $name = *.js && -e $HERE/use_$name ]]; then
        need_npm search-
        FOR_NODE+=("$name")
    elif [ -n "${PACKAGES[$name]:-}" ]; then
        prepare_tests "$name"
        TESTED+=("$name")
    else
        fail "there is no $name"
    fi
    PYTHONS[$name]=$PYTHON
done
begin_tests
export PYTHONDONTWRITEBYTECODE=1

# ---- The programs ----

# await_step WHAT COMMAND...: waits until the command succeeds. Meanwhile no program may end, and no server.
await_step() {
    local deadline=$((SECONDS + PATIENCE_S)) pid
    until "${@:2}"; do
        for pid in "${PIDS[@]}"; do
            kill -0 "$pid" 2>/dev/null || give_up "a process has ended before $1"
        done
        [ "$SECONDS" -lt "$deadline" ] || give_up "waited $PATIENCE_S s in vain until $1"
        sleep 0.05
    done
}

# give_up REASON: keeps the logs.
give_up() {
    local logs
    logs=$(mktemp -d)
    find "$WORK" -maxdepth 2 \( -name '*.log' -o -name '*.out' \) -exec cp -t "$logs" {} +
    tail -n 25 "$WORK"/*.out >&2
    fail "$1; the logs are in $logs"
}

# all_say WORD
all_say() {
    local name
    for name in "${PROGRAMS[@]}"; do
        holds "^$1" <"$WORK/$name.out" || return
    done
}

# start_programs PORT...: returns when each has done its first round. See search/rounds.py.
start_programs() {
    local name program
    for name in "${PROGRAMS[@]}"; do
        : >"$WORK/$name.out"
        case $name in
            *.js) program=(node "$HERE/use_$name") ;;
            *) program=("${PYTHONS[$name]}" -u "$HERE/use_$name.py") ;;
        esac
        "${program[@]}" "$WORK/enough" "$@" >"$WORK/$name.out" 2>&1 &
        PIDS+=("$!")
    done
    await_step "the programs have begun" all_say begun
}

# end_programs: lets them do their last round. Then it ends the servers too.
end_programs() {
    local name
    touch "$WORK/enough"
    await_step "the programs are done" all_say "done"
    for name in "${PROGRAMS[@]}"; do
        sed -n 's/^done /    /p' "$WORK/$name.out"
    done
    kill "${PIDS[@]}"
    wait "${PIDS[@]}" || true
    PIDS=()
    [ ! -e "$WORK/restless.out" ] || echo "    $(tail -1 "$WORK/restless.out")"
    rm -rf "${WORK:?}"/*
}

on_one_node() {
    echo "one node ($SECONDS s so far)"
    start_server
    start_programs "$PORT"
    end_programs
}

on_three_nodes() {
    local at victim survivors=()
    echo "three nodes, whose leader is killed ($SECONDS s so far)"
    start_cluster
    for at in 0 1 2; do
        if [ "${PORTS[at]}" = "$LEADER" ]; then victim=$at; else survivors+=("${PORTS[at]}"); fi
    done
    start_programs "${survivors[@]}"
    { kill -9 "${PIDS[victim]}" && wait "${PIDS[victim]}"; } 2>/dev/null || true
    unset "PIDS[victim]"
    end_programs
}

# count_logged WORDS: in the logs of all restless nodes.
count_logged() {
    cat "$WORK"/nodes/*.log | grep -cF -e "$1" || true
}

# has_logged WORDS COUNT
has_logged() {
    [ "$(count_logged "$1")" -ge "$2" ]
}

# on_restless_nodes COUNT
on_restless_nodes() {
    local ports=() moved=' went from Region ' started=' starts, process ' moves starts
    echo "$1 sharded nodes, whose slots move and which are killed in turn ($SECONDS s so far)"
    for _ in $(seq "$1"); do
        free_port
        ports+=("$PORT")
    done
    mkdir "$WORK/nodes"
    "$OPERATOR_PYTHON" "$ROOT/tests/suites/sharding/restless.py" "$TINYKV_BIN" "$WORK/nodes" "${ports[@]}" --spare 2 --kill-every 0.7 \
        >"$WORK/restless.out" 2>&1 &
    PIDS+=("$!")
    await_step "the cluster is ready" grep -qs '^ready' "$WORK/restless.out"
    start_programs "${ports[@]:0:2}"
    moves=$(count_logged "$moved") starts=$(count_logged "$started")
    await_step "slots have moved" has_logged "$moved" $((moves + MOVES))
    await_step "a killed node is back" has_logged "$started" $((starts + 1))
    end_programs
}

# run_programs NAME...: side by side, on the same servers.
run_programs() {
    [ $# -gt 0 ] || return 0
    PROGRAMS=("$@")
    on_one_node
    on_three_nodes
    on_restless_nodes 3
    is_short || on_restless_nodes 7
}

# The two LangGraphs give different indexes the same names.
run_programs "${FOR_PYTHON[@]}"
run_programs "${FOR_NODE[@]}"

# ---- The libraries' own tests ----

# run_tests NAME: in a network with only loopback, and without our environment, so the tests reach no server but their own.
# The data is in memory, as in libraries.sh.
run_tests() {
    local out=$STORE/logs/$1
    rm -rf "$out"
    mkdir -p "$out"
    # shellcheck disable=SC2016 # The inner shell expands its variables.
    TMPDIR=$WORK timeout --kill-after 1 "$TIMEOUT_S" unshare --map-root-user --net --pid --fork --kill-child --mount-proc \
        sh -c 'ip link set lo up && mount -t tmpfs data "$TMPDIR" && exec "$@"' sh \
        env -i PATH="$PATH" TMPDIR="$WORK" SERVER_BIN="$TINYKV_BIN" PYTHONPATH="$HERE:$ROOT/tests/suites/libraries" \
        PYTHONPYCACHEPREFIX="$STORE/bytecode" "${PYTHONS[$1]}" "$HERE/their_tests.py" "$1" "${SOURCES[$1]}" "$out" </dev/null
}

failed=()
for name in "${TESTED[@]}"; do
    echo "the tests of $name ($SECONDS s so far)"
    run_tests "$name" || failed+=("$name")
done
[ "${#failed[@]}" -eq 0 ] || fail "${failed[*]}; logs are in $STORE/logs"
