#!/usr/bin/env bash
# Data moves under load: from redis-server and back, from a Redis Cluster, into backups and out of them. moto's server stands in for S3.
#
#   tests/suites/moving.sh [ARGUMENTS OF PYTEST]
#
# Most tests use Debian's redis-server, or the program that REDIS_SERVER names. Some use Redis 8.8 and Valkey 9.1.
. "$(dirname "$0")/lib.sh"

need redis-server redis-server
need redis-cli redis-tools
need openssl openssl
need_newer_servers
export REDIS8 VALKEY9
selection=()
if short_form "most tests: it moves data there and back once with each server, through cut links and lost leaders, and one cluster in, and checks the cutover"; then
    need_redis_py pytest
    selection=(-k '(there_and_back and (yes or three)) or (cluster_is_migrated and redis8) or unreplicated')
else
    need_redis_py pytest 'moto[s3]==5.*' flask flask-cors
fi
begin_tests

timeout --signal INT 1200 "$PYTHON" -B -m pytest -q -p no:cacheprovider --basetemp "$WORK/tests" "$ROOT/tests/suites/moving" \
    "${selection[@]}" "$@"
