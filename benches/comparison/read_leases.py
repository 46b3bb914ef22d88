"""What `read-leases no` costs."""

from dataclasses import replace

from .cases import GET, SET, Row
from .data import strings_in_bulk
from .plan import Plan
from .redis_benchmark import Benchmark, Sample
from .session import Session
from .tables import print_comparison, print_title, say
from .turns import Results, figures, rotations

WAYS = ("read-leases yes", "read-leases no")
# In the order of a group's servers.
PLACES = ("leader", "follower")


def read_leases(session: Session, plan: Plan) -> Results[Sample]:
    """Three nodes, with and without leases by turns."""
    loads: dict[str, Benchmark] = {}
    for name, case in (("GET", GET), ("SET", SET)):
        loads |= {f"{name} -P {depth}": Row(case, depth, "always").benchmark(plan.requests, plan.random_keys) for depth in (1, 16)}
        loads[f"{name}, one client"] = replace(Row(case, 1, "always").benchmark(max(plan.requests // 20, 1), plan.random_keys), clients=1)
    results: Results[Sample] = {f"{row}, {place}": {way: [] for way in WAYS} for row in loads for place in PLACES}
    with session.launcher.cluster(session.tinykv) as group:
        group.leader.load(strings_in_bulk(plan.keys))
        for number, ways in enumerate(rotations(WAYS, plan.rounds), 1):
            say(f"round {number} of {plan.rounds}: read leases")
            for row, load in loads.items():
                for way in ways:
                    group.leader.call("RAFT.CLUSTER", "SET", *way.split())
                    group.settle()
                    group.find_leader()
                    for place, server in zip(PLACES, group.servers, strict=False):
                        results[f"{row}, {place}"][way].append(load.run(server))
    print_title("Reads without leases", f"Rounds: {plan.rounds}.")
    print_comparison("per second", figures(results, lambda it: it.rps))
    print_comparison("p50, ms", figures(results, lambda it: it.p50_ms), ".2f")
    return results
