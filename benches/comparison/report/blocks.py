"""The generated blocks of the pages on performance. Each function returns the lines of one."""

from collections.abc import Callable, Iterable, Sequence
from statistics import median

from ..beyond_memory import VALUE_BYTES as LARGE_VALUE_BYTES
from ..data import VALUE_BYTES
from ..failover import CUT, KILL
from ..follower_reads import AT_A_FOLLOWER, AT_THE_LEADER, BESIDE_WRITERS, FORWARDED
from ..memory import AT_THE_PEAK, ITEMS
from ..redis_benchmark import CLIENTS
from ..sentinel import DOWN_AFTER_MS
from ..tables import Figures, mean_ratio, ratio, ratios_by_round, with_spread
from ..turns import DEPTHS
from ..writers import WRITERS
from .samples import Build, Measured, Run

NOT_MEASURED = ["Not measured yet. `benches/report.py` writes the figures here."]


def table(head: Sequence[str], rows: Iterable[Sequence[str]], alignment: str = "---:") -> list[str]:
    """A table whose first column holds names."""
    head_line, *lines = (f"| {' | '.join(cells)} |" for cells in (head, *rows))
    return [head_line, "|---|" + f"{alignment}|" * (len(head) - 1), *lines]


def product(name: str) -> str:
    """A server's name without its version."""
    first, _, *rest = name.replace(",", " ,").split()
    return " ".join([first, *rest]).replace(" ,", ",")


def command_of(row: str) -> str:
    """The command of a row such as set/p16/always."""
    return row.split("/")[0].upper()


def depth_of(row: str) -> int:
    """The pipeline depth of a row such as set/p16/always."""
    return int(row.split("/")[1].removeprefix("p"))


def fastest_rival(figures: Figures) -> Sequence[float]:
    """The rates of the rival with the highest median."""
    *rivals, _ = figures.values()
    return max(rivals, key=median)


def _label(row: str) -> str:
    return f"{command_of(row)} -P {depth_of(row)}"


def _ratio_with_spread(ours: Sequence[float], theirs: Sequence[float]) -> str:
    return with_spread(ratio(ours, theirs), ratios_by_round(ours, theirs))


def setup(run: Run) -> list[str]:
    """What was measured, and on which machine."""
    parts = list(run.values())
    first, machine = parts[0], parts[0].machine
    rivals = sorted({name for part in parts for name in part.rivals})
    fdatasync_ms = median(part.machine.fdatasync_us for part in parts) / 1000
    rows = [
        ("TinyKV", f"{first.tinykv.split()[1]}, commit {Build.of(first.version_line)}, `cargo build --release`"),
        ("compared with", ", ".join(rivals)),
        ("machine", f"Linux, {machine.cores} cores of {machine.processor} for the servers and the load together"),
        ("disk", f"{machine.filesystem}; an `fdatasync` of 4 KB takes {fdatasync_ms:.2f} ms"),
        ("load", f"{CLIENTS} clients, {first.plan.keys:,} keys, values of {VALUE_BYTES} bytes"),
        ("day", ", ".join(sorted({part.day for part in parts}))),
    ]
    return table(["part", "setup"], rows, "---")


def one_node(part: Measured) -> list[str]:
    """A line for each command, with both depths side by side."""
    rates, all_ratios = part.figures("rps"), [part.ratios(field) for field in ("rps", "p99_ms", "cpu_us")]
    lines: dict[str, list[str]] = {}
    means = []
    for depth in DEPTHS:
        rows = [row for row in rates if depth_of(row) == depth]
        for row in rows:
            cells = [f"{median(rates[row][part.tinykv]):,.0f}", *(f"{ratios[row]:.2f}" for ratios in all_ratios)]
            lines.setdefault(command_of(row), []).extend(cells)
        means += ["", *(f"**{mean_ratio([ratios[row] for row in rows]):.2f}**" for ratios in all_ratios)]
    head = [cell for depth in DEPTHS for cell in (f"-P {depth}, per second", f"to {product(part.rivals[0])}", "p99", "CPU")]
    body = [[command, *cells] for command, cells in lines.items()]
    return [*table(["command", *head], [*body, ["**geometric mean**", *means]]), "", f"Rounds: {part.plan.rounds}."]


def rates_and_costs(part: Measured) -> list[str]:
    """A line for each row: TinyKV's rate, its ratio to each rival's, and the ratios of p99 and CPU time to the first rival's."""
    p99, cpu = part.ratios("p99_ms"), part.ratios("cpu_us")
    rows = []
    for row, rates in part.figures("rps").items():
        ratios = [_ratio_with_spread(rates[part.tinykv], rates[rival]) for rival in part.rivals]
        rows.append([_label(row), f"{median(rates[part.tinykv]):,.0f}", *ratios, f"{p99[row]:.2f}", f"{cpu[row]:.2f}"])
    return table(["load", "per second", *(f"to {product(rival)}" for rival in part.rivals), "p99", "CPU"], rows)


def follower_reads(part: Measured) -> list[str]:
    """A line for each load, with forwarded reads beside those on the follower."""
    cpu, p50, p99 = (part.figures(field) for field in ("cpu_us", "p50_ms", "p99_ms"))
    ways, rows = (FORWARDED, AT_A_FOLLOWER), []
    for row in cpu:
        shares = ["" if row == BESIDE_WRITERS else f"{ratio(cpu[row][way], cpu[row][AT_THE_LEADER]):.2f}" for way in ways]
        rows.append([row, *shares, *(f"{median(p50[row][way]):.2f}; {median(p99[row][way]):.2f}" for way in ways)])
    head = ["load", "CPU, forwarded", "on the follower", "p50; p99 in ms, forwarded", "on the follower"]
    return [*table(head, rows), "", f"Commit {Build.of(part.version_line)}. Rounds: {part.plan.rounds}."]


