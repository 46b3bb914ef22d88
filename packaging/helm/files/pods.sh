# shellcheck shell=bash disable=SC2154 # It follows api.sh and cluster.sh.
# How the hooks find and evict outdated pods. The functions about a pod read it from the last answer.

# Sets revision to that of the StatefulSet's current template. It waits until Kubernetes has computed it.
read_revision() {
    api GET "$SET"
    until [ "$(field metadata generation)" = "$(field status observedGeneration)" ]; do
        sleep 2
        api GET "$SET"
    done
    revision=$(field status updateRevision)
}

is_stopping() {
    [[ $status != 200 || -n $(field metadata deletionTimestamp) ]]
}

is_outdated() {
    [ "$(field metadata ' *controller-revision-hash')" != "$revision" ]
}

is_ready() {
    [[ $answer == *$'status: "True"\n    type: Ready'* ]]
}

# evict POD: prints the outcome. The disruption budget decides: no ready pod stops while another one is not ready.
evict() {
    # With the UID, a successor of the same name is safe.
    request POST "$PODS/$1/eviction" json '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'"$1"'"},
        "deleteOptions": {"preconditions": {"uid": "'"$(field metadata uid)"'"}}}'
    if [[ $status == 2* ]]; then echo "$1 stops."; else echo "$1 waits for the others."; fi
}

# Without the budget, every eviction would succeed at once.
require_budget() {
    api GET "apis/policy/v1/$IN_NAMESPACE/poddisruptionbudgets/$NAME"
}
