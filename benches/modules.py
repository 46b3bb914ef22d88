#!/usr/bin/env python3
"""CPU time of JSON and Bloom commands beside HGET and HSET, and of writes to a large document beside a small one.

Only TinyKV is measured: the packages of Redis and Valkey have no modules. All rows of a table take turns on one server.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import median

from comparison.data import NUMBER, VALUE_BYTES
from comparison.redis_benchmark import Benchmark
from comparison.servers import Server
from comparison.session import arguments, positive, start
from comparison.tables import print_head, print_row, print_title, ratio, ratios_by_round, with_spread
from comparison.turns import rotations

KEYS = 10_000
REQUESTS = 200_000
DEPTH = 16

VALUE = "x" * VALUE_BYTES


def document(size_bytes: int) -> str:
    """An order with as many items as fit. The writes change one in the middle."""
    item = {"sku": "A-10023", "name": "Green tea, 100 g", "price": 4.75, "count": 2, "gift": False}
    items = [item] * ((size_bytes - 200) // len(json.dumps(item, separators=(",", ":"))))
    order = {"id": 1, "customer": {"name": "A customer", "city": "A city"}, "items": items, "note": VALUE, "paid": True}
    return json.dumps(order, separators=(",", ":"))


SMALL, LARGE = document(1 << 10), document(1 << 20)


@dataclass(frozen=True)
class Row:
    """A command, and the command that it is compared with."""

    sends: Sequence[str]
    beside: Sequence[str]


def beside_hashes() -> dict[str, Row]:
    """Each command goes to one of many keys. A whole document is compared with a field of its size."""
    hget, hset = ("HGET", f"hash:{NUMBER}", "note"), ("HSET", f"hash:{NUMBER}", "note", VALUE)
    return {
        "JSON.GET of a member": Row(("JSON.GET", f"json:{NUMBER}", "$.note"), hget),
        "JSON.SET of a member": Row(("JSON.SET", f"json:{NUMBER}", "$.note", json.dumps(VALUE)), hset),
        "JSON.GET of all": Row(("JSON.GET", f"json:{NUMBER}"), ("HGET", f"text:{NUMBER}", "order")),
        "JSON.SET of all": Row(("JSON.SET", f"json:{NUMBER}", "$", SMALL), ("HSET", f"text:{NUMBER}", "order", SMALL)),
        "BF.EXISTS": Row(("BF.EXISTS", "filter", f"item:{NUMBER}:{NUMBER}"), hget),
        "BF.ADD of a new item": Row(("BF.ADD", "filter", f"item:{NUMBER}:{NUMBER}"), hset),
    }


def beside_small() -> dict[str, Row]:
    """Each command goes to one of a few documents."""
    middles = {"large": len(json.loads(LARGE)["items"]) // 2, "small": len(json.loads(SMALL)["items"]) // 2}

    def row(name: str, path: str, *values: str) -> Row:
        large, small = ((name, f"{size}:{NUMBER}", path.format(middle), *values) for size, middle in middles.items())
        return Row(large, small)

    return {
        "JSON.SET": row("JSON.SET", "$.items[{}].name", '"Black tea, 100 g"'),
        "JSON.NUMINCRBY": row("JSON.NUMINCRBY", "$.items[{}].count", "1"),
    }


def fill(server: Server, keys: int, few_keys: int) -> None:
    """Writes the keys of both tables."""
    with server.connect() as client:
        client.call("BF.RESERVE", "filter", "0.01", "10000000")
        for number in range(keys):
            client.call("JSON.SET", f"json:{number:012}", "$", SMALL)
            client.call("HSET", f"text:{number:012}", "order", SMALL)
            client.call("HSET", f"hash:{number:012}", *(word for field in range(13) for word in (f"field:{field}", VALUE)), "note", VALUE)
        for number in range(few_keys):
            client.call("JSON.SET", f"small:{number:012}", "$", SMALL)
            client.call("JSON.SET", f"large:{number:012}", "$", LARGE)


def print_table(server: Server, rows: Mapping[str, Row], heads: Sequence[str], load: tuple[int, int, int]) -> None:
    """`load` has the rounds, the requests of a turn, and the number of keys."""
    rounds, requests, keys = load
    print_head("CPU per command, ns", *heads, "ratio")
    for name, row in rows.items():
        costs: list[list[float]] = [[], []]
        for order in rotations(list(zip((row.sends, row.beside), costs, strict=True)), rounds):
            for sends, samples in order:
                samples.append(Benchmark(sends, DEPTH, requests, keys).run(server).cpu_us * 1000)
        print_row(name, *(f"{median(each):.0f}" for each in costs), with_spread(ratio(*costs), ratios_by_round(*costs)))


def main() -> None:
    """Prints both tables."""
    parser = arguments(__doc__, rounds=5, against=False)
    parser.add_argument("--shorter", type=positive, default=1, metavar="N", help="divides the numbers of keys and requests by N")
    given = parser.parse_args()
    keys, requests, few_keys = max(KEYS // given.shorter, 1), max(REQUESTS // given.shorter, DEPTH), 16
    with start(given) as session, session.launcher.single(session.tinykv) as group:
        fill(group.leader, keys, few_keys)
        group.settle()
        print_title("Beside hashes", f"-P {DEPTH}, {keys:,} documents and hashes of 1 KB, and a filter for ten million items.")
        print_table(group.leader, beside_hashes(), ("itself", "HGET or HSET"), (given.rounds, requests, keys))
        print_title("One path in a large document", f"-P {DEPTH}, {few_keys} documents of each size.")
        print_table(group.leader, beside_small(), ("1 MB", "1 KB"), (given.rounds, requests, few_keys))


if __name__ == "__main__":
    main()