def same_promise(part: Measured) -> list[str]:
    """The rate of each way, and TinyKV's ratio to the faster of the others."""
    figures = part.figures()
    rows = [
        [_label(row), *(f"{median(each):,.0f}" for each in rates.values()), _ratio_with_spread(rates[part.tinykv], fastest_rival(rates))]
        for row, rates in figures.items()
    ]
    return table(["per second", *map(product, next(iter(figures.values()))), "to the faster"], rows)


def failover(part: Measured) -> list[str]:
    """A line for each server, with both faults side by side."""
    lost, acknowledged, seconds = (part.figures(field) for field in ("lost", "acknowledged", "seconds"))

    def cells(fault: str, name: str) -> list[str]:
        times = seconds[fault][name]
        return [f"{sum(lost[fault][name]):,} of {sum(acknowledged[fault][name]):,}", with_spread(median(times), times)]

    rows = [[product(name), *cells(CUT, name), *cells(KILL, name)] for name in lost[CUT]]
    note = (
        f"Trials of each fault: {part.plan.rounds}; the counts are their sums. {WRITERS} clients write. "
        f"Sentinel has `down-after-milliseconds {DOWN_AFTER_MS}`."
    )
    return [*table(["server", "cut off: writes lost", "seconds", "killed: writes lost", "seconds"], rows), "", note]


def beyond_memory(part: Measured) -> list[str]:
    """The rates, and the memory that they took."""
    peaks = ", ".join(f"{product(name)} {peak >> 20} MB" for name, peak in part.samples["peak_bytes"].items())
    sizes = f"{part.plan.data_mb} MB of data in values of {LARGE_VALUE_BYTES:,} bytes. Each server is given {part.plan.memory_mb} MB."
    return [*rates_and_costs(part), "", sizes, f"Peak of resident memory: {peaks}. Commit {Build.of(part.version_line)}."]


def memory(part: Measured) -> list[str]:
    """A line for each kind of item, with TinyKV's ratios to the better rival."""
    figures = part.figures()

    def to_the_better(row: str) -> float:
        return median(figures[row][part.tinykv]) / min(median(figures[row][rival]) for rival in part.rivals)

    rows, ratios = [], [(to_the_better(row), to_the_better(row + AT_THE_PEAK)) for row in ITEMS]
    for row, (at_rest, peak) in zip(ITEMS, ratios, strict=True):
        ours = median(figures[row + AT_THE_PEAK][part.tinykv])
        rows.append([row, *(f"{median(each):,.0f}" for each in figures[row].values()), f"{at_rest:.2f}", f"{ours:,.0f}", f"{peak:.1f}"])
    at_rest, peak = (mean_ratio(column) for column in zip(*ratios, strict=True))
    rows.append(["**geometric mean**", *[""] * (len(part.rivals) + 1), f"**{at_rest:.2f}**", "", f"**{peak:.1f}**"])
    head = ["bytes for one", *map(product, [*part.rivals, part.tinykv]), "to the better", "at the peak", "to the better"]
    return [*table(head, rows), "", f"Commit {Build.of(part.version_line)}. Rounds: {part.plan.rounds}."]


def cache(part: Measured) -> list[str]:
    """A line for each workload."""
    cpu, disk, peak = (part.figures(field) for field in ("cpu_us", "disk_bytes", "peak_mb"))
    peaks, p99, rival = part.ratios("peak_mb"), part.ratios("p99_ms"), part.rivals[0]
    rows = []
    for row, times in cpu.items():
        cells = [f"{median(times[part.tinykv]):.1f}", _ratio_with_spread(times[part.tinykv], times[rival]), f"{p99[row]:.1f}"]
        rows.append([row, *cells, *(f"{median(each[row][part.tinykv]):,.0f}" for each in (disk, peak)), f"{peaks[row]:.1f}"])
    means = [f"**{mean_ratio(list(ratios.values())):.2f}**" for ratios in (part.ratios("cpu_us"), p99, peaks)]
    rows.append(["**geometric mean**", "", *means[:2], "", "", means[2]])
    to_rival = f"to {product(rival)}"
    head = ["workload", "CPU, µs", to_rival, f"p99 {to_rival}", "bytes to each disk", "peak, MB", to_rival]
    machine = f"{part.machine.cores} cores of {part.machine.processor}"
    return [*table(head, rows), "", f"Commit {Build.of(part.version_line)} beside {rival}; {machine}. Rounds: {part.plan.rounds}."]


OF_PARTS: dict[str, Callable[[Measured], list[str]]] = {
    "one-node": one_node,
    "three-nodes": rates_and_costs,
    "follower-reads": follower_reads,
    "same-promise": same_promise,
    "placed": rates_and_costs,
    "failover": failover,
    "beyond-memory": beyond_memory,
    "memory": memory,
}


def all_blocks(run: Run) -> dict[str, list[str]]:
    """The lines of every block of docs/performance.md, by its name."""
    of_parts = {name: block(run[name]) if name in run else NOT_MEASURED for name, block in OF_PARTS.items()}
    return {"setup": setup(run) if run else NOT_MEASURED} | of_parts
