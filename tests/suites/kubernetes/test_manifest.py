"""kubernetes.yaml with kubectl and the scripts. The folder `released` has those of the last release."""

import re
import socket
from pathlib import Path

from load import checked_load
from release import PACKAGING, Release, run, until

RELEASED = Path("released")
SECRET = {"password": "a \"quoted\" \\n & $pass 'word' #é", "cluster-secret": "the secret of the nodes"}


def apply(release: Release, folder: Path, tag: str = "local", replicas: int = 3) -> None:
    text = (folder / "kubernetes.yaml").read_text().replace("tinykv:local", f"tinykv:{tag}")
    text = text.replace("initialDelaySeconds: 30", "")
    release.kubectl("apply -f -", stdin=text.replace("replicas: 3", f"replicas: {replicas}"))


def test_a_cluster_of_the_last_release_takes_this_manifest_and_then_the_chart(release: Release) -> None:
    release.make_secret("tinykv", SECRET)
    apply(release, RELEASED, "released")
    release.await_nodes(3)
    with checked_load(release):
        apply(release, PACKAGING)
        run(PACKAGING / "kubernetes-upgrade", "-n", release.namespace)
        assert [pod["spec"]["containers"][0]["image"] for pod in release.pods()] == ["tinykv:local"] * 3
        uids = release.uids()
        for replicas in (5, 3):
            run(PACKAGING / "kubernetes-scale", str(replicas), "-n", release.namespace)
            release.await_nodes(replicas)
        assert "never leave" in run(PACKAGING / "kubernetes-scale", "2", "-n", release.namespace, fails=True)
        release.install("--take-ownership", "--server-side=false", auth={"existingSecret": "tinykv"})
        release.upgrade(replicas=4)
        release.await_nodes(4)
        assert release.uids()[:3] == uids


def test_kubectl_scale_removes_only_surplus_nodes(release: Release) -> None:
    release.make_secret("tinykv", SECRET)
    apply(release, PACKAGING, replicas=5)
    release.await_nodes(5)
    ids = release.info("raft_node_id")
    for replicas in (2, 0):
        release.kubectl(f"scale statefulset tinykv --replicas {replicas}")
        release.kubectl("wait --for delete --timeout 2m", *(f"pod/tinykv-{ordinal}" for ordinal in range(replicas, 5)))
    apply(release, PACKAGING, replicas=5)
    release.await_nodes(5)
    assert release.info("raft_node_id") == ids
    with checked_load(release):
        # Without the API, neither the pod that restarts nor the surplus one knows which it is.
        release.kubectl("delete rolebinding tinykv")
        release.kubectl("delete pod tinykv-3 --wait=false")
        release.kubectl("scale statefulset tinykv --replicas 4")
        until("both wait", lambda: all("runs on until the Kubernetes API" in release.kubectl(f"logs tinykv-{it}") for it in (3, 4)))
        assert release.info("raft_num_nodes") == ["5"] * 5
        apply(release, PACKAGING, replicas=4)
        release.await_nodes(4)
        assert release.info("raft_node_id") == ids[:4]
    # No pod uses up its grace period: not one whose server hangs, nor one whose account is gone.
    release.kubectl("exec tinykv-0 -- bash -c", f"kill -STOP {release.info('process_id')[0]}")
    release.kubectl("delete -f", str(PACKAGING / "kubernetes.yaml"))
    release.kubectl("wait --for delete pods --all --timeout 150s")


def test_the_playground_runs_in_a_plain_pod(release: Release) -> None:
    release.kubectl(f"label namespace {release.namespace} pod-security.kubernetes.io/enforce-")
    until("the namespace has its account", lambda: release.get("serviceaccounts")["items"])
    release.kubectl("run playground --image tinykv:local -l app.kubernetes.io/name=tinykv -- --playground")
    release.kubectl("wait --for condition=Ready pod/playground --timeout 2m")
    until("it prints its link", lambda: ":8379" in release.kubectl("logs playground"))
    [password] = set(re.findall(r" -a (\w+)", release.kubectl("logs playground")))
    host = release.pods()[0]["status"]["podIP"]
    assert release.ask("SET", "greeting", "hello", host=host, password=password) == "OK"
    socket.create_connection((host, 8379), timeout=20).close()
