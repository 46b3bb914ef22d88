"""Backups under load; then every machine is lost."""

import http.client
import ssl
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from content import Load, assert_holds, contents, fill
from servers import (
    ENVIRONMENT,
    TINYKV,
    Server,
    Servers,
    free_port,
    leader,
    make_certificate,
    replace_leader,
    until,
)


def start_s3(servers: Servers, scheme: str = "http") -> Server:
    """With the bucket `backups`, and a file of credentials."""
    command, trust = f"{sys.executable} -m moto.server --host 127.0.0.1", None
    if scheme == "https":
        make_certificate(servers.folder)
        command += f" --ssl-cert {servers.folder}/cert --ssl-key {servers.folder}/key"
        trust = ssl.create_default_context(cafile=servers.folder / "ca")
    s3 = servers.launch(command, free_port())
    (servers.folder / "credentials").write_text(
        f"AWS_ACCESS_KEY_ID=hidden-id\nAWS_SECRET_ACCESS_KEY=hidden-key\nAWS_ENDPOINT_URL={scheme}://127.0.0.1:{s3.port}\n"
    )
    until("the bucket is made", lambda: make_bucket(s3, trust))
    return s3


def make_bucket(s3: Server, trust: ssl.SSLContext | None = None) -> bool:
    connection = (
        http.client.HTTPSConnection("127.0.0.1", s3.port, context=trust) if trust else http.client.HTTPConnection("127.0.0.1", s3.port)
    )
    connection.request("PUT", "/backups")
    return connection.getresponse().status == 200


def task(arguments: str) -> str:
    return subprocess.check_output([TINYKV, "--backup", *arguments.split()], env=ENVIRONMENT, text=True)


def now() -> str:
    """A moment that no write before or after this call shares."""
    time.sleep(0.01)
    moment = datetime.now(UTC).isoformat(timespec="milliseconds")
    time.sleep(0.01)
    return moment


@pytest.mark.parametrize("kind", ["directory", "s3"])
def test_any_moment_can_be_restored(servers: Servers, tmp_path: Path, kind: str) -> None:
    url = f"{tmp_path}/backups"
    if kind == "s3":
        start_s3(servers)
        url = f"s3://backups/shop --backup-credentials-file {tmp_path}/credentials"
    nodes = servers.tinykv(
        3,
        f"--backup-url {url} --backup-log-interval 1 --backup-interval 3 --raft-log-retention 4mb",
    )
    fill(nodes[0])
    for node in nodes:
        node.wait_for("backup_status", "ok")
    marks, states = [], []
    for node in nodes:
        with Load(nodes) as load:
            node.call("RAFT.BACKUP")
            replace_leader(nodes)
            load.go_on()
            marks.append((node.call("INCR marks"), now()))
            node.call("INCR marks")
        states.append((now(), contents(node)))
    end = time.time()
    until("the log is saved", lambda: int(nodes[0].info("backup_log_time")) > end)
    for node in nodes:
        node.kill()

    checked = task(f"check --backup-url {url}")
    assert (checked.count("restores"), "changes" in checked) == (1, True), checked
    for count, moment in marks:
        [single] = servers.tinykv(1, f"--restore {url} --restore-time {moment}")
        assert int(single.call("GET marks")) == count
        assert -int(single.call("GET from")) == int(single.connect(5).get("to"))
    assert_holds(servers.tinykv(1, f"--restore {url}")[0], states[2][1])
    task(f"export {tmp_path}/dump.rdb --backup-url {url} --restore-time {states[0][0]}")
    assert_holds(servers.redis(f"--dir {tmp_path}"), states[0][1])

    # At the same addresses and with the same secret, and an old member comes back.
    restored = servers.tinykv(
        3,
        f"--restore {url} --restore-time {states[1][0]}",
        [node.port for node in nodes],
    )
    restored.pop().kill()
    nodes[2].start()
    until("it is turned away", lambda: "another cluster" in nodes[2].log.read_text())
    assert_holds(leader(restored), states[1][1])
    assert restored[0].call("INCR marks") == 5


def test_lost_storage_shows_and_backups_begin_again(servers: Servers, tmp_path: Path) -> None:
    s3, port = start_s3(servers), free_port()
    url = f"s3://backups --backup-credentials-file {tmp_path}/credentials"
    [node] = servers.tinykv(
        1,
        f"--backup-url {url} --backup-log-interval 1 --metrics-port {port} --loglevel debug",
    )
    node.wait_for("backup_status", "ok")
    s3.kill()
    node.wait_for("backup_status", "err")
    node.wait_for("backup_problem", "Connection refused")
    fill(node)
    metrics = http.client.HTTPConnection("127.0.0.1", port)
    metrics.request("GET", "/metrics")
    assert b"\ntinykv_backup_problem 1" in metrics.getresponse().read()
    s3.start()
    until("the bucket is made", lambda: make_bucket(s3))
    node.wait_for("backup_status", "ok")
    assert_holds(servers.tinykv(1, f"--restore {url}")[0], contents(node))
    log = node.log.read_text()
    assert "the log is not saved" in log
    assert "hidden" not in log


def test_https_needs_a_known_authority(servers: Servers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    start_s3(servers, "https")
    url = f"s3://backups --backup-credentials-file {tmp_path}/credentials"
    [node] = servers.tinykv(1, f"--backup-url {url}")
    fill(node)
    node.wait_for("backup_problem", "invalid peer certificate")
    node.kill()
    monkeypatch.setitem(ENVIRONMENT, "SSL_CERT_FILE", f"{tmp_path}/ca")
    node.start()
    node.wait_for("backup_status", "ok")
    assert_holds(servers.tinykv(1, f"--restore {url}")[0], contents(node))
