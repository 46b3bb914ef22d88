"""The generated blocks of docs/performance.md, and what all blocks share. A block is a list of lines."""

from collections.abc import Iterable, Sequence
from statistics import median

from ..beyond_memory import VALUE_BYTES as LARGE_VALUE_BYTES
from ..data import VALUE_BYTES
from ..failover import CUT, KILL
from ..memory import AT_THE_PEAK, ITEMS
from ..open_loop import CONNECTIONS
from ..redis_benchmark import CLIENTS
from ..sentinel import DOWN_AFTER_MS
from ..tables import Figures, mean_ratio, ratio, ratios_by_round, with_spread
from ..turns import DEPTHS
from ..writers import WRITERS
from .samples import Build, Measured, Run

MEAN_LABEL = "**Geometric mean**"


def table(head: Sequence[str], rows: Iterable[Sequence[str]], text_columns: int = 1) -> list[str]:
    """A table whose first columns hold text. The other columns hold numbers, and are aligned to the right."""
    head_line, *lines = (f"| {' | '.join(cells)} |" for cells in (head, *rows))
    return [head_line, "|" + "---|" * text_columns + "---:|" * (len(head) - text_columns), *lines]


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


def pipelining(depth: int) -> str:
    """A pipeline depth in words."""
    return "no pipelining" if depth == 1 else f"pipelines of {depth}"


def hardware(part: Measured) -> str:
    """The number of cores and the processor's model."""
    return f"{part.machine.cores} cores of {part.machine.processor}"


def source(part: Measured) -> str:
    """The last line of a block. It names the commit and the machine, because each part can be measured on its own."""
    baselines = f", compared with {' and '.join(part.rivals)}" if 0 < len(part.rivals) < 3 else ""
    return f"Commit {Build.of(part.version_line)}{baselines} on {hardware(part)}. Rounds: {part.plan.rounds}."


def _label(row: str) -> str:
    return f"{command_of(row)}, {pipelining(depth_of(row))}"


def ratio_with_spread(ours: Sequence[float], theirs: Sequence[float]) -> str:
    return with_spread(ratio(ours, theirs), ratios_by_round(ours, theirs))


def setup(run: Run) -> list[str]:
    """What was measured, and on which machine."""
    parts = list(run.values())
    first = parts[0]
    rivals = sorted({name for part in parts for name in part.rivals})
    fdatasync_ms = median(part.machine.fdatasync_us for part in parts) / 1000
    rows = [
        ("TinyKV", f"{first.tinykv.split()[1]}, commit {Build.of(first.version_line)}, `cargo build --release`"),
        ("Baselines", ", ".join(rivals)),
        ("Machine", f"Linux, {hardware(first)}, shared by the servers and the load generator"),
        ("Disk", f"{first.machine.filesystem}; an `fdatasync` of 4 KB takes {fdatasync_ms:.2f} ms"),
        ("Workload", f"{CLIENTS} clients, {first.plan.keys:,} keys, values of {VALUE_BYTES} bytes"),
        ("Date", ", ".join(sorted({part.day for part in parts}))),
    ]
    return table(["Item", "Setup"], rows, text_columns=2)


def latency(part: Measured) -> list[str]:
    """A line for each rate and server."""
    fields = ("set_p50_ms", "set_p99_ms", "get_p50_ms", "get_p99_ms")
    columns = {field: part.figures(field) for field in fields}

    def cell(field: str, rate: str, name: str) -> str:
        values = columns[field][rate][name]
        return with_spread(median(values), values, ".1f") if "p99" in field else f"{median(values):.1f}"

    rows = [
        [product(name), f"{int(rate):,}", *(cell(field, rate, name) for field in fields)]
        for rate, by_name in columns[fields[0]].items()
        for name in by_name
    ]
    head = ["Server", "Requests/s", *(f"{command} {percentile} (ms)" for command in ("SET", "GET") for percentile in ("p50", "p99"))]
    notes = [
        f"**Emulated.** As measured before the run, a round trip takes {part.samples['round_trip_ms']:.1f} ms,"
        f" and an `fdatasync` of 4 KB appended to a file takes {part.samples['fdatasync_ms']:.1f} ms.",
        f"Each sample lasts {part.plan.latency_seconds:g} s, and uses up to {CONNECTIONS} connections.",
    ]
    return [*table(head, rows), "", *notes]


