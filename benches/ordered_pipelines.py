#!/usr/bin/env python3
"""What Redis's order and atomicity cost in a sharded cluster: the default beside `ordered-pipelines no`.

Three nodes lead one Region each. Standalone clients send all requests to one node, and the CPU time is that of all nodes.
"""

from dataclasses import replace
from statistics import median

from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark, Sample
from comparison.session import arguments, positive, start
from comparison.sharded import cluster
from comparison.tables import print_head, print_row, ratio
from comparison.turns import rotations

KEYS = 100_000

LOADS = {
    "SET, pipelines of 16": Benchmark(("-t", "set"), 16, 200_000, KEYS),
    "SET, pipelines of 3": Benchmark(("-t", "set"), 3, 60_000, KEYS),
    "SET, 1 client, pipelines of 1000": Benchmark(("-t", "set"), 1000, 200_000, KEYS, clients=1),
    "GET, pipelines of 16": Benchmark(("-t", "get"), 16, 400_000, KEYS),
    "MSET of 10 keys": Benchmark(("-t", "mset"), 1, 20_000, KEYS),
    "MGET of 10 keys": Benchmark(("mget", *[f"key:{NUMBER}"] * 10), 1, 40_000, KEYS),
}


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=3, against=False)
    parser.add_argument("--divisor", type=positive, default=1, help="divides the number of requests (%(default)s)")
    given = parser.parse_args()
    with start(given) as session, cluster(session, 3, 3) as group:
        print_head("load", "CPU time (µs per command)", "with `no`", "CPU time ratio", "throughput ratio")
        for row, load in LOADS.items():
            samples: dict[str, list[Sample]] = {"yes": [], "no": []}
            for turn in rotations(list(samples), given.rounds):
                for value in turn:
                    group.leader.call("CONFIG", "SET", "ordered-pipelines", value)
                    samples[value].append(replace(load, requests=load.requests // given.divisor).run_to_rest(group))
            cpu_us = [[sample.cpu_us for sample in of_value] for of_value in samples.values()]
            rates = [[sample.rps for sample in of_value] for of_value in samples.values()]
            print_row(row, *(f"{median(times):.1f}" for times in cpu_us), f"{ratio(*cpu_us):.2f}", f"{ratio(*rates):.2f}")


if __name__ == "__main__":
    main()
