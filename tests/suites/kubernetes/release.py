"""A release of the chart in a namespace of its own, as its operator sees it through helm and kubectl."""

import base64
import json
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis

PACKAGING = Path(__file__).resolve().parents[3] / "packaging"
PATIENCE_S = 300
# The only namespace whose names DNS caches.
CACHED = "cached"


def run(*command: str | Path, stdin: str = "", fails: bool = False) -> str:
    """The output; with the errors, if the command is expected to fail."""
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
    assert (done.returncode != 0) == fails, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr if fails else done.stdout


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(2)


class Release:
    def __init__(self, namespace: str, name: str = "tinykv") -> None:
        self.namespace, self.name = namespace, name
        self.program = "helm"
        self.values: dict[str, Any] = {} if namespace == CACHED else {"dnsCacheSeconds": 0}
        # The options of its clients, for redis.SSLConnection.
        self.tls: dict[str, str] = {}

    def kubectl(self, words: str, *more: str, **how: Any) -> str:
        return run("kubectl", "-n", self.namespace, *words.split(), *more, **how)

    def get(self, what: str) -> Any:
        return json.loads(self.kubectl(f"get {what} -o json"))

    def helm(self, verb: str, *options: str | Path, **how: Any) -> str:
        return run(self.program, verb, self.name, "-n", self.namespace, *options, **how)

    def install(self, *options: str, **values: Any) -> None:
        self.values |= values
        self.helm("install", PACKAGING / "helm", "--wait", "-f", "-", *options, stdin=json.dumps(self.values))
        self.await_nodes(values.get("replicas", 3))

    def upgrade(self, *options: str, **values: Any) -> None:
        """Changes these values, and keeps the others."""
        self.values |= values
        self.helm("upgrade", PACKAGING / "helm", "-f", "-", *options, stdin=json.dumps(self.values))

    def failed_upgrade(self, *options: str, **values: Any) -> str:
        return self.helm("upgrade", PACKAGING / "helm", "-f", "-", *options, stdin=json.dumps(self.values | values), fails=True)

    def refuses(self, advice: str, **values: Any) -> None:
        before = self.get(f"statefulset/{self.name}")["spec"]
        message = self.failed_upgrade(**values)
        assert "REFUSED" in message and advice in message, message
        assert self.get(f"statefulset/{self.name}")["spec"] == before

    def secret(self, key: str) -> str:
        return base64.b64decode(self.get(f"secret/{self.name}")["data"][key]).decode()

    def make_secret(self, name: str, data: dict[str, str]) -> None:
        self.kubectl(f"create secret generic {name}", *(f"--from-literal={key}={text}" for key, text in data.items()))

    def pods(self) -> list[Any]:
        return self.get(f"pods -l app.kubernetes.io/name={self.name}")["items"]

    def uids(self) -> list[str]:
        return [pod["metadata"]["uid"] for pod in self.pods()]

    def connect(self, host: str = "", **options: Any) -> redis.Connection:
        """To the Service by default."""
        options |= {"host": host or f"{self.name}.{self.namespace}.svc", "decode_responses": True, "protocol": 2}
        options |= {"socket_connect_timeout": 2, "socket_timeout": 20}
        if self.tls:
            return redis.SSLConnection(port=6380, ssl_check_hostname=not host, **self.tls, **options)
        return redis.Connection(**options)

    def ask(self, *command: str | int, host: str = "", **login: str) -> Any:
        """The reply or the error, from one attempt."""
        connection = self.connect(host, **(login or {"password": self.secret("password")}))
        try:
            connection.send_command(*command)
            return connection.read_response()
        except redis.RedisError as error:
            return error
        finally:
            connection.disconnect()

    def ask_all(self, *command: str | int) -> list[Any]:
        password = self.secret("password")
        hosts = [pod["status"].get("podIP") for pod in self.pods()]
        return [host and self.ask(*command, host=host, password=password) for host in hosts]

    def info(self, field: str) -> list[str]:
        """Of each pod; empty for one that does not answer."""
        return [str(reply).partition(f"\n{field}:")[2].partition("\r")[0] for reply in self.ask_all("INFO")]

    def config(self, directive: str) -> list[str]:
        return [value for _, value in self.ask_all("CONFIG", "GET", directive)]

    def await_nodes(self, count: int) -> None:
        def is_ready(pod: Any) -> bool:
            conditions = {it["type"]: it["status"] for it in pod["status"].get("conditions", [])}
            return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]

        until(f"{count} pods are ready", lambda: [is_ready(pod) for pod in self.pods()] == [True] * count)
        until("just these vote", lambda: self.info("raft_num_nodes") == self.info("raft_num_voting_nodes") == [str(count)] * count)
        until("no slots move", lambda: set(self.info("raft_sharding")) <= {"off", "balanced"})
        until("the Service answers", lambda: self.ask("PING") == "PONG")

    def lose_volume(self, ordinal: int) -> None:
        """Waits until a new node has taken its place."""
        ids = self.info("raft_node_id")
        self.kubectl(f"delete pvc/data-{self.name}-{ordinal} pod/{self.name}-{ordinal} --wait=false")
        self.await_nodes(len(ids))
        assert [at for at, new in enumerate(self.info("raft_node_id")) if new != ids[at]] == [ordinal]
