#!/usr/bin/env bash
# After a failed fsync, the page cache can hold writes that never reached the disk. The next start notices, and writes them again.
# The disk is a file here, and blocks are cleared in it behind the file system's back. Needs the right to mount.
. "$(dirname "$0")/lib.sh"

need redis-cli redis-tools
need python3 python3
need cc gcc
need mkfs.ext4 e2fsprogs
begin_tests

cc -shared -fPIC -O2 -o "$WORK/disk.so" "$ROOT/tests/suites/faults/disk.c"
mkdir "$WORK/disk" "$WORK/faults"
truncate -s 600M "$WORK/image"
mkfs.ext4 -q -b 4096 "$WORK/image"
mount -o loop "$WORK/image" "$WORK/disk" || fail "a file system cannot be mounted, which needs root and loop devices"
trap 'kill -9 "$PID" 2>/dev/null || true; wait "$PID" 2>/dev/null || true; umount "$WORK/disk" || true; clean_up' EXIT

start() {
    LD_PRELOAD=$WORK/disk.so DISK_FAULTS=$WORK/faults \
        "$TINYKV_BIN" --bind 127.0.0.1 --port "$PORT" --dir "$WORK/disk/data" >>"$WORK/log" 2>&1 &
    PID=$!
    PIDS+=("$PID")
}

stop() {
    kill -9 "$PID"
    wait "$PID" 2>/dev/null || true
}

# lose TEXT: clears the blocks of the disk that hold it.
lose() {
    sync
    python3 - "$WORK/image" "$1" <<'END'
import mmap, sys

with open(sys.argv[1], "r+b") as image, mmap.mmap(image.fileno(), 0) as disk:
    at, found = disk.find(sys.argv[2].encode()), 0
    while at >= 0:
        block = at // 4096 * 4096
        disk[block : block + 4096] = bytes(4096)
        found += 1
        at = disk.find(sys.argv[2].encode(), at)
sys.exit(found == 0)
END
}

free_port
start
await "$PORT" log
[ "$(redis-cli -p "$PORT" set first "the first value")" = OK ]
[ "$(redis-cli -p "$PORT" set second "a value that the disk loses")" = OK ]
stop
lose "a value that the disk loses" || fail "the disk has no such value"
start
await "$PORT" log
grep -q "had never reached the disk" "$WORK/log" || fail "nobody notices that the disk lacks a write"
stop
# Mounting again empties the page cache.
umount "$WORK/disk"
mount -o loop "$WORK/image" "$WORK/disk"
start
await "$PORT" log
[ "$(redis-cli -p "$PORT" get first)" = "the first value" ] || fail "what was written before is lost"
[ "$(redis-cli -p "$PORT" get second)" = "a value that the disk loses" ] || fail "what the disk had lost is lost"
echo "what the disk had lost is written once more"

[ "$(redis-cli -p "$PORT" set third "another one that it loses")" = OK ]
stop
lose "another one that it loses" || fail "the disk has no such value"
touch "$WORK/faults/fail-journals"
start
wait "$PID" && fail "a node starts on a disk that takes nothing"
grep -q "do not restart the machine" "$WORK/log" || { tail -3 "$WORK/log" >&2; fail "the node does not say what to do"; }
rm "$WORK/faults/fail-journals"
start
await "$PORT" log
[ "$(redis-cli -p "$PORT" get third)" = "another one that it loses" ] || fail "the last write is lost"
echo "a disk that does not take it is reported, and nothing is lost meanwhile"
stop
