"""Three containers, through restarts and lost volumes."""

import signal
from functools import partial

from cluster import Cluster, has_voters, raft_field
from compose import SECRET, ask
from engine import Engine


def test_a_lost_volume_and_a_rolling_restart_lose_nothing(engine: Engine) -> None:
    cluster = Cluster(engine)
    with cluster.load():
        old_id, *other_ids = cluster.ids()
        cluster.lose_volume(cluster.nodes[0])
        cluster.start(cluster.nodes[0])
        cluster.await_voters()
        for node in reversed(cluster.nodes):
            assert engine.stop(node) == 0
            cluster.await_writes()
            cluster.start(node)
            cluster.await_voters()
    cluster.check_data()
    assert cluster.ids()[0] != old_id and cluster.ids()[1:] == other_ids


def test_volumes_are_lost_until_no_founder_is_left(engine: Engine) -> None:
    cluster = Cluster(engine)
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
    cluster = Cluster(engine)
    cluster.check_data()
    survivor, *lost = cluster.nodes
    for node in lost:
        cluster.lose_volume(node)
    engine.until("nobody leads", lambda: raft_field(survivor, "leader_id") == "0")
    for node in lost:
        cluster.start(node)
        assert engine.wait(node) == 1
        assert "lost or replaced" in engine.log(node).read_text()
    ask(survivor, "RAFT.RECOVER", "LOSE-WRITES", "SECRET", SECRET)
    engine.until("it serves alone", lambda: cluster.compose.is_ready(survivor))
    for voters, node in enumerate(lost, start=2):
        cluster.start(node)
        engine.until("it votes", partial(has_voters, survivor, voters))
    cluster.await_voters()
    cluster.check_data()


def test_a_container_with_a_truncated_log_repairs_itself(engine: Engine) -> None:
    cluster = Cluster(engine)
    node = cluster.nodes[0]
    volume = node.mounts["/data"]
    with cluster.load():
        cluster.await_writes()
        engine.stop(node, signal.SIGKILL)
        (volume / "raft/0.jnl").write_bytes(b"")
        cluster.start(node)
        assert engine.wait(node) == 1
        assert "raft/0.jnl" in engine.log(node).read_text()
        node.environment = node.environment | {"TINYKV_SELF_REPAIR": "yes"}
        cluster.start(node)
        cluster.await_voters()
    cluster.check_data()
    assert cluster.ids() == ["4", "2", "3"]
    assert (volume / "damaged/kv").is_dir()


def test_links_are_encrypted_unless_the_variable_declines(engine: Engine) -> None:
    cluster = Cluster(engine)
    declining, other, _ = cluster.nodes
    engine.stop(declining)
    declining.environment = declining.environment | {"TINYKV_CLUSTER_ENCRYPTION": "no"}
    cluster.start(declining)
    cluster.await_voters()
    assert ["yes" in str(ask(node, "CONFIG", "GET", "cluster-encryption")) for node in (declining, other)] == [False, True]
    cluster.check_data()


def test_a_survivor_keeps_its_data_beside_a_second_cluster(engine: Engine) -> None:
    cluster = Cluster(engine)
    cluster.check_data()
    survivor, *lost = cluster.nodes
    engine.stop(survivor)
    for node in lost:
        cluster.lose_volume(node)
    cluster.start(*lost)
    engine.until("it is bootstrapped", lambda: str(ask(lost[0], "RAFT.CLUSTER", "INIT")).startswith(("OK", "Already")))
    engine.until("the second cluster serves", lambda: ask(lost[0], "SET", "second", "cluster") == "OK")
    cluster.start(survivor)
    # The script restarts the server once, because another node leads.
    engine.until("it has restarted", lambda: engine.log(survivor).read_text().partition("with --join")[2].count("another cluster") > 1)
    engine.until("it is recovered", lambda: ask(survivor, "RAFT.RECOVER", "LOSE-WRITES", "SECRET", SECRET) == "OK")
    engine.until("it has the data", lambda: ask(survivor, "SISMEMBER", "written", "first") == 1)
    assert [engine.wait(node) for node in lost] == [1, 1]


def test_a_second_container_does_not_remove_a_node_that_runs(engine: Engine) -> None:
    cluster = Cluster(engine)
    twin = cluster.compose.containers()[0]
    twin.mounts = {"/data": engine.volume("twin")}
    engine.until("another node leads", lambda: ask(cluster.nodes[1], "RAFT.TRANSFER_LEADER", 2) == "OK")
    cluster.start(twin)
    engine.until("it gives up", lambda: "may still run" in engine.log(twin).read_text())
    cluster.await_voters()
    assert cluster.ids() == ["1", "2", "3"]
