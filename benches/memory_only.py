#!/usr/bin/env python3
"""A cache with `memory-only yes` in trouble, beside a Redis without persistence.

drift: the values of a full cache change in size and type, while a few old keys stay in use. It shows the peak of resident memory.

resync: a follower is killed and restarted, and gets millions of keys back. Then half of the keys expire at once, and the rest are flushed.
It shows how long each takes, and the longest wait of another client.

restart: a follower with millions of keys gets SIGTERM, and starts again while a client writes. It shows the time until the keys are in its
memory again, with and without `memory-only`, beside the full resync of Redis.

growth: a full, sharded cache grows from three nodes to six, while clients write. It shows the keys that it holds, and the clients' errors.

soak: three nodes run the drift in cgroups with the manual's memory limit, and one of them is killed now and then. It needs root, and runs
only with `--only soak`. It fails if a node ends by itself, or if the cluster loses its keys.
"""

import argparse
import itertools
import random
import signal
import time
from collections import deque
from collections.abc import Iterator, Sequence, Sized
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from multiprocessing import Event, Process, Value
from statistics import median

from comparison import data
from comparison.cgroups import capped
from comparison.contenders import Contender
from comparison.launcher import NO_LOG, NODES, follows
from comparison.servers import Group, Server, until
from comparison.session import Session, arguments, positive, start
from comparison.sharded import grow, placed
from comparison.tables import NOTHING, print_head, print_row, print_title, say
from comparison.wire import Client, ReplyError, encode

MB = 2**20

SIZES = (900, 1900, 3900, 7900, 15900)
# The words before and after the key that store one value.
WRITES = (("SET", ()), ("HSET", ("field",)), ("RPUSH", ()))
# The share of the keys that stay in use, and the megabytes between two uses.
USED_SHARE = 0.05
USE_EVERY_MB = 20

RESYNC_VALUE_BYTES = 200
PROBE_SECONDS = 0.005
# Redis finds expired keys by sampling, and takes long for the last ones.
EXPIRED_LEFT_SHARE = 0.025
# Memory counts as returned when this share of it is left.
RETURNED_SHARE = 0.15
RETURN_SECONDS = 60

GROWTH_VALUE_BYTES = 1000
GROWTH_DEPTH = 100


def cache_directives(contender: Contender, *more: str) -> list[str]:
    """The directives that keep a server's keys off its disk."""
    if contender.is_tinykv:
        return ["--appendfsync", "everysec", "--memory-only", "yes", *more]
    return [*NO_LOG, "--repl-diskless-load", "swapdb", *more]


def evicting(contender: Contender, maxmemory_mb: int) -> list[str]:
    """The directives of a cache of this size."""
    return cache_directives(contender, "--maxmemory", f"{maxmemory_mb}mb", "--maxmemory-policy", "allkeys-lru")


def has_keys(server: Server) -> bool:
    """Whether a node or replica has all keys, and has them in memory."""
    if server.contender.is_tinykv:
        return server.info("persistence")["memory_only_keys"] == "memory"
    return server.info("replication")["role"] == "master" or follows(server)


def wait_for_keys(group: Group) -> None:
    """Waits until all servers have their keys."""
    until("all servers have their keys", lambda: all(map(has_keys, group.servers)), pause_seconds=0.05, patience_seconds=600)


