"""Checks what docs/clients.md promises of its programs. programs.sh has put them into the working directory, and limits the time.

usage: programs.py PRODUCER...    each is a command line that adds the lines of its input to the stream `orders`
"""

import itertools
import os
import shlex
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import patch

import redis
from locks import lock
from orders import add, retrying
from worker import work_once

# Of each producer, in each of three rounds: before the kill, during it, and after it.
ORDERS = 20


def start(name, command):
    with open(f"{name}.log", "w") as log:
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)


def first_node_as_leader():
    """Makes the node lead that the programs try first, and returns its process id."""
    node = redis.Redis("127.0.0.1", 6379, retry=None)
    while True:
        with suppress(redis.RedisError):
            if node.info("raft").get("raft_role") == "leader":
                return node.info("server")["process_id"]
            node.execute_command("RAFT.TRANSFER_LEADER", 1)
        time.sleep(0.05)


def produce(producers, round_name, meanwhile=lambda: None):
    """Gives orders to all producers, and returns each one with the id that its producer has printed."""
    batches = [[f"{round_name}-{producer.pid}-{count}" for count in range(ORDERS)] for producer in producers]
    for producer, batch in zip(producers, batches, strict=True):
        print(*batch, sep="\n", file=producer.stdin, flush=True)
    meanwhile()
    return [(producer.stdout.readline().strip(), order) for producer, batch in zip(producers, batches, strict=True) for order in batch]


def entries():
    return sorted((job, fields["order"]) for job, fields in retrying(lambda node: node.xrange("orders")))


def take_lock():
    with lock("invoices", 600) as token:
        return token


def abandon_job():
    """A worker fails before it acknowledges."""
    with suppress(ZeroDivisionError):
        while True:
            work_once("failing", lambda _: 1 / 0, idle_ms=1)


def drain():
    handled = set()
    while retrying(lambda node: node.xlen("orders")):
        work_once("sound", handled.add, idle_ms=1)
    return handled


def through_a_kill(producers):
    acknowledged = produce(producers, "before")
    abandon_job()
    leader = first_node_as_leader()
    with ThreadPoolExecutor() as pool, lock("invoices", 600) as token:
        rival = pool.submit(take_lock)
        acknowledged += produce(producers, "during", lambda: os.kill(leader, signal.SIGKILL))
        acknowledged += produce(producers, "after")
        assert not rival.done(), f"the lock has a second owner, with token {rival.result()}"
    assert rival.result() > token
    # A kill seldom falls between a write and its reply, so repeat a round.
    produce(producers, "after")
    assert entries() == sorted(acknowledged)
    assert drain() == {order for _, order in acknowledged}
    print(f"the leader is killed: {len(producers)} programs add each order once, the lock holds, and all jobs are done")


def with_unknown_outcomes():
    """Every other command is executed, but the program gets UNCERTAIN."""
    execute, is_lost = redis.Redis.execute_command, itertools.cycle([True, False])

    def losing(*arguments, **options):
        reply = execute(*arguments, **options)
        if next(is_lost):
            raise redis.ResponseError("UNCERTAIN the reply is lost")
        return reply

    with patch.object(redis.Redis, "execute_command", losing):
        job = add("uncertain")
        assert entries() == [(job, "uncertain")]
        assert take_lock() < take_lock()
        assert drain() == {"uncertain"}
    print("UNCERTAIN: the order is added once, the lock is taken and released, and the job is done")


def main():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with open("playground.log", "w") as log:
        subprocess.Popen([os.environ["TINYKV_BIN"], "--playground"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    first_node_as_leader()
    # The script ignores BUSYGROUP, so it is safe to repeat.
    retrying(lambda node: node.eval("redis.pcall('XGROUP', 'CREATE', KEYS[1], 'workers', 0, 'MKSTREAM')", 1, "orders"))
    producers = [start(f"producer-{at}", shlex.split(line)) for at, line in enumerate(sys.argv[1:])]
    through_a_kill(producers)
    for producer in producers:
        producer.communicate()
        assert producer.returncode == 0, producer.args
    with_unknown_outcomes()


if __name__ == "__main__":
    main()
