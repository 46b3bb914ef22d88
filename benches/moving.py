#!/usr/bin/env python3
"""Moving data in and out.

copies:  the time that REPLICAOF takes to copy all keys of a primary.
backups: the throughput of a node that makes backups, as a ratio to a node that makes none.
"""

import argparse
import signal
import time
from contextlib import ExitStack
from functools import partial
from statistics import median

from comparison.contenders import Contender
from comparison.data import VALUE_BYTES
from comparison.launcher import NO_LOG, SYNC_AT_ONCE, follows
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group, Server, until
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_comparison, print_head, print_row, print_title, ratios_by_round
from comparison.turns import by_turns

COPY_PATIENCE_SECONDS = 600

# The test of redis-benchmark, the pipeline depth, and the requests of one turn as a share of the keys.
LOADS = (("get", 16, 1 / 3), ("set", 1, 1 / 50), ("set", 16, 1 / 5))
LOAD_KEYS = 100_000


def populated(session: Session, stack: ExitStack, contender: Contender, keys: int, *options: str) -> Group:
    """A server with strings."""
    group = stack.enter_context(session.launcher.single(contender, "--enable-debug-command", "yes", *options))
    with group.leader.connect() as client:
        client.call("DEBUG", "POPULATE", keys, "key", VALUE_BYTES)
    return group


def copy_seconds(session: Session, contender: Contender, primary: Server) -> dict[str, float]:
    """The time until a new replica has all keys of the primary."""
    with session.launcher.single(contender, *NO_LOG) as group, group.leader.connect() as client:
        started = time.monotonic()
        client.call("REPLICAOF", "127.0.0.1", primary.port)
        until("the replica follows", partial(follows, group.leader), 0.05, COPY_PATIENCE_SECONDS)
        seconds = time.monotonic() - started
        if client.integer("DBSIZE") != primary.key_count():
            raise RuntimeError(f"{contender.name} has not copied all keys")
    return {"": seconds}


def copies(session: Session, given: argparse.Namespace) -> None:
    """Each server of --against is the primary once. Its replicas are a server of its own kind, and TinyKV."""
    keys = given.keys or 10_000_000
    print_title(
        "REPLICAOF", f"{keys:,} strings of {VALUE_BYTES} bytes. TinyKV syncs them to disk; the other replica has no append-only file."
    )
    for rival in session.rivals:
        with ExitStack() as stack:
            primary = populated(session, stack, rival, keys, *NO_LOG, *SYNC_AT_ONCE).leader
            rows = {f"from {rival.name}": primary}
            print_comparison("seconds", by_turns([rival, session.tinykv], rows, given.rounds or 2, partial(copy_seconds, session)), ".1f")


def turn(server: Server, load: Benchmark) -> float:
    """Requests per second. The server is frozen between its turns, so that its backups take no CPU from the others."""
    server.process.send_signal(signal.SIGCONT)
    rps = load.run(server).rps
    server.process.send_signal(signal.SIGSTOP)
    return rps


def backups(session: Session, given: argparse.Namespace) -> None:
    """Three single nodes: one without backups, one that saves its log, and one that also makes one backup after the other."""
    keys = given.keys or 3_000_000
    loads = {
        f"{test.upper()} -P {depth}": Benchmark(("-t", test), depth, max(int(keys * share), 1), LOAD_KEYS) for test, depth, share in LOADS
    }
    with ExitStack() as stack:
        options = [(), *(("--backup-url", str(session.launcher.directory())) for _ in range(2))]
        groups = [populated(session, stack, session.tinykv, keys, *each) for each in options]
        for group in groups:
            group.settle(quiet_seconds=1)
        servers = [group.leader for group in groups]
        with servers[-1].connect() as client:
            started = time.monotonic()
            client.call("RAFT.BACKUP")
            print_title("Backups", f"A backup of {keys:,} keys without clients takes {time.monotonic() - started:.1f} s.")
            client.call("CONFIG", "SET", "backup-interval", 1)
        # A first turn sets the keys of the loads, and freezes the servers.
        for server in reversed(servers):
            turn(server, loads["SET -P 16"])
        print_head("throughput, ratio to no backups", "the log is saved", "a backup is made too")
        for name, load in loads.items():
            plain, *others = zip(*([turn(server, load) for server in servers] for _ in range(given.rounds or 11)), strict=True)
            print_row(name, *(f"{median(ratios_by_round(other, plain)):.2f}" for other in others))


PARTS = {"copies": copies, "backups": backups}


def main() -> None:
    """Prints the table of one part."""
    parser = arguments(__doc__)
    parser.add_argument("part", choices=PARTS)
    parser.add_argument("--keys", type=positive, help="the number of strings (copies: 10000000, backups: 3000000)")
    parser.add_argument("--rounds", type=positive, help="samples of each figure (copies: 2, backups: 11)")
    given = parser.parse_args()
    with start(given) as session:
        PARTS[given.part](session, given)


if __name__ == "__main__":
    main()
