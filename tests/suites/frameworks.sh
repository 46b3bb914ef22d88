#!/usr/bin/env bash
# Frameworks that live on Redis, unmodified, on three nodes whose leader is killed in
# the middle of the work. The programs are in tests/suites/frameworks; they use the two nodes that survive.
#
#   tests/suites/frameworks.sh [NAME...]
#
# With SHARDED_NODES, the cluster is that of sharding/restless.py instead, with this many nodes.
# With MEMORY_ONLY=yes, the nodes have that directive.
. "$(dirname "$0")/lib.sh"

PROGRAMS=$ROOT/tests/suites/frameworks
NAMES=(bullmq celery rq sidekiq dramatiq channels socketio)
if short_form "Celery, Sidekiq, Dramatiq, Django Channels and socket.io"; then
    NAMES=(bullmq rq)
fi
[ $# -eq 0 ] || NAMES=("$@")

need redis-cli redis-tools
need_redis_py
for name in "${NAMES[@]}"; do
    case $name in
        bullmq | socketio) need_node_clients ;;
        # Celery needs older versions of some packages, so it has an environment of its own.
        celery) (need_pypi celery) ;;
        dramatiq | rq) need_redis_py "$name" ;;
        channels) need_redis_py channels_redis ;;
        sidekiq) need sidekiq ruby-sidekiq ;;
        *) fail "there is no $name" ;;
    esac
done
begin_tests

# run_program NAME PORT...: its last line tells which features work.
run_program() {
    local name=$1
    shift
    case $name in
        bullmq | socketio) node "$PROGRAMS/$name.js" "$@" ;;
        celery) "$CACHE/celery/bin/python" "$PROGRAMS/celery_jobs.py" "$@" ;;
        dramatiq | rq) "$PYTHON" "$PROGRAMS/${name}_jobs.py" "$@" ;;
        channels) "$PYTHON" "$PROGRAMS/channels_layer.py" "$@" ;;
        sidekiq) run_sidekiq "$@" ;;
    esac
}

# run_sidekiq PORT...: the worker is a process of its own.
run_sidekiq() {
    local worker status=0
    export NODE_PORTS="$*"
    sidekiq -r "$PROGRAMS/sidekiq_jobs.rb" -c 5 >"$WORK/sidekiq.log" 2>&1 &
    worker=$!
    ruby "$PROGRAMS/sidekiq_jobs.rb" 2>"$WORK/sidekiq.errors" || status=$?
    kill "$worker"
    wait "$worker" || true
    [ "$status" = 0 ] || tail -n 20 "$WORK/sidekiq.errors" >&2
    return "$status"
}

# start_plain_cluster: sets SURVIVORS (ports) and VICTIM (a process).
start_plain_cluster() {
    local at
    start_cluster --memory-only "${MEMORY_ONLY:-no}"
    SURVIVORS=()
    for at in 0 1 2; do
        if [ "${PORTS[at]}" = "$LEADER" ]; then VICTIM=${PIDS[at]}; else SURVIVORS+=("${PORTS[at]}"); fi
    done
}

# kill_at_half NAME: kills the leader when the program prints "half", or after three seconds.
kill_at_half() {
    for _ in $(seq 30); do
        holds '^half' <"$WORK/$1.out" && break
        sleep 0.1
    done
    { kill -9 "$VICTIM" && wait "$VICTIM"; } 2>/dev/null || true
}

# start_restless_cluster: sets SURVIVORS.
start_restless_cluster() {
    local ports=()
    for _ in $(seq "$SHARDED_NODES"); do
        free_port
        ports+=("$PORT")
    done
    SURVIVORS=("${ports[@]:0:2}")
    mkdir "$WORK/cluster-nodes"
    : >"$WORK/cluster-story"
    "$PYTHON" "$ROOT/tests/suites/sharding/restless.py" "$TINYKV_BIN" "$WORK/cluster-nodes" "${ports[@]}" --spare 2 --kill-every 0.7 \
        >"$WORK/cluster-story" &
    PIDS+=("$!")
    until holds '^ready' <"$WORK/cluster-story"; do
        kill -0 "${PIDS[0]}" 2>/dev/null || fail "the cluster does not start"
        sleep 0.05
    done
}

for name in "${NAMES[@]}"; do
    rm -rf "$WORK"/cluster-*
    PIDS=()
    if [ -n "${SHARDED_NODES:-}" ]; then start_restless_cluster; else start_plain_cluster; fi
    : >"$WORK/$name.out"
    run_program "$name" "${SURVIVORS[@]}" >"$WORK/$name.out" 2>&1 &
    program=$!
    [ -n "${SHARDED_NODES:-}" ] || kill_at_half "$name"
    for _ in $(seq 1200); do
        kill -0 "$program" 2>/dev/null || break
        sleep 0.1
    done
    kill "$program" 2>/dev/null && { tail -20 "$WORK/$name.out" >&2; fail "$name does not come to its end"; }
    wait "$program" || { tail -20 "$WORK/$name.out" >&2; fail "$name"; }
    tail -1 "$WORK/$name.out"
    [ -z "${SHARDED_NODES:-}" ] || kill -0 "${PIDS[0]}" || fail "the cluster has ended by itself"
    for pid in "${PIDS[@]}"; do
        kill "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    [ -z "${SHARDED_NODES:-}" ] || echo "    $SHARDED_NODES nodes: $(tail -1 "$WORK/cluster-story")"
done
