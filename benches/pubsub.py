#!/usr/bin/env python3
"""Messages per second that reach all subscribers of a channel.

One connection publishes texts of 64 bytes, one at a time and then in pipelines of 16. It waits for its replies, and stays at most 64
messages ahead of the subscribers.
"""

import selectors
import socket
import time
from functools import partial

from comparison.connections import idle_connections
from comparison.servers import Server
from comparison.session import arguments, positive, start
from comparison.turns import DEPTHS, compare_rates
from comparison.wire import encode, open_socket

TEXT = "x" * 64
MESSAGE = encode("message", "c", TEXT)
SUBSCRIBED = b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"

# The most messages on their way to the subscribers.
AHEAD = 64


def confirm(subscribers: list[socket.socket]) -> None:
    """Reads the replies to SUBSCRIBE."""
    for subscriber in subscribers:
        if (reply := subscriber.recv(len(SUBSCRIBED), socket.MSG_WAITALL)) != SUBSCRIBED:
            raise RuntimeError(f"SUBSCRIBE returned {reply!r}")


def publish(publisher: socket.socket, selector: selectors.BaseSelector, subscribers: int, depth: int, seconds: float) -> float:
    """Publishes for some seconds, waits for the last message, and returns the messages per second. `selector` has all connections."""
    pipeline = encode("PUBLISH", "c", TEXT) * depth
    reply_bytes, delivery_bytes = len(b":%d\r\n" % subscribers), len(MESSAGE) * subscribers
    buffer = bytearray(1 << 16)
    sent = replied_bytes = delivered_bytes = 0
    started = time.perf_counter()
    while True:
        under_way = sent - delivered_bytes // delivery_bytes
        if replied_bytes == sent * reply_bytes:
            elapsed = time.perf_counter() - started
            if elapsed >= seconds and under_way == 0:
                return sent / elapsed
            if elapsed < seconds and under_way + depth <= AHEAD:
                publisher.sendall(pipeline)
                sent += depth
        for key, _ in selector.select(1):
            length = key.data.recv_into(buffer)
            if not length:
                raise ConnectionError("the server closed a connection")
            if key.data is publisher:
                replied_bytes += length
            else:
                delivered_bytes += length


def messages_per_second(server: Server, count: int, seconds: float) -> list[float]:
    """The rate with `count` subscribers, for each pipeline depth."""
    with (
        idle_connections(server, count, encode("SUBSCRIBE", "c"), confirm) as subscribers,
        open_socket(server.port) as publisher,
        selectors.DefaultSelector() as selector,
    ):
        for connection in [*subscribers, publisher]:
            selector.register(connection, selectors.EVENT_READ, connection)
        return [publish(publisher, selector, count, depth, seconds) for depth in DEPTHS]


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3, seconds=1.0)
    parser.add_argument("--subscribers", type=positive, nargs="+", default=[1, 100, 10_000], help="a row for each number (%(default)s)")
    given = parser.parse_args()
    rows = {f"subscribers: {count:,}": count for count in given.subscribers}
    with start(given) as session:
        compare_rates(session, "messages per second", rows, given.rounds, partial(messages_per_second, seconds=given.seconds))


if __name__ == "__main__":
    main()
