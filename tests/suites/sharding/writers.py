"""Clients that add unique ids to keys of several types. The keys then show whether a write was lost, doubled or half done."""

import json
import threading
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from itertools import count, cycle

import redis

from nodes import until

# The keys of a group begin with one hash tag. These tags cover all quarters and thirds of the slots.
TAGS = ("{a}", "{b}", "{c}", "{d}")

# The digests differ unless all versions draw the same numbers and members, and see the same time.
SCRIPT = """
redis.call('RPUSH', KEYS[1], ARGV[1])
redis.call('SADD', KEYS[3], ARGV[1], math.random(1000000) .. ':' .. redis.call('TIME')[2])
redis.call('SPOP', KEYS[3])
redis.call('EXPIRE', KEYS[3], 86400)
return redis.call('RPUSH', KEYS[2], ARGV[1])
"""


def twin(key):
    """A key in another slot."""
    return "{twin}" + key


def in_transaction(client, key, number):
    client.pipeline().rpush(key, number).rpush(twin(key), number).execute()


def add_to_document(client, key, number):
    client.execute_command("JSON.SET", key, "$", "[]", "NX")
    client.execute_command("JSON.ARRAPPEND", key, "$", number)


def equal_lists(client, key, other):
    one, two = client.pipeline().lrange(key, 0, -1).lrange(other, 0, -1).execute()
    assert one == two, f"{key} and {other} differ: {one}, {two}"
    return one


def repeated(counts):
    return [number for number, times in counts for _ in range(int(times))]


def read_array(client, key):
    return client.execute_command("ARGETRANGE", key, 0, client.execute_command("ARLEN", key) - 1)


def read_series(client, key):
    return repeated((number, float(times)) for number, times in client.execute_command("TS.RANGE", key, "-", "+"))


# How a client `c` adds an id to a key, and how it reads all ids.
KINDS = {
    "string": (lambda c, key, n: c.append(key, f"{n} "), lambda c, key: c.get(key).split()),
    "list": (lambda c, key, n: c.rpush(key, n), lambda c, key: c.lrange(key, 0, -1)),
    "hash": (lambda c, key, n: c.hincrby(key, n), lambda c, key: repeated(c.hgetall(key).items())),
    "zset": (lambda c, key, n: c.zincrby(key, 1, n), lambda c, key: repeated(c.zrange(key, 0, -1, withscores=True))),
    "stream": (lambda c, key, n: c.xadd(key, {"id": n}), lambda c, key: [fields[b"id"] for _, fields in c.xrange(key)]),
    "json": (add_to_document, lambda c, key: json.loads(c.execute_command("JSON.GET", key))),
    "array": (lambda c, key, n: c.execute_command("ARINSERT", key, n), read_array),
    "series": (lambda c, key, n: c.execute_command("TS.ADD", key, n, 1, "ON_DUPLICATE", "SUM"), read_series),
    "script": (lambda c, key, n: c.eval(SCRIPT, 3, key, f"{key}2", f"{key}3", n), lambda c, key: equal_lists(c, key, f"{key}2")),
    "multi": (in_transaction, lambda c, key: equal_lists(c, key, twin(key))),
}
KEYS = {tag + name: kind for tag in TAGS for name, kind in KINDS.items()}


class Writers:
    """One client for each node writes as long as the block lasts. A later block goes on from there."""

    def __init__(self, cluster):
        self.cluster, self.ids, self.done = cluster, count(), Counter()
        self.acknowledged, self.unknown = defaultdict(set), defaultdict(set)

    def __enter__(self):
        self.stop, pool = threading.Event(), ThreadPoolExecutor(len(self.cluster.nodes))
        self.threads = [pool.submit(self.write, node) for node in self.cluster.nodes]

    def __exit__(self, *_):
        self.stop.set()
        for thread in self.threads:
            thread.result()

    def write(self, node):
        for key, (add, _) in cycle(KEYS.items()):
            while not self.stop.wait(0.005):
                number = next(self.ids)
                try:
                    add(node.client, key, number)
                except (redis.exceptions.TryAgainError, redis.exceptions.ClusterDownError):
                    # These promise that the write has no effect.
                    continue
                except redis.RedisError as error:
                    if not isinstance(error, redis.ConnectionError) and "UNCERTAIN" not in str(error):
                        raise
                    self.unknown[key].add(number)
                    continue
                self.acknowledged[key].add(number)
                self.done[node] += 1
                break
            else:
                return

    def wait_for_a_round(self):
        """Every living node acknowledges a write to every key."""
        goals = {node: self.done[node] + len(KEYS) for node in self.cluster.living()}

        def is_over():
            assert not any(thread.done() for thread in self.threads), "a client has failed"
            return all(node.raft() and self.done[node] > goal for node, goal in goals.items())

        until("all nodes take writes", is_over)

    def check(self, node):
        """Call it between blocks."""
        for key, (_, read) in KEYS.items():
            found = Counter(map(int, until(f"node {node.id} reads {key}", lambda key=key, read=read: read(node.client, key))))
            lost = self.acknowledged[key] - found.keys()
            doubled = [number for number, times in found.items() if times > 1]
            refused = found.keys() - self.acknowledged[key] - self.unknown[key]
            assert not (lost or doubled or refused), f"{key} on node {node.id}: {lost=}, {doubled=}, present although {refused=}"
