#!/usr/bin/env bash
# The data directories and backups that each release has written open with all their contents: see releases/check.py.
#
#   tests/suites/releases.sh                    checks the archives in releases/archives
#   tests/suites/releases.sh --record VERSION   writes the archive of the server under test, which is the release VERSION
. "$(dirname "$0")/lib.sh"

need_redis_py
need xz xz-utils
begin_tests

HERE=$ROOT/tests/suites/releases
export PYTHONPATH=$ROOT/tests/suites/sharding
# The directories of a cluster hold the addresses of its members, so the ports are fixed.
FIXED_PORTS=(7911 7912 7913 7914)
for port in "${FIXED_PORTS[@]}"; do
    ! (exec 3<>"/dev/tcp/127.0.0.1/$port") 2>/dev/null || fail "port $port is in use: stop that server, or use .ci/run --full releases"
done

if [ "${1:-}" = --record ]; then
    "$PYTHON" -B "$HERE/record.py" "$TINYKV_BIN" "$WORK" "${FIXED_PORTS[@]}" --archive "$HERE/archives/${2:?give the version}.tar.xz"
    exit
fi
only=()
! short_form "backups and clusters" || only=(--only killed)
"$PYTHON" -B "$HERE/check.py" "$TINYKV_BIN" "$WORK" "${FIXED_PORTS[@]}" "${only[@]}" --archives "$HERE"/archives/*.tar.xz
