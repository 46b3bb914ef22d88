"""What the workloads of `applications` cost three nodes, beside a primary with two replicas."""

import math
import os
import selectors
import socket
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from .applications import WORKLOADS, Workload
from .cases import matches
from .contenders import Contender
from .data import chunks
from .launcher import NO_LOG, NODES
from .plan import Plan
from .servers import PATIENCE_SECONDS, Server, wait_for_rest
from .session import Session
from .tables import print_comparison, print_head, print_row, print_title
from .turns import Results, by_turns, figures
from .wire import encode, open_socket

CLIENTS = 8

# Ends each pipeline, so that the client need not parse the replies.
LAST_COMMAND, LAST_REPLY = encode("ECHO", "~last"), b"~last\r\n"

SECTOR_BYTES = 512

WITHOUT_SYNC = ("--appendfsync", "everysec", *NO_LOG)


@dataclass(frozen=True)
class Cost:
    """One sample."""

    # For an operation: the time of all three servers, and the bytes that one of them writes.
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
    preparation: list[bytes]
    pipelines: list[bytes]
    directives: tuple[str, ...]

    @classmethod
    def of(cls, workload: Workload, divisor: int) -> "Encoded":
        """Encodes a part of the workload."""
        operations = workload.operations // divisor
        pipelines = [
            b"".join(encode(*command) for number in chunk for command in workload.operation(number)) + LAST_COMMAND
            for chunk in chunks(operations, workload.depth)
        ]
        return cls(operations, [encode(*command) for command in workload.preparation()[::divisor]], pipelines, workload.directives)


def as_cache(session: Session, plan: Plan) -> Results[Cost]:
    """TinyKV syncs once a second, and the other servers have no persistence."""
    return _compare(session, plan, "Workloads of a cache", WITHOUT_SYNC)


def as_memory_only(session: Session, plan: Plan) -> Results[Cost]:
    """No server keeps its keys on disk."""
    return _compare(session, plan, "Workloads with memory-only", WITHOUT_SYNC, of_tinykv=("--memory-only", "yes"))


def as_store(session: Session, plan: Plan) -> Results[Cost]:
    """All servers sync each write."""
    return _compare(session, plan, "Workloads with a synced log", ())


def _compare(session: Session, plan: Plan, title: str, directives: Sequence[str], of_tinykv: Sequence[str] = ()) -> Results[Cost]:
    def measure(contender: Contender, load: Encoded) -> dict[str, Cost]:
        with session.launcher.three(contender, (*directives, *load.directives, *(of_tinykv if contender.is_tinykv else ()))) as group:
            group.leader.load(load.preparation)
            group.settle()
            group.find_leader()
            written, cpu = _written_bytes(group.leader.data), group.cpu_seconds()
            waits = sorted(send(group.leader, load.pipelines))
            # Keys expire meanwhile.
            time.sleep(plan.idle_seconds)
            wait_for_rest(group.servers)
            cpu, written = group.cpu_seconds() - cpu, _written_bytes(group.leader.data) - written
            if group.find_leader():
                raise RuntimeError("the leader has changed: the machine is too busy")
            peak_mb, p99_ms = group.leader.peak_bytes() / 2**20, waits[len(waits) * 99 // 100] * 1000
            return {"": Cost(cpu * 1e6 / load.operations, written / NODES / load.operations, peak_mb, p99_ms)}

    results: Results[Cost] = {}
    for name, workload in WORKLOADS.items():
        if matches(plan.rows, name):
            results |= by_turns(session.contenders, {name: Encoded.of(workload, plan.workload_divisor)}, plan.rounds, measure)
    print_title(title, f"Three servers, {CLIENTS} clients. Rounds: {plan.rounds}.")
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


def send(server: Server, pipelines: Sequence[bytes]) -> list[float]:
    """Sends each pipeline once, on the next free connection. Returns the seconds that each took."""
    unsent = iter(pipelines)
    waits: list[float] = []
    sent_at: dict[socket.socket, float] = {}
    tails: dict[socket.socket, bytes] = {}

    def send_next(connection: socket.socket) -> None:
        sent_at[connection], tails[connection] = time.perf_counter(), b"\n"
        connection.sendall(next(unsent, b""))

    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(CLIENTS):
            connection = stack.enter_context(open_socket(server.port))
            selector.register(connection, selectors.EVENT_READ, connection)
            send_next(connection)
        while len(waits) < len(pipelines):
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
