#!/usr/bin/env bash
# Runs the Python tests of a Redis module against TinyKV. The tests are not part of this repository, and are not downloaded.
#
#   tests/upstream/run.sh search|timeseries|bloom|json DIRECTORY [PATTERN...] [OPTION...]    see --help
#
# TINYKV_BIN names the server to test, as it does for the suites; default: a release build of this tree.
. "$(dirname "$0")/../suites/lib.sh"

need_pypi upstream
begin_tests
# Each test imports its file again. The compiled files stay out of the tests' directory.
PYTHONPYCACHEPREFIX=$CACHE/upstream/compiled "$PYTHON" "$ROOT/tests/upstream/runner.py" --server "$TINYKV_BIN" "$@" &
PIDS+=($!)
wait $!
