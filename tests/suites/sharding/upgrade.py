"""Rolling upgrades under load: first with hold-upgrade and back to the release, then for good. upgrade.sh runs it.

After each node, both versions lead, and all data is checked.
"""

import re
from collections import defaultdict

from nodes import PATIENCE_SECONDS, Cluster, Moves, arguments, until
from writers import Writers

SCENES = {
    "single": [],
    "plain": [],
    "memory-only": ["--memory-only", "yes", "--maxmemory", "256mb", "--maxmemory-policy", "allkeys-lru"],
    "snapshots": ["--raft-log-retention", "1mb"],
    "sharded": [],
    "placed": ["--shard-replicas", 3],
}
HOLD = ["--hold-upgrade", "yes"]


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
    return all(len(found) >= min(3, len(cluster.nodes)) and len(set(found)) == 1 for found in digests.values())


class Catalog:
    """Replicated state that is not in keys. Each version adds to it, and must find what the other one has added."""

    def __init__(self):
        self.digests = []

    def add(self, client):
        name = f"item{len(self.digests)}"
        library = f"#!lua name={name}\nredis.register_function('{name}', function() return '{name}' end)"
        client.execute_command("FUNCTION", "LOAD", "REPLACE", library)
        client.execute_command("ACL", "SETUSER", name, "on", ">secret", "+ping")
        client.execute_command("FT.DICTADD", "words", name)
        self.digests.append(client.script_load(f"return '{name}'"))
        return True

    def check(self, client):
        names = [f"item{nth}".encode() for nth in range(len(self.digests))]
        assert [client.evalsha(digest, 0) for digest in self.digests] == names
        assert [client.fcall(name, 0) for name in names] == names
        assert set(client.execute_command("ACL", "USERS")) == {b"default", *names}
        assert set(client.execute_command("FT.DICTDUMP", "words")) == set(names)
        return True


class Upgrade:
    def __init__(self, cluster, scene):
        self.cluster, self.scene, self.is_sharded = cluster, scene, scene in ("sharded", "placed")
        self.writers, self.moves, self.catalog = Writers(cluster), Moves(cluster), Catalog()
        self.arguments = {node: node.command[1:] for node in cluster.nodes}
        cluster.wait_until_ready()
        self.old_level = until("the release turns its level on", lambda: level(cluster))
        if self.is_sharded:
            cluster.shard("ON")
            cluster.wait_for("balanced")

    def install(self, node, program, options=(), *, kill=False):
        """Restarts a node with another program under load. A killed node leaves its log for that program to replay."""
        with self.writers:
            self.writers.wait_for_a_round()
            if not kill:
                node.process.terminate()
                assert node.process.wait(PATIENCE_SECONDS) == 0, f"node {node.id} did not stop cleanly"
            with self.cluster.without(node):
                self.writers.wait_for_a_round()
                if self.scene == "snapshots":
                    compact_logs(self.cluster)
                assert level(self.cluster) == self.old_level, "the level rose too early"
                node.command = [program, *self.arguments[node], *options]
            self.let_both_versions_lead()
        until("the catalog grows", lambda: self.catalog.add(node.client))
        self.check()

    def hold_and_roll_back(self, released, new):
        nodes = self.cluster.nodes
        for node in nodes:
            self.install(node, new, HOLD)
        for node in nodes:
            assert (node.raft()["raft_level"], node.raft()["raft_hold_upgrade"]) == (self.old_level, 1), node.raft()
            # The release must open a checkpoint of the new version too.
            node.client.execute_command("RAFT.SNAPSHOT")
        for node in nodes:
            self.install(node, released, kill=node is nodes[0])

    def finalize(self, released, new, new_level):
        *others, last = self.cluster.nodes
        for node in others:
            self.install(node, new)
        # Without a hold, the level waits only for the last node. It also restarts unchanged: it must read what the new ones have sent.
        self.install(last, released)
        self.install(last, new, HOLD)
        assert level(self.cluster) == self.old_level, "the level rose although one node holds the upgrade"
        with self.writers:
            last.client.config_set("hold-upgrade", "no")
            until(f"the level rises to {new_level}", lambda: all(node.raft()["raft_level"] == new_level for node in self.cluster.nodes))
            self.let_both_versions_lead()
        self.check()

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
            until(f"node {node.id} has the catalog", lambda node=node: self.catalog.check(node.client))


def leads_slots(node):
    return any(row["slots"] and row["role"] == "leader" for row in node.regions())


def main():
    parser = arguments(__doc__)
    parser.add_argument("--scene", choices=SCENES, required=True)
    parser.add_argument("--released", required=True, help="the server that the cluster begins with")
    parser.add_argument("--level", type=int, required=True, help="the level of the new server")
    given = parser.parse_args()
    new, given.server = given.server, given.released
    if given.scene == "single":
        del given.ports[1:]
    with Cluster(given, *SCENES[given.scene]) as cluster:
        upgrade = Upgrade(cluster, given.scene)
        upgrade.hold_and_roll_back(given.released, new)
        upgrade.finalize(given.released, new, given.level)
        print(f"{given.scene}: level {upgrade.old_level} to {given.level}; {upgrade.writers.done.total()} writes are there exactly once")


main()
