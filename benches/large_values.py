#!/usr/bin/env python3
"""Commands on a collection of a million elements, and on a large string: how long each takes, and how long another client waits meanwhile."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from itertools import chain, count
from multiprocessing import Manager
from pathlib import Path
from threading import Event

sys.path.insert(0, str(Path(__file__).resolve().parent))

from comparison.servers import ROOT, Group, Launcher, build
from comparison.wire import Client

ADD = {
    "hash": "HSET",
    "set": "SADD",
    "sorted set": "ZADD",
    "list": "RPUSH",
    "stream": "XADD",
}
# Commands that go through many elements of `a`, in order.
LONG = {
    "hash": ["HGETALL a", "DUMP a"],
    "set": [
        "SMEMBERS a",
        "SORT a ALPHA",
        "SORT a BY weight:* GET weight:*",
        "SORT a BY weight:* STORE b",
        "SUNIONSTORE b a",
        "SPOP a {half}",
    ],
    "sorted set": [
        "ZRANGE a 0 -1 WITHSCORES",
        "ZUNIONSTORE b 1 a",
        "ZREMRANGEBYRANK a 0 {half}",
    ],
    "list": ["LRANGE a 0 -1", "LREM a 0 absent", "LTRIM a 0 {half}"],
    "stream": [
        "XREADGROUP GROUP g first STREAMS a >",
        "XREADGROUP GROUP g first STREAMS a empty 0 0",
        "XAUTOCLAIM a g second 0 0 COUNT {half}",
        "XPENDING a g - + {half}",
        "XGROUP DESTROY a g",
    ],
}
ELEMENTS_PER_COMMAND = 1000
# Longer than the pause after which a checkpoint begins.
QUIET_SECONDS = 1.5
# The other client is writing by then.
START_SECONDS = 0.3


def additions(kind: str, elements: int) -> Iterator[list[object]]:
    """The commands that make the collection at the key `a`."""
    if kind == "stream":
        yield from (["XADD", "a", *element(kind, nth)] for nth in range(elements))
        yield ["XGROUP", "CREATE", "a", "g", 0]
        yield ["XGROUP", "CREATE", "empty", "g", 0, "MKSTREAM"]
        return
    for start in range(0, elements, ELEMENTS_PER_COMMAND):
        command: list[object] = [ADD[kind], "a"]
        for nth in range(start, start + ELEMENTS_PER_COMMAND):
            command += element(kind, nth)
        yield command


def weights(elements: int) -> Iterator[list[object]]:
    """The commands that give each member of a set a key with a number."""
    for command in additions("set", elements):
        pairs = ((f"weight:{member}", nth) for nth, member in enumerate(command[2:]))
        yield ["MSET", *chain.from_iterable(pairs)]


def element(kind: str, nth: int) -> list[object]:
    """The arguments that add one element."""
    name = f"element:{nth}"
    if kind == "stream":
        return ["*", "field", name]
    return [name] if kind in ("list", "set") else [nth, name]


def longest_wait(port: int, stop: Event, kind: str | None) -> float:
    """Writes every millisecond, to `a` if its kind is given; the longest time that one write took."""
    longest = 0.0
    with Client(port) as client:
        # No element of an earlier run: that would be no write.
        for nth in count(time.time_ns()):
            if stop.wait(0.001):
                break
            write = [ADD[kind], "a", *element(kind, nth)] if kind else ["INCR", "other"]
            started = time.perf_counter()
            client.call(*write)
            longest = max(longest, time.perf_counter() - started)
    return longest


def cell(
    group: Group, client: Client, *command: object, beside: str | None = None
) -> str:
    """The time of a command, and the longest wait of another client until its background work is over."""
    # A thread would wait while this process copies a large argument.
    with Manager() as manager, ProcessPoolExecutor(1) as pool:
        stop = manager.Event()
        waited = pool.submit(longest_wait, group.leader.port, stop, beside)
        try:
            time.sleep(START_SECONDS)
            started = time.perf_counter()
            client.discard(*command)
            seconds = time.perf_counter() - started
            time.sleep(2 * QUIET_SECONDS)
        finally:
            stop.set()
    group.settle(QUIET_SECONDS)
    return f"{seconds * 1000:.0f} / {waited.result() * 1000:.0f}"


@contextmanager
def alone(launcher: Launcher, server: str) -> Iterator[Group]:
    """One server, whose directory is removed afterwards."""
    group = launcher.single(server)
    try:
        yield group
    finally:
        launcher.discard(group)


def row(group: Group, kind: str, elements: int) -> list[str]:
    """The cells of one type."""
    with Client(group.leader.port) as client:
        client.call("SELECT", 1)
        client.send_all(additions(kind, elements))
        cells = [cell(group, client, "MOVE", "a", 2)]
        client.call("SELECT", 2)
        cells.append(cell(group, client, "MOVE", "a", 3))
        client.call("SELECT", 3)
        cells.append(cell(group, client, "RENAME", "a", "b"))
        cells.append(cell(group, client, "COPY", "b", "c"))
        payload = client.call("DUMP", "c")
        return [*cells, cell(group, client, "RESTORE", "d", 0, payload)]


def string_row(group: Group, megabytes: int) -> list[str]:
    """SET of a large string, the most memory that the leader took for it, and commands on the string."""
    with Client(group.leader.port) as client:
        stored = cell(group, client, "SET", "a", os.urandom(megabytes << 20))
        peak = f"{group.leader.resident_bytes()[1] >> 20}"
        read = cell(group, client, "GET", "a")
        return [stored, peak, read, cell(group, client, "BITOP", "NOT", "b", "a")]


def long_cells(
    launcher: Launcher, server: str, kind: str, elements: int, same_key: bool
) -> list[str]:
    """The cells of the long commands of one type, beside writes to another key or to the same."""
    with alone(launcher, server) as group, Client(group.leader.port) as client:
        client.send_all(additions(kind, elements))
        if kind == "set":
            client.send_all(weights(elements))
        group.settle(QUIET_SECONDS)
        commands = [line.format(half=elements // 2).split() for line in LONG[kind]]
        beside = kind if same_key else None
        return [cell(group, client, *command, beside=beside) for command in commands]


def print_long(launcher: Launcher, given: argparse.Namespace) -> None:
    """The table of commands that go through many elements."""
    columns = [(server, same) for server in given.servers for same in (False, True)]
    names = [f"{server}, {'same' if same else 'other'} key" for server, same in columns]
    print(f"| ms: own / other | {' | '.join(names)} |")
    print("|---|" + "---:|" * len(columns))
    for kind in given.kinds:
        cells = [
            long_cells(launcher, server, kind, given.elements, same)
            for server, same in columns
        ]
        for line, *row_cells in zip(LONG[kind], *cells):
            print(f"| {line} | {' | '.join(row_cells)} |", flush=True)


def print_keys(launcher: Launcher, given: argparse.Namespace) -> None:
    """The table of commands that take a collection as a whole."""
    columns = ["MOVE, just written", "MOVE", "RENAME", "COPY", "RESTORE"]
    print(f"| ms: own / other | {' | '.join(columns)} |")
    print("|---|" + "---:|" * len(columns))
    for kind in given.kinds:
        for server in given.servers:
            with alone(launcher, server) as group:
                cells = row(group, kind, given.elements)
            print(f"| {kind}, {server} | {' | '.join(cells)} |", flush=True)


def print_string(launcher: Launcher, given: argparse.Namespace) -> None:
    """The table of a large string."""
    print("| ms: own / other | SET | peak, MB | GET | BITOP NOT |")
    print("|---|---:|---:|---:|---:|")
    for server in given.servers:
        with alone(launcher, server) as group:
            print(f"| {server} | {' | '.join(string_row(group, given.megabytes))} |")


TABLES = {"keys": print_keys, "long": print_long, "string": print_string}


def main() -> None:
    """Prints the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--elements", type=int, default=1_000_000)
    parser.add_argument("--megabytes", type=int, default=256, help="of the string")
    parser.add_argument("--kinds", nargs="*", default=list(ADD), help="of collections")
    parser.add_argument("--tables", nargs="*", default=list(TABLES), choices=TABLES)
    parser.add_argument("--servers", nargs="*", default=["redis", "tinykv"])
    parser.add_argument("--binary", type=Path, help="instead of building one")
    parser.add_argument("--dir", type=Path, default=ROOT / "target" / "compare")
    given = parser.parse_args()
    binary = given.binary.resolve() if given.binary else build()
    with Launcher("redis-server", binary, given.dir.resolve()) as launcher:
        for table in given.tables:
            TABLES[table](launcher, given)
            print()


if __name__ == "__main__":
    main()
