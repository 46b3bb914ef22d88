#!/usr/bin/env python3
"""A cache that is larger than its memory: TinyKV with maxdisk, beside a server that has several times the memory.

Hits: a client reads keys with a zipfian distribution, and stores the keys that it misses, as in cache.py. The later half of the requests
counts. TinyKV's leader is killed again and again. With --nodes it is a cluster, and with more than three nodes it is placed.

Latency: one client reads keys in memory, while others read keys on disk. The servers run with `appendfsync everysec`.
"""

import argparse
import itertools
import multiprocessing
import random
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass
from statistics import quantiles

from cache import DEPTH, Load
from comparison import sharded
from comparison.connections import keep_busy
from comparison.data import key_name
from comparison.servers import Group, Server, disk_bytes
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_head, print_row, print_title, say
from comparison.wire import Client, encode

MB = 2**20
EVERYSEC = ("--appendfsync", "everysec")

# Pipelines between two looks at memory and disk.
LOOK_EVERY = 200

HOT_KEYS = 100
COLD_CLIENTS = 16
COLD_KEYS_PER_CLIENT = 20_000
# The time between two drops of the server's files from the page cache.
DROP_SECONDS = 0.05
LATENCY_SECONDS = 10.0


@dataclass
class Peaks:
    """The most that any node has taken."""

    resident_bytes: int = 0
    used_disk_bytes: int = 0
    file_bytes: int = 0

    def look(self, server: Server) -> None:
        """Adds what this node takes now."""
        self.resident_bytes = max(self.resident_bytes, server.resident_bytes())
        self.used_disk_bytes = max(self.used_disk_bytes, int(server.info("memory").get("used_disk", 0)))
        self.file_bytes = max(self.file_bytes, sum(map(disk_bytes, server.data.rglob("kv"))))

    def megabytes(self) -> list[str]:
        """The three figures, for a table."""
        return [f"{size / MB:.0f}" for size in (self.resident_bytes, self.used_disk_bytes, self.file_bytes)]


def tinykv(session: Session, policy: str, given: argparse.Namespace) -> AbstractContextManager[Group]:
    """TinyKV with both limits."""
    limits = ("--maxmemory", given.maxmemory, "--maxdisk", given.maxdisk, "--maxmemory-policy", policy, *EVERYSEC)
    if given.nodes == 1:
        return session.launcher.single(session.tinykv, *limits)
    return session.launcher.cluster(session.tinykv, directives=limits) if given.nodes == 3 else sharded.placed(session, given.nodes, limits)


def kill_leader(group: Group) -> None:
    """Kills the leader and starts it again."""
    group.find_leader()
    group.leader.stop()
    group.leader.start()
    group.leader.wait_until_ready()


