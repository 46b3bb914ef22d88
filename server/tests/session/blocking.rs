//! Commands that wait until they find something, on one node.

use std::thread;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use resp::encode_command;

use super::node::{Client, Node, show};
use crate::common::until;

/// With one thread a client is in the queue as soon as others see that it waits.
fn node() -> Node {
    let node = Node::start(&["--io-threads", "1"]);
    // A node that has just been bootstrapped does not let clients block yet.
    assert_eq!(node.connect().text("BLPOP none 0.001"), "(nil)");
    node
}

/// Clients that wait.
fn blocked(client: &mut Client) -> usize {
    let info = client.text("INFO clients");
    let line = info
        .lines()
        .find_map(|line| line.strip_prefix("blocked_clients:"));
    let number = line.and_then(|number| number.parse().ok());
    number.expect("a number")
}

/// Sends a command from a new connection, and waits until it blocks.
fn wait(node: &Node, command: &'static str) -> thread::JoinHandle<String> {
    let mut watcher = node.connect();
    let before = blocked(&mut watcher);
    let mut client = node.connect();
    let waits = thread::spawn(move || client.text(command));
    until("it waits", || {
        (blocked(&mut watcher) > before).then_some(())
    });
    waits
}

#[test]
fn an_available_element_is_popped_at_once() {
    let node = node();
    let mut client = node.connect();
    for (command, expected) in [
        ("RPUSH l a b c d e f", "6"),
        ("BLPOP none l 0", "l a"),
        ("BRPOP l 0", "l f"),
        ("BLMPOP 0 2 none l LEFT COUNT 2", "l b c"),
        ("BLMOVE l to LEFT RIGHT 0", "d"),
        ("BRPOPLPUSH l to 0", "e"),
        ("LRANGE to 0 -1", "e d"),
        ("ZADD z 1 a 2 b 3 c 4 d", "4"),
        ("BZPOPMIN z 0", "z a 1"),
        ("BZPOPMAX none z 0", "z d 4"),
        ("BZMPOP 0 1 z MIN COUNT 5", "z b 2 c 3"),
        ("SET s 1", "OK"),
        ("XADD x 5-1 a b", "5-1"),
        ("XREAD BLOCK 0 STREAMS x 0", "x 5-1 a b"),
    ] {
        assert_eq!(client.text(command), expected, "{command}");
    }
    for command in [
        "BLPOP s l 0",
        "BZPOPMIN s 0",
        "BLMOVE s l LEFT LEFT 0",
        "BLMPOP 0 1 s LEFT",
    ] {
        assert!(client.text(command).starts_with("WRONGTYPE "), "{command}");
    }
    for (command, expected) in [
        ("BLPOP l x", "ERR timeout is not a float or out of range"),
        ("BLPOP l -1", "ERR timeout is negative"),
        ("BLMPOP x 0 l LEFT", "ERR numkeys should be greater than 0"),
        (
            "XREAD BLOCK x STREAMS x 0",
            "ERR timeout is not an integer or out of range",
        ),
        ("XREAD BLOCK -1 STREAMS x 0", "ERR timeout is negative"),
    ] {
        assert_eq!(client.text(command), expected, "{command}");
    }
}

#[test]
fn a_timeout_answers_null() {
    let node = node();
    let mut client = node.connect();
    for command in [
        "BLPOP l 0.05",
        "BLMPOP 0.05 1 l LEFT",
        "BLMOVE l m LEFT LEFT 0.05",
        "BZPOPMIN z 0.05",
        "XREAD BLOCK 50 STREAMS x $",
    ] {
        let begun = Instant::now();
        assert_eq!(client.text(command), "(nil)", "{command}");
        assert!(begun.elapsed() >= Duration::from_millis(49), "{command}");
    }
    assert_eq!(client.text("DBSIZE"), "0");
}

#[test]
fn blocked_clients_are_served_in_arrival_order() {
    let node = node();
    let mut client = node.connect();
    let waiting = [(); 3].map(|()| wait(&node, "BLPOP other l 0"));
    assert_eq!(client.text("RPUSH l a"), "1");
    assert_eq!(client.text("RPUSH l b c"), "2");
    let served = waiting.map(|waiting| waiting.join().expect("no panic"));
    assert_eq!(served, ["l a", "l b", "l c"]);
    assert_eq!(client.text("EXISTS l"), "0");
}

