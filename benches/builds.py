#!/usr/bin/env python3
"""CPU per command of two builds of tinykv-server and of redis-server, in many short turns.

All servers run for the whole of a row, and take the load one after the other. The ratio is taken in each round, so drift cancels out.
"""

import argparse
import subprocess
from contextlib import ExitStack
from pathlib import Path
from statistics import median, quantiles

from comparison.servers import ROOT, Launcher, Server

# A test of redis-benchmark or a command, the depth of its pipeline, and the requests of one turn.
ROWS = [
    ("get", 1, 40_000),
    ("get", 16, 400_000),
    ("set", 1, 30_000),
    ("set", 16, 200_000),
    ("zremrangebyscore large -2 -1", 16, 100_000),
]

FILL_LARGE = "zadd large __rand_int__ member:__rand_int__"

RESTRICTED = (
    "on",
    ">pw",
    "~key:*",
    "~large",
    "+@read",
    "+@write",
    "-@dangerous",
    "+config|get",
)


def cpu_ns(server: Server) -> int:
    threads = Path(f"/proc/{server.pid}/task").glob("*/schedstat")
    return sum(int(thread.read_text().split()[0]) for thread in threads)


def turn(
    server: Server, login: list[str], test: str, depth: int, requests: int
) -> float:
    """Nanoseconds of CPU for each command."""
    before = cpu_ns(server)
    load = (
        f"redis-benchmark -p {server.port} -P {depth} -n {requests} -r 100000 -d 64 -q"
    )
    command = test.split() if " " in test else ["-t", test]
    subprocess.run(load.split() + login + command, check=True, capture_output=True)
    return (cpu_ns(server) - before) / requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", type=Path)
    parser.add_argument("after", type=Path)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument(
        "--restricted",
        action="store_true",
        help="clients of the second build log in as a user with rules",
    )
    given = parser.parse_args()
    logins = [[], ["--user", "app", "-a", "pw"] if given.restricted else [], []]
    print(
        "| | before, ns | after | Redis | after / before | quartiles |\n|---|---:|---:|---:|---:|---:|"
    )
    for row in ROWS:
        with ExitStack() as stack:
            servers = []
            for kind, binary in (
                ("tinykv", given.before),
                ("tinykv", given.after),
                ("redis", given.after),
            ):
                launcher = stack.enter_context(
                    Launcher(
                        "redis-server", binary.resolve(), ROOT / "target" / "compare"
                    )
                )
                group = stack.enter_context(launcher.single(kind))
                turn(group.leader, [], "set", 16, 300_000)
                if "large" in row[0]:
                    turn(group.leader, [], FILL_LARGE, 16, 300_000)
                group.settle(1.5)
                servers.append(group.leader)
            if given.restricted:
                with servers[1].connect() as client:
                    client.call("ACL", "SETUSER", "app", *RESTRICTED)
            costs: list[list[float]] = [[], [], []]
            for number in range(given.rounds):
                for at in (number % 2, 1 - number % 2, 2):
                    costs[at].append(turn(servers[at], logins[at], *row))
        low, middle, high = quantiles(
            after / before for before, after in zip(costs[0], costs[1])
        )
        medians = " | ".join(f"{median(each):.0f}" for each in costs)
        print(
            f"| {row[0].upper()} -P {row[1]} | {medians} | {middle:.3f} | {low:.2f} to {high:.2f} |",
            flush=True,
        )


if __name__ == "__main__":
    main()