def measure_hits(session: Session, policy: str, given: argparse.Namespace) -> None:
    """Prints a row for each contender."""
    say(policy)
    load, half = Load(given, policy), max(given.requests // DEPTH // 2, 1)
    limits = ("--maxmemory", given.their_maxmemory, "--maxmemory-policy", policy, "--appendonly", "no")
    with ExitStack() as stack:
        groups = [stack.enter_context(session.launcher.single(rival, *limits)) for rival in session.rivals]
        groups.append(stack.enter_context(tinykv(session, policy, given)))
        clients = [stack.enter_context(group.leader.connect()) for group in groups]
        hits, peaks = [0] * len(groups), [Peaks() for _ in groups]
        began = time.monotonic()
        for number, reads in enumerate(itertools.islice(load.pipelines(), 2 * half), 1):
            time.sleep(max(began + 60 * given.minutes * number / (2 * half) - time.monotonic(), 0))
            for nth, client in enumerate(clients):
                found = load.send(client, reads)
                hits[nth] += found if number > half else 0
            if number % LOOK_EVERY == 0:
                for group, peak in zip(groups, peaks, strict=True):
                    for server in group.servers:
                        peak.look(server)
            if number % max(2 * half // given.kills, 1) == 0:
                say(f"{number * DEPTH:,} requests; at most {', '.join(peaks[-1].megabytes())} MB resident, used and in files")
                kill_leader(groups[-1])
                clients[-1] = stack.enter_context(groups[-1].servers[-1].connect())
        for group, found, peak in zip(groups, hits, peaks, strict=True):
            hit_rate = f"{100 * found / (half * DEPTH):.2f}"
            print_row(policy, group.leader.contender.name, hit_rate, f"{group.leader.key_count():,}", *peak.megabytes())


def read_cold(server: Server, keys: int) -> None:
    """Reads random keys one at a time on each of many connections, until the process is ended."""
    gets = [[encode("GET", key_name(random.randrange(keys))) for _ in range(COLD_KEYS_PER_CLIENT)] for _ in range(COLD_CLIENTS)]
    keep_busy(server, gets, lambda replies: replies.endswith(b"\r\n"), float("inf"))


def keep_files_uncached(server: Server) -> None:
    """Drops the server's files from the page cache, until the process is ended."""
    while True:
        server.uncache_files()
        time.sleep(DROP_SECONDS)


@contextmanager
def running(*processes: multiprocessing.Process) -> Iterator[None]:
    """Runs these processes meanwhile."""
    try:
        for process in processes:
            process.start()
        yield
    finally:
        for process in processes:
            process.kill()
            process.join()


def time_hot_reads(server: Server, idle: Server, row: str) -> None:
    """Prints the latency of GETs that hit in memory, and the rate of those that hit on disk meanwhile.

    GETs at an idle server take turns with them. Their latency is the part that comes from the load on the machine's cores.
    """
    gets = itertools.cycle([encode("GET", f"hot:{number}") for number in range(HOT_KEYS)])
    with server.connect() as client, idle.connect() as control:
        seconds: dict[Client, list[float]] = {client: [], control: []}
        # Each key is read often enough to be loaded, and the other clients begin.
        for get in itertools.islice(gets, 200 * HOT_KEYS):
            client.pipeline([get])
        before, began = int(client.info("stats")["keyspace_hits_disk"]), time.perf_counter()
        for each in itertools.cycle(seconds):
            if (sent := time.perf_counter()) - began > LATENCY_SECONDS:
                break
            each.pipeline([next(gets)])
            seconds[each].append(time.perf_counter() - sent)
            # Without a pause, this client would send few of its requests while the server is busy.
            time.sleep(0.001)
        on_disk = int(client.info("stats")["keyspace_hits_disk"]) - before
    ours, at_idle = (quantiles(each, n=100) for each in seconds.values())
    print_row(row, *(f"{1e3 * each:.2f}" for each in (ours[49], ours[98], at_idle[98])), f"{on_disk / LATENCY_SECONDS:,.0f}")


def measure_latency(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of latencies."""
    print_title("Latency", f"One client reads keys in memory. {COLD_CLIENTS} others read random keys, each one at a time.")
    print_head("other clients", "p50, ms", "p99, ms", "p99 at an idle server, ms", "hits on disk per second")
    one_node = argparse.Namespace(**vars(given) | {"nodes": 1})
    with tinykv(session, given.policies[0], one_node) as group, session.launcher.single(session.tinykv) as other:
        server, idle = group.leader, other.leader
        keys = int(server.info("memory")["maxdisk"]) * 8 // 10 // given.value_bytes
        server.load(encode("SET", key_name(number), random.randbytes(given.value_bytes)) for number in range(keys))
        server.load(encode("SET", f"hot:{number}", random.randbytes(given.value_bytes)) for number in range(HOT_KEYS))
        group.settle()
        time_hot_reads(server, idle, "none")
        server.cache_files()
        with running(multiprocessing.Process(target=read_cold, args=(server, keys))):
            time_hot_reads(server, idle, "read from the page cache")
            with running(multiprocessing.Process(target=keep_files_uncached, args=(server,))):
                time_hot_reads(server, idle, "read from the device")


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__)
    parser.add_argument("--policies", type=lambda names: names.split(","), default=("allkeys-lru", "allkeys-lfu"), help="with commas")
    parser.add_argument("--maxmemory", default="64mb", help="of TinyKV (%(default)s)")
    parser.add_argument("--maxdisk", default="500mb", help="of TinyKV (%(default)s)")
    parser.add_argument("--their-maxmemory", default="300mb", help="of the other servers (%(default)s)")
    parser.add_argument("--nodes", type=int, choices=[1, *range(3, 10)], default=1, help="of TinyKV (%(default)s)")
    parser.add_argument("--keys", type=positive, default=1_000_000, help="keys that are read (%(default)s)")
    parser.add_argument("--value-bytes", type=positive, default=2000, help="the size of a value (%(default)s)")
    parser.add_argument("--requests", type=positive, default=4_000_000, help="for each policy and server (%(default)s)")
    parser.add_argument("--minutes", type=float, default=0, help="spread the requests over this time, for a run of hours")
    parser.add_argument("--kills", type=positive, default=8, help="of TinyKV's leader during the requests (%(default)s)")
    parser.add_argument("--skew", type=float, default=0.99, help="the exponent of the zipfian distribution (%(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of the requests (%(default)s)")
    parser.add_argument("--only", choices=["hits", "latency"], help="only this table")
    given = parser.parse_args()
    with start(given) as session:
        if given.only != "latency":
            print_title("Hits", f"{given.requests:,} requests for {given.keys:,} keys with values of {given.value_bytes} bytes.")
            print_head("policy", "server", "hits, %", "keys", "most resident, MB", "most used_disk, MB", "most files of data, MB")
            for policy in given.policies:
                measure_hits(session, policy, given)
        if given.only != "hits":
            measure_latency(session, given)


if __name__ == "__main__":
    main()
