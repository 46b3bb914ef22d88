"""kubernetes-scale and kubectl scale add and remove nodes. Nothing else removes one."""

import re
import secrets
import signal
from functools import partial

import pytest

from cluster import Cluster, has_voters, raft_field
from deployments import FixedKubernetes, Kubernetes, ask
from engine import PATIENCE_S, Container, Engine
from kubectl import Kubectl

PLACED = ["--sharding", "yes", "--shard-replicas", "3", "--regions-per-node", "2"]
# The writes go to this many sets, so that every Region has some.
SETS = 200


class StatefulSet(Cluster):
    """Does what the controller does with podManagementPolicy Parallel. `nodes` are the pods below the replicas."""

    deployment: Kubernetes

    def __init__(self, engine: Engine, replicas: int, options: list[str]) -> None:
        kubernetes = Kubernetes(engine)
        kubernetes.spec["args"] += options
        kubernetes.set["replicas"] = replicas
        self.api, self.is_placed = kubernetes.api, options == PLACED
        self.refusals: list[str] = []
        super().__init__(kubernetes)
        self.await_rest()
        for number in range(SETS):
            engine.until("a write succeeds", partial(self.write, self.nodes[0], f"first {number}"))

    def write(self, node: Container, member: str) -> bool:
        reply = ask(node, "SADD", f"written:{len(self.acknowledged) % SETS}", member)
        if reply in (0, 1):
            self.acknowledged.add(member)
        elif node in self.nodes[:3]:
            self.refusals.append(repr(reply))
        return reply in (0, 1)

    def check_data(self) -> None:
        sets = [ask(self.nodes[number % len(self.nodes)], "SMEMBERS", f"written:{number}") for number in range(SETS)]
        assert self.acknowledged <= set().union(*sets)

    def await_rest(self) -> None:
        self.await_voters()
        if self.is_placed:
            self.engine.until("all is at rest", lambda: all(raft_field(it, "sharding") == "balanced" for it in self.nodes))

    def scale(self, replicas: int) -> list[Container]:
        """Returns the pods that begin to stop."""
        self.deployment.set["replicas"] = replicas
        new, surplus = self.deployment.containers()[len(self.nodes) :], self.nodes[replicas:]
        self.start(*new)
        self.nodes = self.nodes[:replicas] + new
        self.deployment.delete([pod for pod in surplus if pod in self.engine.running])
        return surplus

    def await_end(self, pods: list[Container]) -> None:
        for pod in reversed(pods):
            assert self.engine.wait(pod) == 0

    def await_line(self, pod: Container, text: str) -> None:
        self.engine.until(f"{pod.name} logs {text}", lambda: text in self.engine.log(pod).read_text())

    def limit_copying(self, bytes_per_second: int) -> None:
        """On the pods that run, and on those that start later."""
        self.deployment.spec["args"] += ["--snapshot-max-bytes-per-second", str(bytes_per_second)]
        for pod in self.engine.running:
            assert ask(pod, "CONFIG", "SET", "snapshot-max-bytes-per-second", bytes_per_second) == "OK"


@pytest.mark.parametrize(("options", "most", "fewest"), [([], 6, 3), (PLACED, 9, 5)], ids=["plain", "placed"])
def test_the_cluster_grows_and_shrinks_under_writes(engine: Engine, options: list[str], most: int, fewest: int) -> None:
    cluster = StatefulSet(engine, 3, options)
    cluster.refusals.clear()
    with cluster.load():
        cluster.scale(most)
        cluster.await_rest()
        ids = cluster.ids()
        cluster.await_end(cluster.scale(fewest))
        assert has_voters(cluster.nodes[0], fewest)
        cluster.await_writes()
        # Onto the volume of a removed node.
        cluster.scale(fewest + 1)
        cluster.await_rest()
    assert cluster.ids()[:fewest] == ids[:fewest] and cluster.ids()[fewest] not in ids
    assert cluster.refusals == []
    cluster.check_data()


def test_the_script_needs_no_grace_period(engine: Engine) -> None:
    cluster = StatefulSet(engine, 5, PLACED)
    for number in range(SETS):
        assert ask(cluster.nodes[0], "SET", number, secrets.token_hex(100_000)) == "OK"
    kubectl = Kubectl(engine.folder / "kubectl", cluster.nodes)
    with kubectl.scaling(2) as script:
        assert script.wait(PATIENCE_S) == 1
    cluster.limit_copying(20_000)
    with kubectl.scaling(3):
        engine.until("a removal takes long", lambda: "UNCERTAIN" in kubectl.log.read_text())
    assert kubectl.history() == [5]
    cluster.limit_copying(0)
    with kubectl.scaling(3) as script:
        while len(cluster.nodes) > 3:
            engine.until("a pod is surplus", lambda: kubectl.history()[-1] < len(cluster.nodes))
            engine.stop(cluster.nodes.pop(), signal.SIGKILL)
            assert f"addr=tinykv-{len(cluster.nodes)}." not in ask(cluster.nodes[0], "INFO", "raft")
        assert script.wait(PATIENCE_S) == 0
    cluster.await_voters()
    cluster.check_data()
    with kubectl.scaling(6) as script:
        assert script.wait(PATIENCE_S) == 0
    assert kubectl.history() == [5, 4, 3, 6]


