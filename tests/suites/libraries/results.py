"""Results of tests, and the lists of tests that need not pass.

A line of LIBRARY.left-out is `TEST -- REASON`. It counts for both protocols and
all parameters of the test. If the reason begins with "not begun: ", the test
runs on neither server. If it begins with "alone: ", the test must pass, and runs
on tinykv-server when nothing else runs.
"""

import json
import os
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Literal, NamedTuple

HERE = Path(__file__).parent

FAKEREDIS_MODULES = "bloomfilter cms cuckoofilter json json_arr_commands json_commands json_fpha tdigest timeseries topk vectorset"
# Files about the types of modules. Search has a suite of its own.
OF_MODULES = {
    "redis-py": [f"{at}/test_{name}.py" for at in ("tests", "tests/test_asyncio") for name in ("bloom", "json", "timeseries", "vsets")],
    "fakeredis": [f"test/test_stack/test_{name}.py" for name in [*FAKEREDIS_MODULES.split(), "timeseries_multi_aggregators"]],
    "redis-rs": [],
}

Outcome = Literal["passed", "failed", "skipped", "not begun"]


class Result(NamedTuple):
    """The outcome of a test. The detail says why it did not pass."""

    test: str
    protocol: str
    outcome: Outcome
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.test} (RESP{self.protocol})" if self.protocol else self.test

    def save(self, folder: Path) -> None:
        with (folder / "results.jsonl").open("a") as file:
            print(json.dumps(self), file=file)


def saved(folder: Path) -> list[Result]:
    """All results of one server."""
    with (folder / "results.jsonl").open() as file:
        return [Result(*json.loads(line)) for line in file]


def is_of_modules(library: str, test: str) -> bool:
    """Whether it is one of the tests that run on tinykv-server only."""
    return test.partition("::")[0] in OF_MODULES[library]


def without_parameters(test: str) -> str:
    return test.partition("[")[0]


def names_of(test: str) -> tuple[str, ...]:
    """What a list may call the test, the most specific name first."""
    return test, without_parameters(test), test.partition("::")[0]


def matches(pattern: str, test: str) -> bool:
    """Whether a pattern of sharded.left-out names the test. A bracket is literal, because it encloses the parameters."""
    return any(fnmatchcase(name, pattern.replace("[", "[[]")) for name in names_of(test))


class LeftOut:
    """The list of one library."""

    def __init__(self, library: str) -> None:
        lines = (HERE / f"{library}.left-out").read_text().splitlines()
        self.reasons = dict(line.split(" -- ", 1) for line in lines if line and line[0] != "#")
        sharded = (HERE / "sharded.left-out").read_text().splitlines() if "SHARDED_NODES" in os.environ else []
        prefix = f"{library}: "
        self.if_sharded = dict(line.removeprefix(prefix).split(" -- ", 1) for line in sharded if line.startswith(prefix))

    def reason(self, test: str) -> str:
        return next((self.reasons[name] for name in names_of(test) if name in self.reasons), "")

    def reason_if_sharded(self, test: str) -> str:
        return next((reason for pattern, reason in self.if_sharded.items() if matches(pattern, test)), "")

    def stale_entries(self, tests: set[str]) -> list[str]:
        """The entries of both lists that name none of these tests."""
        stale = self.reasons.keys() - {name for test in tests for name in names_of(test)}
        stale |= {pattern for pattern in self.if_sharded if not any(matches(pattern, test) for test in tests)}
        return sorted(stale)

    def excuses(self, test: str) -> bool:
        return bool(self.reason_if_sharded(test)) or (bool(self.reason(test)) and not self.isolates(test))

    def forbids(self, test: str) -> bool:
        return any(reason.startswith("not begun: ") for reason in (self.reason(test), self.reason_if_sharded(test)))

    def isolates(self, test: str) -> bool:
        return self.reason(test).startswith("alone: ")
