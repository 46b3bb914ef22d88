"""From a running Redis Cluster or Valkey cluster into a sharded one."""

import itertools
import os
import time
from typing import Any

import pytest
import redis
from redis.crc import key_slot

from content import LIBRARY, Writer, value
from servers import REDIS, Server, Servers, until

PROGRAMS = {"debian": REDIS, "redis8": os.environ["REDIS8"], "valkey9": os.environ["VALKEY9"]}
TARGET = "--sharding yes --shard-replicas 2 --regions-per-node 1 --cluster-enabled yes"
RANGES = [(0, 4999), (5000, 11999), (12000, 16383)]
COUNTERS = [f"count:{number}" for number in range(30)]
BY_SCRIPT = "return redis.call('incr', KEYS[1])"


class RedisCluster:
    """Three masters, each with a replica."""

    def __init__(self, servers: Servers, program: str) -> None:
        self.nodes = [servers.redis("--cluster-enabled yes --cluster-node-timeout 2000", program) for _ in range(6)]
        self.masters, self.replicas = self.nodes[:3], self.nodes[3:]
        for epoch, node in enumerate(self.nodes, 1):
            node.call("CLUSTER SET-CONFIG-EPOCH", epoch)
        for master, slots in zip(self.masters, RANGES, strict=True):
            master.call("CLUSTER ADDSLOTSRANGE", *slots)
            master.call("FUNCTION LOAD", LIBRARY)
        for one, other in itertools.combinations(self.nodes, 2):
            one.call("CLUSTER MEET 127.0.0.1", other.port)
        self.until_all_list(b"master", 6)
        for master, replica in zip(self.masters, self.replicas, strict=True):
            replica.call("CLUSTER REPLICATE", master.call("CLUSTER MYID"))
            replica.wait_for("master_link_status", "up")
        self.until_all_list(b"slave", 3)
        until("it serves", lambda: all(b"cluster_state:ok" in node.call("CLUSTER INFO") for node in self.nodes))

    def until_all_list(self, role: bytes, count: int) -> None:
        until("the nodes know each other", lambda: all(node.call("CLUSTER NODES").count(role) == count for node in self.nodes))

    def master_of(self, key: str) -> Server:
        slot = key_slot(key.encode())
        return next(master for master, (_, last) in zip(self.masters, RANGES, strict=True) if slot <= last)

    def fill(self) -> None:
        for number in range(300):
            for command in ("SET text:{} 1 EX 5000", "HSET hash:{} a 1", "RPUSH list:{} a b", "ZADD zset:{} 1 a"):
                words = command.format(number)
                self.master_of(words.split()[1]).call(words)

    def contents(self) -> dict[bytes, Any]:
        return {key: held for master in self.masters for key, held in contents(master).items()}


def contents(server: Server) -> dict[bytes, Any]:
    """Of the slots that it is the master of."""
    with server.connect() as client:
        keys = client.execute_command("KEYS", "*")
        return {key: (client.execute_command("PEXPIRETIME", key), value(client, key)) for key in keys}


class Counting(Writer):
    """Counts up keys of all masters, also by a script, and notes the last value of each that was acknowledged."""

    def __init__(self, source: RedisCluster) -> None:
        super().__init__()
        self.source = source
        self.acknowledged: dict[str, int] = {}

    def run(self) -> None:
        clients = {node: node.connect() for node in self.source.nodes}
        while not self.stops.wait(0.002):
            for key, command in zip(COUNTERS, itertools.cycle([["INCR"], ["EVAL", BY_SCRIPT, 1]])):
                try:
                    self.acknowledged[key] = clients[self.source.master_of(key)].execute_command(*command, key)
                except redis.RedisError:
                    continue
            self.rounds += 1


def follow(nodes: list[Server], source: RedisCluster) -> None:
    nodes[0].wait_for("raft_sharding", "balanced")
    assert nodes[0].call("REPLICAOF 127.0.0.1", source.replicas[0].port) == b"OK"
    for node in nodes:
        node.wait_for("master_link_status", "up")


