#!/usr/bin/env python3
"""What it costs TinyKV to remove much data.

deletion: the time of DEL, UNLINK, overwriting, FLUSHDB and FLUSHALL, and the time until memory and disk are given back.
expiry:   keys, and then fields of hashes, expire evenly within a minute.

Meanwhile another client sets and gets a key, and its waits are measured.
"""

import argparse
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from comparison.data import Load, chunks, element, in_bulk, one_set
from comparison.servers import Group, Server, disk_bytes
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_head, print_row, print_title, say
from comparison.wire import Word, encode

# Memory and disk count as given back when this share of the data's size is left. The disk may also keep three journals of 64 MB.
LEFT_SHARE = 0.1
JOURNAL_BYTES = 192 << 20

QUIET_SECONDS = 1.0

# How long the last expired keys may take to be removed.
EXPIRY_PATIENCE_SECONDS = 300

SMALL_HASH_FIELDS = 10

HASH = in_bulk(["HSET", "huge"], lambda number: (element(number), number))

# The data, and the command that removes it.
DELETIONS: dict[str, tuple[Load, tuple[Word, ...]]] = {
    "DEL of a set": (one_set("huge"), ("DEL", "huge")),
    "UNLINK of a hash": (HASH, ("UNLINK", "huge")),
    "DEL of a sorted set": (in_bulk(["ZADD", "huge"], lambda number: (number, element(number))), ("DEL", "huge")),
    "SET over a list": (in_bulk(["RPUSH", "huge"], lambda number: (element(number),)), ("SET", "huge", "small")),
    "FLUSHDB of keys": (in_bulk(["MSET"], lambda number: (element(number), number)), ("FLUSHDB",)),
    "FLUSHALL of a hash": (HASH, ("FLUSHALL",)),
}

# Returns the Unix time in milliseconds at which an item expires, given the share of the items that expire before it.
Deadline = Callable[[float], int]


@contextmanager
def other_client(server: Server) -> Iterator[list[float]]:
    """Sets and gets a key every millisecond. Yields the list that collects the milliseconds of each command."""
    waits_ms: list[float] = []
    stopped = threading.Event()

    def run() -> None:
        with server.connect() as client:
            while not waits_ms or not stopped.wait(0.001):
                for command in (encode("SET", "probe", len(waits_ms)), encode("GET", "probe")):
                    started = time.perf_counter()
                    client.pipeline([command])
                    waits_ms.append(1000 * (time.perf_counter() - started))

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield waits_ms
        finally:
            stopped.set()
        running.result()


WAIT_HEADS = ("other client: p50, ms", "p99", "longest")


def wait_cells(waits_ms: list[float]) -> list[str]:
    """The cells under WAIT_HEADS."""
    waits = sorted(waits_ms)
    return [f"{waits[min(int(share * len(waits)), len(waits) - 1)]:.2f}" for share in (0.5, 0.99, 1)]


def sizes(server: Server) -> tuple[int, int]:
    """Resident bytes, and bytes on disk."""
    return server.resident_bytes(), disk_bytes(server.data)


def seconds_until_below(server: Server, limits: tuple[float, float], patience_seconds: float) -> list[float | None]:
    """The time until each of `sizes` is below its limit. `None` if that takes too long."""
    seconds: list[float | None] = [None, None]
    started = time.monotonic()
    while None in seconds and time.monotonic() - started < patience_seconds:
        time.sleep(0.05)
        for which, size in enumerate(sizes(server)):
            if seconds[which] is None and size <= limits[which]:
                seconds[which] = time.monotonic() - started
    return seconds


def measure_deletion(group: Group, load: Load, command: tuple[Word, ...], given: argparse.Namespace) -> list[str]:
    """The cells of one deletion."""
    server = group.leader
    empty = sizes(server)
    server.load(load(given.elements))
    group.settle(QUIET_SECONDS)
    full = sizes(server)
    memory_limit, disk_limit = (low + (high - low) * LEFT_SHARE for low, high in zip(empty, full, strict=True))
    with server.connect() as client, other_client(server) as waits_ms:
        started = time.perf_counter()
        client.call(*command)
        took_ms = 1000 * (time.perf_counter() - started)
        back = seconds_until_below(server, (memory_limit, disk_limit + JOURNAL_BYTES), given.give_back_seconds)
    back_cells = [f"over {given.give_back_seconds}" if seconds is None else f"{seconds:.1f}" for seconds in back]
    return [f"{took_ms:.2f}", *wait_cells(waits_ms), *(f"{size >> 20:,}" for size in full), *back_cells]


