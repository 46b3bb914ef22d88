#!/usr/bin/env python3
"""What each node does and holds when a cluster with `shard-replicas 3` grows from three nodes to nine.

growth    The busiest node's CPU time per SET, the fullest node's data, and what the growth copies.
failover  The time from kill -9 of a node until its slots are served again, beside a cluster of one Region.

All nodes share the machine's cores. So the figures are by node, and the cluster's throughput means nothing.
"""

import re
import time
from binascii import crc_hqx
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import count, product
from pathlib import Path
from statistics import median

from comparison.data import VALUE_BYTES, distinct_strings, key_name
from comparison.launcher import CLUSTER_ENABLED, SLOTS
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group, Server, disk_bytes, until
from comparison.session import Session, arguments, start
from comparison.sharded import grow, placed
from comparison.tables import print_comparison, print_head, print_row, print_title, say

PARTS = ("growth", "failover")
FEW, MANY = 3, 9

# Cluster clients. Three nodes share them evenly, and so do nine.
CLIENTS = 54

# Commands in a pipeline of a plain client. Each of nine Regions gets about 28 of them.
LONG_PIPELINE = 256

# A node that has just started votes for nobody. This is longer.
RESTART_SECONDS = 1


@dataclass(frozen=True)
class Sizes:
    """How much is measured."""

    rounds: int
    keys: int = 2_000_000
    # Of one turn at -P 1. Pipelines send ten times as many.
    requests: int = 90_000
    idle_seconds: float = 10
    # Until the disk space of keys that have moved is given back.
    reclaim_seconds: float = 125


def cpu_seconds_by_node(group: Group, work: Callable[[], object]) -> list[float]:
    """Includes what the work leaves to be done."""
    before = [server.cpu_seconds() for server in group.servers]
    work()
    group.settle()
    return [server.cpu_seconds() - earlier for server, earlier in zip(group.servers, before, strict=True)]


