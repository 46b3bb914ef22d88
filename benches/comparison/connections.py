"""A load from many connections, for requests that redis-benchmark cannot send."""

import itertools
import selectors
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from .servers import Server
from .wire import open_socket


class _Sender:
    """A connection that sends its pipelines in a circle, each when the last one is answered."""

    def __init__(self, connection: socket.socket, pipelines: Sequence[bytes], is_complete: Callable[[bytes], bool]) -> None:
        self._connection, self._pipelines, self._is_complete = connection, itertools.cycle(pipelines), is_complete
        self._send()

    def _send(self) -> None:
        self._replies = b""
        self._connection.sendall(next(self._pipelines))

    def receive(self) -> bool:
        """Reads what has arrived. Returns whether that completed the replies to a pipeline."""
        received = self._connection.recv(1 << 16)
        if not received:
            raise ConnectionError("the server closed the connection")
        self._replies += received
        if not self._is_complete(self._replies):
            return False
        self._send()
        return True


def keep_busy(
    server: Server, pipelines: Sequence[Sequence[bytes]], is_complete: Callable[[bytes], bool], seconds: float
) -> tuple[int, float]:
    """Sends each list of `pipelines` on a connection of its own. Returns the number of answered pipelines, and the seconds they took.

    `is_complete` tells whether some bytes are all replies to a pipeline. The load ends after `seconds`, but not before the first answer.
    """
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        connections = [stack.enter_context(open_socket(server.port)) for _ in pipelines]
        answered, started = 0, time.perf_counter()
        for connection, own in zip(connections, pipelines, strict=True):
            selector.register(connection, selectors.EVENT_READ, _Sender(connection, own, is_complete))
        while answered == 0 or time.perf_counter() - started < seconds:
            for key, _ in selector.select(0.1):
                answered += key.data.receive()
        return answered, time.perf_counter() - started
