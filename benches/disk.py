#!/usr/bin/env python3
"""Data on disk: what a command costs whose key is not in memory, of every type, when there is eight times more data than memory.

Each type of data has a server of its own. Commands of one kind go to random keys, from one connection or many, and the rate is given
beside the processor time that the server spends for each. Writes are synced every second, so that it is not the sync that is measured.
"""

from __future__ import annotations

import argparse
import os
import selectors
import shutil
import signal
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import randrange

sys.path.insert(0, str(Path(__file__).resolve().parent))

from comparison.servers import ROOT, Group, Launcher, Server, build
from comparison.wire import Client, encode

STRING_BYTES = 400
ELEMENT_BYTES = 100
# Elements of each collection, unless another number is asked for.
ELEMENTS = 1000

# Connections, and how many commands each sends together.
WAYS = ((1, 64), (50, 1), (50, 16))
# Made for each figure before the time runs, for all connections together: so many that hardly one is sent twice.
COMMANDS = 100_000
# Copies of a collection that are asked for together while loading: others would wait for more.
COPIES = 16
# The server is at rest when it did next to nothing for so long.
QUIET_SECONDS = 2.0
# Compactions go on for a minute after the sorted sets are loaded, and would count for the first rows.
SETTLE_SECONDS = 300
# How long a server is watched after its restart.
RESTART_SECONDS = 10

# Behind each pipeline: its reply ends what belongs to it.
MARK = b"the-end-of-it"
MARKED = encode("ECHO", MARK)
MARK_REPLY = b"$%d\r\n%s\r\n" % (len(MARK), MARK)

# What `encode` takes.
Command = tuple[object, ...]


@dataclass(frozen=True)
class Data:
    """Keys of one type: what a key or one more element of it is made by, and commands at a key and one of its elements."""

    name: str
    add: Callable[[str, int], Command]
    commands: dict[str, Callable[[str, int], Command]]
    has_elements: bool = True


def text(length: int) -> bytes:
    """Bytes that no compression makes small."""
    return os.urandom(length)


def member(number: int) -> bytes:
    """The name of an element that has no value."""
    return b"member:%0*d" % (ELEMENT_BYTES - 7, number)


DATA = (
    Data(
        "strings",
        lambda key, _: ("SET", key, text(STRING_BYTES)),
        {
            "GET": lambda key, _: ("GET", key),
            "SET": lambda key, _: ("SET", key, text(STRING_BYTES)),
        },
        has_elements=False,
    ),
    Data(
        "hashes",
        lambda key, at: ("HSET", key, f"field:{at}", text(ELEMENT_BYTES)),
        {
            "HGET": lambda key, at: ("HGET", key, f"field:{at}"),
            "HLEN": lambda key, _: ("HLEN", key),
            "HSET": lambda key, at: ("HSET", key, f"field:{at}", text(ELEMENT_BYTES)),
        },
    ),
    Data(
        "sorted sets",
        lambda key, at: ("ZADD", key, at, member(at)),
        {
            "ZSCORE": lambda key, at: ("ZSCORE", key, member(at)),
            "ZRANGE 0 9": lambda key, _: ("ZRANGE", key, 0, 9),
            "ZRANGE of ten": lambda key, at: ("ZRANGE", key, at, at + 9),
            "ZRANK": lambda key, at: ("ZRANK", key, member(at)),
            "ZADD": lambda key, at: ("ZADD", key, at + 0.5, member(at)),
        },
    ),
    Data(
        "lists",
        lambda key, _: ("RPUSH", key, text(ELEMENT_BYTES)),
        {
            "LINDEX": lambda key, at: ("LINDEX", key, at),
            "RPUSH": lambda key, _: ("RPUSH", key, text(ELEMENT_BYTES)),
            "LPOP": lambda key, _: ("LPOP", key),
        },
    ),
    Data(
        "streams",
        lambda key, at: ("XADD", key, f"{at + 1}-0", "field", text(ELEMENT_BYTES)),
        {
            "XRANGE of ten": lambda key, at: ("XRANGE", key, at, "+", "COUNT", 10),
            "XADD": lambda key, _: ("XADD", key, "*", "field", text(ELEMENT_BYTES)),
        },
    ),
)


