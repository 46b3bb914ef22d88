"""The parts of compare.py that measure one node with redis-benchmark. Each prints its tables and returns its samples."""

from functools import lru_cache
from operator import attrgetter

from .cases import LARGE, ONE_NODE_ROWS, PIPELINED_TIMES, Row, matches, select
from .contenders import Contender
from .data import VALUE_BYTES
from .plan import Plan
from .redis_benchmark import CLIENTS, Benchmark, Sample
from .servers import Group
from .session import Session
from .tables import (
    Figures,
    mean_ratio,
    print_comparison,
    print_head,
    print_row,
    print_title,
    ratio,
    ratio_heads,
    ratios_by_round,
    with_spread,
)
from .turns import DEPTHS, Results, by_turns, figures

# Large collections are measured with pipelines, so that fsyncs and thread switches do not hide the cost of a command.
LARGE_DEPTH = 16


def describe_load(plan: Plan) -> str:
    """A sentence about the load of a table."""
    data = "one key, values of 3 bytes" if plan.literal else f"{plan.keys:,} keys, values of {VALUE_BYTES} bytes"
    return (
        f"redis-benchmark, {CLIENTS} clients, {data}. {plan.requests:,} requests at -P 1 and {PIPELINED_TIMES} times as many at -P 16; "
        f"fewer for ranges and MSET. Rounds: {plan.rounds}."
    )


def measure_row(group: Group, row: Row, plan: Plan) -> Sample:
    """Loads the data of a row, waits for rest, and runs the row."""
    group.leader.load(row.data(plan.requests, plan.keys))
    group.settle()
    return row.benchmark(plan.requests, plan.random_keys).run_to_rest(group)


def print_samples(results: Results[Sample]) -> None:
    """Prints a table for each figure of the samples."""
    print_comparison("requests per second", figures(results, lambda sample: sample.rps))
    print_comparison("p50, ms", figures(results, lambda sample: sample.p50_ms), ".3f")
    print_comparison("p99, ms", figures(results, lambda sample: sample.p99_ms), ".3f")
    print_comparison("CPU per request, µs", figures(results, lambda sample: sample.cpu_us), ".2f")


def _print_means(session: Session, groups: dict[str, Results[Sample]]) -> None:
    """Prints the geometric means of the ratios in each group of rows."""
    groups = {name: results for name, results in groups.items() if results}
    if not groups:
        return
    print_head("geometric mean", "rows", *ratio_heads(contender.name for contender in session.contenders))
    for what, field in (("requests per second", "rps"), ("p99", "p99_ms"), ("CPU per request", "cpu_us")):
        for name, results in groups.items():
            rows = list(figures(results, attrgetter(field)).values())
            print_row(f"{what}, {name}", str(len(rows)), *(_mean(rows, session.tinykv.name, rival.name) for rival in session.rivals))


def _mean(rows: list[Figures], ours: str, rival: str) -> str:
    """The geometric mean of the rows' ratios, and the least and the greatest mean of a single round."""
    by_round = zip(*(ratios_by_round(row[ours], row[rival]) for row in rows), strict=True)
    return with_spread(mean_ratio([ratio(row[ours], row[rival]) for row in rows]), [mean_ratio(each) for each in by_round])


def single(session: Session, plan: Plan) -> Results[Sample]:
    """One node, with a new server for each sample."""

    def measure(contender: Contender, row: Row) -> dict[str, Sample]:
        with session.launcher.single(contender, "--appendfsync", row.fsync) as group:
            return {"": measure_row(group, row, plan)}

    rows = select(plan.rows, ONE_NODE_ROWS)
    results = by_turns(session.contenders, rows, plan.rounds, measure)
    print_title("One node", describe_load(plan))
    print_samples(results)
    counted = {name: samples for name, samples in results.items() if rows[name].is_in_mean}
    groups = {f"-P {depth}": {name: counted[name] for name in counted if rows[name].depth == depth} for depth in DEPTHS}
    _print_means(session, groups | {"both depths": counted})
    return results


def large(session: Session, plan: Plan) -> Results[Sample]:
    """One large collection of each type. All rows of a type share a server."""
    middle = plan.large_elements // 2
    selected = {kind: [case for case in cases if matches(plan.rows, f"{kind}/{case.name.lower()}")] for kind, (_, cases) in LARGE.items()}

    # Encoding takes longer than loading, so the contenders share the commands.
    @lru_cache(maxsize=1)
    def commands(kind: str) -> list[bytes]:
        load, _ = LARGE[kind]
        return list(load(plan.large_elements))

    def measure(contender: Contender, kind: str) -> dict[str, Sample]:
        samples = {}
        with session.launcher.single(contender) as group:
            group.leader.load(commands(kind))
            group.settle()
            for case in selected[kind]:
                words = [word.format(middle=middle, middle_end=middle + 99) for word in case.sends]
                benchmark = Benchmark(words, LARGE_DEPTH, max(int(plan.requests * case.share), CLIENTS), plan.large_elements)
                samples[f"/{case.name.lower()}"] = benchmark.run_to_rest(group)
        return samples

    results = by_turns(session.contenders, {kind: kind for kind in LARGE if selected[kind]}, plan.rounds, measure)
    print_title("Large collections", f"{plan.large_elements:,} elements, -P {LARGE_DEPTH}, `appendfsync always`. Rounds: {plan.rounds}.")
    print_samples(results)
    _print_means(session, {"all rows": results})
    return results
