"""Vector search and vector sets beside the vector sets of Redis: operations per CPU second at equal recall. It needs numpy."""

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TypeAlias

import numpy

from .plan import Plan
from .servers import Server, until
from .session import Session
from .tables import say
from .turns import Results, rotations
from .wire import Reply, Word, encode

DIMENSIONS = 384
NEAREST = 10
LINKS = 16
EF_CONSTRUCTION = 200
EFS = (10, 15, 20, 30, 45, 70, 100, 150, 250, 400, 800, 1600)
QUERIES = 300
# Filters ask for a part of these classes.
CLASSES = 100
HOUR_SECONDS = 3600

# The recall, and the percentage that a filter passes.
INDEX_QUERIES = {
    "Query at a recall of 0.95": (0.95, CLASSES),
    "Query at a recall of 0.99": (0.99, CLASSES),
    "Query at a recall of 0.95, filter matches 1 %": (0.95, 1),
    "Query at a recall of 0.95, filter matches 50 %": (0.95, 50),
}

# The percentage that a filter passes, and further options. Without NOTHREAD, Redis starts a thread for each query.
SET_QUERIES = {
    "`VSIM` at a recall of 0.95": (CLASSES, ()),
    "`VSIM` at a recall of 0.95, with `NOTHREAD`": (CLASSES, ("NOTHREAD",)),
    "`VSIM` at a recall of 0.95, filter matches 50 %": (50, ()),
}

Vectors: TypeAlias = numpy.ndarray
# Given `ef` and the percentage that a filter passes: the numbers of each query's neighbours, and the CPU seconds for all.
Search = Callable[[int, int], tuple[list[list[int]], float]]


@dataclass(frozen=True)
class Data:
    """Vectors of length 1. Vector `n` is in class `n % CLASSES`."""

    vectors: Vectors
    queries: Vectors

    def recall(self, found: list[list[int]], percent: int) -> float:
        """The share of the true neighbours that were found."""
        passing = numpy.flatnonzero(numpy.arange(len(self.vectors)) % CLASSES < percent)
        nearest = passing[numpy.argpartition(-self.queries @ self.vectors[passing].T, NEAREST)[:, :NEAREST]]
        hits = sum(len(set(numbers) & set(true.tolist())) for numbers, true in zip(found, nearest, strict=True))
        return hits / (NEAREST * len(found))