#[test]
fn a_client_that_needs_several_elements_keeps_its_place_and_blocks_nobody() {
    let node = node();
    let mut client = node.connect();
    let three = wait(&node, "BLMOVEM l to LEFT RIGHT 0 EXACTLY 3 BULK");
    let one = wait(&node, "BLPOP l 0");
    assert_eq!(client.text("RPUSH l a b"), "2");
    assert_eq!(one.join().expect("no panic"), "l a");
    assert_eq!(client.text("LINSERT l AFTER b c"), "2");
    assert_eq!(client.text("EXISTS to"), "0");
    assert_eq!(client.text("RPUSHX l d"), "3");
    assert_eq!(three.join().expect("no panic"), "b c d");

    let waiting = [
        "BLMOVEM l next LEFT RIGHT 0 EXACTLY 2 BULK",
        "BLPOP l 0",
        "BLMOVEM l to LEFT RIGHT 0 COUNT 9 BULK",
        "BLMOVEM next to RIGHT RIGHT 0 EXACTLY 2 OBO",
    ]
    .map(|command| wait(&node, command));
    assert_eq!(client.text("RPUSH l 1 2 3 4 5"), "5");
    let served = waiting.map(|waiting| waiting.join().expect("no panic"));
    assert_eq!(served, ["1 2", "l 3", "4 5", "2 1"]);
}

#[test]
fn a_blocked_stream_read_keeps_its_cap() {
    let node = node();
    let mut client = node.connect();
    assert_eq!(client.text("XGROUP CREATE x g $ MKSTREAM"), "OK");
    let waiting = [
        "XREAD MAXCOUNT 1 BLOCK 0 STREAMS none x $ $",
        "XREADGROUP GROUP g ann MAXSIZE 1 BLOCK 0 STREAMS x >",
    ]
    .map(|command| wait(&node, command));
    client
        .text("EVAL redis.call('xadd','x','1-1','f','v');redis.call('xadd','x','2-1','f','v') 1 x");
    for waiting in waiting {
        assert_eq!(waiting.join().expect("no panic"), "x 1-1 f v");
    }
}

#[test]
fn any_command_that_adds_elements_unblocks_a_client() {
    let node = node();
    let mut client = node.connect();
    for (waits, brings, expected) in [
        ("BLPOP l 0", "RPUSH l a", "l a"),
        ("BLMOVE l to LEFT LEFT 0", "LPUSH l a", "a"),
        ("BLPOP to 0", "PING", "to a"),
        ("BRPOP l 0", "EVAL redis.call('rpush','l','a','b') 0", "l b"),
        ("BLPOP m 0", "RENAME l m", "m a"),
        ("BLPOP m 0", "RPUSHX m a", ""),
        ("BLPOP m 0", "SORT source ALPHA STORE m", "m s"),
        ("BZPOPMAX z 0", "ZADD z 1 a 2 b", "z b 2"),
        ("BZPOPMIN y 0", "ZUNIONSTORE y 1 z", "y a 1"),
        ("XREAD BLOCK 0 STREAMS x $", "XADD x 5-1 a b", "x 5-1 a b"),
        ("XREAD BLOCK 0 STREAMS x $", "XADD x 6-1 c d", "x 6-1 c d"),
    ] {
        if expected.is_empty() {
            assert_eq!(client.text(brings), "0");
            continue;
        }
        if waits.contains(" m 0") {
            client.text("DEL source");
            client.text("RPUSH source s");
        }
        let waiting = (brings != "PING").then(|| wait(&node, waits));
        client.text(brings);
        let served = match waiting {
            Some(waiting) => waiting.join().expect("no panic"),
            None => client.text(waits),
        };
        assert_eq!(served, expected, "{waits}: {brings}");
    }
}

#[test]
fn a_chain_of_blmove_clients_is_served_atomically() {
    let node = node();
    let mut client = node.connect();
    let waiting = [
        "BLMOVE a b LEFT RIGHT 0",
        "BLMOVE b c LEFT RIGHT 0",
        "BLPOP c 0",
    ];
    let waiting = waiting.map(|command| wait(&node, command));
    assert_eq!(client.text("RPUSH a job"), "1");
    // It was atomic.
    assert_eq!(client.text("EXISTS a b c"), "0");
    let served = waiting.map(|waiting| waiting.join().expect("no panic"));
    assert_eq!(served, ["job", "job", "c job"]);
}

#[test]
fn a_consumer_waits_for_entries_and_learns_that_its_group_is_gone() {
    let node = node();
    let mut client = node.connect();
    assert_eq!(client.text("XGROUP CREATE x g $ MKSTREAM"), "OK");
    let read = "XREADGROUP GROUP g one BLOCK 0 STREAMS x >";
    let waiting = wait(&node, read);
    assert_eq!(client.text("XADD x 5-1 a b"), "5-1");
    assert_eq!(waiting.join().expect("no panic"), "x 5-1 a b");
    for ends in ["XGROUP DESTROY x g", "DEL x"] {
        let waiting = wait(&node, read);
        client.text(ends);
        let served = waiting.join().expect("no panic");
        assert!(served.starts_with("NOGROUP "), "{ends}: {served}");
        client.text("XGROUP CREATE x g $ MKSTREAM");
    }
}

