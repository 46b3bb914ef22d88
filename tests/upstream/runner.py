"""Runs the Python (RLTest) tests of a Redis module against TinyKV, and reports on every test. Start it with run.sh."""

import argparse
import importlib
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from execution import STOP_SIGNALS, Executor, Outcome
from expectations import Group, group_of, matches, read_groups
from redis_modules import MODULES

HERE = Path(__file__).resolve().parent
# Slow to import, so the child processes inherit them.
PRELOADED = ["deepdiff", "faker", "numpy", "scipy.spatial"]

# The outcome of each test. A test that is left out has none.
Results = dict[str, Outcome | None]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/upstream/run.sh", description=__doc__)
    parser.add_argument("module", choices=MODULES)
    parser.add_argument("directory", type=Path, help="the directory with the module's test*.py files")
    parser.add_argument("patterns", nargs="*", metavar="pattern", help="FILE or FILE:TEST, without .py; * stands for any text")
    parser.add_argument("--server", type=Path, required=True, help="the TinyKV binary; run.sh passes TINYKV_BIN")
    parser.add_argument("--timeout", type=float, default=120, help="seconds for each test (default: %(default)s)")
    parser.add_argument("--logs", type=Path, help="the directory for the tests' output (default: target/suites/upstream-logs/MODULE)")
    parser.add_argument("--verbose", action="store_true", help="print a line for every test, not only for failed and skipped ones")
    return parser.parse_intermixed_args()


def run_file(executor: Executor, file: str, patterns: list[str], groups: list[Group]) -> Iterator[tuple[str, Outcome | None]]:
    """A file that cannot be imported counts as one test."""
    collected = executor.collect(file)
    for unit in [[file]] if collected is None else collected:
        to_run = []
        for test in unit:
            group = group_of(groups, test)
            if test != file and not any(matches(pattern, test) for pattern in patterns):
                continue
            if group and not group.is_run:
                yield test, None
            elif test == file:
                yield test, Outcome.FAILED
            else:
                to_run.append(test)
        yield from executor.run(to_run)


def verdict(outcome: Outcome | None, group: Group | None) -> str:
    """The column of the summary in which a test counts."""
    match outcome:
        case None:
            return "left out"
        case Outcome.PASSED | Outcome.SKIPPED:
            return str(outcome.value)
        case Outcome.FAILED if group:
            return "known to differ"
        case _:
            return "failed"


def summary(results: Results, groups: list[Group]) -> str:
    counts = Counter(verdict(outcome, group_of(groups, test)) for test, outcome in results.items())
    return ", ".join(f"{counts[it]} {it}" for it in ("passed", "failed", "known to differ", "left out", "skipped itself"))


def report_groups(results: Results, groups: list[Group], is_whole_run: bool) -> None:
    """Prints how many tests each reason covers, and the patterns that are no longer needed."""
    applying = {test: group_of(groups, test) for test in results}
    for group in groups:
        own = {test: outcome for test, outcome in results.items() if applying[test] is group}
        if count := sum(outcome in (None, Outcome.FAILED) for outcome in own.values()):
            print(f"{count:5} {'known to differ' if group.is_run else 'left out'}: {group.reason}")
        for pattern in group.patterns:
            outcomes = {outcome for test, outcome in own.items() if matches(pattern, test)}
            if outcomes == {Outcome.PASSED}:
                print(f"      passes, but is listed: {pattern}")
            elif is_whole_run and not outcomes:
                print(f"      applies to no test: {pattern}")


def stop(number: int, _: object) -> None:
    """Exits through the `finally` clause that kills the running test and its servers. A second signal must not interrupt that."""
    for each in STOP_SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + number)


def main() -> None:
    for each in STOP_SIGNALS:
        signal.signal(each, stop)
    arguments = parse_arguments()
    groups = read_groups(HERE / f"{arguments.module}.left-out")
    logs = (arguments.logs or HERE.parents[1] / "target/suites/upstream-logs" / arguments.module).resolve()
    logs.mkdir(parents=True, exist_ok=True)
    executor = Executor(MODULES[arguments.module], arguments.server.resolve(), arguments.directory.resolve(), logs, arguments.timeout)
    for name in PRELOADED:
        importlib.import_module(name)

    patterns = arguments.patterns or ["*"]
    results: Results = {}
    for file in sorted(path.stem for path in executor.tests.glob("test*.py")):
        if not any(matches(pattern.split(":")[0], file) for pattern in patterns):
            continue
        of_file: Results = {}
        for test, outcome in run_file(executor, file, patterns, groups):
            of_file[test] = outcome
            column = verdict(outcome, group_of(groups, test))
            if outcome and column == "failed":
                print(f"  FAILED {test}" + ("" if outcome is Outcome.FAILED else f" ({outcome.value})"))
            elif arguments.verbose or outcome is Outcome.SKIPPED:
                print(f"  {column}: {test}")
        print(f"{file}: {summary(of_file, groups)}", flush=True)
        results |= of_file

    report_groups(results, groups, is_whole_run=not arguments.patterns)
    print(f"{len(results)} tests: {summary(results, groups)}. Their output is in {logs}")
    if unused := [pattern for pattern in patterns if not any(matches(pattern, test) for test in results)]:
        sys.exit(f"no test in {executor.tests} matches {' '.join(unused)}")
    sys.exit(any(verdict(outcome, group_of(groups, test)) == "failed" for test, outcome in results.items()))


if __name__ == "__main__":
    main()
