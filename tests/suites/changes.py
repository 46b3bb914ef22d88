"""Runs the consumers of docs/changes.md, which are in the working directory, and compares what they have done with the keys."""

import os
import random
import sqlite3
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress

import redis

from nodes import CLUSTER_ENABLED, Cluster, Moves, arguments, until

CARTS = 300
ROUNDS = 4
# The writer's steps between two faults.
STEPS = 150
ERRORS = (redis.RedisError, redis.exceptions.RedisClusterException)

# Starts a recipe with a cluster client instead of a standalone one.
WITH_CLUSTER_CLIENT = """
import consumer, random, redis, runpy, sys
url = lambda: "redis://" + random.choice(consumer.NODES)
consumer.connect = lambda: redis.RedisCluster.from_url(url(), decode_responses=True, socket_timeout=10, protocol=2)
runpy.run_path(sys.argv[1])
"""


class Consumer:
    def __init__(self, name, cluster, is_sharded):
        self.output, self.work = cluster.work / f"{name}.out", cluster.work
        self.command = ["setpriv", "--pdeathsig", "KILL", sys.executable, *(["-c", WITH_CLUSTER_CLIENT] * is_sharded), f"{name}.py"]
        self.environment = {**os.environ, "TINYKV_NODES": ",".join(f"127.0.0.1:{port}" for port in cluster.ports)}
        self.start()

    def start(self):
        with self.output.open("a") as output, self.output.with_suffix(".log").open("a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.work, env=self.environment, stdout=output, stderr=log)

    def kill(self):
        assert self.process.poll() is None, self.output.with_suffix(".log").read_text()
        self.process.kill()
        self.process.wait()


class Writer:
    """Changes carts in all ways, and schedules reminders."""

    def __init__(self, cluster, is_sharded):
        self.cluster, self.is_sharded = cluster, is_sharded
        self.random, self.steps, self.stop = random.Random(1), 0, threading.Event()
        # The reminders that were acknowledged, and those that may exist.
        self.scheduled, self.attempted = set(), set()

    def connect(self):
        kind = redis.RedisCluster if self.is_sharded else redis.Redis
        return kind("127.0.0.1", random.choice(self.cluster.living()).port, decode_responses=True, socket_timeout=30, protocol=2)

    def run(self):
        while not self.stop.is_set():
            with suppress(*ERRORS), self.connect() as client:
                while not self.stop.is_set():
                    self.step(client)

    def step(self, client):
        self.steps += 1
        cart, value = f"cart:{{{self.random.randrange(CARTS)}}}", str(self.steps)
        self.random.choice(
            [
                lambda: client.set(cart, value),
                lambda: client.append(cart, value),
                lambda: client.delete(cart),
                lambda: client.set(cart, value, px=30),
                # Too long for a record.
                lambda: client.set(cart, value * 20_000),
                lambda: client.eval(
                    "redis.call('set', KEYS[1], ARGV[1]) redis.call('rename', KEYS[1], KEYS[2])", 2, cart, f"{cart}b", value
                ),
            ]
        )()
        job = (f"reminder:{self.steps}", f"job-{self.steps}")
        self.attempted.add(job)
        client.set(*job, px=self.random.randrange(1, 300))
        self.scheduled.add(job)

    def wait_for_steps(self):
        goal = self.steps + STEPS
        until("the writer goes on", lambda: self.steps >= goal)


def leader_of(cluster, key):
    client = cluster.living()[0].client
    if not client.info("cluster")["cluster_enabled"]:
        return next((node for node in cluster.nodes if node.raft()["raft_role"] == "leader"), None)
    with cluster.cluster_client() as slots:
        port = slots.get_node_from_key(key).port
    return next(node for node in cluster.nodes if node.port == port)


def table(work):
    with closing(sqlite3.connect(work / "carts.db", timeout=30)) as db:
        return dict(db.execute("SELECT * FROM carts"))


def keys(client):
    return {key: value for key in client.scan_iter("cart:*", count=1000) if (value := client.get(key)) is not None}


def check_carts(client, work):
    until("the table equals the keys", lambda: table(work) == keys(client))
    assert len(table(work)) > CARTS / 2


def check_reminders(client, writer, consumer):
    def done():
        return {tuple(line.split()[1:]) for line in consumer.output.read_text().splitlines()}

    until("all jobs have run", lambda: writer.scheduled <= done())
    assert done() <= writer.attempted
    first, *records = (fields for _, fields in client.xrange("due-reminders"))
    assert first["op"] == "reset"
    assert {fields["op"] for fields in records} == {"expired"}


def main():
    parser = arguments(__doc__)
    parser.add_argument("--mode", choices=["unsharded", "sharded"], required=True)
    given = parser.parse_args()
    is_sharded, began = given.mode == "sharded", time.monotonic()
    with Cluster(given, *(CLUSTER_ENABLED * is_sharded)) as cluster, ThreadPoolExecutor() as pool:
        cluster.wait_until_ready()
        if is_sharded:
            cluster.shard("ON")
            cluster.wait_for("balanced")
        # The rules are those of the page too.
        page = (given.work / "page.md").read_text().splitlines()
        for rule in (line.split()[1:] for line in page if line.startswith("redis-cli RAFT.CHANGES ADD")):
            until("the rule is added", lambda rule=rule: cluster.nodes[0].client.execute_command(*rule))
        carts, reminders = (Consumer(name, cluster, is_sharded) for name in ("carts", "reminders"))
        writer = Writer(cluster, is_sharded)
        writing = pool.submit(writer.run)
        try:
            with Moves(cluster) if is_sharded else nullcontext():
                for stream, consumer in [("cart-changes", carts), ("due-reminders", reminders)] * (ROUNDS // 2):
                    writer.wait_for_steps()
                    with cluster.without(until("a leader", lambda stream=stream: leader_of(cluster, stream))):
                        writer.wait_for_steps()
                        consumer.kill()
                        consumer.start()
        finally:
            writer.stop.set()
        writing.result()
        with writer.connect() as client:
            check_reminders(client, writer, reminders)
            check_carts(client, given.work)
            assert [fields["op"] for _, fields in client.xrange("cart-changes")].count("reset") == 1

            # The consumer misses records, and then loses its group.
            carts.kill()
            cluster.nodes[0].client.execute_command("RAFT.CHANGES", "ADD", "cart-changes", "PREFIX", "cart:", "MAXLEN", 10, "VALUES")
            for _ in range(CARTS):
                writer.step(client)
            carts.start()
            check_carts(client, given.work)
            client.flushall()
            client.set("cart:last", "pears")
            until("the table has one cart", lambda: table(given.work) == {"cart:last": "pears"})
        carts.kill()
        reminders.kill()
        print(f"{given.mode}: {writer.steps} steps, {cluster.story()}, in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
