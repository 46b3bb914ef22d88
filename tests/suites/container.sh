#!/usr/bin/env bash
# A node follows the memory limit of its container, and counts what the cgroup is charged for. The cgroup's files are imitated in a private
# mount namespace, so nothing is really limited.
. "$(dirname "$0")/lib.sh"

need unshare util-linux
need_redis_py
begin_tests

free_port
"$PYTHON" "$ROOT/tests/suites/container.py" "$TINYKV_BIN" "$WORK" "$PORT" || {
    tail -n 20 "$WORK"/*.log >&2
    fail "the node does not keep to its container's memory as it should"
}
