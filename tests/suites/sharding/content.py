"""Data of all types that nobody changes, and that must read the same after every move. It is made in units of about one MB."""

import json
import os
import zlib

ELEMENTS = 160
ELEMENT_BYTES = 1000
SMALL_KEYS = 200
# One MB of the large value.
LARGE_FIELDS = 256
LARGE_FIELD_BYTES = 4096
DAY_SECONDS = 86400


def writes(unit):
    def elements():
        return [os.urandom(ELEMENT_BYTES) for _ in range(ELEMENTS)]

    def numbered():
        return [word for pair in enumerate(elements()) for word in pair]

    yield from (("SET", f"data:{unit}:{number}", os.urandom(100)) for number in range(SMALL_KEYS))
    yield "SET", f"data:{unit}:string", os.urandom(220_000), "EX", DAY_SECONDS
    # The elements of a renamed collection were stored under another slot.
    yield "RPUSH", f"former:{unit}", *elements()
    yield "RENAME", f"former:{unit}", f"data:{unit}:list"
    yield "SADD", f"data:{unit}:set", *elements()
    yield "ZADD", f"data:{unit}:zset", *numbered()
    yield "HSET", f"data:{unit}:hash", *numbered()
    yield "HEXPIRE", f"data:{unit}:hash", DAY_SECONDS, "FIELDS", 1, 0
    yield from (("XADD", f"data:{unit}:stream", "*", "field", element) for element in elements())
    yield "XGROUP", "CREATE", f"data:{unit}:stream", "group", 0
    yield "XREADGROUP", "GROUP", "group", "reader", "COUNT", 3, "STREAMS", f"data:{unit}:stream", ">"
    yield "JSON.SET", f"data:{unit}:json", "$", json.dumps({"unit": unit, "texts": [os.urandom(50).hex() for _ in range(80)]})
    yield "BF.MADD", f"data:{unit}:bloom", *range(0, 100, 2)
    yield "PFADD", f"data:{unit}:hll", *range(unit, unit + 100)


def reads(unit):
    yield from (("GET", f"data:{unit}:{name}") for name in [*range(SMALL_KEYS), "string", "hll"])
    yield "LRANGE", f"data:{unit}:list", 0, -1
    yield "SMEMBERS", f"data:{unit}:set"
    yield "ZRANGE", f"data:{unit}:zset", 0, -1, "WITHSCORES"
    yield "HGETALL", f"data:{unit}:hash"
    yield "XRANGE", f"data:{unit}:stream", "-", "+"
    yield "XPENDING", f"data:{unit}:stream", "group"
    yield "JSON.GET", f"data:{unit}:json"
    yield "BF.MEXISTS", f"data:{unit}:bloom", *range(100)


def large_fields(part):
    return range(part * LARGE_FIELDS, (part + 1) * LARGE_FIELDS)


def send(client, commands):
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command)
    return pipeline.execute()


def checksum(reply):
    if isinstance(reply, dict | set):
        reply = sorted(reply.items() if isinstance(reply, dict) else reply)
    if isinstance(reply, list | tuple):
        reply = [checksum(item) for item in reply]
    return zlib.crc32(reply if isinstance(reply, bytes) else repr(reply).encode())


class Content:
    # Its slot, 15495, is among the highest, which the Root gives away.
    LARGE = "data:large:{a}"

    def __init__(self, client, data_mb, large_mb):
        """Writes it. `large_mb` of it are one hash."""
        self.units, self.parts = range(data_mb - large_mb), range(large_mb)
        for unit in self.units:
            send(client, writes(unit))
        for part in self.parts:
            client.hset(self.LARGE, mapping={field: os.urandom(LARGE_FIELD_BYTES) for field in large_fields(part)})
        self.checksums = dict(self.read(client))
        self.keys = {key.encode() for _, key, *_ in self.checksums}

    def read(self, client):
        batches = [[("HLEN", self.LARGE)], *([("HMGET", self.LARGE, *large_fields(part))] for part in self.parts)]
        for commands in batches + [list(reads(unit)) for unit in self.units]:
            for command, reply in zip(commands, send(client, commands), strict=True):
                assert reply, f"{command[:3]} finds nothing"
                yield command[:3], checksum(reply)

    def check(self, client):
        for command, found in self.read(client):
            assert found == self.checksums[command], f"{command} answers otherwise than at first"
        for unit in self.units:
            key, fields = send(client, [("TTL", f"data:{unit}:string"), ("HTTL", f"data:{unit}:hash", "FIELDS", 2, 0, 1)])
            assert all(DAY_SECONDS / 2 < left <= DAY_SECONDS for left in (key, fields[0])) and fields[1] == -1, (unit, key, fields)
        differing = self.keys ^ set(client.scan_iter("data:*", count=1000))
        assert not differing, f"SCAN misses or invents {len(differing)} keys, such as {min(differing)}"
