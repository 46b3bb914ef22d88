"""Starts servers on empty directories and free ports, and removes them afterwards."""

import random
import shutil
import socket
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from .contenders import Contender
from .proxy import Proxy
from .servers import PATIENCE_SECONDS, Group, Server, until

NODES = 3
SLOTS = 16384

# The same for every contender. A later option overrides an earlier one.
DIRECTIVES = ("--save", "", "--appendonly", "yes", "--appendfsync", "always", "--loglevel", "warning")
# The same promise in the words of Kvrocks.
KVROCKS_DIRECTIVES = ("--rocksdb.write_options.sync", "yes", "--log-level", "warning")
NO_LOG = ("--appendonly", "no")
CLUSTER_ENABLED = ("--cluster-enabled", "yes")
# The other contenders do not encrypt their replication either.
LINKS = ("--cluster-secret", "of-a-benchmark", "--cluster-encryption", "no")
# Otherwise a primary waits five seconds for more replicas.
SYNC_AT_ONCE = ("--repl-diskless-sync-delay", "0")

# These ports, and the peer ports above them, lie below the range that Linux uses for outgoing connections.
PORTS = range(11_000, 22_000)
PEER_PORT_OFFSET = 10_000


def free_ports(count: int) -> list[int]:
    """Different ports that are free, and whose peer ports are free."""
    ports: list[int] = []
    for port in random.sample(PORTS, 1000):
        if _is_free(port) and _is_free(port + PEER_PORT_OFFSET) and all(abs(port - other) != PEER_PORT_OFFSET for other in ports):
            ports.append(port)
        if len(ports) == count:
            return ports
    raise RuntimeError("no free port")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