class Connection:
    """Sends one pipeline after the other."""

    def __init__(self, port: int, pipelines: list[bytes]) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.pipelines, self.sent, self.tail = pipelines, 0, b""
        self.send()

    def send(self) -> None:
        """Sends the next pipeline."""
        self.socket.sendall(self.pipelines[self.sent % len(self.pipelines)])
        self.sent += 1

    def receive(self) -> bool:
        """Takes what has arrived; true when that was the last reply to a pipeline."""
        received = self.socket.recv(1 << 18)
        if not received:
            raise ConnectionError("the server closed the connection")
        self.tail = (self.tail + received)[-len(MARK_REPLY) :]
        return self.tail == MARK_REPLY


def processor_ns(pid: int) -> Counter[str]:
    """What each thread of a process has spent, by its name."""
    spent: Counter[str] = Counter()
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            name = (task / "comm").read_text().strip()
            spent[name] += int((task / "schedstat").read_text().split()[0])
        except (FileNotFoundError, ProcessLookupError):
            # It has ended meanwhile.
            continue
    return spent


@dataclass(frozen=True)
class Figures:
    """What was measured of one command."""

    per_second: float
    # By thread.
    processor_us: dict[str, float]


def measure(
    server: Server, pipelines: list[list[bytes]], at_once: int, seconds: float
) -> Figures:
    """Sends each connection's pipelines until the time is over, and one has been answered."""
    with selectors.DefaultSelector() as selector:
        before, started = processor_ns(server.pid), time.perf_counter()
        for own in pipelines:
            connection = Connection(server.port, own)
            selector.register(connection.socket, selectors.EVENT_READ, connection)
        done = 0
        while done == 0 or time.perf_counter() - started < seconds:
            for key, _ in selector.select(0.1):
                if key.data.receive():
                    done += at_once
                    key.data.send()
        elapsed = time.perf_counter() - started
        spent = processor_ns(server.pid) - before
        for key in list(selector.get_map().values()):
            key.data.socket.close()
    each = {name: ns / 1000 / done for name, ns in spent.most_common()}
    return Figures(done / elapsed, each)


def load(server: Server, data: Data, keys: int, elements: int) -> None:
    """Stores so many keys, collections as copies of the first."""
    with Client(server.port) as client:
        if data.has_elements:
            client.send_all(data.add("key:0", at) for at in range(elements))
            copies = [encode("COPY", "key:0", f"key:{key}") for key in range(1, keys)]
            for start in range(0, len(copies), COPIES):
                client.pipeline(copies[start : start + COPIES])
        else:
            client.send_all(data.add(f"key:{key}", 0) for key in range(keys))
        if client.call("DBSIZE") != keys:
            raise AssertionError("keys are missing")
    Group([server]).settle(QUIET_SECONDS, SETTLE_SECONDS)
    read_into_page_cache(server.directory)


def watch_start(server: Server) -> str:
    """What it costs to fill memory from the disk, beside a client that reads."""
    longest = 0.0
    with server.connect() as client:
        end = time.perf_counter() + RESTART_SECONDS
        while (started := time.perf_counter()) < end:
            client.call("EXISTS", "key:0")
            longest = max(longest, time.perf_counter() - started)
            time.sleep(0.001)
    return (
        f"a read waits {longest * 1000:.0f} ms at most, "
        f"{server.resident_bytes()[1] >> 20} MB are resident at most, "
        f"{server.cpu_seconds():.1f} s of CPU"
    )


