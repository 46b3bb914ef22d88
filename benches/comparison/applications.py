"""What applications send to a cache: twelve workloads, beyond the single commands of redis-benchmark."""

import hashlib
import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from .wire import Word

Commands = Sequence[Sequence[Word]]

_generator = random.Random(1)
_below = _generator.randrange
# Hexadecimal digits hold half a byte each, about as much as pages and serialised objects do.
_TEXT = _generator.randbytes(2_000_000).hex().encode()

COUNT = "local count = redis.call('INCR', KEYS[1]) if count == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end return count"
RELEASE = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('DEL', KEYS[1])"

CACHED_KEYS = 50_000
SESSIONS = 20_000
PLAYERS = 100_000


@dataclass(frozen=True)
class Workload:
    """One kind of operation, which has one command or a few."""

    operations: int
    # The operations that a client sends at once.
    depth: int
    # The commands of the operation with this number.
    operation: Callable[[int], Commands]
    # The commands that run before the measurement.
    preparation: Callable[[], Commands] = list
    # The size of the cache, if it is to evict keys.
    maxmemory_mb: int = 0
    # A command or transaction has keys in several slots, which Redis Cluster refuses.
    crosses_slots: bool = False


def _value(length: int) -> bytes:
    start = _below(len(_TEXT) - length)
    return _TEXT[start : start + length]


def _strings(keys: int, length: int) -> Commands:
    return [("SET", f"k:{key}", _value(length)) for key in range(keys)]


def _store(keys: int, length: int) -> Commands:
    return [("SET", f"k:{_below(keys)}", _value(length), "EX", 600)]


def _call(script: str, key: str, argument: Word) -> Sequence[Word]:
    return ("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 1, key, argument)


def _mostly_read(_: int) -> Commands:
    return [*[("GET", f"k:{_below(CACHED_KEYS)}") for _ in range(9)], *_store(CACHED_KEYS, 500)]


def _touch_session(_: int) -> Commands:
    key = f"k:{_below(SESSIONS)}"
    return [("GET", key), ("EXPIRE", key, 1800)]


def _hashes() -> Commands:
    names = [b"field%d" % field for field in range(20)]
    return [("HSET", f"h:{key}", *[word for name in names for word in (name, _value(20))]) for key in range(SESSIONS)]


def _touch_hash(number: int) -> Commands:
    key = f"h:{_below(SESSIONS)}"
    return [("HGETALL", key), ("HSET", key, "seen", number), ("PEXPIRE", key, 1_000_000)]


def _store_with_tags(number: int) -> Commands:
    page = number % 20_000
    tags = [("SADD", f"tag:{tag}", page) for tag in (_below(200), "all")]
    return [("MULTI",), ("HSET", f"c:{page}", "d", _value(1500), "t", "a,b"), ("EXPIRE", f"c:{page}", 3600), *tags, ("EXEC",)]


def _lock_and_unlock(number: int) -> Commands:
    key = f"lock:{number}"
    return [("SET", key, "token", "NX", "PX", 30_000), _call(RELEASE, key, "token")]


def _pass_job(number: int) -> Commands:
    job = b"%d%b" % (number, _value(300))
    return [("LPUSH", "jobs", job), ("LMOVE", "jobs", "taken", "RIGHT", "LEFT"), ("LREM", "taken", 1, job)]


def _players() -> Commands:
    return [("ZADD", "board", _below(1_000_000), f"player:{player}") for player in range(PLAYERS)]


def _score(_: int) -> Commands:
    player = f"player:{_below(PLAYERS)}"
    return [("ZINCRBY", "board", _below(100), player), ("ZREVRANK", "board", player), ("ZREVRANGE", "board", 0, 9, "WITHSCORES")]


WORKLOADS = {
    "set-1k-ex": Workload(100_000, 16, lambda _: _store(CACHED_KEYS, 1000)),
    "set-16k": Workload(16_000, 4, lambda _: _store(4000, 16_000)),
    "cache-9-to-1": Workload(40_000, 1, _mostly_read, lambda: _strings(CACHED_KEYS, 500)),
    "evicting-set-1k": Workload(200_000, 16, lambda number: [("SET", f"k:{number}", _value(1000))], maxmemory_mb=64),
    "short-lived-keys": Workload(200_000, 16, lambda number: [("SET", f"k:{number}", _value(100), "PX", 500)]),
    "session-touch": Workload(100_000, 8, _touch_session, lambda: _strings(SESSIONS, 2000)),
    "hash-session": Workload(50_000, 4, _touch_hash, _hashes),
    "tagged-cache": Workload(40_000, 4, _store_with_tags, crosses_slots=True),
    "lua-counter": Workload(100_000, 8, lambda _: [_call(COUNT, f"l:{_below(10_000)}", 60_000)], lambda: [("SCRIPT", "LOAD", COUNT)]),
    "lock-unlock": Workload(60_000, 4, _lock_and_unlock, lambda: [("SCRIPT", "LOAD", RELEASE)]),
    "reliable-queue": Workload(80_000, 4, _pass_job, crosses_slots=True),
    "leaderboard": Workload(60_000, 4, _score, _players),
}
