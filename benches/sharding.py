#!/usr/bin/env python3
"""What sharding gains and costs: one node with one Region and with four, and moves on one node and on three.

threads  CPU time per ZADD of the busiest thread that executes writes. It limits the writes when there are enough cores.
sets     SETs per second.
moves    Keys per second that an idle cluster moves, and how long clients wait meanwhile.

builds.py compares one Region with an earlier build.
"""

import math
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from statistics import median
from threading import Event

from comparison.data import ELEMENT, NUMBER, VALUE, strings_in_bulk
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group, Server, until
from comparison.session import Session, arguments, start
from comparison.sharded import LOOK_SECONDS, Span, cluster, order, slot_of
from comparison.tables import print_comparison, print_head, print_row, print_title, say
from comparison.turns import rotations

PARTS = ("threads", "sets", "moves")
REGIONS = {"one Region": 1, "four Regions": 4}
SLOTS = 16384

# The threads that execute entries. Those of other Regions than the Root have its id appended. With one Region, a thread that serves
# connections may execute short entries too. It is left out, because its time is mostly that of the connections.
EXECUTORS = {"one Region": ("store", "apply"), "four Regions": ("apply",)}

# There are this many sorted sets, with up to as many members.
SORTED_SETS = 1000
SET_KEYS = 100_000

# These slots go back and forth between Regions 1 and 2. Slot 0 stays in the first, and the last slot in the second.
BATCH = range(1, 513)
# Moves and rest take turns, this many batches at a time.
BATCHES_PER_TURN = 10


@dataclass(frozen=True)
class Sizes:
    """How much is measured."""

    rounds: int
    # Of one turn at -P 1. -P 16 sends five times as many.
    requests: int = 60_000
    # Of a cluster that moves slots.
    keys: int = 500_000
    batches: int = 100


def move(group: Group, slots: range, region: int) -> Span:
    """Pins slots to a Region, and waits until they are there."""
    return order(group, "MOVE", f"{slots[0]}-{slots[-1]}", region)


def turns(session: Session, load: Benchmark, rounds: int) -> Iterator[tuple[str, Group]]:
    """A node of each kind by turns, at rest. Both have taken the load once before."""
    first, second = REGIONS.values()
    with cluster(session, first) as one, cluster(session, second) as several:
        groups = list(zip(REGIONS, (one, several), strict=True))
        for _, group in groups:
            load.run_to_rest(group)
        for turn in rotations(groups, rounds):
            for name, group in turn:
                say(f"{' '.join(load.sends)} -P {load.depth}, {name}")
                yield name, group


def thread_ns(server: Server) -> dict[tuple[str, str], int]:
    """The CPU time of each thread, by its name and id."""
    times = {}
    for task in Path(f"/proc/{server.process.pid}/task").iterdir():
        # A thread may end meanwhile.
        with suppress(OSError):
            times[(task / "comm").read_text().strip(), task.name] = int((task / "schedstat").read_text().split()[0])
    return times


def threads(session: Session, sizes: Sizes) -> None:
    """Prints the CPU time per ZADD by threads."""
    load = Benchmark(("zadd", f"zset:{NUMBER}", NUMBER, ELEMENT), 16, 5 * sizes.requests, SORTED_SETS)
    rows: dict[str, dict[str, list[float]]] = {}
    notes = {}
    for name, group in turns(session, load, sizes.rounds):
        before = thread_ns(group.leader)
        sample = load.run_to_rest(group)
        costs = [((ns - before.get(thread, 0)) / load.requests, thread[0]) for thread, ns in thread_ns(group.leader).items()]
        figures = {
            "the busiest thread that executes writes": max(ns for ns, thread in costs if thread.startswith(EXECUTORS[name])),
            "the busiest thread of any kind": max(costs)[0],
            "the thread that drives Raft for all Regions": sum(ns for ns, thread in costs if thread == "store"),
            "the threads that serve connections": sum(ns for ns, thread in costs if thread.startswith("io-")),
            "all threads": sample.cpu_us * 1e3,
        }
        for row, figure in figures.items():
            rows.setdefault(row, {each: [] for each in REGIONS})[name].append(figure)
        notes[name] = ", ".join(f"{thread} {ns:.0f}" for ns, thread in sorted(costs, reverse=True)[:8])
    print_title("Threads")
    print_comparison("CPU per ZADD at -P 16, ns", rows)
    for name, note in notes.items():
        print(f"\nThe busiest threads of the last round with {name}: {note}.")


def sets(session: Session, sizes: Sizes) -> None:
    """Prints the rate of SETs."""
    rows: dict[str, dict[str, list[float]]] = {}
    for depth, requests in ((1, sizes.requests), (16, 5 * sizes.requests)):
        load = Benchmark(("-t", "set"), depth, requests, SET_KEYS)
        row = rows[f"-P {depth}"] = {name: [] for name in REGIONS}
        for name, group in turns(session, load, sizes.rounds):
            row[name].append(load.run_to_rest(group).rps)
    print_title("SETs")
    print_comparison("SETs per second", rows)


