"""What report.py measures, beside which servers, and how much. The sizes keep the whole run below two hours on two cores."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from .. import backlog, cluster, memory, speed, volumes, workloads, zones
from ..beyond_memory import beyond_memory
from ..conda import KVROCKS, REDIS, VALKEY, Package, need_numpy
from ..cross_region import cross_region
from ..failover import failovers
from ..follower_reads import follower_reads
from ..latency import latency
from ..maxdisk import maxdisk
from ..plan import SMOKE, Plan
from ..promise import same_promise
from ..read_leases import read_leases
from ..session import Session

FULL = Plan(rounds=3, requests=50_000)


@dataclass(frozen=True)
class Part:
    """One measurement. Its table is the block of the same name."""

    measure: Callable[[Session, Plan], object]
    # The ratios of the headline are to the first one.
    rivals: tuple[Package, ...]
    # The fields of `Plan` that differ from FULL. A smoke run takes only `rows`.
    sizes: dict[str, Any] = field(default_factory=dict)
    # Lists what the part needs, and this machine does not have.
    missing: Callable[[], list[str]] = list

    def plan(self, smoke: bool) -> Plan:
        """The sizes of this part."""
        full = replace(FULL, **self.sizes)
        return replace(SMOKE, rows=full.rows) if smoke else full


def _vector_search(session: Session, plan: Plan) -> object:
    need_numpy()
    from ..vectors import vector_search

    return vector_search(session, plan)


def _vector_sets(session: Session, plan: Plan) -> object:
    need_numpy()
    from ..vectors import vector_sets

    return vector_sets(session, plan)


# In the order of the run.
PARTS = {
    "latency": Part(latency, (REDIS,), missing=volumes.missing),
    "zones": Part(zones.zones, (), {"rounds": 1}, zones.missing),
    "failover": Part(failovers, (REDIS, VALKEY, KVROCKS)),
    "same-promise": Part(same_promise, (REDIS,)),
    "three-nodes": Part(cluster.replicated, (REDIS, VALKEY)),
    "follower-reads": Part(follower_reads, (), {"rounds": 5}),
    "placed": Part(cluster.six_nodes, (REDIS,)),
    "one-node": Part(speed.single, (REDIS,), {"rows": ("mean",), "requests": 40_000}),
    "beyond-memory": Part(beyond_memory, (KVROCKS,), {"requests": 20_000}),
    "cache": Part(workloads.as_cache, (REDIS,)),
    "memory-only": Part(workloads.as_memory_only, (REDIS,)),
    "memory": Part(memory.items, (REDIS, VALKEY), {"rounds": 1}),
    "sharded-cache": Part(workloads.as_sharded_cache, (REDIS,)),
    "read-leases": Part(read_leases, (), {"requests": 30_000}),
    "cross-region": Part(cross_region, ()),
    "vector-search": Part(_vector_search, (REDIS,)),
    "vector-sets": Part(_vector_sets, (REDIS,), {"rounds": 5, "vectors": 30_000}),
    "maxdisk": Part(maxdisk, (REDIS,), {"rounds": 1}),
    "backlog": Part(backlog.backlog, (), missing=backlog.missing),
}
