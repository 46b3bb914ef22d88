#!/usr/bin/env python3
"""Vector sets beside those of Redis: queries for a CPU second at equal recall, and inserts.

It needs `pip install numpy`. The vectors are clustered, or come from a file. The servers' times include the protocol and the log.
"""

from functools import partial
from pathlib import Path
from statistics import median

from comparison import conda
from comparison.session import arguments, positive, start
from comparison.tables import print_head, print_title, say
from comparison.turns import rotations
from comparison.vectors import CLASSES, LINKS, NEAREST, VectorSet, make_data, print_rates, rate_at

SMOKE_COUNT = 100

# The percentage that a filter passes, and further options. Without NOTHREAD, Redis starts a thread for each query.
ROWS = {
    "VSIM at a recall of 0.95": (CLASSES, ()),
    "with NOTHREAD": (CLASSES, ("NOTHREAD",)),
    "with a filter that passes half": (CLASSES // 2, ()),
}


def main() -> None:
    """Prints the table."""
    parser = arguments(__doc__, rounds=5, against=False)
    parser.add_argument("--count", type=positive, default=30_000, help="vectors (%(default)s)")
    parser.add_argument("--file", type=Path, help="a .npy file with a vector in each row, such as embeddings")
    parser.add_argument("--smoke", action="store_true", help="only shows that everything works")
    given = parser.parse_args()
    data, redis = make_data(SMOKE_COUNT if given.smoke else given.count, given.file), conda.find_or_install(conda.REDIS)
    count, dimensions = data.vectors.shape
    with start(given, given.smoke) as session, session.launcher.single(session.tinykv) as group, session.launcher.single(redis) as rival:
        say("building two graphs")
        sets = [VectorSet(it.leader, data) for it in (group, rival)]
        group.settle()
        print_title("Vector sets", f"{count:,} of {dimensions} dimensions, the {NEAREST} nearest, M {LINKS}. {redis.version_line}.")
        print_head("per CPU second", "TinyKV", "Redis", "ratio")
        for name, (percent, options) in ROWS.items():
            rates: list[list[float]] = [[], []]
            for order in rotations(list(zip(sets, rates, strict=True)), 1 if given.smoke else given.rounds):
                for each, samples in order:
                    samples.append(rate_at(0.95, percent, partial(each.search, options=options), data))
            print_rates(name, *map(median, rates))
        print_rates("VADD", *(count / it.insert_seconds for it in sets))


if __name__ == "__main__":
    main()
