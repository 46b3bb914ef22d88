#!/usr/bin/env python3
"""What a change stream costs: the CPU time of a pipelined SET with a matching rule, beside a plain SET, and beside SET and XADD on Redis.

Redis gets the record from its client, as a second command. Its figure is the sum of both commands, which are measured one after the other.
"""

import re
from collections.abc import Sequence
from statistics import median

from comparison.data import NUMBER, VALUE_BYTES
from comparison.launcher import CLUSTER_ENABLED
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

# Regions, nodes, and whether the clients send each command to the leader of its slot.
LAYOUTS = {
    "1 node": (1, 1, False),
    "3 nodes": (1, 3, False),
    "3 nodes, sharded, cluster clients": (3, 3, True),
    "3 nodes, sharded, standalone clients": (3, 3, False),
}


def cpu_us(group: Group, sends: Sequence[str], requests: int, *, by_slot: bool = False) -> float:
    """The CPU time of all servers for one command."""
    load = Benchmark(sends, 16, requests, KEYS)
    return (load.for_cluster() if by_slot else load).run_to_rest(group).cpu_us


def with_rule(group: Group, prefix: str | None, requests: int, *, by_slot: bool) -> float:
    """The CPU time of SET while a rule has this prefix."""
    group.leader.call("RAFT.CHANGES", "DEL", "changes")
    if prefix is not None:
        group.leader.call("RAFT.CHANGES", "ADD", "changes", "PREFIX", prefix, "MAXLEN", MAXLEN, "VALUES")
    return cpu_us(group, SET, requests, by_slot=by_slot)


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3)
    parser.add_argument("--divisor", type=positive, default=1, help="divides the number of requests (%(default)s)")
    parser.add_argument("--rows", default="", metavar="REGEX", help="only the layouts that match")
    given = parser.parse_args()
    requests = REQUESTS // given.divisor
    with start(given) as session:
        rival = session.rivals[0]
        print_head("layout", *(f"{case} (µs)" for case in PREFIXES), "matching, to no rule", f"SET and XADD on {rival.name} (µs)")
        for layout, (regions, nodes, by_slot) in LAYOUTS.items():
            if not re.search(given.rows, layout):
                continue
            launch = session.launcher.single if nodes == 1 else session.launcher.three
            with cluster(session, regions, nodes, CLUSTER_ENABLED if by_slot else ()) as group, launch(rival) as other:
                samples: dict[str, list[float]] = {case: [] for case in PREFIXES}
                of_rival = []
                cpu_us(group, SET, requests, by_slot=by_slot)
                cpu_us(other, SET, requests)
                for turn in rotations(list(PREFIXES), given.rounds):
                    for case in turn:
                        samples[case].append(with_rule(group, PREFIXES[case], requests, by_slot=by_slot))
                    of_rival.append(cpu_us(other, SET, requests) + cpu_us(other, XADD, requests))
                cost = ratio(samples["a matching rule"], samples["no rule"])
                print_row(layout, *(f"{median(times):.2f}" for times in samples.values()), f"{cost:.2f}", f"{median(of_rival):.2f}")


if __name__ == "__main__":
    main()
