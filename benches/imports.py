#!/usr/bin/env python3
"""Imports: the time and the memory that an RDB file takes, beside redis-server, which loads the same file."""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

sys.path.insert(0, str(Path(__file__).resolve().parent))

from comparison.servers import ROOT, Group, Launcher, build, until

NO_LOG = ("--appendonly", "no")
LIMIT = ("--maxmemory", "64mb")
ELEMENTS = 1_500_000


def text(length: int) -> str:
    """Text that RDB's compression does not shrink."""
    return os.urandom(length // 2).hex()


def small_collections(nth: int) -> tuple[object, ...]:
    """Adds to hashes, sets, sorted sets and lists of ten elements."""
    key = f"key:{nth // 10}"
    heads = (("HSET", key, nth), ("SADD", key), ("ZADD", key, nth), ("RPUSH", key))
    return (*heads[nth // 10 % len(heads)], text(32))


# The command that adds an element.
FILES: dict[str, Callable[[int], tuple[object, ...]]] = {
    "strings": lambda nth: ("SET", f"key:{nth}", text(100)),
    "small collections": small_collections,
    "one hash": lambda nth: ("HSET", "key", f"field:{nth}", text(100)),
}


def save(launcher: Launcher, name: str) -> tuple[Path, int]:
    """Has redis-server write a file; its path and its number of keys."""
    server = launcher.start("redis", launcher.directory("file"), extra=NO_LOG)
    with Group([server]), server.connect() as client:
        client.send_all(map(FILES[name], range(ELEMENTS)))
        client.call("SAVE")
        return server.directory / "data" / "dump.rdb", client.call("DBSIZE")


def load(
    launcher: Launcher, kind: str, options: tuple[str, ...], keys: int
) -> tuple[float, float]:
    """Seconds until a new server has all keys, and the most megabytes that were resident."""
    server = launcher.start(kind, launcher.directory(kind), extra=options)
    with Group([server]), server.connect() as client:
        if until("the end of loading", lambda: client.call("DBSIZE")) != keys:
            raise AssertionError("keys are missing")
        figures = time.monotonic() - server.started, server.resident_bytes()[1] / 2**20
    shutil.rmtree(server.directory)
    return figures


def main() -> None:
    """Prints the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--binary", type=Path, help="instead of building one")
    parser.add_argument("--dir", type=Path, default=ROOT / "target" / "compare")
    given = parser.parse_args()
    binary = given.binary.resolve() if given.binary else build()
    print("| file | Redis | TinyKV | with `maxmemory 64mb` |\n|---|---:|---:|---:|")
    with Launcher("redis-server", binary, given.dir.resolve()) as launcher:
        for name in FILES:
            file, keys = save(launcher, name)
            ways = (
                ("redis", (*NO_LOG, "--dir", str(file.parent))),
                ("tinykv", ("--import", str(file))),
                ("tinykv", ("--import", str(file), *LIMIT)),
            )
            rounds = [
                [load(launcher, kind, options, keys) for kind, options in ways]
                for _ in range(given.rounds)
            ]
            line = f"| {name}, {file.stat().st_size >> 20} MB |"
            for samples in zip(*rounds):
                seconds, megabytes = zip(*samples)
                line += f" {median(seconds):.2f} s, {max(megabytes):.0f} MB |"
            print(line, flush=True)


if __name__ == "__main__":
    main()
