"""An open-loop load: SETs and GETs at a fixed average rate, however slow the replies are.

Latency counts from the time at which a request is due, so a stall also counts against the requests that it delays.
"""

import gc
import json
import math
import pickle
import random
import select
import socket
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass

from .contenders import ROOT
from .data import VALUE, key_name
from .plan import Plan
from .promise import Confirmation
from .servers import PATIENCE_SECONDS
from .wire import encode, open_socket

# A connection carries one request at a time, as in a client library's pool. A request that finds none free waits for one.
# The number must exceed the rate times the latency, or the pool limits the slowest server. select takes no more than 1,024.
CONNECTIONS = 500

# Requests at the start of a sample that do not count.
WARM_UP_SHARE = 0.1


@dataclass(frozen=True)
class Latencies:
    """One sample."""

    set_p50_ms: float
    set_p99_ms: float
    get_p50_ms: float
    get_p99_ms: float


@dataclass(frozen=True)
class Request:
    """A SET with its confirmation, or a GET."""

    # Seconds after the start of the load.
    due: float
    is_set: bool
    encoded: bytes
    reply_lines: int


def send_at_rate(port: int, rate: int, confirmation: Confirmation, plan: Plan) -> Latencies:
    """Sends the load from a new process. In this one, it would compete with the proxies' threads for the interpreter."""
    order, timeout = pickle.dumps((port, rate, confirmation, plan)), plan.latency_seconds + PATIENCE_SECONDS
    ran = subprocess.run(
        [sys.executable, "-m", __name__], input=order, stdout=subprocess.PIPE, cwd=ROOT / "benches", timeout=timeout, check=True
    )
    return Latencies(*json.loads(ran.stdout))


def _schedule(rate: int, confirmation: Confirmation, plan: Plan) -> Iterator[Request]:
    """Random arrivals (a Poisson process), of which half are SETs. Every server gets the same ones."""
    draws, due = random.Random(rate), 0.0
    while (due := due + draws.expovariate(rate)) < plan.latency_seconds:
        key = key_name(draws.randrange(plan.keys))
        if draws.random() < 0.5:
            yield Request(due, True, b"".join([encode("SET", key, VALUE), *confirmation.commands]), 1 + confirmation.lines)
        else:
            yield Request(due, False, encode("GET", key), 2)


def _send(port: int, rate: int, confirmation: Confirmation, plan: Plan) -> list[float]:
    """Returns the fields of `Latencies`."""
    unsent = deque(_schedule(rate, confirmation, plan))
    waits: dict[bool, list[float]] = {True: [], False: []}
    # A collection would pause the load, and the pause would count as latency.
    gc.disable()
    with ExitStack() as stack:
        free = [stack.enter_context(open_socket(port)) for _ in range(CONNECTIONS)]
        busy: dict[socket.socket, tuple[Request, bytearray]] = {}
        began = time.perf_counter()
        while unsent or busy:
            while unsent and free and began + unsent[0].due <= time.perf_counter():
                connection, request = free.pop(), unsent.popleft()
                connection.sendall(request.encoded)
                busy[connection] = (request, bytearray())
            # Unlike epoll, select takes a timeout of less than a millisecond.
            timeout = max(began + unsent[0].due - time.perf_counter(), 0) if unsent and free else None
            for connection in select.select(busy, [], [], timeout)[0]:
                request, replies = busy[connection]
                if not (received := connection.recv(1 << 12)):
                    raise ConnectionError("the server closed the connection")
                replies += received
                # An error, or a missing key.
                if b"-" in replies:
                    raise RuntimeError(f"a request has failed: {bytes(replies)!r}")
                if replies.count(b"\n") == request.reply_lines:
                    if request.due >= WARM_UP_SHARE * plan.latency_seconds:
                        waits[request.is_set].append(time.perf_counter() - began - request.due)
                    del busy[connection]
                    free.append(connection)
    return [_percentile_ms(waits[is_set], percent) for is_set in (True, False) for percent in (50, 99)]


def _percentile_ms(seconds: list[float], percent: int) -> float:
    return 1000 * sorted(seconds)[math.ceil(len(seconds) * percent / 100) - 1]


if __name__ == "__main__":
    print(json.dumps(_send(*pickle.load(sys.stdin.buffer))))