@contextmanager
def writers(server: Server, slots: Sequence[int]) -> Iterator[list[list[Span]]]:
    """A client for each slot sends one SET after the other. Yields the lists that collect their waits."""
    stop = Event()

    def write(key: bytes, spans: list[Span]) -> None:
        with server.connect() as client:
            while not stop.is_set():
                began = time.monotonic()
                client.call("SET", key, VALUE)
                spans.append(Span(began, time.monotonic()))

    keys = [next(b"%d" % number for number in count() if slot_of(b"%d" % number) == slot) for slot in slots]
    waits: list[list[Span]] = [[] for _ in slots]
    with ThreadPoolExecutor(len(slots)) as pool:
        results = pool.map(write, keys, waits)
        try:
            until("the clients write", lambda: all(waits))
            yield waits
        finally:
            stop.set()
        # Raises their errors.
        list(results)


def p99(values: Sequence[float]) -> float:
    """The least value that 99 of 100 do not exceed."""
    return sorted(values)[math.ceil(len(values) * 99 / 100) - 1]


def idle_rate(group: Group, sizes: Sizes) -> float:
    """Keys per second while all slots go from Region 1 to Region 2 and back."""
    seconds = 0.0
    for region in (2, 1):
        group.settle()
        seconds += move(group, range(SLOTS), region).ms / 1e3
    if (found := group.leader.key_count()) != sizes.keys:
        raise RuntimeError(f"{found} of {sizes.keys} keys are left")
    return 2 * sizes.keys / seconds


def delays(group: Group, sizes: Sizes) -> dict[str, str]:
    """What a client of the moving slots sees, and two others: one at each end of the move."""
    move(group, range(SLOTS - 1, SLOTS), 2)
    # Otherwise the first batches meet the checkpoint of all keys, which the measurement before has just moved.
    group.settle()
    slots = (BATCH[0], 0, SLOTS - 1)
    lengths: list[float] = []
    longest: list[float] = []
    moving: list[float] = []
    resting: list[float] = []
    while len(longest) < sizes.batches:
        with writers(group.leader, slots) as (own, *others):
            batches = [move(group, BATCH, 2 - nth % 2) for nth in range(BATCHES_PER_TURN)]
        lengths += [batch.ms for batch in batches]
        longest += [max((wait.ms for wait in own if wait.began < batch.ended and batch.began < wait.ended), default=0) for batch in batches]
        moving += [wait.ms for waits in others for wait in waits]
        group.settle()
        with writers(group.leader, slots) as (_, *others), group.leader.connect() as client:
            # For about half a second, with the same looks as during a move.
            for _ in range(100):
                client.info("raft")
                time.sleep(LOOK_SECONDS)
        resting += [wait.ms for waits in others for wait in waits]
    return {
        "keys per second, with three clients": f"{sizes.keys * len(BATCH) / SLOTS / median(lengths) * 1e3:,.0f}",
        "longest wait of a batch's client, ms: median": f"{median(longest):.1f}",
        "the same in 99 of 100 batches": f"{p99(longest):.1f}",
        "the same in the worst batch": f"{max(longest):.1f}",
        "p99 of the other clients at rest, ms": f"{p99(resting):.2f}",
        "the same during moves": f"{p99(moving):.2f}",
        "their ratio": f"{p99(moving) / p99(resting):.2f}",
    }


def moves(session: Session, sizes: Sizes) -> None:
    """Prints the speed of moves, and what clients notice of them."""
    columns = {}
    for name, regions, nodes in (("one node", 4, 1), ("three nodes", 3, 3)):
        say(f"moves, {name}")
        with cluster(session, regions, nodes) as group:
            move(group, range(SLOTS), 1)
            group.leader.load(strings_in_bulk(sizes.keys))
            columns[name] = {"keys per second, without clients": f"{idle_rate(group, sizes):,.0f}"} | delays(group, sizes)
    print_title("Moves", f"{sizes.keys:,} keys. Clients meet {sizes.batches} batches of about {sizes.keys * len(BATCH) // SLOTS:,} keys.")
    print_head("", *columns)
    for row in columns["one node"]:
        print_row(row, *(column[row] for column in columns.values()))


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__, rounds=5, against=False)
    parser.add_argument("--only", choices=PARTS, action="append", help="runs only this part; repeatable")
    parser.add_argument("--smoke", action="store_true", help="shows that it works; the figures mean nothing")
    given = parser.parse_args()
    sizes = Sizes(1, requests=1000, keys=5000, batches=BATCHES_PER_TURN) if given.smoke else Sizes(given.rounds)
    with start(given, given.smoke) as session:
        for name, part in zip(PARTS, (threads, sets, moves), strict=True):
            if name in (given.only or PARTS):
                part(session, sizes)


if __name__ == "__main__":
    main()
