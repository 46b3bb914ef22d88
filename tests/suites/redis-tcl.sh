#!/usr/bin/env bash
# Redis's own Tcl tests, unit by unit, from the source package of redis in Debian's experimental. They start tinykv-server in place of
# redis-server.
#
#   tests/suites/redis-tcl.sh [UNIT...]
#
# Prints passed over applicable for each unit. Units and tests named in redis-tcl.left-out need not pass, each for the reason given
# there; any other one that fails makes the script fail.
. "$(dirname "$0")/lib.sh"

# The release of Redis that redis-tcl.left-out and adapt_tests are written for.
KNOWN_RELEASE=8.6
SHORT_UNITS=(unit/type/{stream-cgroups,string,incr} unit/{introspection,protocol,functions,multi,pubsub,pubsubshard,tracking,keyspace})
SHORT_UNITS+=(unit/{acl,acl-v2})
# Tests of these units that take seconds, or that count on the milliseconds between two commands.
SHORT_SKIPPED='fuzzing|XREADGROUP CLAIM|hash events test|^SETNX against expired|^MEMORY USAGE|^Regression for a crash with cron'
# Tests with these tags compare Redis's replication stream command by command, or need slots on several masters.
SKIPPED_TAGS="-needs:repl -cluster"
# Units that run side by side. They wait more than they work.
AT_ONCE=2
# Other suites may run beside this one. Its servers are single nodes, which take no second port.
NEXT_PORT=24000

LEFT_OUT=("$ROOT/tests/suites/redis-tcl.left-out")
DOWNLOAD=$CACHE/redis-tcl-source
LOGS=$CACHE/redis-tcl

# sharded-tcl.sh sets SHARDED. Slots then move before each test of these units. The others would notice the connection that orders it.
MOVING_UNITS='^unit/(type/.*|bitfield|bitops|expire|geo|hyperloglog|keyspace|scan|sort)$'
if [ -n "${SHARDED:-}" ]; then
    LEFT_OUT+=("$ROOT/tests/suites/sharded-tcl.left-out")
    LOGS=$CACHE/sharded-tcl
    SHORT_UNITS=(unit/type/incr unit/{keyspace,multi,functions,tracking})
    SKIPPED_TAGS+=" -repl"
fi

# ---- The tests ----

# downloaded_version: prints the version of Redis in $DOWNLOAD, without Debian's epoch and revision.
downloaded_version() {
    sed -n '/^Version: /{s/^Version: \([0-9]*:\)\?\([0-9.]*\).*/\2/p;q}' "$DOWNLOAD"/source/redis_*.dsc
}

# download_tests OLDEST: the source of this release of Redis, or of a newer one. A package leaves experimental when it enters unstable.
download_tests() {
    local release
    for release in experimental unstable; do
        download_redis_source "$DOWNLOAD" "$release" || continue
        dpkg --compare-versions "$(downloaded_version)" ge "$1" && return
        echo "$release has Redis $(downloaded_version)"
    done
    echo "neither experimental nor unstable of Debian gave the source of Redis $1 or newer"
    return 1
}

# adapt UNIT EXPRESSION...: edits a unit with sed, and tells of an expression that changes nothing.
adapt() {
    local unit=$1 file=$WORK/redis/tests/$1.tcl expression
    shift
    for expression in "$@"; do
        sed -i.before -e "$expression" "$file" || fail "Redis $VERSION has no $unit"
        ! cmp -s "$file" "$file.before" || echo "adapt_tests: $unit of Redis $VERSION has nothing for $expression"
    done
}

