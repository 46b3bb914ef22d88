"""RQ through the nodes whose ports are given: jobs with retries, dependencies and results, and workers that wait for them."""

import multiprocessing
import sys
import time

from redis import Redis
from rq import Queue, Retry, SimpleWorker
from rq.job import Job

JOBS = 100


def double(number: int) -> int:
    """A job."""
    return number * 2


def fail_once(port: int, name: str) -> str:
    """A job that works at its second try."""
    if Redis(port=port).incr(name) == 1:
        raise ValueError("not yet")
    return "done"


def work(port: int) -> None:
    """A worker's process."""
    connection = Redis(port=port)
    SimpleWorker([Queue(connection=connection)], connection=connection).work(with_scheduler=False, logging_level="CRITICAL")


def main(ports: list[int]) -> None:
    """Each worker uses another node."""
    workers = [multiprocessing.Process(target=work, args=(port,), daemon=True) for port in ports[:2]]
    for worker in workers:
        worker.start()
    queue = Queue(connection=Redis(port=ports[-1]))
    jobs: list[Job] = []
    for number in range(JOBS):
        jobs.append(queue.enqueue("rq_jobs.double", number))
        if number == JOBS // 2:
            print("half", flush=True)
    jobs.append(queue.enqueue("rq_jobs.fail_once", ports[-1], "rq:tries", retry=Retry(max=2)))
    jobs.append(queue.enqueue("rq_jobs.double", 21, depends_on=jobs[-1]))
    deadline = time.monotonic() + 60
    for job in jobs:
        while not job.is_finished:
            assert time.monotonic() < deadline, f"{job} is {job.get_status()}"
            # If a WATCH fails while RQ enqueues a dependent job, RQ leaves that job to its next maintenance, which is minutes away.
            queue.ready_job_registry.cleanup()
            time.sleep(0.01)
    assert [job.return_value() for job in jobs[:JOBS]] == [number * 2 for number in range(JOBS)]
    assert [job.return_value() for job in jobs[JOBS:]] == ["done", 42]
    for worker in workers:
        # RQ answers SIGTERM with an exception in the signal handler. If that interrupts a destructor, the worker never ends.
        worker.kill()
        worker.join()
    print("RQ: retries, dependencies and results work")


if __name__ == "__main__":
    main([int(port) for port in sys.argv[1:]])
