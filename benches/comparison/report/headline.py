"""The few figures that README and the chart show. They are chosen by rule, whether they favour TinyKV or not."""

from dataclasses import dataclass
from statistics import median

from ..beyond_memory import VALUE_BYTES as LARGE_VALUE_BYTES
from ..data import VALUE_BYTES
from ..failover import CUT, KILL
from ..redis_benchmark import CLIENTS
from ..sentinel import DOWN_AFTER_MS
from ..tables import NOTHING, divide, mean_ratio
from ..turns import DEPTHS
from .blocks import command_of, depth_of, fastest_rival, hardware, product, table
from .samples import Build, Measured, Run

CHART_LINK = "![Throughput, lost writes and failover time of TinyKV compared with other servers](docs/performance.svg)"

INTRODUCTION = [
    "Every server fsyncs each write before it replies. A ratio is TinyKV's result divided by the result of the other server, the baseline.",
    "Higher is better for throughput, and lower is better for latency. A pipeline depth of 1 means no pipelining.",
    'The "worst" or "worse" command is the command with the lowest throughput ratio.',
]

# The parts that the headline and the chart show.
HEADLINE_PARTS = ("one-node", "three-nodes", "same-promise", "placed", "beyond-memory", "failover")

HEAD = ["Comparison", "Command", "Pipeline depth", "TinyKV (requests/s)", "Baseline (requests/s)", "Throughput ratio", "p99 latency ratio"]

# TinyKV's median, and the baseline's.
Medians = tuple[float, float]


@dataclass(frozen=True)
class Result:
    """TinyKV and a baseline at one pipeline depth. A mean of several commands has only ratios."""

    throughput_ratio: float
    rps: Medians | None = None
    p99_ratio: float | None = None
    p99_ms: Medians | None = None
    # The command, if the row's label does not name it.
    command: str = ""

    def __str__(self) -> str:
        return f"{self.throughput_ratio:.2f} ({self.command})" if self.command else f"{self.throughput_ratio:.2f}"

    def cells(self) -> list[str]:
        """The columns of HEAD from TinyKV's throughput on."""
        rps = [f"{each:,.0f}" for each in self.rps] if self.rps else [NOTHING, NOTHING]
        p99 = "not measured" if self.p99_ratio is None else f"{self.p99_ratio:.2f}"
        if self.p99_ms:
            p99 += f" ({self.p99_ms[0]:.2f} ms vs {self.p99_ms[1]:.2f} ms)"
        return [*rps, f"{self.throughput_ratio:.2f}", p99]


@dataclass(frozen=True)
class Speed:
    """One comparison, with a result for each of DEPTHS."""

    setup: str
    baseline: str
    commands: str
    results: list[Result]


@dataclass(frozen=True)
class Failover:
    """One server's figures, by fault."""

    name: str
    # In all trials together.
    lost: dict[str, int]
    # The median.
    seconds: dict[str, float]


def speeds(run: Run) -> list[Speed]:
    """The comparisons of throughput."""
    one, waiting, worse = run["one-node"], run["same-promise"], "worse of SET and GET"
    count = len(one.ratios("rps")) // len(DEPTHS)
    pairs = [(median(rates[waiting.tinykv]), median(fastest_rival(rates))) for rates in waiting.figures().values()]
    return [
        Speed("1 node", "Redis", f"mean of {count} commands", [_mean(one, depth) for depth in DEPTHS]),
        Speed("1 node", "Redis", f"worst of {count} commands", _worst(one)),
        Speed("3 nodes", "Redis with 2 asynchronous replicas", worse, _worst(run["three-nodes"])),
        Speed("3 nodes", "Redis waiting for a replica's fsync (WAITAOF)", "SET", [Result(divide(*rps), rps) for rps in pairs]),
        Speed("6 nodes, 3 replicas per shard", "Redis Cluster with asynchronous replicas", worse, _worst(run["placed"])),
        Speed("1 node, data larger than memory", "Kvrocks", worse, _worst(run["beyond-memory"])),
    ]


def _ratios_at(part: Measured, field: str, depth: int) -> dict[str, float]:
    return {row: value for row, value in part.ratios(field).items() if depth_of(row) == depth}


def _mean(part: Measured, depth: int) -> Result:
    throughput, p99 = (mean_ratio(list(_ratios_at(part, field, depth).values())) for field in ("rps", "p99_ms"))
    return Result(throughput, p99_ratio=p99)


