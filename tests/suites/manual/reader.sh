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
    while kill -0 "$1" 2>/dev/null && ! grep -qE "pid=($1|$(pgrep -d "|" -P "$1"))," <<<"$(ss -Hltnp)"; do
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

# systemctl start tinykv: on all machines where it does not run, as the unit in the manual does it. The machines share one
# configuration file, so options replace the lines that differ between them.
systemctl() {
    local id own certificate
    [ "$*" != daemon-reload ] || return 0
    [ "$*" = "start tinykv" ]
    for id in 1 2 3; do
        kill -0 "${MACHINES[id]:-none}" 2>/dev/null && continue
        own=/etc/tinykv/node$id certificate=()
        [ ! -e "$own.crt" ] || certificate=(--tls-cert-file "$own.crt" --tls-key-file "$own.key")
        install -d -o tinykv -m 700 /var/lib/tinykv "/var/lib/tinykv/$id" /var/log/tinykv
        in_background setpriv --reuid tinykv --regid tinykv --init-groups tinykv-server /etc/tinykv/tinykv.conf --supervised systemd \
            --node-id "$id" --bind "10.0.0.$id" --dir "/var/lib/tinykv/$id" --logfile "/var/log/tinykv/$id.log" "${certificate[@]}" &
        MACHINES[id]=$!
    done
}

# install_package: the user and the folder that the package creates.
install_package() {
    useradd --system tinykv
    mkdir /etc/tinykv
}

# cluster_config PASSWORD: prints the lines that every cluster needs.
cluster_config() {
    cat <<END
cluster-peers 1@10.0.0.1:6379,2@10.0.0.2:6379,3@10.0.0.3:6379
cluster-secret change-me-change-me
requirepass "$1"
END
}

# three_machines [DIRECTIVE]: a cluster as the manual founds it; sets password.
three_machines() {
    password=secret
    install_package
    { cluster_config "$password" && echo "${1:-}"; } >/etc/tinykv/tinykv.conf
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

# crash ID: kills the node of this machine.
crash() {
    kill -KILL "$(pgrep -P "${MACHINES[$1]}")"
    wait "${MACHINES[$1]}"
    sed -i "/ --node-id $1 /d" "$FAILED"
}

# is_ready ID: waits until the probe of this machine succeeds.
is_ready() {
    becomes 200 curl -s -o /dev/null -w '%{http_code}' "http://10.0.0.$1:9121/readyz"
}

# survives_crash_of_leader: the other nodes keep the key `greeting`, and the killed one has it after its restart. Needs REDISCLI_AUTH.
survives_crash_of_leader() {
    local leader id
    for id in 1 2 3; do
        is_ready "$id"
    done
    leader=$(raft_field leader_id -h 10.0.0.1)
    crash "$leader"
    becomes hello redis-cli -h "10.0.0.$((leader % 3 + 1))" get greeting
    systemctl start tinykv
    is_ready "$leader"
    becomes hello redis-cli -h "10.0.0.$leader" get greeting
}

# ---- A second site ----

# start_site NETWORK [DIRECTIVE]: starts three empty nodes at NETWORK.1 to NETWORK.3, with the lines of the standard input.
start_site() {
    local id
    { cluster_config "$password" | sed /^cluster-peers/d && echo "${2:-}" && cat; } >"$1.conf"
    for id in 1 2 3; do
        ip address replace "$1.$id/24" dev lo
        tinykv-server "$1.conf" --bind "$1.$id" --dir "$1.$id" --logfile "$PWD/$1.$id.log" &
    done
    settle
}

# is_standby NETWORK: waits until these three nodes are the standby site, and have all writes. Needs REDISCLI_AUTH.
is_standby() {
    local id
    for id in 1 2 3; do
        becomes hello redis-cli -h "$1.$id" get greeting
        becomes 2 bash -c "redis-cli -h $1.$id info raft | grep -cE '^standby_(nodes:3|status:ok)'"
    done
    becomes 1 bash -c "redis-cli -h $1.1 raft.info text | grep -c 'All 6 nodes are up to date'"
}

# ---- A load balancer in front of the three machines ----

# machine_for_balancer ADDRESS: adds the address, and waits until all nodes follow a leader.
machine_for_balancer() {
    local id
    ip address add "$1/24" dev lo
    # HAProxy sizes its tables by this limit, which is about a billion in some containers.
    ulimit -n 1024
    for id in 1 2 3; do
        becomes hello redis-cli -h "10.0.0.$id" -a "$password" get greeting
    done
}

# balancer_survives_kill ADDRESS: after the leader is killed, every new connection is served. Sets SURVIVORS to the ids of the others.
balancer_survives_kill() {
    local leader id count
    leader=$(raft_field leader_id -h "$1" -a "$password")
    SURVIVORS=($((leader % 3 + 1)) $(((leader + 1) % 3 + 1)))
    crash "$leader"
    for id in "${SURVIVORS[@]}"; do
        becomes OK redis-cli -h "10.0.0.$id" -a "$password" set greeting again
    done
    # The balancer takes the nodes in turn, so each one is due twice.
    for count in 1 2 3 4 5 6; do
        [ "$(redis-cli -h "$1" -a "$password" incr served)" = "$count" ]
    done
}

# balancer_drops_unready_node ADDRESS: after a second kill, the last node still accepts connections, but has no quorum. Only its /readyz
# tells the balancer, which must then disconnect the node's clients.
balancer_drops_unready_node() {
    local last=10.0.0.${SURVIVORS[1]} connection reply
    # A check during the election can take the node out of service for seconds.
    while true; do
        exec {connection}<>"/dev/tcp/$1/6379"
        printf 'AUTH %s\r\nCLIENT INFO\r\n' "$password" >&"$connection"
        reply=$(sed -n 's/.* laddr=\([0-9.]*\):.*/\1/;T;p;q' <&"$connection")
        [ "$reply" != "$last" ] || break
        # HAProxy accepts only a few hundred connections here.
        exec {connection}>&-
        sleep 0.05
    done
    crash "${SURVIVORS[0]}"
    timeout 20 cat <&"$connection"
    [ "$(redis-cli -h "$last" -a "$password" ping)" = PONG ]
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