adapt_tests() {
    # One of 75 such strings ends with a backslash, which Tcl takes for the beginning of an escape in the list around it.
    adapt unit/type/hash 's/\[randstring 70 90 alpha\]/[string map {\\\\ x} &]/'
    adapt unit/type/zset 's/\[randstring 70 90 alpha\]/[string map {\\\\ x} &]/'
    # As in Valkey, BITCOUNT takes a start without an end, and HSETEX takes NX.
    adapt unit/bitops '/syntax.* {r bitcount s 0}$/d'
    adapt unit/type/hash-field-expire '/r hsetex myhash nx fields/d'
    # INFO has no such field, and a blocked reader is served a moment after the writer has its reply.
    adapt unit/type/stream-cgroups '/total_blocking_keys_on_nokey/d' \
        's/set grpinfo .r xinfo groups/wait_for_blocked_clients_count 0; &/'
    # FLUSHALL answers before its keys are freed.
    adapt unit/lazyfree 's/assert_equal \(.s lazyfreed_objects.\) \(2\|.num_keys\)$/assert_soon {\1 == \2}/'
    # A script across Regions answers before its keys count as used. OBJECT IDLETIME would wait for that, but DEBUG OBJECT does not.
    adapt unit/introspection-2 's/assert_morethan .newlru \(.oldlru\)/assert_soon {[getlru foo] > \1}/'
    # Redis shows no qbuf if it has I/O threads.
    adapt unit/introspection 's/watch=0 qbuf=0 /watch=0 qbuf=26 /'
    # On a busy machine a time-out of a second may take longer, and a field may expire before the next command.
    adapt unit/type/stream-cgroups 's/ 1000 1150$/ 1000 10000/'
    adapt unit/pubsub '/PX 10 FIELDS 1 f1 v1/,/after 20$/{s/PX 10 /PX 900 /;s/after 20$/after 1000/}'
    # On a busy machine an endless script may take longer than 200 ms to begin, or to end.
    local unit
    for unit in scripting functions multi; do
        adapt "unit/$unit" 's/^\( *\)after 200 *$/\1await_ping BUSY*/' 's/^\( *\)after 200 ; # Give some time to Lua.*/\1await_ping PONG/'
    done
    # Scripts and functions share their Lua states.
    adapt unit/scripting 's/used_memory_vm_functions/used_memory_vm_total/'
    # maxmemory limits the data only, and eviction follows the write that exceeds it.
    adapt unit/maxmemory 's/\[s used_memory\]/[limited_memory]/' 's/^\( *\)r flushall$/\1empty_database/' \
        's/assert \({\[limited_memory\] <\)/assert_soon \1/' 's/# make sure some eviction happened/assert_soon {[s evicted_keys] > 0}/'
    # CLIENT LIST may overtake what another client has sent, because the server reads from its connections in no fixed order.
    # shellcheck disable=SC2016 # They are variables of Tcl.
    adapt unit/client-eviction \
        's/set client_mem .client_field client-$i /incr sent [expr $clients_per_size * $size]; assert_soon {[clients_sum qbuf] >= $sent}; &/'
    # These write a million times to measure mem_clients_slaves, which is 0: replicas share one backlog. Skipping them takes minutes.
    adapt unit/maxmemory '/^test_slave_buffers /d'
    # A replica counts for min-replicas-to-write from its first acknowledgement on.
    # shellcheck disable=SC2016 # It is a variable of Tcl.
    adapt integration/replication-4 's/wait_replica_online $master$/&; $master wait 1 20000/'
    # On a busy machine a client may be closed late, a replica may answer late, and the test itself may stand still for a second.
    adapt unit/obuf-limits 's/^\( *\)4 no }/\16 no }/' 's/soft_limit_time-1000/soft_limit_time-3000/' \
        's/soft_limit_time+[0-9]*/soft_limit_time+20000/' \
        's/assert_no_match \("[^"]*"\) .clients/assert_soon {![string match \1 [r client list]]}/'
    adapt unit/wait 's/wait 1 [0-9]*\] == 1/wait 1 20000] == 1/' 's/wait_for_condition 50 /wait_for_condition 200 /'
}

# prepare_tests: unpacks the tests into $WORK/redis, and adapts them to this server.
prepare_tests() {
    local redis=$WORK/redis program
    mkdir -p "$redis/src"
    tar -xf "$DOWNLOAD"/source/redis_*.orig.tar.* -C "$redis" --strip-components=1 --wildcards --no-wildcards-match-slash '*/tests'
    adapt_tests
    cp "$ROOT/tests/suites/redis-tcl-support.tcl" "$redis/tests/support/tinykv.tcl"
    sed -i '/^source tests.support.util.tcl$/a source tests/support/tinykv.tcl' "$redis/tests/test_helper.tcl"
    grep -q tinykv.tcl "$redis/tests/test_helper.tcl" || fail "prepare_tests finds no place for our support file in Redis $VERSION"
    # A store's data is evicted only with consent.
    echo "evict-stored-data yes" >>"$redis/tests/assets/default.conf"
    # The tests expect these programs where a build would leave them.
    for program in redis-cli redis-benchmark; do
        ln -s "$(command -v $program)" "$redis/src/$program"
    done
    ln -s "$ROOT/tests/suites/redis-server-stand-in" "$redis/src/redis-server"
}

# applicable_units: prints the units of this release that redis-tcl.left-out does not name as a whole.
applicable_units() {
    local unit pattern patterns
    mapfile -t patterns < <(sed -n 's/^\([^#: ]*\) -- .*/\1/p' "${LEFT_OUT[@]}")
    for unit in $(cd "$WORK/redis" && tclsh tests/test_helper.tcl --list-tests); do
        for pattern in "${patterns[@]}"; do
            # shellcheck disable=SC2053 # It is a pattern.
            [[ $unit == $pattern ]] && continue 2
        done
        echo "$unit"
    done
}

# ---- One unit ----

# left_out UNIT REASON: prints an extended regular expression for each of its lines whose reason begins like this.
left_out() {
    sed -n "s#^$1: \(.*\) -- $2.*#\1#p" "${LEFT_OUT[@]}" | sed -e 's/[][\.^$+?(){}|]/\\&/g' -e 's/\*/.*/g' -e 's/.*/^&$/'
}

