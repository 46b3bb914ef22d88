#!/usr/bin/env bash
# The programs of docs/clients.md, taken from that page, on three nodes whose leader is killed.
#
#   JEDIS   a class path with Jedis and its dependencies. Without it the Java program does not run: Debian has no Jedis
. "$(dirname "$0")/lib.sh"

need ip iproute2
need unshare util-linux
need_redis_py
need_node_clients
if ! short_form "Go"; then
    need go golang-go
    [ -d /usr/share/gocode/src/github.com/gomodule/redigo ] || install_package golang-github-gomodule-redigo-dev
fi
[ -z "${JEDIS:-}" ] || need javac default-jdk-headless
begin_tests

extract_programs docs/clients.md
cd "$WORK"

producers=("'$PYTHON' orders.py" "node orders.js")
if ! is_short; then
    GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$CACHE/go-build go build -o orders-go orders.go
    producers+=(./orders-go)
fi
if [ -n "${JEDIS:-}" ]; then
    producers+=("java -cp '$JEDIS' Orders.java")
else
    echo "not tested: Java, because JEDIS is not set"
fi

# The page names fixed ports, so it gets a network of its own. All processes end with the first one in their namespace.
PYTHONPATH=$WORK TMPDIR=$WORK timeout --signal KILL 180 unshare --net --pid --fork --kill-child --mount-proc \
    "$PYTHON" "$ROOT/tests/suites/manual/programs.py" "${producers[@]}" || { tail -n 20 ./*.log >&2; fail "see above"; }
