# shellcheck shell=bash disable=SC2153,SC2154 # It follows api.sh and cluster.sh.
# Runs in the new image before Helm changes anything, with the new directives as its arguments.
# It refuses what is not safe, and removes surplus nodes. It can be interrupted and run again at any time.

refuse() {
    fail "REFUSED: $* Nothing was changed."
}

check_directives() {
    local errors
    # Without backup-url, this only reads the directives.
    errors=$(tinykv-server --backup list "$@" 2>&1 | sed -n 's/.*command line: //p') || true
    [ -z "$errors" ] || refuse "Correct config: $errors."
}

# Compares the values with the StatefulSet, which is the last answer.
check_template() {
    local tls founders=1 move="Install a second release, and copy the data: see 'Move in' in docs/kubernetes.md."
    [[ $answer != *"$NAME-2.$NAME-nodes."* ]] || founders=3
    ((founders == 3 || REPLICAS == 1)) || refuse "A single node cannot grow. $move"
    ((founders == 1 || REPLICAS >= 3)) || refuse "The first three nodes never leave. $move"
    [[ $* != *"--memory-only yes"* || $* == *"--evict-stored-data yes"* || $answer == *"- --memory-only"* ]] ||
        refuse "kind=cache may delete the keys of this store. If you want that, set config.evict-stored-data=yes for this upgrade."
    tls=$(field spec ' *tinykv/tls')
    ((REPLICAS <= replicas)) || [ "${tls:-none},$(field spec ' *tinykv/password-hash')" = "$TLS,$PASSWORD_HASH" ] ||
        refuse "New nodes cannot join while the password or TLS changes. Raise replicas in an upgrade of its own."
}

check_volumes() {
    request PATCH "$SET?dryRun=All" json-patch+json '[{"op": "replace", "path": "/spec/volumeClaimTemplates/0/spec", "value": '"$CLAIM}]"
    [ "$status" != 422 ] ||
        refuse "Kubernetes cannot change the volumes of a StatefulSet. Keep the values of persistence, or see 'Grow a volume' in docs/kubernetes.md."
}

# By the pods, because the upgrade before may not have reached all of them.
check_tls() {
    local opposite
    case $TLS in
    only) opposite='!tinykv/tls' ;;
    none) opposite=tinykv/tls=only ;;
    *) return ;;
    esac
    api GET "$PODS?fieldSelector=status.phase=Running&labelSelector=app.kubernetes.io/name=$NAME,$opposite"
    [[ $answer == *$'\nitems: []'* ]] ||
        refuse "Old and new pods could not talk. First upgrade with tls.enabled=true and tls.only=false, and move the clients."
}

check_nodes() {
    local info mode=sharded running wanted
    info=$(ask INFO server raft)
    if [[ ! $info =~ tinykv_version:([0-9]+\.[0-9]+) ]]; then
        # This upgrade may be the one that mends the nodes.
        say "The version and the mode are not checked: $info"
        return
    fi
    running=${BASH_REMATCH[1]}
    wanted=$(tinykv-server --version | sed -E 's/.* v=([0-9]+\.[0-9]+).*/\1/')
    api GET "$PODS?labelSelector=app.kubernetes.io/name=$NAME"
    # A downgrade is safe until the cluster's level has risen. It cannot rise while a node with the old image is left.
    printf '%s\n' "$running" "$wanted" | sort --version-sort --check=quiet || [[ $info == *"raft_rollback_release:$wanted."* ]] ||
        grep -qxF "      image: $IMAGE" <<<"$answer" ||
        refuse "All nodes run $running, and $wanted cannot open their data. Keep the newer image."
    [[ ! $info =~ raft_shard_replicas:[1-9] ]] || mode=placed
    [[ $info != *raft_sharding:off* ]] || mode=unsharded
    [[ $mode == "$MODE" || $mode == unsharded || $MODE == placed ]] ||
        refuse "The cluster is $mode, so set mode=$mode. To bring all data to every node, send RAFT.SHARD OFF first, and wait for its end."
}

# A pod stops only when its node is gone, so no grace period limits the copying of its data.
remove_surplus_nodes() {
    local members needed next ordinal id
    while :; do
        insist raft_node_id: INFO raft
        # Each line is "STATE ORDINAL ID": first the nodes that are down, because a majority must answer after each removal; then the highest.
        members=$(sed -En "s/^raft_node[0-9]+:id=([0-9]+),state=([a-z]+),voting=[a-z]+,addr=$NAME-([0-9]+)[.,].*/\2 \3 \1/p" <<<"$reply" |
            sort -k1,1r -k2,2nr)
        needed=$REPLICAS next=""
        while read -r _ ordinal id; do
            ((ordinal < REPLICAS)) || next=${next:-$id}
            ((ordinal < needed)) || needed=$((ordinal + 1))
        done <<<"$members"
        if ((needed < replicas)); then
            change '{"spec": {"replicas": '"$needed}}"
            replicas=$needed
        fi
        [ -n "$next" ] || return 0
        reply=$(ask RAFT.NODE REMOVE "$next")
        say "RAFT.NODE REMOVE $next: $reply"
        [ "$reply" = OK ] || sleep 1
    done
}

check_directives "$@"
request GET "$SET"
[ "$status" != 404 ] || exit 0
api GET "$SET"
replicas=$(field spec replicas)
check_template "$@"
check_volumes
((REPLICAS == 1)) || check_tls
check_nodes
((replicas <= REPLICAS)) || remove_surplus_nodes
# A rolling update ignores the disruption budget, and may stop a pod while another one is down. So after.sh replaces the pods.
change '{"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}}}'
