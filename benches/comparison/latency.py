"""The latency of SET and GET at fixed request rates, on an emulated network and emulated cloud volumes."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from statistics import median

from .contenders import Contender
from .data import strings_in_bulk
from .launcher import NODES, free_ports
from .open_loop import Latencies, send_at_rate
from .plan import Plan
from .promise import NONE, WAIT_AND_WAITAOF, WAITAOF, Confirmation
from .proxy import Proxy
from .servers import Group
from .session import Session, fdatasync_us
from .tables import say
from .turns import Results, rotations
from .volumes import volume
from .wire import Client

ROUND_TRIP_MS = 1

PINGS = 200

# A server that outlived a killed benchmark would keep its volume mounted.
ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")


@dataclass(frozen=True)
class Way:
    """A server's settings, and how its clients confirm a write."""

    contender: Contender
    appendfsync: str
    confirmation: Confirmation = NONE


def latency(session: Session, plan: Plan) -> dict[str, object]:
    """The latencies by rate and way, and what the emulated network and volume really take, including the emulators' overhead."""
    redis = session.rivals[0]
    ways = {
        session.tinykv.name: Way(session.tinykv, "always"),
        f"{redis.name}, `always`, WAITAOF": Way(redis, "always", WAITAOF),
        f"{redis.name}, `always`, WAIT and WAITAOF": Way(redis, "always", WAIT_AND_WAITAOF),
        f"{redis.name}, `always`": Way(redis, "always"),
        f"{redis.name}, `everysec`": Way(redis, "everysec"),
    }
    delay_seconds = _calibrated_delay_seconds(session)
    with volume(session.launcher.base / "volume") as path:
        emulated = {"fdatasync_ms": fdatasync_us(path) / 1000, "round_trip_ms": _round_trip_ms(session, delay_seconds)}
    results: Results[Latencies] = {str(rate): {name: [] for name in ways} for rate in plan.latency_rates}
    for number, order in enumerate(rotations(list(ways), plan.rounds), 1):
        for name in order:
            say(f"round {number} of {plan.rounds}: {name}")
            with _started(session, ways[name], delay_seconds) as group:
                group.leader.load(strings_in_bulk(plan.keys))
                group.settle()
                group.find_leader()
                for rate in plan.latency_rates:
                    results[str(rate)][name].append(send_at_rate(group.leader.port, rate, ways[name].confirmation, plan))
                if group.find_leader():
                    raise RuntimeError("the leader has changed: the machine is too busy")
    return {"rows": results, **emulated}


@contextmanager
def _started(session: Session, way: Way, delay_seconds: float) -> Iterator[Group]:
    """Three servers, each on a new volume, that reach each other through delaying proxies."""
    with ExitStack() as stack:
        paths = [stack.enter_context(volume(session.launcher.base / f"volume-{node}")) for node in range(NODES)]
        launcher, contender = replace(session.launcher, volumes=iter(paths)), replace(way.contender, wrapper=ENDS_WITH_PARENT)
        yield stack.enter_context(launcher.three(contender, ("--appendfsync", way.appendfsync), delay_seconds))


def _calibrated_delay_seconds(session: Session) -> float:
    """The delay in each direction that gives ROUND_TRIP_MS together with a proxy's own overhead."""
    overhead_ms = _round_trip_ms(session, ROUND_TRIP_MS / 2000) - ROUND_TRIP_MS
    return max(ROUND_TRIP_MS - overhead_ms, 0) / 2000


def _round_trip_ms(session: Session, delay_seconds: float) -> float:
    """The median time that a proxy adds to a PING."""

    def ping_ms(port: int) -> float:
        with Client(port) as client:
            seconds = []
            for _ in range(PINGS):
                sent = time.perf_counter()
                client.call("PING")
                seconds.append(time.perf_counter() - sent)
        return median(seconds) * 1000

    with session.launcher.single(session.rivals[0]) as group:
        group.proxies.append(proxy := Proxy(free_ports(1)[0], group.leader.port, delay_seconds))
        return ping_ms(proxy.port) - ping_ms(group.leader.port)
