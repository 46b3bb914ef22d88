"""Sharded clusters, and orders to them."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from .servers import Group, until
from .session import Session

# Between two looks at whether an order is carried out.
LOOK_SECONDS = 0.005


@dataclass(frozen=True)
class Span:
    """A command or a move, by the monotonic clock."""

    began: float
    ended: float

    @property
    def ms(self) -> float:
        """Its length."""
        return (self.ended - self.began) * 1e3


def order(group: Group, *words: str | int) -> Span:
    """Sends RAFT.SHARD, and waits until it is carried out."""
    with group.leader.connect() as client:
        began = time.monotonic()
        until("the order is taken", lambda: client.call("RAFT.SHARD", *words))
        until("the slots are balanced", lambda: client.info("raft")["raft_sharding"] == "balanced", LOOK_SECONDS)
        return Span(began, time.monotonic())


@contextmanager
def cluster(session: Session, regions: int, nodes: int = 1) -> Iterator[Group]:
    """An empty cluster. With one Region it is not sharded."""
    with session.launcher.single(session.tinykv) if nodes == 1 else session.launcher.cluster(session.tinykv) as group:
        if regions > 1:
            with group.leader.connect() as client:
                until("the setting is taken", lambda: client.call("RAFT.CLUSTER", "SET", "regions-per-node", regions // nodes))
            order(group, "ON")
        if (found := int(group.leader.info("raft")["raft_regions"])) != regions:
            raise RuntimeError(f"there are {found} Regions instead of {regions}")
        yield group
