#!/usr/bin/env python3
"""Commands on a collection of a million elements, and on a large string: how long each takes, and how long another client waits meanwhile."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import Manager
from pathlib import Path
from threading import Event

sys.path.insert(0, str(Path(__file__).resolve().parent))

from comparison.servers import ROOT, Group, Launcher, build
from comparison.wire import Client

ADD = {"hash": "HSET", "sorted set": "ZADD", "list": "RPUSH"}
ELEMENTS_PER_COMMAND = 1000
# Longer than the pause after which a checkpoint begins.
QUIET_SECONDS = 1.5


def additions(kind: str, elements: int) -> Iterator[list[object]]:
    """The commands that make the collection at the key `a`."""
    for start in range(0, elements, ELEMENTS_PER_COMMAND):
        command: list[object] = [ADD[kind], "a"]
        for nth in range(start, start + ELEMENTS_PER_COMMAND):
            command += [f"element:{nth}"] if kind == "list" else [nth, f"element:{nth}"]
        yield command


def longest_wait(port: int, stop: Event) -> float:
    """Writes a key every millisecond; the longest time that one write took."""
    longest = 0.0
    with Client(port) as client:
        while not stop.wait(0.001):
            started = time.perf_counter()
            client.call("INCR", "other")
            longest = max(longest, time.perf_counter() - started)
    return longest


def cell(group: Group, client: Client, *command: object) -> str:
    """The time of a command, and the longest wait of another client until its background work is over."""
    # A thread would wait while this process copies a large argument.
    with Manager() as manager, ProcessPoolExecutor(1) as pool:
        stop = manager.Event()
        waited = pool.submit(longest_wait, group.leader.port, stop)
        try:
            started = time.perf_counter()
            client.call(*command)
            seconds = time.perf_counter() - started
            time.sleep(2 * QUIET_SECONDS)
        finally:
            stop.set()
    group.settle(QUIET_SECONDS)
    return f"{seconds * 1000:.0f} / {waited.result() * 1000:.0f}"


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
        cells.append(cell(group, client, "DUMP", "b"))
        payload = client.call("DUMP", "c")
        return [*cells, cell(group, client, "RESTORE", "d", 0, payload)]


def string_row(group: Group, megabytes: int) -> list[str]:
    """SET of a large string, and the most memory that the leader took."""
    with Client(group.leader.port) as client:
        stored = cell(group, client, "SET", "a", os.urandom(megabytes << 20))
    return [stored, f"{group.leader.resident_bytes()[1] >> 20}"]


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--elements", type=int, default=1_000_000)
    parser.add_argument("--megabytes", type=int, default=256, help="of the string")
    parser.add_argument("--kinds", nargs="*", default=list(ADD), help="of collections")
    parser.add_argument("--servers", nargs="*", default=["redis", "tinykv"])
    parser.add_argument("--binary", type=Path, help="instead of building one")
    parser.add_argument("--dir", type=Path, default=ROOT / "target" / "compare")
    given = parser.parse_args()
    binary = given.binary.resolve() if given.binary else build()
    columns = ["MOVE, just written", "MOVE", "RENAME", "COPY", "DUMP", "RESTORE"]
    print(f"| ms: own / other | {' | '.join(columns)} |")
    print("|---|" + "---:|" * len(columns))
    with Launcher("redis-server", binary, given.dir.resolve()) as launcher:
        for kind in given.kinds:
            for server in given.servers:
                group = launcher.single(server)
                try:
                    cells = row(group, kind, given.elements)
                finally:
                    launcher.discard(group)
                print(f"| {kind}, {server} | {' | '.join(cells)} |", flush=True)
        print("\n| string | SET, ms: own / other | peak, MB |\n|---|---:|---:|")
        for server in given.servers:
            with launcher.single(server) as group:
                print(
                    f"| {server} | {' | '.join(string_row(group, given.megabytes))} |"
                )


if __name__ == "__main__":
    main()
