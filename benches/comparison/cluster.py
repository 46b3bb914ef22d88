"""Clusters on one machine, under the load of redis-benchmark. Each function prints its tables and returns its samples."""

from .cases import GET, SET_AND_GET_ROWS, Row, select
from .contenders import Contender
from .data import strings_in_bulk
from .launcher import CLUSTER_ENABLED, NODES
from .plan import Plan
from .redis_benchmark import Benchmark, Sample
from .servers import Group
from .session import Session
from .sharded import placed
from .speed import describe_load, print_samples
from .tables import print_title, say
from .turns import Results, by_turns

# Cluster clients fill a cluster with pipelines of this length, and this many SETs for each key.
FILLING_DEPTH = 16
FILLING_TIMES = 4

# A cluster reads much faster than it writes, so its GET rows send this multiple of the requests.
READ_TIMES = 2

# A row is repeated if the leader changes meanwhile, because its requests were then forwarded.
ATTEMPTS = 3


def _longer_if_read(row: Row, plan: Plan) -> Benchmark:
    return row.benchmark(plan.requests * (READ_TIMES if row.case is GET else 1), plan.random_keys)


def replicated(session: Session, plan: Plan) -> Results[Sample]:
    """A cluster of TinyKV beside a primary with two replicas."""
    rows = select(plan.rows, SET_AND_GET_ROWS)

    def measure_at_leader(group: Group, row: Row) -> Sample:
        for _ in range(ATTEMPTS):
            group.find_leader()
            sample = _longer_if_read(row, plan).run_to_rest(group)
            if not group.find_leader():
                return sample
            say(f"the leader has changed during {row.name}")
        raise RuntimeError(f"the leader has changed in each of {ATTEMPTS} runs of {row.name}: the machine is too busy")

    def measure(contender: Contender, _: None) -> dict[str, Sample]:
        with session.launcher.three(contender) as group:
            group.leader.load(strings_in_bulk(plan.keys))
            group.settle()
            return {name: measure_at_leader(group, row) for name, row in rows.items()}

    results = by_turns(session.contenders, {"": None}, plan.rounds, measure)
    print_title("Three nodes", f"{describe_load(plan)} CPU is the sum of all three processes.")
    print_samples(results)
    return results


def six_nodes(session: Session, plan: Plan) -> Results[Sample]:
    """A placed cluster of TinyKV beside a cluster of three masters and three replicas."""
    rows = select(plan.rows, SET_AND_GET_ROWS)

    def measure(contender: Contender, _: None) -> dict[str, Sample]:
        with placed(session, 2 * NODES, CLUSTER_ENABLED) if contender.is_tinykv else session.launcher.redis_cluster(contender) as group:
            # Most keys exist afterwards.
            Benchmark(["-t", "set"], FILLING_DEPTH, FILLING_TIMES * plan.keys, plan.random_keys).for_cluster().run_to_rest(group)
            return {name: _longer_if_read(row, plan).for_cluster().run_to_rest(group) for name, row in rows.items()}

    results = by_turns(session.contenders, {"": None}, plan.rounds, measure)
    print_title("Six nodes", f"{describe_load(plan)} The clients are cluster clients. CPU is the sum of all six processes.")
    print_samples(results)
    return results
