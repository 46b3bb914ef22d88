#!/usr/bin/env python3
"""What transactions across Regions cost: the rate of a sharded cluster beside that of three nodes without sharding.

Plain clients send all requests to one node. All nodes share the machine's cores, which favours the cluster with fewer Regions.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group
from comparison.session import arguments, start
from comparison.sharded import cluster, placed
from comparison.tables import print_comparison, print_title, say
from comparison.turns import rotations

KEYS = 100_000
PLACED_NODES = 9

TRANSFER = "redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])"
# Adds a job with a key of its own, and takes the oldest if enough wait.
JOB = """local id = redis.call('incr', KEYS[1])
redis.call('hset', 'job:' .. id, 'name', 'mail', 'data', ARGV[1])
if redis.call('lpush', KEYS[2], id) > 1000 then redis.call('del', 'job:' .. redis.call('rpop', KEYS[2])) end
return id"""

PAIRS = Benchmark(("eval", TRANSFER, "2", f"from:{NUMBER}", f"to:{NUMBER}"), 1, 20_000, KEYS)
QUEUE = Benchmark(("eval", JOB, "2", "id", "wait", "x" * 100), 1, 20_000, KEYS)
LOADS = {
    "one client, two keys": replace(PAIRS, clients=1, requests=1500),
    "50 clients, random pairs of keys": PAIRS,
    "one client, a queue with an undeclared key for each job": replace(QUEUE, clients=1, requests=1500),
    "50 clients, that queue": QUEUE,
}
OTHERS = {name: Benchmark(("-t", name), 1, 30_000, KEYS) for name in ("get", "set")}


def beside_queue(group: Group, load: Benchmark, queue: Benchmark) -> float:
    """The rate of `load` while the queue is busy from its start to its end."""
    with ThreadPoolExecutor(1) as pool:
        sample = pool.submit(load.run, group.leader)
        while not sample.done():
            queue.run(group.leader)
        return sample.result().rps


def main() -> None:
    """Prints the tables."""
    parser = arguments(__doc__, rounds=3, against=False)
    parser.add_argument("--placed", action="store_true", help=f"measures {PLACED_NODES} placed nodes instead of three sharded ones")
    parser.add_argument("--smoke", action="store_true", help="shows that it works; the figures mean nothing")
    given = parser.parse_args()
    rounds, divisor = (1, 20) if given.smoke else (given.rounds, 1)

    def sized(load: Benchmark) -> Benchmark:
        return replace(load, requests=load.requests // divisor)

    with start(given, given.smoke) as session, ExitStack() as stack:
        sharded = stack.enter_context(placed(session, PLACED_NODES) if given.placed else cluster(session, 3, 3))
        groups = {"not sharded": stack.enter_context(cluster(session, 1, 3)), "sharded": sharded}
        rates: dict[str, dict[str, list[float]]] = {row: {name: [] for name in groups} for row in LOADS}
        for row, load in LOADS.items():
            say(row)
            for turn in rotations(list(groups.items()), rounds):
                for name, group in turn:
                    rates[row][name].append(sized(load).run(group.leader).rps)
        print_title("Transactions")
        print_comparison("per second", rates)
        others: dict[str, dict[str, list[float]]] = {row.upper(): {"alone": [], "beside the queue": []} for row in OTHERS}
        for row, load in OTHERS.items():
            for _ in range(rounds):
                alone, beside = others[row.upper()].values()
                alone.append(sized(load).run(sharded.leader).rps)
                beside.append(beside_queue(sharded, sized(load), sized(QUEUE)))
        print_title("Other keys of the sharded cluster")
        print_comparison("per second", others)


if __name__ == "__main__":
    main()