def read_into_page_cache(directory: Path) -> None:
    """Reads all files once, or the first row would measure the disk."""
    for path in directory.rglob("*"):
        # A compaction may have removed it.
        with suppress(FileNotFoundError, IsADirectoryError):
            path.read_bytes()


def pipelines_of(
    command: Callable[[], Command], connections: int, at_once: int
) -> list[list[bytes]]:
    """What each connection sends."""

    def pipeline() -> bytes:
        return b"".join(encode(*command()) for _ in range(at_once)) + MARKED

    each = COMMANDS // connections // at_once
    return [[pipeline() for _ in range(each)] for _ in range(connections)]


def print_row(
    server: Server, name: str, command: Callable[[], Command], given: argparse.Namespace
) -> None:
    """Measures a command in all ways."""
    with Client(server.port) as client:
        # Raises an error reply, which nobody looks for later.
        client.call(*command())
    cells = [name]
    for connections, at_once in WAYS:
        pipelines = pipelines_of(command, connections, at_once)
        figures = measure(server, pipelines, at_once, given.seconds)
        spent = figures.processor_us
        cells += [f"{figures.per_second:,.0f}", f"{sum(spent.values()):,.0f}"]
        if given.threads:
            most = ", ".join(f"{who} {us:,.0f}" for who, us in list(spent.items())[:4])
            print(f"{name} {connections} × {at_once}: {most}", file=sys.stderr)
    print(f"| {' | '.join(cells)} |", flush=True)


def run(launcher: Launcher, data: Data, given: argparse.Namespace) -> str:
    """Prints the rows of one type of data. Answers what a restart costs."""
    elements = given.elements if data.has_elements else 1
    key_bytes = elements * ELEMENT_BYTES if data.has_elements else STRING_BYTES
    keys = (given.times * given.maxmemory_mb << 20) // key_bytes
    directory = launcher.directory(data.name.replace(" ", "-"))
    limit = ("--maxmemory", f"{given.maxmemory_mb}mb")
    server = launcher.start("tinykv", directory, "everysec", extra=limit)
    try:
        server.connect().__exit__()
        load(server, data, keys, elements)
        for name, make in data.commands.items():
            if not given.commands or name in given.commands:

                def command(make: Callable[[str, int], Command] = make) -> Command:
                    return make(f"key:{randrange(keys)}", randrange(elements))

                print_row(server, name, command, given)
        server.stop(signal.SIGTERM)
        server = launcher.start("tinykv", directory, "everysec", extra=limit)
        return f"- {data.name}: {watch_start(server)}"
    finally:
        server.stop()
        shutil.rmtree(directory)


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--maxmemory-mb", type=int, default=100)
    parser.add_argument("--times", type=int, default=8, help="as much data as memory")
    parser.add_argument(
        "--elements", type=int, default=ELEMENTS, help="of a collection"
    )
    parser.add_argument("--seconds", type=float, default=3.0, help="for each figure")
    parser.add_argument("--data", nargs="*", help="only these types: hashes, lists, …")
    parser.add_argument("--commands", nargs="*", help="only these rows")
    parser.add_argument("--threads", action="store_true", help="tell who spends it")
    parser.add_argument("--binary", type=Path, help="instead of building one")
    parser.add_argument("--dir", type=Path, default=ROOT / "target" / "compare")
    given = parser.parse_args()
    binary = given.binary.resolve() if given.binary else build()
    ways = [f"{connections} × {at_once}" for connections, at_once in WAYS]
    print("| | " + " | ".join(f"{way}, per second | µs each" for way in ways) + " |")
    print("|---|" + "---:|---:|" * len(ways))
    with Launcher("redis-server", binary, given.dir.resolve()) as launcher:
        wanted = [data for data in DATA if not given.data or data.name in given.data]
        restarts = [run(launcher, data, given) for data in wanted]
    print(f"\nIn the first {RESTART_SECONDS} s after a restart:\n", *restarts, sep="\n")


if __name__ == "__main__":
    main()