@dataclass(frozen=True)
class Launcher:
    """Each context manager yields servers that are ready. At its end it kills them and removes their data."""

    base: Path
    waits_for_rest: bool
    # Each new server gets the next of these file systems, instead of a directory in `base`.
    volumes: Iterator[Path] | None = None

    def directory(self) -> Path:
        """A new, empty directory."""
        return Path(tempfile.mkdtemp(prefix="tinykv-bench-", dir=next(self.volumes) if self.volumes else self.base))

    @contextmanager
    def single(self, contender: Contender, *options: str) -> Iterator[Group]:
        """One server."""
        with self._group() as group:
            self._add(group, contender, options).wait_until_ready()
            yield group

    @contextmanager
    def replicas(self, contender: Contender, delay_seconds: float | None = None, directives: Sequence[str] = ()) -> Iterator[Group]:
        """A primary with two replicas. With a delay, even of 0, they reach it through the group's only proxy."""
        options = directives if contender.is_kvrocks else (*SYNC_AT_ONCE, *directives)
        with self.single(contender, *options) as group:
            port = group.leader.port
            if delay_seconds is not None:
                group.proxies.append(Proxy(free_ports(1)[0], port, delay_seconds))
                port = group.proxies[0].port
            for _ in range(NODES - 1):
                self._add(group, contender, [*options, "--replicaof", f"127.0.0.1 {port}"])
            for replica in group.servers[1:]:
                until("a replica follows", partial(follows, replica), pause_seconds=0.02)
            # A primary streams writes only after the replica's first acknowledgement.
            with group.leader.connect() as client:
                client.call("SET", "streamed", "")
                client.call("DEL", "streamed")
                if client.call("WAIT", NODES - 1, PATIENCE_SECONDS * 500) != NODES - 1:
                    raise RuntimeError(f"the replicas of {contender.name} get no writes")
            yield group

    @contextmanager
    def sentinels(self, contender: Contender, configs: Mapping[int, str]) -> Iterator[Group]:
        """A Sentinel on each port, with that text as its file. Does not wait for them."""
        with self._group() as group:
            for port, config in configs.items():
                group.servers.append(Server(contender, self.directory(), port, ["--sentinel"], config=config))
            yield group

    @contextmanager
    def redis_cluster(self, contender: Contender, copies: int = 2, directives: Sequence[str] = ()) -> Iterator[Group]:
        """A cluster of Redis or Valkey: three masters, and then their replicas. Each master counts as one of its `copies`."""
        with self._group() as group:
            for _ in range(copies * NODES):
                node = self._add(group, contender, [*CLUSTER_ENABLED, *SYNC_AT_ONCE, *directives])
                node.wait_until_ready()
                node.call("CLUSTER", "MEET", "127.0.0.1", group.leader.port)
            for nth, master in enumerate(group.servers[:NODES]):
                master.call("CLUSTER", "ADDSLOTSRANGE", nth * SLOTS // NODES, (nth + 1) * SLOTS // NODES - 1)
                with master.connect() as client:
                    name = client.string("CLUSTER", "MYID").decode()
                for replica in group.servers[NODES + nth :: NODES]:
                    until("the replica knows its master", partial(replica.call, "CLUSTER", "REPLICATE", name), pause_seconds=0.05)
                    until("it follows", partial(follows, replica), pause_seconds=0.05)
            for node in group.servers:
                until("the node knows all slots", partial(_knows_all_slots, node, (copies - 1) * NODES), pause_seconds=0.05)
            yield group

    @contextmanager
    def cluster(self, tinykv: Contender, delay_seconds: float | None = None, directives: Sequence[str] = ()) -> Iterator[Group]:
        """Three nodes of TinyKV. With a delay, even of 0, they reach each other through proxies."""
        ports = free_ports(2 * NODES)
        client_ports = ports[:NODES]
        announced_ports = [port + PEER_PORT_OFFSET for port in (client_ports if delay_seconds is None else ports[NODES:])]
        nodes = list(enumerate(zip(client_ports, announced_ports, strict=True), 1))
        peers = ",".join(f"{node}@127.0.0.1:{port}@{announced}" for node, (port, announced) in nodes)
        with self._group() as group:
            for node, (port, announced) in nodes:
                options = ["--node-id", str(node), "--cluster-peers", peers, *LINKS, *directives]
                if delay_seconds is not None:
                    group.proxies.append(Proxy(announced, port + PEER_PORT_OFFSET, delay_seconds))
                    options += ["--cluster-announce-bus-port", str(announced)]
                self._add(group, tinykv, options, port)
            group.find_leader()
            yield group

    def three(
        self, contender: Contender, directives: Sequence[str] = (), delay_seconds: float | None = None
    ) -> AbstractContextManager[Group]:
        """Three servers, replicated in their own way. The delay applies in each direction."""
        return (self.cluster if contender.is_tinykv else self.replicas)(contender, delay_seconds, directives)

    def grow(self, cluster: Group, directives: Sequence[str]) -> Server:
        """Adds a node like the others, and waits until it votes."""
        node = self._add(cluster, cluster.leader.contender, ["--join", f"127.0.0.1:{cluster.leader.port}", *LINKS, *directives])
        until("the new node votes", lambda: node.info("raft")["raft_role"] == "follower", pause_seconds=0.02)
        return node

    def _add(self, group: Group, contender: Contender, options: Sequence[str], port: int | None = None) -> Server:
        directives = KVROCKS_DIRECTIVES if contender.is_kvrocks else DIRECTIVES
        group.servers.append(Server(contender, self.directory(), port or free_ports(1)[0], [*directives, *options]))
        return group.servers[-1]

    @contextmanager
    def _group(self) -> Iterator[Group]:
        group = Group(self.waits_for_rest)
        try:
            yield group
        finally:
            for server in group.servers:
                server.stop()
                shutil.rmtree(server.directory, ignore_errors=True)
            for proxy in group.proxies:
                proxy.close()


def _knows_all_slots(node: Server, replicas: int) -> bool:
    with node.connect() as client:
        return b"cluster_state:ok" in client.string("CLUSTER", "INFO") and client.string("CLUSTER", "NODES").count(b"slave") == replicas


def follows(replica: Server) -> bool:
    """Whether a replica has copied its primary's data and is connected to it."""
    return replica.info("replication").get("master_link_status") == "up"
