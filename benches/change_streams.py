#!/usr/bin/env python3
"""What a change stream costs: the CPU time of a pipelined SET with a matching rule, beside a plain SET, and beside SET and XADD on Redis.

Redis gets the record from its client, as a second command. Its figure is the sum of both commands, which are measured one after the other.
"""

from collections.abc import Sequence
from statistics import median

from comparison.data import NUMBER, VALUE_BYTES
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group
from comparison.session import arguments, positive, start
from comparison.sharded import cluster
from comparison.tables import print_head, print_row, ratio
from comparison.turns import rotations

KEYS = 100_000
REQUESTS = 400_000
MAXLEN = "100000"

SET = ("-t", "set")
RECORD = ("op", "set", "prev", "1800000000000-0", "key", f"key:{NUMBER}", "type", "string", "value", "x" * VALUE_BYTES)
XADD = ("xadd", "changes", "maxlen", "~", MAXLEN, "*", *RECORD)

# The prefix of the rule. redis-benchmark's keys begin with `key:`.
PREFIXES = {"no rule": None, "another prefix": "other:", "a matching rule": "key:"}

# Regions and nodes.
LAYOUTS = {"1 node": (1, 1), "3 nodes": (1, 3), "3 nodes, sharded": (3, 3)}


def cpu_us(group: Group, sends: Sequence[str], requests: int) -> float:
    """The CPU time of all servers for one command."""
    return Benchmark(sends, 16, requests, KEYS).run_to_rest(group).cpu_us


def with_rule(group: Group, prefix: str | None, requests: int) -> float:
    """The CPU time of SET while a rule has this prefix."""
    group.leader.call("RAFT.CHANGES", "DEL", "changes")
    if prefix is not None:
        group.leader.call("RAFT.CHANGES", "ADD", "changes", "PREFIX", prefix, "MAXLEN", MAXLEN, "VALUES")
    return cpu_us(group, SET, requests)


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3)
    parser.add_argument("--divisor", type=positive, default=1, help="divides the number of requests (%(default)s)")
    given = parser.parse_args()
    requests = REQUESTS // given.divisor
    with start(given) as session:
        rival = session.rivals[0]
        print_head("layout", *(f"{case} (µs)" for case in PREFIXES), "matching, to no rule", f"SET and XADD on {rival.name} (µs)")
        for layout, (regions, nodes) in LAYOUTS.items():
            launch = session.launcher.single if nodes == 1 else session.launcher.three
            with cluster(session, regions, nodes) as group, launch(rival) as other:
                samples: dict[str, list[float]] = {case: [] for case in PREFIXES}
                of_rival = []
                for fresh in (group, other):
                    cpu_us(fresh, SET, requests)
                for turn in rotations(list(PREFIXES), given.rounds):
                    for case in turn:
                        samples[case].append(with_rule(group, PREFIXES[case], requests))
                    of_rival.append(cpu_us(other, SET, requests) + cpu_us(other, XADD, requests))
                cost = ratio(samples["a matching rule"], samples["no rule"])
                print_row(layout, *(f"{median(times):.2f}" for times in samples.values()), f"{cost:.2f}", f"{median(of_rival):.2f}")


if __name__ == "__main__":
    main()
