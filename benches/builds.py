#!/usr/bin/env python3
"""CPU time per command of two builds of tinykv-server, in many short turns.

All servers run during the whole of a row and take the load one after the other. The ratio is taken within each round, so that a drift of
the machine cancels out.
"""

from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from statistics import median, quantiles

from comparison.contenders import Contender, find_program, identify
from comparison.data import NUMBER
from comparison.redis_benchmark import Benchmark
from comparison.servers import Server
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_head, print_row, ratios_by_round
from comparison.turns import rotations

KEYS = 100_000

# The name, what is sent, the pipeline depth, and the requests of one turn.
ROWS = (
    ("GET", "-t get", 1, 40_000),
    ("GET", "-t get", 16, 400_000),
    ("SET", "-t set", 1, 30_000),
    ("SET", "-t set", 16, 200_000),
    ("ZREMRANGEBYSCORE of nothing", "zremrangebyscore large -2 -1", 16, 100_000),
)

FILL_REQUESTS = 300_000

RULES = ("on", ">pw", "~key:*", "~large", "+@read", "+@write", "-@dangerous", "+config|get")
LOGIN = ("--user", "app", "-a", "pw")


def prepared(session: Session, stack: ExitStack, contender: Contender, turn: Benchmark, divisor: int) -> Server:
    """A server at rest with the data of a row."""
    group = stack.enter_context(session.launcher.single(contender))
    fills = [("-t", "set")] + ([("zadd", "large", NUMBER, f"member:{NUMBER}")] if "large" in turn.sends else [])
    for sends in fills:
        Benchmark(sends, 16, max(FILL_REQUESTS // divisor, 1), KEYS).run(group.leader)
    group.settle()
    return group.leader


def costs_ns(turns: dict[Server, Benchmark], rounds: int) -> list[list[float]]:
    """The CPU time per command of each server in each round. The first two servers change places every round."""
    before, after, *rivals = turns
    costs: dict[Server, list[float]] = {server: [] for server in turns}
    for builds in rotations([before, after], rounds):
        for server in [*builds, *rivals]:
            costs[server].append(turns[server].run(server).cpu_us * 1000)
    return list(costs.values())


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=20, binary=False)
    parser.add_argument("before", type=Path, help="a tinykv-server")
    parser.add_argument("binary", metavar="after", type=Path, help="another one")
    parser.add_argument("--restricted", action="store_true", help="clients of the second build log in as a user with ACL rules")
    parser.add_argument("--shorter", type=positive, default=1, metavar="N", help="divides all numbers of requests by N")
    given = parser.parse_args()
    before = identify(find_program(given.before.absolute()))
    print(f"- before: {before.version_line}")
    with start(given) as session:
        print_head("CPU per command, ns", "before", "after", *(rival.name for rival in session.rivals), "after / before", "quartiles")
        for name, sends, depth, requests in ROWS:
            turn = Benchmark(sends.split(), depth, max(requests // given.shorter, 1), KEYS)
            with ExitStack() as stack:
                servers = [prepared(session, stack, each, turn, given.shorter) for each in (before, session.tinykv, *session.rivals)]
                turns = dict.fromkeys(servers, turn)
                if given.restricted:
                    with servers[1].connect() as client:
                        client.call("ACL", "SETUSER", "app", *RULES)
                    turns[servers[1]] = replace(turn, sends=[*LOGIN, *turn.sends])
                costs = costs_ns(turns, given.rounds)
            ratios = ratios_by_round(costs[1], costs[0])
            low, middle, high = quantiles(ratios) if len(ratios) > 1 else ratios * 3
            print_row(f"{name} -P {depth}", *(f"{median(each):.0f}" for each in costs), f"{middle:.3f}", f"{low:.2f} to {high:.2f}")


if __name__ == "__main__":
    main()