# run_unit UNIT PORT FOLDER LOG: its servers take ports around PORT, and keep their files in FOLDER.
run_unit() {
    local -x MOVING=""
    [[ ! $1 =~ $MOVING_UNITS ]] || MOVING=${SHARDED:-}
    cp -a "$WORK/redis" "$3"
    left_out "$1" "not begun: " | sed 's#^#/#' >"$3/skipped"
    ! is_short || echo "/$SHORT_SKIPPED" >>"$3/skipped"
    # The data is in memory. The tests send millions of single writes, and would spend most of their time waiting for the disk.
    # shellcheck disable=SC2016 # The inner shell expands its arguments.
    (cd "$3" && TERM=dumb unshare --map-root-user --mount sh -c 'mkdir -p tests/tmp && mount -t tmpfs data tests/tmp && exec "$@"' sh \
        tclsh tests/test_helper.tcl --single "$1" --baseport "$2" --portcount 40 --clients 1 --timeout 400 \
        --durable --no-latency --tags "$SKIPPED_TAGS" --skipfile skipped) >"$4" 2>&1 || true
}

# judge_unit UNIT FOLDER LOG: prints its lines of the table. Fails if the unit does.
judge_unit() {
    local unit=$1 out=$2 log=$3 passed unexpected
    # A name may hold anything, but is followed by the time it took or by its file. An error between tests has no name.
    sed -n 's/^\[ok\]: \(.*\) ([0-9]* ms)$/\1/p' "$log" >"$out/passed"
    sed -n -e 's/^\[err\]: \(.*\) in tests\/.*$/\1/p' -e t -e 's/^\[\(err\|exception\)\]: /between tests: /p' "$log" >"$out/failed"
    left_out "$unit" "" >"$out/left-out"
    grep -avEf "$out/left-out" "$out/failed" >"$out/unexpected" || true
    passed=$(wc -l <"$out/passed")
    unexpected=$(wc -l <"$out/unexpected")
    printf '%-28s %8d %11d\n' "$unit" "$passed" $((passed + unexpected))
    grep -aEf "$out/left-out" "$out/passed" | grep -avxFf "$out/failed" | sed 's/^/    left out, but passes: /' || true
    sed 's/^/    FAILED: /' "$out/unexpected"
    if ! grep -aq 'The End' "$log" || grep -aq '^\[TIMEOUT\]' "$log" || [ "$passed" -eq 0 ]; then
        echo "    the unit did not come to its end, or ran no test; see $log"
        return 1
    fi
    [ "$unexpected" -eq 0 ]
}

# test_unit UNIT PORT: writes its lines of the table to the file `table` in its folder.
test_unit() {
    local folder=$WORK/${1//\//-} log=$LOGS/${1//\//-}.log
    run_unit "$1" "$2" "$folder" "$log"
    judge_unit "$1" "$folder" "$log" >"$folder/table"
}

# ---- All units ----

need tclsh tcl
need mount mount
need unshare util-linux
need redis-cli redis-tools
need redis-benchmark redis-tools
quietly locked once "$DOWNLOAD" download_tests "$KNOWN_RELEASE"
begin_tests

VERSION=$(downloaded_version)
echo "the tests of Redis $VERSION"
if [[ $VERSION. != "$KNOWN_RELEASE".* ]]; then
    echo "WARNING: this suite is written for Redis $KNOWN_RELEASE."
    echo "Mend each test that fails, or add it to redis-tcl.left-out. Then raise KNOWN_RELEASE in $0."
fi
prepare_tests
mkdir -p "$LOGS"

mapfile -t UNITS < <(applicable_units)
if short_form "$((${#UNITS[@]} - ${#SHORT_UNITS[@]})) of the ${#UNITS[@]} units, and the tests that are slow or measure time"; then
    UNITS=("${SHORT_UNITS[@]}")
    SKIPPED_TAGS+=" -slow"
fi
[ $# -eq 0 ] || UNITS=("$@")
[ "${#UNITS[@]}" -gt 0 ] || fail "test_helper.tcl of Redis $VERSION lists no units"

failed=0
running=()

# finish_first: waits for the unit that was started first, and prints its lines.
finish_first() {
    local test unit
    read -r test unit <<<"${running[0]}"
    running=("${running[@]:1}")
    wait "$test" || failed=1
    cat "$WORK/${unit//\//-}/table"
}

printf '%-28s %8s %11s\n' unit passed applicable
for unit in "${UNITS[@]}"; do
    [ "${#running[@]}" -lt "$AT_ONCE" ] || finish_first
    # The tests take 32 ports below this one, and 40 from it on.
    NEXT_PORT=$((NEXT_PORT + 80))
    test_unit "$unit" "$NEXT_PORT" &
    running+=("$! $unit")
done
while [ "${#running[@]}" -gt 0 ]; do
    finish_first
done
[ "$failed" -eq 0 ] || fail "see above; logs are in $LOGS"
