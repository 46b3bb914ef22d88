#!/usr/bin/env python3
"""Jobs per second that reach workers in BRPOP, beside redis-server, with few and with many workers that are idle.

Each worker waits for 30 queues. One connection pushes, one job at a time and in pipelines of 16. It sends the next ones when the
workers have got theirs and wait again. Both servers run by turns.
"""

from __future__ import annotations

import resource
import selectors
import socket
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent))

from comparison.servers import until
from comparison.turns import arguments, compare
from comparison.wire import Client, encode

QUEUES = [f"queue:{number:02}" for number in range(30)]
WAIT = encode("BRPOP", *QUEUES, 0)
JOB = "x" * 64
REPLY_BYTES = len(encode(QUEUES[0], JOB))

# Connections that are opened before the server is asked for them: its queue of new ones is not long.
OPENED_AT_ONCE = 100


def until_blocked(client: Client, count: int) -> None:
    """Waits until the server has this many blocked clients."""
    until(
        f"{count} clients are blocked",
        lambda: client.info("clients")["blocked_clients"] == str(count),
    )


def hire(client: Client, port: int, count: int) -> list[socket.socket]:
    """Connections that wait for jobs."""
    workers: list[socket.socket] = []
    while len(workers) < count:
        for _ in range(min(OPENED_AT_ONCE, count - len(workers))):
            workers.append(socket.create_connection(("127.0.0.1", port)))
            workers[-1].sendall(WAIT)
        until_blocked(client, len(workers))
    return workers


def jobs_per_second(port: int, count: int, at_once: int, seconds: float) -> float:
    """How many jobs are handed over in a second."""
    with Client(port) as producer, selectors.DefaultSelector() as selector:
        workers = hire(producer, port, count)
        for worker in workers:
            selector.register(worker, selectors.EVENT_READ, worker)
        pushed = taken = 0
        started = time.perf_counter()
        while time.perf_counter() - started < seconds:
            queues = (QUEUES[(pushed + nth) % len(QUEUES)] for nth in range(at_once))
            producer.pipeline([encode("LPUSH", queue, JOB) for queue in queues])
            pushed += at_once
            while taken < pushed:
                for key, _ in selector.select():
                    reply = key.data.recv(REPLY_BYTES, socket.MSG_WAITALL)
                    assert reply.startswith(b"*2\r\n"), reply
                    key.data.sendall(WAIT)
                    taken += 1
        rate = taken / (time.perf_counter() - started)
        for worker in workers:
            worker.close()
        until_blocked(producer, 0)
    return rate


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, seconds=2.0)
    parser.add_argument("--workers", type=int, nargs="+", default=[20, 2_000, 16_000])
    given = parser.parse_args()
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))

    def prepare(client: Client) -> None:
        client.call("CONFIG", "SET", "maxclients", str(max(given.workers) + 100))

    rows = {f"{count:,} workers": count for count in given.workers}
    compare(given, rows, prepare, jobs_per_second)


if __name__ == "__main__":
    main()