def one_node(part: Measured) -> list[str]:
    """A table for each pipeline depth, with a line for each command."""
    rates, all_ratios = part.figures("rps"), [part.ratios(field) for field in ("rps", "p99_ms", "cpu_us")]
    ratio_heads = [f"{what} vs {product(part.rivals[0])}" for what in ("Throughput", "p99 latency", "CPU time")]
    lines: list[str] = []
    for depth in DEPTHS:
        rows = [row for row in rates if depth_of(row) == depth]
        body = [[command_of(row), f"{median(rates[row][part.tinykv]):,.0f}", *(f"{each[row]:.2f}" for each in all_ratios)] for row in rows]
        means = [MEAN_LABEL, "", *(f"**{mean_ratio([each[row] for row in rows]):.2f}**" for each in all_ratios)]
        lines += [*table([f"Command, {pipelining(depth)}", "TinyKV (requests/s)", *ratio_heads], [*body, means]), ""]
    return lines[:-1]


def rates_and_costs(part: Measured) -> list[str]:
    """A line for each row: TinyKV's rate, its ratio to each rival's, and the ratios of p99 and CPU time to the first rival's."""
    p99, cpu = part.ratios("p99_ms"), part.ratios("cpu_us")
    rows = []
    for row, rates in part.figures("rps").items():
        ratios = [ratio_with_spread(rates[part.tinykv], rates[rival]) for rival in part.rivals]
        rows.append([_label(row), f"{median(rates[part.tinykv]):,.0f}", *ratios, f"{p99[row]:.2f}", f"{cpu[row]:.2f}"])
    throughputs, first = [f"Throughput vs {product(rival)}" for rival in part.rivals], product(part.rivals[0])
    return table(["Workload", "TinyKV (requests/s)", *throughputs, f"p99 latency vs {first}", f"CPU time vs {first}"], rows)


def same_promise(part: Measured) -> list[str]:
    """The rate of each way, and TinyKV's ratio to the faster of the others."""
    figures = part.figures()
    rows = [
        [_label(row), *(f"{median(each):,.0f}" for each in rates.values()), ratio_with_spread(rates[part.tinykv], fastest_rival(rates))]
        for row, rates in figures.items()
    ]
    servers = [f"{product(name).replace(', ', ' with ')} (requests/s)" for name in next(iter(figures.values()))]
    return table(["Workload", *servers, "Throughput vs the faster baseline"], rows)


def failover(part: Measured) -> list[str]:
    """A line for each server, with both faults side by side."""
    lost, acknowledged, seconds = (part.figures(field) for field in ("lost", "acknowledged", "seconds"))

    def cells(fault: str, name: str) -> list[str]:
        times = seconds[fault][name]
        return [f"{sum(lost[fault][name]):,} of {sum(acknowledged[fault][name]):,}", with_spread(median(times), times)]

    rows = [[product(name), *cells(CUT, name), *cells(KILL, name)] for name in lost[CUT]]
    head = [f"{fault}: {what}" for fault in ("Network partition", "Primary killed") for what in ("writes lost", "failover time (s)")]
    notes = [
        "Each round is one trial per fault. The write counts are totals of all trials, and include only acknowledged writes.",
        f"{WRITERS} clients write concurrently. Sentinel runs with `down-after-milliseconds {DOWN_AFTER_MS}`.",
    ]
    return [*table(["Server", *head], rows), "", *notes]


def beyond_memory(part: Measured) -> list[str]:
    """The rates, and the memory that they took."""
    peaks = ", ".join(f"{product(name)} {peak >> 20} MB" for name, peak in part.samples["peak_bytes"].items())
    notes = [
        f"The data set is {part.plan.data_mb} MB, in values of {LARGE_VALUE_BYTES:,} bytes.",
        f"Each server is configured to use {part.plan.memory_mb} MB of memory.",
        f"Peak resident memory: {peaks}.",
    ]
    return [*rates_and_costs(part), "", *notes]


def memory(part: Measured) -> list[str]:
    """A line for each kind of item, with TinyKV's ratios to the better rival."""
    figures = part.figures()

    def to_the_better(row: str) -> float:
        return median(figures[row][part.tinykv]) / min(median(figures[row][rival]) for rival in part.rivals)

    rows, ratios = [], [(to_the_better(row), to_the_better(row + AT_THE_PEAK)) for row in ITEMS]
    for row, (at_rest, peak) in zip(ITEMS, ratios, strict=True):
        ours = median(figures[row + AT_THE_PEAK][part.tinykv])
        sizes = [f"{median(each):,.0f}" for each in figures[row].values()]
        rows.append([row.capitalize(), *sizes, f"{at_rest:.2f}", f"{ours:,.0f}", f"{peak:.1f}"])
    at_rest, peak = (mean_ratio(column) for column in zip(*ratios, strict=True))
    rows.append([MEAN_LABEL, *[""] * (len(part.rivals) + 1), f"**{at_rest:.2f}**", "", f"**{peak:.1f}**"])
    servers = [f"{product(name)}, idle (bytes)" for name in (*part.rivals, part.tinykv)]
    head = ["Item", *servers, "Idle memory vs best baseline", "TinyKV, peak (bytes)", "Peak memory vs best baseline"]
    return table(head, rows)
