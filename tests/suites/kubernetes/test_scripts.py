"""The decisions of the scripts, against stubs of the Kubernetes API, kubectl and redis-cli. These tests need no cluster."""

import os
from pathlib import Path

import pytest
import yaml

from release import PACKAGING, run

# Takes the place of the function in api.sh. An object is the file with its resource and name, and an eviction deletes it.
API = """
ACCOUNT=$FOLDER
request() {
    local path=${2#*/namespaces/shop/}
    status=200 answer=""
    case $1 in
    GET) answer=$(cat "$FOLDER/${path/\\//.}" 2>/dev/null) || status=404 ;;
    POST) path=${path%/eviction} && rm "$FOLDER/${path/\\//.}" ;;
    esac
}
"""
# Four pods. `exec` runs its command here.
KUBECTL = """
case $1 in
get) echo 4 tinykv-0.tinykv-nodes tinykv-1.tinykv-nodes tinykv-2.tinykv-nodes ;;
exec) "${@:6}" ;;
scale) echo "kubectl $*" ;;
esac
"""
# A node with one open port, which knows the node of the fourth pod until that is removed.
REDIS_CLI = """
[[ $* == "$CLIENT_OPTIONS"[A-Z]* && $REDISCLI_AUTH == secret ]] || { echo "Connection refused" && exit 1; }
case $* in
*"RAFT.NODE REMOVE 44") touch "$FOLDER/removed" && echo OK ;;
*"INFO raft") echo raft_node_id:1 && { [ -e "$FOLDER/removed" ] || echo raft_node0:id=44,state=connected,voting=yes,addr=tinykv-3.a,; } ;;
esac
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("FOLDER", str(tmp_path))
    return tmp_path


def pod(revision: str, ready: bool) -> object:
    metadata = {"labels": {"controller-revision-hash": revision}, "uid": "1"}
    return {"metadata": metadata, "status": {"conditions": [{"status": str(ready), "type": "Ready"}]}}


def test_the_job_for_argo_cd_evicts_only_pods_that_are_outdated_and_not_ready(folder: Path) -> None:
    objects = {
        "statefulsets.tinykv": {"metadata": {"generation": 2}, "status": {"observedGeneration": 2, "updateRevision": "new"}},
        "poddisruptionbudgets.tinykv": {},
        "pods.tinykv-0": pod("old", ready=True),
        "pods.tinykv-1": pod("new", ready=False),
        "pods.tinykv-2": pod("old", ready=False),
        "pods.tinykv-3": pod("new", ready=True),
    }
    for name, content in objects.items():
        (folder / name).write_text(yaml.safe_dump(content).replace("'", '"'))
    (folder / "namespace").write_text("shop")
    api, *rest = [(PACKAGING / f"helm/files/{name}.sh").read_text() for name in ("api", "cluster", "pods", "unblock")]
    # The fifth pod does not exist yet.
    run("env", "NAME=tinykv", "REPLICAS=5", "timeout", "20", "bash", "-c", "".join([api, API, *rest]))
    assert [name for name in objects if not (folder / name).exists()] == ["pods.tinykv-2"]


@pytest.mark.parametrize(
    ("tls_only", "options"), [("no", ""), ("yes", "-p 6380 --tls --cacert /a/ca.crt --cert /a/tls.crt --key /a/tls.key ")]
)
def test_kubernetes_scale_uses_the_open_port(folder: Path, tls_only: str, options: str) -> None:
    for name, script in {"kubectl": KUBECTL, "redis-cli": REDIS_CLI, "tinykv-probe": "true"}.items():
        (folder / name).write_text(f"#!/bin/bash\n{script}")
        (folder / name).chmod(0o755)
    (folder / "password").write_text("secret")
    variables = [f"PATH={folder}:{PACKAGING}/container:{os.environ['PATH']}", f"CLIENT_OPTIONS={options}"]
    variables += [f"TINYKV_PASSWORD_FILE={folder}/password", f"TINYKV_TLS_ONLY={tls_only}", "TINYKV_TLS_DIR=/a"]
    output = run("env", *variables, "timeout", "20", PACKAGING / "kubernetes-scale", "3")
    assert output.splitlines()[:2] == ["RAFT.NODE REMOVE 44: OK", "kubectl scale statefulset tinykv --current-replicas=4 --replicas=3"]
