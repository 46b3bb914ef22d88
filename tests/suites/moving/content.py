"""Keys of all types, a load that changes them, and all that a server holds."""

import random
import threading
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, Self

import redis

from servers import Server, until

DATABASES = (0, 5, 15)

LIBRARY = """#!lua name=moving
redis.register_function('draw', function(keys) return redis.call('spop', keys[1]) end)"""

# None of them may be lost or executed twice unnoticed.
WRITES = """\
INCR count:{n}
INCRBYFLOAT float:{n} 0.1
SET text:{n} {r} EX 5000
SET brief:{n} {r} PX 3;APPEND brief:{n} x;GETEX brief:{n} PERSIST
SETBIT bits {r} 1;PFADD seen {r};GEOADD places 13.{r} 52.5 {n}
HINCRBY hash {r} 1;HINCRBYFLOAT hash:{n} f 1.5;EXPIRE hash:{n} 5000
RPUSH list {r} {n};BLMOVE list list:{n} LEFT RIGHT 1
SADD set a{r} b{r};SPOP set;SADD set:{n} {r};SUNIONSTORE union set:{n} set:0
ZINCRBY zset 0.3 {r};BZPOPMIN zset 1;ZADD zset {r} m{r}
XADD stream MAXLEN ~ 3000 LIMIT 100 * n {n};XREADGROUP GROUP g c{n} COUNT 1 STREAMS stream >
XAUTOCLAIM stream g late 5 0 COUNT 2
MULTI;INCRBY from -{n};SELECT 5;INCRBY to {n};SELECT 0;EXEC
EVAL redis.call('rpush',KEYS[1],math.random(99),redis.call('time')[2]) 1 drawn
SADD set c{r};FCALL draw 1 set
COPY hash:{n} copy:{n} DB 15 REPLACE;DEL text:{n}""".splitlines()

READS = {
    b"string": ["GET"],
    b"list": ["LRANGE", 0, -1],
    b"set": ["SMEMBERS"],
    b"zset": ["ZRANGE", 0, -1, "WITHSCORES"],
    b"hash": ["HGETALL"],
    b"stream": ["XRANGE", "-", "+"],
    b"ReJSON-RL": ["JSON.GET"],
    b"MBbloom--": ["DUMP"],
}


def fill(server: Server) -> None:
    numbers = range(20000)
    for command in ("HSET hash", "ZADD zset", "SADD set", "RPUSH list"):
        server.call(command, *numbers)
    server.call("MSET", *numbers[:4000])
    server.call("SET large", random.Random(1).randbytes(3 << 20))
    server.call("XGROUP CREATE stream g 0 MKSTREAM")
    server.call("FUNCTION LOAD", LIBRARY)


class Writer(ABC):
    """Writes on a thread of its own, until its block ends."""

    def __init__(self) -> None:
        self.rounds = 0
        self.stops = threading.Event()
        self.thread = threading.Thread(target=self.run)

    def __enter__(self) -> Self:
        self.thread.start()
        self.go_on()
        return self

    def __exit__(self, *_: object) -> None:
        self.stops.set()
        self.thread.join()

    def go_on(self) -> None:
        goal = self.rounds + 30
        until("the load goes on", lambda: self.rounds >= goal)

    @abstractmethod
    def run(self) -> None:
        """Counts its rounds, until it stops."""


class Load(Writer):
    """Writes of all types, to the next server whenever one is gone."""

    def __init__(self, servers: list[Server], more_writes: Sequence[str] = ()) -> None:
        super().__init__()
        self.servers, self.writes = servers, [*WRITES, *more_writes]

    def run(self) -> None:
        draw = random.Random(2)
        clients = [server.connect() for server in self.servers]
        while not self.stops.wait(0.002):
            batch = clients[0].pipeline(transaction=False)
            for write in draw.sample(self.writes, 8):
                for command in write.format(n=draw.randint(1, 50), r=draw.randrange(99999)).split(";"):
                    batch.execute_command(*command.split())
            try:
                batch.execute()
                self.rounds += 1
            except redis.RedisError:
                clients.append(clients.pop(0))


def value(client: redis.Redis, key: bytes) -> Any:
    kind = client.execute_command("TYPE", key)
    name, *arguments = READS.get(kind, ["GET"])
    found = client.execute_command(name, key, *arguments)
    if kind == b"set":
        return set(found)
    if kind == b"hash" and key.startswith(b"expiring"):
        expiries = client.execute_command("HPEXPIRETIME", key, "FIELDS", len(found) // 2, *found[::2])
        return set(zip(found[::2], found[1::2], expiries, strict=True))
    if kind == b"hash":
        return dict(zip(found[::2], found[1::2], strict=True))
    if kind == b"zset":
        return list(zip(found[::2], map(float, found[1::2]), strict=True))
    if kind == b"stream":
        pending = client.execute_command("XPENDING", key, "g", "-", "+", 1 << 30)
        return found, [(entry, owner, count) for entry, owner, _, count in pending]
    return found


def contents(server: Server) -> dict[Any, Any]:
    found: dict[Any, Any] = {"functions": {library[-1] for library in server.call("FUNCTION LIST WITHCODE")}}
    for db in DATABASES:
        with server.connect(db) as client:
            for key in client.execute_command("KEYS", "*"):
                found[db, key] = (
                    client.execute_command("PEXPIRETIME", key),
                    value(client, key),
                )
    return found


def assert_holds(server: Server, expected: dict[Any, Any]) -> None:
    found = contents(server)
    assert len(expected) > 2000
    different = [key for key in expected | found if expected.get(key) != found.get(key)]
    assert not different, different[:20]
