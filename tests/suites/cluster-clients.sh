#!/usr/bin/env bash
# What clients of Redis Cluster send to every master, and what they leave in a connection. Each test also runs on a cluster of Redis 8.8,
# which checks its expectation. The libraries are redis-py, Valkey GLIDE, ioredis, node-redis, Socket.IO's adapter and Jedis.
#
#   [JEDIS=CLASS-PATH] tests/suites/cluster-clients.sh [ARGUMENTS OF PYTEST]
#
# Neither Debian nor conda-forge has Jedis. JEDIS names its jar and those of its dependencies, as `mvn dependency:build-classpath` prints them.
. "$(dirname "$0")/lib.sh"

need_newer_servers
export REDIS8
need_redis_py pytest valkey-glide-sync
need_node_clients
left_out=()
if [ -n "${JEDIS:-}" ]; then
    need javac default-jdk-headless
else
    echo "not tested: Jedis, because JEDIS is not set"
    left_out+=("and not jedis")
fi
short_form "a cluster whose nodes all have every Region: only a placed one" && left_out+=("and not unplaced")
begin_tests

PYTHONPATH=$ROOT/tests/suites/moving timeout --signal INT 1200 "$PYTHON" -B -m pytest -q -p no:cacheprovider --basetemp "$WORK/tests" \
    "$ROOT/tests/suites/cluster-clients" -k "test ${left_out[*]}" "$@"
