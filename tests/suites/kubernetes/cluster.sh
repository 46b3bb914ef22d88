#!/usr/bin/env bash
# cluster.sh FOLDER COMMAND...: runs the command beside a Kubernetes of five machines in three zones. FOLDER/oci has the images.
#
# All of it lives in namespaces and cgroups of its own, has no route out, and ends with the command.
#
#   10.0.0.1       the control plane, DNS, kube-proxy and the command. It routes between the machines
#   10.0.0.1N      machine N: see machine.sh
#   10.1.N.0/24    its pods
#   10.2.0.0/24    Services
set -euo pipefail

HERE=$(cd "$(dirname "$0")" && pwd)
FOLDER=$1
ZONES=(a b c a b)
export KUBECONFIG=$FOLDER/kubeconfig KUBECACHEDIR=$FOLDER/cache

# Prints the cgroups below which the machines get theirs. In version 2, a cgroup with processes cannot pass controllers on.
parent_cgroups() {
    local controllers path
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        grep -qw memory /sys/fs/cgroup/cgroup.subtree_control ||
            { echo "kubelets need cgroup controllers: start this container with --cgroupns host" >&2 && return 1; }
        echo /sys/fs/cgroup
        return
    fi
    while IFS=: read -r _ controllers path; do
        [ -z "$controllers" ] || echo "/sys/fs/cgroup/${controllers#name=}${path%/}"
    done </proc/self/cgroup
}

# shellcheck disable=SC2329 # The trap calls it.
remove_cgroups() {
    local parent
    for parent in $PARENT_CGROUPS; do
        await find "$parent" -depth -type d -path "$parent/$CGROUP-*" -delete
    done
}

# await COMMAND...
await() {
    for _ in $(seq 180); do
        "$@" >/dev/null 2>&1 && return
        sleep 1
    done
    tail -n 15 "$FOLDER"/*.log
    "$@"
}

# daemon PROGRAM ARGUMENT...
daemon() {
    "$@" >"$FOLDER/$1.log" 2>&1 &
}

# A kubelet sets these for the whole kernel, unless it finds them set. So it gets plain files, and the real ones are read-only.
protect_host() {
    local path setting
    mount -t tmpfs tmpfs /run
    for path in /proc/sys/{kernel,vm,fs} /sys/module; do
        mount --bind -o ro "$path" "$path"
    done
    for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
        kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
        path=$(mktemp -p /run)
        echo "${setting#*=}" >"$path"
        mount --bind "$path" "/proc/sys/${setting%=*}"
    done
}

make_network() {
    ip link set lo up
    ip link add hub address 02:00:00:00:00:01 up type bridge
    ip address add 10.0.0.1/24 dev hub
    ip route add 10.2.0.0/24 dev hub
    echo 1 >/proc/sys/net/ipv4/ip_forward
    echo 0 | tee /proc/sys/net/ipv4/conf/{all,hub}/send_redirects >/dev/null
    # The command finds Services by name, as a pod does.
    printf 'nameserver 10.0.0.1\nsearch cluster.local\noptions ndots:5\n' >/run/resolv.conf
    mount --bind /run/resolv.conf /etc/resolv.conf
}

start_control_plane() {
    local token common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >tokens
    openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=kubernetes \
        -addext subjectAltName=IP:10.0.0.1,IP:10.2.0.1 2>/dev/null
    install -m 600 /dev/stdin "$KUBECONFIG" <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://10.0.0.1:6443", certificate-authority: $FOLDER/cert}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: tinykv-suite, context: {cluster: test, user: test}}]
current-context: tinykv-suite
END
    daemon etcd --data-dir /run/etcd
    daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.0.0.1 --service-cluster-ip-range 10.2.0.0/24 \
        --tls-cert-file cert --tls-private-key-file key --token-auth-file tokens --authorization-mode RBAC \
        --service-account-key-file cert --service-account-signing-key-file key --service-account-issuer https://10.0.0.1:6443 \
        --kubelet-preferred-address-types InternalIP
    await kubectl get --raw /readyz
    daemon kube-controller-manager "${common[@]}" --root-ca-file cert --flex-volume-plugin-dir /run/plugins
    daemon kube-scheduler "${common[@]}"
    # A usual cluster caches names for 30 seconds. That makes each new pod wait, so only one namespace has it.
    printf '%s\n' '. {' 'bind 10.0.0.1' 'kubernetes cluster.local {' "kubeconfig $KUBECONFIG tinykv-suite" 'ttl 30' '}' \
        'cache 30 cached.svc.cluster.local' '}' >Corefile
    daemon coredns
}

# start_machine NUMBER ZONE
start_machine() {
    local name=machine-$1
    ip netns add "$name"
    ip link add "$name" master hub up type veth peer name eth0 netns "$name"
    printf '%s\n' "link set lo up" "link set eth0 up" "address add 10.0.0.1$1/24 dev eth0" "route add 10.0.0.0/14 via 10.0.0.1" |
        ip -n "$name" -batch -
    ip route add "10.1.$1.0/24" via "10.0.0.1$1"
    nsenter "--net=/run/netns/$name" "$HERE/machine.sh" "$@" >"$name.log" 2>&1 &
}

if [ $$ != 1 ]; then
    PARENT_CGROUPS=$(parent_cgroups)
    export PARENT_CGROUPS CGROUP=tinykv-test-$$
    trap remove_cgroups EXIT
    timeout --foreground -s KILL 3400 unshare --net --mount --pid --ipc --fork --kill-child --mount-proc "$0" "$@" </dev/null
    exit
fi

trap 'exit 1' INT TERM
cd "$FOLDER"
protect_host
make_network
start_control_plane
for index in "${!ZONES[@]}"; do
    start_machine $((index + 1)) "${ZONES[index]}"
done
for index in "${!ZONES[@]}"; do
    await kubectl wait --for condition=Ready --timeout 0 "node/machine-$((index + 1))"
done
# The limit of tracked connections is the whole kernel's, and 0 leaves it alone.
daemon kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override machine-1 --masquerade-all --conntrack-max-per-core 0 \
    --oom-score-adj "$(</proc/self/oom_score_adj)"
"${@:2}"
