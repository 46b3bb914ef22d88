#!/usr/bin/env bash
# The Helm chart and kubernetes.yaml. The full form runs them on a real Kubernetes, in namespaces of its own, and needs root.
#
#   kubernetes.sh [OPTION OF PYTEST...]    such as -k tls
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/packages/image.sh"

HERE=$ROOT/tests/suites/kubernetes

install_kubernetes() {
    local tool
    [ "$UID" = 0 ] || fail "run this suite as root"
    for tool in containerd runc iptables ip:iproute2 openssl mmdebstrap buildah git; do
        need "${tool%:*}" "${tool#*:}"
    done
    [ -x /usr/lib/cni/ptp ] || install_package containernetworking-plugins
    for tool in etcd coredns kubernetes-server kubernetes-client; do
        need_conda "$tool" "$tool"
        PATH=$CACHE/$tool/env/bin:$PATH
    done
    need_conda helm3 kubernetes-helm=3
    need_redis_py pytest 'moto[s3]==5.*' flask flask-cors
    need_release
}

# The tags of tinykv: local is this tree, released has the server and the scripts of the last release, and pause holds a pod's namespaces.
make_images() {
    local container
    install -Ds "$TINYKV_BIN" "$WORK/server/tinykv-server"
    make_image "$WORK/server"
    container=$("${BUILDAH[@]}" from --pull-never localhost/tinykv)
    quietly "${BUILDAH[@]}" commit "$container" "oci:$WORK/oci:local"
    git -c "safe.directory=$ROOT" -C "$ROOT" archive --prefix released/ "$RELEASE:packaging" | tar -x -C "$WORK"
    install -s "$TINYKV_RELEASED_BIN" "$WORK/released/container/tinykv-server"
    quietly "${BUILDAH[@]}" copy "$container" "$WORK/released/container" /usr/local/bin
    quietly "${BUILDAH[@]}" commit "$container" "oci:$WORK/oci:released"
    quietly "${BUILDAH[@]}" config --entrypoint '["sleep"]' --cmd infinity "$container"
    quietly "${BUILDAH[@]}" commit "$container" "oci:$WORK/oci:pause"
}

need_conda helm kubernetes-helm=4
need_redis_py pytest pyyaml
short_form "a real Kubernetes" || install_kubernetes
begin_tests

export PATH=$CACHE/helm/env/bin:$PATH HELM3=$CACHE/helm3/env/bin/helm KUBECONFIG=$WORK/kubeconfig
PYTEST=("$PYTHON" -B -m pytest --tb=short -p no:cacheprovider --basetemp "$WORK/tests" "$@")
if is_short; then
    "${PYTEST[@]}" -q "$HERE/test_templates.py" "$HERE/test_scripts.py"
else
    make_images
    "$HERE/cluster.sh" "$WORK" "${PYTEST[@]}" -v --durations 0 --durations-min 10 "$HERE"
    echo "not tested: Argo CD itself, cert-manager, the Prometheus operator, a network that enforces policies, a driver that grows volumes"
fi
