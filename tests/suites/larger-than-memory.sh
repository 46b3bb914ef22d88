#!/usr/bin/env bash
# A data set of all types is larger than memory. Resident memory stays within its bound, nothing stalls, and all data is found again.
#
#   tests/suites/larger-than-memory.sh [DATA_MB [MAXMEMORY_MB [SECONDS_OF_READS]]]
#
# The defaults are small. A long run: tests/suites/larger-than-memory.sh 5120 256 60
. "$(dirname "$0")/lib.sh"

need python3 python3
need redis-cli redis-tools
begin_tests

DATA_MB=${1:-160} MAXMEMORY_MB=${2:-64} SECONDS_OF_READS=${3:-5}
if short_form "part of the data: 96 MB instead of 160"; then
    DATA_MB=${1:-96} SECONDS_OF_READS=${3:-1}
fi

start_server --maxmemory "${MAXMEMORY_MB}mb" --appendfsync everysec
python3 "$ROOT/tests/suites/larger-than-memory.py" "$PORT" "$PID" "$DATA_MB" "$MAXMEMORY_MB" "$SECONDS_OF_READS" ||
    fail "a data set of $DATA_MB MB with maxmemory ${MAXMEMORY_MB}mb"
echo "a data set of $DATA_MB MB is served with maxmemory ${MAXMEMORY_MB}mb"
