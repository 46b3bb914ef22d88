#!/usr/bin/env python3
"""CPU time per command of two builds of tinykv-server, in many short turns.

All servers run during the whole of a row and take the load one after the other. The ratio is taken within each round, so that a drift of
the machine cancels out.
"""

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from statistics import median, quantiles

from comparison.contenders import find_program, identify
from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark
from comparison.servers import Group
from comparison.session import arguments, positive, start
from comparison.sharded import shard
from comparison.tables import print_head, print_row, ratios_by_round
from comparison.turns import rotations

KEYS = 100_000

# The name, what is sent, the pipeline depth, and the requests of one load. A turn may have several loads, with a semicolon between them.
ROWS = (
    ("GET", "-t get", 1, 40_000),
    ("GET", "-t get", 16, 400_000),
    ("SET", "-t set", 1, 30_000),
    ("SET", "-t set", 16, 200_000),
    ("SET of 100 KB", "-t set -d 100000 -r 50", 16, 1_600),
    ("SET of 100 KB with an expiry", f"-r 50 set key:{NUMBER} {'x' * 100_000} ex 3600", 16, 1_600),
    ("SET of 300 KB", "-t set -d 300000 -r 50", 1, 500),
    ("PUBLISH", "publish channel message", 1, 40_000),
    ("PUBLISH", "publish channel message", 16, 400_000),
    ("MSET", "-t mset", 1, 20_000),
    ("MSET", "-t mset", 16, 40_000),
    ("HSET", "-t hset", 16, 200_000),
    ("SET with an expiry", f"set key:{NUMBER} value ex 3600", 1, 30_000),
    ("SET with an expiry", f"set key:{NUMBER} value ex 3600", 16, 200_000),
    ("SADD", "-t sadd", 16, 200_000),
    ("SADD and SPOP", "-t sadd; -t spop", 16, 100_000),
    ("LPUSH and LPOP", "-t lpush; -t lpop", 16, 100_000),
    ("ZADD", f"zadd large {NUMBER} member:{NUMBER}", 16, 100_000),
    ("ZRANGEBYSCORE of 50", f"zrangebyscore large {NUMBER} +inf limit 0 50", 16, 40_000),
    ("ZREMRANGEBYSCORE of nothing", "zremrangebyscore large -2 -1", 16, 100_000),
)

FILL_REQUESTS = 300_000

PATTERNS = ("~key:*", "~large", "~myhash", "~myset", "&channel")
RULES = ("on", ">pw", *PATTERNS, "+@read", "+@write", "+publish", "-@dangerous", "+config|get")
LOGIN = ("--user", "app", "-a", "pw")

Turn = list[Benchmark]


def prepared(group: Group, turn: Turn, divisor: int) -> Group:
    """The same servers at rest with the data of a row."""
    fills = [("-t", "set")] + ([("zadd", "large", NUMBER, f"member:{NUMBER}")] if "large" in turn[0].sends else [])
    for sends in fills:
        Benchmark(sends, 16, max(FILL_REQUESTS // divisor, 1), KEYS).run(group.leader)
    group.settle()
    return group


def costs_ns(turns: list[tuple[Group, Turn]], rounds: int, at_follower: bool) -> list[list[float]]:
    """The CPU time per command of each group in each round. The first two change places every round."""
    costs: list[list[float]] = [[] for _ in turns]
    for builds in rotations([0, 1], rounds):
        for nth in [*builds, *range(2, len(turns))]:
            group, turn = turns[nth]
            before = group.cpu_seconds()
            for load in turn:
                load.run(group.servers[1] if at_follower and nth in builds else group.leader)
            costs[nth].append((group.cpu_seconds() - before) * 1e9 / sum(load.requests for load in turn))
    return costs


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=20, binary=False)
    parser.add_argument("before", type=Path, help="a tinykv-server")
    parser.add_argument("binary", metavar="after", type=Path, help="another one")
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=1, help="with three, the CPU time is their sum (%(default)s)")
    parser.add_argument("--regions", type=positive, default=0, metavar="N", help="shards the two builds, with N Regions for each node")
    parser.add_argument("--rows", default="", metavar="TEXT", help="only the rows whose name begins so, such as 'SET -P'")
    parser.add_argument("--follower", action="store_true", help="clients of the two builds use a follower; implies --nodes 3")
    parser.add_argument("--restricted", action="store_true", help="clients of the second build log in as a user with ACL rules")
    parser.add_argument("--shorter", type=positive, default=1, metavar="N", help="divides all numbers of requests by N")
    given = parser.parse_args()
    before = identify(find_program(given.before.absolute()))
    print(f"- before: {before.version_line}")
    with start(given) as session:
        launch = session.launcher.three if given.nodes == 3 or given.follower else session.launcher.single
        print_head("CPU per command, ns", "before", "after", *(rival.name for rival in session.rivals), "after / before", "quartiles")
        for name, sends, depth, requests in (row for row in ROWS if f"{row[0]} -P {row[2]}".startswith(given.rows)):
            turn = [Benchmark(load.split(), depth, max(requests // given.shorter, 1), KEYS) for load in sends.split(";")]
            with ExitStack() as stack:
                groups = [stack.enter_context(launch(each)) for each in (before, session.tinykv, *session.rivals)]
                for group in groups[:2] if given.regions else ():
                    shard(group, given.regions)
                turns = [(prepared(group, turn, given.shorter), turn) for group in groups]
                if given.restricted:
                    with groups[1].leader.connect() as client:
                        client.call("ACL", "SETUSER", "app", *RULES)
                    turns[1] = groups[1], [replace(load, sends=[*LOGIN, *load.sends]) for load in turn]
                costs = costs_ns(turns, given.rounds, given.follower)
            ratios = ratios_by_round(costs[1], costs[0])
            low, middle, high = quantiles(ratios) if len(ratios) > 1 else ratios * 3
            print_row(f"{name} -P {depth}", *(f"{median(each):.0f}" for each in costs), f"{middle:.3f}", f"{low:.2f} to {high:.2f}")


if __name__ == "__main__":
    main()
