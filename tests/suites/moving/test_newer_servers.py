"""From Redis 8.8 and Valkey 9.1 and back, while the application uses what they have added."""

import json
import os

import pytest

from content import Load, fill
from servers import Server, Servers, replace_leader
from test_replication import cut_over, follow

OF_BOTH = """\
SET lock:{n} a;SET lock:{n} b{r} IFEQ a;SET lock:{n} never IFEQ a
SET lease:{n} a;SET lease:{n} b{r} IFEQ a EX 5000
MSETEX 2 left:{n} {r} right:{n} {r} EX 5000;MSETEX 2 left:{n} 0 once:{r} 1 NX PX 5000000
HSETEX expiring:{n} EX 5000 FIELDS 2 a{n} {r} b{r} 1;HGETEX expiring:{n} PERSIST FIELDS 1 a{n}
HSETEX expiring:{n} FNX PX 5000000 FIELDS 1 c{r} 1;HGETDEL expiring:{n} FIELDS 1 a{n}""".splitlines()

OF_REDIS = """\
SET other:{n} {r} IFNE 0;DELEX other:{n} IFEQ 0;DELEX left:{n} IFNE 0
SET digest:{n} {r} IFDNE 0123456789abcdef;DELEX right:{n} IFDNE 0123456789abcdef
INCREX tries:{n} BYINT 3 EX 5000;INCREX sum:{n} BYFLOAT 0.25
HSETEX expiring:{n} FIELDS 1 d {r} EX 5000;HEXPIRE expiring:{n} 6000 FIELDS 1 d GT
SETBIT flags:{n} {n} 1;BITOP DIFF diff bits flags:{n};BITOP ONE one flags:1 flags:{n}
ZADD votes:{n} 1 {r};ZUNIONSTORE counted 2 votes:1 votes:{n} AGGREGATE COUNT
XADD jobs IDMP p{n} {r} * n {n};XADD jobs IDMP p{n} {r} * again {n};XADD jobs IDMPAUTO auto * n {r}
XADD jobs DELREF MAXLEN 200 * n {n};XREADGROUP GROUP g c{n} COUNT 2 CLAIM 20 STREAMS jobs >
XADD jobs ACKED MAXLEN 150 * n {n};XTRIM jobs MAXLEN 300 KEEPREF
XADD done * n {n};XADD done * n {r};XREADGROUP GROUP g c COUNT 2 STREAMS done >;FCALL finish 1 done""".splitlines()

# The ids are known only to the server.
FINISH = """#!lua name=finish
redis.register_function('finish', function(keys)
    local _, first, last = unpack(redis.call('xpending', keys[1], 'g'))
    redis.call('xackdel', keys[1], 'g', 'ACKED', 'IDS', 1, first)
    redis.call('xnack', keys[1], 'g', 'FAIL', 'IDS', 1, last)
    redis.call('xdelex', keys[1], 'DELREF', 'IDS', 1, redis.call('xadd', keys[1], '*', 'n', 0))
end)"""

OF_VALKEY = """\
SET other:{n} a;DELIFEQ other:{n} a;DELIFEQ left:{n} 0
HSETEX expiring:{r} NX EX 5000 FIELDS 1 a {n};HSETEX expiring:{n} XX KEEPTTL FIELDS 1 e {r}
GEOADD towns 13.{r} 52.5 {n};GEOSEARCHSTORE inside towns BYPOLYGON 3 13 52 14 52 13.5 53""".splitlines()

OF_MODULES = """\
JSON.SET order:{n} $ {{"items":[],"sum":0.5}} NX;JSON.ARRAPPEND order:{n} $.items {{"n":{r}}};JSON.NUMINCRBY order:{n} $..n 1
JSON.MERGE shop $ {{"m{r}":{{"n":{n}}},"m{n}":null}};JSON.DEL shop $.list[{n}];JSON.ARRINSERT shop $.list {n} {r}
JSON.MSET a:{n} $ [{r}] b:{n} $ "b";JSON.STRAPPEND b:{n} $ "{r}";EXPIRE a:{n} 5000;COPY shop shop:copy REPLACE
BF.MADD filter:{n} {r} a{r} b{r};BF.ADD filter {r};EXPIRE filter:{n} 5000""".splitlines()

NODES = pytest.mark.parametrize("count", [1, 3], ids=["one", "three"])


def there_and_back(source: Server, nodes: list[Server], writes: list[str]) -> None:
    """The copy begins under load, so its RDB file and its stream both have the newer forms."""
    with Load([source], writes) as load:
        load.go_on()
        follow(nodes[-1], source.port)
        load.go_on()
        if len(nodes) > 1:
            replace_leader(nodes)
        load.go_on()
        nodes[0].wait_for("master_link_status", "up")
        cut_over(source, nodes[0])
    with Load(nodes, writes) as load:
        follow(source, nodes[0].port)
        for _ in range(3):
            load.go_on()
        cut_over(nodes[0], source)


@NODES
def test_redis_there_and_back(servers: Servers, count: int) -> None:
    source = servers.redis(program=os.environ["REDIS8"])
    fill(source)
    source.call("FUNCTION LOAD", FINISH)
    for stream in ("jobs", "done"):
        source.call(f"XGROUP CREATE {stream} g 0 MKSTREAM")
    source.call("XCFGSET jobs IDMP-DURATION 5000")
    first = source.call("XADD jobs IDMP early 1 * n 0")
    there_and_back(source, servers.tinykv(count), OF_BOTH + OF_REDIS)
    assert source.call("XADD jobs IDMP early 1 * n 0") == first


@NODES
def test_valkey_there_and_back(servers: Servers, count: int) -> None:
    source = servers.redis(program=os.environ["VALKEY9"])
    fill(source)
    there_and_back(source, servers.tinykv(count), OF_BOTH + OF_VALKEY)


@NODES
def test_modules_there_and_back(servers: Servers, count: int) -> None:
    """No package of Redis or Valkey has the modules, so another TinyKV stands in."""
    [source] = servers.tinykv(1)
    fill(source)
    source.call("JSON.SET shop $", json.dumps({"list": list(range(5000))}))
    source.call("JSON.SET catalogue $", json.dumps({f"item {number}": [number * 7919 % 100003] for number in range(200_000)}))
    source.call("BF.RESERVE filter 0.001 2000000")
    there_and_back(source, servers.tinykv(count), OF_MODULES)
