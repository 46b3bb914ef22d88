"""The few figures that README and the chart show. They are chosen by rule, whether they favour TinyKV or not."""

from dataclasses import dataclass
from statistics import median

from ..failover import CUT, KILL
from ..sentinel import DOWN_AFTER_MS
from ..tables import mean_ratio, ratio
from ..turns import DEPTHS
from .blocks import NOT_MEASURED, command_of, depth_of, fastest_rival, product, table
from .samples import Build, Measured, Run

DEPTH_NAMES = ("one by one", f"pipelines of {DEPTHS[1]}")

CHART_LINK = "![TinyKV's speed, lost writes and failover time beside other servers](docs/performance.svg)"


@dataclass(frozen=True)
class Ratio:
    """TinyKV's requests per second over another server's."""

    value: float
    # The command, if the row's label does not name it.
    command: str = ""

    def __str__(self) -> str:
        return f"{self.value:.2f} ({self.command})" if self.command else f"{self.value:.2f}"


@dataclass(frozen=True)
class Speed:
    """One comparison, with a ratio for each of DEPTHS."""

    what: str
    beside: str
    ratios: list[Ratio]


@dataclass(frozen=True)
class Failover:
    """One server's figures, by fault."""

    name: str
    # In all trials together.
    lost: dict[str, int]
    # The median.
    seconds: dict[str, float]


def speeds(run: Run) -> list[Speed]:
    """The comparisons of the parts that were measured."""
    found = []
    if part := run.get("one-node"):
        by_depth = _by_depth(part.ratios("rps"))
        means = [Ratio(mean_ratio(list(ratios.values()))) for ratios in by_depth]
        found.append(Speed(f"one node: mean of {len(by_depth[0])} commands", "Redis", means))
        found.append(Speed("one node: the worst of them", "Redis", _worst(part)))
    if part := run.get("three-nodes"):
        found.append(Speed("three nodes: the worse of SET and GET", "Redis, not waiting for its two replicas", _worst(part)))
    if part := run.get("same-promise"):
        ratios = [Ratio(ratio(rates[part.tinykv], fastest_rival(rates))) for rates in part.figures().values()]
        found.append(Speed("three nodes: SET at the same promise", "Redis, waiting for a replica with WAITAOF", ratios))
    if part := run.get("placed"):
        found.append(Speed("six placed nodes: the worse of SET and GET", "Redis Cluster, not waiting for replicas", _worst(part)))
    if part := run.get("beyond-memory"):
        found.append(Speed("data beyond memory: the worse of SET and GET", "Kvrocks", _worst(part)))
    return found


def _by_depth(ratios: dict[str, float]) -> list[dict[str, float]]:
    """For each of DEPTHS, the ratios by command."""
    return [{command_of(row): value for row, value in ratios.items() if depth_of(row) == depth} for depth in DEPTHS]


def _worst(part: Measured) -> list[Ratio]:
    return [Ratio(*min((value, command) for command, value in ratios.items())) for ratios in _by_depth(part.ratios("rps"))]


def failovers(part: Measured) -> list[Failover]:
    """TinyKV, Redis, Redis with WAITAOF, and then the others."""
    lost, seconds = part.figures("lost"), part.figures("seconds")
    return [
        Failover(
            product(name), {fault: int(sum(lost[fault][name])) for fault in lost}, {fault: median(seconds[fault][name]) for fault in lost}
        )
        for name in lost[CUT]
    ]


def origin(run: Run) -> str:
    """The commit, the servers and the machine."""
    first = next(iter(run.values()))
    rivals = ", ".join(sorted({name for part in run.values() for name in part.rivals}))
    return f"Commit {Build.of(first.version_line)} beside {rivals}; {first.machine.cores} cores of {first.machine.processor}."


def headline(run: Run) -> list[str]:
    """The lines of README's block."""
    if not run:
        return NOT_MEASURED
    rows = [[f"{speed.what}, to {speed.beside}", *map(str, speed.ratios)] for speed in speeds(run)]
    lines = [CHART_LINK, "", *table(["requests per second as a ratio, all with a synced log", *DEPTH_NAMES], rows), ""]
    if part := run.get("failover"):
        ours, redis, waiting, *_ = failovers(part)
        lost = [f"{each.lost[CUT]:,} / {each.lost[KILL]:,}" for each in (ours, redis, waiting)]
        seconds = [f"{each.seconds[CUT]:.2f} / {each.seconds[KILL]:.2f}" for each in (ours, redis)]
        trials = f"{part.plan.rounds} cuts / {part.plan.rounds} kills"
        lines += [
            f"- Acknowledged writes lost in {trials} of the primary: TinyKV {lost[0]}, Redis {lost[1]}, Redis with WAITAOF {lost[2]}.",
            f"- Seconds to fail over after a cut / a kill: TinyKV {seconds[0]}, Redis {seconds[1]} (Sentinel set to {DOWN_AFTER_MS} ms).",
        ]
    return [*lines, f"- {origin(run)}"]


# The parts that measure a cache, each with its directive.
CACHE_PARTS = {"memory-only": "memory-only yes", "cache": "appendfsync everysec"}


def cache_headline(run: Run) -> list[str]:
    """The lines of README's block on a cache."""

    def cell(ratios: dict[str, float]) -> str:
        worst = max(ratios, key=ratios.__getitem__)
        return f"{mean_ratio(list(ratios.values())):.1f}; at worst {ratios[worst]:.1f} ({worst})"

    rows = [
        [
            f"three nodes with `{directive}`: mean of {len(part.samples)} workloads",
            cell(part.ratios("cpu_us")),
            cell(part.ratios("peak_mb")),
        ]
        for name, directive in CACHE_PARTS.items()
        if (part := run.get(name))
    ]
    what = "[a cache's cost](docs/feature-performance.md#a-cache), as a ratio to Redis with two replicas and no persistence"
    return table([what, "CPU time", "peak of memory"], rows) if rows else NOT_MEASURED
