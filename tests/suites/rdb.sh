#!/usr/bin/env bash
# --import loads the RDB files of old Redis versions as redis-server does. They come from the tests in Debian's source package of redis.
. "$(dirname "$0")/lib.sh"

need redis-server redis-server
need redis-cli redis-tools
need_redis_source
begin_tests

ASSETS=$WORK/assets
unpack_redis_source "$ASSETS" --strip-components=3 --wildcards '*/tests/assets/*.rdb'

# content PORT: all keys and values, in an order that does not depend on the server.
content() {
    local key type
    redis-cli -p "$1" --scan | sort | while read -r key; do
        type=$(redis-cli -p "$1" type "$key")
        echo "== $key: $type, expires at $(redis-cli -p "$1" pexpiretime "$key")"
        case $type in
            string) redis-cli -p "$1" --no-raw get "$key" ;;
            list) redis-cli -p "$1" --no-raw lrange "$key" 0 -1 ;;
            set) redis-cli -p "$1" --no-raw sort "$key" alpha ;;
            zset) redis-cli -p "$1" --no-raw zrange "$key" 0 -1 withscores ;;
            hash) redis-cli -p "$1" hgetall "$key" | paste - - | sort ;;
            stream) redis-cli -p "$1" --no-raw xrange "$key" - + ;;
        esac
    done
}

# imports FILE: both servers must load the same data from it.
imports() {
    local name=$1 theirs
    mkdir "$WORK/redis-$name"
    cp "$ASSETS/$name.rdb" "$WORK/redis-$name/dump.rdb"
    free_port
    theirs=$PORT
    redis-server --bind 127.0.0.1 --port "$theirs" --save "" --dir "$WORK/redis-$name" >"$WORK/redis-$name.log" 2>&1 &
    PIDS+=("$!")
    await "$theirs" "redis-$name"
    start_server --import "$ASSETS/$name.rdb"
    content "$theirs" >"$WORK/theirs"
    content "$PORT" >"$WORK/ours"
    diff "$WORK/theirs" "$WORK/ours" >"$WORK/difference" || { cat "$WORK/difference" >&2; fail "$name.rdb is imported as something else"; }
    echo "$name.rdb: $(grep -c '^==' "$WORK/ours" || true) keys, as in redis-server"
}

# refuses FILE: the server must exit, and name the broken key.
refuses() {
    free_port
    launch "$PORT" "broken-$1" --import "$ASSETS/$1.rdb"
    timeout 60 tail --pid "$PID" -f /dev/null || fail "the server keeps running with $1.rdb"
    ! wait "$PID" || fail "$1.rdb was imported"
    holds 'key ".*" of database 0: ERR Bad data format' <"$WORK/broken-$1.log" || { cat "$WORK/broken-$1.log" >&2; fail "$1.rdb"; }
    echo "$1.rdb: refused"
}

for file in encodings hash-ziplist hash-zipmap list-quicklist zset-ziplist corrupt_empty_keys; do
    imports "$file"
done
refuses corrupt_ziplist
