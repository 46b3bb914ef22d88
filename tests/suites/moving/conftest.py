from collections.abc import Iterator
from pathlib import Path

import pytest

from servers import Servers


@pytest.fixture
def servers(tmp_path: Path) -> Iterator[Servers]:
    started = Servers(tmp_path)
    yield started
    for server in started.all:
        server.kill()
        print(f"--- {server.log.name}\n{server.log.read_text()[-2500:]}")
