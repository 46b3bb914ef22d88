"""What every script begins with: the common options, the contenders, a directory, and a description of the machine."""

import argparse
import os
import platform
import resource
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

from .contenders import ROOT, Contender, build, find_program, identify
from .launcher import Launcher

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))

FSYNC_PROBES = 200


@dataclass(frozen=True)
class Machine:
    """The facts that figures depend on."""

    host: str
    system: str
    processor: str
    cores: int | None
    filesystem: str
    fdatasync_us: float
    load_before: float

    def __str__(self) -> str:
        """What stays the same from run to run, and tells one machine from another."""
        return f"{self.host} ({self.system}, {self.cores} cores of {self.processor}, {self.filesystem})"


@dataclass(frozen=True)
class Session:
    """One run of a script."""

    tinykv: Contender
    # The servers of `--against`, in the order given.
    rivals: list[Contender]
    launcher: Launcher
    machine: Machine

    @property
    def contenders(self) -> list[Contender]:
        """All servers in the order of the tables' columns: TinyKV comes last."""
        return [*self.rivals, self.tinykv]


def positive(text: str) -> int:
    """The type of an option that counts something."""
    if (number := int(text)) < 1:
        raise argparse.ArgumentTypeError("must be 1 or more")
    return number


def arguments(description: str | None, *, rounds: int = 0, binary: bool = True, against: bool = True) -> argparse.ArgumentParser:
    """A parser with the options that `start` reads. `rounds` adds the option of that name, with that default."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--dir", type=Path, default=TARGET / "compare", help="where the servers keep their data (target/compare)")
    if binary:
        parser.add_argument("--binary", type=Path, metavar="FILE", help="the tinykv-server to measure, instead of building one")
    if against:
        parser.add_argument("--against", action="append", metavar="PROGRAM", help="a server to compare with; repeatable (redis-server)")
    if rounds:
        parser.add_argument("--rounds", type=positive, default=rounds, help="samples of each figure (%(default)s)")
    return parser


@contextmanager
def start(given: argparse.Namespace, smoke: bool = False) -> Iterator[Session]:
    """Finds or builds the servers, and prints what is measured on which machine."""
    # An exception ends the servers on its way up; the default action of SIGTERM would leave them running.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
    # For thousands of connections. The servers inherit the limit.
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

    programs = (given.against or ["redis-server"]) if "against" in given else []
    contenders = [identify(find_program(program)) for program in programs]
    contenders.append(identify(find_program(given.binary.absolute()) if given.binary else build()))
    *rivals, tinykv = _with_unique_names(contenders)
    given.dir.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="run-", dir=given.dir.resolve(), ignore_cleanup_errors=True) as folder:
        base = Path(folder)
        system = f"{platform.system()} {platform.release()}"
        machine = Machine(platform.node(), system, _processor(), os.cpu_count(), _filesystem(base), fdatasync_us(base), os.getloadavg()[0])
        session = Session(tinykv, rivals, Launcher(base, waits_for_rest=not smoke), machine)
        _print_preface(session, smoke)
        yield session


def _with_unique_names(contenders: list[Contender]) -> list[Contender]:
    """Numbers the contenders that have the same product and version."""
    names = [contender.name for contender in contenders]
    return [
        replace(contender, name=f"{contender.name} #{place}") if names.count(contender.name) > 1 else contender
        for place, contender in enumerate(contenders, 1)
    ]


def _print_preface(session: Session, smoke: bool) -> None:
    machine = session.machine
    for contender in session.contenders:
        print(f"- {contender.version_line}")
    print(f"- {machine.system}, {machine.cores} cores of {machine.processor}, load {machine.load_before:.2f} before the run")
    print(f"- {machine.filesystem}; an fdatasync of 4 KB takes {machine.fdatasync_us:.0f} µs")
    if machine.filesystem in ("tmpfs", "ramfs"):
        print("\n**The data is in memory, where fsync costs nothing. Choose another --dir.**")
    if smoke:
        print("\n**A smoke run shows that everything works. Its figures mean nothing.**")
    sys.stdout.flush()


def _processor() -> str:
    """The processor's model, or its architecture if Linux names none."""
    models = [line.partition(":")[2] for line in Path("/proc/cpuinfo").read_text().splitlines() if line.startswith("model name")]
    return " ".join(models[0].split()) if models else platform.machine()


def _filesystem(directory: Path) -> str:
    """The type of the file system that holds `directory`."""
    # A later mount hides an earlier one at the same point.
    types = {Path(fields[1]): fields[2] for fields in map(str.split, Path("/proc/mounts").read_text().splitlines())}
    return next(types[folder] for folder in (directory, *directory.parents) if folder in types)


def fdatasync_us(directory: Path) -> float:
    """The median time to make 4 KB durable that were just appended."""
    seconds = []
    with tempfile.NamedTemporaryFile(dir=directory, buffering=0) as file:
        for _ in range(FSYNC_PROBES):
            file.write(b"x" * 4096)
            before = time.perf_counter()
            os.fdatasync(file.fileno())
            seconds.append(time.perf_counter() - before)
    return median(seconds) * 1e6
