"""What the reads of a follower's clients cost the leader, and how long they take."""

import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from threading import Event

from .cases import GET, SET, Row
from .data import strings_in_bulk
from .plan import Plan
from .redis_benchmark import Benchmark, Sample
from .servers import Group
from .session import Session
from .tables import print_comparison, print_title, say
from .turns import Results, figures, rotations

# Where the clients are, and who executes their reads.
AT_THE_LEADER, FORWARDED, AT_A_FOLLOWER = WAYS = ("at the leader", "forwarded", "at a follower")

BESIDE_WRITERS = "one client, beside writers"
WRITERS = 4

# The rows of caches, each with its `maxmemory-policy`.
CACHES = {f"GET -P 16, {policy}": policy for policy in ("allkeys-lru", "allkeys-lfu")}
REPORT_SECONDS = 1.1


def _read(group: Group, way: str, reads: Benchmark) -> Sample:
    """The CPU time of the sample is the leader's."""
    group.find_leader()
    follower = group.servers[1]
    follower.call("CONFIG", "SET", "follower-reads", "no" if way == FORWARDED else "yes")
    before = group.leader.cpu_seconds()
    sample = reads.run(group.leader if way == AT_THE_LEADER else follower)
    return replace(sample, cpu_us=(group.leader.cpu_seconds() - before) * 1e6 / reads.requests)


def _read_beside(writes: Benchmark, group: Group, way: str, reads: Benchmark) -> Sample:
    is_over = Event()

    def write() -> None:
        while not is_over.is_set():
            writes.run(group.leader)

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            sample = _read(group, way, reads)
        finally:
            is_over.set()
        writing.result()
    group.settle()
    return sample


def follower_reads(session: Session, plan: Plan) -> Results[Sample]:
    """Three nodes, whose clients read in each of the ways by turns."""
    alone = replace(Row(GET, 1, "always").benchmark(max(plan.requests // 10, 1), plan.random_keys), clients=1)
    writes = replace(Row(SET, 1, "always").benchmark(alone.requests, plan.random_keys), clients=WRITERS)
    rows = {f"GET -P {depth}": Row(GET, depth, "always").benchmark(plan.requests, plan.random_keys) for depth in (1, 16)}
    rows |= dict.fromkeys(CACHES, rows["GET -P 16"])
    rows |= {"one client": alone, BESIDE_WRITERS: alone}
    results: Results[Sample] = {row: {way: [] for way in WAYS} for row in rows}
    with session.launcher.cluster(session.tinykv) as group:
        group.leader.load(strings_in_bulk(plan.keys))
        group.settle()
        for number, ways in enumerate(rotations(WAYS, plan.rounds), 1):
            say(f"round {number} of {plan.rounds}: follower reads")
            for row, reads in rows.items():
                for server in group.servers:
                    server.call("CONFIG", "SET", "maxmemory-policy", CACHES.get(row, "noeviction"))
                # Followers learn of a new policy with their next report.
                time.sleep(REPORT_SECONDS)
                for way in ways:
                    sample = _read_beside(writes, group, way, reads) if row == BESIDE_WRITERS else _read(group, way, reads)
                    results[row][way].append(sample)
    print_title("Follower reads", f"Forwarded reads have `follower-reads no`. {WRITERS} writers use the leader. Rounds: {plan.rounds}.")
    only_reads = {row: samples for row, samples in results.items() if row != BESIDE_WRITERS}
    print_comparison("the leader's CPU time for a GET, µs", figures(only_reads, lambda it: it.cpu_us), ".2f")
    print_comparison("per second", figures(results, lambda it: it.rps))
    print_comparison("p50, ms", figures(results, lambda it: it.p50_ms), ".2f")
    print_comparison("p99, ms", figures(results, lambda it: it.p99_ms), ".2f")
    return results