def _worst(part: Measured) -> list[Result]:
    """For each of DEPTHS, the command with the lowest throughput ratio."""
    results = []
    for depth in DEPTHS:
        throughput, row = min((value, name) for name, value in _ratios_at(part, "rps", depth).items())
        rps, p99_ms = _medians(part, "rps", row), _medians(part, "p99_ms", row)
        results.append(Result(throughput, rps, divide(*p99_ms), p99_ms, command_of(row)))
    return results


def _medians(part: Measured, field: str, row: str) -> Medians:
    figures = part.figures(field)[row]
    return median(figures[part.tinykv]), median(figures[part.rivals[0]])


def failovers(part: Measured) -> list[Failover]:
    """TinyKV, Redis, Redis with WAITAOF, and then the others."""
    lost, seconds = part.figures("lost"), part.figures("seconds")
    return [
        Failover(
            product(name), {fault: int(sum(lost[fault][name])) for fault in lost}, {fault: median(seconds[fault][name]) for fault in lost}
        )
        for name in lost[CUT]
    ]


def origin(run: Run) -> list[str]:
    """A sentence on the machine, and one on the versions of the servers."""
    first = next(iter(run.values()))
    rivals = ", ".join(sorted({name for part in run.values() for name in part.rivals}))
    return [
        f"Hardware: {hardware(first)}, shared by all servers and the load generator.",
        f"Versions: TinyKV commit {Build.of(first.version_line)}, {rivals}.",
    ]


def headline(run: Run) -> list[str]:
    """The lines of README's block."""
    rows = []
    for speed in speeds(run):
        for depth, result in zip(DEPTHS, speed.results, strict=True):
            command = f"{result.command} ({speed.commands})" if result.command else speed.commands
            rows.append([f"{speed.setup} vs {speed.baseline}", command, str(depth), *result.cells()])
    lines = [CHART_LINK, "", *INTRODUCTION, "", *table(HEAD, rows, text_columns=2), ""]
    lines += [
        f"- Workload: {CLIENTS} clients, values of {VALUE_BYTES} bytes ({LARGE_VALUE_BYTES:,} bytes for data larger than memory).",
        "  The WAITAOF rows use a slower load generator, so do not compare their requests/s with other rows.",
        *(f"- {sentence}" for sentence in origin(run)),
    ]
    return [*lines, "", *_failover_table(run["failover"])]


def _failover_table(part: Measured) -> list[str]:
    ours, redis, waiting, *_ = failovers(part)
    faults = {CUT: "network partitions", KILL: "kills"}
    rows = [
        [server.name, *(f"{server.lost[fault]:,}" for fault in faults), *(f"{server.seconds[fault]:.2f}" for fault in faults)]
        for server in (ours, redis, waiting)
    ]
    lost = [f"Acknowledged writes lost in {part.plan.rounds} {name}" for name in faults.values()]
    return [
        "In the failover test, the primary of 3 servers is partitioned from the other two, or killed, while clients write.",
        f"Redis uses Sentinel with a timeout of {DOWN_AFTER_MS} ms.",
        "",
        *table(["Server", *lost, "Failover time after a partition (s)", "Failover time after a kill (s)"], rows),
    ]


# The parts that measure a cache, each with its directive.
CACHE_PARTS = {"memory-only": "memory-only yes", "cache": "appendfsync everysec"}


def cache_headline(run: Run) -> list[str]:
    """The lines of README's block on a cache."""

    def cells(ratios: dict[str, float]) -> list[str]:
        worst = max(ratios, key=ratios.__getitem__)
        return [f"{mean_ratio(list(ratios.values())):.1f}", f"{ratios[worst]:.1f} ({worst})"]

    parts = {directive: run[name] for name, directive in CACHE_PARTS.items()}
    rows = [
        [f"`{directive}`", hardware(part), *cells(part.ratios("cpu_us")), *cells(part.ratios("peak_mb"))]
        for directive, part in parts.items()
    ]
    head = [f"{what} ratio, {which}" for what in ("CPU time", "Peak memory") for which in ("mean", "worst workload")]
    workloads = f"[{len(next(iter(parts.values())).samples)} cache workloads](docs/feature-performance.md#cache-workloads)"
    return [
        "The table compares 3 TinyKV nodes with a Redis primary that has 2 replicas and no persistence, in",
        f"{workloads}. A ratio is TinyKV's usage divided by Redis's, so lower is better.",
        "",
        *table(["TinyKV setting", "Hardware", *head], rows, text_columns=2),
    ]
