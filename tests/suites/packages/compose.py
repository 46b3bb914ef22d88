"""Reads compose.yaml, and makes the containers that it describes."""

import re
from pathlib import Path
from typing import Any

import redis
import yaml

from engine import Container, Engine

PACKAGING = Path(__file__).resolve().parents[3] / "packaging"
PASSWORD = "a \"quoted\" \\n & $pass 'word' #é"
SECRET = "the secret of the nodes"


def ask(container: Container, *command: str | int, password: str | None = PASSWORD) -> Any:
    """The reply or the error, from one attempt."""
    connection = redis.Connection(host=container.address, password=password, socket_timeout=20, decode_responses=True, protocol=2)
    try:
        connection.send_command(*command)
        return connection.read_response()
    except redis.RedisError as error:
        return error
    finally:
        connection.disconnect()


class Compose:
    services = yaml.safe_load((PACKAGING / "compose.yaml").read_text())["services"]

    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    def containers(self) -> list[Container]:
        dotenv = {"TINYKV_PASSWORD": PASSWORD, "TINYKV_CLUSTER_SECRET": SECRET}
        containers = []
        for name, service in self.services.items():
            assert service["hostname"] == name
            assert (PACKAGING / service["build"]["context"] / service["build"]["dockerfile"]).exists()
            environment = {key: re.sub(r"\$\{(\w+):\?.*}", lambda it: dotenv[it[1]], text) for key, text in service["environment"].items()}
            mounts = {path: self.engine.volume(volume) for volume, path in (line.split(":") for line in service["volumes"])}
            containers.append(Container(name, service.get("command", []), environment, mounts, restarts="restart" in service))
        return containers

    def is_ready(self, container: Container) -> bool:
        return container.execute(self.services[container.name]["healthcheck"]["test"][1:])
