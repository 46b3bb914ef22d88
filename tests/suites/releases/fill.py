"""Fills a server with made-up data of every type, the same every time. Older releases received the parts that they support."""

import json
import random
import struct

FAR_FUTURE_MS = 4_102_444_800_000
SCRIPT = "return 'loaded before the release'"
COLLECTIONS = ("list", "hash", "set", "zset", "stream")
# Makes a checkpoint. What follows is only in the log, so a version that opens a killed node must execute it with the same results.
CHECKPOINT = ("BGREWRITEAOF",)


def vector(seed):
    numbers = random.Random(seed)
    return struct.pack("16f", *(numbers.random() for _ in range(16)))


def flat(groups):
    return [word for group in groups for word in group]


def basic_types(numbers):
    yield "MSET", "text", "hello", "number", 12345, "binary", bytes(range(256)), "long", "x" * 70_000, "gone", 1
    yield "SET", "expires", "later", "PXAT", FAR_FUTURE_MS
    yield "SETBIT", "bits", 100_001, 1
    yield "SETRANGE", "pieces", 3_000_000, "end"
    yield "PFADD", "hll", *range(5000)
    yield "GEOADD", "places", 13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania"
    for size, name in ((5, "small"), (3000, "large")):
        for nth in range(size):
            yield "RPUSH", f"list:{name}", f"element {nth} {'y' * (nth % 50)}"
            yield "HSET", f"hash:{name}", f"field {nth}", numbers.randrange(10**9)
            yield "SADD", f"set:{name}", f"member {nth}"
            yield "SADD", f"ints:{name}", nth * 7
            yield "ZADD", f"zset:{name}", numbers.random() * 1000 - 500, f"member {nth}"
            yield "XADD", f"stream:{name}", f"{1_000_000 + nth}-{nth % 3}", "n", nth
        yield "XGROUP", "CREATE", f"stream:{name}", "workers", 0
        yield "XREADGROUP", "GROUP", "workers", "one", "COUNT", 3, "STREAMS", f"stream:{name}", ">"
        yield "HPEXPIREAT", f"hash:{name}", FAR_FUTURE_MS, "FIELDS", 2, "field 1", "field 2"
    for kind in COLLECTIONS:
        yield "COPY", f"{kind}:large", f"{kind} to be renamed"
    yield CHECKPOINT
    # The elements are on disk now, in the slot of the former key.
    for kind in COLLECTIONS:
        yield "RENAME", f"{kind} to be renamed", f"{{elsewhere}} renamed {kind}"
    yield "LPOP", "list:large", 100
    yield "ZPOPMIN", "zset:large", 10
    yield "XDEL", "stream:large", "1000010-1"
    yield "DEL", "gone"
    yield "COPY", "list:small", b"\xff\x00 key", "DB", 15


def scripts_and_settings():
    yield "FUNCTION", "LOAD", "#!lua name=released\nredis.register_function('twice', function(keys, args) return 2 * args[1] end)"
    yield "SCRIPT", "LOAD", SCRIPT
    yield "EVAL", "for i = 1, 50 do redis.call('rpush', KEYS[1], redis.call('incr', KEYS[2])) end", 2, "by script", "counted by script"
    yield "ACL", "SETUSER", "shop", "on", ">change-me", "~shop:*", "&orders", "+@read", "+set", "(+del ~tmp:*)"
    yield "RAFT.CLUSTER", "SET", "notify-keyspace-events", "Kg"


