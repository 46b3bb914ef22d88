"""The saved samples of one build: a folder with a JSON file for each part."""

import json
import re
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from ..plan import Plan
from ..session import Machine
from ..tables import Figures, ratio


@dataclass(frozen=True)
class Build:
    """What a tinykv-server says about its sources."""

    commit: str
    is_clean: bool

    @classmethod
    def of(cls, version_line: str) -> "Build":
        """Reads the output of `--version`. A build outside a repository has zeros for its commit."""
        match = re.search(r"sha=(\w+):([01])", version_line)
        return cls(match[1], match[2] == "0" and set(match[1]) != {"0"}) if match else cls("unknown", False)

    def __str__(self) -> str:
        return self.commit if self.is_clean else f"{self.commit}-changed"


@dataclass(frozen=True)
class Measured:
    """One part's samples, and how they were taken."""

    # TinyKV's name in the samples, and its `--version`.
    tinykv: str
    version_line: str
    rivals: list[str]
    machine: Machine
    plan: Plan
    day: str
    # What the part has returned. After `load`, its dataclasses are dicts.
    samples: Any

    def figures(self, field: str | None = None) -> dict[str, Figures]:
        """One field of each sample, by row and then by server. Without `field`, the samples are numbers."""
        rows = self.samples.get("rows", self.samples)
        return {
            row: {name: [sample[field] if field else sample for sample in samples] for name, samples in by_name.items()}
            for row, by_name in rows.items()
        }

    def ratios(self, field: str) -> dict[str, float]:
        """For each row, TinyKV's median over the first rival's."""
        return {row: ratio(figures[self.tinykv], figures[self.rivals[0]]) for row, figures in self.figures(field).items()}


# By the name of the part.
Run = Mapping[str, Measured]


def save(folder: Path, part: str, measured: Measured) -> None:
    """Replaces the part's file in one step."""
    unfinished = folder / f"{part}.new"
    unfinished.write_text(json.dumps(asdict(measured), indent=1) + "\n")
    unfinished.replace(folder / f"{part}.json")


def load(folder: Path) -> Run:
    """All parts that the folder has. Exits unless they are from one commit and one machine."""
    run = {}
    for path in sorted(folder.glob("*.json")):
        fields = json.loads(path.read_text())
        plan: dict[str, Any] = {name: tuple(size) if isinstance(size, list) else size for name, size in fields["plan"].items()}
        run[path.stem] = Measured(**fields | {"machine": Machine(**fields["machine"]), "plan": Plan(**plan)})
    sources = {name: f"commit {Build.of(part.version_line)} on {part.machine}" for name, part in run.items()}
    if len(set(sources.values())) > 1:
        listed = "".join(f"\n  {name}: {source}" for name, source in sources.items())
        sys.exit(f"The samples in {folder} are not all from one commit and one machine:{listed}")
    return run
