"""Three containers, through restarts and lost volumes."""

import re
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from threading import Event

import pytest

from deployments import Compose, Deployment, Kubernetes, ask
from engine import Container, Engine


def raft_field(node: Container, name: str) -> str | None:
    found = re.search(rf"raft_{name}:(\w+)", str(ask(node, "INFO", "raft")))
    return found[1] if found else None


def has_voters(node: Container, count: int) -> bool:
    return raft_field(node, "num_voting_nodes") == raft_field(node, "num_nodes") == str(count)


class Cluster:
    def __init__(self, deployment: Deployment) -> None:
        self.deployment, self.engine = deployment, deployment.engine
        self.nodes = deployment.containers()
        self.acknowledged: set[str] = set()
        self.start(*self.nodes)
        self.await_voters()
        self.engine.until("a write succeeds", lambda: self.write(self.nodes[0], "first"))

    def start(self, *nodes: Container) -> None:
        for node in nodes:
            self.engine.start(node)

    def await_voters(self) -> None:
        self.engine.until("all are ready and vote", lambda: all(self.deployment.is_ready(it) and has_voters(it, 3) for it in self.nodes))

    def ids(self) -> list[str | None]:
        return [raft_field(node, "node_id") for node in self.nodes]

    def lose_volume(self, node: Container) -> None:
        self.engine.stop(node, signal.SIGKILL)
        shutil.rmtree(node.mounts["/data"])
        # Makes the missing volume.
        self.deployment.containers()

    def write(self, node: Container, member: str) -> bool:
        if is_acknowledged := ask(node, "SADD", "written", member) in (0, 1):
            self.acknowledged.add(member)
        return is_acknowledged

    @contextmanager
    def load(self) -> Iterator[None]:
        done = Event()

        def write_on() -> None:
            for number in range(100_000):
                if done.wait(0.01):
                    return
                self.write(self.nodes[number % 3], str(number))

        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write_on)
            try:
                yield
            finally:
                done.set()
                writer.result()

    def await_writes(self) -> None:
        wanted = len(self.acknowledged) + 10
        self.engine.until("writes go on", lambda: len(self.acknowledged) >= wanted)

    def check_data(self) -> None:
        def is_complete() -> bool:
            members = ask(self.nodes[0], "SMEMBERS", "written")
            first, *others = (ask(node, "RAFT.DIGEST") for node in self.nodes)
            return isinstance(members, list) and self.acknowledged <= set(members) and others == [first, first]

        self.engine.until("every node has every acknowledged write", is_complete)


@pytest.mark.parametrize("kind", [Compose, Kubernetes])
def test_a_lost_volume_and_a_rolling_restart_lose_nothing(engine: Engine, kind: type[Deployment]) -> None:
    cluster = Cluster(kind(engine))
    with cluster.load():
        old_id, *other_ids = cluster.ids()
        cluster.lose_volume(cluster.nodes[0])
        cluster.start(cluster.nodes[0])
        cluster.await_voters()
        for node in reversed(cluster.nodes):
            cluster.deployment.stop(node)
            cluster.await_writes()
            cluster.start(node)
            cluster.await_voters()
    cluster.check_data()
    assert cluster.ids()[0] != old_id and cluster.ids()[1:] == other_ids


def test_volumes_are_lost_until_no_founder_is_left(engine: Engine) -> None:
    cluster = Cluster(Kubernetes(engine))
    first, second, third = cluster.nodes
    for node in (first, first, second, third):
        cluster.lose_volume(node)
        cluster.start(node)
        cluster.await_voters()
    # Once more, while all are down. The empty node is back first.
    engine.stop(second)
    engine.stop(third)
    cluster.lose_volume(first)
    cluster.start(first)
    engine.until("it runs alone", lambda: raft_field(first, "leader_id") == "0")
    cluster.start(second, third)
    cluster.await_voters()
    cluster.check_data()


def test_two_lost_volumes_wait_for_the_operator(engine: Engine) -> None:
    cluster = Cluster(Compose(engine))
    cluster.check_data()
    survivor, *lost = cluster.nodes
    for node in lost:
        cluster.lose_volume(node)
    engine.until("nobody leads", lambda: raft_field(survivor, "leader_id") == "0")
    for node in lost:
        cluster.start(node)
        assert engine.wait(node) == 1
        assert "lost or exchanged" in engine.log(node).read_text()
    ask(survivor, "RAFT.RECOVER", "LOSE-WRITES")
    engine.until("it serves alone", lambda: cluster.deployment.is_ready(survivor))
    for voters, node in enumerate(lost, start=2):
        cluster.start(node)
        engine.until("it votes", partial(has_voters, survivor, voters))
    cluster.await_voters()
    cluster.check_data()


def test_a_second_container_does_not_remove_a_node_that_runs(engine: Engine) -> None:
    cluster = Cluster(Compose(engine))
    twin = cluster.deployment.containers()[0]
    twin.mounts = {"/data": engine.volume("twin")}
    engine.until("another node leads", lambda: ask(cluster.nodes[1], "RAFT.TRANSFER_LEADER", 2) == "OK")
    cluster.start(twin)
    engine.until("it gives up", lambda: "may still run" in engine.log(twin).read_text())
    cluster.await_voters()
    assert cluster.ids() == ["1", "2", "3"]
