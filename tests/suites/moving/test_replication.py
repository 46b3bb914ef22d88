"""From a running redis-server, and back."""

import subprocess
import time
from pathlib import Path

import pytest
import redis

from content import Load, assert_holds, contents, fill
from servers import (
    REDIS,
    Server,
    Servers,
    free_port,
    leader,
    make_certificate,
    replace_leader,
    until,
)


def follow(replica: Server, port: int) -> None:
    replica.call("REPLICAOF 127.0.0.1", port)
    replica.wait_for("master_link_status", "up")


def cut_over(old: Server, new: Server, port: int | None = None) -> None:
    """As the manual says. `port` is the one at which TinyKV reaches a new Redis, if that is not its usual one."""
    started = time.monotonic()
    if new.info("raft_role"):
        new.call("RAFT.SWITCH TIMEOUT 30000")
    else:
        old.call("RAFT.SWITCH BACK 127.0.0.1", port or new.port, "TIMEOUT", 30000)
    new.call("DEL nothing")
    print(f"the switch took {time.monotonic() - started:.3f} s")
    assert_holds(new, contents(old))


@pytest.mark.parametrize("diskless", ["yes", "no"])
def test_there_and_back_through_failures(servers: Servers, diskless: str) -> None:
    source, nodes = servers.redis(f"--repl-diskless-sync {diskless}"), servers.tinykv(3)
    fill(source)
    nodes[0].call("SET old 1")
    with Load([source]) as load:
        follow(nodes[1], source.port)
        with pytest.raises(redis.ReadOnlyError):
            nodes[2].call("SET old 2")
        for _ in range(2):
            until("the link is cut", lambda: source.call("CLIENT KILL TYPE replica"))
            load.go_on()
            source.wait_for("connected_slaves", "1")
            replace_leader(nodes)
            load.go_on()
        nodes[0].wait_for("master_link_status", "up")
        assert nodes[0].call("ROLE")[:3] == [b"slave", b"127.0.0.1", source.port]
        cut_over(source, nodes[0])
    assert source.info("sync_full") == "1"
    assert int(source.info("sync_partial_ok")) >= 4

    leading = leader(nodes)
    node = next(it for it in nodes if it is not leading)
    with Load(nodes) as load:
        follow(source, node.port)
        assert node.call("CLIENT KILL TYPE replica") == 1
        leading.kill()
        load.go_on()
        node.wait_for("sync_partial_ok", "1")
        leading.start()
        until("it is back", lambda: leading.call("DBSIZE"))
        load.go_on()
        assert f"port={source.port},state=online" in node.info("slave0")
        cut_over(node, source)
    assert node.info("sync_full") == "1"


def test_old_data_stays_until_the_copy_is_complete(servers: Servers) -> None:
    source, [node] = (
        servers.redis("--repl-diskless-sync yes --rdb-key-save-delay 5000"),
        servers.tinykv(1),
    )
    fill(source)
    source.call(
        "EVAL",
        "for i = 1, 3000 do redis.call('set', 'pad' .. i, string.rep(i, 2000)) end",
        0,
    )
    node.call("SET old 1")
    node.call("REPLICAOF 127.0.0.1", source.port)
    until("a part", lambda: int(node.info("master_sync_read_bytes") or 0))
    node.call("RAFT.SNAPSHOT")
    assert node.call("KEYS *") == [b"old"]
    node.kill()
    node.start()
    assert until("it serves", lambda: node.call("KEYS *")) == [b"old"]
    source.call("CONFIG SET rdb-key-save-delay 0")
    source.call("CLIENT KILL TYPE replica")
    node.wait_for("master_link_status", "up")
    cut_over(source, node)


def test_a_key_whose_expiry_was_extended_while_the_link_was_down(servers: Servers) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    follow(node, source.port)
    with source.connect() as client:
        client.set("lease", 1, px=5000)
        assert client.wait(1, 0) == 1
    node.call("CONFIG SET masterauth wrong")
    source.call("CLIENT KILL TYPE replica")
    assert (source.call("INCR lease"), source.call("PERSIST lease")) == (2, 1)
    until("its time has passed", lambda: node.call("GET lease") is None)
    node.call("CONFIG SET masterauth", "")
    assert until("it is back", lambda: node.call("GET lease")) == b"2"
    assert source.info("sync_full") == "1"


def test_an_unknown_command_stops_the_link_until_a_new_copy(servers: Servers) -> None:
    source, [node] = servers.redis("--rename-command INCR BUMP"), servers.tinykv(1)
    follow(node, source.port)
    for command in ("SET before 1", "BUMP n", "SET after 1"):
        source.call(command)
    node.wait_for("master_link_error", "BUMP")
    assert node.call("KEYS *") == [b"before"]
    follow(node, source.port)
    assert node.call("MGET before n after") == [b"1"] * 3