#[test]
fn another_type_does_not_end_the_wait() {
    let node = node();
    let mut client = node.connect();
    let waiting = wait(&node, "BLPOP k 0");
    for command in ["SET k 1", "DEL k", "SADD k a", "DEL k", "RPUSH k a"] {
        client.text(command);
    }
    assert_eq!(waiting.join().expect("no panic"), "k a");
}

#[test]
fn nothing_waits_in_transactions_and_scripts() {
    let node = node();
    let mut client = node.connect();
    for command in [
        "MULTI",
        "BLPOP l 0",
        "RPUSH l a",
        "BLPOP l 0",
        "XREAD BLOCK 0 STREAMS x $",
    ] {
        client.text(command);
    }
    assert_eq!(client.text("EXEC"), "(nil) 1 l a (nil)");
    assert_eq!(
        client.text("EVAL return{redis.call('blpop','l',0)} 0"),
        "(nil)"
    );
}

#[test]
fn a_client_that_is_gone_takes_nothing() {
    let node = node();
    let mut client = node.connect();
    let mut gone = node.connect();
    gone.send(b"BLPOP l 0\r\n");
    until("it waits", || (blocked(&mut client) == 1).then_some(()));
    drop(gone);
    until("it is gone", || (blocked(&mut client) == 0).then_some(()));
    assert_eq!(client.text("RPUSH l a"), "1");
    assert_eq!(client.text("LLEN l"), "1");
}

#[test]
fn another_client_can_unblock_a_client() {
    let node = node();
    let mut client = node.connect();
    for (how, expected) in [
        ("", "(nil)"),
        (" TIMEOUT", "(nil)"),
        (" ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        let waiting = wait(&node, "BLPOP l 0");
        let list = client.text("CLIENT LIST");
        let blocked = list
            .lines()
            .find(|line| line.contains("flags=b"))
            .expect("one waits");
        let id = blocked.split([' ', '=']).nth(1).expect("an id");
        assert_eq!(client.text(&format!("CLIENT UNBLOCK {id}{how}")), "1");
        assert_eq!(waiting.join().expect("no panic"), expected);
        assert_eq!(client.text(&format!("CLIENT UNBLOCK {id}")), "0");
    }
    let own = client.text("CLIENT ID");
    assert_eq!(client.text(&format!("CLIENT UNBLOCK {own}")), "0");
}

#[test]
fn a_blocking_command_delays_the_rest_of_its_pipeline() {
    let node = node();
    let (mut client, mut other) = (node.connect(), node.connect());
    client.send(b"SET k 1\r\nBLPOP l 0\r\nGET k\r\nRPUSH l b\r\nBLPOP l 0\r\n");
    assert_eq!(show(&client.next().expect("a reply")), "OK");
    assert_eq!(other.text("SET k 2"), "OK");
    assert_eq!(other.text("RPUSH l a"), "1");
    for expected in ["l a", "2", "1", "l b"] {
        assert_eq!(show(&client.next().expect("a reply")), expected);
    }
}

/// Sends commands at once, and answers their replies.
fn pipeline(client: &mut Client, commands: &str) -> String {
    let commands: Vec<&str> = commands.split("; ").collect();
    let mut bytes = BytesMut::new();
    for command in &commands {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut bytes);
    }
    client.send(&bytes);
    let replies = commands.iter().map(|_| client.next().expect("a reply"));
    let replies: Vec<String> = replies.map(|reply| show(&reply)).collect();
    replies.join("; ")
}

#[test]
fn waiters_are_served_before_the_next_command_of_a_pipeline() {
    let node = node();
    let mut client = node.connect();
    for (waits, commands, replies, served) in [
        ("BLPOP l 0", "RPUSH l a b; DEL l", "2; 0", ["l a", "l b"]),
        (
            "BLPOP l 0",
            "LPUSH l a; LPUSH l b; LPOP l",
            "1; 1; (nil)",
            ["l a", "l b"],
        ),
        (
            "BLPOP l 0",
            "RPUSHX l x; RPUSH m a b; RENAME m l; LLEN l",
            "0; 2; OK; 0",
            ["l a", "l b"],
        ),
        (
            "BLPOP l 0",
            "EVAL redis.call('rpush',KEYS[1],'a','b') 1 l; DEL l",
            "(nil); 0",
            ["l a", "l b"],
        ),
        (
            "BLPOP l 0",
            "MULTI; RPUSH l x a b; LPOP l; EXEC; MULTI; DEL l; EXEC",
            "OK; QUEUED; QUEUED; 3 x; OK; QUEUED; 0",
            ["l a", "l b"],
        ),
        (
            "BLMOVE l m LEFT RIGHT 0",
            "RPUSH l a b; LPOP m 2",
            "2; a b",
            ["a", "b"],
        ),
        (
            "BZPOPMIN z 0",
            "ZADD z NX CH 1 a 2 b; ZPOPMIN z",
            "2; ",
            ["z a 1", "z b 2"],
        ),
        (
            "XREAD BLOCK 0 STREAMS x 0",
            "XADD x 5-1 a b; DEL x",
            "5-1; 1",
            ["x 5-1 a b", "x 5-1 a b"],
        ),
    ] {
        let waiting = [(); 2].map(|()| wait(&node, waits));
        assert_eq!(pipeline(&mut client, commands), replies, "{commands}");
        let got = waiting.map(|waiting| waiting.join().expect("no panic"));
        assert_eq!(got, served, "{commands}");
    }
}

