"""The few figures that README and the chart show. They are chosen by rule, whether they favour TinyKV or not."""

from dataclasses import dataclass
from statistics import median

from ..failover import CUT, KILL
from ..sentinel import DOWN_AFTER_MS
from ..tables import NOTHING, divide, mean_ratio
from ..turns import DEPTHS
from .blocks import command_of, depth_of, fastest_rival, hardware, product, table
from .samples import Build, Measured, Run

# The parts that README's table shows, and those that the chart shows.
HEADLINE_PARTS = ("latency", "failover")
CHART_PARTS = ("one-node", "three-nodes", "same-promise", "placed", "beyond-memory", "failover")

HEAD = [
    "Three servers",
    "SET p50 (ms)",
    "SET p99 (ms)",
    "Failover after a kill (s)",
    "Failover after a partition (s)",
    "Acknowledged writes lost in the partitions",
]


@dataclass(frozen=True)
class Result:
    """TinyKV and a baseline at one pipeline depth."""

    throughput_ratio: float
    # The command, if the row's label does not name it.
    command: str = ""

    def __str__(self) -> str:
        return f"{self.throughput_ratio:.2f} ({self.command})" if self.command else f"{self.throughput_ratio:.2f}"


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
        Speed("3 nodes", "Redis waiting for a replica's fsync (WAITAOF)", "SET", [Result(divide(*rps)) for rps in pairs]),
        Speed("6 nodes, 3 replicas per shard", "Redis Cluster with asynchronous replicas", worse, _worst(run["placed"])),
        Speed("1 node, data larger than memory", "Kvrocks", worse, _worst(run["beyond-memory"])),
    ]


def _ratios_at(part: Measured, depth: int) -> dict[str, float]:
    return {row: value for row, value in part.ratios("rps").items() if depth_of(row) == depth}


def _mean(part: Measured, depth: int) -> Result:
    return Result(mean_ratio(list(_ratios_at(part, depth).values())))


def _worst(part: Measured) -> list[Result]:
    """For each of DEPTHS, the command with the lowest throughput ratio."""
    lowest = (min((value, row) for row, value in _ratios_at(part, depth).items()) for depth in DEPTHS)
    return [Result(throughput, command_of(row)) for throughput, row in lowest]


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
    """The lines of README's block: the latency at the lowest rate, and the failover of the same setups."""
    latency, failover = run["latency"], run["failover"]
    rate = min(latency.figures("set_p50_ms"), key=int)
    columns = [
        {product(name): median(values) for name, values in latency.figures(field)[rate].items()} for field in ("set_p50_ms", "set_p99_ms")
    ]
    ours, rival, waiting, *_ = failovers(failover)

    def row(label: str, name_in_latency: str, server: Failover | None) -> list[str]:
        cells = [label, *(f"{column[name_in_latency]:.1f}" for column in columns)]
        if server is None:
            return [*cells, NOTHING, NOTHING, NOTHING]
        return [*cells, f"{server.seconds[KILL]:.2f}", f"{server.seconds[CUT]:.2f}", f"{server.lost[CUT]:,}"]

    rows = [
        row(ours.name, ours.name, ours),
        row(f"{rival.name}, waiting for a replica's fsync (`WAITAOF`)", f"{rival.name}, `always`, WAITAOF", waiting),
        row(f"{rival.name}, `appendfsync always`", f"{rival.name}, `always`", rival),
        row(f"{rival.name}, `appendfsync everysec`", f"{rival.name}, `everysec`", None),
    ]
    trials = failover.plan.rounds
    return [
        *table(HEAD, rows),
        "",
        f"- Latency: {int(rate):,} requests/s across **emulated** zones, which are a round trip of"
        f" {latency.samples['round_trip_ms']:.1f} ms apart, on emulated cloud volumes.",
        f"- Failover: {trials} kills and {trials} network partitions of the primary while clients write."
        f" {rival.name} uses Sentinel with a timeout of {DOWN_AFTER_MS} ms.",
        *(f"- {sentence}" for sentence in origin({"latency": latency})),
    ]
