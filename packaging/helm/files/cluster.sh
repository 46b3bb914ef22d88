# shellcheck shell=bash disable=SC2154 # It follows api.sh.
# How the hooks reach the StatefulSet and its nodes.

IN_NAMESPACE=namespaces/$(<"$ACCOUNT/namespace")
SET=apis/apps/v1/$IN_NAMESPACE/statefulsets/$NAME
PODS=api/v1/$IN_NAMESPACE/pods

# say TEXT: once, however often it is true.
say() {
    [ "$1" = "${said:-}" ] || echo "$1" >&2
    said=$1
}

# change JSON: patches the StatefulSet, and gives up the ownership of those fields. Otherwise Helm's next apply would conflict with them.
change() {
    local line entry
    api PATCH "$SET?fieldManager=tinykv-hook" merge-patch+json "$1"
    while line=$(field metadata ' *manager' | grep -nx tinykv-hook); do
        entry=/metadata/managedFields/$((${line%%:*} - 1))
        request PATCH "$SET" json-patch+json \
            '[{"op": "test", "path": "'$entry'/manager", "value": "tinykv-hook"}, {"op": "remove", "path": "'$entry'"}]'
        [ "$status" = 200 ] || { sleep 1 && api GET "$SET"; }
    done
}

# ask COMMAND...: prints the reply or the error of the first initial member that is ready.
ask() {
    local ordinal address options=() tls=/etc/tinykv-tls
    for ordinal in 0 1 2; do
        request GET "$PODS/$NAME-$ordinal"
        # DNS may still have the address of the pod before.
        address=$(field status podIP)
        if [ -n "$address" ] && tinykv-probe /readyz "$address" 2>/dev/null; then
            [ "$(field metadata ' *tinykv/tls')" != only ] ||
                options=(-p 6380 --tls --cacert "$tls/ca.crt" --cert "$tls/tls.crt" --key "$tls/tls.key")
            REDISCLI_AUTH=$(cat /etc/tinykv/password) timeout 60 redis-cli -h "$address" "${options[@]}" "$@" 2>&1 | tr -d '\r' || true
            return
        fi
    done
    echo "no node is ready"
}

# insist PATTERN COMMAND...: asks until the reply matches, and sets reply. It outlasts an election.
insist() {
    for _ in {1..15}; do
        reply=$(ask "${@:2}")
        [[ ! $reply =~ $1 ]] || return 0
        [[ $reply != *WRONGPASS* ]] || fail "The nodes do not know the Secret's password. Run kubectl rollout restart statefulset/$NAME first."
        [[ $reply != ERR* ]] || break
        sleep 2
    done
    fail "${*:2:3} has failed. Mend the cause, and upgrade again: $reply"
}