#[test]
fn a_pusher_is_answered_when_its_waiters_are_served() {
    let node = node();
    let mut client = node.connect();
    for brings in [
        "EVAL redis.call('rpush','l','a','b','c') 0",
        "SELECT 1; RPUSH l a b c; SWAPDB 0 1; SELECT 0",
        "RPUSH m a b c; RENAME m l",
    ] {
        let waiting = [(); 3].map(|()| wait(&node, "BLPOP l 0"));
        pipeline(&mut client, brings);
        assert_eq!(client.text("LLEN l"), "0", "{brings}");
        let served = waiting.map(|waiting| waiting.join().expect("no panic"));
        assert_eq!(served, ["l a", "l b", "l c"], "{brings}");
    }
}

#[test]
fn removing_a_stream_or_its_group_unblocks_the_client() {
    let node = node();
    let mut client = node.connect();
    for (ends, error) in [
        ("PEXPIRE x 50", "NOGROUP "),
        ("EVAL redis.call('xgroup','destroy','x','g') 0", "NOGROUP "),
        ("MULTI; XGROUP DESTROY x g; EXEC", "NOGROUP "),
        ("DEL x; XGROUP CREATE x g $ MKSTREAM", "NOGROUP "),
        ("RENAME x y", "NOGROUP "),
        ("MOVE x 1", "NOGROUP "),
        ("SWAPDB 0 1", "NOGROUP "),
        ("FLUSHDB", "NOGROUP "),
        ("SET x 1", "WRONGTYPE "),
    ] {
        pipeline(&mut client, "FLUSHALL; XGROUP CREATE x g $ MKSTREAM");
        let waiting = [(); 3].map(|()| wait(&node, "XREADGROUP GROUP g c BLOCK 0 STREAMS x >"));
        pipeline(&mut client, ends);
        for waiting in waiting {
            let served = waiting.join().expect("no panic");
            assert!(served.starts_with(error), "{ends}: {served}");
        }
    }
}

#[test]
fn an_element_that_one_client_skips_goes_to_the_next() {
    let node = node();
    let mut client = node.connect();
    let waiting = ["BLPOP z a 0", "BLPOP a 0"].map(|command| wait(&node, command));
    client.text("EVAL redis.call('rpush','a','1')redis.call('rpush','z','2') 0");
    let served = waiting.map(|waiting| waiting.join().expect("no panic"));
    assert_eq!(served, ["z 2", "a 1"]);
}

#[test]
fn a_disconnect_is_noticed_despite_more_input_than_the_socket_holds() {
    let node = node();
    let (mut client, mut gone) = (node.connect(), node.connect());
    let value = "v".repeat(1 << 20);
    let mut commands = BytesMut::from("BLPOP l 0\r\n");
    for _ in 0..16 {
        encode_command(&["SET", "k", &value], &mut commands);
    }
    let sends = thread::spawn(move || {
        gone.send(&commands);
        gone
    });
    until("all is sent", || sends.is_finished().then_some(()));
    until("it waits", || (blocked(&mut client) == 1).then_some(()));
    drop(sends.join());
    until("it is gone", || (blocked(&mut client) == 0).then_some(()));
    assert_eq!(
        pipeline(&mut client, "RPUSH l a; LLEN l; EXISTS k"),
        "1; 1; 0"
    );
}

#[test]
fn a_blocked_client_that_sends_too_much_is_closed() {
    let node = node();
    let (mut client, mut greedy) = (node.connect(), node.connect());
    assert_eq!(
        client.text("CONFIG SET client-query-buffer-limit 1mb"),
        "OK"
    );
    greedy.send(b"BLPOP l 0\r\n");
    until("it waits", || (blocked(&mut client) == 1).then_some(()));
    greedy.send("PING\r\n".repeat(200_000).as_bytes());
    assert_eq!(greedy.next(), None);
    until("it is gone", || (blocked(&mut client) == 0).then_some(()));
}
