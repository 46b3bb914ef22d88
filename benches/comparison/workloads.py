"""What the workloads of `applications` cost three nodes, beside a primary with two replicas or a Redis Cluster."""

import math
import os
import selectors
import socket
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from .applications import WORKLOADS, Workload
from .cases import matches
from .contenders import Contender
from .data import chunks
from .launcher import CLUSTER_ENABLED, NO_LOG, NODES, SLOTS
from .plan import Plan
from .servers import PATIENCE_SECONDS, Group, Server, wait_for_rest
from .session import Session
from .sharded import masters, placed, slot_of
from .tables import print_comparison, print_head, print_row, print_title
from .turns import Results, by_turns, figures
from .wire import Word, encode, open_socket

CLIENTS = 8

# Ends each pipeline, so that the client need not parse the replies.
LAST_COMMAND, LAST_REPLY = encode("ECHO", "~last"), b"~last\r\n"

SECTOR_BYTES = 512

WITHOUT_SYNC = ("--appendfsync", "everysec", *NO_LOG)
MEMORY_ONLY = ("--memory-only", "yes")

# The slot of its key, if it has one, and the command as it is sent.
Command = tuple[int | None, bytes]


@dataclass(frozen=True)
class Cost:
    """One sample."""

    # For an operation: the time of all servers, and the bytes that one of three machines writes.
    cpu_us: float
    disk_bytes: float
    # The leader's most resident memory.
    peak_mb: float
    # Of whole pipelines.
    p99_ms: float


@dataclass(frozen=True)
class Encoded:
    """A workload that is ready to be sent."""

    operations: int
    preparation: list[Command]
    pipelines: list[list[Command]]
    maxmemory_mb: int

    @classmethod
    def of(cls, workload: Workload, divisor: int) -> "Encoded":
        """Encodes a part of the workload."""
        operations = workload.operations // divisor
        pipelines = [
            [_command(words) for number in chunk for words in workload.operation(number)] for chunk in chunks(operations, workload.depth)
        ]
        return cls(operations, [_command(words) for words in workload.preparation()[::divisor]], pipelines, workload.maxmemory_mb)

    def directives(self, shards: int = 1) -> tuple[str, ...]:
        """Those of a server that holds one of this many shards."""
        return ("--maxmemory", f"{self.maxmemory_mb // shards}mb", "--maxmemory-policy", "allkeys-lru") if self.maxmemory_mb else ()


def _command(words: Sequence[Word]) -> Command:
    if words[0] in ("SCRIPT", "MULTI", "EXEC"):
        return None, encode(*words)
    return slot_of(str(words[3 if words[0] == "EVALSHA" else 1]).encode()), encode(*words)


def _split(commands: Iterable[Command], owners: Sequence[Server], everywhere: Iterable[Server]) -> dict[Server, list[bytes]]:
    """Divides commands among the owners of their slots. Those without a key go `everywhere`."""
    parts = defaultdict[Server, list[bytes]](list)
    for slot, command in commands:
        for server in everywhere if slot is None else [owners[slot]]:
            parts[server].append(command)
    return parts


def as_cache(session: Session, plan: Plan) -> Results[Cost]:
    """TinyKV syncs once a second, and the other servers have no persistence."""
    return _compare(session, plan, "Workloads of a cache", _three(session, WITHOUT_SYNC))


def as_memory_only(session: Session, plan: Plan) -> Results[Cost]:
    """No server keeps its keys on disk."""
    return _compare(session, plan, "Workloads with memory-only", _three(session, WITHOUT_SYNC, of_tinykv=MEMORY_ONLY))


def as_sharded_cache(session: Session, plan: Plan) -> Results[Cost]:
    """Three shards with three copies each, which no server keeps on disk. The clients are cluster clients."""

    def launch(contender: Contender, load: Encoded) -> AbstractContextManager[Group]:
        if contender.is_tinykv:
            return placed(session, NODES, (*CLUSTER_ENABLED, *WITHOUT_SYNC, *MEMORY_ONLY, *load.directives()))
        return session.launcher.redis_cluster(contender, NODES, (*WITHOUT_SYNC, *load.directives(NODES)))

    return _compare(session, plan, "Workloads of a sharded cache with memory-only", launch, is_sharded=True)


# Starts the servers of a contender for a workload.
Launch = Callable[[Contender, Encoded], AbstractContextManager[Group]]


def _three(session: Session, directives: Sequence[str], of_tinykv: Sequence[str] = ()) -> Launch:
    return lambda it, load: session.launcher.three(it, (*directives, *load.directives(), *(of_tinykv if it.is_tinykv else ())))


