"""Compares a library's results on both servers: judge.py LIBRARY LOGS [--sample]."""

import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from textwrap import indent
from typing import get_args

from results import LeftOut, Outcome, Result, is_of_modules, saved, without_parameters

# A little under the usual counts. With fewer, the setup is broken.
MIN_PASSED = {"redis-py": 2400, "fakeredis": 1800, "redis-rs": 550}
MIN_PASSED_IN_SAMPLE = 520
# The end of a failed test's output is printed; results.jsonl has all of it.
DETAIL_CHARS = 800

Results = dict[str, Result]


def summarize(folder: Path) -> Results:
    """Prints the counts of one server, and returns its results by name."""
    results = saved(folder)
    counts = Counter(result.outcome for result in results)
    columns = (f"{counts[outcome]:5} {outcome}" for outcome in get_args(Outcome))
    print(f"  {folder.name:14}", *columns)
    by_name = {str(result): result for result in results}
    if len(by_name) < len(results):
        sys.exit(f"a test has run twice on {folder.name}")
    return by_name


def having(outcome: Outcome, results: Results) -> set[str]:
    return {name for name, result in results.items() if result.outcome == outcome}


def unexcused(library: str, ours: Results, theirs: Results) -> set[str]:
    """The tests that fail on tinykv-server only, and that no list excuses."""
    left_out = LeftOut(library)
    return {name for name in having("failed", ours) - having("failed", theirs) if not left_out.excuses(ours[name].test)}


def problems(library: str, ours: Results, theirs: Results, is_sample: bool) -> Iterator[str]:
    left_out = LeftOut(library)
    for name in sorted(unexcused(library, ours, theirs)):
        detail = ours[name].detail.strip()[-DETAIL_CHARS:]
        yield f"{name}\n{indent(detail, ' ' * 6)}"
    compared = {name for name, result in ours.items() if not (left_out.isolates(result.test) or is_of_modules(library, result.test))}
    for name in sorted(compared ^ theirs.keys()):
        yield f"a result on one server only: {name}"
    if not is_sample:
        for test in left_out.stale_entries({result.test for result in ours.values()}):
            yield f"left out, but there is no such test: {test}"
    passed = min(len(having("passed", results)) for results in (ours, theirs))
    least = MIN_PASSED_IN_SAMPLE if is_sample else MIN_PASSED[library]
    if passed < least:
        yield f"only {passed} tests pass; at least {least} must"


def remarks(library: str, ours: Results, theirs: Results) -> Iterator[str]:
    for name in sorted(having("failed", ours) & having("failed", theirs)):
        yield f"fails on both servers: {name}"
    passed = having("passed", ours)
    good = {without_parameters(ours[name].test) for name in passed}
    good -= {without_parameters(ours[name].test) for name in having("failed", ours)}
    for test in sorted(filter(LeftOut(library).excuses, good)):
        yield f"left out, but passes: {test}"


def main() -> int:
    library, logs, *options = sys.argv[1:]
    is_sample = "--sample" in options
    ours = summarize(Path(logs, "tinykv-server"))
    theirs = summarize(Path(logs, "redis-server"))
    for name in sorted(having("skipped", ours) & having("passed", theirs)):
        print(f"not tested: {name}, which skips itself on tinykv-server only")
    for remark in remarks(library, ours, theirs):
        print(f"  {remark}")
    found = list(problems(library, ours, theirs, is_sample))
    for problem in found:
        print(f"  FAILED: {problem}")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
