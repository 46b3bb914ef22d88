#!/usr/bin/env bash
# Frameworks that live on Redis, unmodified and in their newest versions (Sidekiq in Debian's), on three nodes whose leader is killed in
# the middle of the work. The programs are in tests/suites/frameworks; they use the two nodes that survive.
#
#   tests/suites/frameworks.sh [NAME...]
. "$(dirname "$0")/lib.sh"

PROGRAMS=$ROOT/tests/suites/frameworks
NAMES=(bullmq celery rq sidekiq dramatiq channels socketio)
if short_form "Celery, Sidekiq, Dramatiq, Django Channels and socket.io"; then
    NAMES=(bullmq rq)
fi
[ $# -eq 0 ] || NAMES=("$@")

need redis-cli redis-tools
for name in "${NAMES[@]}"; do
    case $name in
        bullmq) need_npm frameworks bullmq ioredis ;;
        socketio) need_npm frameworks socket.io socket.io-client @socket.io/redis-adapter ioredis ;;
        celery) need_redis_py 'celery[redis]' ;;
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
        celery | dramatiq | rq) "$PYTHON" "$PROGRAMS/${name}_jobs.py" "$@" ;;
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

for name in "${NAMES[@]}"; do
    rm -rf "$WORK"/cluster-*
    PIDS=()
    start_cluster
    survivors=()
    for at in 0 1 2; do
        if [ "${PORTS[at]}" = "$LEADER" ]; then victim=${PIDS[at]}; else survivors+=("${PORTS[at]}"); fi
    done
    : >"$WORK/$name.out"
    run_program "$name" "${survivors[@]}" >"$WORK/$name.out" 2>&1 &
    program=$!
    # The leader is killed when the program prints "half", or after three seconds.
    for _ in $(seq 30); do
        holds '^half' <"$WORK/$name.out" && break
        sleep 0.1
    done
    { kill -9 "$victim" && wait "$victim"; } 2>/dev/null || true
    for _ in $(seq 1200); do
        kill -0 "$program" 2>/dev/null || break
        sleep 0.1
    done
    kill "$program" 2>/dev/null && { tail -20 "$WORK/$name.out" >&2; fail "$name does not come to its end"; }
    wait "$program" || { tail -20 "$WORK/$name.out" >&2; fail "$name"; }
    tail -1 "$WORK/$name.out"
    for pid in "${PIDS[@]}"; do
        kill "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
done
