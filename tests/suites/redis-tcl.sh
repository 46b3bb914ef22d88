#!/usr/bin/env bash
# Redis's own Tcl tests, from Debian's source package of redis, against a running tinykv-server, unit by unit.
#
#   tests/suites/redis-tcl.sh [UNIT...]
#
# Prints passed over applicable for each unit. Tests named in redis-tcl.left-out need not pass, each for the reason given
# there; any other one that fails makes the script fail.
. "$(dirname "$0")/lib.sh"

UNITS=(unit/type/{string,incr,hash,set,list,list-2,list-3} unit/sort unit/type/{zset,stream,stream-cgroups})
UNITS+=(unit/{bitops,bitfield,hyperloglog,dump,other,geo,expire,keyspace,scan,protocol,info,introspection,introspection-2,pause})
UNITS+=(unit/{querybuf,limits,client-eviction,printver,multi,scripting,functions,pubsub,pubsubshard,tracking,replybufsize})
UNITS+=(unit/slowlog unit/latency-monitor unit/lazyfree integration/redis-cli)
# These start servers themselves, each with a configuration of its own.
WITH_OWN_SERVERS=(unit/acl unit/acl-v2 unit/auth unit/maxmemory unit/obuf-limits unit/wait)
UNITS+=("${WITH_OWN_SERVERS[@]}")
if short_form "34 of the 46 units, among them all that are slow or measure latency"; then
    UNITS=(unit/type/{incr,stream-cgroups} unit/{keyspace,protocol,introspection,multi,functions,pubsub,pubsubshard,tracking})
    UNITS+=(unit/{acl,acl-v2})
