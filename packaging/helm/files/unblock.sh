# shellcheck shell=bash # It follows api.sh, cluster.sh and pods.sh.
# Runs under Argo CD only, right after the StatefulSet is applied. Argo CD does not start after.sh until all pods are ready, and a pod
# that earlier values have broken never becomes ready. So this script evicts the pods that are both outdated and not ready.

# visit POD: prints its state unless there is nothing to do.
visit() {
    request GET "$PODS/$1"
    if ! is_stopping && is_outdated && ! is_ready; then
        evict "$1"
    fi
}

require_budget
while :; do
    read_revision
    states=$(for ((ordinal = REPLICAS - 1; ordinal >= 0; ordinal--)); do visit "$NAME-$ordinal"; done)
    [ -n "$states" ] || break
    say "${states//$'\n'/ }"
    sleep 2
done
echo "No outdated pod blocks the sync."
