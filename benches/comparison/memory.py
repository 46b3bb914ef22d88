"""The parts of compare.py that measure memory and the start. Each prints its tables and returns its samples."""

import random
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass

from .contenders import Contender
from .data import KEY, VALUE_BYTES, Load, key_name, numbered, one_hash, one_list, one_set, one_sorted_set, one_stream, random_text, strings
from .plan import Plan
from .redis_benchmark import Benchmark
from .servers import Server, until, wait_for_rest
from .session import Session
from .tables import print_comparison, print_title, say
from .turns import Results, by_turns
from .wire import Reply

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


def memory(session: Session, plan: Plan) -> Results[float]:
    """Resident memory of a server with strings."""
    results: Results[float] = {}
    for keys in plan.memory_keys:
        for _ in range(min(plan.rounds, MOST_ROUNDS)):
            _measure_strings(session, plan, keys, results)
    print_title("Memory", f"All resident memory of the process. Keys have 16 bytes, values {VALUE_BYTES}.")
    print_comparison("resident", results, ".1f")
    return results


def _measure_strings(session: Session, plan: Plan, keys: int, results: Results[float]) -> None:
    say(f"memory: {keys:,} keys")
    with _side_by_side(session) as servers:
        _record(results, "empty server, MB", servers, lambda server: server.resident_bytes() / 2**20)
        _each_then_rest(servers, plan, lambda server: server.load(strings(keys)))
        _record(results, f"{keys:,} keys, bytes per key", servers, lambda server: server.resident_bytes() / keys)
        _each_then_rest(servers, plan, Benchmark(("-t", "set"), 16, keys, keys).run)
        _record(results, f"{keys:,} keys after as many SETs, bytes per key", servers, lambda server: server.resident_bytes() / keys)
        _record(results, f"{keys:,} keys, peak, MB", servers, lambda server: server.peak_bytes() / 2**20)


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


def start(session: Session, plan: Plan) -> Results[float]:
    """Seconds from the start of the process to the first GET, after SIGTERM and after SIGKILL."""

    def measure(contender: Contender, keys: int) -> dict[str, float]:
        seconds = {}
        with session.launcher.single(contender) as group:
            group.leader.load(strings(keys))
            for how in (signal.SIGTERM, signal.SIGKILL):
                group.settle()
                seconds[f", after {how.name}"] = _restart(group.leader, how, keys)
        return seconds

    results = by_turns(session.contenders, {f"{plan.start_keys:,} keys": plan.start_keys}, plan.rounds, measure)
    print_title("Start", f"A tenth of the keys is set again just before the stop. The files are in the page cache. Rounds: {plan.rounds}.")
    print_comparison("seconds to the first GET", results, ".3f")
    return results


def _restart(server: Server, how: signal.Signals, keys: int) -> float:
    key = key_name(random.randrange(keys))

    def get() -> list[Reply]:
        with server.connect() as client:
            return [client.call("GET", key)]

    # These writes leave a log to replay.
    Benchmark(("-t", "set"), 16, max(keys // 10, 1), keys).run(server)
    expected = get()
    server.stop(how)
    server.start()
    found = until("the first GET is answered", get, pause_seconds=0.001)
    seconds = time.monotonic() - server.started
    if found != expected:
        raise RuntimeError(f"{server.contender.name} returned another value after {how.name}")
    return seconds