def drift(maxmemory_mb: int) -> Iterator[list[bytes]]:
    """Endless pipelines that each write 1 MB. Each type and size in turn fills the whole cache."""
    dice, numbers = random.Random(1), itertools.count()
    # The keys in use, by the megabyte that wrote them. They are given up after one round of all types and sizes.
    used: deque[list[bytes]] = deque(maxlen=len(WRITES) * len(SIZES) * maxmemory_mb)
    for (command, words), size in itertools.cycle(itertools.product(WRITES, SIZES)):
        value = dice.randbytes(size)
        for megabyte in range(1, maxmemory_mb + 1):
            keys = [data.key_name(number) for number in itertools.islice(numbers, MB // size)]
            used.append([key for key in keys if dice.random() < USED_SHARE])
            pipeline = [encode(command, key, *words, value) for key in keys]
            if megabyte % USE_EVERY_MB == 0:
                pipeline += [encode("TOUCH", *some) for some in used if some]
            yield pipeline


def paced(pipelines: Iterator[list[bytes]], per_second: float) -> Iterator[list[bytes]]:
    """The same pipelines, at most this many each second."""
    for pipeline in pipelines:
        due = time.monotonic() + 1 / per_second
        yield pipeline
        time.sleep(max(due - time.monotonic(), 0))


def count_errors(client: Client, pipeline: list[bytes]) -> int:
    """Sends a pipeline, and returns how many of its commands have failed. Redis refuses a few writes even with allkeys-lru."""
    client.send(b"".join(pipeline))
    errors = 0
    for _ in pipeline:
        try:
            client.reply()
        except ReplyError:
            errors += 1
    return errors


def measure_drift(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of the drift."""
    print_title("Drift", f"One node with `maxmemory {given.maxmemory_mb}mb`, written at {given.rate_mb} MB/s at most.")
    print_head("server", *(f"peak after {command}, MB" for command, _ in WRITES), "errors", "CPU, s", "of that, defragmentation")
    for contender in session.contenders:
        say(f"drift: {contender.name}")
        with session.launcher.single(contender, *evicting(contender, given.maxmemory_mb)) as group, group.leader.connect() as client:
            wait_for_keys(group)
            pipelines, peaks, errors = paced(drift(given.maxmemory_mb), given.rate_mb), [], 0
            for _ in WRITES:
                errors += sum(count_errors(client, it) for it in itertools.islice(pipelines, len(SIZES) * given.maxmemory_mb))
                peaks.append(f"{group.leader.peak_bytes() / MB:.0f}")
            defrag_seconds = int(client.info("stats").get("total_active_defrag_time", 0)) / 1000
            print_row(contender.name, *peaks, str(errors), f"{group.cpu_seconds():.1f}", f"{defrag_seconds:.1f}")


@contextmanager
def probing(server: Server, cells: list[str]) -> Iterator[None]:
    """Sends GET and SET in turn from another process meanwhile. Appends their longest wait in milliseconds to `cells`."""
    longest, is_done = Value("d", 0.0), Event()

    def probe() -> None:
        with Client(server.port) as client:
            for command in itertools.cycle([encode("GET", "probe"), encode("SET", "probe", "")]):
                sent = time.perf_counter()
                client.pipeline([command])
                longest.value = max(longest.value, time.perf_counter() - sent)
                if is_done.wait(PROBE_SECONDS):
                    return

    process = Process(target=probe)
    process.start()
    try:
        yield
    finally:
        is_done.set()
        process.join()
    cells.append(f"{1e3 * longest.value:.0f}" if process.exitcode == 0 else "FAILED")


def term(group: Group) -> int:
    """The Raft term of TinyKV's leader, or 0."""
    return int(group.leader.info("raft").get("raft_term", 0))


def resync(group: Group) -> list[str]:
    """Restarts a follower. Returns the seconds until it has its keys, the elections, and the longest wait."""
    follower, term_before, waits = group.servers[-1], term(group), list[str]()
    with probing(group.leader, waits):
        follower.stop()
        # A replica of Redis could otherwise continue from the file of its first synchronization.
        (follower.data / "dump.rdb").unlink(missing_ok=True)
        follower.start()
        wait_for_keys(group)
        seconds = time.monotonic() - follower.started
    if follower.resident_bytes() < int(group.leader.info("memory")["used_memory"]) * 0.9:
        raise RuntimeError("the follower is ready, but does not have the keys in memory")
    group.find_leader()
    return [f"{seconds:.1f}", str(term(group) - term_before), *waits]


def expire_half(group: Group, keys: int) -> list[str]:
    """Lets every second key expire at the same time. Returns the longest wait."""
    waits: list[str] = []
    at = int(time.time()) + 3 + keys // 250_000
    group.leader.load(encode("EXPIREAT", data.key_name(number), at) for number in range(0, keys, 2))
    if time.time() >= at:
        return ["too slow to set the expiries"]
    with probing(group.leader, waits):
        left = keys / 2 * (1 + EXPIRED_LEFT_SHARE)
        until("the keys have expired", lambda: group.leader.key_count() <= left, pause_seconds=0.1, patience_seconds=600)
    return waits


def flush(group: Group) -> list[str]:
    """Flushes all keys. Returns the longest wait, and the seconds until all servers have returned their memory."""
    waits: list[str] = []
    goal, began, returned = RETURNED_SHARE * group.leader.peak_bytes(), time.monotonic(), NOTHING
    with probing(group.leader, waits), suppress(TimeoutError):
        group.leader.call("FLUSHALL", "ASYNC")
        until("the memory is back", lambda: all(it.resident_bytes() < goal for it in group.servers), 0.1, RETURN_SECONDS)
        returned = f"{time.monotonic() - began:.1f}"
    return [*waits, returned]


def measure_resync(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of the resync, the expiry and the flush."""
    print_title("Resync, expiry and flush", f"Three servers with {given.keys:,} values of {RESYNC_VALUE_BYTES} bytes.")
    heads = ("resync, s", "elections", "longest wait, ms", "at the expiry, ms", "at the flush, ms", "memory is back, s")
    print_head("server", *heads)
    value = data.random_text(RESYNC_VALUE_BYTES)
    for contender in session.contenders:
        say(f"resync: {contender.name}")
        with session.launcher.three(contender, cache_directives(contender)) as group:
            wait_for_keys(group)
            group.leader.load(data.numbered("SET", data.KEY, value)(given.keys))
            group.settle()
            cells = resync(group)
            if contender.is_tinykv:
                # The keys of the next steps have then come from a snapshot, or from the disk.
                group.leader.stop(signal.SIGTERM)
                group.leader.start()
                wait_for_keys(group)
                group.find_leader()
            group.settle()
            print_row(contender.name, *cells, *expire_half(group, given.keys), *flush(group))


def is_warm(server: Server, keys: int) -> bool:
    """Whether a node of TinyKV has this many keys in memory."""
    return int(server.info("memory")["keys_in_memory"]) >= keys


def restart(group: Group, keys: int) -> tuple[float, float, list[str]]:
    """Restarts a follower of TinyKV cleanly. Returns the seconds of the stop and of the load, the elections, and the longest wait."""
    follower, term_before, waits = group.servers[-1], term(group), list[str]()
    with probing(group.leader, waits):
        began = time.monotonic()
        follower.stop(signal.SIGTERM)
        follower.start()
        until("the keys are in memory", lambda: is_warm(follower, keys), pause_seconds=0.05, patience_seconds=600)
        seconds = time.monotonic() - follower.started
    group.find_leader()
    return follower.started - began, seconds, [str(term(group) - term_before), *waits]


def measure_restart(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of the clean restart."""
    print_title("Clean restart", f"Three servers with {given.keys:,} values of {RESYNC_VALUE_BYTES} bytes.")
    print_head("server", "stop, s", "start until the keys are in memory, s", "total, s", "elections", "longest wait, ms")
    value = data.random_text(RESYNC_VALUE_BYTES)
    cases = [(it, "memory-only" if it.is_tinykv else "full resync", cache_directives(it)) for it in session.contenders]
    for contender, mode, directives in [*cases, (session.tinykv, "durable", ["--appendfsync", "always"])]:
        say(f"restart: {contender.name}, {mode}")
        with session.launcher.three(contender, directives) as group:
            if mode != "durable":
                wait_for_keys(group)
            group.leader.load(data.numbered("SET", data.KEY, value)(given.keys))
            group.settle()
            if contender.is_tinykv:
                stop, load, rest = restart(group, given.keys)
                cells = [f"{stop:.1f}", f"{load:.1f}", f"{stop + load:.1f}", *rest]
            else:
                seconds, *rest = resync(group)
                cells = [NOTHING, seconds, seconds, *rest]
            print_row(f"{contender.name}, {mode}", *cells)


@contextmanager
def writing(servers: Sequence[Server], rate_mb: int, pipelines: list[tuple[float, int]]) -> Iterator[None]:
    """A client of each server writes new keys meanwhile. Appends the seconds and the errors of each pipeline to `pipelines`."""
    numbers, value, is_done = itertools.count(), data.random_text(GROWTH_VALUE_BYTES), Event()

    def write(server: Server) -> None:
        sets = ([encode("SET", data.key_name(next(numbers)), value) for _ in range(GROWTH_DEPTH)] for _ in iter(is_done.is_set, True))
        with server.connect() as client:
            for pipeline in paced(sets, rate_mb * MB / (len(servers) * GROWTH_DEPTH * GROWTH_VALUE_BYTES)):
                sent = time.perf_counter()
                errors = count_errors(client, pipeline)
                pipelines.append((time.perf_counter() - sent, errors))

    with ThreadPoolExecutor(len(servers)) as pool:
        results = pool.map(write, servers)
        try:
            yield
        finally:
            is_done.set()
        # Raises the error of a broken connection.
        list(results)


def wait_for_more(pipelines: Sized, count: int) -> None:
    """Waits until this many further pipelines are answered."""
    goal = len(pipelines) + count
    until("the cache is full", lambda: len(pipelines) >= goal, pause_seconds=0.1, patience_seconds=600)


def measure_growth(session: Session, given: argparse.Namespace) -> None:
    """Prints the table of the growth."""
    print_title("Growth", f"Each node has `maxmemory {given.maxmemory_mb}mb`. Clients write {given.rate_mb} MB/s at most.")
    print_head("nodes", "seconds to grow", "keys when full", "errors", "longest wait, ms", "peak of a node, MB")
    directives, pipelines = evicting(session.tinykv, given.maxmemory_mb), list[tuple[float, int]]()
    with placed(session, NODES, directives) as group, writing(group.servers[:], given.rate_mb, pipelines):
        for more in (0, NODES):
            began = time.monotonic()
            grow(session, group, more, directives)
            seconds = f"{time.monotonic() - began:.0f}" if more else NOTHING
            # Enough to replace all keys.
            wait_for_more(pipelines, len(group.servers) * given.maxmemory_mb * MB // (NODES * GROWTH_DEPTH * GROWTH_VALUE_BYTES))
            waits, errors = zip(*pipelines, strict=True)
            pipelines.clear()
            peak_mb = max(server.peak_bytes() for server in group.servers) / MB
            figures = (f"{group.leader.key_count():,}", str(sum(errors)), f"{1e3 * max(waits):.0f}", f"{peak_mb:.0f}")
            print_row(str(len(group.servers)), seconds, *figures)


def send_to_any(servers: Sequence[Server], pipeline: list[bytes], clients: dict[int, Client]) -> bool:
    """Sends a pipeline to a random node. Returns whether all its commands have succeeded."""
    server = random.choice(servers)
    try:
        if server.port not in clients:
            clients[server.port] = server.connect()
        return count_errors(clients[server.port], pipeline) == 0
    except OSError:
        clients.pop(server.port, None)
        return False


def soak(session: Session, given: argparse.Namespace) -> None:
    """Prints a row for each period between two kills."""
    cap_mb = given.cap_mb or given.maxmemory_mb * 5 // 4 + 200
    print_title("Soak", f"Three nodes with `maxmemory {given.maxmemory_mb}mb` in cgroups of {cap_mb} MB, written at {given.rate_mb} MB/s.")
    print_head("minute", "median resident, MB", "peak, MB", "least used_memory, MB", "written, MB", "failed pipelines", "killed")
    directives = evicting(session.tinykv, given.maxmemory_mb)
    with capped(session.tinykv, cap_mb) as tinykv, session.launcher.three(tinykv, directives) as group:
        pipelines, clients = paced(drift(given.maxmemory_mb), given.rate_mb), dict[int, Client]()
        began = time.monotonic()
        for period in range(1, round(given.minutes / given.kill_minutes) + 1):
            resident, outcomes = list[int](), list[bool]()
            while time.monotonic() < began + 60 * given.kill_minutes * period:
                outcomes.append(send_to_any(group.servers, next(pipelines), clients))
                for server in group.servers:
                    server.check()
                    resident.append(server.resident_bytes())
            wait_for_keys(group)
            if group.leader.info("persistence")["memory_only_resets"] != "0":
                raise RuntimeError("the cluster has lost its keys")
            group.find_leader()
            victim = group.servers[period % 2]
            used = min(int(server.info("memory")["used_memory"]) for server in group.servers)
            sizes = (f"{size / MB:.0f}" for size in (median(resident), max(resident), used))
            counts = (str(outcomes.count(outcome)) for outcome in (True, False))
            print_row(f"{period * given.kill_minutes:g}", *sizes, *counts, "leader" if victim is group.leader else "follower")
            victim.stop()
            victim.start()
            clients.pop(victim.port, None)


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__)
    parser.add_argument("--only", choices=["drift", "resync", "restart", "growth", "soak"], help="only this table")
    parser.add_argument("--maxmemory-mb", type=positive, default=300, help="of the drift, the growth and the soak (%(default)s)")
    parser.add_argument("--rate-mb", type=positive, default=50, help="the most that they write per second (%(default)s)")
    parser.add_argument("--keys", type=positive, default=5_000_000, help="of the resync and the restart (%(default)s)")
    parser.add_argument("--minutes", type=float, default=120, help="of the soak (%(default)s)")
    parser.add_argument("--kill-minutes", type=float, default=3, help="between two kills of the soak (%(default)s)")
    parser.add_argument("--cap-mb", type=positive, help="the soak's memory limit for each node (1.25 times maxmemory + 200)")
    given = parser.parse_args()
    with start(given) as session:
        if given.only in (None, "drift"):
            measure_drift(session, given)
        if given.only in (None, "resync"):
            measure_resync(session, given)
        if given.only in (None, "restart"):
            measure_restart(session, given)
        if given.only in (None, "growth"):
            measure_growth(session, given)
        if given.only == "soak":
            soak(session, given)


if __name__ == "__main__":
    main()