def deletions(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of deletions."""
    print_title("Deletion", f"{given.elements:,} elements, `appendfsync {given.fsync}`.")
    print_head("", "the command, ms", *WAIT_HEADS, "resident before, MB", "on disk, MB", "memory is back, s", "disk is back, s")
    for name, (load, command) in DELETIONS.items():
        with session.launcher.single(session.tinykv, "--appendfsync", given.fsync) as group:
            print_row(name, *measure_deletion(group, load, command, given))


def expiring_keys(count: int, deadline: Deadline) -> Iterator[bytes]:
    """Strings that expire."""
    return (encode("SET", element(number), "v", "PXAT", deadline(number / count)) for number in range(count))


def expiring_fields(count: int, deadline: Deadline) -> Iterator[bytes]:
    """Fields that expire: half of them in one large hash, the others in small hashes."""

    def add(key: str, numbers: range) -> Iterator[bytes]:
        fields = [element(number) for number in numbers]
        yield encode("HSET", key, *(word for field in fields for word in (field, b"v")))
        yield encode("HPEXPIREAT", key, deadline(2 * numbers.start / count), "FIELDS", len(fields), *fields)

    for numbers in chunks(count // 2):
        yield from add("large", numbers)
    for numbers in chunks(count - count // 2, SMALL_HASH_FIELDS):
        yield from add(f"small:{numbers.start}", numbers)


# The data, and the field of INFO that counts its removal.
EXPIRIES = {"keys": (expiring_keys, "expired_keys"), "fields of hashes": (expiring_fields, "expired_subkeys")}


def most_overdue(server: Server, counter: str, begins: float, given: argparse.Namespace) -> int:
    """Waits until all items are removed. Returns the most that had expired and were still there at one moment."""
    most = 0
    while True:
        removed = int(server.info("stats")[counter])
        elapsed = time.time() - begins
        most = max(most, int(given.expiring * min(elapsed / given.window_seconds, 1)) - removed)
        if removed >= given.expiring or elapsed > given.window_seconds + EXPIRY_PATIENCE_SECONDS:
            return most
        time.sleep(0.1)


def measure_expiry(server: Server, load: Callable[[int, Deadline], Iterator[bytes]], counter: str, given: argparse.Namespace) -> list[str]:
    """The cells of one kind of expiry."""
    begins = time.time() + given.load_seconds
    server.load(load(given.expiring, lambda share: int(1000 * (begins + share * given.window_seconds))))
    if (late := time.time() - begins) > 0:
        say(f"Loading took {late:.0f} s longer than --load-seconds. Raise it and run again.")
    time.sleep(max(-late, 0))
    with other_client(server) as waits_ms:
        overdue = most_overdue(server, counter, begins, given)
    return [*wait_cells(waits_ms), f"{overdue:,}"]


def expiries(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of expiry."""
    print_title("Expiry", f"{given.expiring:,} expire within {given.window_seconds} s, `appendfsync {given.fsync}`.")
    print_head("", *WAIT_HEADS, "overdue at most")
    for name, (load, counter) in EXPIRIES.items():
        with session.launcher.single(session.tinykv, "--appendfsync", given.fsync) as group:
            print_row(name, *measure_expiry(group.leader, load, counter, given))


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__, against=False)
    parser.add_argument("--elements", type=positive, default=10_000_000, help="of the data that is deleted (%(default)s)")
    parser.add_argument("--expiring", type=positive, default=1_000_000, help="keys, and fields, that expire (%(default)s)")
    parser.add_argument("--window-seconds", type=positive, default=60, help="the time within which they expire (%(default)s)")
    parser.add_argument("--load-seconds", type=int, default=60, help="the time allowed for loading them (%(default)s)")
    parser.add_argument("--fsync", default="always", choices=["always", "everysec", "no"], help="appendfsync (%(default)s)")
    parser.add_argument("--give-back-seconds", type=int, default=300, help="the longest wait for memory and disk (%(default)s)")
    parser.add_argument("--only", choices=["deletion", "expiry"], help="only this table")
    parser.add_argument("--smoke", action="store_true", help="tiny sizes: shows only that it works")
    if parser.parse_args().smoke:
        parser.set_defaults(elements=20_000, expiring=2_000, window_seconds=2, load_seconds=2, give_back_seconds=1)
    given = parser.parse_args()
    with start(given, given.smoke) as session:
        if given.only != "expiry":
            deletions(session, given)
        if given.only != "deletion":
            expiries(session, given)


if __name__ == "__main__":
    main()
