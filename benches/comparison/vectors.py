"""Vectors with their true neighbours, and the rate of searches at a given recall. It needs numpy."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

import numpy

from .servers import Server
from .tables import divide, print_row
from .wire import Reply, Word, encode

NEAREST = 10
LINKS = 16
EF_CONSTRUCTION = 200
EFS = (10, 15, 20, 30, 45, 70, 100, 150, 250, 400, 800, 1600)
QUERIES = 300
# Filters ask for a part of these classes.
CLASSES = 100

Vectors: TypeAlias = numpy.ndarray
# Given `ef` and the percentage that a filter passes: the numbers of each query's neighbours, and the CPU seconds for all.
Search = Callable[[int, int], tuple[list[list[int]], float]]


@dataclass(frozen=True)
class Data:
    """Vectors of length 1. Vector `n` is in class `n % CLASSES`."""

    vectors: Vectors
    queries: Vectors

    def recall(self, found: list[list[int]], percent: int) -> float:
        """The share of the true neighbours that were found."""
        passing = numpy.flatnonzero(numpy.arange(len(self.vectors)) % CLASSES < percent)
        nearest = passing[numpy.argpartition(-self.queries @ self.vectors[passing].T, NEAREST)[:, :NEAREST]]
        hits = sum(len(set(numbers) & set(true.tolist())) for numbers, true in zip(found, nearest, strict=True))
        return hits / (NEAREST * len(found))


def make_data(count: int, file: Path | None) -> Data:
    """The rows of the file in random order, or else a cloud around each of `count / 250` centres."""
    random = numpy.random.default_rng(1)
    if file:
        rows = random.permutation(numpy.load(file))[: count + QUERIES]
    else:
        centres = random.normal(size=(max(count // 250, 1), 384))
        rows = centres[random.integers(len(centres), size=count + QUERIES)] + 2 * random.normal(size=(count + QUERIES, 384))
    rows = (rows / numpy.linalg.norm(rows, axis=1, keepdims=True)).astype("<f4")
    return Data(rows[QUERIES:], rows[:QUERIES])


def rate_at(recall: float, percent: int, search: Search, data: Data) -> float:
    """Queries per CPU second, between the two `ef` around this recall. NaN if none reaches it."""
    before = None
    for ef in EFS:
        found, seconds = search(ef, percent)
        reached, rate = data.recall(found, percent), QUERIES / seconds
        if reached >= recall:
            return float(numpy.interp(recall, [before[0], reached], [before[1], rate])) if before else rate
        before = (reached, rate)
    return math.nan


def items(reply: Reply) -> list[Reply]:
    """The elements of an array."""
    if not isinstance(reply, list):
        raise TypeError(f"{reply!r} is no array")
    return reply


def ask(server: Server, commands: Sequence[bytes]) -> tuple[list[list[int]], float]:
    """Sends searches one by one. The names in their replies are numbers."""
    with server.connect() as client:
        before = server.cpu_seconds()
        replies = [client.pipeline([command])[0] for command in commands]
        seconds = server.cpu_seconds() - before
    return [[int(name) for name in items(reply) if isinstance(name, bytes)] for reply in replies], seconds


class VectorSet:
    """One vector set, with Redis's default of 8 bits for each number."""

    def __init__(self, server: Server, data: Data) -> None:
        self.server, self.data = server, data
        before, options = server.cpu_seconds(), ("M", LINKS, "EF", EF_CONSTRUCTION, "SETATTR")
        server.load(encode("VADD", "s", "FP32", it.tobytes(), n, *options, f'{{"c":{n % CLASSES}}}') for n, it in enumerate(data.vectors))
        self.insert_seconds = server.cpu_seconds() - before

    def search(self, ef: int, percent: int, options: Sequence[Word] = ()) -> tuple[list[list[int]], float]:
        """See `Search`."""
        classes: Sequence[Word] = () if percent == CLASSES else ("FILTER", f".c < {percent}", "FILTER-EF", ef * CLASSES)
        commands = [encode("VSIM", "s", "FP32", it.tobytes(), "COUNT", NEAREST, "EF", ef, *classes, *options) for it in self.data.queries]
        return ask(self.server, commands)


def print_rates(name: str, ours: float, *theirs: float) -> None:
    """A row of rates and ratios. NaN is a figure that was not measured, or a recall that was not reached."""
    cells = [f"{rate:,.0f}" for rate in (ours, *theirs)] + [f"{divide(ours, rate):.2f}" for rate in theirs]
    print_row(name, *(cell.replace("nan", "") for cell in cells))
