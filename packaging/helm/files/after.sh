# shellcheck shell=bash disable=SC2154 # It follows api.sh, cluster.sh and pods.sh.
# Runs after Helm has changed the objects. It replaces the pods, and sets what the cluster keeps in its log: the users and the mode.
# Each argument is "USER RULE...". It can be interrupted and run again at any time.

# visit POD: evicts the pod if it is outdated, and prints its state unless it is done.
visit() {
    request GET "$PODS/$1"
    if is_stopping; then
        echo "$1 stops."
    elif is_outdated; then
        evict "$1"
    elif [[ $answer != *" running:"* && $answer =~ restartCount:\ ([3-9]|[0-9]{2}) ]]; then
        echo "$1 crashes."
    elif [[ $answer == *"reason: Unschedulable"* ]]; then
        echo "$1 finds no machine: see kubectl describe pod $1."
    elif ! is_ready; then
        echo "$1 is not ready."
    fi
}

replace_pods() {
    local states ordinal
    require_budget
    while :; do
        read_revision
        states=$(for ((ordinal = REPLICAS - 1; ordinal >= 0; ordinal--)); do visit "$NAME-$ordinal"; done)
        [ -n "$states" ] || return 0
        say "${states//$'\n'/ }"
        [[ $states != *crashes.* ]] || fail "STOPPED: kubectl logs tells why that pod crashes. Correct the values, or run helm rollback."
        sleep 2
    done
}

# An annotation lists the chart's users, so those that others have made stay.
set_users() {
    local line words user known hash names=("${@%% *}")
    api GET "$SET"
    known=$(field metadata ' *tinykv/users')
    for user in ${known//,/ }; do
        [[ " ${names[*]} " == *" $user "* ]] || insist '^[01]$' ACL DELUSER "$user"
    done
    change '{"metadata": {"annotations": {"tinykv/users": "'"$(IFS=, && echo "${names[*]}")"'"}}}'
    for line; do
        read -ra words <<<"$line"
        user=${words[0]}
        [ -s "/etc/tinykv/user-$user" ] || fail "Add the key user-$user to the Secret, with that user's password, and upgrade again."
        hash=$(printf %s "$(<"/etc/tinykv/user-$user")" | sha256sum)
        insist '^OK$' ACL SETUSER "$user" reset on "#${hash%% *}" "${words[@]:1}"
    done
}

replace_pods
# From now on, kubectl rollout works again.
change '{"spec": {"updateStrategy": {"type": "RollingUpdate"}}}'
set_users "$@"
if [ "$MODE" != unsharded ]; then
    insist raft_sharding: INFO raft
    [[ $reply != *raft_sharding:off* ]] || insist '^OK$' RAFT.SHARD ON
fi
echo "All $REPLICAS pods are up to date and ready."
