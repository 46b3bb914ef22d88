"""A cluster with data and clients is sharded while nodes are killed, and then brought back. sharding.sh runs it.

It happens twice: with a plain client on each node, and with cluster clients. A node with cluster-enabled would redirect plain ones.
"""

import itertools
import re
import time
from contextlib import suppress

from content import Content
from nodes import CLUSTER_ENABLED, PATIENCE_SECONDS, SLOTS, Cluster, arguments, until
from programs import HERE, REDIS_PY, Programs

# The calm between two kills grows by this factor. A kill may abort the move of the large value, which must get through at last.
CALM_GROWTH = 1.5


def turn_on(cluster, programs, patience):
    """The Root's leader is the source of all moves. It is killed first, and then the nodes take turns."""
    began, calm = time.monotonic(), 1
    first = until("a node leads", lambda: [node.id for node in cluster.nodes if node.raft()["raft_role"] == "leader"])[0]
    cluster.shard("ON")
    until("a move is under way", lambda: "Move of slots" in cluster.shard("STATUS"))
    for turn in itertools.count(first - 1):
        assert time.monotonic() < began + patience, cluster.shard("STATUS")
        programs.outlive(cluster.nodes[turn % len(cluster.nodes)])
        with suppress(TimeoutError):
            cluster.wait_for("balanced", calm)
            break
        calm *= CALM_GROWTH
    cluster.wait_until_all_lead()
    status = cluster.shard("STATUS")
    print(f"ON took {time.monotonic() - began:.0f} s; so far {cluster.story()}\n{status}", end="")
    for node in cluster.nodes:
        regions = node.regions()
        assert sum(row["slots"] for row in regions) == SLOTS and all(row["slots"] >= SLOTS // 3 and row["keys"] for row in regions), regions
    assert re.search(r"^ +1 .* 0-546\d$", status, re.MULTILINE), "the Root has other slots, so the large value may not have moved"


def turn_off(cluster, patience):
    began = time.monotonic()
    cluster.shard("OFF")
    cluster.wait_for("off", patience)
    assert all(node.raft()["raft_regions"] == 1 for node in cluster.nodes)
    until("the folders of the other Regions are gone", lambda: not list(cluster.work.glob("node-*/regions/*")))
    print(f"OFF took {time.monotonic() - began:.0f} s; so far {cluster.story()}")


def there_and_back(cluster, content, commands, connect, patience):
    with Programs(cluster, commands) as programs:
        programs.get_on()
        turn_on(cluster, programs, patience)
        content.check(connect())
        turn_off(cluster, patience)
        programs.get_on()
    programs.check(connect())
    content.check(connect())
    cluster.check_digests()


def main():
    parser = arguments(__doc__)
    parser.add_argument("--data-mb", type=int, required=True)
    parser.add_argument("--maxmemory-mb", type=int, required=True)
    given = parser.parse_args()
    large_mb, patience = given.maxmemory_mb * 5 // 4 + 1, 2 * PATIENCE_SECONDS + given.data_mb
    if given.data_mb <= large_mb:
        parser.error(f"the large value alone has {large_mb} MB: give more data")
    with Cluster(given, "--maxmemory", f"{given.maxmemory_mb}mb") as cluster:
        cluster.wait_until_ready()
        plain = cluster.nodes[0].client
        content = Content(plain, given.data_mb, large_mb)
        print(f"{given.data_mb} MB in {len(content.keys)} keys; one has {large_mb} MB, and maxmemory is {given.maxmemory_mb} MB")

        commands = {f"plain-{node.id}": (REDIS_PY, [node.port]) for node in cluster.nodes}
        there_and_back(cluster, content, commands, lambda: plain, patience)
        assert plain.msetnx({"one slot": 1, "another": 2}), "commands over several slots work again"

        for node in cluster.nodes:
            node.kill()
            node.command += CLUSTER_ENABLED
            node.start()
        cluster.wait_until_ready()
        commands = {"redis-py": (REDIS_PY, cluster.ports), "ioredis": (["node", HERE / "rounds.js"], cluster.ports)}
        there_and_back(cluster, content, commands, cluster.cluster_client, patience)


main()
