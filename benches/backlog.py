#!/usr/bin/env python3
"""What a job costs when its queue is far larger than memory: BullMQ, RQ and a stream's consumer group on three nodes.

The leader is killed halfway through the backlog. The script fails if a job is lost or a node dies, never because of a figure.
Run it as root: each node gets a control group that caps its memory.
"""

import argparse
import math
import os
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from statistics import median
from threading import Timer

from comparison.cgroups import capped
from comparison.contenders import ROOT
from comparison.servers import Group
from comparison.session import arguments, positive, start
from comparison.tables import NOTHING, print_head, print_row, print_title, say
from comparison.wire import ReplyError

MB = 1 << 20
MAXMEMORY = "128mb"
# A batch of this size stays in memory.
BATCH_MB = 16
# An election may end a producer or a worker, which then starts again. After more failures than this, the queue fails.
MOST_FAILURES = 5
PROGRESS_SECONDS = 10

SUITES = ROOT / "target/suites"
WORKERS = ROOT / "benches/workers"
PYTHON = (str(SUITES / "python/bin/python"), str(WORKERS / "jobs.py"))


@dataclass(frozen=True)
class Queue:
    """A kind of queue."""

    # A command of tests/suites/lib.sh.
    install: str
    program: tuple[str, ...]
    job_bytes: int


QUEUES = {
    "bullmq": Queue("need_node_clients", ("node", str(WORKERS / "bullmq.js")), 10_240),
    # RQ takes many round trips for a job, so it gets fewer and larger jobs.
    "rq": Queue("need_redis_py rq", (*PYTHON, "rq"), 204_800),
    "stream": Queue("need_redis_py rq", (*PYTHON, "stream"), 10_240),
}


class OutOfTimeError(Exception):
    """The time for a queue is over."""


@dataclass
class Trial:
    """One queue on one cluster."""

    queue: Queue
    group: Group
    job_bytes: int
    deadline: float
    failures: int = 0
    killed_cpu_seconds: float = 0
    killed_peak_bytes: int = 0

    def check_nodes(self) -> None:
        """Raises an error if a node has ended. The status -9 means that it was killed, as the kernel does at the cap."""
        for server in self.group.servers:
            server.check()

    def run(self, verb: str, on_job: Callable[[int], None], *numbers: int) -> bool:
        """Runs the queue's program at the leader, and passes on the jobs that it prints. Returns whether it succeeded."""
        self.group.find_leader()
        node = self.group.leader.process
        command = [*self.queue.program, verb, *map(str, (self.group.leader.port, *numbers))]
        environment = {**os.environ, "NODE_PATH": str(SUITES / "node/node_modules")}
        with subprocess.Popen(command, stdout=subprocess.PIPE, env=environment) as process:
            said = time.monotonic()
            timer = Timer(self.deadline - said, process.kill)
            timer.start()
            try:
                for job in map(int, process.stdout or ()):
                    if time.monotonic() - said > PROGRESS_SECONDS:
                        said = time.monotonic()
                        self.check_nodes()
                        say(f"  {verb}: job {job:,}; resident MB: {[server.resident_bytes() // MB for server in self.group.servers]}")
                    on_job(job)
                    if node.returncode is not None:
                        # The libraries would wait for the killed node. The loop still reads the remaining output.
                        process.kill()
                process.wait()
            finally:
                timer.cancel()
                process.kill()
        self.check_nodes()
        if process.returncode and time.monotonic() >= self.deadline:
            raise OutOfTimeError
        self.failures += process.returncode != 0
        if self.failures > MOST_FAILURES:
            raise RuntimeError(f"the queue's programs failed {self.failures} times")
        return process.returncode == 0

    def fill(self, jobs: int) -> None:
        """Adds jobs that are numbered from 0, and waits for the background work that they cause."""
        # A stream keeps its acknowledged entries.
        self.group.leader.call("DEL", "jobs")
        added: set[int] = set()
        while not self.run("fill", added.add, len(added), jobs, self.job_bytes):
            say("  starting a new producer")
        self.group.settle(most_seconds=60)

    def kill_leader(self) -> None:
        """Kills the leader, and starts it again."""
        self.group.find_leader()
        self.check_nodes()
        victim, *others = self.group.servers
        self.killed_cpu_seconds, self.killed_peak_bytes = victim.cpu_seconds(), victim.peak_bytes()
        say("  killing the leader")
        victim.stop()
        victim.start()
        # The next search for the leader asks the other nodes first.
        self.group.servers = [*others, victim]

    def drain(self, jobs: int, kills: bool) -> tuple[float, float]:
        """Empties the queue. Returns the servers' CPU seconds per job, and the most seconds between two jobs."""
        before = self.group.cpu_seconds()
        missing = set(range(jobs))
        times: list[float] = []

        def on_job(job: int) -> None:
            missing.discard(job)
            times.append(time.monotonic())
            if kills and len(times) == math.ceil(jobs / 2):
                self.kill_leader()

        while not self.run("drain", on_job):
            say("  starting a new worker")
        if missing:
            raise RuntimeError(f"{len(missing):,} jobs are lost, among them {sorted(missing)[:10]}")
        for server in self.group.servers:
            server.wait_until_ready()
        self.group.settle(most_seconds=60)
        self.check_nodes()
        cpu = (self.group.cpu_seconds() + self.killed_cpu_seconds - before) / jobs
        say(f"  {jobs:,} jobs done in {times[-1] - times[0]:.1f} s, {len(times) - jobs} repeated, 0 lost; {cpu * 1e6:,.0f} µs of CPU each")
        return cpu, max((later - earlier for earlier, later in pairwise(times)), default=0)


