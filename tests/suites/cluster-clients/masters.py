"""Three masters of Redis or of TinyKV, and connections that follow no redirect."""

import itertools
import os
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.crc import key_slot

from servers import until

KEYS = {f"key:{number}".encode() for number in range(60)}
LIBRARY = "#!lua name=library\nredis.register_function('one', function() return 1 end)"


class Connection:
    def __init__(self, node):
        self.raw = redis.Connection(host="127.0.0.1", port=node.port, protocol=2, socket_timeout=60)

    def __call__(self, words, *more):
        self.raw.send_command(*words.split(), *more)
        return self.read()

    def read(self):
        """The next reply or push. An error is returned, not raised."""
        try:
            return self.raw.read_response()
        except redis.ResponseError as error:
            return error


class Masters:
    def __init__(self, nodes):
        self.nodes = nodes
        self.until_at_rest()

    def until_at_rest(self):
        def agree():
            maps = [sorted(row[:2] + row[2][1:2] for row in node.call("CLUSTER SLOTS")) for node in self.nodes]
            return maps[0] == maps[1] == maps[2] and len({port for *_, port in maps[0]}) == 3

        until("the masters are at rest", lambda: all(map(self.is_at_rest, self.nodes)) and agree())

    def is_at_rest(self, node):
        info = node.call("CLUSTER INFO")
        return b"cluster_state:ok" in info and b"cluster_slots_ok:16384" in info

    def connect(self):
        return [Connection(node) for node in self.nodes]

    def each(self, words, *more):
        """The replies of all masters, which are asked at the same time."""
        with ThreadPoolExecutor() as pool:
            return list(pool.map(lambda connection: connection(words, *more), self.connect()))

    def master_of(self, key):
        slot = key_slot(key.encode())
        port = next(master[1] for first, last, master, *_ in self.nodes[0].call("CLUSTER SLOTS") if first <= slot <= last)
        return next(node for node in self.nodes if node.port == port)

    def other_than(self, node):
        return next(other for other in self.nodes if other is not node)

    def client(self):
        return redis.RedisCluster("127.0.0.1", self.nodes[0].port, socket_timeout=60, protocol=2)

    def fill(self):
        with self.client() as client:
            client.mset_nonatomic(dict.fromkeys(KEYS, 1))

    def move(self, key):
        """Gives the empty slot of a key to another master."""
        target = self.other_than(self.master_of(key))
        self.give(key_slot(key.encode()), target)
        self.until_at_rest()


class OfRedis(Masters):
    def __init__(self, servers):
        nodes = [servers.redis("--cluster-enabled yes", os.environ["REDIS8"]) for _ in range(3)]
        for number, node in enumerate(nodes):
            node.call("CLUSTER SET-CONFIG-EPOCH", number + 1)
            node.call("CLUSTER ADDSLOTSRANGE", 16384 * number // 3, 16384 * (number + 1) // 3 - 1)
        for one, other in itertools.combinations(nodes, 2):
            one.call("CLUSTER MEET 127.0.0.1", other.port)
        super().__init__(nodes)

    def give(self, slot, target):
        name = target.call("CLUSTER MYID")
        target.call("CLUSTER BUMPEPOCH")
        for node in (target, *self.nodes):
            node.call("CLUSTER SETSLOT", slot, "NODE", name)


class OfTinyKV(Masters):
    def __init__(self, servers, options):
        # A busy machine must not cause elections: the tests expect the masters to stay.
        usual = "--cluster-enabled yes --sharding yes --regions-per-node 1 --election-timeout-ms 3000"
        super().__init__(servers.tinykv(3, f"{usual} {options}"))

    def is_at_rest(self, node):
        return node.info("raft_sharding") == "balanced" and super().is_at_rest(node)

    def give(self, slot, target):
        with redis.Redis("127.0.0.1", target.port, protocol=2) as client:
            info = client.info("raft")
        regions = [row for name, row in info.items() if name.removeprefix("raft_region").isdigit()]
        region = next(row["id"] for row in regions if row["slots"] and row["leader"] == info["raft_node_id"])
        target.call("RAFT.SHARD MOVE", f"{slot}-{slot}", region)
