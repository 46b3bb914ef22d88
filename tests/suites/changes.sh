#!/usr/bin/env bash
# The recipes of docs/changes.md, taken from that page, while leaders and the consumers are killed: first without sharding, then with
# cluster clients while slots move.
. "$(dirname "$0")/lib.sh"

need_redis_py
begin_tests

export PYTHONPATH=$ROOT/tests/suites/sharding PYTHONDONTWRITEBYTECODE=1
for mode in unsharded sharded; do
    rm -rf "${WORK:?}"/*
    extract_programs docs/changes.md
    run_on_three_nodes changes.py --mode "$mode"
done
