#!/usr/bin/env python3
"""Jobs per second that reach blocked workers, with few workers and with many.

Each worker waits in BRPOP for 30 queues. One connection pushes jobs of 64 bytes, one at a time and then in pipelines of 16. It pushes
the next jobs when the workers have received the last ones.
"""

import selectors
import socket
import time
from functools import partial

from comparison.connections import idle_connections
from comparison.servers import Server, until
from comparison.session import arguments, positive, start
from comparison.turns import DEPTHS, compare_rates
from comparison.wire import Client, encode

QUEUES = [f"queue:{number:02}" for number in range(30)]
WAIT = encode("BRPOP", *QUEUES, 0)
JOB = "x" * 64
PUSHES = [encode("LPUSH", queue, JOB) for queue in QUEUES]
REPLY_BYTES = len(encode(QUEUES[0], JOB))


def push(producer: Client, selector: selectors.BaseSelector, depth: int, seconds: float) -> float:
    """Pushes jobs for some seconds, and returns the jobs per second. `selector` has the workers."""
    pushed = taken = 0
    started = time.perf_counter()
    while time.perf_counter() - started < seconds:
        producer.pipeline([PUSHES[(pushed + nth) % len(PUSHES)] for nth in range(depth)])
        pushed += depth
        while taken < pushed:
            for key, _ in selector.select():
                if not (reply := key.data.recv(REPLY_BYTES, socket.MSG_WAITALL)).startswith(b"*2\r\n"):
                    raise RuntimeError(f"BRPOP returned {reply!r}")
                key.data.sendall(WAIT)
                taken += 1
    return taken / (time.perf_counter() - started)


def jobs_per_second(server: Server, count: int, seconds: float) -> list[float]:
    """The rate with `count` workers, for each pipeline depth."""
    with server.connect() as producer, selectors.DefaultSelector() as selector:

        def confirm(workers: list[socket.socket]) -> None:
            for worker in workers:
                selector.register(worker, selectors.EVENT_READ, worker)
            until("the workers are blocked", lambda: int(producer.info("clients")["blocked_clients"]) == len(selector.get_map()))

        with idle_connections(server, count, WAIT, confirm):
            return [push(producer, selector, depth, seconds) for depth in DEPTHS]


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3, seconds=1.0)
    parser.add_argument("--workers", type=positive, nargs="+", default=[20, 2_000, 16_000], help="a row for each number (%(default)s)")
    given = parser.parse_args()
    rows = {f"workers: {count:,}": count for count in given.workers}
    with start(given) as session:
        compare_rates(session, "jobs per second", rows, given.rounds, partial(jobs_per_second, seconds=given.seconds))


if __name__ == "__main__":
    main()
