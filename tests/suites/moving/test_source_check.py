"""RAFT.SOURCE CHECK on a real server. Newer commands and types are tried where REDIS_SERVER has them."""

import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from content import Load, fill
from servers import REDIS, Server, Servers, free_port, make_certificate, until

# A command of newer servers, and how the report names its type.
NEWER = {
    "ARSET s3cret:a 0 s3cret": "array (1)",
    "VADD s3cret:v VALUES 2 1 1 s3cret": "vectorset (1)",
}


def check(node: Server, port: int, seconds: int = 1) -> str:
    report: str = node.call("RAFT.SOURCE CHECK 127.0.0.1", port, "SAMPLE", seconds).decode()
    print(report)
    assert "s3cret" not in report.lower()
    return re.sub(" +", " ", report)


def check_while(node: Server, source: Server, commands: list[str]) -> str:
    with ThreadPoolExecutor() as pool, source.connect() as client:
        report = pool.submit(check, node, source.port)
        while not report.done():
            for command in commands:
                source_takes(client, command)
        return report.result()


def source_takes(client: redis.Redis, command: str) -> bool:
    try:
        client.execute_command(*command.split())
    except redis.ResponseError:
        return False
    return True


def test_a_server_under_load_is_ready_and_stays_as_it_is(servers: Servers) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    fill(source)
    with Load([source]):
        report = check(node, source.port)
    assert "verdict: ready" in report
    assert "ok functions libraries that load here: 1" in report
    assert (source.info("sync_full"), source.info("total_forks")) == ("0", "0")
    until("MONITOR has ended", lambda: b"flags=O" not in source.call("CLIENT LIST"))


def test_newer_commands_options_and_types(servers: Servers) -> None:
    source, [node] = servers.redis("--databases 32"), servers.tinykv(1)
    source.connect(20).set("s3cret", "s3cret")
    with source.connect() as client:
        known = [command for command in NEWER if source_takes(client, command)]
    report = check_while(node, source, [*known, "GET s3cret"])
    [obstacle] = [line for line in report.splitlines() if line.startswith("OBSTACLE")]
    assert "has keys in 20" in obstacle
    for command in known:
        assert NEWER[command] in report
    assert "verdict: not ready" in report


def test_a_command_that_fails_on_the_source_too_is_not_an_obstacle(servers: Servers) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    report = check_while(node, source, ["SET s3cret s3cret EX 0"])
    assert "warning options refused here, and probably on the source too: SET ... EX ..." in report
    assert "verdict: ready" in report


@pytest.mark.parametrize("program", ["REDIS8", "VALKEY9"])
def test_the_check_and_the_switch_agree_about_users(servers: Servers, program: str) -> None:
    source, [node] = servers.redis(program=os.environ[program]), servers.tinykv(1)
    source.call("ACL SETUSER s3cret on >s3cret ~app:* &news +@all -@dangerous -module|load +cluster|links", "(%R~* +get)")
    source.call("ACL SETUSER both on >theirs")
    node.call("ACL SETUSER both on >ours")
    assert "OBSTACLE users" in check(node, source.port, 0)
    node.call("REPLICAOF 127.0.0.1", source.port)
    node.wait_for("master_link_status", "up")
    with pytest.raises(redis.ResponseError, match="other passwords here: both"):
        node.call("RAFT.SWITCH")
    node.call("ACL SETUSER both >theirs")
    assert "ok users" in check(node, source.port, 0)
    node.call("RAFT.SWITCH TIMEOUT 30000")
    app = redis.Redis(port=node.port, username="s3cret", password="s3cret")
    assert app.set("app:key", 1) and app.get("other") is None
    with pytest.raises(redis.exceptions.NoPermissionError):
        app.set("other", 1)


def test_renamed_commands(servers: Servers) -> None:
    hidden = " ".join(f"--rename-command {name} s3cret-{name}" for name in ("PSYNC", "SYNC", "CONFIG", "MODULE", "DEL"))
    source, [node] = servers.redis(hidden), servers.tinykv(1)
    report = check_while(node, source, ["s3cret-DEL key"])
    for part in ("OBSTACLE replication", "unchecked events", "ok modules", "Their names may be secret"):
        assert part in report


def test_sentinels(servers: Servers, tmp_path: Path) -> None:
    source, [node] = servers.redis(), servers.tinykv(1)
    settings = tmp_path / "sentinel.conf"
    settings.write_text(f"bind 127.0.0.1\nsentinel monitor shop 127.0.0.1 {source.port} 1\n")
    sentinel = servers.launch(f"{REDIS} {settings} --sentinel", free_port())
    until("it watches", lambda: source.call("PUBSUB CHANNELS"))
    assert "warning sentinels Sentinels watch the source: 1" in check(node, source.port, 0)
    with pytest.raises(redis.ResponseError, match=f"shop at 127.0.0.1:{source.port}"):
        check(node, sentinel.port)


def test_tls_and_a_user_with_the_rules_of_the_manual(servers: Servers, tmp_path: Path) -> None:
    make_certificate(tmp_path)
    tls = f"--tls-cert-file {tmp_path}/cert --tls-key-file {tmp_path}/key --tls-ca-cert-file {tmp_path}/ca --tls-replication yes"
    port = free_port()
    source = servers.redis(f"{tls} --tls-port {port}")
    [node] = servers.tinykv(1, f"{tls} --tls-port {free_port()} --masteruser s3cret --masterauth s3cret")
    source.call("ACL SETUSER s3cret on >s3cret +psync +replconf +ping")
    assert "unchecked version the source does not allow the user to run INFO" in check(node, port)

    manual = (Path(__file__).parents[3] / "docs/migration.md").read_text()
    rules = re.search(r"^ACL SETUSER mover (.*)$", manual, re.MULTILINE)
    assert rules
    source.call(f"ACL SETUSER s3cret {rules[1]}")
    fill(source)
    with Load([source]):
        assert "unchecked: 0" in check(node, port)
