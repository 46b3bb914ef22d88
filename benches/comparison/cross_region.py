"""What transactions across Regions cost: the rate of a sharded cluster beside that of three nodes without sharding.

Standalone clients send all requests to one node. All nodes share the machine's cores, which favours the cluster with fewer Regions.
"""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from .data import NUMBER
from .plan import Plan
from .redis_benchmark import Benchmark
from .servers import Group
from .session import Session
from .sharded import cluster
from .tables import say
from .turns import Results, rotations

KEYS = 100_000

NOT_SHARDED, SHARDED = "not sharded", "sharded"
ALONE, BESIDE_THE_QUEUE = "alone", "beside the queue"

TRANSFER = "redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])"
# Adds a job with a key of its own, and takes the oldest if enough wait.
JOB = """local id = redis.call('incr', KEYS[1])
redis.call('hset', 'job:' .. id, 'name', 'mail', 'data', ARGV[1])
if redis.call('lpush', KEYS[2], id) > 1000 then redis.call('del', 'job:' .. redis.call('rpop', KEYS[2])) end
return id"""

PAIRS = Benchmark(("eval", TRANSFER, "2", f"from:{NUMBER}", f"to:{NUMBER}"), 1, 20_000, KEYS)
QUEUE = Benchmark(("eval", JOB, "2", "id", "wait", "x" * 100), 1, 20_000, KEYS)
LOADS = {
    "1 client, two keys": replace(PAIRS, clients=1, requests=1500),
    "50 clients, random pairs of keys": PAIRS,
    "1 client, job queue": replace(QUEUE, clients=1, requests=1500),
    "50 clients, job queue": QUEUE,
}
OTHERS = {name.upper(): Benchmark(("-t", name), 1, 30_000, KEYS) for name in ("get", "set")}


def beside_queue(group: Group, load: Benchmark, queue: Benchmark) -> float:
    """The rate of `load` while the queue is busy from its start to its end."""
    with ThreadPoolExecutor(1) as pool:
        sample = pool.submit(load.run, group.leader)
        while not sample.done():
            queue.run(group.leader)
        return sample.result().rps


def cross_region(session: Session, plan: Plan) -> dict[str, Results[float]]:
    """The rates of scripts with and without sharding, and the rates of other commands in the sharded cluster."""

    def sized(load: Benchmark) -> Benchmark:
        return replace(load, requests=load.requests // plan.workload_divisor)

    rates: Results[float] = {row: {NOT_SHARDED: [], SHARDED: []} for row in LOADS}
    others: Results[float] = {row: {ALONE: [], BESIDE_THE_QUEUE: []} for row in OTHERS}
    with cluster(session, 3, 3) as sharded, cluster(session, 1, 3) as whole:
        for row, load in LOADS.items():
            say(row)
            for turn in rotations([(NOT_SHARDED, whole), (SHARDED, sharded)], plan.rounds):
                for name, group in turn:
                    rates[row][name].append(sized(load).run(group.leader).rps)
        for row, load in OTHERS.items():
            for _ in range(plan.rounds):
                others[row][ALONE].append(sized(load).run(sharded.leader).rps)
                others[row][BESIDE_THE_QUEUE].append(beside_queue(sharded, sized(load), sized(QUEUE)))
    return {"rows": rates, "others": others}
