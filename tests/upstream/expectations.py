"""Reads MODULE.left-out: the tests that are not required to pass, in groups with a reason.

    left out: REASON      these tests are not run
        test_file
    differs: REASON       these tests are run, and may fail
        test_file:test_function test_file:TestClass.test_*

Indented lines contain patterns, separated by spaces. `*` stands for any text. The first group that matches a test applies.
"""

from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path


def matches(pattern: str, test: str) -> bool:
    """Whether the pattern names the test, its class or its file. A test is named FILE:FUNCTION or FILE:CLASS.METHOD, without `.py`."""
    return any(fnmatchcase(test, pattern + rest) for rest in ("", ":*", ".*"))


@dataclass(eq=False)
class Group:
    """Tests that are not required to pass, for one reason."""

    is_run: bool
    reason: str
    patterns: list[str] = field(default_factory=list)


def read_groups(path: Path) -> list[Group]:
    """Ends the program if a line is malformed."""
    groups: list[Group] = []
    for number, line in enumerate(path.read_text().splitlines(), start=1):
        kind, _, reason = line.partition(": ")
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        if line[0].isspace() and groups:
            groups[-1].patterns += line.split()
        elif kind in ("left out", "differs") and reason.strip():
            groups.append(Group(is_run=kind == "differs", reason=reason))
        else:
            raise SystemExit(f'{path}:{number}: expected "left out: REASON", "differs: REASON", or indented patterns below such a line')
    return groups


def group_of(groups: list[Group], test: str) -> Group | None:
    """The group that applies to the test. Without one, the test must pass."""
    return next((group for group in groups if any(matches(pattern, test) for pattern in group.patterns)), None)
