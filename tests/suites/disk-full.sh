#!/usr/bin/env bash
# On a full file system a node refuses writes, accepts deletions, serves reads, and can start. It recovers when there is room again,
# also when deletions make that room. Needs the right to mount.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need mkfs.btrfs btrfs-progs
begin_tests

DISK=$WORK/disk
mkdir "$DISK"
mount -t tmpfs -o size=600m tmpfs "$DISK" || fail "a file system cannot be mounted, which needs root"
trap 'kill -9 "$PID" 2>/dev/null || true; wait "$PID" 2>/dev/null || true; umount "$DISK" || true; clean_up' EXIT

# leave MB [DISK]: fills the file system until at most MB are left. The node takes space too, so what df says may be gone a moment later.
leave() {
    local disk=${2:-$DISK} surplus
    touch "$disk/ballast"
    for _ in $(seq 100); do
        surplus=$(($(df --output=avail -B 1M "$disk" | tail -1) - $1))
        [ "$surplus" -gt 0 ] || return 0
        fallocate --offset "$(stat -c %s "$disk/ballast")" --length "${surplus}M" "$disk/ballast" 2>"$WORK/fallocate" && return
    done
    fail "$disk cannot be filled: $(<"$WORK/fallocate")"
}

# says PATTERN COMMAND...: waits until the node's answer matches.
says() {
    local pattern=$1 answer
    shift
    for _ in $(seq 300); do
        answer=$(timeout 5 redis-cli -p "$PORT" "$@" 2>&1) || true
        # shellcheck disable=SC2053 # The right side is meant as a pattern.
        [[ $answer == $pattern ]] && return
        kill -0 "$PID" 2>/dev/null || { tail -5 "$WORK/full.log" >&2; fail "the node has stopped"; }
        sleep 0.1
    done
    fail "$* answers: $answer"
}

start() {
    "$TINYKV_BIN" --bind 127.0.0.1 --port "$PORT" --dir "$DISK/data" --checkpoint-interval-ms 500 "$@" >>"$WORK/full.log" 2>&1 &
    PID=$!
}

free_port
start
await "$PORT" full
says OK set kept value
says OK set deleted value
says OK set also-deleted value

leave 20
says "MISCONF*" set more value
says value get kept
says 1 del deleted
leave 1
says "MISCONF*" set more value
says 1 del also-deleted
says value get kept
echo "on a full disk only deletions are accepted, for which space is kept"

rm "$DISK/ballast"
says OK set more value
echo "with room the node goes on"

# Without the file `reserve`, it is as if the disk had been full before the node could reserve space.
kill -9 "$PID"
wait "$PID" 2>/dev/null || true
rm "$DISK/data/reserve"
leave 2
start
for _ in $(seq 100); do
    grep -q "this node cannot write its Raft log" "$WORK/full.log" && break
    sleep 0.1
done
grep -q "this node cannot write its Raft log" "$WORK/full.log" || fail "a node that starts on a full disk does not say so"
kill -0 "$PID" || fail "a node does not start on a full disk"
rm "$DISK/ballast"
says value get kept
says value get more
says OK set more again
echo "a node that starts on a full disk waits, and goes on"

# load FIRST LAST: writes values of 5 KB that do not compress, as fast as it can. Each write gets a reply, if only a refusal.
VALUE=$(head -c 3700 /dev/urandom | base64 -w0)
load() {
    awk -v value="$VALUE" -v first="$1" -v last="$2" \
        'BEGIN { for (i = first; i < last; i++) printf "SET page:%d %d%s\r\n", i, i, value }' |
        timeout 120 redis-cli -p "$PORT" --pipe --pipe-timeout 30 >"$WORK/load" 2>&1 || true
    grep -q "replies: $(($2 - $1))$" "$WORK/load" || { tail -3 "$WORK/load" >&2; fail "writes on a disk that fills get no answer"; }
}

# The space that the node has found free is gone before it writes. The other program also takes all that the node gives up.
for _ in 1 2 3; do
    redis-cli -p "$PORT" -r -1 set busy "$VALUE" >/dev/null 2>&1 &
    WRITER=$!
    while kill -0 "$WRITER"; do cat /dev/zero >>"$DISK/ballast" || true; done 2>/dev/null &
    FILLER=$!
    says "MISCONF*" set more value
    says value get kept
    kill "$WRITER"
    wait "$WRITER" "$FILLER" 2>/dev/null || true
    rm "$DISK/ballast"
    says OK set more value
done
echo "the node goes on while another program takes each free block"