def test_a_command_that_fails_here_stops_the_link(servers: Servers) -> None:
    source, [node] = (
        servers.redis("--rename-command LPUSH OLD --rename-command APPEND LPUSH"),
        servers.tinykv(1),
    )
    source.call("SET text a")
    follow(node, source.port)
    with source.connect() as client:
        assert client.execute_command("LPUSH", "text", "b") == 2
        node.wait_for("master_link_error", "WRONGTYPE")
        assert client.wait(1, 100) == 0
    assert node.info("unexpected_error_replies") == "1"
    follow(node, source.port)
    assert node.call("GET text") == b"ab"


@pytest.mark.parametrize("refused", ["psync", "replconf", "psync -replconf"])
def test_a_source_that_refuses_a_part_of_the_handshake(servers: Servers, refused: str) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    fill(source)
    source.call(f"ACL SETUSER default -{refused}")
    with Load([source]) as load:
        follow(node, source.port)
        load.go_on()
        cut_over(source, node)
    assert source.info("sync_full") == "1"


def test_a_switch_waits_for_the_sentinels_to_be_retired(servers: Servers, tmp_path: Path) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    fill(source)
    follow(node, source.port)
    (tmp_path / "sentinel.conf").write_text(f"sentinel monitor mymaster 127.0.0.1 {source.port} 1\n")
    sentinel = servers.launch(f"{REDIS} {tmp_path}/sentinel.conf --sentinel --bind 127.0.0.1", free_port())
    until("it watches", lambda: source.call("PUBSUB CHANNELS"))
    with pytest.raises(redis.ResponseError, match="SENTINEL REMOVE"):
        node.call("RAFT.SWITCH")
    sentinel.call("SENTINEL REMOVE mymaster")
    until("it has left", lambda: not source.call("PUBSUB CHANNELS"))
    cut_over(source, node)


def test_a_rolled_back_switch_needs_no_new_copy(servers: Servers) -> None:
    source, [node] = servers.redis("--replica-read-only no"), servers.tinykv(1)
    fill(source)
    follow(node, source.port)
    with pytest.raises(redis.ResponseError, match="replica-read-only"):
        node.call("RAFT.SWITCH TIMEOUT 60000")
    assert (source.info("role"), source.call("INCR afterwards")) == ("master", 1)
    source.call("CONFIG SET replica-read-only yes")
    cut_over(source, node)
    assert source.info("sync_full") == "1"


def test_tls_and_users_both_ways(servers: Servers, tmp_path: Path) -> None:
    make_certificate(tmp_path)
    tls = f"--tls-cert-file {tmp_path}/cert --tls-key-file {tmp_path}/key --tls-ca-cert-file {tmp_path}/ca --tls-replication yes"
    ports = free_port(), free_port()
    source = servers.redis(f"{tls} --tls-port {ports[0]}")
    [node] = servers.tinykv(1, f"{tls} --tls-port {ports[1]} --masteruser mover --masterauth mistaken")
    fill(source)
    node.call("REPLICAOF 127.0.0.1", ports[0])
    node.wait_for("master_link_error", "WRONGPASS")
    assert "mistaken" not in node.log.read_text()
    for_cutover = "+info +acl|list +pubsub|numsub +client|pause +client|unpause +replicaof %R~* +select +xinfo +xpending"
    for old, new, port in ((source, node, ports[0]), (node, source, ports[1])):
        switching = for_cutover if old is source else ""
        old.call(f"ACL SETUSER mover on >secret +psync +replconf +ping {switching}")
        new.call("CONFIG SET masteruser mover masterauth secret")
        with Load([old]) as load:
            follow(new, port)
            load.go_on()
            cut_over(old, new, ports[0])


def test_redis_cli_reads_files_and_the_stream(servers: Servers, tmp_path: Path) -> None:
    [node] = servers.tinykv(1)
    fill(node)
    cli = ["redis-cli", "-p", str(node.port)]
    for option, keys in (("--rdb", node.call("DBSIZE")), ("--functions-rdb", 0)):
        subprocess.run([*cli, option, tmp_path / "dump.rdb"], check=True, timeout=60)
        reader = servers.redis(f"--dir {tmp_path}")
        assert (reader.call("DBSIZE"), len(reader.call("FUNCTION LIST"))) == (keys, 1)
    with subprocess.Popen(["timeout", "60", *cli, "--replica"], stdout=subprocess.PIPE) as tail:
        node.wait_for("slave0", "online")
        drawn = node.call("FCALL draw 1 set")
        assert b'"SREM","set","%s"\n' % drawn in (tail.stdout or [])
        tail.terminate()


def test_migrate_both_ways(servers: Servers) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    fill(source)
    expected, keys = contents(source), source.call("KEYS *")
    for old, new in ((source, node), (node, source)):
        assert old.call("MIGRATE 127.0.0.1", new.port, "", 0, 60000, "KEYS", *keys) == b"OK"
        assert (old.call("DBSIZE"), new.call("DBSIZE")) == (0, len(keys))
    assert_holds(source, expected)
