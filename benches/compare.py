#!/usr/bin/env python3
"""Compares TinyKV with Redis or Valkey on this machine, and prints Markdown tables. benches/README.md explains the method."""

import argparse
import json
from collections.abc import Callable, Mapping
from dataclasses import asdict, fields, replace
from pathlib import Path

from comparison import cluster, speed, workloads
from comparison.plan import SMOKE, Plan
from comparison.session import Session, arguments, positive, start

# Each part prints its tables and returns its samples.
PARTS: dict[str, Callable[[Session, Plan], Mapping[str, object]]] = {
    "single": speed.single,
    "large": speed.large,
    "cluster": cluster.replicated,
    "six": cluster.six_nodes,
    "cache": workloads.as_cache,
    "memory_only": workloads.as_memory_only,
    "sharded_cache": workloads.as_sharded_cache,
}


def parse_arguments() -> argparse.Namespace:
    """Reads the command line. An option that sets a size has the name of its field in `Plan`."""
    parser = arguments(__doc__)
    parser.add_argument("--json", type=Path, metavar="FILE", help="writes every sample there")

    parts = parser.add_argument_group("what to measure (one node if nothing is chosen)")
    parts.add_argument("--nodes", type=int, choices=(1, 3, 6), help="one, three beside a primary with replicas, or six beside a cluster")
    parts.add_argument("--large", action="store_true", help="one large collection of each type")
    parts.add_argument("--cache", action="store_true", help="workloads of applications on three nodes, beside no persistence")
    parts.add_argument("--memory-only", action="store_true", help="the same workloads, and TinyKV has memory-only")
    parts.add_argument("--sharded-cache", action="store_true", help="the same with three shards, beside a Redis Cluster")
    parts.add_argument("--all", action="store_true", help="everything above")
    parts.add_argument("--smoke", action="store_true", help="everything, with tiny sizes: shows only that it works")

    sizes = parser.add_argument_group("how much")
    sizes.add_argument("--rows", type=lambda text: tuple(text.split(",")), metavar="PATTERNS", help="such as 'mean,set/*,zset/*'")
    sizes.add_argument("--literal", action="store_true", help="redis-benchmark without -r and -d: one key, one member, 3 bytes")
    for name, meaning in {
        "rounds": "samples of each figure",
        "requests": "requests of a row at -P 1",
        "keys": "keys, members or fields that a row uses",
        "large_elements": "for --large: elements of each collection",
    }.items():
        sizes.add_argument(f"--{name.replace('_', '-')}", type=positive, metavar="N", help=f"{meaning} ({getattr(Plan, name)})")
    return parser.parse_args()


def chosen_parts(given: argparse.Namespace) -> list[str]:
    """The names of the parts to run."""
    flags = vars(given) | {"single": given.nodes == 1, "cluster": given.nodes == 3, "six": given.nodes == 6}
    return [part for part in PARTS if flags[part] or given.all or given.smoke] or ["single"]


def main() -> None:
    """Runs the chosen parts."""
    given = parse_arguments()
    sizes = {field.name: value for field in fields(Plan) if (value := getattr(given, field.name, None))}
    plan = replace(SMOKE if given.smoke else Plan(), **sizes)
    with start(given, given.smoke) as session:
        versions = {contender.name: contender.version_line for contender in session.contenders}
        results: dict[str, object] = {"options": plan, "environment": session.machine, "contenders": versions}
        for part in chosen_parts(given):
            results[part] = PARTS[part](session, plan)
            # After each part, so that a later failure loses nothing.
            if given.json:
                given.json.write_text(json.dumps(results, indent=1, default=asdict) + "\n")


if __name__ == "__main__":
    main()
