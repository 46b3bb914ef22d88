"""What a cluster across availability zones costs: the round trips between nodes that a command waits for, and the bytes that it sends."""

import os
import re
import shutil
import subprocess
import time
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import median

from .launcher import PEER_PORT_OFFSET
from .plan import Plan
from .servers import Group, Server
from .session import Session
from .tables import say
from .wire import encode

# Long enough that the fsyncs and the proxies add little to it.
ROUND_TRIP_SECONDS = 0.04
SAMPLES = 9

COMMANDS_PER_SECOND = 500
# The headers of IPv4 and of TCP with timestamps.
HEADER_BYTES = 52
IDLE = "An idle second"

GET, SET, PUBLISH = encode("GET", "key"), encode("SET", "key", "value"), encode("PUBLISH", "news", "text")


@dataclass(frozen=True)
class Request:
    """Commands that a client sends together."""

    commands: list[bytes]
    has_subscribers: bool = False
    has_leases: bool = False


REQUESTS = {
    "`GET`": Request([GET]),
    "`SET`": Request([SET]),
    "A script that writes": Request([encode("EVAL", "return redis.call('INCR', KEYS[1])", 1, "counter")]),
    "`MULTI`, two `SET` commands and `EXEC`": Request([encode("MULTI"), SET, SET, encode("EXEC")]),
    "A pipeline of 100 `SET` and `GET` commands": Request([SET, GET] * 50),
    "`PUBLISH`, with subscribers on all nodes": Request([PUBLISH], has_subscribers=True),
    "A pipeline of 16 `SET` and `PUBLISH` commands, with subscribers": Request([SET, PUBLISH] * 8, has_subscribers=True),
    "`GET` with `read-leases yes`": Request([GET], has_leases=True),
    "`SET` with `read-leases yes`": Request([SET], has_leases=True),
}


def missing() -> list[str]:
    """What the part needs, and this machine does not have."""
    return [] if shutil.which("ss") else ["the program ss of iproute2"]


def zones(session: Session, plan: Plan) -> dict[str, object]:
    """The round trips of each request at the leader and at a follower, and the bytes between the nodes for each command."""
    say("zones: round trips")
    with session.launcher.cluster(session.tinykv, ROUND_TRIP_SECONDS / 2) as group:
        round_trips = {name: _round_trips(group, request) for name, request in REQUESTS.items()}
    say("zones: traffic")
    with session.launcher.cluster(session.tinykv) as group:
        traffic = _traffic(group, plan.latency_seconds)
    return {"round_trips": round_trips, "traffic": traffic}


def _round_trips(group: Group, request: Request) -> list[float]:
    group.leader.call("RAFT.CLUSTER", "SET", "read-leases", "yes" if request.has_leases else "no")
    group.find_leader()
    with ExitStack() as stack:
        for server in group.servers if request.has_subscribers else []:
            stack.enter_context(server.connect()).call("SUBSCRIBE", "news")
        return [_latency_seconds(server, request) / ROUND_TRIP_SECONDS for server in group.servers[:2]]


def _latency_seconds(server: Server, request: Request) -> float:
    seconds = []
    with server.connect() as client:
        for _ in range(SAMPLES):
            # A follower learns of the previous commit half a round trip later.
            time.sleep(ROUND_TRIP_SECONDS)
            sent = time.perf_counter()
            client.pipeline(request.commands)
            seconds.append(time.perf_counter() - sent)
    return median(seconds)


def _traffic(group: Group, seconds: float) -> dict[str, float]:
    leader, follower = group.servers[:2]
    small, large = (encode("SET", "key", os.urandom(size)) for size in (100, 10_000))
    rows = {
        "A `SET` of 100 bytes, at the leader": (leader, small),
        "A `SET` of 10 KB, at the leader": (leader, large),
        "A `SET` of 10 KB, at a follower": (follower, large),
        "A `GET` of 10 KB, at a follower": (follower, GET),
    }
    leader.call("SET", "key", "")
    group.settle()
    before = _bytes_between(group)
    time.sleep(seconds)
    idle = (_bytes_between(group) - before) / seconds
    traffic, count = {}, int(seconds * COMMANDS_PER_SECOND)
    for row, (server, command) in rows.items():
        before, began = _bytes_between(group), time.monotonic()
        with server.connect() as client:
            for nth in range(count):
                time.sleep(max(began + nth / COMMANDS_PER_SECOND - time.monotonic(), 0))
                client.pipeline([command])
        traffic[row] = (_bytes_between(group) - before - idle * (time.monotonic() - began)) / count
    return traffic | {IDLE: idle}


def _bytes_between(group: Group) -> int:
    """All that the open connections between the nodes have sent, with the headers of their packets."""
    ports = " or ".join(f"{end} = :{server.port + PEER_PORT_OFFSET}" for server in group.servers for end in ("sport", "dport"))
    listed = subprocess.run(["ss", "--tcp", "--info", "--numeric", f"( {ports} )"], capture_output=True, text=True, check=True).stdout
    payload, packets = (sum(map(int, re.findall(rf"\b{name}:(\d+)", listed))) for name in ("bytes_sent", "segs_out"))
    return payload + packets * HEADER_BYTES
