#!/usr/bin/env python3
"""The time and the memory that loading an RDB file takes.

Redis and Valkey cannot read each other's newest format. So each server of --against saves the same data and loads its own file. TinyKV
imports the file of the first one. It writes the keys to its disk; the others run without an append-only file.
"""

import argparse
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from comparison.contenders import Contender
from comparison.data import Load, chunks, in_bulk, random_text
from comparison.launcher import NO_LOG
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_comparison, print_head, print_row, print_title, say
from comparison.turns import Results, by_turns, figures
from comparison.wire import Word, encode

SMALL_ELEMENTS = 10


def small_collections(count: int) -> Iterator[bytes]:
    """Hashes, sets, sorted sets and lists of ten elements each."""
    commands = ("HSET", "SADD", "ZADD", "RPUSH")
    for key, numbers in enumerate(chunks(count, SMALL_ELEMENTS)):
        command = commands[key % len(commands)]
        words: list[Word] = []
        for number in numbers:
            words += [number, random_text(32)] if command in ("HSET", "ZADD") else [random_text(32)]
        yield encode(command, f"key:{key}", *words)


DATA: dict[str, Load] = {
    "strings": in_bulk(["MSET"], lambda number: (f"key:{number}", random_text(100))),
    "small collections": small_collections,
    "one hash": in_bulk(["HSET", "key"], lambda number: (f"field:{number}", random_text(100))),
}


@dataclass(frozen=True)
class Dump:
    """An RDB file, alone in its directory."""

    path: Path
    keys: int


@dataclass(frozen=True)
class Loading:
    """What loading a file took."""

    seconds: float
    peak_mb: float


def save(session: Session, rival: Contender, commands: list[bytes]) -> Dump:
    """Has a server run the commands and save the result."""
    directory = session.launcher.directory()
    with session.launcher.single(rival, *NO_LOG, "--dir", str(directory)) as group, group.leader.connect() as client:
        client.send_all(commands)
        client.call("SAVE")
        return Dump(directory / "dump.rdb", client.integer("DBSIZE"))


def load(session: Session, contender: Contender, dump: Dump, *more_options: str) -> Loading:
    """Starts a server on a file, and waits until it serves all keys."""
    options = ("--import", str(dump.path)) if contender.is_tinykv else (*NO_LOG, "--dir", str(dump.path.parent))
    with session.launcher.single(contender, *options, *more_options) as group:
        loading = Loading(time.monotonic() - group.leader.started, group.leader.peak_bytes() / 2**20)
        if (keys := group.leader.key_count()) != dump.keys:
            raise RuntimeError(f"{contender.name} loaded {keys} of {dump.keys} keys")
        return loading


def measure(session: Session, name: str, given: argparse.Namespace) -> tuple[Results[Loading], Loading | None]:
    """The samples of one kind of data, and one of TinyKV with `--maxmemory`."""
    say(f"saving {name}")
    commands = list(DATA[name](given.elements))
    dumps = {rival: save(session, rival, commands) for rival in session.rivals}
    first = dumps[session.rivals[0]]
    rows = {f"{name}, {first.path.stat().st_size >> 20} MB": dumps | {session.tinykv: first}}
    results = by_turns(session.contenders, rows, given.rounds, lambda contender, files: {"": load(session, contender, files[contender])})
    limited = load(session, session.tinykv, first, "--maxmemory", given.maxmemory) if given.maxmemory != "0" else None
    for dump in dumps.values():
        dump.path.unlink()
    return results, limited


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__, rounds=3)
    parser.add_argument("--elements", type=positive, default=1_500_000, help="of each file (%(default)s)")
    parser.add_argument(
        "--maxmemory", default="64mb", help="TinyKV imports each file once more with this limit; 0 skips that (%(default)s)"
    )
    given = parser.parse_args()
    with start(given) as session:
        measured = {name: measure(session, name, given) for name in DATA}
    results = {row: samples for by_row, _ in measured.values() for row, samples in by_row.items()}
    print_title("Imports", f"Files of {given.elements:,} elements. Rounds: {given.rounds}.")
    print_comparison("seconds until all keys are served", figures(results, lambda loading: loading.seconds), ".2f")
    print_comparison("peak of resident memory, MB", figures(results, lambda loading: loading.peak_mb))
    if limited := {name: loading for name, (_, loading) in measured.items() if loading}:
        print_head(f"{session.tinykv.name}, `maxmemory {given.maxmemory}`", "seconds", "peak, MB")
        for name, loading in limited.items():
            print_row(name, f"{loading.seconds:.2f}", f"{loading.peak_mb:.0f}")


if __name__ == "__main__":
    main()
