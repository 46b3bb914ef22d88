"""An operator looks for the cause of load and of slow writes. Started by monitoring.sh."""

import argparse
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path
from threading import Event

import scrapers
from nodes import MARKUP_KEY, Node, get, until

# What each program sends again and again.
PROGRAMS = {
    "shop": [("INCR", "cart:7")] * 40 + [("GET", "cart:8")] * 10,
    "mail": [("GET", "inbox"), ("EVAL", """return {err='A"B\\\\ odd code'}""", "0")],
    "reports": [("SET", MARKUP_KEY, "x" * 20_000)],
}


def work(node: Node, user: str, stop: Event) -> None:
    client = node.connect(username=user, password="pw", client_name=f"{user}-1")
    while not stop.wait(0.1):
        pipeline = client.pipeline(transaction=False)
        for command in PROGRAMS[user]:
            pipeline.execute_command(*command)
        pipeline.execute(raise_on_error=False)
        client.get(f"settings:{user}")


def check_login(node: Node) -> None:
    for path in ("/", "/page.json"):
        for login in ("", "default:", ":x", "watcher:wrong", "nobody:pw", "shop:pw"):
            assert get(node.http_port, path, login)[0] == 401, login
        assert get(node.http_port, path, "watcher:pw")[0] == 200
    assert "status-page" in str(node.call("ACL LOG"))


def check_stage(stage: str, slow: list[Node], through: Node, work_dir: Path) -> None:
    """While some disks take 150 ms longer, the slow log blames this stage."""

    def is_blamed() -> bool:
        through.call(f"SET {stage} 1")
        return any(
            entry["command"] == ["SET", stage, "1"] and entry.get(f"{stage}-us", 0) > max(100_000, entry["duration-us"] / 2)
            for entry in slow[-1].call("SLOWLOG STAGES")
        )

    switches = [work_dir / f"faults-{node.id}" / "slow" for node in slow]
    for switch in switches:
        switch.touch()
    until(f"a write waits in the stage {stage}", is_blamed)
    for switch in switches:
        switch.unlink()
    print(f"slow disks of {len(slow)} nodes show in the stage {stage}")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--node", type=int, nargs=4, action="append")
    for name, kind in (("prometheus", int), ("exporter", int), ("work", Path)):
        parser.add_argument(f"--{name}", type=kind, required=True)
    parser.add_argument("--pictures", type=Path, help="checks the status page in Chromium too, and saves pictures in this folder")
    given = parser.parse_args()
    if given.pictures:
        # It needs playwright, which the short form does not install.
        import browser
    first, second, third = nodes = [Node(*numbers) for numbers in given.node]
    for user in PROGRAMS:
        first.call(f"ACL SETUSER {user} on >pw ~* +@all -@dangerous")
    first.call("ACL SETUSER watcher on >pw +info +slowlog|stages +hotkeys|get")
    check_login(second)
    first.call("FT.CREATE books PREFIX 1 book: SCHEMA title TEXT")

    followers = [node for node in nodes if node.connect().info("raft")["raft_role"] != "leader"]
    check_stage("replicate", followers, followers[0], given.work)
    check_stage("append", nodes, first, given.work)
    assert "ms of that" in second.call("LATENCY DOCTOR")
    assert "###" in first.call("LATENCY GRAPH fsync")

    stop = Event()
    with ThreadPoolExecutor(3) as threads, browser.opened(first) if given.pictures else nullcontext() as page:
        programs = [threads.submit(work, node, user, stop) for node, user in zip(nodes, PROGRAMS, strict=True)]
        try:
            scrapers.check_prometheus(given.prometheus, second)
            scrapers.check_exporter(given.exporter)
            if page:
                browser.check_page(page, given.pictures)
        finally:
            stop.set()
        for program in programs:
            program.result()
        found = subprocess.check_output(["redis-cli", "-p", str(third.port), "--hotkeys"], text=True)
        assert "cart:7" in found.partition("summary")[2], found

        for node, finding, alert in (
            (third, "Node 3 does not answer", "TinyKVMemberLost"),
            (second, "There is no leader", "TinyKVNoLeader"),
        ):
            os.kill(node.pid, signal.SIGKILL)
            if page:
                browser.await_text(page, "#findings", finding)
                browser.await_text(page, "#changes", f"Node {node.id} is not responding")
            scrapers.await_alert(given.prometheus, alert)
        os.kill(first.pid, signal.SIGKILL)
        if page:
            browser.await_text(page, "#state", "is not responding")
        scrapers.await_alert(given.prometheus, "TinyKVNodeDown")
    print("lost nodes are reported")


if __name__ == "__main__":
    main()
