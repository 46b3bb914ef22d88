#!/usr/bin/env python3
"""How long REPLICAOF takes beside redis-server, and what backups cost other clients."""

import argparse
import signal
import subprocess
import time
from pathlib import Path
from statistics import median

from comparison.servers import ROOT, Group, Launcher, Server, build
from comparison.wire import Client

DEBUG = ["--enable-debug-command", "yes"]

# The command, the depth of its pipeline, and the requests of one turn.
LOADS = [("get", 16, 1_000_000), ("set", 1, 60_000), ("set", 16, 600_000)]


def start(launcher: Launcher, group: Group, kind: str, options: list[str]) -> Server:
    group.servers.append(launcher.start(kind, launcher.directory(kind), extra=options))
    return group.servers[-1]


def wait_for(client: Client, section: str, field: str, value: str) -> None:
    deadline = time.monotonic() + 600
    while client.info(section)[field] != value:
        assert time.monotonic() < deadline, field
        time.sleep(0.05)


def copies(launcher: Launcher, keys: int, rounds: int) -> None:
    with Group() as group:
        source = start(
            launcher,
            group,
            "redis",
            [*DEBUG, "--appendonly", "no", "--repl-diskless-sync-delay", "0"],
        )
        with source.connect() as client:
            client.call("DEBUG", "POPULATE", keys, "key", 64)
        for kind in ["redis", "tinykv"] * rounds:
            with (
                Group() as replica,
                start(
                    launcher, replica, kind, ["--appendonly", "no"]
                ).connect() as client,
            ):
                started = time.monotonic()
                client.call("REPLICAOF", "127.0.0.1", source.port)
                wait_for(client, "replication", "master_link_status", "up")
                print(
                    f"copy of {client.call('DBSIZE')} keys, {kind}: {time.monotonic() - started:.1f} s",
                    flush=True,
                )
                launcher.discard(replica)


def seconds(server: Server, test: str, depth: int, requests: int) -> float:
    """The server is stopped between its turns, so that its backups take nothing from the others."""
    server.process.send_signal(signal.SIGCONT)
    started = time.monotonic()
    load = f"redis-benchmark -p {server.port} -t {test} -P {depth} -n {requests} -r 100000 -d 64 -q"
    subprocess.run(load.split(), check=True, capture_output=True)
    server.process.send_signal(signal.SIGSTOP)
    return time.monotonic() - started


def backups(launcher: Launcher, keys: int, rounds: int) -> None:
    with Group() as group:
        for has_url in (False, True, True):
            url = (
                ["--backup-url", str(launcher.directory("backups"))] if has_url else []
            )
            with start(launcher, group, "tinykv", DEBUG + url).connect() as client:
                client.call("DEBUG", "POPULATE", keys, "key", 64)
        group.settle(2)
        with group.servers[2].connect() as client:
            started = time.monotonic()
            client.call("RAFT.BACKUP")
            print(
                f"backup of {keys} keys without clients: {time.monotonic() - started:.1f} s"
            )
            client.call("CONFIG", "SET", "backup-interval", 1)
        for server in reversed(group.servers):
            seconds(server, *LOADS[-1])
        print(
            "| throughput, of that without backups | the log is saved | a backup is made too |\n|---|---:|---:|"
        )
        for load in LOADS:
            turns = [
                [seconds(server, *load) for server in group.servers]
                for _ in range(rounds)
            ]
            ratios = [
                f"{median(turn[0] / turn[at] for turn in turns):.2f}" for at in (1, 2)
            ]
            print(
                f"| {load[0].upper()} -P {load[1]} | {' | '.join(ratios)} |", flush=True
            )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=["copies", "backups"])
    parser.add_argument("--binary", type=Path)
    given = parser.parse_args()
    with Launcher(
        "redis-server",
        (given.binary or Path(build())).resolve(),
        ROOT / "target" / "compare",
    ) as launcher:
        if given.part == "copies":
            copies(launcher, keys=10_000_000, rounds=2)
        else:
            backups(launcher, keys=3_000_000, rounds=11)


if __name__ == "__main__":
    main()
