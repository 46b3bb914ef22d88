"""What a job costs when its queue is far larger than memory: BullMQ, RQ and a stream's consumer group on three nodes.

The leader is killed halfway through the backlog. The part fails if a job is lost or a node dies. Each node gets a control group that caps
its memory, which needs root.
"""

import math
import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from statistics import median
from threading import Timer

from .cgroups import capped
from .conda import SUITES, need
from .contenders import ROOT
from .plan import Plan
from .servers import Group
from .session import Session
from .tables import say

MB = 1 << 20
MAXMEMORY = "128mb"
CAP_MB = 256
# A queue that takes longer is abandoned.
MOST_MINUTES = 15
# A batch of this size stays in memory.
BATCH_MB = 16
# An election may end a producer or a worker, which then starts again. After more failures than this, the queue fails.
MOST_FAILURES = 5
PROGRESS_SECONDS = 10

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
    "Stream with a consumer group": Queue("need_redis_py rq", (*PYTHON, "stream"), 10_240),
    # RQ takes many round trips for a job, so it gets fewer and larger jobs.
    "RQ": Queue("need_redis_py rq", (*PYTHON, "rq"), 204_800),
    "BullMQ": Queue("need_node_clients", ("node", str(WORKERS / "bullmq.js")), 10_240),
}


@dataclass(frozen=True)
class Drained:
    """The result of one queue. CPU time is that of all nodes for one job."""

    job_bytes: int
    cpu_us: float
    cpu_without_backlog_us: float
    peak_mb: float
    longest_pause_seconds: float


class OutOfTimeError(Exception):
    """The time for a queue is over."""


@dataclass
class Trial:
    """One queue on one cluster."""

    queue: Queue
    group: Group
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
        while not self.run("fill", added.add, len(added), jobs, self.queue.job_bytes):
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


def missing() -> list[str]:
    """What the part needs, and this machine does not have."""
    return ["root"] if os.geteuid() else []


def backlog(session: Session, plan: Plan) -> dict[str, Drained | None]:
    """The result of each queue, or `None` if it has run out of time."""
    results: dict[str, Drained | None] = {}
    for name, queue in QUEUES.items():
        need(queue.install)
        with capped(session.tinykv, CAP_MB) as tinykv, session.launcher.three(tinykv, ("--maxmemory", MAXMEMORY)) as group:
            try:
                results[name] = _measure(name, group, plan)
            except OutOfTimeError:
                results[name] = None
    return results


def _measure(name: str, group: Group, plan: Plan) -> Drained:
    size = QUEUES[name].job_bytes
    trial = Trial(QUEUES[name], group, time.monotonic() + MOST_MINUTES * 60)
    jobs = math.ceil(plan.backlog_mb * MB / size)
    batch = min(jobs, math.ceil(BATCH_MB * MB / size))
    say(f"{name}: without a backlog, batches of {batch:,} jobs of {size:,} bytes")
    samples = []
    for _ in range(plan.rounds):
        trial.fill(batch)
        samples.append(trial.drain(batch, kills=False)[0])
    say(f"{name}: a backlog of {jobs:,} jobs")
    trial.fill(jobs)
    cpu, pause = trial.drain(jobs, kills=True)
    peak = max(trial.killed_peak_bytes, *(server.peak_bytes() for server in group.servers))
    return Drained(size, cpu * 1e6, median(samples) * 1e6, peak / MB, pause)