def make_data(count: int) -> Data:
    """A cloud around each of `count / 250` centres."""
    random = numpy.random.default_rng(1)
    centres = random.normal(size=(max(count // 250, 1), DIMENSIONS))
    rows = centres[random.integers(len(centres), size=count + QUERIES)] + 2 * random.normal(size=(count + QUERIES, DIMENSIONS))
    rows = (rows / numpy.linalg.norm(rows, axis=1, keepdims=True)).astype("<f4")
    return Data(rows[QUERIES:], rows[:QUERIES])


def rate_at(recall: float, percent: int, search: Search, data: Data) -> float:
    """Queries per CPU second, between the two `ef` around this recall. NaN if none reaches it."""
    before = None
    for ef in EFS:
        found, seconds = search(ef, percent)
        reached, rate = data.recall(found, percent), QUERIES / seconds
        if reached >= recall:
            return float(numpy.interp(recall, [before[0], reached], [before[1], rate])) if before else rate
        before = (reached, rate)
    return math.nan


def items(reply: Reply) -> list[Reply]:
    """The elements of an array."""
    if not isinstance(reply, list):
        raise TypeError(f"{reply!r} is no array")
    return reply


def ask(server: Server, commands: Sequence[bytes]) -> tuple[list[list[int]], float]:
    """Sends searches one by one. The names in their replies are numbers."""
    with server.connect() as client:
        before = server.cpu_seconds()
        replies = [client.pipeline([command])[0] for command in commands]
        seconds = server.cpu_seconds() - before
    return [[int(name) for name in items(reply) if isinstance(name, bytes)] for reply in replies], seconds


class VectorSet:
    """One vector set, with Redis's default of 8 bits for each number."""

    def __init__(self, server: Server, data: Data) -> None:
        self.server, self.data = server, data
        before, options = server.cpu_seconds(), ("M", LINKS, "EF", EF_CONSTRUCTION, "SETATTR")
        server.load(encode("VADD", "s", "FP32", it.tobytes(), n, *options, f'{{"c":{n % CLASSES}}}') for n, it in enumerate(data.vectors))
        self.insert_seconds = server.cpu_seconds() - before

    def search(self, ef: int, percent: int, options: Sequence[Word] = ()) -> tuple[list[list[int]], float]:
        """See `Search`."""
        classes: Sequence[Word] = () if percent == CLASSES else ("FILTER", f".c < {percent}", "FILTER-EF", ef * CLASSES)
        commands = [encode("VSIM", "s", "FP32", it.tobytes(), "COUNT", NEAREST, "EF", ef, *classes, *options) for it in self.data.queries]
        return ask(self.server, commands)


class Index:
    """Hashes with one search index, in TinyKV."""

    def __init__(self, server: Server, data: Data) -> None:
        self.server, self.data = server, data
        options = f"TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE M {LINKS} EF_CONSTRUCTION {EF_CONSTRUCTION}"
        until("there is an index", lambda: server.call(*f"FT.CREATE i SCHEMA class NUMERIC v VECTOR HNSW 10 {options}".split()))
        before = server.cpu_seconds()
        server.load(encode("HSET", n, "class", n % CLASSES, "v", vector.tobytes()) for n, vector in enumerate(data.vectors))
        self.wait_for_graph()
        self.insert_seconds = server.cpu_seconds() - before

    def figure(self, name: str) -> float:
        """A number in FT.INFO."""
        with self.server.connect() as client:
            info = items(client.call("FT.INFO", "i"))
        value = info[info.index(name.encode()) + 1]
        return float(value) if isinstance(value, bytes | int) else math.nan

    def wait_for_graph(self) -> None:
        """Waits until all vectors are linked."""
        until("the graph is built", lambda: self.figure("unlinked_vectors") == 0, 0.5, HOUR_SECONDS)

    def search(self, ef: int, percent: int, more: str = "") -> tuple[list[list[int]], float]:
        """See `Search`."""
        classes = "*" if percent == CLASSES else f"@class:[0 ({percent}]"
        query = f"{classes}=>[KNN {NEAREST} @v $v EF_RUNTIME {ef}{more}]"
        commands = [encode("FT.SEARCH", "i", query, "PARAMS", 2, "v", it.tobytes(), "NOCONTENT", "DIALECT", 2) for it in self.data.queries]
        return ask(self.server, commands)

    def restart_seconds(self) -> tuple[float, float]:
        """The times from a start after a kill until a search is answered, and until all vectors are linked."""
        self.server.stop()
        self.server.start()
        until("a search is answered", lambda: self.server.call("FT.SEARCH", "i", "*", "LIMIT", 0, 0), patience_seconds=HOUR_SECONDS)
        answered = time.monotonic()
        self.wait_for_graph()
        return answered - self.server.started, time.monotonic() - self.server.started


def vector_search(session: Session, plan: Plan) -> dict[str, object]:
    """A search index beside a vector set of Redis. Each round builds both graphs."""
    data, results, restarts = make_data(plan.vectors), Results[float](), []
    for number in range(1, plan.rounds + 1):
        say(f"round {number} of {plan.rounds}: vector search")
        with session.launcher.single(session.tinykv) as group, session.launcher.single(session.rivals[0]) as rival:
            index = Index(group.leader, data)
            graphs: list[Index | VectorSet] = [VectorSet(rival.leader, data), index]
            for row, (recall, percent) in INDEX_QUERIES.items():
                for graph in graphs:
                    _record(results, row, graph.server, rate_at(recall, percent, graph.search, data))
            for graph in graphs:
                _record(results, "Insert, including building the HNSW graph", graph.server, plan.vectors / graph.insert_seconds)
            _, seconds = index.search(NEAREST, CLASSES, " HYBRID_POLICY ADHOC_BF")
            _record(results, "Exact (brute-force) query", index.server, QUERIES / seconds)
            restarts.append(index.restart_seconds())
    return {"rows": results, "restart_seconds": restarts}


def vector_sets(session: Session, plan: Plan) -> Results[float]:
    """The vector sets of both servers. All rounds query the same graphs."""
    data, results = make_data(plan.vectors), Results[float]()
    with session.launcher.single(session.tinykv) as group, session.launcher.single(session.rivals[0]) as rival:
        say("building two graphs")
        graphs = [VectorSet(each.leader, data) for each in (rival, group)]
        group.settle()
        for row, (percent, options) in SET_QUERIES.items():
            for order in rotations(graphs, plan.rounds):
                for graph in order:
                    _record(results, row, graph.server, rate_at(0.95, percent, partial(graph.search, options=options), data))
        for graph in graphs:
            _record(results, "`VADD`", graph.server, plan.vectors / graph.insert_seconds)
    return results


def _record(results: Results[float], row: str, server: Server, rate: float) -> None:
    results.setdefault(row, {}).setdefault(server.contender.name, []).append(rate)
