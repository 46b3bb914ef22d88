#!/usr/bin/env python3
"""Searches for vectors per CPU second at equal recall, beside the vector sets of Redis 8.8 and the library hnswlib.

It needs `pip install numpy hnswlib`. The vectors are clustered, or come from a file. The servers' times include the protocol and the log.
"""

import math
import statistics
import time
from pathlib import Path

import hnswlib

from comparison import conda
from comparison.servers import Server, until
from comparison.session import Session, arguments, positive, start
from comparison.tables import print_head, print_row, print_title, say
from comparison.vectors import (
    CLASSES,
    EF_CONSTRUCTION,
    LINKS,
    NEAREST,
    QUERIES,
    Data,
    VectorSet,
    ask,
    items,
    make_data,
    print_rates,
    rate_at,
)
from comparison.wire import encode

WRITE_ROUNDS = 7
HOUR_SECONDS = 3600


class TinyKv:
    """Hashes with one index."""

    def __init__(self, server: Server, data: Data) -> None:
        self.server, self.data = server, data
        self.create(server, data)
        before = server.cpu_seconds()
        server.load(self.writes(data))
        self.wait_for_graph()
        self.insert_seconds = server.cpu_seconds() - before

    @staticmethod
    def create(server: Server, data: Data) -> None:
        """Creates the index."""
        options = f"TYPE FLOAT32 DIM {data.vectors.shape[1]} DISTANCE_METRIC COSINE M {LINKS} EF_CONSTRUCTION {EF_CONSTRUCTION}"
        until("there is an index", lambda: server.call(*f"FT.CREATE i SCHEMA class NUMERIC v VECTOR HNSW 10 {options}".split()))

    @staticmethod
    def writes(data: Data) -> list[bytes]:
        """The commands that write all hashes."""
        return [encode("HSET", n, "class", n % CLASSES, "v", vector.tobytes()) for n, vector in enumerate(data.vectors)]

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


class Library:
    """hnswlib in this process, on one thread."""

    def __init__(self, data: Data) -> None:
        self.data, (count, dimensions) = data, data.vectors.shape
        self.graph, self.flat = hnswlib.Index("cosine", dimensions), hnswlib.BFIndex("cosine", dimensions)
        self.graph.init_index(count, M=LINKS, ef_construction=EF_CONSTRUCTION)
        self.flat.init_index(count)
        self.flat.add_items(data.vectors)
        before = time.thread_time()
        self.graph.add_items(data.vectors, num_threads=1)
        self.insert_seconds = time.thread_time() - before

    def search(self, ef: int, _percent: int) -> tuple[list[list[int]], float]:
        """See `Search`. It has no filter."""
        self.graph.set_ef(ef)
        before = time.thread_time()
        found, _ = self.graph.knn_query(self.data.queries, NEAREST, num_threads=1)
        return found.tolist(), time.thread_time() - before

    def exact_seconds(self) -> float:
        """CPU time of all queries without the graph."""
        before = time.process_time()
        self.flat.knn_query(self.data.queries, NEAREST)
        return time.process_time() - before


def compare(ours: TinyKv, sets: VectorSet, library: Library, data: Data) -> None:
    """Prints the table of rates."""
    print_head("per CPU second", "TinyKV", "vector sets", "hnswlib", "to vector sets", "to hnswlib")
    for recall in (0.95, 0.99):
        print_rates(f"queries at a recall of {recall}", *(rate_at(recall, CLASSES, it.search, data) for it in (ours, sets, library)))
    for percent in (1, 50):
        print_rates(f"at 0.95, a filter passes {percent} %", *(rate_at(0.95, percent, it.search, data) for it in (ours, sets)), math.nan)
    print_rates("inserts, with the graph", *(len(data.vectors) / it.insert_seconds for it in (ours, sets, library)))
    found, seconds = ours.search(NEAREST, CLASSES, " HYBRID_POLICY ADHOC_BF")
    print_rates(f"exact queries, at {data.recall(found, CLASSES):.3f}", QUERIES / seconds, math.nan, QUERIES / library.exact_seconds())


def write_ratios(session: Session, data: Data) -> list[float]:
    """For each round, the rate of acknowledged HSETs with an index, to that without one."""
    writes = TinyKv.writes(data)

    def seconds(has_index: bool) -> float:
        with session.launcher.single(session.tinykv) as group:
            until("writes are served", lambda: group.leader.call("SET", "k", "v"))
            if has_index:
                TinyKv.create(group.leader, data)
            began = time.monotonic()
            group.leader.load(writes)
            return time.monotonic() - began

    return [seconds(has_index=False) / seconds(has_index=True) for _ in range(WRITE_ROUNDS)]


def main() -> None:
    """Prints both tables."""
    parser = arguments(__doc__, against=False)
    parser.add_argument("--count", type=positive, default=50_000, help="vectors (%(default)s)")
    parser.add_argument("--file", type=Path, help="a .npy file with a vector in each row, such as embeddings")
    given = parser.parse_args()
    data, redis = make_data(given.count, given.file), conda.find_or_install(conda.REDIS)
    count, dimensions = data.vectors.shape
    with start(given) as session:
        ratios = write_ratios(session, data)
        with session.launcher.single(session.tinykv) as group, session.launcher.single(redis) as rival:
            say("building three graphs")
            ours, sets, library = TinyKv(group.leader, data), VectorSet(rival.leader, data), Library(data)
            print_title("Vectors", f"{count:,} of {dimensions} dimensions, the {NEAREST} nearest, M {LINKS}. {redis.version_line}.")
            compare(ours, sets, library, data)
            print_head("the index", "TinyKV")
            spread = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
            print_row("HSETs a second, to those without an index", spread)
            print_row("bytes for each vector", f"{ours.figure('total_index_memory_sz_mb') * (1 << 20) / count:.0f}")
            for name, seconds in zip(("a search", "the whole graph"), ours.restart_seconds(), strict=True):
                print_row(f"seconds from a restart to {name}", f"{seconds:.1f}")


if __name__ == "__main__":
    main()
