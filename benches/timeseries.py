#!/usr/bin/env python3
"""Time series: the bytes of a sample, TS.ADD beside XADD, and a node that holds more samples than its memory.

Only TinyKV is measured: the packages of Redis and Valkey have no modules.
"""

import random
import signal
import time
from collections.abc import Iterator
from statistics import median

from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group, disk_bytes
from comparison.session import arguments, start
from comparison.tables import print_head, print_row, print_title, ratio, ratios_by_round, with_spread
from comparison.turns import rotations
from comparison.wire import Word, encode

KEYS = 10_000
REQUESTS = 200_000
DEPTH = 16

SERIES = 1_000
SAMPLES = 200_000
QUERIES = 1_000
MAXMEMORY = "128mb"

START_MS = 1_700_000_000_000
STEP_MS = 10_000
DAY_SAMPLES = 8_640


def print_writes(group: Group, rounds: int, requests: int, keys: int) -> None:
    """Both commands take the server's time. Their checkpoints count."""
    options = ("DUPLICATE_POLICY", "LAST", "LABELS", "metric", "temperature", "sensor")
    group.leader.load(encode("TS.CREATE", f"series:{number:012}", *options, number) for number in range(keys))
    commands = (("TS.ADD", f"series:{NUMBER}", "*", f"1{NUMBER}"), ("XADD", f"stream:{NUMBER}", "*", "value", f"1{NUMBER}"))
    costs: list[list[float]] = [[], []]
    for order in rotations(list(zip(commands, costs, strict=True)), rounds):
        for sends, samples in order:
            samples.append(Benchmark(sends, DEPTH, requests, keys).run_to_rest(group).cpu_us * 1000)
    print_title("Adding samples", f"-P {DEPTH}, {keys:,} series with two labels, and as many streams.")
    print_head("", "TS.ADD", "XADD", "ratio")
    print_row("CPU per command, ns", *(f"{median(each):.0f}" for each in costs), with_spread(ratio(*costs), ratios_by_round(*costs)))


def temperatures(key: str, samples: int) -> Iterator[bytes]:
    """Commands that add a value every ten seconds. It rises by a tenth, falls by one, or stays."""
    draws, tenths = random.Random(1), 213
    yield encode("TS.CREATE", key)
    for first in range(0, samples, 100):
        words: list[Word] = []
        for nth in range(first, min(first + 100, samples)):
            tenths += draws.randint(-1, 1)
            words += [key, START_MS + nth * STEP_MS, tenths / 10]
        yield encode("TS.MADD", *words)


def average_days(group: Group, series: int, samples: int, queries: int) -> float:
    """The CPU seconds for the average of a random day of a random series."""
    draws, day_ms, before = random.Random(2), DAY_SAMPLES * STEP_MS, group.cpu_seconds()
    with group.leader.connect() as client:
        for _ in range(queries):
            key, first = f"series:{draws.randrange(series)}", START_MS + draws.randrange(samples - DAY_SAMPLES) * STEP_MS
            match client.call("TS.RANGE", key, first, first + day_ms - 1, "ALIGN", "start", "AGGREGATION", "avg,count", day_ms):
                case [[_, _, bytes(count)]] if int(count) == DAY_SAMPLES:
                    pass
                case reply:
                    raise RuntimeError(f"{key} lacks samples: {reply!r}")
    return (group.cpu_seconds() - before) / queries


def print_capacity(group: Group, series: int, samples: int, queries: int) -> None:
    """Builds one series and copies it. The queries follow a restart, so the series come from the disk."""
    server, began, total = group.leader, time.monotonic(), series * samples
    print_title("More samples than memory", f"{total:,} samples in {series:,} series, with maxmemory {MAXMEMORY}.")
    print_head("", "TinyKV")
    server.load(temperatures("series:0", samples))
    with server.connect() as client:
        print_row("bytes per sample in memory", f"{client.integer('MEMORY', 'USAGE', 'series:0') / samples:.2f}")
        for number in range(1, series):
            client.call("COPY", "series:0", f"series:{number}")
    group.settle()
    print_row("seconds to load", f"{time.monotonic() - began:.0f}")
    peak_bytes = server.peak_bytes()
    server.stop(signal.SIGTERM)
    print_row("bytes per sample on disk, with the log", f"{disk_bytes(server.directory) / total:.2f}")
    server.start()
    server.wait_until_ready()
    group.settle()
    print_row(f"CPU for the average of {DAY_SAMPLES:,}, ms", f"{average_days(group, series, samples, queries) * 1000:.2f}")
    print_row("most resident memory, MB", f"{max(peak_bytes, server.peak_bytes()) >> 20}")


def main() -> None:
    """Prints both tables."""
    parser = arguments(__doc__, rounds=5, against=False)
    parser.add_argument("--smoke", action="store_true", help="shows that it works; the figures mean nothing")
    given = parser.parse_args()
    rounds, divisor = (1, 100) if given.smoke else (given.rounds, 1)
    with start(given, given.smoke) as session:
        with session.launcher.single(session.tinykv) as group:
            print_writes(group, rounds, REQUESTS // divisor, KEYS // divisor)
        with session.launcher.single(session.tinykv, "--maxmemory", MAXMEMORY) as group:
            print_capacity(group, SERIES // divisor, max(SAMPLES // divisor, 2 * DAY_SAMPLES), QUERIES // divisor)


if __name__ == "__main__":
    main()
