"""Runs the redis-benchmark on the PATH. Every contender gets its load from this one program."""

import csv
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass, replace

from .contenders import find_program
from .data import VALUE_BYTES
from .launcher import SLOTS
from .servers import Group, Server

CLIENTS = 50

TIMEOUT_SECONDS = 600

# The columns of --csv behind the first.
FIGURES = 7


@dataclass(frozen=True)
class Sample:
    """The figures of one run. With -P 16, the latencies are those of a whole pipeline."""

    rps: float
    p50_ms: float
    p99_ms: float
    max_ms: float
    # CPU time of the servers for each request.
    cpu_us: float


@dataclass(frozen=True)
class Benchmark:
    """One run of redis-benchmark."""

    # `-t TEST`, or the words of a command.
    sends: Sequence[str]
    depth: int
    requests: int
    # The number of random keys or elements. `None` keeps redis-benchmark's defaults: one key, one member, values of 3 bytes.
    keys: int | None
    clients: int = CLIENTS

    def for_cluster(self) -> "Benchmark":
        """The same from cluster clients. They draw the slot apart from the key's number, so fewer numbers give as many keys."""
        return replace(self, sends=["--cluster", *self.sends], keys=self.keys and max(self.keys // SLOTS, 1))

    def run(self, server: Server) -> Sample:
        """Sends the load. The CPU time ends with the last reply."""
        options = ["-h", "127.0.0.1", "-p", server.port, "-c", self.clients, "-n", self.requests, "-P", self.depth, "--csv"]
        if self.keys:
            options += ["-d", VALUE_BYTES, "-r", self.keys]
        command = [str(find_program("redis-benchmark")), *map(str, options), *self.sends]
        before = server.cpu_seconds()
        ran = subprocess.run(command, check=False, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        server.check()
        cpu_us = (server.cpu_seconds() - before) * 1e6 / self.requests
        # The first column repeats the command, and does not escape its quotes.
        lines = [line.rsplit(",", FIGURES)[1:] for line in ran.stdout.splitlines() if line.startswith('"')]
        results = list(csv.DictReader(map(",".join, lines)))
        if ran.returncode != 0 or len(results) != 1:
            raise RuntimeError(f"redis-benchmark {' '.join(self.sends)} failed on {server.contender.name}:\n{ran.stdout}{ran.stderr}")
        rps, p50_ms, p99_ms, max_ms = (float(results[0][name]) for name in ("rps", "p50_latency_ms", "p99_latency_ms", "max_latency_ms"))
        return Sample(rps, p50_ms, p99_ms, max_ms, cpu_us)

    def run_to_rest(self, group: Group, to: Server | None = None) -> Sample:
        """Sends the load, by default to the leader. The CPU time is that of all servers until they rest, so deferred work counts."""
        before = group.cpu_seconds()
        sample = self.run(to or group.leader)
        group.settle()
        for server in group.servers:
            server.check()
        return replace(sample, cpu_us=(group.cpu_seconds() - before) * 1e6 / self.requests)
