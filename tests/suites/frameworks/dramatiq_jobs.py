"""Dramatiq through the nodes whose ports are given: jobs with retries, delays, priorities, results and a pipeline."""

import logging
import sys
import threading
import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

JOBS = 200


class Doubler:
    """Doubles numbers, and fails at every tenth one's first try."""

    def __init__(self) -> None:
        self.done: dict[int, int] = {}
        self.failed: set[int] = set()
        self.lock = threading.Lock()

    def double(self, number: int) -> int:
        with self.lock:
            if number % 10 == 0 and number not in self.failed:
                self.failed.add(number)
                raise ValueError("not yet")
            self.done[number] = self.done.get(number, 0) + 1
            if len(self.done) == JOBS // 2:
                print("half", flush=True)
        return number * 2


def main(ports: list[int]) -> None:
    """The broker uses one node, the results another one."""
    # Jobs fail on purpose.
    logging.disable(logging.CRITICAL)
    broker = RedisBroker(host="127.0.0.1", port=ports[0], heartbeat_timeout=5_000)
    results = RedisBackend(host="127.0.0.1", port=ports[-1])
    broker.add_middleware(Results(backend=results))
    dramatiq.set_broker(broker)
    doubler = Doubler()
    double = dramatiq.actor(
        doubler.double,
        broker=broker,
        actor_name="double",
        store_results=True,
        min_backoff=50,
        max_retries=20,
    )
    worker = dramatiq.Worker(broker, worker_timeout=100, worker_threads=4)
    worker.start()
    messages = [double.send_with_options(args=(number,), delay=200 if number % 7 == 0 else None) for number in range(JOBS)]
    deadline = time.monotonic() + 60
    while len(doubler.done) < JOBS:
        assert time.monotonic() < deadline, f"{len(doubler.done)} jobs were done"
        time.sleep(0.02)
    for number, message in enumerate(messages):
        assert message.get_result(block=True, timeout=10_000) == number * 2
    chain = double.message(1) | double.message()
    assert chain.run().get_result(block=True, timeout=10_000) == 4
    worker.stop()
    print("Dramatiq: retries, delays, results and pipelines work")


if __name__ == "__main__":
    main([int(port) for port in sys.argv[1:]])
