"""The cutover copies what Redis changes without replicating it, and the way back works with a password."""

import os
import random
from typing import Any

import pytest

from servers import Server, Servers

SETS = {"q8": ("", ""), "floats": ("", "NOQUANT M 8"), "bits": ("", "BIN"), "reduced": ("REDUCE 4", "NOQUANT")}
ELEMENTS = 300
ENTRIES = 1100


def add(server: Server, key: str, element: int, seed: int, *more: str) -> None:
    draw, (before, after) = random.Random(seed), SETS[key]
    numbers = " ".join(str(draw.uniform(-5, 5)) for _ in range(8))
    server.call(f"VADD {key} {before} VALUES 8 {numbers} {element} {after}", *more)


def vectors(server: Server) -> tuple[list[float], list[Any]]:
    with server.connect() as client:
        elements = [(key, element) for key in SETS for element in range(ELEMENTS)]
        numbers = [float(number) for it in elements for number in client.execute_command("VEMB", *it)]
        return numbers, [client.execute_command("VGETATTR", *it) for it in elements]


def deliveries(server: Server) -> tuple[list[Any], list[bytes]]:
    with server.connect(5) as client:
        pending = client.execute_command("XPENDING", "jobs", "g", "-", "+", ENTRIES)
        consumers = client.execute_command("XINFO", "CONSUMERS", "jobs", "g")
    return [(entry, owner, count) for entry, owner, _, count in pending], [it[1] for it in consumers]


def follow(replica: Server, primary: Server) -> None:
    replica.call("REPLICAOF 127.0.0.1", primary.port)
    replica.wait_for("master_link_status", "up")


def test_unreplicated_changes_are_copied(servers: Servers) -> None:
    source, [node] = servers.redis(program=os.environ["REDIS8"]), servers.tinykv(1)
    for key in SETS:
        for element in range(ELEMENTS):
            add(source, key, element, element)
    follow(node, source)
    updated = (0, 99, 299)
    for key in SETS:
        for element in updated:
            add(source, key, element, 1000 + element, "SETATTR", '{"new":1}')
    with source.connect(5) as client:
        for _ in range(ENTRIES):
            client.execute_command("XADD", "jobs", "*", "f", "v")
        client.execute_command("XGROUP", "CREATE", "jobs", "g", 0)
        for start in (">", 0):
            client.execute_command("XREADGROUP", "GROUP", "g", "worker", "STREAMS", "jobs", start)
        client.execute_command("XAUTOCLAIM", "jobs", "g", "idle", 1 << 40, 0)
        assert client.wait(1, 0) == 1
    numbers, attributes = vectors(source)
    assert vectors(node)[0] != pytest.approx(numbers, abs=1e-3)
    assert deliveries(node) != deliveries(source)

    assert node.call("RAFT.SWITCH TIMEOUT 60000") == b"OK"
    copied_numbers, copied_attributes = vectors(node)
    assert copied_numbers == pytest.approx(numbers, abs=1e-3)
    assert copied_attributes == attributes
    assert deliveries(node) == deliveries(source)
    # One for each vector, attribute and pending entry that has changed, and one for the consumer.
    assert f" {2 * len(SETS) * len(updated) + ENTRIES + 1} changes" in node.log.read_text()


@pytest.mark.parametrize("program", ["REDIS8", "VALKEY9"])
def test_switching_back_to_a_server_with_a_password(servers: Servers, program: str) -> None:
    other, [node] = servers.redis(program=os.environ[program]), servers.tinykv(1, "--masteruser mover --masterauth secret")
    other.call("ACL SETUSER mover on >secret +info +replicaof")
    follow(other, node)
    node.call("SET last 1")
    assert node.call("RAFT.SWITCH BACK 127.0.0.1", other.port) == b"OK"
    assert (other.call("INCR last"), node.info("role")) == (2, "slave")
