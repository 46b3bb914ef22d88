"""The generated blocks of individual features. Each function returns the lines of one."""

import math
import re
from statistics import median

from ..backlog import BATCH_MB, MOST_MINUTES
from ..cross_region import ALONE, BESIDE_THE_QUEUE, NOT_SHARDED, SHARDED
from ..follower_reads import AT_A_FOLLOWER, AT_THE_LEADER, BESIDE_WRITERS, FORWARDED
from ..read_leases import PLACES, WAYS
from ..tables import NOTHING, mean_ratio, ratio
from ..zones import COMMANDS_PER_SECOND, IDLE, ROUND_TRIP_SECONDS
from .blocks import MEAN_LABEL, pipelining, product, ratio_with_spread, table
from .samples import Measured

# Labels for the rows of follower reads whose keys in the samples name no command.
ONE_CLIENT_LABELS = {"one client": "GET, 1 client", BESIDE_WRITERS: "GET, 1 client, with concurrent writes"}


def _label(row: str) -> str:
    """A row such as "GET -P 16" in words."""
    return re.sub(r" -P (\d+)", lambda depth: f", {pipelining(int(depth[1]))}", row).replace("one client", "1 client")


def cache(part: Measured) -> list[str]:
    """A line for each workload."""
    cpu, disk, peak = (part.figures(field) for field in ("cpu_us", "disk_bytes", "peak_mb"))
    peaks, p99, rival = part.ratios("peak_mb"), part.ratios("p99_ms"), part.rivals[0]
    rows = []
    for row, times in cpu.items():
        cells = [f"{median(times[part.tinykv]):.1f}", ratio_with_spread(times[part.tinykv], times[rival]), f"{p99[row]:.1f}"]
        rows.append([row, *cells, *(f"{median(each[row][part.tinykv]):,.0f}" for each in (disk, peak)), f"{peaks[row]:.1f}"])
    means = [f"**{mean_ratio(list(ratios.values())):.2f}**" for ratios in (part.ratios("cpu_us"), p99, peaks)]
    rows.append([MEAN_LABEL, "", *means[:2], "", "", means[2]])
    head = [
        "Workload",
        "CPU time per operation (µs)",
        f"CPU time vs {product(rival)}",
        f"p99 latency vs {product(rival)}",
        "Disk writes per operation and node (bytes)",
        "Peak memory (MB)",
        f"Peak memory vs {product(rival)}",
    ]
    return table(head, rows)


def follower_reads(part: Measured) -> list[str]:
    """A line for each load, with forwarded reads beside those on the follower."""
    cpu, p50, p99 = (part.figures(field) for field in ("cpu_us", "p50_ms", "p99_ms"))
    ways, rows = {FORWARDED: "forwarded read", AT_A_FOLLOWER: "follower read"}, []
    for row in cpu:
        label = ONE_CLIENT_LABELS.get(row) or _label(row)
        shares = [NOTHING if row == BESIDE_WRITERS else f"{ratio(cpu[row][way], cpu[row][AT_THE_LEADER]):.2f}" for way in ways]
        rows.append([label, *shares, *(f"{median(p50[row][way]):.2f} / {median(p99[row][way]):.2f}" for way in ways)])
    head = [f"{what}, {way}" for what in ("Leader CPU ratio", "p50 / p99 latency (ms)") for way in ways.values()]
    return table(["Workload", *head], rows)


def read_leases(part: Measured) -> list[str]:
    """A line for each load: the throughput without leases, divided by that with leases."""
    rates, (with_leases, without) = part.figures("rps"), WAYS
    ratios = {row: f"{ratio(each[without], each[with_leases]):.2f}" for row, each in rates.items()}
    loads = dict.fromkeys(row.rpartition(", ")[0] for row in rates)
    head = ["Workload", *(f"Throughput ratio, clients connected to {place}" for place in ("the leader", "a follower"))]
    return table(head, [[_label(load), *(ratios[f"{load}, {place}"] for place in PLACES)] for load in loads])


def cross_region(part: Measured) -> list[str]:
    """A line for each load, and the effect on other keys."""
    rows = [[row, f"{median(it[SHARDED]):,.0f}", ratio_with_spread(it[SHARDED], it[NOT_SHARDED])] for row, it in part.figures().items()]
    gets, sets = (ratio(rates[BESIDE_THE_QUEUE], rates[ALONE]) for rates in part.samples["others"].values())
    note = (
        f"While the job queue runs, `GET` commands on other keys reach {gets:.2f} times their normal throughput, and `SET` commands reach"
    )
    return [*table(["Workload", "Throughput (scripts/s)", "Throughput vs no sharding"], rows), "", note, f"{sets:.2f} times."]


