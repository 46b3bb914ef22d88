import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine import Engine, make_network


@pytest.fixture(scope="session", autouse=True)
def network() -> None:
    make_network()


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    """Prints the ends of the logs, which pytest shows for a failed test."""
    engine = Engine(tmp_path)
    yield engine
    for container in list(engine.running):
        engine.stop(container, signal.SIGKILL)
    for log in sorted(tmp_path.glob("*.log")):
        print(f"== {log.name}", *log.read_text().splitlines()[-30:], sep="\n")
