"""The commands that have a `request_policy`: a client sends them to several masters, and joins the replies."""

import hashlib

from redis import ResponseError
from redis.exceptions import ClusterCrossSlotError, MovedError

from masters import KEYS, LIBRARY

OK = b"OK"
SCRIPT = "return 1"
DIGEST = hashlib.sha1(SCRIPT.encode()).hexdigest()

# In order: a command, its further arguments, and what every master answers. That is a reply, its type, or words of an error.
TO_EACH = [
    ("ACL SETUSER", ["someone", "on", "nopass", "+get"], OK),
    ("ACL DELUSER", ["someone"], int),
    ("ACL SAVE", [], "ACL file"),
    ("CLIENT SETNAME", ["name"], OK),
    ("CLIENT SETINFO", ["LIB-NAME", "name"], OK),
    ("CONFIG SET", ["slowlog-log-slower-than", -1], OK),
    ("CONFIG RESETSTAT", [], OK),
    ("CONFIG REWRITE", [], "without a config file"),
    ("FLUSHALL", [], OK),
    ("FLUSHDB", [], OK),
    ("FUNCTION LOAD", [LIBRARY], b"library"),
    ("FUNCTION LOAD", [LIBRARY + " -- other code"], "already exists"),
    ("FUNCTION LOAD", ["REPLACE", LIBRARY], b"library"),
    ("FUNCTION STATS", [], [b"running_script", None, b"engines", [b"LUA", [b"libraries_count", 1, b"functions_count", 1]]]),
    ("FUNCTION KILL", [], "No scripts in execution"),
    ("FUNCTION DELETE", ["library"], OK),
    ("FUNCTION FLUSH", [], OK),
    ("HOTKEYS START", ["METRICS", 1, "CPU"], OK),
    ("HOTKEYS STOP", [], OK),
    ("HOTKEYS GET", [], list),
    ("HOTKEYS RESET", [], OK),
    ("LATENCY RESET", [], int),
    ("LATENCY DOCTOR", [], bytes),
    ("LATENCY GRAPH", ["nothing"], "No samples"),
    ("LATENCY HISTOGRAM", [], list),
    ("LATENCY HISTORY", ["nothing"], []),
    ("LATENCY LATEST", [], list),
    ("MEMORY DOCTOR", [], bytes),
    ("MEMORY MALLOC-STATS", [], bytes),
    ("MEMORY PURGE", [], OK),
    ("PING", [], b"PONG"),
    ("SCRIPT LOAD", [SCRIPT], DIGEST.encode()),
    ("SCRIPT EXISTS", [DIGEST], [1]),
    ("SCRIPT KILL", [], "No scripts in execution"),
    ("SCRIPT FLUSH", [], OK),
    ("SCRIPT EXISTS", [DIGEST], [0]),
    ("SLOWLOG RESET", [], OK),
    ("SLOWLOG LEN", [], 0),
    ("SLOWLOG GET", [], []),
    ("WAIT", [0, 0], int),
    ("WAITAOF", [0, 0, 0], list),
]

# A command, its arguments, and the number of keys that a reply tells of.
SUMMED = [
    ("DBSIZE", [], int),
    ("KEYS", ["*"], len),
    ("SCAN", [0, "COUNT", 100000], lambda reply: len(reply[1])),
    ("INFO", ["keyspace"], lambda text: int(text.split(b"keys=")[1].split(b",")[0])),
    ("MEMORY STATS", [], lambda fields: fields[fields.index(b"keys.count") + 1]),
    ("CLUSTER SLOT-STATS", ["ORDERBY", "KEY-COUNT", "LIMIT", 100], lambda rows: sum(stats[1] for _, stats in rows)),
]

# In order: a command, its arguments around two keys, and its reply.
DIVIDED = [
    ("MSET", "{} 1 {} 2", OK),
    ("MGET", "{} {}", [b"1", b"2"]),
    ("EXISTS", "{} {}", 2),
    ("TOUCH", "{} {}", 2),
    ("DEL", "{} {}", 2),
    ("MSETEX", "2 {} 1 {} 2 EX 1000", 1),
    ("UNLINK", "{} {}", 2),
]

TESTED_APART = ["RANDOMKEY", "FUNCTION RESTORE"]

# The Redis that these tests compare with lacks these commands. The Rust tests cover them.
NOT_IN_REDIS = {"CLUSTERSCAN", "HIMPORT PREPARE", "HIMPORT DISCARD", "HIMPORT DISCARDALL"}


def with_policy(rows):
    for name, *_, tips, _, subcommands in rows:
        if any(tip.startswith(b"request_policy") for tip in tips):
            yield name.decode().upper().replace("|", " ")
        yield from with_policy(subcommands)


def test_no_command_is_left_out(masters):
    tested = {name for name, *_ in TO_EACH + SUMMED + DIVIDED}.union(TESTED_APART)
    # Valkey's COMMANDLOG is SLOWLOG under another name.
    named = {name.replace("COMMANDLOG", "SLOWLOG") for name in with_policy(masters.nodes[0].call("COMMAND"))}
    assert named - NOT_IN_REDIS == tested


def fits(reply, expected):
    if isinstance(expected, str):
        return isinstance(reply, ResponseError) and expected in str(reply)
    return isinstance(reply, expected) if isinstance(expected, type) else reply == expected


def test_every_master_answers(masters):
    wrong = [(name, reply) for name, more, expected in TO_EACH for reply in masters.each(name, *more) if not fits(reply, expected)]
    assert not wrong


def test_every_key_counts_once(masters):
    masters.fill()
    sums = {name: sum(map(count, masters.each(name, *more))) for name, more, count in SUMMED}
    assert sums == dict.fromkeys(sums, len(KEYS))
    assert [masters.master_of(key.decode()) for key in masters.each("RANDOMKEY")] == masters.nodes


def test_clients_divide_commands_by_slot(masters):
    for name, arguments, expected in DIVIDED:
        assert {type(reply) for reply in masters.each(f"{name} {arguments.format('a', 'b')}")} == {ClusterCrossSlotError}
        replies = masters.each(f"{name} {arguments.format('{a}1', '{a}2')}")
        assert [reply for reply in replies if not isinstance(reply, MovedError)] == [expected]


def test_functions_are_restored_on_every_master(masters):
    masters.each("FUNCTION LOAD", LIBRARY)
    payload = masters.nodes[0].call("FUNCTION DUMP")
    masters.each("FUNCTION LOAD REPLACE", LIBRARY + " -- other code")
    assert all(fits(reply, "already exists") for reply in masters.each("FUNCTION RESTORE", payload))
    masters.each("FUNCTION FLUSH")
    assert masters.each("FUNCTION RESTORE", payload) == [OK] * 3
    assert masters.each("FCALL one 0") == [1] * 3
