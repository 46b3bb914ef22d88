"""The acknowledged writes that three servers lose when their primary fails under load, and the time until a new one takes writes.

All servers get the same clients. They write to the primary until a successor is known, and then to the successor.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from . import sentinel
from .contenders import Contender
from .launcher import PEER_PORT_OFFSET
from .plan import Plan
from .promise import NONE, WAIT_AND_WAITAOF, Confirmation
from .servers import Group, Server, until
from .session import Session
from .tables import say
from .turns import Results, rotations
from .writers import count_lost, writing

# The primary gets SIGKILL.
KILL = "kill"
# The primary runs on and its clients reach it, but the other servers and the Sentinels do not.
CUT = "cut"
FAULTS = (CUT, KILL)

# Between two questions for the successor.
POLL_SECONDS = 0.01
# The longest wait for the successor, and then for its first acknowledgement.
TIMEOUT_SECONDS = 60
# A trial is repeated if another server has taken over before the fault.
ATTEMPTS = 3


@dataclass(frozen=True)
class Setup:
    """A server program, and how it fails over."""

    name: str
    contender: Contender
    # The program of the Sentinels. TinyKV needs none.
    sentinel: Contender | None = None
    confirmation: Confirmation = NONE


@dataclass(frozen=True)
class Trial:
    """The outcome of one fault."""

    acknowledged: int
    lost: int
    # From the fault to the successor's first acknowledgement.
    seconds: float


def setups(session: Session) -> list[Setup]:
    """TinyKV, each rival with Sentinel, and the first rival with WAITAOF too. Kvrocks borrows the first rival's Sentinel."""
    first, *others = session.rivals
    return [
        Setup(session.tinykv.name, session.tinykv),
        Setup(first.name, first, first),
        Setup(f"{first.name} with WAITAOF", first, first, WAIT_AND_WAITAOF),
        *(Setup(rival.name, rival, first if rival.is_kvrocks else rival) for rival in others),
    ]


def failovers(session: Session, plan: Plan) -> Results[Trial]:
    """The trials by fault, then by setup. Each has new servers."""
    all_setups = setups(session)
    results: Results[Trial] = {fault: {setup.name: [] for setup in all_setups} for fault in FAULTS}
    for number, order in enumerate(rotations(all_setups, plan.rounds), 1):
        for fault in FAULTS:
            for setup in order:
                trial = next(filter(None, (_try(session, plan, setup, fault) for _ in range(ATTEMPTS))), None)
                if not trial:
                    raise RuntimeError(f"{setup.name} has failed over {ATTEMPTS} times without a fault: the machine is too busy")
                outcome = f"{trial.lost:,} of {trial.acknowledged:,} lost, {trial.seconds:.2f} s"
                say(f"round {number} of {plan.rounds}: {fault}, {setup.name}: {outcome}")
                results[fault][setup.name].append(trial)
    return results


def _try(session: Session, plan: Plan, setup: Setup, fault: str) -> Trial | None:
    """`None` if the primary was replaced before the fault."""
    with _started(session, setup, proxied=fault == CUT) as (group, find_successor):
        with writing(group.leader, "before", setup.confirmation) as before:
            until("the primary acknowledges a write", lambda: before or find_successor(), POLL_SECONDS)
            time.sleep(plan.writing_seconds)
            if find_successor():
                return None
            began = time.monotonic()
            if fault == KILL:
                group.leader.process.kill()
            else:
                _cut_off(group)
            successor = until(f"{setup.name} has a new primary", find_successor, POLL_SECONDS, TIMEOUT_SECONDS)
        with writing(successor, "after", setup.confirmation) as after:
            until(f"the new primary of {setup.name} acknowledges a write", lambda: after, POLL_SECONDS, TIMEOUT_SECONDS)
        keys = [*before, *after]
        return Trial(len(keys), count_lost(successor, keys), min(after.values()) - began)


@contextmanager
def _started(session: Session, setup: Setup, proxied: bool) -> Iterator[tuple[Group, Callable[[], Server | None]]]:
    """Three servers, and a function that finds the one that has taken over from the first."""
    launcher, delay_seconds = session.launcher, 0 if proxied else None
    if setup.sentinel:
        with launcher.replicas(setup.contender, delay_seconds) as group, sentinel.watching(launcher, setup.sentinel, group) as sentinels:
            yield group, partial(sentinel.promoted, sentinels, group)
    else:
        with launcher.cluster(setup.contender, delay_seconds) as group:
            for node in group.servers:
                node.wait_until_ready()
            group.find_leader()
            yield group, partial(_leading, group.servers[1:])


def _leading(nodes: Sequence[Server]) -> Server | None:
    return next((node for node in nodes if node.info("raft").get("raft_role") == "leader"), None)


def _cut_off(group: Group) -> None:
    """Silences the connections to the primary, and those that it has opened to the others."""
    primary = group.leader
    for proxy in group.proxies:
        if proxy.target in (primary.port, primary.port + PEER_PORT_OFFSET):
            proxy.cut()
        else:
            proxy.cut(primary.dials_from)
