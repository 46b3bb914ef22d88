# shellcheck shell=bash
# The machine of somebody who follows the manual. Bash reads this before each script of recipes, in namespaces of its own.
#
#   TINYKV_BIN   the server
#   DISK         a folder, where its disk is mounted; all of it is gone at the end

unset BASH_ENV
set -eE -o pipefail

# Names the line of the page, whichever function has failed.
name_line() {
    echo "line ${BASH_LINENO[-2]}: $(sed -n "${BASH_LINENO[-2]}p" "$0"): failed" >&2
}
trap name_line ERR

ip link set lo up
for id in 1 2 3; do
    ip address add "10.0.0.$id/24" dev lo
done
mount -t tmpfs tmpfs "$DISK"
mkdir -p "$DISK"/{home,run/bin,var/lib,var/log}
cp -a /etc "$DISK"
for folder in etc run var/lib var/log; do
    mount --bind "$DISK/$folder" "/$folder"
done
cd "$DISK/home"
touch /run/bin/tinykv-server
mount --bind "$TINYKV_BIN" /run/bin/tinykv-server
PATH=/run/bin:$PATH

# ---- Programs, as a person uses them ----

# Command lines of servers in the background that have failed.
FAILED=$DISK/failed
: >"$FAILED"
# The server in the foreground of the first terminal.
FOREGROUND=""

in_background() {
    "$@" || echo "$*" >>"$FAILED"
}

# await_ready JOB: until its server accepts connections, or has ended.
await_ready() {
    while kill -0 "$1" 2>/dev/null && ! ss -Hltnp | grep -qE "pid=($1|$(pgrep -d "|" -P "$1")),"; do
        sleep 0.02
    done
}

# A server in the foreground occupies its terminal: the reader goes on in a second one, and ends it before the next one is started there.
tinykv-server() {
    if [ "$BASHPID" != $$ ]; then
        in_background command tinykv-server "$@"
        return
    fi
    if [ -n "$FOREGROUND" ]; then
        kill "$FOREGROUND"
        wait "$FOREGROUND" || true
    fi
    command tinykv-server "$@" <&0 &
    FOREGROUND=$!
    settle
}

# An error reply is a failure.
redis-cli() {
    command redis-cli -e "$@"
}

# settle: the reader's pause after a block, until all servers are ready. None may have failed.
settle() {
    local job ended
    for job in $(jobs -p); do
        await_ready "$job"
    done
    if [ -n "$FOREGROUND" ] && ! kill -0 "$FOREGROUND" 2>/dev/null; then
        ended=$FOREGROUND FOREGROUND=""
        wait "$ended"
    fi
    if [ -s "$FAILED" ]; then
        echo "a server has ended: $(<"$FAILED")" >&2
        return 1
    fi
}

# becomes WANTED COMMAND...: waits until the command prints this.
becomes() {
    local answer _
    for _ in $(seq 200); do
        answer=$("${@:2}") && [ "$answer" = "$1" ] && return
        sleep 0.05
    done
    echo "${*:2} prints: $answer" >&2
    return 1
}

# raft_field NAME OPTIONS...: a number that INFO raft tells.
raft_field() {
    redis-cli "${@:2}" info raft | sed -n "s/^raft_$1:\([0-9a-z]*\).*/\1/p"
}

# session: runs the commands of a conversation with redis-cli and compares the answers.
session() {
    local text
    text=$(cat)
    diff <(grep -v '^\$ \|^[0-9.:]*> ' <<<"$text") <(sed -n 's/^[0-9.:]*> //p' <<<"$text" | redis-cli --no-raw)
}

# ---- Three machines, at 10.0.0.1 to 10.0.0.3 ----

MACHINES=()

# systemctl start tinykv: on all machines where it does not run, as the unit in the manual does it.
systemctl() {
    local id
    [ "$*" = "start tinykv" ]
    for id in 1 2 3; do
        kill -0 "${MACHINES[id]:-none}" 2>/dev/null && continue
        install -d -o tinykv -m 700 /var/lib/tinykv "/var/lib/tinykv/$id" /var/log/tinykv
        in_background setpriv --reuid tinykv --regid tinykv --init-groups tinykv-server /etc/tinykv/tinykv.conf --supervised systemd \
            --node-id "$id" --bind "10.0.0.$id" --dir "/var/lib/tinykv/$id" --logfile "/var/log/tinykv/$id.log" &
        MACHINES[id]=$!
    done
}

# three_machines: a cluster as the manual founds it; sets password.
three_machines() {
    password=secret
    useradd --system tinykv
    mkdir /etc/tinykv
    cat >/etc/tinykv/tinykv.conf <<END
cluster-peers 1@10.0.0.1:6379,2@10.0.0.2:6379,3@10.0.0.3:6379
cluster-secret change-me-change-me
requirepass $password
END
    systemctl start tinykv
    settle
    redis-cli -h 10.0.0.1 -a "$password" set greeting hello
}

# lose_disk_of ID: the machine comes back with an empty directory, and its node refuses to start.
lose_disk_of() {
    redis-cli -h "10.0.0.$1" -a "$password" shutdown
    wait "${MACHINES[$1]}"
    find "/var/lib/tinykv/$1" -mindepth 1 -delete
}

# ---- What other sections take for granted ----

# lose_majority: three nodes with a key, of which two are gone. The one that is left has port 6379.
lose_majority() {
    local id
    for id in 1 2 3; do
        tinykv-server --node-id $id --port $((6378 + id)) --dir data/$id --cluster-secret change-me-change-me \
            --cluster-peers 1@127.0.0.1:6379,2@127.0.0.1:6380,3@127.0.0.1:6381 &
    done
    settle
    # After READONLY the node answers itself, so it has the key.
    printf 'set greeting hello\nreadonly\nget greeting\n' | redis-cli
    redis-cli -p 6380 shutdown
    redis-cli -p 6381 shutdown
    becomes 0 raft_field leader_id
}

# redis: a redis-server at port 6400, which loads dump.rdb if there is one.
redis() {
    redis-server --port 6400 --save "" &
    becomes PONG redis-cli -p 6400 ping
}

# dump_of_redis: makes dump.rdb.
dump_of_redis() {
    redis
    redis-cli -p 6400 set greeting hello
    redis-cli -p 6400 save
    redis-cli -p 6400 shutdown nosave
}
