"""Describes what a server holds, independently of how it is encoded. Two servers with equal data have equal descriptions."""

import hashlib

import redis

from fill import SCRIPT, vector
from nodes import until

# The queries of what `fill` has made besides keys, by a key that it has made at the same time.
QUERIES = {
    "pieces": [
        ("FCALL", "twice", 0, 21),
        ("EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest(), 0),
        ("ACL", "DRYRUN", "shop", "del", "tmp:1"),
        ("ACL", "DRYRUN", "shop", "set", "shop:1", 1),
    ],
    "json:small": [("CONFIG", "GET", "notify-keyspace-events")],
    "article:0": [
        ("FT.SEARCH", "current", "run @colour:{shade3}", "SORTBY", "price", "LIMIT", 0, 5),
        ("FT.SEARCH", "articles", "@price:[5 7]", "SORTBY", "price"),
        ("FT.SEARCH", "articles", "@place:[13.4 52.5 1 km]"),
        ("FT.SEARCH", "articles", "*=>[KNN 1 @v $v EF_RUNTIME 500]", "PARAMS", 2, "v", vector(77)),
        ("FT.SEARCH", "documents", "@name:{größe}"),
    ],
    "{hall}": [
        ("TS.QUERYINDEX", "kind=summary"),
        ("TS.MGET", "WITHLABELS", "FILTER", "unit=celsius", "room!=attic"),
        ("VSIM", "vectors:bytes", "FP32", vector(77), "COUNT", 1, "EF", 30),
        ("FT.SEARCH", "shops", "couch"),
        ("FT.SEARCH", "shops", "settee"),
        ("FT.SEARCH", "shops", "@owner:catherine"),
        ("FT.SEARCH", "shops", "lampe", "LANGUAGE", "german"),
        ("FT.SEARCH", "shops", "@area:[CONTAINS $p]", "PARAMS", 2, "p", "POINT(1 1)"),
        ("FT.DICTDUMP", "brands"),
    ],
}
UNORDERED = ("TS.QUERYINDEX", "FT.DICTDUMP")


def raw_client(port, db=0, **login):
    """A client that returns the replies of RESP2 as they are, whatever the version of the library."""
    client = redis.Redis("127.0.0.1", port, db=db, protocol=2, socket_timeout=60, **login)
    client.response_callbacks.clear()
    return client


def pairs(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def fields(reply, *names):
    """Only the named fields, because a later version may report more."""
    return [pairs(reply)[name.encode()] for name in names]


def consumer_groups(send, key):
    for group in send("XINFO", "GROUPS", key):
        pending = send("XPENDING", key, pairs(group)[b"name"], "-", "+", 10_000)
        yield fields(group, "name", "last-delivered-id", "entries-read")
        yield [(entry, consumer, deliveries) for entry, consumer, _, deliveries in pending]


def value(send, kind, key):
    def ask(command, *arguments):
        return send(command, key, *arguments)

    match kind:
        case "string":
            return ask("GET")
        case "list":
            return ask("LRANGE", 0, -1)
        case "hash":
            members = sorted(pairs(ask("HGETALL")).items())
            return members, ask("HPEXPIRETIME", "FIELDS", len(members), *dict(members))
        case "set":
            return sorted(ask("SMEMBERS"))
        case "zset":
            return [(member, float(score)) for member, score in pairs(ask("ZRANGE", 0, -1, "WITHSCORES")).items()]
        case "stream":
            return ask("XRANGE", "-", "+"), fields(send("XINFO", "STREAM", key), "last-generated-id"), list(consumer_groups(send, key))
        case "ReJSON-RL":
            return ask("JSON.GET")
        case "MBbloom--":
            return ask("BF.CARD"), ask("BF.MEXISTS", "late", *range(4000))
        case "TSDB-TYPE":
            settings = ("retentionTime", "chunkType", "duplicatePolicy", "labels", "sourceKey", "rules", "ignoreMaxTimeDiff")
            return ask("TS.RANGE", "-", "+", "LATEST"), fields(ask("TS.INFO"), *settings)
        case "MBbloomCF":
            return ask("CF.MEXISTS", *range(3000)), fields(ask("CF.INFO"), "Number of filters", "Number of items inserted", "Bucket size")
        case "CMSk-TYPE":
            return ask("CMS.QUERY", *range(3000)), fields(ask("CMS.INFO"), "width", "depth", "count")
        case "TopK-TYPE":
            return ask("TOPK.LIST", "WITHCOUNT"), ask("TOPK.COUNT", *range(40)), fields(ask("TOPK.INFO"), "k", "width", "depth", "decay")
        case "TDIS-TYPE":
            quantiles = [round(float(it), 6) for it in ask("TDIGEST.QUANTILE", *(nth / 20 for nth in range(21)))]
            return quantiles, fields(ask("TDIGEST.INFO"), "Compression", "Observations")
        case "vectorset":
            elements = [(name, ask("VEMB", name, "RAW"), ask("VGETATTR", name)) for name in ask("VRANGE", "-", "+")]
            return elements, fields(ask("VINFO"), "quant-type", "hnsw-m", "vector-dim", "projection-input-dim")
        case "array":
            return ask("ARSCAN", 0, 2**63), ask("ARNEXT")
        case "trietype0":
            return sorted(pairs(ask("FT.SUGGET", "ket", "MAX", 1000, "WITHPAYLOADS")).items()), ask("FT.SUGGET", "kettle 2")
    raise ValueError(f"{key} has the type {kind}: add it to {__file__}")


def answer(send, query):
    if query[0] == "FT.SEARCH":
        return until("the index is built", lambda: send(*query, "NOCONTENT", "DIALECT", 2))
    return sorted(send(*query)) if query[0] in UNORDERED else send(*query)


def describe(port):
    """Returns a short text for each key and each query."""
    described = {}
    for db in range(16):
        send = raw_client(port, db).execute_command
        for key in send("KEYS", "*"):
            kind = send("TYPE", key).decode()
            digest = hashlib.sha256(repr(value(send, kind, key)).encode()).hexdigest()[:16]
            described[f"{db} {key!r}"] = f"{kind} {digest}, expires {send('PEXPIRETIME', key)}"
    send = raw_client(port).execute_command
    for key, queries in QUERIES.items():
        if send("EXISTS", key):
            described |= {repr(query): repr(answer(send, query)) for query in queries}
    if send("EXISTS", "pieces"):
        described["login"] = repr(raw_client(port, username="shop", password="change-me").exists("shop:1"))
    return described
