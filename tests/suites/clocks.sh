#!/usr/bin/env bash
# The wall clocks of single nodes jump by an hour in both directions, and run too fast or too slow.
# - One wrong clock of three changes nothing, whichever node leads, and every node reports it.
# - A relative expiry keeps its duration, and an absolute expiry its moment. An expired key does not come back.
# - The leader keeps its lease, and the replicas agree.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need cc gcc
begin_tests

cc -shared -fPIC -O2 -o "$WORK/clock.so" "$ROOT/tests/suites/faults/clock.c"

HOUR=3600000

# set_clock ID OFFSET_MS [PERMILLE]: in place, because the node has the file mapped.
set_clock() {
    printf '%-20d %-20d\n%22s' "$2" "${3:-1000}" "" | dd of="$WORK/clock-$1" conv=notrunc status=none
}

start_node() {
    LD_PRELOAD=$WORK/clock.so CLOCK_OFFSET_FILE=$WORK/clock-$1 \
        launch "${PORT_OF[$1]}" "node-$1" --node-id "$1" --cluster-secret suites --cluster-peers "$PEERS"
    NODE_PIDS[$1]=$PID
}

start_all() {
    local id
    for id in 1 2 3; do
        start_node "$id"
    done
    for id in 1 2 3; do
        await "${PORT_OF[$id]}" "node-$id"
    done
}

# ask COMMAND...: asks node 1, whoever leads.
ask() {
    timeout 20 redis-cli -p "${PORT_OF[1]}" "$@"
}

expect() {
    local wanted=$1 answer
    shift
    answer=$(ask "$@")
    [ "$answer" = "$wanted" ] || fail "$* answers $answer instead of $wanted"
}

now_ms() {
    date +%s%3N
}

# raft_field NAME: a number in INFO raft of node 1.
raft_field() {
    ask info raft | sed -n "s/^$1:\([0-9]*\).*/\1/p"
}

# apart ID: how far the clocks are apart, as this node sees it.
apart() {
    redis-cli -p "${PORT_OF[$1]}" info raft | sed -n 's/^raft_clocks_apart_ms:\([0-9]*\).*/\1/p'
}

# await_answer WANTED COMMAND...: within 20 seconds.
await_answer() {
    local wanted=$1 answer _
    shift
    for _ in $(seq 100); do
        answer=$(ask "$@")
        [ "$answer" = "$wanted" ] && return
        sleep 0.2
    done
    fail "$* answers $answer instead of $wanted: $STAGE"
}

# lasts LEAST MOST COMMAND...: the key `lock` that the command makes is gone after LEAST to MOST milliseconds.
lasts() {
    local least=$1 most=$2 began took
    shift 2
    began=$(now_ms)
    ask "$@" >/dev/null
    while [ "$(ask exists lock)" = 1 ]; do
        took=$(($(now_ms) - began))
        [ "$took" -le "$most" ] || fail "$* is there after $took ms: $STAGE"
        sleep 0.02
    done
    took=$(($(now_ms) - began))
    [ "$took" -ge "$least" ] || fail "$* is gone after $took ms: $STAGE"
    echo "$STAGE: $4 $5 lasts $took ms"
}

# expires: keys expire at their relative or absolute time, and EXPIRETIME returns it.
expires() {
    local at
    lasts 1400 3500 set lock held px 1500
    lasts 1000 3500 set lock held pxat $(($(now_ms) + 1500))
    at=$(($(date +%s) + 600))
    expect OK set session value exat "$at"
    expect "$at" expiretime session
    expect 1 expireat session $((at + 1))
    expect "$((at + 1))" expiretime session
}

# leads ID: makes it lead.
leads() {
    local _
    for _ in $(seq 100); do
        redis-cli -p "${PORT_OF[$1]}" info raft | holds "^raft_role:leader" && return
        redis-cli -p "${PORT_OF[1]}" raft.transfer_leader "$1" >/dev/null 2>&1 || true
        sleep 0.1
    done
    fail "node $1 does not lead"
}

