#!/usr/bin/env bash
# tinykv-test-server as the Redis of a test suite: the examples of docs/test-server.md, with the real pytest-redis and redis-memory-server.
# They get their server from the wheel and from the npm package. packages.sh tests the rest of these two.
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/packages/pip-npm.sh"

need objdump binutils
need_pypi test-server
# Otherwise its installation would download and compile Redis.
REDISMS_DISABLE_POSTINSTALL=1 need_npm test-server-
begin_tests

# example LANGUAGE TEXT: prints the first block of the page that contains the text.
example() {
    awk -v start="\`\`\`$1" -v text="$2" '
        /^```/ { if (found = index(block, text)) exit; inside = $0 == start; block = ""; next }
        inside { block = block $0 "\n" }
        END { printf "%s", block; exit !found }' "$ROOT/docs/test-server.md" || fail "docs/test-server.md has no example with $2"
}

# leaves_nothing TOOL: no server has left data in the project or in TMPDIR.
leaves_nothing() {
    [ -z "$(find "$WORK/project" "$TMPDIR" -name raft -o -name 'tinykv-test-server-*')" ] || fail "$1 leaves data behind"
}

# is_test_server FOLDER: the shell finds the test server there. Without one, redis-memory-server would download Redis and pass.
is_test_server() {
    [ "$(command -v tinykv-test-server)" = "$1/tinykv-test-server" ] || fail "$1 has no tinykv-test-server"
    tinykv-test-server --version | holds "^TinyKV test server" || fail "$1/tinykv-test-server is no test server"
}

LINK=$(example sh "ln -s")
PYTEST=$(example sh "--redis-exec")
NODE_TEST=$(example sh "node --test")

mkdir -p "$WORK"/{.cargo/bin,project,tmp}
ln -s "$TINYKV_BIN" "$WORK/.cargo/bin/tinykv-server"
HOME=$WORK bash -ec "$LINK"
PATH=$WORK/.cargo/bin:$PATH is_test_server "$WORK/.cargo/bin"

WHEEL=${PYTHON%/*}/wheel quietly "$ROOT/packaging/build" --binary "$TINYKV_BIN" --only wheel,npm --out "$WORK/packages"
export TMPDIR=$WORK/tmp
cd "$WORK/project"

quietly pip_install "$WORK/venv" "$WORK"/packages/*.whl
PATH=$WORK/venv/bin:${PYTHON%/*}:$PATH
is_test_server "$WORK/venv/bin"
example python redisdb >test_counter.py
quietly timeout 60 bash -ec "$PYTEST"
# The options for passwords and snapshots, and parallel workers that share one directory.
quietly timeout 60 bash -ec "$PYTEST --redis-password=secret --redis-save='900 1' --redis-datadir=$TMPDIR -n 2 --dist each"
# This sends SIGKILL to the server, to its descendants, and to every process that has inherited its environment.
printf 'def test_kill(redis_proc):\n    redis_proc.kill()\n    redis_proc.start()\n' >test_kill.py
quietly timeout 60 bash -ec "$PYTEST test_kill.py"
leaves_nothing pytest-redis
echo "pytest-redis $(pypi_version test-server pytest-redis) works with the wheel, also with two workers"

quietly npm_install "$PWD" "$WORK"/packages/*.tgz
PATH=$PWD/node_modules/.bin:$PATH
is_test_server "$PWD/node_modules/.bin"
example js RedisMemoryServer >counter.test.js
# The counter is 1 only if neither an earlier run nor a parallel one has leaked its key.
quietly timeout 60 bash -ec "$NODE_TEST"
cp counter.test.js second.test.js
quietly timeout 60 bash -ec "$NODE_TEST & first=\$!; node --test second.test.js; wait \$first"
# The setting in the package's own README replaces the variable.
echo "{ $(grep '^"redisMemoryServer"' node_modules/tinykv-server/README.md) }" >package.json
sed 's/assert.equal(.*/assert.match(await redis.info("server"), \/node_modules.tinykv-server\/);/' counter.test.js >origin.test.js
holds assert.match <origin.test.js || fail "the example for Node.js has no assert.equal to replace"
quietly timeout 60 node --test origin.test.js
leaves_nothing redis-memory-server
echo "redis-memory-server works with the npm package, and starts each run empty, also with two servers at once"
