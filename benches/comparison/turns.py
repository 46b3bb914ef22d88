"""Takes samples of the contenders by turns, so that a change in the machine's speed hits them all alike."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TypeVar

from .contenders import Contender
from .tables import Figures, say

Row = TypeVar("Row")
Sample = TypeVar("Sample")
Item = TypeVar("Item")

# Samples by the name of the row, then by the name of the contender. There is one for each round.
Results = dict[str, dict[str, list[Sample]]]

# Requests that a connection sends at once: redis-benchmark's -P.
DEPTHS = (1, 16)


def rotations(items: Sequence[Item], rounds: int) -> Iterator[list[Item]]:
    """The order of each round. Another item comes first each time."""
    for number in range(rounds):
        first = number % len(items)
        yield [*items[first:], *items[:first]]


def by_turns(
    contenders: Sequence[Contender], rows: Mapping[str, Row], rounds: int, measure: Callable[[Contender, Row], Mapping[str, Sample]]
) -> Results[Sample]:
    """In each round, calls `measure` for each row and contender.

    `measure` returns its samples by name: one call can fill several rows of the results, which then share a server. The names are
    appended to the name of the row, so a single sample has the name "".
    """
    results: Results[Sample] = {}
    for number, order in enumerate(rotations(contenders, rounds), 1):
        for name, row in rows.items():
            for contender in order:
                say(f"round {number} of {rounds}: {name}{', ' if name else ''}{contender.name}")
                for suffix, sample in measure(contender, row).items():
                    samples = results.setdefault(name + suffix, {each.name: [] for each in contenders})
                    samples[contender.name].append(sample)
    return results


def figures(results: Results[Sample], figure: Callable[[Sample], float]) -> dict[str, Figures]:
    """Picks one figure from every sample."""
    return {row: {name: list(map(figure, samples)) for name, samples in by_name.items()} for row, by_name in results.items()}