if ! short_form "a disk that a fast load fills"; then
    for _ in 1 2; do
        load 0 110000
        says "MISCONF*" set more value
        says OK flushall
        says OK set kept value
        load 0 1000
    done
    echo "a disk that a fast load fills can be cleared, again and again"

    load 0 110000
    says "MISCONF*" set more value
    awk 'BEGIN { for (i = 0; i < 110000; i++) if (i % 4) printf "DEL page:%d\r\n", i }' |
        timeout 120 redis-cli -p "$PORT" --pipe --pipe-timeout 30 >/dev/null
    says OK set more value
    echo "deleted keys make room, too"
fi

kill -9 "$PID"
wait "$PID" 2>/dev/null || true

rm -r "$DISK/data"
start --memory-only yes
says "*memory_only_keys:memory*" info persistence
leave 100
load 0 30000
says 30000 dbsize
says "*no room for the keys*" save
says OK set more value
kill "$PID"
wait "$PID" || fail "a node whose keys do not fit on its disk does not stop cleanly"
grep -q "This node stops without them" "$WORK/full.log" || fail "a node that cannot save its keys does not say so"
echo "a memory-only cache outgrows its disk, and says so when it is to save its keys"

# A quota of btrfs does not show in statvfs.
at_a_quota() {
    local DISK=$WORK/btrfs/subvolume
    btrfs subvolume create "$DISK" >/dev/null
    btrfs quota enable "$DISK"
    btrfs qgroup limit 250M "$DISK"
    start
    says OK set kept value
    load 0 40000
    says "MISCONF*" set more value
    says value get kept
    says OK flushall
    says OK set kept value
    echo "at a quota only deletions are accepted, and they make room"

    kill -9 "$PID"
    wait "$PID" 2>/dev/null || true
    for size in 1M 4K; do
        dd if=/dev/zero of="$DISK/ballast" bs="$size" oflag=append conv=notrunc 2>/dev/null || true
    done
    start
    says value get kept
    says 1 del kept
    rm "$DISK/ballast"
    says OK set more value
    echo "a node starts and deletes when another program has used up the quota"
    kill -9 "$PID"
    wait "$PID" 2>/dev/null || true
}

if grep -qw btrfs /proc/filesystems; then
    mkdir "$WORK/btrfs"
    truncate --size 8G "$WORK/btrfs.image"
    mkfs.btrfs -q "$WORK/btrfs.image" >/dev/null
    mount -o loop "$WORK/btrfs.image" "$WORK/btrfs" || fail "a btrfs image cannot be mounted"
    trap 'kill -9 "$PID" 2>/dev/null || true; wait "$PID" 2>/dev/null || true; umount "$WORK/btrfs" "$WORK/disk" || true; clean_up' EXIT
    at_a_quota
    umount "$WORK/btrfs"
else
    echo "not tested: a disk quota, because this kernel has no btrfs"
fi

# Three nodes with a disk each.

# cluster_says PATTERN ID COMMAND...
cluster_says() {
    local pattern=$1
    PORT=${PORT_OF[$2]}
    PID=${NODES[$2]}
    says "$pattern" "${@:3}"
}

choose_cluster_ports
NODES=("")
for id in 1 2 3; do
    mkdir "$WORK/disk-$id"
    mount -t tmpfs -o size=400m tmpfs "$WORK/disk-$id" || fail "a file system cannot be mounted"
done
trap 'kill -9 "${NODES[@]:1}" 2>/dev/null || true; wait "${NODES[@]:1}" 2>/dev/null || true
    umount "$DISK" "$WORK"/disk-* || true; clean_up' EXIT
for id in 1 2 3; do
    "$TINYKV_BIN" --bind 127.0.0.1 --port "${PORT_OF[$id]}" --dir "$WORK/disk-$id/data" --node-id "$id" --cluster-secret suites \
        --cluster-peers "$PEERS" --checkpoint-interval-ms 500 >>"$WORK/full.log" 2>&1 &
    NODES+=("$!")
done
LEADS=$(leader)
cluster_says OK "$LEADS" set kept value

FULL=$LEADS
leave 2 "$WORK/disk-$FULL"
LEADS=$(leader "$FULL")
cluster_says OK "$LEADS" set while one
cluster_says OK "$FULL" set while "one is full"
cluster_says "one is full" "$FULL" get while
echo "a leader whose disk is full lets another one lead, and two go on"

for id in 1 2 3; do
    leave 2 "$WORK/disk-$id"
done
for id in 1 2 3; do
    cluster_says "MISCONF*" "$id" set more value
    cluster_says value "$id" get kept
done
echo "where all disks are full, every node refuses writes and serves reads"

for id in 1 2 3; do
    rm "$WORK/disk-$id/ballast"
done
for id in 1 2 3; do
    cluster_says OK "$id" set "more:$id" value
done
replicas_agree
cluster_says "one is full" 3 get while
echo "with room all three go on, and agree"