def test_restarts_and_too_few_replicas_remove_no_node(engine: Engine) -> None:
    cluster = StatefulSet(engine, 5, PLACED)
    ids = cluster.ids()
    cluster.deployment.stop(cluster.nodes[4])
    cluster.start(cluster.nodes[4])
    for replicas in (2, 0):
        cluster.await_voters()
        cluster.await_end(cluster.scale(replicas))
        cluster.scale(5)
    cluster.await_voters()
    assert cluster.ids() == ids
    cluster.check_data()


def test_without_the_api_a_pod_runs_on_while_a_founder_does(engine: Engine) -> None:
    cluster = StatefulSet(engine, 5, [])
    ids = cluster.ids()
    cluster.api.is_down = True
    restarted = cluster.nodes[3]
    cluster.deployment.delete([restarted])
    [surplus] = cluster.scale(4)
    for pod in (restarted, surplus):
        cluster.await_line(pod, "runs on until the Kubernetes API")
        assert cluster.deployment.is_ready(pod) and has_voters(pod, 5)
    cluster.api.is_down = False
    cluster.await_end([restarted, surplus])
    cluster.start(restarted)
    cluster.await_voters()
    assert cluster.ids() == ids[:4]
    # kubectl delete -f deletes the account too.
    cluster.api.token = "another"
    cluster.deployment.delete(cluster.nodes)
    cluster.await_end(cluster.nodes)


def test_a_slow_removal_survives_a_kill_and_a_change_of_mind(engine: Engine) -> None:
    cluster = StatefulSet(engine, 6, PLACED)
    for number in range(SETS):
        assert ask(cluster.nodes[0], "SET", number, secrets.token_hex(100_000)) == "OK"
    cluster.limit_copying(20_000)
    surplus = cluster.scale(3)
    cluster.await_line(surplus[0], "UNCERTAIN")
    assert all(cluster.deployment.is_ready(pod) for pod in surplus)
    cluster.check_data()
    # The grace period runs out, or is cut short. Scaling up again brings all data back.
    for pod in surplus:
        engine.stop(pod, signal.SIGKILL)
    cluster.scale(6)
    cluster.await_voters()
    cluster.check_data()
    # The replicas rise again while the pods wait. They still leave first, and come back as new nodes.
    cluster.api.readers.clear()
    surplus = cluster.scale(3)
    engine.until("all have read the replicas", lambda: cluster.api.readers >= {pod.address for pod in surplus})
    cluster.deployment.set["replicas"] = 6
    cluster.limit_copying(0)
    cluster.await_end(surplus)
    assert has_voters(cluster.nodes[0], 3)
    cluster.scale(6)
    cluster.await_voters()
    cluster.check_data()


@pytest.mark.parametrize("options", [[], PLACED], ids=["plain", "placed"])
def test_lost_volumes_and_a_pod_that_is_down(engine: Engine, options: list[str]) -> None:
    cluster = StatefulSet(engine, 5, options)
    ids = cluster.ids()
    with cluster.load():
        for pod in (cluster.nodes[3], cluster.nodes[0]):
            engine.until("no founder leads", lambda: ask(cluster.nodes[1], "RAFT.TRANSFER_LEADER", ids[4]) == "OK")
            cluster.lose_volume(pod)
            cluster.start(pod)
            cluster.await_rest()
        assert [new == old for new, old in zip(cluster.ids(), ids, strict=True)] == [False, True, True, False, True]
        # The pod that runs removes the other one too. That node never hears of it, and finds out at its next start.
        engine.stop(cluster.nodes[3], signal.SIGKILL)
        cluster.await_end(cluster.scale(3)[1:])
        cluster.await_voters()
        cluster.scale(4)
        cluster.await_rest()
    cluster.check_data()


def test_a_server_that_hangs_does_not_use_up_the_grace_period(engine: Engine) -> None:
    kubernetes = Kubernetes(engine)
    pod = engine.start(kubernetes.containers()[0])
    engine.until("it answers", lambda: ask(pod, "PING") == "PONG")
    server = re.search(r"process_id:(\d+)", ask(pod, "INFO", "server"))
    assert server and pod.execute(["bash", "-c", f"kill -STOP {server[1]}"])
    kubernetes.delete([pod])
    assert pod.process.wait(90) == 128 + signal.SIGKILL


def test_a_manifest_without_the_variable_takes_no_further_pod(engine: Engine) -> None:
    kubernetes = FixedKubernetes(engine)
    kubernetes.set["replicas"] = 4
    pod = engine.start(kubernetes.containers()[3])
    assert engine.wait(pod) == 1
    assert "is not in TINYKV_HOSTS" in engine.log(pod).read_text()
