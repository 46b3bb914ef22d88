#!/usr/bin/env bash
# Data on its way, under load: from redis-server and back, into backups and out of them. S3 is moto's server.
#
#   tests/suites/moving.sh [ARGUMENTS OF PYTEST]
#
# REDIS_SERVER names another server than Debian's, such as Valkey's.
# shellcheck source=tests/suites/lib.sh
. "$(dirname "$0")/lib.sh"

need redis-server redis-server
need redis-cli redis-tools
need openssl openssl
need_redis_py
"$PYTHON" -m pip install -q --disable-pip-version-check pytest 'moto[s3]==5.*' flask flask-cors ||
    fail "pytest and moto cannot be installed"

export TINYKV_BIN
timeout --signal INT 1200 "$PYTHON" -B -m pytest -q -p no:cacheprovider --basetemp "$WORK/tests" "$ROOT/tests/suites/moving" "$@"
