#!/usr/bin/env python3
"""CPU time for a job that comes and goes, with the checkpoints and compactions that it causes.

One client sends all commands without waiting for replies. A queue always holds the same number of jobs.
"""

from collections.abc import Callable, Iterator

from comparison.contenders import Contender
from comparison.session import arguments, positive, start
from comparison.tables import print_comparison
from comparison.turns import by_turns
from comparison.wire import encode

WAITING = 1000

# The commands that add job number n, and those that finish it.
Queue = tuple[Callable[[int], bytes], Callable[[int], bytes]]

QUEUES: dict[str, Queue] = {
    "ZADD, ZPOPMIN": (lambda n: encode("ZADD", "queue", n, f"job:{n}"), lambda _: encode("ZPOPMIN", "queue")),
    "SADD, SREM": (lambda n: encode("SADD", "queue", f"job:{n}"), lambda n: encode("SREM", "queue", f"job:{n}")),
    "HSET of a new key, DEL": (lambda n: encode("HSET", f"job:{n}", "data", "x" * 64), lambda n: encode("DEL", f"job:{n}")),
    "SET NX EX, DEL": (lambda n: encode("SET", f"lock:{n}", "owner", "NX", "EX", 60), lambda n: encode("DEL", f"lock:{n}")),
    "RPUSH, LPOP": (lambda n: encode("RPUSH", "queue", f"job:{n}"), lambda _: encode("LPOP", "queue")),
}


def commands(queue: Queue, jobs: int) -> Iterator[bytes]:
    """Each job is finished when `WAITING` newer ones have been added."""
    add, finish = queue
    for number in range(jobs):
        yield add(number)
        if number >= WAITING:
            yield finish(number - WAITING)


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=5)
    parser.add_argument("--jobs", type=positive, default=200_000, help="of each sample (%(default)s)")
    given = parser.parse_args()
    rows = {name: list(commands(queue, given.jobs)) for name, queue in QUEUES.items()}
    with start(given) as session:

        def measure(contender: Contender, sent: list[bytes]) -> dict[str, float]:
            with session.launcher.single(contender) as group:
                before = group.cpu_seconds()
                group.leader.load(sent)
                group.settle()
                return {"": (group.cpu_seconds() - before) * 1e9 / given.jobs}

        print_comparison("CPU per job, ns", by_turns(session.contenders, rows, given.rounds, measure))


if __name__ == "__main__":
    main()