single_node() {
    : >"$WORK/clock-0"
    set_clock 0 0
    LD_PRELOAD=$WORK/clock.so CLOCK_OFFSET_FILE=$WORK/clock-0 start_server
    PORT_OF[1]=$PORT
    STAGE="alone, a true clock"
    ask set minutes value ex 1800 >/dev/null
    expires
    set_clock 0 "$HOUR"
    expect value get minutes
    set_clock 0 0
    expect value get minutes
    STAGE="alone, after a clock that was ahead for a moment"
    expires
    set_clock 0 "$HOUR"
    STAGE="alone, an hour ahead for long"
    await_answer "" get minutes
    set_clock 0 0
    STAGE="alone, after a clock that was ahead for long"
    expires
    [ "$(raft_field raft_time_ahead_ms)" -gt 3500000 ] || fail "time is not ahead: $STAGE"
    expect "" get minutes
    kill "$PID"
}

three_true_clocks() {
    choose_cluster_ports
    for id in 1 2 3; do
        : >"$WORK/clock-$id"
        set_clock "$id" 0
    done
    start_all
    leads 1
    ask set kept value >/dev/null
    ask set day value ex 86400 >/dev/null
    ask set minutes value ex 1800 >/dev/null
    term=$(raft_field raft_term)
    STAGE="true clocks"
    expires
}

leaders_clock_drifts() {
    set_clock 1 0 1300
    STAGE="the leader's clock is a third too fast"
    expires
    set_clock 1 0 700
    STAGE="the leader's clock is a third too slow"
    expires
    set_clock 1 0
    for id in 1 2 3; do
        while [ "$(apart "$id")" -gt 1000 ]; do
            sleep 0.2
        done
    done
}

leaders_clock_jumps() {
    set_clock 1 "-$HOUR"
    STAGE="the leader's clock an hour behind"
    expires
    set_clock 1 "$HOUR"
    STAGE="the leader's clock an hour ahead"
    expires
    [ "$(raft_field raft_term)" = "$term" ] || fail "a wall clock's jump costs the leader its lead"
}

one_clock_stays_ahead() {
    # By then every node has seen the jump, and a single node would have followed it.
    sleep 12
    for id in 2 3 1; do
        leads "$id"
        STAGE="node $id leads, the clock of node 1 is an hour ahead"
        expires
        expect value get minutes
    done
    for id in 1 2 3; do
        if [ "$(apart "$id")" -lt 3500000 ]; then
            fail "node $id tells clocks $(apart "$id") ms apart"
        fi
        other=$((id == 1 ? 2 : 1))
        reports=$(grep -c "wall clock of node $other is 3[56][0-9][0-9]\.[0-9] seconds" "$WORK/node-$id.log" || true)
        [ "$reports" = 1 ] || fail "node $id has reported the clock of node $other $reports times"
    done
    echo "every node has reported it once"
}

two_clocks_jump() {
    set_clock 2 "$HOUR"
    STAGE="two clocks of three an hour ahead"
    await_answer "" get minutes
    expect value get day
    set_clock 1 0
    set_clock 2 0
    STAGE="all clocks are right again"
    expires
    expect "" get minutes
    leads 3
    STAGE="and another node leads"
    expires
}

# Expired keys do not come back when the nodes are killed and start with true clocks.
restart_after_a_day_ahead() {
    set_clock 1 $((24 * HOUR + HOUR))
    set_clock 2 $((24 * HOUR + HOUR))
    STAGE="two clocks of three a day ahead"
    await_answer "" get day
    for id in 1 2 3; do
        kill -9 "${NODE_PIDS[$id]}"
        wait "${NODE_PIDS[$id]}" 2>/dev/null || true
        set_clock "$id" 0
    done
    start_all
    expect "" get day
    expect value get kept
    STAGE="after a restart with right clocks"
    expires
}

if short_form "a single node, clocks that drift, and changes of leader while a clock is wrong"; then
    three_true_clocks
    leaders_clock_jumps
else
    single_node
    three_true_clocks
    leaders_clock_drifts
    leaders_clock_jumps
    one_clock_stays_ahead
    two_clocks_jump
fi
restart_after_a_day_ahead
replicas_agree
echo "the replicas agree"