def pipelines_us(group: Group, sizes: Sizes) -> float:
    """The busiest node's CPU time per SET, while plain clients send long pipelines to all nodes."""
    nodes = len(group.servers)
    load = Benchmark(["-t", "set"], LONG_PIPELINE, 10 * sizes.requests // nodes, sizes.keys, clients=2 * MANY // nodes)
    with ThreadPoolExecutor(nodes) as pool:
        return max(cpu_seconds_by_node(group, lambda: list(pool.map(load.run, group.servers)))) * 1e6 / (load.requests * nodes)


def entries(group: Group) -> int:
    """How many entries the logs of all Regions have had."""
    rows = (row for server in group.servers for row in server.info("raft").values())
    return sum(int(index) for row in rows for index in re.findall(r"role=leader,.*commit_index=(\d+)", row))


def cluster_clients(group: Group, sizes: Sizes, depth: int, clients: int) -> tuple[float, float]:
    """The same while cluster clients send each command to its leader, and how many SETs share an entry then."""
    requests, before = sizes.requests * (10 if depth > 1 else 1), entries(group)
    load = Benchmark(["-t", "set"], depth, requests, sizes.keys, clients).for_cluster()
    seconds = max(cpu_seconds_by_node(group, lambda: load.run(group.leader)))
    return seconds * 1e6 / load.requests, load.requests / max(1, entries(group) - before)


def idle_percent(group: Group, sizes: Sizes) -> list[float]:
    """Of a core, by node."""
    before, began = [server.cpu_seconds() for server in group.servers], time.monotonic()
    time.sleep(sizes.idle_seconds)
    seconds = time.monotonic() - began
    return [100 * (server.cpu_seconds() - earlier) / seconds for server, earlier in zip(group.servers, before, strict=True)]


def data_mb(group: Group) -> list[float]:
    """Of each node's Regions on disk, after a checkpoint and the compactions that follow."""
    for server in group.servers:
        server.call("RAFT.SNAPSHOT")
    group.settle(quiet_seconds=3, most_seconds=120)
    return [disk_bytes(server.data / "regions") / 1e6 for server in group.servers]


def loopback_bytes() -> int:
    """All that this machine has sent to itself."""
    return int(Path("/sys/class/net/lo/statistics/tx_bytes").read_text())


def growth(session: Session, sizes: Sizes) -> None:
    """Measures a cluster before and after it grows: once at rest, once for plain clients, and once for cluster clients."""
    rows: dict[str, dict[str, list[float]]] = {}

    def note(group: Group, row: str, values: list[float]) -> None:
        say(f"{len(group.servers)} nodes, {row}: {median(values):.2f}")
        rows.setdefault(row, {})[f"{len(group.servers)} nodes"] = values

    def note_at_rest(group: Group) -> list[float]:
        on_disk, idle = data_mb(group), idle_percent(group, sizes)
        note(group, "data on the fullest node's disk, MB", [max(on_disk)])
        note(group, "idle CPU time of the median node, %", [median(idle)])
        note(group, "idle CPU time of the busiest node, %", [max(idle)])
        return on_disk

    plain_row = f"busiest node's CPU time per SET, µs: plain clients, -P {LONG_PIPELINE}"
    # Without redis-benchmark. Its values are all alike, so they would take less room in the Regions that happen to be compacted.
    with placed(session, FEW) as group:
        group.leader.load(distinct_strings(sizes.keys))
        note_at_rest(group)
        began, sent = time.monotonic(), loopback_bytes()
        grow(session, group, MANY - FEW)
        seconds, sent = time.monotonic() - began, loopback_bytes() - sent
        time.sleep(sizes.reclaim_seconds)
        on_disk = note_at_rest(group)
    with placed(session, FEW) as group:
        group.leader.load(distinct_strings(sizes.keys))
        note(group, plain_row, [pipelines_us(group, sizes) for _ in range(sizes.rounds)])
        grow(session, group, MANY - FEW)
        note(group, plain_row, [pipelines_us(group, sizes) for _ in range(sizes.rounds)])
    with placed(session, FEW, CLUSTER_ENABLED) as group:
        for nodes in (FEW, MANY):
            if nodes == MANY:
                grow(session, group, MANY - FEW, CLUSTER_ENABLED)
            for depth, (among, clients) in product((1, 16), (("in all", CLIENTS), ("for each node", CLIENTS * nodes))):
                turns = [cluster_clients(group, sizes, depth, clients) for _ in range(sizes.rounds)]
                note(group, f"the same with cluster clients, -P {depth}, {CLIENTS} {among}", [us for us, _ in turns])
                note(group, f"SETs in an entry, -P {depth}, {CLIENTS} {among}", [sets for _, sets in turns])
    print_title("From three nodes to nine", f"{sizes.keys:,} keys with values of {VALUE_BYTES} bytes.")
    print_comparison("", rows, form=",.2f")
    # Each of the six new nodes gets a third of the keys.
    needed = 2 * sizes.keys * (len(key_name(0)) + VALUE_BYTES)
    print_head("the growth", "")
    print_row("seconds", f"{seconds:.0f}")
    print_row("bytes between the nodes, by those of the keys and values that have to move", f"{sent / needed:.2f}")
    print_row("data on the emptiest node's disk, by that on the fullest", f"{min(on_disk) / max(on_disk):.2f}")


def status(server: Server) -> str:
    """The reply to RAFT.SHARD STATUS."""
    with server.connect() as client:
        return client.string("RAFT.SHARD", "STATUS").decode()


def outage_ms(victim: Server, via: Server, key: str) -> float:
    """Kills a node, and writes through another one. Then it starts the node again."""
    with via.connect() as client:
        client.call("SET", key, "before")
        began = time.monotonic()
        victim.stop()
        client.call("SET", key, "after")
        took = time.monotonic() - began
    victim.start()
    victim.wait_until_ready()
    return took * 1e3


def placed_outage_ms(group: Group, by_id: dict[int, Server]) -> float:
    """Of the first Region that has slots, through a node that lacks it."""
    until("each node leads a Region", lambda: status(group.leader).count(" leads 1,") == MANY, pause_seconds=0.05)
    text = status(group.leader)
    region, leader, slots = re.findall(r"^ +(\d+) +(\d+) +[1-9].* (\d+-\d+)", text, re.MULTILINE)[0]
    seated = re.findall(r"\d+", re.findall(rf"Region {region} is on nodes (.*)", text)[0])
    first, last = map(int, slots.split("-"))
    key = next(str(number) for number in count() if first <= crc_hqx(b"%d" % number, 0) % SLOTS <= last)
    return outage_ms(by_id[int(leader)], next(node for id_, node in by_id.items() if str(id_) not in seated), key)


def failover(session: Session, sizes: Sizes) -> None:
    """The two clusters take turns."""
    figures: dict[str, list[float]] = {"one Region": [], "nine nodes": []}
    with session.launcher.cluster(session.tinykv) as whole, placed(session, MANY) as group:
        by_id = {int(server.info("raft")["raft_node_id"]): server for server in group.servers}
        for _ in range(3 * sizes.rounds):
            time.sleep(RESTART_SECONDS)
            whole.find_leader()
            figures["one Region"].append(outage_ms(whole.leader, whole.servers[1], "key"))
            figures["nine nodes"].append(placed_outage_ms(group, by_id))
    print_title("Failover")
    print_comparison("", {"from kill -9 to the next write, ms": figures})


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__, rounds=3, against=False)
    parser.add_argument("--only", choices=PARTS, action="append", help="runs only this part; repeatable")
    parser.add_argument("--smoke", action="store_true", help="shows that it works; the figures mean nothing")
    given = parser.parse_args()
    sizes = Sizes(1, keys=5000, requests=1000, idle_seconds=0.1, reclaim_seconds=0) if given.smoke else Sizes(given.rounds)
    with start(given, given.smoke) as session:
        for name, part in zip(PARTS, (growth, failover), strict=True):
            if name in (given.only or PARTS):
                part(session, sizes)


if __name__ == "__main__":
    main()
