# shellcheck shell=bash
# The Kubernetes API from inside a pod. The image has neither kubectl nor jq, so answers come as YAML, which has one field a line.
set -euo pipefail
shopt -s inherit_errexit

ACCOUNT=/var/run/secrets/kubernetes.io/serviceaccount

fail() {
    echo "$*" >&2
    exit 1
}

# request METHOD PATH [TYPE BODY]: sets status and answer. It outlasts a short failure of the API.
request() {
    local host=$KUBERNETES_SERVICE_HOST body=()
    [[ $host != *:* ]] || host=[$host]
    [ $# -eq 2 ] || body=(--header "Content-Type: application/$3" --data-binary "$4")
    for _ in {1..15}; do
        # The token stays off the command line.
        answer=$(curl --silent --show-error --max-time 10 --noproxy '*' --cacert "$ACCOUNT/ca.crt" --write-out '%{http_code}' \
            --request "$1" "${body[@]}" --header 'Accept: application/yaml' --header @- "https://$host:$KUBERNETES_SERVICE_PORT/$2" \
            <<<"Authorization: Bearer $(<"$ACCOUNT/token")") || answer=000
        status=${answer: -3} answer=${answer%???}
        [[ $status =~ ^(000|403|5..)$ ]] || break
        sleep 2
    done
    [[ $status =~ ^(2..|404|409|422|429)$ ]] || fail "The Kubernetes API answers $status to $1 $2. Try again. $answer"
}

# api METHOD PATH [TYPE BODY]: as request, but it must succeed.
api() {
    request "$@"
    [[ $status == 2* ]] || fail "The Kubernetes API answers $status to $1 $2. $answer"
}

# field SECTION NAME: prints this field of the last answer. A name that begins with " *" may be at any depth.
field() {
    sed -n "/^$1:/,/^[a-z]/s|^  $2: ||p" <<<"$answer" | tr -d '"'
}
