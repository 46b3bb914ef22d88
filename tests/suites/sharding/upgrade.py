"""Upgrades a cluster node by node under load. After each node, both versions lead, and all data is checked. upgrade.sh runs it."""

import re
from collections import defaultdict

from nodes import PATIENCE_SECONDS, Cluster, Moves, arguments, until
from writers import Writers

SCENES = {"plain": [], "sharded": [], "snapshots": ["--raft-log-retention", "1mb"], "placed": ["--shard-replicas", 3]}


def level(cluster):
    """The highest level that a leader has turned on."""
    logs = "".join(node.log.read_text() for node in cluster.nodes)
    return max(map(int, re.findall(r"support level (\d+)", logs)), default=0)


def compact_logs(cluster):
    """Afterwards a node that is down needs a snapshot."""
    missed = max(node.raft()["raft_last_index"] for node in cluster.living())

    def are_compacted():
        for node in cluster.living():
            node.client.set("filler", bytes(200_000))
            node.client.execute_command("RAFT.SNAPSHOT")
        return all(node.raft()["raft_first_index"] > missed for node in cluster.living())

    until("the logs are compacted", are_compacted)


def lead(node):
    def leads():
        if node.raft()["raft_role"] != "leader":
            node.client.execute_command("RAFT.TRANSFER_LEADER", node.id)
        return node.raft()["raft_role"] == "leader"

    until(f"node {node.id} leads", leads)


def replicas_agree(cluster):
    digests = defaultdict(list)
    for node in cluster.nodes:
        for region in [row["id"] for row in node.regions()] or [1]:
            digests[region].append(node.client.execute_command("RAFT.DIGEST", region)[1])
    return all(len(found) >= 3 and len(set(found)) == 1 for found in digests.values())


class Upgrade:
    def __init__(self, cluster, scene):
        self.cluster, self.scene, self.is_sharded = cluster, scene, scene in ("sharded", "placed")
        self.writers, self.moves = Writers(cluster), Moves(cluster)
        cluster.wait_until_ready()
        self.old_level = until("the release turns its level on", lambda: level(cluster))
        if self.is_sharded:
            cluster.shard("ON")
            cluster.wait_for("balanced")

    def restart(self, node, program):
        self.writers.wait_for_a_round()
        node.process.terminate()
        assert node.process.wait(PATIENCE_SECONDS) == 0, f"node {node.id} did not stop cleanly"
        with self.cluster.without(node):
            self.writers.wait_for_a_round()
            if self.scene == "snapshots":
                compact_logs(self.cluster)
            assert level(self.cluster) == self.old_level, "the level rose before the last node was upgraded"
            node.command[0] = program

    def let_both_versions_lead(self):
        for node in (self.cluster.nodes[0], self.cluster.nodes[-1]):
            lead(node)
            self.writers.wait_for_a_round()
        if self.is_sharded:
            # Moves may leave one of four Regions without slots.
            if self.scene == "sharded" or not self.moves.arrived:
                until("all nodes lead slots", lambda: all(map(leads_slots, self.cluster.nodes)))
            goal = self.moves.arrived + 2
            with self.moves as operator:
                while self.moves.arrived < goal and not operator.done():
                    self.writers.wait_for_a_round()

    def check(self):
        until("all replicas have the same data", lambda: replicas_agree(self.cluster))
        for node in self.cluster.nodes:
            self.writers.check(node)


def leads_slots(node):
    return any(row["slots"] and row["role"] == "leader" for row in node.regions())


def main():
    parser = arguments(__doc__)
    parser.add_argument("--scene", choices=SCENES, required=True)
    parser.add_argument("--released", required=True, help="the server that the cluster begins with")
    parser.add_argument("--level", type=int, required=True, help="the level of the new server")
    given = parser.parse_args()
    new, given.server = given.server, given.released
    with Cluster(given, *SCENES[given.scene]) as cluster:
        upgrade, last = Upgrade(cluster, given.scene), cluster.nodes[-1]
        # The last old node also restarts unchanged: it must read what the new ones have sent.
        for node, program in [*((node, new) for node in cluster.nodes[:-1]), (last, given.released), (last, new)]:
            with upgrade.writers:
                upgrade.restart(node, program)
                if (node, program) == (last, new):
                    until(f"the level rises to {given.level}", lambda: level(cluster) == given.level)
                upgrade.let_both_versions_lead()
            upgrade.check()
        print(f"{given.scene}: level {upgrade.old_level} to {given.level}; {upgrade.writers.done.total()} writes are there exactly once")


main()
