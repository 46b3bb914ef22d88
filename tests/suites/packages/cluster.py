"""The nodes of compose.yaml, and a client that remembers its acknowledged writes."""

import re
import shutil
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from compose import Compose, ask
from engine import Container, Engine


def raft_field(node: Container, name: str) -> str | None:
    found = re.search(rf"raft_{name}:(\w+)", str(ask(node, "INFO", "raft")))
    return found[1] if found else None


def has_voters(node: Container, count: int) -> bool:
    return raft_field(node, "num_voting_nodes") == raft_field(node, "num_nodes") == str(count)


class Cluster:
    def __init__(self, engine: Engine) -> None:
        self.compose, self.engine = Compose(engine), engine
        self.nodes = self.compose.containers()
        self.acknowledged: set[str] = set()
        self.start(*self.nodes)
        self.await_voters()
        self.engine.until("a write succeeds", lambda: self.write(self.nodes[0], "first"))

    def start(self, *nodes: Container) -> None:
        for node in nodes:
            self.engine.start(node)

    def await_voters(self) -> None:
        count = len(self.nodes)
        self.engine.until(
            f"{count} are ready and vote", lambda: all(self.compose.is_ready(it) and has_voters(it, count) for it in self.nodes)
        )

    def ids(self) -> list[str | None]:
        return [raft_field(node, "node_id") for node in self.nodes]

    def lose_volume(self, node: Container) -> None:
        self.engine.stop(node, signal.SIGKILL)
        shutil.rmtree(node.mounts["/data"])
        # Makes the missing volume.
        self.compose.containers()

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
                nodes = self.nodes
                self.write(nodes[number % len(nodes)], str(number))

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
