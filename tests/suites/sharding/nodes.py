"""Nodes that can be sharded and killed, and an operator who keeps their slots moving.

With MEMORY_ONLY=yes, the nodes have that directive.
"""

import argparse
import math
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

SLOTS = 16384
PATIENCE_SECONDS = 120
# On a busy machine an election can be slow. Commands wait for it instead of failing.
DIRECTIVES = ["--bind", "127.0.0.1", "--cluster-secret", "suites", "--regions-per-node", 1, "--election-hold-ms", 15000]
IS_MEMORY_ONLY = os.environ.get("MEMORY_ONLY") == "yes"
DIRECTIVES += ["--memory-only", "yes"] if IS_MEMORY_ONLY else []
CLUSTER_ENABLED = ["--cluster-enabled", "yes"]
# On a busy machine, a killed process may close its sockets late. Beyond this time, the other nodes may miss two of its pings.
SLOW_EXIT_SECONDS = 0.5


def arguments(description):
    """A parser for what `Cluster` needs."""
    # An exception ends the nodes on its way up.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    sys.stdout.reconfigure(line_buffering=True)
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("server")
    parser.add_argument("work", type=Path)
    parser.add_argument("ports", type=int, nargs="+")
    return parser


def until(what, check, seconds=PATIENCE_SECONDS):
    deadline, failure = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if found := check():
                return found
        except redis.RedisError as error:
            failure = error
        time.sleep(0.02)
    raise TimeoutError(f"waited {seconds:.0f} s in vain until {what}") from failure


class Node:
    def __init__(self, given, number, options):
        self.id, self.port, self.log = number, given.ports[number - 1], given.work / f"node-{number}.log"
        peers = ",".join(f"{peer}@127.0.0.1:{port}" for peer, port in enumerate(given.ports, 1))
        self.command = [given.server, "--port", self.port, "--dir", given.work / f"node-{number}", "--node-id", number]
        self.command += [*(["--cluster-peers", peers] if len(given.ports) > 1 else []), *DIRECTIVES, *options]
        self.client = redis.Redis("127.0.0.1", self.port, socket_timeout=600, retry=Retry(NoBackoff(), 0), protocol=2)
        self.start()

    def start(self):
        with self.log.open("a") as log:
            # A node ends with this program, even if that is killed.
            self.process = subprocess.Popen(["setpriv", "--pdeathsig", "KILL", *map(str, self.command)], stdout=log, stderr=log)
        self.is_killed = False

    def kill(self):
        self.is_killed = True
        self.process.kill()
        self.process.wait()

    def raft(self):
        assert self.process.poll() is None or self.is_killed, f"node {self.id} has ended by itself"
        return self.client.info("raft")

    def regions(self):
        return [row for name, row in self.raft().items() if name.removeprefix("raft_region").isdigit()]


@dataclass
class Kill:
    """From when to when a node was away, in Unix time."""

    port: int
    began: float
    ended: float = math.inf
    seemed_frozen: bool = False


class Cluster:
    def __init__(self, given, *options):
        self.ports, self.work, self.kills = given.ports, given.work, []
        self.nodes = [Node(given, number, options) for number in range(1, len(given.ports) + 1)]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()

    def living(self):
        return [node for node in self.nodes if not node.is_killed]

    def wait_until_ready(self):
        if len(self.ports) == 1:
            until("the node is a cluster", lambda: self.nodes[0].client.execute_command("RAFT.CLUSTER", "INIT"))
        until("the nodes serve", lambda: all(node.raft() and node.client.dbsize() >= 0 for node in self.living()))

    def cluster_client(self):
        return redis.RedisCluster("127.0.0.1", self.living()[0].port, socket_timeout=600, protocol=2)

    def shard(self, *words):
        """Sends RAFT.SHARD until a node takes it."""
        return until(f"RAFT.SHARD {words} is taken", lambda: self.living()[0].client.execute_command("RAFT.SHARD", *words)).decode()

    def says(self, state):
        return all(node.raft()["raft_sharding"] == state for node in self.living())

    def wait_for(self, state, seconds=PATIENCE_SECONDS):
        try:
            until(f"sharding is {state}", lambda: self.says(state), seconds)
        except TimeoutError as error:
            error.add_note(self.shard("STATUS"))
            raise

    def wait_until_all_lead(self):
        """Each living node knows that they all lead slots, and nobody else does."""
        ids = {node.id for node in self.living()}
        until("all nodes lead", lambda: all({row["leader"] for row in node.regions() if row["slots"]} == ids for node in self.living()))

    def check_digests(self):
        """Nobody may write meanwhile."""
        with ThreadPoolExecutor() as pool:

            def digests():
                return set(pool.map(lambda node: node.client.execute_command("RAFT.DIGEST")[1], self.nodes))

            until("all nodes have the same data", lambda: len(digests()) == 1)

    @contextmanager
    def without(self, node, recover=lambda: None):
        """Kills a node, and starts it again behind the block. It counts as away until `recover` returns."""
        kill = Kill(node.port, time.time())
        self.kills.append(kill)
        node.kill()
        kill.seemed_frozen = time.time() - kill.began > SLOW_EXIT_SECONDS
        yield
        node.start()
        self.wait_until_ready()
        # Until then, the next kill could cost a majority its keys.
        until("the node has its keys", lambda: node.client.info("persistence")["memory_only_keys"] != "lost")
        recover()
        kill.ended = time.time()

    def logged(self, words):
        return sum(node.log.read_text().count(words) for node in self.nodes)

    def story(self):
        return f"{self.logged(' went from Region ')} moves done, {self.logged(' was aborted: ')} given up, {len(self.kills)} kills"


class Moves:
    """Pins one sixth of the slots after the other to the next Region, as long as its block lasts. A later block goes on from there."""

    # In this order, every Region keeps some slots.
    PARTS = (0, 2, 4, 1, 3, 5)

    def __init__(self, cluster):
        self.cluster, self.arrived = cluster, 0

    def __enter__(self):
        self.regions = sorted({row["id"] for node in self.cluster.living() for row in node.regions() if row["slots"]})
        self.stop = threading.Event()
        self.operator = ThreadPoolExecutor(1).submit(self.run)
        return self.operator

    def __exit__(self, *_):
        self.stop.set()
        self.operator.result()

    def run(self):
        regions = self.regions
        while not self.stop.wait(0.05):
            lap, part = self.arrived // len(self.PARTS), self.PARTS[self.arrived % len(self.PARTS)]
            first, end = (nth * SLOTS // len(self.PARTS) for nth in (part, part + 1))
            self.cluster.shard("MOVE", f"{first}-{end - 1}", regions[(part // 2 + lap + 1) % len(regions)])
            self.cluster.wait_for("balanced")
            self.arrived += 1

    def for_a_lap(self, work):
        """Calls `work` again and again, until every part has moved."""
        goal = self.arrived + len(self.PARTS)
        while self.arrived < goal:
            assert not self.operator.done(), "the operator has given up"
            work()
