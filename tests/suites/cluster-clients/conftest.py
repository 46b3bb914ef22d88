import pytest

from masters import OfRedis, OfTinyKV
from servers import Servers

OPTIONS = {"placed": "--shard-replicas 2", "unplaced": ""}


@pytest.fixture(scope="session", params=["redis", *OPTIONS])
def started(request, tmp_path_factory):
    servers = Servers(tmp_path_factory.mktemp(request.param))
    try:
        yield OfRedis(servers) if request.param == "redis" else OfTinyKV(servers, OPTIONS[request.param])
    finally:
        for server in servers.all:
            server.kill()


@pytest.fixture
def masters(started):
    """Without keys and functions."""
    started.until_at_rest()
    assert started.each("FLUSHALL") == started.each("FUNCTION FLUSH") == [b"OK"] * 3
    return started
