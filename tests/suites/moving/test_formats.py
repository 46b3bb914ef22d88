"""The way back with hash fields that expire."""

import os
import shutil
from typing import Any

import pytest

from servers import Server, Servers, until

LIBRARY = "#!lua name=shop\nredis.register_function('one', function() return 1 end)"


@pytest.fixture(params=["REDIS8", "VALKEY9"])
def other(servers: Servers, request: pytest.FixtureRequest) -> Server:
    return servers.redis(program=os.environ[request.param])


def fill(server: Server) -> None:
    for key, size in (("small", 4), ("large", 2000)):
        server.call(f"HSET {key}", *range(size))
        server.call(f"HEXPIRE {key} 5000 FIELDS 1 0")
    server.call("EXPIRE small 9000")


def hashes(server: Server) -> dict[bytes, Any]:
    found = {}
    for key in server.call("KEYS *"):
        fields = sorted(server.call("HKEYS", key))
        times = server.call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
        found[key] = fields, server.call("HMGET", key, *fields), times, server.call("PEXPIRETIME", key)
    return found


def test_migrating_back_by_replication(servers: Servers, other: Server) -> None:
    [node] = servers.tinykv(1)
    fill(other)
    other.call("FUNCTION LOAD", LIBRARY)
    library = other.call("FUNCTION DUMP")
    before = hashes(other)
    node.call("REPLICAOF 127.0.0.1", other.port)
    node.wait_for("master_link_status", "up")
    node.call("REPLICAOF NO ONE")
    other.call("REPLICAOF 127.0.0.1", node.port)
    other.wait_for("master_link_status", "up")
    assert hashes(other) == before

    node.call("RESTORE restored 7000000", node.call("DUMP large"))
    node.call("RESTORE small 0", node.call("DUMP small"), "REPLACE")
    node.call("FUNCTION RESTORE", library, "FLUSH")
    for write in (
        "HSETEX new EX 3000 FIELDS 2 a 1 b 2",
        "HINCRBYFLOAT new a 0.5",
        "HGETEX new PERSIST FIELDS 1 b",
        "HSETEX new PX 1 FIELDS 1 brief 1",
        "HGETDEL large FIELDS 1 2",
        "HEXPIRE large 6000 GT FIELDS 2 0 4",
        "COPY new copied",
        "RENAME copied renamed",
    ):
        node.call(write)
    until("the replica has all", lambda: node.call("WAIT 1 100") == 1 and hashes(other) == hashes(node))
    assert len(hashes(other)) == 5
    assert other.info("unexpected_error_replies") == "0"
    assert node.info("sync_full") == "1"


def test_migrating_back_by_a_file(servers: Servers, other: Server) -> None:
    [node] = servers.tinykv(1, "--dir .")
    fill(node)
    node.call("BGSAVE VALKEY" if other.info("valkey_version") else "BGSAVE")
    node.wait_for("rdb_bgsave_in_progress", "0")
    other.kill()
    shutil.copy(node.folder / "dump.rdb", other.folder)
    other.start()
    assert until("it has loaded the file", lambda: other.call("DBSIZE")) == 2
    assert hashes(other) == hashes(node)
