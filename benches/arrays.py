#!/usr/bin/env python3
"""CPU time of array commands beside Redis, which must be 8.8 or later (--against). The goal is a ratio of at most 1.2.

The figure of a write includes the work that a server does after its last reply, such as checkpoints.
"""

from contextlib import ExitStack

from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark
from comparison.servers import Server
from comparison.session import arguments, start
from comparison.tables import print_comparison, print_title
from comparison.turns import rotations

ELEMENTS = 100_000
REQUESTS = 100_000
DEPTH = 16
VALUE = "sensor-17:online"

# Each command, and by how much its number of requests is divided.
ROWS = {
    "ARGET": (f"ARGET dense {NUMBER}", 1),
    "ARGET, sparse": (f"ARGET sparse {NUMBER}00000", 1),
    "ARGETRANGE of 100": ("ARGETRANGE dense 100 199", 10),
    "ARGETRANGE of 100 numbers": ("ARGETRANGE times 100 199", 10),
    "ARSCAN of 100, sparse": (f"ARSCAN sparse {NUMBER}00000 {10**15} LIMIT 100", 10),
    "AROP SUM of 1,000": ("AROP numbers 0 999 SUM", 10),
    "AROP SUM of 1,000 large numbers": ("AROP times 0 999 SUM", 10),
    "AROP MAX of 1,000": ("AROP numbers 0 999 MAX", 10),
    "AROP SUM of 100 decimals": ("AROP decimals 0 99 SUM", 10),
    "ARGREP MATCH in 1,000": ("ARGREP dense 0 999 MATCH offline", 40),
    "ARGREP RE in 100": ("ARGREP dense 0 99 RE [0-9]+:off", 100),
    "ARGREP RE in 100 near misses": ("ARGREP dense 0 99 RE [a-z]+-[0-9]{3}:on", 100),
    "ARSET": (f"ARSET dense {NUMBER} {VALUE}", 1),
    "ARSET, sparse": (f"ARSET sparse {NUMBER}00000 {VALUE}", 1),
    "ARINSERT": (f"ARINSERT log {VALUE}", 1),
    "ARRING": (f"ARRING ring 1000 {VALUE}", 1),
    "for comparison, HSET": (f"HSET hash {NUMBER} {VALUE}", 1),
    "for comparison, RPUSH": (f"RPUSH list {VALUE}", 1),
}
WRITES = ("ARSET", "ARINSERT", "ARRING", "HSET", "RPUSH")


def fill(server: Server, elements: int) -> None:
    """Writes the arrays that the commands read and overwrite."""
    with server.connect() as client:
        client.call("ARSET", "numbers", "0", *map(str, range(1000)))
        client.call("ARSET", "times", "0", *(str(1_800_000_000_000 + 997 * nth) for nth in range(1000)))
        client.call("ARSET", "decimals", "0", *(str(nth * 37 / 100) for nth in range(100)))
        for first in range(0, elements, 1000):
            client.call("ARINSERT", "dense", *[VALUE] * 1000)
            client.call("ARMSET", "sparse", *(word for nth in range(first, first + 1000) for word in (f"{nth}00000", VALUE)))


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3)
    parser.add_argument("--smoke", action="store_true", help="a short run that only shows that everything works")
    given = parser.parse_args()
    elements, requests, rounds = (1000, 1600, 1) if given.smoke else (ELEMENTS, REQUESTS, given.rounds)
    with start(given, given.smoke) as session, ExitStack() as stack:
        groups = {each.name: stack.enter_context(session.launcher.single(each)) for each in session.contenders}
        for group in groups.values():
            fill(group.leader, elements)
            group.settle()
        costs: dict[str, dict[str, list[float]]] = {row: {name: [] for name in groups} for row in ROWS}
        for row, (command, divisor) in ROWS.items():
            benchmark = Benchmark(command.split(), DEPTH, requests // divisor, elements)
            for order in rotations(list(groups), rounds):
                for name in order:
                    sample = benchmark.run_to_rest(groups[name]) if command.startswith(WRITES) else benchmark.run(groups[name].leader)
                    costs[row][name].append(sample.cpu_us * 1000)
        print_title("Arrays", f"-P {DEPTH}, {elements:,} values of {len(VALUE)} bytes.")
        print_comparison("CPU per command, ns", costs)


if __name__ == "__main__":
    main()
