#!/usr/bin/env bash
# machine.sh NUMBER ZONE: containerd and a kubelet, which see a cgroup of their own as the root. cluster.sh calls it in its folder.
set -euo pipefail

NAME=machine-$1

enter_cgroups() {
    local parent file
    for parent in $PARENT_CGROUPS; do
        mkdir "$parent/$CGROUP-$NAME"
        if [[ $parent == /sys/fs/cgroup/cpuset* ]]; then
            for file in cpuset.cpus cpuset.mems; do
                cat "$parent/$file" >"$parent/$CGROUP-$NAME/$file"
            done
        fi
        echo 0 >"$parent/$CGROUP-$NAME/cgroup.procs"
    done
}

mount_cgroups() {
    local controllers
    umount --recursive /sys/fs/cgroup
    if [ "$PARENT_CGROUPS" = /sys/fs/cgroup ]; then
        mount -t cgroup2 cgroup2 /sys/fs/cgroup
        mkdir /sys/fs/cgroup/system
        echo 0 >/sys/fs/cgroup/system/cgroup.procs
        return
    fi
    mount -t tmpfs tmpfs /sys/fs/cgroup
    while IFS=: read -r _ controllers _; do
        [ -z "$controllers" ] || mount --mkdir -t cgroup -o "$controllers" cgroup "/sys/fs/cgroup/${controllers#name=}"
    done </proc/self/cgroup
}

if [ $$ != 1 ]; then
    enter_cgroups
    exec unshare --cgroup --mount --uts --pid --fork "$0" "$@"
fi

# The new /proc keeps the read-only parts of the old one.
mount -t tmpfs tmpfs /run
mount --mkdir --rbind /proc/sys /run/sys
mount -t proc proc /proc
mount --move /run/sys /proc/sys
mount_cgroups
hostname "$NAME"
# In memory, because the folder may be on an overlay, which cannot carry containerd's.
mount -t tmpfs tmpfs /var/lib
mount -t tmpfs tmpfs /var/log
mount --make-rshared /

mkdir /run/cni
cat >/run/cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
    {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.1.$1.0/24", "routes": [{"dst": "10.0.0.0/14"}]}}
]}
END
cat >/run/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/tinykv:pause"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/run/cni"}
END
cat >/run/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.0.0.1]
clusterDomain: cluster.local
resolvConf: ""
protectKernelDefaults: true
oomScoreAdj: $(</proc/self/oom_score_adj)
failSwapOn: false
failCgroupV1: false
makeIPTablesUtilChains: false
volumePluginDir: /run/plugins
END

containerd --config /run/containerd.toml &
# ctr gives up at once on a socket that does not listen yet.
timeout 120 sh -c 'until ctr version >/dev/null 2>&1; do sleep 0.2; done'
tar -c -C oci . | ctr --namespace k8s.io images import --base-name docker.io/library/tinykv -
kubelet --config /run/kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.0.0.1$1" --node-labels "topology.kubernetes.io/zone=$2" &
wait
