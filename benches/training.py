#!/usr/bin/env python3
"""The load from which the compiler learns for profile-guided optimisation. It measures nothing, and needs no other program.

The compiler optimises code that never ran for size. So this has every type, small and large, in memory and on disk, on one node and three,
with one Region and with several.
"""

import json
import random
import signal
from collections.abc import Sequence
from contextlib import ExitStack

from comparison.data import random_text
from comparison.servers import Group, Server, until
from comparison.session import Session, arguments, positive, start
from comparison.sharded import cluster, order
from comparison.tables import say
from comparison.wire import encode

CLIENTS = 32

# The commands of a pipeline, and how many pipelines each client sends in one lap.
PIPELINES = ((1, 6), (12, 1))

# Words that stand for a random number below this one.
NUMBERS = {"<key>": 20_000, "<few>": 300, "<n>": 40}

TEXTS = {
    "<value>": random_text(48),
    "<page>": random_text(3000),
    "<document>": json.dumps({"visits": 1, "name": "a name", "rows": [{"id": n, "price": n / 4, "sold": False} for n in range(12)]}),
    "<limiter>": "local n = redis.call('INCR', KEYS[1]) if n == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end return {n}",
    "<reader>": "return cjson.encode(redis.call('HGETALL', KEYS[1]))",
}

# Each line is one load. `;` separates the commands of a request. `<c>` is a collection's number: there are many small ones, or one large.
FREQUENT = """
SET user:<key>:session <value>
GET user:<key>:session
SET page:<key> <value> EX 1<n>
GET page:<key>
INCR visits:of:<key>
MSET user:<key>:session <value> user:<key>:session <value> user:<key>:session <value> user:<key>:session <value> b:<key> <n>
MGET user:<key>:session user:<key>:session b:<key>
PING
"""
COLLECTIONS = """
HSET hash:<c> field:number:<key> <value>
HGET hash:<c> field:number:<key>
HINCRBY hash:<c> n:<few> 2; HDEL hash:<c> n:<few>; HMGET hash:<c> n:<few> n:<few>; HSCAN hash:<c> 0
LPUSH list:<c> <value>
RPUSH list:<c> <value>
LRANGE list:<c> 0 <n>
LPOP list:<c>
LLEN list:<c>; LINDEX list:<c> <n>; LMOVE list:<c> list:<c> LEFT RIGHT; LTRIM list:<c> 0 9000
RPOP list:<c>
SADD set:<c> member:number:<key>
SISMEMBER set:<c> member:number:<key>; SADD set:<c> <key>; SREM set:<c> <key>; SRANDMEMBER set:<c>
SPOP set:<c>
ZADD zset:<c> <key> member:number:<key>
ZINCRBY zset:<c> 1.5 m:<key>; ZSCORE zset:<c> m:<key>; ZRANK zset:<c> m:<key>; ZREM zset:<c> m:<key>
ZRANGE zset:<c> 0 9 WITHSCORES; ZRANGEBYSCORE zset:<c> <key> +inf LIMIT 0 5; ZREMRANGEBYSCORE zset:<c> 0 <n>
ZPOPMIN zset:<c>
XADD stream:<c> MAXLEN ~ 5000 * field <value>; XREVRANGE stream:<c> + - COUNT 2
"""
OTHERS = """
HGETALL hash:<few>; SMEMBERS set:<few>; SINTER set:<few> set:<few>; ZUNIONSTORE union 2 zset:<few> zset:<few>
SET lock:<few> <value> NX PX 1<few>; EXISTS lock:<few>; PTTL lock:<few>; EXPIRE b:<key> 60; DEL b:<key>; SCAN 0 MATCH user:*
SET long:<key> <page>; GET long:<key>; APPEND text:<few> <value>; DUMP hash:<few>
SETBIT bits:<n> <key> 1; BITCOUNT bits:<n>; PFADD unique:<n> <key>; PFCOUNT unique:<n>
GEOADD places <n>.<key> <n>.<key> <key>; GEOSEARCH places FROMLONLAT <n> <n> BYRADIUS 90 km ASC
MULTI; SET b:<key> <value>; INCR visits:of:<key>; GET b:<key>; EXEC
EVAL <limiter> 1 limit:<key> 60
EVAL <reader> 1 hash:<few>
XADD jobs * job <value>; XREADGROUP GROUP workers <n> COUNT 1 STREAMS jobs >; XACK jobs workers 1-<key>
LPUSH queue <value>; BRPOP queue 1
PUBLISH news <value>
JSON.SET doc:<few> $ <document>; JSON.GET doc:<few>; JSON.GET doc:<few> $.rows[3].id; JSON.NUMINCRBY doc $.visits 1
BF.ADD filter <key>; BF.EXISTS filter <key>
"""


