"""The resident memory that a key or an element takes."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from .data import KEY, VALUE_BYTES, Load, numbered, one_hash, one_list, one_set, one_sorted_set, one_stream, random_text, strings
from .plan import Plan
from .servers import Server, wait_for_rest
from .session import Session
from .tables import print_comparison, print_title, say
from .turns import Results

# Memory differs less from round to round than time does.
MOST_ROUNDS = 3

SMALL_ELEMENTS = 8
SESSION_BYTES = 300

# Ends the name of a row.
AT_THE_PEAK = ", at the peak"

# An idle server takes less than this share of a core. One that gives memory back takes more.
IDLE_SHARE = 0.05


@dataclass(frozen=True)
class Items:
    """Data whose memory is compared: keys, or the elements of one key."""

    load: Load
    # Large items are fewer than the plan's, by this factor.
    fewer: int = 1


def _small(command: str, element: str) -> Items:
    """Many collections of a few short elements. `element` holds the words of one, with {0} for its number."""
    words = [word for number in range(SMALL_ELEMENTS) for word in element.format(f"{number:02}").split()]
    return Items(numbered(command, KEY, *words), fewer=4)


ITEMS = {
    "counter": Items(numbered("INCRBY", KEY, 1234)),
    f"string of {VALUE_BYTES} bytes": Items(strings),
    f"session of {SESSION_BYTES} bytes that expires": Items(numbered("SET", KEY, random_text(SESSION_BYTES), "EX", 3600), fewer=4),
    f"hash of {SMALL_ELEMENTS} fields": _small("HSET", "field:{0} value:{0}"),
    f"set of {SMALL_ELEMENTS} members": _small("SADD", "member:{0}"),
    f"sorted set of {SMALL_ELEMENTS} members": _small("ZADD", "{0} member:{0}"),
    f"list of {SMALL_ELEMENTS} elements": _small("RPUSH", "element:{0}"),
    "field of a large hash": Items(one_hash("large")),
    "member of a large set": Items(one_set("large")),
    "member of a large sorted set": Items(one_sorted_set("large")),
    "element of a large list": Items(one_list("large")),
    "entry of a stream": Items(one_stream("large")),
}


@contextmanager
def _side_by_side(session: Session) -> Iterator[list[Server]]:
    """A server of each contender. An idle neighbour does not change a server's memory, so they can all rest at once."""
    with ExitStack() as stack:
        yield [stack.enter_context(session.launcher.single(contender)).leader for contender in session.contenders]


def _each_then_rest(servers: list[Server], plan: Plan, work: Callable[[Server], object]) -> None:
    for server in servers:
        work(server)
    if plan.idle_seconds:
        wait_for_rest(servers, plan.idle_seconds, IDLE_SHARE)


def _record(results: Results[float], row: str, servers: list[Server], figure: Callable[[Server], float]) -> None:
    for server in servers:
        results.setdefault(row, {}).setdefault(server.contender.name, []).append(figure(server))


def items(session: Session, plan: Plan) -> Results[float]:
    """Resident bytes for one key or element of each kind, at rest and at the peak."""
    results: Results[float] = {}

    def measure(name: str, data: Items) -> None:
        say(f"memory: {name}")
        count = plan.items // data.fewer
        commands = list(data.load(count))
        with _side_by_side(session) as servers:
            empty = {server: server.resident_bytes() for server in servers}
            _each_then_rest(servers, plan, lambda server: server.load(commands))
            _record(results, name, servers, lambda server: (server.resident_bytes() - empty[server]) / count)
            _record(results, name + AT_THE_PEAK, servers, lambda server: (server.peak_bytes() - empty[server]) / count)

    for name, data in ITEMS.items():
        for _ in range(min(plan.rounds, MOST_ROUNDS)):
            measure(name, data)
    sizes = f"{plan.items:,} items; a quarter as many sessions and small collections."
    print_title("Memory of an item", f"Resident memory beyond that of the empty server. {sizes}")
    print_comparison("bytes for one", results, ".1f")
    return results