def documents():
    yield "JSON.SET", "json:small", "$", json.dumps({"name": "größe", "n": 1, "f": 1.5e300, "none": None, "list": [1, 2.0, "3", [], {}]})
    yield "JSON.SET", "json:large", "$", json.dumps({"items": [{"id": nth, "text": "z" * (nth % 90)} for nth in range(8000)]})
    hnsw = "v VECTOR HNSW 6 TYPE FLOAT32 DIM 16 DISTANCE_METRIC COSINE"
    yield f"FT.CREATE articles PREFIX 1 article: SCHEMA title TEXT WEIGHT 2 colour TAG SEPARATOR ; price NUMERIC SORTABLE {hnsw}".split()
    yield "FT.CREATE", "documents", "ON", "JSON", "PREFIX", 1, "json:s", "SCHEMA", "$.name", "AS", "name", "TAG"
    schema = "owner TEXT PHONETIC dm:en sells TEXT year NUMERIC area GEOSHAPE FLAT"
    yield f"FT.CREATE shops PREFIX 1 store: FILTER @year>1990 LANGUAGE_FIELD language SCHEMA {schema}".split()
    yield "FT.ALIASADD", "current", "articles"
    for nth in range(1500):
        title = ("running shoes", "blue kettles", "a run")[nth % 3]
        yield "HSET", f"article:{nth}", "title", title, "colour", f"red;shade{nth % 7}", "price", nth, "v", vector(nth)
    yield CHECKPOINT
    yield "JSON.NUMINCRBY", "json:large", "$.items[7].id", 100
    yield "JSON.DEL", "json:large", "$.items[9]"
    yield "FT.ALTER", "articles", "SCHEMA", "ADD", "place", "GEO"
    yield "HSET", "article:3", "place", "13.4,52.5"
    yield "HSET", "store:1", "owner", "Kathryn", "sells", "a green sofa", "year", 2001, "area", "POLYGON((0 0, 4 0, 4 4, 0 4, 0 0))"
    yield "HSET", "store:2", "owner", "Jonas", "sells", "alte Lampen", "year", 2010, "language", "german"
    yield "HSET", "store:3", "owner", "Kathryn", "sells", "a sofa", "year", 1980
    yield "FT.SYNUPDATE", "shops", "seats", "sofa", "couch", "settee"
    yield "FT.DICTADD", "brands", "nordia", "sudia"


def module_types(numbers):
    yield "TS.CREATE", "{hall}", "RETENTION", 9000000, "DUPLICATE_POLICY", "MAX", "LABELS", "room", "hall", "unit", "celsius"
    yield "TS.CREATE", "series:doubles", "IGNORE", 5, 0.5, "LABELS", "room", "attic", "unit", "celsius"
    yield "TS.CREATE", "series:uncompressed", "ENCODING", "UNCOMPRESSED", "CHUNK_SIZE", 256
    for source, destination, aggregator in (("{hall}", "{hall}:twa", "twa"), ("series:doubles", "series:elsewhere", "std.p")):
        yield "TS.CREATE", destination, "LABELS", "kind", "summary"
        yield "TS.CREATERULE", source, destination, "AGGREGATION", aggregator, 60_000, 7
    yield "BF.RESERVE", "bloom:scaled", 0.01, 100
    yield "CF.RESERVE", "cuckoo", 512, "BUCKETSIZE", 4, "EXPANSION", 2
    yield "CMS.INITBYDIM", "count-min", 2000, 4
    # Wide, because collisions are decided by chance.
    yield "TOPK.RESERVE", "top-k", 10, 2000, 4, 0.9
    yield "TDIGEST.CREATE", "t-digest", "COMPRESSION", 50
    yield from module_values(numbers, range(500))
    yield CHECKPOINT
    yield from module_values(numbers, range(500, 1000))
    yield "TS.DEL", "{hall}", 300_000, 310_000
    yield "CF.DEL", "cuckoo", 5
    yield "VREM", "vectors:bytes", "element 7"
    yield "FT.SUGDEL", "suggestions", "kettle 7"


def module_values(numbers, indexes):
    for key in ("{hall}", "series:doubles", "series:uncompressed"):
        yield "TS.MADD", *flat((key, 1000 * nth, numbers.random() if nth % 100 else "nan") for nth in indexes)
    yield "BF.MADD", "bloom:scaled", *indexes
    yield "CF.INSERT", "cuckoo", "ITEMS", *indexes
    yield "CMS.INCRBY", "count-min", *flat((nth, 1 + nth % 9) for nth in indexes)
    yield "TOPK.ADD", "top-k", *(int(30 * numbers.random() ** 4) for _ in indexes)
    yield "TDIGEST.ADD", "t-digest", *(numbers.random() * 100 for _ in indexes)
    yield "ARMSET", "array:sparse", *flat((nth**6, (nth, f"text {nth}", nth / 4, "w" * 300)[nth % 4]) for nth in indexes)
    yield "ARRING", "array:ring", 50, *indexes[:40]
    for nth in indexes[::7]:
        yield "VADD", "vectors:bytes", "FP32", vector(nth), f"element {nth}", "SETATTR", json.dumps({"n": nth})
        yield "VADD", "vectors:reduced", "REDUCE", 8, "FP32", vector(nth), f"element {nth}", "NOQUANT", "M", 8
        yield "VADD", "vectors:bits", "FP32", vector(nth), f"element {nth}", "BIN"
        yield "FT.SUGADD", "suggestions", f"kettle {nth}", 1 + nth, "PAYLOAD", nth


def commands():
    """The commands that write the data, in order."""
    numbers = random.Random(7)
    yield from basic_types(numbers)
    yield from scripts_and_settings()
    yield from documents()
    yield from module_types(numbers)
