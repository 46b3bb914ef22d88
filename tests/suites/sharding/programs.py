"""Runs programs that use client libraries, and judges what they saw.

A program gets its NAME and the ports, and works in rounds until it is killed. In round N it sets the key NAME:N to N, and appends N to the
list {NAME:N % LISTS}. It may do more. Then it prints one line: "N ok", "N wrong WHAT" for a wrong result, or "N error TEXT".

The writes of every good round must be there, once and in order. A round may fail only if it met a kill of a node that the program uses,
and only by a broken connection. Such a round may also append twice, because libraries send commands again.
If a node dies so slowly that it seems frozen, subscribers on the other nodes may lose their connection too.
"""

import re
import subprocess
import sys
import threading
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from nodes import until

HERE = Path(__file__).parent
REDIS_PY = [sys.executable, HERE / "rounds.py"]
LISTS = 16
SUBSCRIBER_LOST = "the subscriber has lost its connection"
# What the libraries say of a node that is gone, or still starts.
BROKEN = re.compile(
    "ConnectionError|BusyLoadingError|LOADING|ECONNRE|EPIPE|Connection is closed|Socket closed|broken connection"
    # node-redis keeps commands for a lost node, until they time out or it gives the node up.
    "|waiting to be sent|DisconnectsClientError"
)


@dataclass
class Round:
    number: int
    outcome: str
    began: float
    ended: float


class Program:
    def __init__(self, cluster, name, command, ports):
        self.cluster, self.name, self.ports, self.rounds = cluster, name, ports, []
        self.process = subprocess.Popen([*command, name, *map(str, ports)], stdout=subprocess.PIPE, text=True)
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self):
        began = time.time()
        for line in self.process.stdout:
            number, outcome = line.strip().split(" ", 1)
            self.rounds.append(Round(int(number), outcome, began, time.time()))
            began = self.rounds[-1].ended

    def stop(self):
        self.process.kill()
        self.process.wait()
        self.reader.join()

    def wait_for_good_rounds(self, since):
        """Waits for a good round on each of its lists in a row."""

        def has_them():
            assert self.process.poll() is None, f"{self.name} has ended"
            return sum(one.outcome == "ok" and one.began > since for one in self.rounds[-LISTS:]) == LISTS

        try:
            until(f"{self.name} gets on", has_them)
        except TimeoutError as error:
            error.add_note(f"its last rounds: {self.rounds[-LISTS:]}")
            raise

    def met_a_kill(self, one):
        kills = (kill for kill in self.cluster.kills if kill.began < one.ended and one.began < kill.ended)
        return any(kill.port in self.ports or (kill.seemed_frozen and SUBSCRIBER_LOST in one.outcome) for kill in kills)

    def check(self, client):
        good = [one for one in self.rounds if one.outcome == "ok"]
        failed = [one for one in self.rounds if one.outcome != "ok"]
        faults = [one for one in failed if not (one.outcome.startswith("error") and BROKEN.search(one.outcome) and self.met_a_kill(one))]
        assert not faults, f"{self.name}: {len(faults)} rounds fail for no good reason: {faults[:5]}; {self.cluster.kills}"
        pipeline = client.pipeline(transaction=False)
        for one in good:
            pipeline.get(f"{self.name}:{one.number}")
        values = pipeline.execute()
        lists = [[int(number) for number in client.lrange(f"{{{self.name}:{nth}}}", 0, -1)] for nth in range(LISTS)]
        counts = Counter(number for numbers in lists for number in numbers)
        for one, value in zip(good, values, strict=True):
            assert value == b"%d" % one.number and counts[one.number], f"{self.name}: a write of {one} is lost"
            assert counts[one.number] == 1 or self.met_a_kill(one), f"{self.name}: {one} has appended twice"
        once = {one.number for one in good if counts[one.number] == 1}
        for numbers in lists:
            assert [number for number in numbers if number in once] == sorted(once & set(numbers)), f"{self.name}: disorder in {numbers}"
        longest = max(one.ended - one.began for one in self.rounds[1:])
        print(f"{self.name}: {len(good)} good rounds, {len(failed)} broken by kills, nothing lost; the longest took {longest:.1f} s")


class Programs:
    """They run as long as the block lasts. `commands` has the command and the ports of each, by name."""

    def __init__(self, cluster, commands):
        self.cluster = cluster
        self.all = [Program(cluster, name, command, ports) for name, (command, ports) in commands.items()]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for program in self.all:
            program.stop()

    def get_on(self):
        """Waits until all work that have a living node."""
        since = time.time()
        for program in self.all:
            if any(node.port in program.ports for node in self.cluster.living()):
                program.wait_for_good_rounds(since)

    def outlive(self, node):
        """Kills a node. The programs must go on without it, and again with it."""
        with self.cluster.without(node, recover=self.get_on):
            self.get_on()

    def check(self, client):
        for program in self.all:
            program.check(client)
