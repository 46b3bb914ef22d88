"""The nodes under test, and ways to ask them."""

import base64
import http.client
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import redis

# A key that would become an element if the status page took it for HTML.
MARKUP_KEY = "report:<img/src=x>"


@dataclass(frozen=True)
class Node:
    id: int
    port: int
    http_port: int
    pid: int

    def connect(self, **options: Any) -> redis.Redis:
        return redis.Redis(
            "127.0.0.1",
            self.port,
            protocol=3,
            decode_responses=True,
            socket_timeout=30,
            **options,
        )

    def call(self, command: str) -> Any:
        with self.connect() as client:
            return client.execute_command(*command.split())


def get(port: int, path: str, login: str = "") -> tuple[int, str]:
    """Status and body. `login` is name:password."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}
    connection.request("GET", path, headers=headers if login else {})
    with connection.getresponse() as response:
        return response.status, response.read().decode()


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except ConnectionRefusedError:
            pass
        time.sleep(0.2)
    raise TimeoutError(what)