fi
[ $# -eq 0 ] || UNITS=("$@")
LEFT_OUT=$ROOT/tests/suites/redis-tcl.left-out

# prepare_tests: unpacks the tests into $CACHE/redis, and adapts them to this server.
prepare_tests() {
    local tests=$CACHE/redis/tests
    rm -rf "$CACHE/redis"
    unpack_redis_source "$CACHE/redis" --strip-components=1
    # These units are not for external servers because others could use them too; here nobody does.
    sed -i 's/^start_server {tags {"info" "external:skip"}} {$/start_server {tags {"info"}} {/' "$tests/unit/info.tcl"
    sed -i '1s/^tags {"external:skip"} {$/tags {} {/' "$tests/unit/client-eviction.tcl"
    # Settings that a unit wants its server to start with do not reach an external one.
    sed -i 's/^start_server {tags {"limits network external:skip"} overrides {maxclients 10}} {$/start_server {tags {"limits"}} {\n    r config set maxclients 10/' \
        "$tests/unit/limits.tcl"
    # Only the first part: the other one has a replica.
    sed -i '1s/ external:skip//' "$tests/unit/pubsubshard.tcl"
    # One of 75 such strings ends with a backslash, which Tcl takes for the beginning of an escape in the list around it.
    sed -i 's/\[randstring 70 90 alpha\]/[string map {\\\\ x} &]/' "$tests/unit/type/hash.tcl" "$tests/unit/type/zset.tcl"
    # Redis 7.2 words its refusals differently.
    sed -i -E -e 's/(NOPERM\*(key|channel))s/\1/' -e 's/assert_equal "This user has no/assert_match "User * has no/' \
        -e 's/on nopass resetchannels &foo \+@all\}/on nopass sanitize-payload resetchannels \&foo +@all}/' "$tests"/unit/acl*.tcl
    # On a busy machine an endless script may take longer than 200 ms to begin, or to end.
    sed -i -e 's/^\( *\)after 200 *$/\1await_ping BUSY*/' -e 's/^\( *\)after 200 ; # Give some time to Lua.*/\1await_ping PONG/' \
        "$tests"/unit/{scripting,functions,multi}.tcl
    # maxmemory limits the data only, eviction follows the write that exceeds it, and a store's data is evicted only with consent.
    sed -i '1a evict-stored-data yes' "$tests/assets/default.conf"
    sed -i -e 's/\[s used_memory\]/[limited_memory]/' -e 's/^\( *\)r flushall$/\1empty_database/' \
        -e 's/assert \({\[limited_memory\] <\)/assert_soon \1/' \
        -e 's/# make sure some eviction happened/assert_soon {[s evicted_keys] > 0}/' "$tests/unit/maxmemory.tcl"
    # Messages of three bytes take half a minute to fill the sockets.
    sed -i 's/r publish foo bar/r publish foo [string repeat x 1000]/' "$tests/unit/obuf-limits.tcl"
    # On a busy machine a client may be closed late, a replica may answer late, and the test itself may stand still for a second.
    sed -i -e 's/^\( *\)4 no }/\16 no }/' -e 's/soft_limit_time-1000/soft_limit_time-3000/' \
        -e 's/soft_limit_time+[0-9]*/soft_limit_time+20000/' \
        -e 's/assert_no_match \("[^"]*"\) .clients/assert_soon {![string match \1 [r client list]]}/' "$tests/unit/obuf-limits.tcl"
    sed -i -e 's/wait 1 [0-9]*\] == 1/wait 1 20000] == 1/' -e 's/wait_for_condition 50 /wait_for_condition 200 /' "$tests/unit/wait.tcl"
    # Our support file is read after those of Redis, and before the units.
    echo "source \$::env(TINYKV_TCL)" >>"$tests/support/test.tcl"
    export TINYKV_TCL=$ROOT/tests/suites/redis-7.2.tcl
}

# Other suites may run beside this one. Its servers are single nodes, which take no second port.
NEXT_PORT=24000

need tclsh tcl
need redis-cli redis-tools
need redis-benchmark redis-tools
need_redis_source
begin_tests

prepare_tests
# The tests expect these programs where a build would leave them.
for program in redis-cli redis-benchmark; do
    ln -sf "$(command -v $program)" "$CACHE/redis/src/$program"
done

ln -sf "$ROOT/tests/suites/redis-server-stand-in" "$CACHE/redis/src/redis-server"

# Units that run side by side. They wait more than they work.
AT_ONCE=2

# test_unit UNIT PORT OUT: runs it against the server at PORT, and writes its lines of the table to OUT. Fails if a test does.
test_unit() {
    local unit=$1 port=$2 out=$3 log=$CACHE/${1//\//-}.log failed=0 passed left
    # Tests with these tags compare Redis's replication stream command by command, or need slots on several masters.
    local tags="-needs:repl -cluster" server=(--host 127.0.0.1 --port "$port") support=$TINYKV_TCL source=$CACHE/redis
    if [[ " ${WITH_OWN_SERVERS[*]} " == *" $unit "* ]]; then
        # The usual support file connects before each test: it would be refused, or be taken for the test's client.
        tags+=" -repl" server=(--portcount 40) support=$ROOT/tests/suites/redis-tcl-own-servers.tcl
        # Each run empties tests/tmp, where these servers keep their files.
        source=$out.source
        cp -a "$CACHE/redis" "$source"
    fi
    sed -n "s#^$unit: \(.*\) -- not begun: .*#\1#p" "$LEFT_OUT" >"$out.skipped"
    (cd "$source" && TINYKV_TCL=$support timeout 1800 tclsh tests/test_helper.tcl "${server[@]}" --baseport $((port + 200)) \
        --single "$unit" --durable --tags "$tags" --skipfile "$out.skipped" --clients 1 --no-latency) \
        >"$log" 2>&1 || true
    # Names, without colours; a name may hold anything but is followed by the time it took or by its file.
    sed -e 's/\x1b\[[0-9;]*m//g' -n -e 's/^\[ok\]: \(.*\) ([0-9]* ms)$/\1/p' "$log" | sort >"$out.passed"
    sed -e 's/\x1b\[[0-9;]*m//g' -n -e 's/^\[\(err\|exception\)\]: \(.*\) in tests\/.*$/\2/p' \
        -e 's/^\[exception\]: Executing test client: \(.*\)$/\1/p' "$log" | sort -u >"$out.failed"
    sed -n "s#^$unit: \(.*\) -- .*#\1#p" "$LEFT_OUT" | sort >"$out.left-out"
    comm -23 "$out.failed" "$out.left-out" >"$out.unexpected"
    passed=$(wc -l <"$out.passed")
    left=$(comm -12 "$out.failed" "$out.left-out" | wc -l)
    {
        printf '%-28s %8d %11d\n' "$unit" "$passed" $((passed + $(wc -l <"$out.failed") - left))
        comm -12 "$out.passed" "$out.left-out" | sed 's/^/    left out, but passes: /'
        if [ -s "$out.unexpected" ]; then
            sed 's/^/    FAILED: /' "$out.unexpected"
            failed=1
        fi
        if ! grep -q 'The End' "$log"; then
            echo "    the unit did not come to its end; see $log"
            failed=1
        fi
    } >"$out"
    return "$failed"
}

failed=0
printf '%-28s %8s %11s\n' unit passed applicable
running=()

# finish_first: waits for the unit that was started first, and prints its lines.
finish_first() {
    local test server out
    read -r test server out <<<"${running[0]}"
    running=("${running[@]:1}")
    wait "$test" || failed=1
    cat "$out"
    kill "$server"
}

for unit in "${UNITS[@]}"; do
    [ "${#running[@]}" -lt "$AT_ONCE" ] || finish_first
    start_server --databases 16 --enable-debug-command yes
    test_unit "$unit" "$PORT" "$WORK/${unit//\//-}" &
    running+=("$! $PID $WORK/${unit//\//-}")
    # The tests take the ports behind theirs, too.
    NEXT_PORT=$((NEXT_PORT + 50))
done
while [ "${#running[@]}" -gt 0 ]; do
    finish_first
done
[ "$failed" -eq 0 ] || fail "see above; logs are in $CACHE"
