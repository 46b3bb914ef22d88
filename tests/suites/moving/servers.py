"""Servers of both kinds on loopback, which end with their test."""

import itertools
import os
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

TINYKV = os.environ["TINYKV_BIN"]
REDIS = os.environ.get("REDIS_SERVER", "redis-server")
# No credentials or proxies of the machine.
ENVIRONMENT = {"PATH": os.environ["PATH"]}
PORTS = itertools.count(22200)

T = TypeVar("T")


def free_port() -> int:
    """Free, as is the one that a node adds to it."""
    while True:
        port = next(PORTS)
        try:
            for each in (port, port + 10000):
                socket.create_server(("127.0.0.1", each)).close()
        except OSError:
            continue
        return port


def until(what: str, ask: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if answer := ask():
                return answer
        except (redis.ConnectionError, OSError):
            pass
        time.sleep(0.01)
    raise TimeoutError(what)


def make_certificate(folder: Path) -> None:
    """The files `cert` and `key` for 127.0.0.1, and `ca`, which has signed them."""
    new_key = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -x509"
    leaf = "-addext basicConstraints=CA:false -addext subjectAltName=IP:127.0.0.1"
    for command in (
        f"{new_key} -subj /CN=authority -keyout ca.key -out ca",
        f"{new_key} -subj /CN=node -keyout key -out cert -CA ca -CAkey ca.key {leaf}",
    ):
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)


class Server:
    def __init__(self, command: list[str], port: int, folder: Path) -> None:
        self.command, self.port, self.folder = command, port, folder
        self.log = folder.with_suffix(".log")
        folder.mkdir()
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, stdout=log, stderr=log, env=ENVIRONMENT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def connect(self, db: int = 0) -> redis.Redis:
        """Replies come as they are, and no command is sent twice."""
        client = redis.Redis(
            "127.0.0.1",
            self.port,
            db,
            protocol=2,
            socket_timeout=60,
            retry=Retry(NoBackoff(), 0),
        )
        client.response_callbacks.clear()
        return client

    def call(self, words: str, *more: Any) -> Any:
        with self.connect() as client:
            return client.execute_command(*words.split(), *more)

    def info(self, field: str) -> str:
        lines = self.call("INFO everything").decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line).get(field, "")

    def wait_for(self, field: str, part: str) -> None:
        until(f"{field} has {part}", lambda: part in self.info(field))


class Servers:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.all: list[Server] = []

    def launch(self, command: str, port: int) -> Server:
        folder = self.folder / f"{len(self.all)}-{port}"
        self.all.append(Server([*command.split(), "--port", str(port)], port, folder))
        return self.all[-1]

    def redis(self, options: str = "", program: str = REDIS) -> Server:
        usual = "--bind 127.0.0.1 --repl-backlog-size 64mb --repl-diskless-sync-delay 0"
        server = self.launch(f"{program} {usual} {options}", free_port())
        until("redis-server answers", lambda: server.call("PING"))
        return server

    def tinykv(self, count: int, options: str = "", ports: list[int] | None = None) -> list[Server]:
        members = list(enumerate(ports or [free_port() for _ in range(count)], 1))
        command = f"{TINYKV} --bind 127.0.0.1 --repl-backlog-size 64mb --election-hold-ms 30000 {options}"
        if count > 1:
            peers = ",".join(f"{number}@127.0.0.1:{port}" for number, port in members)
            command += f" --cluster-secret suites --cluster-peers {peers}"
        nodes = [self.launch(f"{command} --node-id {number}", port) for number, port in members]
        until("all nodes serve", lambda: [node.call("DBSIZE") for node in nodes])
        return nodes


def leader(nodes: list[Server]) -> Server:
    return until(
        "a leader",
        lambda: next((it for it in nodes if it.info("raft_role") == "leader"), None),
    )


def replace_leader(nodes: list[Server]) -> None:
    """Kills the leader, and starts it again when another one leads."""
    old = leader(nodes)
    old.kill()
    leader([node for node in nodes if node is not old])
    old.start()
    until("it is back", lambda: [old.call("DBSIZE")])