def _compare(session: Session, plan: Plan, title: str, launch: Launch, is_sharded: bool = False) -> Results[Cost]:
    def find_owners(group: Group) -> list[Server]:
        group.find_leader()
        return masters(group) if is_sharded else [group.leader] * SLOTS

    def measure(contender: Contender, load: Encoded) -> dict[str, Cost]:
        with launch(contender, load) as group:
            owners = find_owners(group)
            for server, commands in _split(load.preparation, owners, set(owners)).items():
                server.load(commands)
            group.settle()
            owners, pipelines = find_owners(group), defaultdict[Server, list[bytes]](list)
            everywhere = set(owners)
            for pipeline in load.pipelines:
                for server, commands in _split(pipeline, owners, everywhere).items():
                    pipelines[server].append(b"".join(commands) + LAST_COMMAND)
            written, cpu = _written_bytes(group.leader.data), group.cpu_seconds()
            waits = sorted(send(pipelines))
            # Keys expire meanwhile.
            time.sleep(plan.idle_seconds)
            wait_for_rest(group.servers)
            cpu, written = group.cpu_seconds() - cpu, _written_bytes(group.leader.data) - written
            if find_owners(group) != owners:
                raise RuntimeError("a leader has changed: the machine is too busy")
            # Of a Redis Cluster, one of three machines would run a third of the processes.
            peak_bytes = sum(it.peak_bytes() for it in group.servers) / NODES if is_sharded else group.leader.peak_bytes()
            p99_ms = waits[len(waits) * 99 // 100] * 1000
            return {"": Cost(cpu * 1e6 / load.operations, written / NODES / load.operations, peak_bytes / 2**20, p99_ms)}

    results: Results[Cost] = {}
    for name, workload in WORKLOADS.items():
        if matches(plan.rows, name) and not (is_sharded and workload.crosses_slots):
            results |= by_turns(session.contenders, {name: Encoded.of(workload, plan.workload_divisor)}, plan.rounds, measure)
    print_title(title, f"Three copies of each key, {CLIENTS} clients. Rounds: {plan.rounds}.")
    print_comparison("CPU time of an operation, µs", figures(results, lambda it: it.cpu_us), ".1f")
    # Without ratios: a server without persistence writes nothing.
    print_head("bytes to each disk", *(contender.name for contender in session.contenders))
    for name, written in figures(results, lambda it: it.disk_bytes).items():
        print_row(name, *(f"{median(each):,.0f}" for each in written.values()))
    print_comparison("peak of memory, MB", figures(results, lambda it: it.peak_mb))
    print_comparison("p99, ms", figures(results, lambda it: it.p99_ms), ".2f")
    return results


def _written_bytes(directory: Path) -> float:
    """All that was written to the directory's device, or NaN if it has none. A process's own count includes pages that it never writes."""
    os.sync()
    device = directory.stat().st_dev
    counters = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(counters.read_text().split()[6]) * SECTOR_BYTES if counters.exists() else math.nan


def send(pipelines: Mapping[Server, Sequence[bytes]]) -> list[float]:
    """Sends each pipeline once, on the next free connection to its server. Returns the seconds that each took."""
    unsent: dict[socket.socket, Iterator[bytes]] = {}
    waits: list[float] = []
    sent_at: dict[socket.socket, float] = {}
    tails: dict[socket.socket, bytes] = {}

    def send_next(connection: socket.socket) -> None:
        sent_at[connection], tails[connection] = time.perf_counter(), b"\n"
        connection.sendall(next(unsent[connection], b""))

    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for server, own in pipelines.items():
            queue = iter(own)
            for _ in range(CLIENTS):
                connection = stack.enter_context(open_socket(server.port))
                selector.register(connection, selectors.EVENT_READ, connection)
                unsent[connection] = queue
                send_next(connection)
        count = sum(map(len, pipelines.values()))
        while len(waits) < count:
            if not (ready := selector.select(PATIENCE_SECONDS)):
                raise TimeoutError(f"no reply for {PATIENCE_SECONDS} s")
            for connection in (key.data for key, _ in ready):
                if not (received := connection.recv(1 << 16)):
                    raise ConnectionError("the server closed the connection")
                replies = tails[connection] + received
                if (error := replies.find(b"\n-")) >= 0:
                    raise RuntimeError(f"a command has failed: {replies[error + 1 : error + 200]!r}")
                tails[connection] = replies[-len(LAST_REPLY) :]
                if tails[connection] == LAST_REPLY:
                    waits.append(time.perf_counter() - sent_at[connection])
                    send_next(connection)
    return waits
