#!/usr/bin/env python3
"""A node in an imitated cgroup of version 2, whose limit and charges change. container.sh runs it."""

import os
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import redis

MB = 1 << 20
VALUE_BYTES = 20_000
KEYS = 6_000
STALLED_CLIENTS = 60
ENTER = 'mount --bind "$1/tree" /sys/fs/cgroup && mount --bind "$1/own" /proc/$$/cgroup && shift && exec "$@"'


def until(what, check):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with suppress(redis.ConnectionError):
            if check():
                return
        time.sleep(0.02)
    sys.exit(f"waited in vain until {what}")


def expect(holds, what):
    if not holds:
        sys.exit(f"not true: {what}")
    print(what)


class Node:
    def __init__(self, server, work, port, limit_mb):
        self.port, self.log, self.tree = int(port), Path(work, "node.log"), Path(work, "tree")
        self.tree.mkdir()
        Path(work, "own").write_text("0::/\n")
        self.limit_mb = limit_mb
        self.write("memory.max", limit_mb * MB)
        namespace = ["unshare", "--mount", *["--map-root-user"] * (os.geteuid() != 0), "sh", "-c", ENTER, "sh", work]
        options = ["--bind", "127.0.0.1", "--port", port, "--dir", f"{work}/data", "--memory-only", "yes"]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*namespace, server, *options], stdout=log, stderr=log)
        self.client = redis.Redis(port=self.port, socket_timeout=60)

    def write(self, name, text):
        (self.tree / "new").write_text(f"{text}\n")
        (self.tree / "new").replace(self.tree / name)

    def charge(self, others=(), **lines):
        self.write("cgroup.procs", "\n".join(map(str, [self.process.pid, *others])))
        self.write("memory.stat", "\n".join(f"{name} {value}" for name, value in lines.items()))

    def resize(self, limit_mb, meanwhile=lambda: None):
        if limit_mb == self.limit_mb:
            return
        line = f"is now {limit_mb} MB"
        before = self.log.read_text().count(line)
        self.limit_mb = limit_mb
        self.write("memory.max", limit_mb * MB)

        def is_logged():
            meanwhile()
            return self.log.read_text().count(line) > before

        until(f"the node logs its limit of {limit_mb} MB", is_logged)

    def await_checks(self, meanwhile=lambda: None):
        """Returns when the node has had time to act on its charges. It shows each of its checks by logging a new limit."""
        began, limit_mb = time.monotonic(), self.limit_mb
        while time.monotonic() < began + 3:
            self.resize(limit_mb * 102 // 100, meanwhile)
            self.resize(limit_mb, meanwhile)

    def resident_mb(self):
        return self.client.info("memory")["used_memory_rss"] // MB

    def fill(self):
        for first in range(0, KEYS, 50):
            pipeline = self.client.pipeline(transaction=False)
            for key in range(first, first + 50):
                pipeline.set(key, "v" * VALUE_BYTES)
            pipeline.execute()

    def refill(self):
        """An eviction may still be under way, and take keys of the first attempt."""
        until("the cache is whole", lambda: self.fill() or self.is_whole())

    def is_whole(self):
        return self.client.dbsize() == KEYS

    def unsent_bytes(self):
        """The send queues of the node's sockets, including those that it has closed."""
        rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        return sum(int(row[4].split(":")[0], 16) for row in rows if row[1].endswith(f":{self.port:04X}") and row[3] != "0A")


def automatic_limits_follow(node):
    def fits():
        try:
            return bool(node.client.eval("return #string.rep('v', 40e6)", 0))
        except redis.ResponseError as error:
            expect("not enough memory" in str(error), f"the script runs out of memory: {error}")
            return False

    expect(not fits(), "a script may not take 80 MB in a container of 128 MB")
    node.resize(2048)
    expect(fits(), "it may after a resize to 2 GB")


def a_cache_grows(node):
    node.client.config_set("maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
    node.fill()
    expect(node.is_whole(), "the cache holds more than the container's first limit allows")


def foreign_charges_evict_nothing(node):
    node.charge(file=2000 * MB, slab_reclaimable=2000 * MB, slab=2001 * MB, slab_unreclaimable=MB, sock=0)
    node.await_checks()
    expect(node.is_whole(), "the page cache evicts nothing")
    node.charge(others=[1], sock=2000 * MB, slab_unreclaimable=2000 * MB)
    node.await_checks()
    expect(node.is_whole(), "the sockets of other processes evict nothing")


def stalled_clients_are_closed(node, others):
    def stall(request):
        client = socket.create_connection(("127.0.0.1", node.port))
        client.sendall(request + b"GET 0\r\n" * 500)
        return client

    def charge_sockets():
        node.charge(others, sock=node.unsent_bytes() + len(others) * 2000 * MB)
        return node.unsent_bytes()

    node.charge()
    node.resize(2048)
    closed = node.client.info("stats")["evicted_clients"]
    clients = [stall(b"CLIENT NO-EVICT ON\r\n"), *(stall(b"") for _ in range(STALLED_CLIENTS))]
    until("the replies fill the sockets", lambda: charge_sockets() > STALLED_CLIENTS * 2 * MB)
    node.await_checks(charge_sockets)
    expect(node.client.info("stats")["evicted_clients"] == closed, "clients that do not read stay while there is room")
    # The process alone stays below the range in which a cache shrinks. With its sockets, it exceeds the limit.
    held = charge_sockets()
    node.resize(node.resident_mb() * 10 // 9 + 40, charge_sockets)
    expect(node.resident_mb() + held // MB > node.limit_mb, f"{held // MB} MB in sockets exceed the new limit")
    until("the sockets are emptied", lambda: charge_sockets() < held // 2)
    node.await_checks(charge_sockets)
    expect(node.is_whole() and node.client.info("stats")["evicted_clients"] > closed, "clients are closed, and no key is evicted")
    expect(any("e" in it["flags"] for it in node.client.client_list()), "CLIENT NO-EVICT protects a client")
    for client in clients:
        client.close()


def lasting_charges_shrink_the_cache(node):
    for line in ("sock", "slab_unreclaimable"):
        node.charge()
        node.resize(1024)
        node.await_checks()
        node.refill()
        node.charge(**{line: (node.limit_mb - node.resident_mb()) * MB})
        until(f"the cache shrinks for {line}", lambda: not node.is_whole())
    node.charge()


def a_cache_shrinks(node):
    node.resize(2048)
    node.await_checks()
    node.refill()
    node.resize(node.resident_mb() - 10)
    until("the process fits into the lowered limit", lambda: not node.is_whole() and node.resident_mb() < node.limit_mb)
    expect(node.client.dbsize() > 0, f"{node.client.dbsize()} of {KEYS} keys are left in a container of {node.limit_mb} MB")
    expect(f"{node.client.execute_command('MEMORY DOCTOR')}".count("run out of memory"), "MEMORY DOCTOR reports it")


def main():
    node = Node(*sys.argv[1:], limit_mb=128)
    try:
        until("the node answers", node.client.ping)
        automatic_limits_follow(node)
        a_cache_grows(node)
        foreign_charges_evict_nothing(node)
        for others in ([], [1]):
            stalled_clients_are_closed(node, others)
        lasting_charges_shrink_the_cache(node)
        a_cache_shrinks(node)
    finally:
        node.process.kill()
        node.process.wait()


main()
