#!/usr/bin/env bash
# tinykv-test-server as the Redis of a test suite: the examples of docs/test-server.md, with the real pytest-redis and redis-memory-server.
. "$(dirname "$0")/lib.sh"

need_pypi test-server
# Otherwise its installation would download and compile Redis.
REDISMS_DISABLE_POSTINSTALL=1 need_npm test-server-
begin_tests

# example LANGUAGE NUMBER: prints that block of the page, counting from 1.
example() {
    awk -v start="\`\`\`$1" -v wanted="$2" '/^```/ { inside = $0 == start && ++seen == wanted; next } inside' "$ROOT/docs/test-server.md"
}

# leaves_nothing TOOL: no server has left data in the project or in TMPDIR.
leaves_nothing() {
    [ -z "$(find "$WORK/project" "$TMPDIR" -name raft -o -name 'tinykv-test-server-*')" ] || fail "$1 leaves data behind"
}

mkdir -p "$WORK"/{.cargo/bin,project,tmp}
ln -s "$TINYKV_BIN" "$WORK/.cargo/bin/tinykv-server"
HOME=$WORK bash -ec "$(example sh 1)"
export TMPDIR=$WORK/tmp PATH=$WORK/.cargo/bin:${PYTHON%/*}:$PATH
cd "$WORK/project"

example python 1 >test_counter.py
quietly timeout 60 bash -ec "$(example sh 2)"
# The options for passwords and snapshots, and parallel workers that share one directory.
quietly timeout 60 bash -ec "$(example sh 2) --redis-password=secret --redis-save='900 1' --redis-datadir=$TMPDIR -n 2 --dist each"
# This sends SIGKILL to the server, to its descendants, and to every process that has inherited its environment.
printf 'def test_kill(redis_proc):\n    redis_proc.kill()\n    redis_proc.start()\n' >test_kill.py
quietly timeout 60 bash -ec "$(example sh 2) test_kill.py"
leaves_nothing pytest-redis
echo "pytest-redis $(pypi_version test-server pytest-redis) works, also with two workers"

example js 1 >counter.test.js
# The counter is 1 only if neither an earlier run nor a parallel one has leaked its key.
quietly timeout 60 bash -ec "$(example sh 3)"
cp counter.test.js second.test.js
quietly timeout 60 bash -ec "$(example sh 3) & first=\$!; node --test second.test.js; wait \$first"
leaves_nothing redis-memory-server
echo "redis-memory-server starts each run empty, also with two servers at once"