def assert_holds(nodes: list[Server], source: RedisCluster) -> None:
    expected = source.contents()
    assert len(expected) >= 1200
    nodes[0].wait_for("raft_sharding", "balanced")
    assert {key: held for node in nodes for key, held in contents(node).items()} == expected


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_cluster_is_migrated_despite_a_failover(servers: Servers, program: str) -> None:
    source, nodes = RedisCluster(servers, PROGRAMS[program]), servers.tinykv(3, TARGET)
    source.fill()
    nodes[0].wait_for("raft_sharding", "balanced")
    with Counting(source) as load:
        report = nodes[1].call("RAFT.SOURCE CHECK 127.0.0.1", source.masters[2].port, "SAMPLE", 1).decode()
        assert "a Redis Cluster of 3 masters" in report
        assert "verdict: ready" in report, report
        follow(nodes, source)
        source.masters[1].kill()
        source.masters[1] = source.replicas[1]
        source.masters[1].wait_for("role", "master")
        nodes[2].wait_for("master1", f"port={source.masters[1].port},")
        nodes[2].wait_for("master_link_status", "up")
        load.go_on()
        started = time.monotonic()
        assert nodes[2].call("RAFT.SWITCH TIMEOUT 30000") == b"OK"
        print(f"the switch took {time.monotonic() - started:.3f} s")
        load.go_on()
    assert_holds(nodes, source)
    found = {key.decode(): held for node in nodes for key, (_, held) in contents(node).items()}
    assert {key: int(found[key]) for key in COUNTERS} == load.acknowledged
    assert len(nodes[0].call("FUNCTION LIST")) == 1
    assert source.masters[0].info("sync_full") == "2", "its replica, and the copy"

    # A failover of the old cluster brings no master that takes writes.
    source.replicas[0].call("CLUSTER FAILOVER")
    source.replicas[0].wait_for("role", "master")
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        source.replicas[0].call("SET b 1")


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_source_that_moves_a_slot_stops_the_copy(servers: Servers, program: str) -> None:
    source, nodes = RedisCluster(servers, PROGRAMS[program]), servers.tinykv(3, TARGET)
    source.fill()
    follow(nodes, source)
    old = source.master_of("text:0")
    new = next(master for master in source.masters if master is not old)
    slot, target = key_slot(b"text:0"), new.call("CLUSTER MYID")
    if program == "redis8":
        new.call("CLUSTER MIGRATION IMPORT", slot, slot)
    elif program == "valkey9":
        old.call("CLUSTER MIGRATESLOTS SLOTSRANGE", slot, slot, "NODE", target)
    else:
        new.call("CLUSTER SETSLOT", slot, "IMPORTING", old.call("CLUSTER MYID"))
        old.call("CLUSTER SETSLOT", slot, "MIGRATING", target)
        old.call("MIGRATE 127.0.0.1", new.port, "", 0, 60000, "KEYS", *old.call("CLUSTER GETKEYSINSLOT", slot, 100))
        for master in (new, old):
            master.call("CLUSTER SETSLOT", slot, "NODE", target)
    nodes[1].wait_for("master_link_error", "the link is stopped: the source")
    with pytest.raises(redis.ResponseError, match=r"moves slots|has moved slots"):
        nodes[1].call("RAFT.SWITCH")
    until("the slot has moved", lambda: old.call("CLUSTER COUNTKEYSINSLOT", slot) == 0)
    follow(nodes, source)
    assert nodes[1].call("RAFT.SWITCH TIMEOUT 30000") == b"OK"
    assert_holds(nodes, source)


def test_a_cluster_that_forbids_config_needs_its_writers_stopped(servers: Servers) -> None:
    source, nodes = RedisCluster(servers, PROGRAMS["redis8"]), servers.tinykv(3, TARGET)
    source.fill()
    for node in source.nodes:
        node.call("ACL SETUSER default -config")
    follow(nodes, source)
    with pytest.raises(redis.ResponseError, match="WRITERS-STOPPED"):
        nodes[0].call("RAFT.SWITCH")
    assert nodes[0].call("RAFT.SWITCH WRITERS-STOPPED") == b"OK"
    assert_holds(nodes, source)


def test_a_database_that_cluster_clients_cannot_reach_is_an_obstacle(servers: Servers) -> None:
    source = servers.redis("--cluster-enabled yes --cluster-databases 4", PROGRAMS["valkey9"])
    source.call("CLUSTER ADDSLOTSRANGE 0 16383")
    until("it serves", lambda: b"cluster_state:ok" in source.call("CLUSTER INFO"))
    with source.connect(3) as client:
        client.set("b", 1)
    nodes = servers.tinykv(3, TARGET)
    nodes[0].wait_for("raft_sharding", "balanced")
    assert b"OBSTACLE  databases" in nodes[0].call("RAFT.SOURCE CHECK 127.0.0.1", source.port, "SAMPLE", 0)
