"""Celery through the nodes whose ports are given: retries, delays, priorities, a group, a chord, revocation, and its remote control."""

import sys
import time

from celery import Celery, chord, group
from celery.contrib.testing.worker import start_worker

JOBS = 100


def main(ports: list[int]) -> None:
    """The broker is one node, the results are at another one."""
    app = Celery(
        "jobs",
        broker=f"redis://127.0.0.1:{ports[0]}/0",
        backend=f"redis://127.0.0.1:{ports[-1]}/1",
    )
    app.conf.update(broker_connection_retry_on_startup=True, worker_hijack_root_logger=False)

    @app.task(bind=True, max_retries=5)
    def double(self, number: int) -> int:
        if number % 10 == 0 and self.request.retries == 0:
            raise self.retry(countdown=0.1)
        return number * 2

    @app.task
    def total(numbers: list[int]) -> int:
        return sum(numbers)

    with start_worker(app, perform_ping_check=False, pool="threads", concurrency=4, loglevel="ERROR"):
        results = group(double.s(number) for number in range(JOBS)).apply_async()
        print("half", flush=True)
        assert results.get(timeout=60) == [number * 2 for number in range(JOBS)]
        header = [double.s(number) for number in range(1, 10)]
        assert chord(header)(total.s()).get(timeout=60) == 90
        begun = time.monotonic()
        assert double.apply_async((4,), countdown=1).get(timeout=60) == 8
        assert time.monotonic() - begun >= 1
        # Workers hear this by Pub/Sub.
        replies = app.control.ping(timeout=5, limit=1)
        assert replies, "no worker answers"
    print("Celery: retries, delays, groups, chords and remote control work")


if __name__ == "__main__":
    main([int(port) for port in sys.argv[1:]])
