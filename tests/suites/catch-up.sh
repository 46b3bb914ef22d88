#!/usr/bin/env bash
# Three nodes grow to five under writes, with an election in the middle. Then a node joins the idle cluster, which must not slow it.
#
#   tests/suites/catch-up.sh [DATA_MB [WRITES_MB_PER_SECOND [handover|kill]]]
#
# The full form has 2048 MB, 5 MB/s and the default directives. It needs about 25 GB of disk and 16 GB of memory.
. "$(dirname "$0")/lib.sh"

need_redis_py
begin_tests

ports=()
for _ in 1 2 3 4 5 6; do
    free_port
    ports+=("$PORT")
done
size=(--data-mb "${1:-2048}" --writes-mb "${2:-5}" --idle-join)
if short_form "the full size and the idle join: 16 MB, with a short log and slow snapshots, so that writers must be slowed"; then
    size=(--data-mb "${1:-16}" --writes-mb "${2:-2}" --writers 4 --expect-slowed
        --directives "--raft-log-retention 1mb --checkpoint-size 1mb --snapshot-max-bytes-per-second 4mb")
fi
"$PYTHON" "$ROOT/tests/suites/catch-up.py" "$TINYKV_BIN" "$WORK" "${ports[@]}" --election "${3:-handover}" "${size[@]}" || {
    tail -n 20 "$WORK"/*.log >&2
    fail "new nodes do not catch up as they should"
}