def _vector_rates(part: Measured) -> list[str]:
    rows = []
    for row, rates in part.figures().items():
        ours, theirs = rates[part.tinykv], rates.get(part.rivals[0])
        if any(map(math.isnan, ours)):
            rows.append([row, "TinyKV does not reach this recall", NOTHING])
            continue
        if theirs is None:
            compared = "not measured"
        else:
            compared = "Redis does not reach this recall" if any(map(math.isnan, theirs)) else ratio_with_spread(ours, theirs)
        rows.append([row, f"{median(ours):,.0f}", compared])
    return table(["Operation", "TinyKV (operations per CPU second)", "Throughput vs Redis vector sets"], rows)


def vector_search(part: Measured) -> list[str]:
    """A line for each operation, and the time to recover."""
    serves, complete = map(median, zip(*part.samples["restart_seconds"], strict=True))
    restart = (
        f"When a killed node restarts, it serves searches after {serves:.1f} s, and its HNSW graph is complete after {complete:.1f} s."
    )
    return [*_vector_rates(part), "", f"The index has {part.plan.vectors:,} vectors.", restart]


def vector_sets(part: Measured) -> list[str]:
    """A line for each operation."""
    return [*_vector_rates(part), "", f"The set has {part.plan.vectors:,} vectors."]


def maxdisk(part: Measured) -> list[str]:
    """A line for each setup."""
    rows = [
        [row, f"{it['percent']:.1f} %", f"{it['rival_percent']:.1f} %", f"{it['peak_memory_mb']:,.0f} MB", f"{it['peak_files_mb']:,.0f} MB"]
        for row, it in part.samples.items()
    ]
    head = ["Cluster and eviction policy", "TinyKV hit rate", "Redis hit rate", "TinyKV peak memory", "TinyKV peak size of data files"]
    note = (
        f"Each row is one run of {part.plan.maxdisk_requests:,} reads, during which the leader is killed {part.plan.maxdisk_kills} times."
    )
    return [*table(head, rows), "", note]


def backlog(part: Measured) -> list[str]:
    """A line for each queue."""
    costs = ["CPU time per job, with backlog (µs)", "CPU time per job, no backlog (µs)", "CPU time vs no backlog"]
    head, rows = ["Queue", "Job size (KB)", *costs, "Peak memory (MB)", "Longest pause between jobs (s)"], []
    for name, it in part.samples.items():
        if it is None:
            rows.append([f"{name} (not verified: abandoned after {MOST_MINUTES} minutes)", *[NOTHING] * (len(head) - 1)])
            continue
        cpu, base = it["cpu_us"], it["cpu_without_backlog_us"]
        cells = [f"{cpu:,.0f}", f"{base:,.0f}", f"{cpu / base:.2f}", f"{it['peak_mb']:.0f}", f"{it['longest_pause_seconds']:.2f}"]
        rows.append([name, str(it["job_bytes"] >> 10), *cells])
    note = f"Each queue drains one backlog of {part.plan.backlog_mb:,} MB. Each round without a backlog drains up to {BATCH_MB} MB."
    return [*table(head, rows), "", note]


def round_trips(part: Measured) -> list[str]:
    """A line for each request."""
    rows = [[row, *(f"{it:.1f}" for it in places)] for row, places in part.samples["round_trips"].items()]
    note = f"Each value is the median latency on an emulated network, divided by its round trip of {ROUND_TRIP_SECONDS * 1000:.0f} ms."
    return [*table(["Request", "At the leader", "At a follower"], rows), "", note]


def traffic(part: Measured) -> list[str]:
    """A line for each command, and one for an idle cluster."""
    sent = part.samples["traffic"]
    rows = [[row, f"{round(it, -1):,.0f}"] for row, it in sent.items()]
    monthly = f"An idle cluster sends {sent[IDLE] * 30 * 86_400 / 1e9:.0f} GB in 30 days."
    note = f"The commands are sent at {COMMANDS_PER_SECOND} per second. The bytes include the headers of TCP and IP."
    return [*table(["For", "Bytes between zones"], rows), "", monthly, note]
