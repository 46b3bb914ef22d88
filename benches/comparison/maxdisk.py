"""The hit rate of a cache that is larger than its memory: TinyKV with `maxdisk`, beside a Redis that has several times the memory.

A client reads keys with a Zipfian distribution, and stores the keys that it misses. Both servers get each pipeline in turn, so their keys
age alike. The second half of the requests counts. TinyKV's leader is killed several times.
"""

import itertools
import os
import random
from contextlib import ExitStack
from dataclasses import dataclass

from .data import key_name
from .launcher import NO_LOG
from .plan import Plan
from .servers import Group, disk_bytes
from .session import Session
from .sharded import placed
from .tables import say
from .wire import Client, encode

MB = 1 << 20

LIMITS = ("--maxmemory", "64mb", "--maxdisk", "500mb", "--appendfsync", "everysec")
RIVAL_LIMITS = ("--maxmemory", "300mb", *NO_LOG)

KEYS = 1_000_000
VALUE_BYTES = 2000
# Key number n is read in proportion to 1 / n ** SKEW.
SKEW = 0.99
DEPTH = 100

# Pipelines between two looks at memory and disk.
LOOK_EVERY = 200

# The number of nodes, and the eviction policy.
SETUPS = {"One node, LRU": (1, "allkeys-lru"), "Four nodes with replica placement, LFU": (4, "allkeys-lfu")}


@dataclass(frozen=True)
class Hits:
    """The result of one setup. The peaks are those of the TinyKV node that has used the most."""

    percent: float
    rival_percent: float
    peak_memory_mb: float
    peak_files_mb: float


def maxdisk(session: Session, plan: Plan) -> dict[str, Hits]:
    """One run of each setup."""
    results = {}
    for name, (nodes, policy) in SETUPS.items():
        say(name)
        evicts = ("--maxmemory-policy", policy)
        with (
            session.launcher.single(session.rivals[0], *RIVAL_LIMITS, *evicts) as rival,
            session.launcher.single(session.tinykv, *LIMITS, *evicts) if nodes == 1 else placed(session, nodes, LIMITS + evicts) as group,
        ):
            results[name] = _measure(group, rival, plan)
    return results


def _measure(group: Group, rival: Group, plan: Plan) -> Hits:
    draws, keys, half = random.Random(1), range(KEYS // plan.workload_divisor), plan.maxdisk_requests // DEPTH // 2
    weights = list(itertools.accumulate(1 / (key + 1) ** SKEW for key in keys))
    hits, resident_bytes, file_bytes = [0, 0], 0, 0
    with ExitStack() as stack:
        clients = [stack.enter_context(each.leader.connect()) for each in (group, rival)]
        for number in range(1, 2 * half + 1):
            names = [key_name(key) for key in draws.choices(keys, cum_weights=weights, k=DEPTH)]
            for nth, client in enumerate(clients):
                found = _read_and_store(client, names)
                hits[nth] += found if number > half else 0
            if number % LOOK_EVERY == 0:
                resident_bytes = max(resident_bytes, *(node.resident_bytes() for node in group.servers))
                file_bytes = max(file_bytes, *(sum(map(disk_bytes, node.data.rglob("kv"))) for node in group.servers))
            if number % (2 * half // (plan.maxdisk_kills + 1) + 1) == 0:
                say(f"  {number * DEPTH:,} requests; killing the leader")
                group.find_leader()
                group.leader.stop()
                group.leader.start()
                group.leader.wait_until_ready()
                clients[0] = stack.enter_context(group.servers[-1].connect())
    ours, theirs = (100 * found / (half * DEPTH) for found in hits)
    return Hits(ours, theirs, resident_bytes / MB, file_bytes / MB)


def _read_and_store(client: Client, names: list[bytes]) -> int:
    """Reads the keys, and stores the missing ones. Returns the number of hits."""
    replies = client.pipeline([encode("GET", name) for name in names])
    missed = [name for name, reply in zip(names, replies, strict=True) if reply is None]
    # Equal values would take almost no disk space after compression.
    client.pipeline([encode("SET", name, os.urandom(VALUE_BYTES)) for name in set(missed)])
    return len(names) - len(missed)
