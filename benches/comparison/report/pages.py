"""Writes the figures into the pages, and the chart beside them. A block whose parts have no samples keeps its text."""

import re
import sys
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from ..contenders import ROOT
from . import blocks, features
from .chart import chart
from .headline import CHART_PARTS, HEADLINE_PARTS, headline
from .parts import PARTS
from .samples import Measured, Run

README = Path("README.md")
PAGE = Path("docs/performance.md")
SIZING = Path("docs/sizing.md")
ZONES = Path("docs/zones.md")
CHART = Path("docs/performance.svg")

MOST_PAGE_BYTES = 36_000

BLOCK = re.compile(r"^<!-- figures: (\S+) -->\n.*?^<!-- /figures -->$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Block:
    """Generated lines, and the parts that they show."""

    parts: Collection[str]
    lines: Callable[[Run], list[str]]


def _of_part(name: str, table: Callable[[Measured], list[str]]) -> Block:
    """A block that shows one part, and ends with its source."""

    def lines(run: Run) -> list[str]:
        shown = table(run[name])
        return [*shown, *([""] if shown[-1].startswith(("|", "- ", "  ")) else []), blocks.source(run[name])]

    return Block([name], lines)


def _of_parts(tables: Mapping[str, Callable[[Measured], list[str]]]) -> dict[str, Block]:
    """Blocks that each show the part of the same name."""
    return {name: _of_part(name, table) for name, table in tables.items()}


PAGES = {
    README: {"headline": Block(HEADLINE_PARTS, headline)},
    PAGE: {"setup": Block(PARTS, blocks.setup)}
    | _of_parts(
        {
            "latency": blocks.latency,
            "one-node": blocks.one_node,
            "three-nodes": blocks.rates_and_costs,
            "same-promise": blocks.same_promise,
            "failover": blocks.failover,
            "memory": blocks.memory,
            "beyond-memory": blocks.beyond_memory,
            "placed": blocks.rates_and_costs,
            "memory-only": features.cache,
            "sharded-cache": features.cache,
            "cache": features.cache,
            "backlog": features.backlog,
            "vector-search": features.vector_search,
            "vector-sets": features.vector_sets,
            "cross-region": features.cross_region,
            "follower-reads": features.follower_reads,
            "read-leases": features.read_leases,
        }
    ),
    SIZING: _of_parts({"maxdisk": features.maxdisk}),
    ZONES: {"round-trips": _of_part("zones", features.round_trips), "traffic": _of_part("zones", features.traffic)},
}


def filled(run: Run) -> dict[Path, str]:
    """The new text of each file. Exits if a page lacks a block, or would be too large."""
    texts = {path: _fill(path, run) for path in PAGES}
    if all(name in run for name in CHART_PARTS):
        texts[CHART] = chart(run)
    if (size := len(texts[PAGE].encode())) > MOST_PAGE_BYTES:
        sys.exit(f"{PAGE} would have {size:,} bytes, and may have {MOST_PAGE_BYTES:,}. Nothing is written. Shorten its text.")
    return texts


def write(run: Run, root: Path) -> None:
    """Writes all files below `root`, or none. The text around the blocks is always the repository's."""
    for path, text in filled(run).items():
        (root / path).parent.mkdir(exist_ok=True)
        (root / path).write_text(text)
        print(f"wrote {root / path}, {len(text.encode()):,} bytes")


def _fill(path: Path, run: Run) -> str:
    text, wanted = (ROOT / path).read_text(), PAGES[path]
    if sorted(found := BLOCK.findall(text)) != sorted(wanted):
        sys.exit(
            f"{path} needs each of these blocks once: {', '.join(wanted)}. It has: {', '.join(found) or 'none'}.\n"
            "A block stands between the lines <!-- figures: NAME --> and <!-- /figures -->."
        )

    def replacement(old: re.Match[str]) -> str:
        block = wanted[old[1]]
        if not all(name in run for name in block.parts):
            return old[0]
        return "\n".join([f"<!-- figures: {old[1]} -->", *block.lines(run), "<!-- /figures -->"])

    return BLOCK.sub(replacement, text)
