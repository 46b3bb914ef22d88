"""The headline as an SVG of horizontal bars. It has a background of its own, so that it is readable on any page."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from html import escape

from ..failover import CUT, KILL
from ..sentinel import DOWN_AFTER_MS
from ..turns import DEPTHS
from .blocks import pipelining
from .headline import failovers, origin, speeds
from .samples import Run

WIDTH = 920
MARGIN = 20
# Where the bars begin.
LEFT = 410
BAR_HEIGHT = 14
NOTE_HEIGHT = 16
# Behind the longest bar, for its figure.
FIGURE_WIDTH = 105

# The colours of the first and the second bar of a pair differ for colour-blind readers too.
STYLE = """
text { font: 13px sans-serif; fill: #1f2328 }
.title { font-size: 14px; font-weight: bold } .note { font-size: 12px; fill: #59636e } .figure { font-size: 12px }
.back { fill: #ffffff; stroke: #d1d9e0 } .mark { stroke: #59636e; stroke-dasharray: 3 3 }
.bar0 { fill: #2f7ed8 } .bar1 { fill: #e08a1e }
@media (prefers-color-scheme: dark) {
  text { fill: #f0f6fc } .note { fill: #9198a1 } .back { fill: #0d1117; stroke: #3d444d } .mark { stroke: #9198a1 }
}
"""

# A length, and the text behind it.
Bar = tuple[float, str]


@dataclass(frozen=True)
class Panel:
    """Pairs of bars with a common scale."""

    title: str
    pairs: Sequence[Sequence[Bar]]
    # A dashed line stands at this value.
    mark: float | None = None


def _text(x: float, y: float, text: str, style: str = "label") -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y:.0f}">{escape(text)}</text>'


def _bars(panel: Panel, left: float, width: float, top: float, row_height: int) -> list[str]:
    longest = max([panel.mark or 0, *(value for pair in panel.pairs for value, _ in pair if math.isfinite(value))])
    scale = (width - FIGURE_WIDTH) / (longest or 1)
    shapes = []
    for row, pair in enumerate(panel.pairs):
        for nth, (value, figure) in enumerate(pair):
            y, length = top + row * row_height + nth * (BAR_HEIGHT + 1), max(value * scale, 1) if math.isfinite(value) else 0
            shapes.append(f'<rect class="bar{nth}" x="{left:.0f}" y="{y:.0f}" width="{length:.1f}" height="{BAR_HEIGHT}"/>')
            # The line must not cross a figure.
            shapes.append(_text(left + max(length, (panel.mark or 0) * scale) + 5, y + BAR_HEIGHT - 3, figure, "figure"))
    if panel.mark:
        x = left + panel.mark * scale
        shapes.append(f'<path class="mark" d="M{x:.1f} {top - 5:.0f}v{len(panel.pairs) * row_height}"/>')
    return shapes


def _section(
    top: int, title: str, legend: Sequence[str], labels: Sequence[Sequence[str]], panels: Sequence[Panel]
) -> tuple[list[str], int]:
    """The shapes of rows with one label and a pair of bars in each panel, and the top of what follows. A label may have a note."""
    shapes = [_text(MARGIN, top + 14, title, "title")]
    for nth, name in enumerate(legend):
        x = MARGIN + nth * 150
        shapes += [f'<rect class="bar{nth}" x="{x}" y="{top + 27}" width="10" height="10"/>', _text(x + 15, top + 36, name, "note")]
    first, row_height = top + 50, 2 * BAR_HEIGHT + 12
    for row, (label, *notes) in enumerate(labels):
        y = first + row * row_height
        shapes += [_text(MARGIN, y + (11 if notes else 19), label), *(_text(MARGIN, y + 26, note, "note") for note in notes)]
    width = (WIDTH - LEFT) / len(panels)
    for nth, panel in enumerate(panels):
        shapes += [_text(LEFT + nth * width, top + 36, panel.title, "note"), *_bars(panel, LEFT + nth * width, width, first, row_height)]
    return shapes, first + len(labels) * row_height + 10


def chart(run: Run) -> str:
    """The text of the SVG file."""
    top = MARGIN - 4
    rows = speeds(run)
    bars = [[(result.throughput_ratio, str(result)) for result in row.results] for row in rows]
    ratios = Panel("Higher is better. The dashed line marks equal throughput.", bars, mark=1)
    labels = [(f"{row.setup}: {row.commands}", f"vs {row.baseline}") for row in rows]
    legend = [pipelining(depth).capitalize() for depth in DEPTHS]
    shapes, top = _section(top, "Throughput of TinyKV, as a ratio to the other server", legend, labels, [ratios])
    part = run["failover"]
    servers = failovers(part)
    lost = [[(server.lost[fault], f"{server.lost[fault]:,}") for fault in (CUT, KILL)] for server in servers]
    seconds = [[(server.seconds[fault], f"{server.seconds[fault]:.2f}") for fault in (CUT, KILL)] for server in servers]
    panels = [Panel(f"Acknowledged writes lost in {part.plan.rounds} trials", lost), Panel("Failover time (s)", seconds)]
    labels_of_servers = [[servers[0].name], *([server.name, f"Sentinel timeout: {DOWN_AFTER_MS} ms"] for server in servers[1:])]
    more, top = _section(top, "Failover under load", ("Network partition", "Primary killed"), labels_of_servers, panels)
    shapes += more
    for note in origin(run):
        shapes.append(_text(MARGIN, top + 10, note, "note"))
        top += NOTE_HEIGHT
    height = top - NOTE_HEIGHT + 10 + MARGIN
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img">',
            "<title>TinyKV compared with other servers. benches/report.py generates this file.</title>",
            f"<style>{STYLE}</style>",
            f'<rect class="back" x="0.5" y="0.5" width="{WIDTH - 1}" height="{height - 1}" rx="6"/>',
            *shapes,
            "</svg>\n",
        ]
    )
