"""The commands that leave state in a connection."""

import pytest
from redis.exceptions import ClusterCrossSlotError, ExecAbortError, MovedError

from masters import KEYS, Connection
from servers import until


@pytest.mark.parametrize("words", ["WATCH a", "SSUBSCRIBE a", "SPUBLISH a 1", "BLPOP a 0", "XREAD BLOCK 0 STREAMS a $"])
@pytest.mark.parametrize("before", ["PING", "ASKING"])
def test_the_wrong_master_redirects(masters, before, words):
    master = masters.master_of("a")
    connection = Connection(masters.other_than(master))
    connection(before)
    reply = connection(words)
    assert isinstance(reply, MovedError) and reply.port == master.port


@pytest.mark.parametrize("name", ["WATCH", "SSUBSCRIBE"])
def test_names_share_a_slot(masters, name):
    assert isinstance(Connection(masters.master_of("a"))(name, "a", "b"), ClusterCrossSlotError)


def test_any_master_unsubscribes(masters):
    assert masters.each("SUNSUBSCRIBE a b") == [[b"sunsubscribe", b"a", 0]] * 3


def test_readonly_lets_no_transaction_begin_at_the_wrong_master(masters):
    connection = Connection(masters.other_than(masters.master_of("a")))
    replies = [connection(words) for words in ("READONLY", "WATCH a", "MULTI", "SET a 1", "EXEC", "READWRITE", "GET a")]
    assert [type(reply) for reply in replies] == [bytes, MovedError, bytes, MovedError, ExecAbortError, bytes, MovedError]


def test_settings_of_a_connection(masters):
    for connection in masters.connect():
        hello = connection("HELLO 2 AUTH default any SETNAME mine")
        assert [hello[hello.index(field) + 1] for field in (b"mode", b"role")] == [b"cluster", b"master"]
        for words in ("SELECT 0", "CLIENT NO-EVICT ON", "CLIENT NO-TOUCH ON", "CLIENT REPLY ON", "UNWATCH", "MULTI", "DISCARD"):
            assert connection(words) == b"OK"
        assert "not allowed in cluster mode" in str(connection("SELECT 1"))
        assert sum(text.count(b"name=mine") for text in masters.each("CLIENT LIST")) == 1
        assert connection("RESET") == b"RESET"
        connection("CLIENT SETNAME", "")


def test_subscribers_count_once(masters):
    plain, pattern, _ = masters.connect()
    shard = Connection(masters.master_of("room"))
    plain("SUBSCRIBE news")
    pattern("PSUBSCRIBE new*")
    shard("SSUBSCRIBE room")
    for question in ("NUMSUB news", "SHARDNUMSUB room"):
        assert sum(count for _, count in masters.each(f"PUBSUB {question}")) == 1
    for question in ("CHANNELS news", "SHARDCHANNELS room"):
        assert sum(map(len, masters.each(f"PUBSUB {question}"))) == 1
    assert sum(masters.each("PUBSUB NUMPAT")) == 1
    for text in (b"1", b"2"):
        masters.nodes[2].call("PUBLISH news", text)
        assert masters.master_of("room").call("SPUBLISH room", text) == 1
        assert [it.read()[-1] for it in (plain, pattern, shard)] == [text] * 3
    pattern("PUNSUBSCRIBE")


@pytest.mark.parametrize(("event", "words"), [("set", "SET {} 1"), ("expired", "SET {} 1 PX 1"), ("keymiss", "GET {}")])
def test_only_the_master_of_a_key_publishes_its_event(masters, event, words):
    masters.each("CONFIG SET notify-keyspace-events EAm")
    subscribers = dict(zip(masters.nodes, masters.connect(), strict=True))
    for subscriber in subscribers.values():
        subscriber(f"SUBSCRIBE __keyevent@0__:{event}")
    # An event that came twice would stand before a later one.
    for key in sorted(KEYS)[:15]:
        master = masters.master_of(key.decode())
        master.call(words.format(key.decode()))
        assert subscribers[master].read()[-1] == key
    masters.each("CONFIG SET notify-keyspace-events", "")


def test_only_the_master_of_a_key_shows_its_commands(masters):
    monitors = dict(zip(masters.nodes, masters.connect(), strict=True))
    master = masters.master_of("a")
    for monitor in monitors.values():
        monitor("MONITOR")
    master.call("EVAL", "redis.call('incr', KEYS[1])", 1, "a")
    masters.each("ECHO end")
    for node, monitor in monitors.items():
        calls = 0
        while b'"end"' not in (line := monitor.read()):
            calls += b'"incr"' in line
        assert calls == (node is master)
        monitor.raw.disconnect()


def test_a_tracked_key_is_invalidated(masters):
    master = masters.master_of("a")
    reader, listener = Connection(master), Connection(master)
    reader("CLIENT TRACKING ON OPTIN REDIRECT", listener("CLIENT ID"))
    listener("SUBSCRIBE __redis__:invalidate")
    reader("CLIENT CACHING YES")
    reader("GET a")
    master.call("SET a 1")
    until("it is invalidated", lambda: listener.read()[-1] == [b"a"])


def test_a_slot_moves_under_its_clients(masters):
    master = masters.master_of("{moves}")
    subscriber, watcher, waiter = (Connection(master) for _ in range(3))
    subscriber("SSUBSCRIBE {moves}")
    watcher("WATCH {moves}key")
    watcher("MULTI")
    watcher("SET {moves}key old")
    waiter.raw.send_command("BLPOP", "{moves}list", 0)
    master.wait_for("blocked_clients", "1")
    masters.move("{moves}")
    assert subscriber.read() == [b"sunsubscribe", b"{moves}", 0]
    master = masters.master_of("{moves}")
    master.call("SET {moves}key new")
    master.call("RPUSH {moves}list job")
    # Redis redirects both. TinyKV follows the slot for them.
    assert isinstance(reply := watcher("EXEC"), MovedError) or reply is None
    assert isinstance(reply := waiter.read(), MovedError) or reply == [b"{moves}list", b"job"]
    assert master.call("GET {moves}key") == b"new"
