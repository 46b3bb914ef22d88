#!/usr/bin/env python3
"""Requests per second of transactions and scripts, with `appendfsync always`.

A request is everything from MULTI to EXEC, or one EVALSHA. 50 connections send one request at a time; then 20 connections send 16.
"""

import hashlib
from functools import partial

from comparison.connections import keep_busy
from comparison.servers import Server
from comparison.session import arguments, start
from comparison.turns import DEPTHS, compare_rates
from comparison.wire import encode, open_socket

WRITE = "redis.call('SET', KEYS[1], ARGV[1]) return 1"
READ = "return redis.call('GET', KEYS[1])"

# Connections for each pipeline depth.
CONNECTIONS = {1: 50, 16: 20}


def transaction(*commands: tuple[str, ...]) -> list[bytes]:
    """The commands between MULTI and EXEC."""
    return [encode(*command) for command in [("MULTI",), *commands, ("EXEC",)]]


def script(source: str, *args: str) -> list[bytes]:
    """EVALSHA of a script with one key."""
    digest = hashlib.sha1(source.encode(), usedforsecurity=False).hexdigest()
    return [encode("EVALSHA", digest, "1", "key", *args)]


REQUESTS = {
    "MULTI SET SET GET EXEC": transaction(("SET", "a", "100000"), ("SET", "key", "value"), ("GET", "key")),
    "MULTI GET GET GET EXEC": transaction(*[("GET", "key")] * 3),
    "EVALSHA that sets a key": script(WRITE, "value"),
    "EVALSHA that reads a key": script(READ),
}


def reply_bytes(server: Server, request: bytes) -> int:
    """The length of the replies to a request. It is the same each time."""
    end = b"$7\r\nthe-end\r\n"
    with open_socket(server.port) as connection:
        connection.sendall(request + encode("ECHO", "the-end"))
        replies = b""
        while not replies.endswith(end):
            replies += connection.recv(1 << 16)
    return len(replies) - len(end)


def requests_per_second(server: Server, commands: list[bytes], seconds: float) -> list[float]:
    """The rate of all connections together, for each pipeline depth."""
    with server.connect() as client:
        client.call("SET", "key", "value")
        for source in (WRITE, READ):
            client.call("SCRIPT", "LOAD", source)
        # Raises an error reply. The load only counts bytes.
        client.pipeline(commands)
    request = b"".join(commands)
    size = reply_bytes(server, request)

    def rate(depth: int) -> float:
        pipelines = [[request * depth]] * CONNECTIONS[depth]
        answered, elapsed = keep_busy(server, pipelines, lambda replies: len(replies) >= size * depth, seconds)
        return answered * depth / elapsed

    return [rate(depth) for depth in DEPTHS]


def main() -> None:
    """Prints the table."""
    given = arguments(__doc__, rounds=3, seconds=1.0).parse_args()
    with start(given) as session:
        compare_rates(session, "requests per second", REQUESTS, given.rounds, partial(requests_per_second, seconds=given.seconds))


if __name__ == "__main__":
    main()