def measure(name: str, group: Group, given: argparse.Namespace) -> list[str]:
    """The row of one queue."""
    size = given.job_bytes or QUEUES[name].job_bytes
    trial = Trial(QUEUES[name], group, size, time.monotonic() + given.minutes * 60)
    jobs = math.ceil(given.backlog_mb * MB / size)
    batch = min(jobs, math.ceil(BATCH_MB * MB / size))
    say(f"{name}: without a backlog, batches of {batch:,} jobs of {size:,} bytes")
    samples = []
    for _ in range(given.rounds):
        trial.fill(batch)
        samples.append(trial.drain(batch, kills=False)[0])
    say(f"{name}: a backlog of {jobs:,} jobs")
    trial.fill(jobs)
    cpu, pause = trial.drain(jobs, kills=True)
    base = median(samples)
    peak = max(trial.killed_peak_bytes, *(server.peak_bytes() for server in group.servers))
    return [f"{size:,}", f"{base * 1e6:,.0f}", f"{cpu * 1e6:,.0f}", f"{cpu / base:.2f}", f"{peak / MB:.0f}", f"{pause:.2f}"]


def main() -> None:
    """Prints the table. A queue that fails does not stop the others."""
    parser = arguments(__doc__, rounds=3, against=False)
    parser.add_argument("--only", choices=QUEUES, help="measures only this queue")
    parser.add_argument("--backlog-mb", type=positive, default=1024, help="the payload of all jobs together (%(default)s)")
    parser.add_argument("--job-bytes", type=positive, help="the random payload of a job (10 KB; 200 KB for RQ)")
    parser.add_argument("--cap-mb", type=positive, default=256, help="the cap on each node's memory (%(default)s)")
    parser.add_argument("--minutes", type=float, default=15, help="gives up a queue after this time (%(default)s)")
    parser.add_argument("--smoke", action="store_true", help="shows that it works; the figures mean nothing")
    given = parser.parse_args()
    if os.geteuid():
        parser.error("run it as root: it makes control groups")
    if given.smoke:
        given.backlog_mb, given.rounds = 4, 1
    rows = {}
    with start(given, given.smoke) as session:
        for name in [given.only] if given.only else QUEUES:
            subprocess.run(["bash", "-c", f". tests/suites/lib.sh; {QUEUES[name].install}"], cwd=ROOT, stdout=sys.stderr, check=True)
            try:
                with capped(session.tinykv, given.cap_mb) as tinykv, session.launcher.three(tinykv, ("--maxmemory", MAXMEMORY)) as group:
                    rows[name] = measure(name, group, given)
            except OutOfTimeError:
                rows[name] = ["out of time, not verified"]
            except (RuntimeError, OSError, ReplyError) as error:
                say(f"{name} FAILED: {error}")
                rows[name] = ["FAILED"]
    note = f"Each node has `maxmemory {MAXMEMORY}` and a cap of {given.cap_mb} MB. The goal is a ratio of at most 3."
    print_title(f"A backlog of {given.backlog_mb:,} MB", note)
    heads = ("job, bytes", "CPU per job without backlog, µs", "with backlog, µs", "ratio", "peak resident, MB", "longest pause, s")
    print_head("queue", *heads)
    for name, cells in rows.items():
        print_row(name, *cells, *[NOTHING] * (len(heads) - len(cells)))
    sys.exit(["FAILED"] in rows.values())


if __name__ == "__main__":
    main()
