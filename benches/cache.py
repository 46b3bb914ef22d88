#!/usr/bin/env python3
"""The hit rate of each eviction policy, with the same maxmemory for all servers.

A client reads keys with a zipfian distribution, and stores the keys that it misses. All servers get each pipeline in turn, so their keys
age alike. The later half of the requests counts. The servers run with `appendfsync everysec`.

With --minutes, TinyKV alone then takes the same load, and a table shows its memory and disk over time.
"""

import argparse
import itertools
import os
import random
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass

from comparison.contenders import Contender
from comparison.data import SHUFFLE, key_name
from comparison.servers import Group, Server, disk_bytes
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_comparison, print_head, print_row, print_title, say
from comparison.turns import figures
from comparison.wire import Client, encode

POLICIES = ("allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl")

# Requests of one pipeline.
DEPTH = 100

# The times to live under a volatile policy. No key expires before the end.
TTL_SECONDS = range(3600, 7200)

# The time between two rows of the endurance table.
ROW_SECONDS = 30


@dataclass(frozen=True)
class State:
    """The state of a cache."""

    keys: int
    evicted: int
    used_bytes: int


@dataclass(frozen=True)
class Outcome:
    """The result of one policy on one server."""

    hit_rate: float
    end: State


@dataclass(frozen=True)
class Reads:
    """One pipeline of GETs."""

    numbers: list[int]
    commands: list[bytes]


class Load:
    """Reads key number n in proportion to 1 / n ** skew. The same seed gives the same requests."""

    def __init__(self, given: argparse.Namespace, policy: str) -> None:
        self._random = random.Random(given.seed)
        self._keys = range(given.keys)
        self._weights = list(itertools.accumulate(1 / (number + 1) ** given.skew for number in self._keys))
        self._value_bytes = given.value_bytes
        self._expires = policy.startswith("volatile")

    def pipelines(self) -> Iterator[Reads]:
        """The requests, without end."""
        while True:
            numbers = self._random.choices(self._keys, cum_weights=self._weights, k=DEPTH)
            yield Reads(numbers, [encode(b"GET", key_name(number)) for number in numbers])

    def send(self, client: Client, reads: Reads) -> int:
        """Reads the keys and stores the missing ones. Returns the number of hits."""
        missed = [number for number, reply in zip(reads.numbers, client.pipeline(reads.commands), strict=True) if reply is None]
        client.pipeline([self._store(number) for number in set(missed)])
        return DEPTH - len(missed)

    def _store(self, number: int) -> bytes:
        expiry = (b"EX", TTL_SECONDS[number * SHUFFLE % len(TTL_SECONDS)]) if self._expires else ()
        # Equal values would take next to no disk space after compression.
        return encode(b"SET", key_name(number), os.urandom(self._value_bytes), *expiry)


def cache(session: Session, contender: Contender, policy: str, given: argparse.Namespace) -> AbstractContextManager[Group]:
    """A server that evicts by `policy`."""
    port = given.port and given.port + session.contenders.index(contender)
    options = ("--maxmemory", given.maxmemory, "--maxmemory-policy", policy, "--appendfsync", given.fsync)
    return session.launcher.single(contender, *options, port=port)


def state(server: Server) -> State:
    """The state of a server now."""
    return State(server.key_count(), int(server.info("stats")["evicted_keys"]), int(server.info("memory")["used_memory"]))


def measure(session: Session, policy: str, given: argparse.Namespace) -> dict[str, list[Outcome]]:
    """The outcome of each contender under one policy."""
    say(policy)
    load, half = Load(given, policy), max(given.requests // DEPTH // 2, 1)
    with ExitStack() as stack:
        servers = [stack.enter_context(cache(session, contender, policy, given)).leader for contender in session.contenders]
        clients = {server: stack.enter_context(server.connect()) for server in servers}
        hits = dict.fromkeys(servers, 0)
        for number, reads in enumerate(itertools.islice(load.pipelines(), 2 * half)):
            for server, client in clients.items():
                found = load.send(client, reads)
                hits[server] += found if number >= half else 0
        return {server.contender.name: [Outcome(hits[server] / (half * DEPTH), state(server))] for server in servers}


def compare_hits(session: Session, given: argparse.Namespace) -> None:
    """Prints the tables of all policies."""
    results = {policy: measure(session, policy, given) for policy in given.policies}
    load = f"{given.requests:,} requests for {given.keys:,} keys with values of {given.value_bytes} bytes"
    print_title("Hit rates", f"{load}, `maxmemory {given.maxmemory}`.")
    print_comparison("hits, %", figures(results, lambda each: 100 * each.hit_rate), ".2f", ratio_form=".3f")
    print_comparison("keys at the end", figures(results, lambda each: each.end.keys))
    print_comparison("evicted keys", figures(results, lambda each: each.end.evicted))
    print_comparison("used_memory, MB", figures(results, lambda each: each.end.used_bytes / 2**20), ".1f")


def endure(session: Session, given: argparse.Namespace) -> None:
    """Prints TinyKV's memory and disk during a long load under the first policy."""
    policy = given.policies[0]
    print_title("Endurance", f"`{policy}`, `maxmemory {given.maxmemory}`.")
    print_head("minutes", "used_memory, MB", "resident, MB", "data on disk, MB", "log, MB", "keys", "evicted", "requests")
    load = Load(given, policy)
    with cache(session, session.tinykv, policy, given) as group, group.leader.connect() as client:
        server, started, total_seconds = group.leader, time.monotonic(), 60 * given.minutes
        due_seconds = min(ROW_SECONDS, total_seconds)
        for number, reads in enumerate(load.pipelines(), 1):
            load.send(client, reads)
            if (seconds := time.monotonic() - started) < due_seconds:
                continue
            now = state(server)
            sizes = (now.used_bytes, server.resident_bytes(), disk_bytes(server.data / "kv"), disk_bytes(server.data / "raft"))
            counts = (now.keys, now.evicted, number * DEPTH)
            print_row(f"{seconds / 60:.1f}", *(f"{size / 2**20:.1f}" for size in sizes), *(f"{count:,}" for count in counts))
            if seconds >= total_seconds:
                return
            due_seconds = min(due_seconds + ROW_SECONDS, total_seconds)


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__)
    parser.add_argument("--policies", type=lambda names: names.split(","), default=POLICIES, help="only these, separated by commas")
    parser.add_argument("--maxmemory", default="24mb", help="of every server (%(default)s)")
    parser.add_argument("--keys", type=positive, default=120_000, help="keys that are read (%(default)s)")
    parser.add_argument("--value-bytes", type=positive, default=500, help="the size of a value (%(default)s)")
    parser.add_argument("--requests", type=positive, default=500_000, help="for each policy and server (%(default)s)")
    parser.add_argument("--skew", type=float, default=0.99, help="the exponent of the zipfian distribution (%(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of the requests (%(default)s)")
    parser.add_argument("--minutes", type=float, default=0, help="of endurance under the first policy")
    parser.add_argument("--only-endurance", action="store_true", help="skips the hit rates")
    parser.add_argument("--fsync", default="everysec", choices=["always", "everysec", "no"], help="appendfsync (%(default)s)")
    parser.add_argument("--port", type=int, help="of the first server; the others take the next ones (free ports)")
    given = parser.parse_args()
    with start(given) as session:
        if not given.only_endurance:
            compare_hits(session, given)
        if given.minutes > 0:
            endure(session, given)


if __name__ == "__main__":
    main()
