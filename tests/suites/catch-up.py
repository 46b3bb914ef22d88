#!/usr/bin/env python3
"""Three nodes grow to five under writes, with an election in the middle. catch-up.sh runs it.

It fails if a new node does not get to vote, receives more than one whole snapshot, or ends with other data than the rest, and if an
acknowledged write is lost. It also fails if the writers stay far below their rate, unless the leader has slowed them.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

MB = 1 << 20
VALUE_BYTES = 1000
BATCH_KEYS = 100
# The election comes when a snapshot is this far.
ELECTION_PERCENT = 30
# Of the rate that they offer, the writers reach at least this part.
WRITTEN_PART = 0.8
# A snapshot in an idle cluster reaches four times its rate under load. Both its ends share this machine's cores, which set the limit.
IDLE_MB_PER_SECOND = 64
# On a slow disk, it reaches this part of the speed at which the disk copies a file.
IDLE_PART = 0.5


def until(what, check, seconds):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(redis.RedisError):
            if found := check():
                return found
        time.sleep(0.02)
    sys.exit(f"waited {seconds:.0f} s in vain until {what}")


class Node:
    def __init__(self, arguments, port, *options):
        self.port, self.log = port, arguments.work / f"{port}.log"
        self.command = [arguments.server, "--bind", "127.0.0.1", "--port", port, "--dir", arguments.work / str(port)]
        self.command += ["--cluster-secret", "the secret of this suite", *arguments.directives.split(), *options]
        self.client = redis.Redis("127.0.0.1", port, socket_timeout=300, retry=Retry(NoBackoff(), 0), protocol=2)
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen([str(part) for part in self.command], stdout=log, stderr=log)

    def kill(self):
        self.process.kill()
        self.process.wait()

    def raft(self):
        """The section of INFO; empty while the node does not answer."""
        try:
            return self.client.info("raft")
        except redis.RedisError:
            return {}


def leader_of(nodes):
    return until("a node leads", lambda: next((node for node in nodes if node.raft().get("raft_role") == "leader"), None), 60)


def write_batch(node, batch, mark):
    """Sets the keys of one batch to values that begin with `mark` and do not compress."""
    values = {f"key:{batch}:{number}": b"%08d" % mark + os.urandom(VALUE_BYTES - 8) for number in range(BATCH_KEYS)}
    node.client.mset(values)


class Writer(threading.Thread):
    """Overwrites its own `batches` in turn at a steady rate, and remembers what was acknowledged."""

    def __init__(self, node, batches, mb_per_second):
        super().__init__(daemon=True)
        self.node, self.batches = node, batches
        self.interval = BATCH_KEYS * VALUE_BYTES / MB / mb_per_second
        self.done = threading.Event()
        self.marks, self.written, self.errors, self.longest_wait = {}, 0, 0, 0.0

    def run(self):
        due, mark = time.monotonic(), 0
        while not self.done.wait(due - time.monotonic()):
            mark += 1
            began = time.monotonic()
            # What was missed is made up for, but for no more than a second.
            due = max(due + self.interval, began - 1)
            batch = self.batches[mark % len(self.batches)]
            try:
                write_batch(self.node, batch, mark)
                self.marks[batch] = mark
                self.written += BATCH_KEYS * VALUE_BYTES
            except redis.RedisError:
                self.errors += 1
            self.longest_wait = max(self.longest_wait, time.monotonic() - began)


class Growth:
    """Watches the leader while the new nodes catch up."""

    def __init__(self, nodes):
        self.nodes, self.began, self.shown = nodes, time.monotonic(), 0.0
        self.was_slowed, self.most_log_bytes = False, 0

    def look(self):
        raft = leader_of(self.nodes).raft()
        self.was_slowed |= raft.get("raft_writes_slowed_to", 0) > 0
        self.most_log_bytes = max(self.most_log_bytes, raft.get("raft_log_bytes", 0))
        if time.monotonic() >= self.shown + 5:
            self.shown = time.monotonic()
            lagging = [value for name, value in raft.items() if name.startswith("raft_catching_up")]
            print(f"{self.shown - self.began:4.0f} s: slowed to {raft.get('raft_writes_slowed_to')}, {lagging}", flush=True)
        return raft


def grow(arguments, nodes, batches):
    patience = 120 + arguments.data_mb / 2
    leader = leader_of(nodes)
    successor, entry = (node for node in nodes if node is not leader)
    count = arguments.writers
    writers = [Writer(entry, range(first, batches, count), arguments.writes_mb / count) for first in range(count)]
    growth = Growth(nodes)
    for writer in writers:
        writer.start()
    new = [Node(arguments, port, "--join", f"127.0.0.1:{entry.port}") for port in arguments.ports[3:5]]
    nodes += new

    def is_under_way():
        return growth.look().get("raft_snapshot_sent0", {}).get("percent", 0) >= ELECTION_PERCENT

    until("a snapshot is under way", is_under_way, patience)
    if arguments.election == "kill":
        leader.kill()
        leader_of(nodes)
        leader.start()
    else:
        until("another node leads", lambda: successor.client.execute_command("RAFT.TRANSFER_LEADER", successor.raft()["raft_node_id"]), 60)
    until("five nodes vote", lambda: growth.look().get("raft_num_voting_nodes") == 5, patience)
    took = time.monotonic() - growth.began
    for writer in writers:
        writer.done.set()
    for writer in writers:
        writer.join()
    rate = sum(writer.written for writer in writers) / MB / took
    errors, longest_wait = sum(writer.errors for writer in writers), max(writer.longest_wait for writer in writers)
    print(
        f"five nodes vote after {took:.0f} s; the log took up to {growth.most_log_bytes // MB} MB. Writes: "
        f"{rate:.1f} MB/s, {'' if growth.was_slowed else 'not '}slowed, {errors} errors, "
        f"longest wait {longest_wait:.2f} s"
    )
    assert growth.was_slowed or not arguments.expect_slowed, "the writers were not slowed"
    assert growth.was_slowed or rate >= WRITTEN_PART * arguments.writes_mb, "the writers did not reach their rate"
    for node in new:
        assert node.log.read_text().count("received the snapshot") == 1, f"several snapshots reached port {node.port}"
    for batch, mark in (item for writer in writers for item in writer.marks.items()):
        assert int(entry.client.getrange(f"key:{batch}:0", 0, 7)) >= mark, f"a write to batch {batch} is lost"

    # Nobody writes any more, so the data is the same at whatever index each node is.
    def agree():
        with ThreadPoolExecutor(len(nodes)) as pool:
            return len(set(pool.map(lambda node: node.client.execute_command("RAFT.DIGEST")[1], nodes))) == 1

    until("all nodes have the same data", agree, patience)


def disk_speed(folder, megabytes):
    """MB/s at which a file is read from the disk, copied and synced."""
    original, copy, piece = folder / "original", folder / "copy", os.urandom(MB)
    with original.open("wb") as file:
        file.writelines(piece for _ in range(megabytes))
        os.fsync(file.fileno())
        # Otherwise the copy would read from memory. The nodes' data has been pushed out of there, and shares the disk with its copy.
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    began = time.monotonic()
    with original.open("rb") as source, copy.open("wb") as file:
        shutil.copyfileobj(source, file, MB)
        os.fsync(file.fileno())
    took = time.monotonic() - began
    original.unlink()
    copy.unlink()
    return megabytes / took


def cpu_seconds(nodes):
    return sum(node.client.info("cpu")[f"used_cpu_{kind}"] for node in nodes for kind in ("sys", "user"))


def join_idle(arguments, nodes):
    """Replaces the last node, which spares the room for a sixth."""
    patience, last = 120 + arguments.data_mb / 2, nodes.pop()
    until("it is removed", lambda: nodes[0].client.execute_command("RAFT.NODE", "REMOVE", last.raft()["raft_node_id"]), 60)
    last.kill()
    shutil.rmtree(arguments.work / str(last.port))
    leader = leader_of(nodes)
    # Compactions go on for a while after the last write.
    for _ in range(arguments.data_mb // 32 + 1):
        before = cpu_seconds(nodes)
        time.sleep(2)
        if cpu_seconds(nodes) - before < 0.4:
            break
    disk = disk_speed(arguments.work, arguments.data_mb)
    nodes.append(Node(arguments, arguments.ports[5], "--join", f"127.0.0.1:{leader.port}"))
    # Another node may lead by now.
    sender = until("the snapshot begins", lambda: next((node for node in nodes if "raft_snapshot_sent0" in node.raft()), None), 60)
    began = time.monotonic()
    until("the snapshot has left", lambda: sender.raft().get("raft_snapshot_sent0", {}).get("percent", 100) == 100, patience)
    speed = arguments.data_mb / (time.monotonic() - began)
    until("it votes", lambda: leader_of(nodes).raft().get("raft_num_voting_nodes") == 5, patience)
    took = time.monotonic() - began
    print(f"idle: the snapshot goes at {speed:.0f} MB/s, the disk copies {disk:.0f} MB/s; the node votes after {took:.0f} s")
    assert speed >= min(IDLE_MB_PER_SECOND, IDLE_PART * disk), "the snapshot is too slow"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("server")
    parser.add_argument("work", type=Path)
    parser.add_argument("ports", type=int, nargs=6)
    parser.add_argument("--data-mb", type=int, required=True)
    parser.add_argument("--writes-mb", type=float, required=True)
    # Each waits for its reply, so one alone would measure the latency instead of offering a rate.
    parser.add_argument("--writers", type=int, default=16)
    parser.add_argument("--directives", default="")
    parser.add_argument("--election", choices=["handover", "kill"], default="handover")
    parser.add_argument("--expect-slowed", action="store_true")
    parser.add_argument("--idle-join", action="store_true")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    founders = list(enumerate(arguments.ports[:3], start=1))
    peers = ",".join(f"{number}@127.0.0.1:{port}" for number, port in founders)
    nodes = [Node(arguments, port, "--node-id", number, "--cluster-peers", peers) for number, port in founders]
    try:
        leader, batches = leader_of(nodes), arguments.data_mb * MB // (BATCH_KEYS * VALUE_BYTES)
        for batch in range(batches):
            until("a batch is loaded", lambda batch=batch: write_batch(leader, batch, 0) or True, 60)
        grow(arguments, nodes, batches)
        if arguments.idle_join:
            join_idle(arguments, nodes)
    finally:
        for node in nodes:
            node.kill()


if __name__ == "__main__":
    main()
