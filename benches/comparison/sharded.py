"""Sharded clusters, and orders to them."""

from binascii import crc_hqx
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any, cast

from .launcher import NODES, SLOTS
from .servers import Group, Server, until
from .session import Session

# Between two looks at whether an order is carried out.
LOOK_SECONDS = 0.005

PLACED = ("--regions-per-node", "1", "--shard-replicas", "3")


def slot_of(key: bytes) -> int:
    """The slot of a key without a hash tag."""
    return crc_hqx(key, 0) % SLOTS


def masters(group: Group) -> list[Server]:
    """The server to which a cluster client sends the commands of each slot."""
    by_port = {server.port: server for server in group.servers}
    ranges = sorted(cast("list[Any]", group.leader.call("CLUSTER", "SLOTS")), key=lambda row: row[0])
    return [by_port[master[1]] for first, last, master, *_ in ranges for _ in range(first, last + 1)]


def order(group: Group, *words: str | int) -> None:
    """Sends RAFT.SHARD, and waits until it is carried out."""
    with group.leader.connect() as client:
        until("the order is taken", lambda: client.call("RAFT.SHARD", *words))
        until("the slots are balanced", lambda: client.info("raft")["raft_sharding"] == "balanced", LOOK_SECONDS)


def shard(group: Group, regions_per_node: int) -> None:
    """Turns sharding on, and waits until the slots are balanced."""
    with group.leader.connect() as client:
        until("the setting is taken", lambda: client.call("RAFT.CLUSTER", "SET", "regions-per-node", regions_per_node))
    order(group, "ON")


@contextmanager
def cluster(session: Session, regions: int, nodes: int = 1, directives: Sequence[str] = ()) -> Iterator[Group]:
    """An empty cluster. With one Region it is not sharded."""
    launcher, tinykv = session.launcher, session.tinykv
    with launcher.single(tinykv, *directives) if nodes == 1 else launcher.cluster(tinykv, directives=directives) as group:
        if regions > 1:
            shard(group, regions // nodes)
        if (found := int(group.leader.info("raft")["raft_regions"])) != regions:
            raise RuntimeError(f"there are {found} Regions instead of {regions}")
        yield group


@contextmanager
def placed(session: Session, nodes: int, directives: Sequence[str] = ()) -> Iterator[Group]:
    """An empty cluster at rest. Each node leads a Region, which has three copies."""
    with session.launcher.cluster(session.tinykv, directives=[*PLACED, *directives]) as group:
        order(group, "ON")
        grow(session, group, nodes - NODES, directives)
        yield group


def grow(session: Session, group: Group, more: int, directives: Sequence[str] = ()) -> None:
    """Adds nodes to a placed cluster, one right after the other, and waits until it is at rest."""
    for _ in range(more):
        session.launcher.grow(group, [*PLACED, *directives])
    wanted = {"raft_sharding": "balanced", "raft_regions": str(len(group.servers) + 1)}
    until("the cluster is balanced", lambda: wanted.items() <= group.leader.info("raft").items(), 0.05, patience_seconds=900)
