"""The producers and the workers of RQ and of a stream for backlog.py. The first argument is `rq` or `stream`. Then follows one of:

    fill PORT FIRST END BYTES   adds the jobs from FIRST to before END, and prints the number of each acknowledged one
    drain PORT                  prints the number of each intact job that it does, and succeeds when the queue is empty

Only one worker runs at a time. So a new worker takes over all unfinished jobs.
"""

import os
import sys
from zlib import crc32

from redis import Redis, RedisError
from rq import Queue, SimpleWorker

KEY = "jobs"
GROUP = "workers"
AT_ONCE = 10


def do(number: int, payload: bytes, checksum: int) -> None:
    """A job. A damaged one counts as lost."""
    if crc32(payload) == checksum:
        print(number, flush=True)


def fill(kind: str, client: Redis, first: int, end: int, size: int) -> None:
    """Adds jobs in pipelines."""
    queue = Queue(KEY, client)
    if kind == "stream" and not client.exists(KEY):
        client.xgroup_create(KEY, GROUP, mkstream=True)
    for start in range(first, end, AT_ONCE):
        payloads = {number: os.urandom(size) for number in range(start, min(start + AT_ONCE, end))}
        jobs = [(number, payload, crc32(payload)) for number, payload in payloads.items()]
        if kind == "rq":
            queue.enqueue_many([Queue.prepare_data("jobs.do", job, description="job", result_ttl=0) for job in jobs])
        else:
            pipeline = client.pipeline(transaction=False)
            for number, payload, checksum in jobs:
                pipeline.xadd(KEY, {"number": number, "payload": payload, "sum": checksum})
            pipeline.execute()
        print(*payloads, sep="\n", flush=True)


def drain_rq(client: Redis) -> None:
    """Runs a worker that does not fork."""
    queue = Queue(KEY, client)
    # RQ itself would notice abandoned jobs only after minutes.
    holders = (queue.intermediate_queue, queue.started_job_registry, queue.failed_job_registry)

    def unfinished() -> set[str]:
        return {job_id for holder in holders for job_id in holder.get_job_ids() if queue.fetch_job(job_id)}

    for job_id in unfinished():
        queue.push_job_id(job_id, at_front=True)
    worker = SimpleWorker([queue], connection=client)
    # At its end, the worker sometimes waits a minute for its Pub/Sub thread. That thread ends with the process anyway.
    worker.unsubscribe = lambda: None
    worker.work(max_idle_time=1, logging_level="ERROR")
    if queue.count or unfinished():
        sys.exit("RQ's worker has left jobs behind")


def drain_stream(client: Redis) -> None:
    """Reads the pending entries, and then the new ones."""
    for position in ("0", ">"):
        while (reply := client.xreadgroup(GROUP, "worker", {KEY: position}, count=AT_ONCE, block=100)) and reply[0][1]:
            for entry, fields in reply[0][1]:
                do(int(fields[b"number"]), fields[b"payload"], int(fields[b"sum"]))
                client.xack(KEY, GROUP, entry)


def main(kind: str, verb: str, port: str, *numbers: str) -> None:
    """Does not retry: a repeated read would leave jobs pending. backlog.py starts a failed program again."""
    client = Redis("127.0.0.1", int(port), socket_timeout=None, retry=None)
    if verb == "fill":
        fill(kind, client, *map(int, numbers))
    else:
        {"rq": drain_rq, "stream": drain_stream}[kind](client)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except RedisError as error:
        sys.exit(str(error))