def filled(word: str) -> str:
    """A word of a load with its numbers drawn."""
    for name, below in NUMBERS.items():
        if name in word:
            word = word.replace(name, str(random.randrange(below)))
    return TEXTS.get(word, word)


def send(server: Server, loads: str, laps: int) -> None:
    """Sends each load from all clients, singly and in pipelines. An error reply ends the training."""
    with ExitStack() as stack:
        clients = [stack.enter_context(server.connect()) for _ in range(CLIENTS)]
        for load in loads.strip().splitlines():
            commands = [command.split() for command in load.split(";")]
            for depth, times in PIPELINES:
                for _ in range(max(times * laps // len(commands), 1)):
                    for client in clients:
                        client.send(b"".join(encode(*map(filled, words)) for words in commands * depth))
                    for client in clients:
                        for _ in commands * depth:
                            client.reply()


def send_everything(servers: Sequence[Server], laps: int) -> None:
    """Sends all loads to each of these nodes of one cluster."""
    with servers[0].connect() as subscriber:
        subscriber.call("XGROUP", "CREATE", "jobs", "workers", "$", "MKSTREAM")
        subscriber.call("JSON.SET", "doc", "$", TEXTS["<document>"])
        subscriber.call("SUBSCRIBE", "news")
        for server in servers:
            send(server, FREQUENT, 3 * laps)
            send(server, COLLECTIONS.replace("<c>", "<few>"), laps // 2)
            send(server, COLLECTIONS.replace("<c>", "large"), 2 * laps)
            send(server, OTHERS, laps // 2)


def stop(group: Group) -> None:
    """Ends the servers in order: only then do they write their counts."""
    for server in reversed(group.servers):
        server.check()
        server.stop(signal.SIGTERM)


def train(session: Session, laps: int) -> None:
    """Runs all loads."""
    launcher, tinykv = session.launcher, session.tinykv
    say("1 of 4: one node, a restart, an export and an import")
    with launcher.single(tinykv, "--checkpoint-size", "8mb") as group:
        send_everything(group.servers, laps)
        stop(group)
        group.leader.start()
        group.leader.wait_until_ready()
        with group.leader.connect() as client:
            client.call("SAVE")
        with launcher.single(tinykv, "--import", str(group.leader.data / "dump.rdb")) as copy:
            until("the import has ended", copy.leader.key_count)
            stop(copy)
        stop(group)
    say("2 of 4: data that is larger than memory, and a cache")
    for policy, loads in (("noeviction", FREQUENT + COLLECTIONS.lstrip().replace("<c>", "large")), ("allkeys-lru", FREQUENT)):
        with launcher.single(tinykv, "--maxmemory", "2mb", "--maxmemory-policy", policy, "--appendfsync", "everysec") as group:
            send(group.leader, loads, laps // 2)
            stop(group)
    say("3 of 4: three nodes")
    with launcher.cluster(tinykv, directives=("--cluster-encryption", "yes")) as group:
        send_everything(group.servers[:2], laps // 6)
        stop(group)
    say("4 of 4: sharding, on one node and on three")
    in_one_slot = COLLECTIONS.replace("list:<c>", "{list}:<c>")
    for regions, nodes, length in ((4, 1, laps), (3, 3, laps // 6)):
        with cluster(session, regions, nodes) as group:
            send(group.leader, FREQUENT, 2 * length)
            send(group.leader, in_one_slot.replace("<c>", "<few>"), length // 2)
            order(group, "MOVE", "0-16383", 2)
            stop(group)


def main() -> None:
    """Trains the given server."""
    parser = arguments(__doc__, against=False)
    parser.add_argument("--laps", type=positive, default=12, help="the length of each load (%(default)s)")
    given = parser.parse_args()
    random.seed(1)
    with start(given) as session:
        train(session, given.laps)


if __name__ == "__main__":
    main()
