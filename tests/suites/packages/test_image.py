"""One container, with the arguments that users of Redis's image give."""

import shlex
import socket
from pathlib import Path

import pytest

from compose import PASSWORD, ask
from engine import FILES, Container, Engine


def run(engine: Engine, arguments: str, **environment: str) -> Container:
    files = engine.volume("files")
    (files / "relative.conf").write_text("maxclients 77\ndir data\n")
    (files / "absolute.conf").write_text("maxclients 77\ndir /mnt/own\n")
    return engine.start(Container("single", shlex.split(arguments), environment, {"/data": engine.volume("data"), "/mnt": files}))


def test_the_image_has_the_licences_of_the_crates() -> None:
    assert "fjall v" in (FILES / "usr/local/share/doc/tinykv/third-party.txt").read_text()


def test_without_a_password_only_the_container_itself_is_served(engine: Engine) -> None:
    container = run(engine, "")
    engine.until("it answers", lambda: container.execute(["redis-cli", "-e", "ping"]))
    assert isinstance(ask(container, "PING", password=None), Exception)
    assert Path(f"/proc/{container.pid}").stat().st_uid == 999


@pytest.mark.parametrize(
    ("command", "password"),
    [
        ("redis-server '--requirepass secret'", "secret"),
        ("redis-server --requirepass secret", "secret"),
        ("tinykv-test-server --protected-mode no", None),
    ],
)
def test_the_commands_of_testcontainers_serve_other_hosts(engine: Engine, command: str, password: str | None) -> None:
    # Testcontainers does not make the root file system read-only.
    mounts = {"/data": engine.volume("data"), "/tmp": engine.volume("tmp")}
    container = engine.start(Container("single", shlex.split(command), {}, mounts))
    engine.until("it is ready", lambda: "* Ready to accept connections" in engine.log(container).read_text())
    assert ask(container, "INCR", "visits", password=password) == 1


@pytest.mark.parametrize(
    ("arguments", "folder"),
    [
        ("--maxclients 77", "data"),
        ("redis-server --appendonly yes --save 60 1 --maxclients 77", "data"),
        ("sh -c 'exec redis-server --maxclients 77'", "data"),
        ("env valkey-server /mnt/relative.conf", "data"),
        ("/mnt/relative.conf", "data"),
        ("redis-server /mnt/absolute.conf", "files/own"),
        ("--maxclients 77 --dir /mnt/own", "files/own"),
    ],
)
def test_arguments_reach_the_server(engine: Engine, arguments: str, folder: str) -> None:
    container = run(engine, arguments, TINYKV_PASSWORD=PASSWORD)
    engine.until("it serves", lambda: ask(container, "SET", "greeting", "hello") == "OK")
    assert ask(container, "CONFIG", "GET", "maxclients") == ["maxclients", "77"]
    assert "quoted" not in Path(f"/proc/{container.pid}/cmdline").read_text()
    assert (engine.folder / folder / "raft").exists()
    assert engine.stop(container) == 0


@pytest.mark.parametrize(
    ("arguments", "environment", "status", "message"),
    [
        ("--version", {}, 0, "TinyKV server"),
        ("redis-cli --version", {}, 0, "redis-cli"),
        ("", {"TINYKV_PASSWORD_FILE": "/missing"}, 1, "name a file"),
        ("", {"TINYKV_PASSWORD_FILE": "/dev/null"}, 1, "is empty"),
        ("", {"TINYKV_PASSWORD_FILE": "/missing", "TINYKV_PASSWORD": "x"}, 1, "remove one"),
        ("", {"TINYKV_TLS_ONLY": "yes"}, 1, "needs the certificates"),
        ("", {"TINYKV_HOSTS": "single b c"}, 1, "needs a password"),
        ("", {"TINYKV_HOSTS": "a b c", "TINYKV_PASSWORD": "x"}, 1, "is not in TINYKV_HOSTS"),
        ("", {"TINYKV_HOSTS": "single b c", "TINYKV_PASSWORD": "x"}, 1, "cluster-secret"),
    ],
)
def test_it_exits_with_a_message(engine: Engine, arguments: str, environment: dict[str, str], status: int, message: str) -> None:
    container = run(engine, arguments, **environment)
    assert engine.wait(container) == status
    assert message in engine.log(container).read_text()


def test_the_playground_serves_other_hosts(engine: Engine) -> None:
    container = run(engine, "--playground", TINYKV_PASSWORD=PASSWORD, TMPDIR="/data")
    engine.until("it serves", lambda: ask(container, "SET", "greeting", "hello") == "OK")
    assert isinstance(ask(container, "PING", password=None), Exception)
    socket.create_connection((container.address, 8379), timeout=20).close()
    assert engine.stop(container) == 0


def test_a_volume_of_another_user_is_refused(engine: Engine) -> None:
    (engine.folder / "data").mkdir(0o755)
    container = run(engine, "")
    assert engine.wait(container) == 1
    assert "chown -R 999" in engine.log(container).read_text()
