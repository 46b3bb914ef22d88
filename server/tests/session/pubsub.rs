//! Pub/Sub on one node: what subscribers hear, and in which order.

use std::sync::mpsc;

use resp::Frame;

use super::node::{Client, Node, field, show};
use crate::common::until;

/// The next message or reply, as words.
fn heard(client: &mut Client) -> String {
    show(&client.next().expect("the connection stands"))
}

/// Sends a line, and waits for nothing.
fn say(client: &mut Client, line: &str) {
    client.send(format!("{line}\r\n").as_bytes());
}

#[test]
fn messages_reach_channels_patterns_and_shard_channels() {
    let node = Node::start(&[]);
    let (mut subscriber, mut publisher) = (node.connect(), node.connect());
    say(&mut subscriber, "SUBSCRIBE news sport news");
    for confirmed in ["subscribe news 1", "subscribe sport 2", "subscribe news 2"] {
        assert_eq!(heard(&mut subscriber), confirmed);
    }
    assert_eq!(subscriber.text("PSUBSCRIBE n?ws"), "psubscribe n?ws 3");
    assert_eq!(subscriber.text("SSUBSCRIBE news"), "ssubscribe news 1");
    for (command, receivers) in [
        ("PUBLISH news one", "2"),
        ("SPUBLISH news two", "1"),
        ("PUBLISH sport three", "1"),
        ("PUBLISH nothing four", "0"),
        ("SPUBLISH sport five", "0"),
    ] {
        assert_eq!(publisher.text(command), receivers, "{command}");
    }
    for message in [
        "message news one",
        "pmessage n?ws news one",
        "smessage news two",
        "message sport three",
    ] {
        assert_eq!(heard(&mut subscriber), message);
    }

    for (command, answer) in [
        ("PUBSUB CHANNELS", "news sport"),
        ("PUBSUB CHANNELS s*", "sport"),
        ("PUBSUB SHARDCHANNELS", "news"),
        ("PUBSUB NUMSUB news old", "news 1 old 0"),
        ("PUBSUB NUMSUB", ""),
        ("PUBSUB SHARDNUMSUB news sport", "news 1 sport 0"),
        ("PUBSUB NUMPAT", "1"),
        (
            "PUBSUB CHANNELS a b",
            "ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.",
        ),
        (
            "PUBSUB NUMPAT a",
            "ERR wrong number of arguments for 'pubsub|numpat' command",
        ),
        ("CLIENT LIST TYPE master", ""),
    ] {
        assert_eq!(publisher.text(command), answer, "{command}");
    }
    let line = publisher.text("CLIENT LIST TYPE pubsub");
    let fields = ["flags", "sub", "psub", "ssub"].map(|name| field(&line, name));
    assert_eq!(fields, ["P", "2", "1", "1"]);
    let stats = publisher.text("INFO stats");
    for reported in [
        "pubsub_channels:2\r\n",
        "pubsub_patterns:1\r\n",
        "pubsubshard_channels:1\r\n",
    ] {
        assert!(stats.contains(reported), "{reported}");
    }

    say(&mut subscriber, "UNSUBSCRIBE");
    assert_eq!(heard(&mut subscriber), "unsubscribe news 2");
    assert_eq!(heard(&mut subscriber), "unsubscribe sport 1");
    for (command, confirmed) in [
        ("UNSUBSCRIBE", "unsubscribe (nil) 1"),
        ("UNSUBSCRIBE other", "unsubscribe other 1"),
        ("PUNSUBSCRIBE n?ws", "punsubscribe n?ws 0"),
        ("SUNSUBSCRIBE", "sunsubscribe news 0"),
        ("GET k", "(nil)"),
    ] {
        assert_eq!(subscriber.text(command), confirmed, "{command}");
    }
    assert_eq!(publisher.text("PUBLISH news six"), "0");
    assert_eq!(publisher.text("PUBSUB CHANNELS"), "");
}

#[test]
fn a_resp2_subscriber_is_limited_to_few_commands() {
    let node = Node::start(&[]);
    let (mut subscriber, mut other) = (node.connect(), node.connect());
    subscriber.text("SUBSCRIBE c");
    for name in ["get", "client|list", "publish", "multi", "hello"] {
        let command = match name {
            "get" => "GET k",
            "client|list" => "CLIENT LIST",
            "publish" => "PUBLISH c m",
            name => name,
        };
        assert_eq!(
            subscriber.text(command),
            format!(
                "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
            )
        );
    }
    assert_eq!(subscriber.text("PING"), "pong ");
    assert_eq!(subscriber.text("PING hello"), "pong hello");
    assert_eq!(subscriber.text("RESET"), "RESET");
    assert_eq!(subscriber.text("PING"), "PONG");
    assert_eq!(other.text("PUBLISH c m"), "0");
    subscriber.text("PSUBSCRIBE *");
    assert_eq!(subscriber.text("QUIT"), "OK");
    assert_eq!(subscriber.next(), None);
    until("the subscription ends", || {
        (other.text("PUBSUB NUMPAT") == "0").then_some(())
    });
}

#[test]
fn resp3_messages_interleave_with_replies() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.connect(), node.connect());
    client.call("HELLO 3");
    assert!(matches!(client.call("SUBSCRIBE c"), Frame::Push(_)));
    assert_eq!(client.text("PING"), "PONG");
    assert_eq!(client.text("SET k v"), "OK");
    // What it says to itself comes behind the reply, also when both are in one pipeline.
    say(&mut client, "PUBLISH c one\r\nPUBLISH c two\r\nGET k");
    for words in ["1", "message c one", "1", "message c two", "v"] {
        assert_eq!(heard(&mut client), words);
    }
    // Messages and confirmations come without replies too.
    say(&mut client, "CLIENT REPLY OFF\r\nPSUBSCRIBE c*\r\nGET k");
    assert_eq!(heard(&mut client), "psubscribe c* 2");
    assert_eq!(other.text("PUBLISH c three"), "2");
    assert_eq!(heard(&mut client), "message c three");
    assert_eq!(heard(&mut client), "pmessage c* c three");
}

#[test]
fn a_transaction_publishes_in_command_order() {
    let node = Node::start(&[]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    subscriber.text("SUBSCRIBE c");
    say(
        &mut client,
        "MULTI\r\nSET k 1\r\nPUBLISH c a\r\nINCR k\r\nPUBLISH none b\r\nEXEC",
    );
    for reply in ["OK", "QUEUED", "QUEUED", "QUEUED", "QUEUED", "OK 1 2 0"] {
        assert_eq!(heard(&mut client), reply);
    }
    assert_eq!(heard(&mut subscriber), "message c a");
    // None is published if a watched key has changed.
    say(
        &mut client,
        "WATCH k\r\nSET k 2\r\nMULTI\r\nPUBLISH c lost\r\nEXEC\r\nPUBLISH c kept",
    );
    for reply in ["OK", "OK", "OK", "QUEUED", "(nil)", "1"] {
        assert_eq!(heard(&mut client), reply);
    }
    assert_eq!(heard(&mut subscriber), "message c kept");

    // Messages of its own stand behind EXEC's reply, not within.
    client.call("HELLO 3");
    client.text("SUBSCRIBE c");
    say(
        &mut client,
        "MULTI\r\nPUBLISH c x\r\nUNSUBSCRIBE c\r\nPUBLISH c y\r\nEXEC\r\nPING",
    );
    for reply in ["OK", "QUEUED", "QUEUED", "QUEUED"] {
        assert_eq!(heard(&mut client), reply);
    }
    let exec = client.next().expect("a reply");
    let words: Vec<String> = exec
        .as_slice()
        .expect("an array")
        .iter()
        .map(show)
        .collect();
    assert_eq!(words, ["2", "unsubscribe c 0", "1"]);
    assert_eq!(heard(&mut client), "message c x");
    assert_eq!(heard(&mut client), "PONG");
}

#[test]
fn a_subscriber_that_does_not_read_is_closed_and_delays_nobody() {
    let node = Node::start(&["--client-output-buffer-limit", "pubsub 1mb 0 0"]);
    let (mut deaf, mut subscriber) = (node.connect(), node.connect());
    let mut publisher = node.connect();
    deaf.text("SUBSCRIBE c");
    subscriber.text("SUBSCRIBE c");
    let (numbers, sent) = mpsc::channel();
    let reader = std::thread::spawn(move || {
        for expected in sent {
            let message = subscriber.next().expect("it stays connected");
            let text = message.as_slice().expect("a message")[2].as_bytes();
            let text = text.expect("its text");
            assert!(text.starts_with(format!("{expected} ").as_bytes()));
        }
        subscriber
    });
    let filling = "x".repeat(20_000);
    let mut number = 0;
    until("the one that does not read is closed", || {
        let text = format!("{number} {filling}");
        let reached = publisher.call_args(&[b"PUBLISH", b"c", text.as_bytes()]);
        numbers.send(number).expect("it reads");
        number += 1;
        (reached == Some(Frame::Integer(1))).then_some(())
    });
    drop(numbers);
    let _subscriber = reader.join().expect("all messages came in order");
    deaf.rest();
    assert_eq!(publisher.text("PUBSUB NUMSUB c"), "c 1");
}

#[test]
fn large_and_small_messages_keep_their_order() {
    let node = Node::start(&[]);
    let (mut subscriber, mut publisher) = (node.connect(), node.connect());
    subscriber.text("SUBSCRIBE c");
    let lengths = [1, 100_000, 2, 16_384, 16_000, 3, 1_000_000, 0, 5];
    for length in lengths {
        let text = vec![b'x'; length];
        let reached = publisher.call_args(&[b"PUBLISH", b"c", &text]);
        assert_eq!(reached, Some(Frame::Integer(1)));
    }
    for length in lengths {
        let message = subscriber.next().expect("a message");
        let text = message.as_slice().expect("three parts")[2].as_bytes();
        assert_eq!(text.map(<[u8]>::len), Some(length));
    }
}

#[test]
fn clients_of_redis_cluster_subscribe_to_shard_channels_of_one_slot() {
    let node = Node::start(&["--cluster-enabled", "yes"]);
    let mut client = node.connect();
    assert_eq!(
        client.text("SSUBSCRIBE a b"),
        "CROSSSLOT Keys in request don't hash to the same slot"
    );
    say(&mut client, "SSUBSCRIBE {a}1 {a}2");
    assert_eq!(heard(&mut client), "ssubscribe {a}1 1");
    assert_eq!(heard(&mut client), "ssubscribe {a}2 2");
}

#[test]
fn the_idle_timeout_does_not_apply_to_subscribers() {
    let node = Node::start(&["--timeout", "1"]);
    let mut subscriber = node.connect();
    subscriber.text("SUBSCRIBE c");
    let mut idle = node.connect();
    assert_eq!(idle.text("PING"), "PONG");
    assert_eq!(idle.next(), None, "it has said nothing for a second");
    assert_eq!(node.connect().text("PUBLISH c m"), "1");
    assert_eq!(heard(&mut subscriber), "message c m");
}

#[test]
fn scripts_publish_each_message_once() {
    let node = Node::start(&[]);
    let (mut subscriber, mut client) = (node.connect(), node.connect());
    assert_eq!(subscriber.text("SUBSCRIBE c"), "subscribe c 1");
    assert_eq!(subscriber.text("SSUBSCRIBE c"), "ssubscribe c 1");
    let script = "EVAL return(redis.call('publish',KEYS[1],ARGV[1])) 1 c";
    assert_eq!(client.text(&format!("{script} one")), "0");
    assert_eq!(client.text(&format!("{script} two")), "0");
    client.text("EVAL return(redis.call('spublish','c','three')) 0");
    client.text("PUBLISH c four");
    for heard_next in [
        "message c one",
        "message c two",
        "smessage c three",
        "message c four",
    ] {
        assert_eq!(heard(&mut subscriber), heard_next);
    }
    let refused = client.text("EVAL_RO return(redis.call('publish','c','five')) 0");
    assert!(
        refused.starts_with("ERR Write commands are not allowed"),
        "{refused}"
    );
}

/// A client with RESP3 may wait in a command and listen on the same connection.
#[test]
fn messages_come_while_a_command_waits() {
    let node = Node::start(&[]);
    let (mut subscriber, mut client) = (node.connect(), node.connect());
    subscriber.text("HELLO 3");
    assert_eq!(subscriber.text("SUBSCRIBE c"), "subscribe c 1");
    say(&mut subscriber, "BLPOP l 0");
    until("it waits", || {
        let info = client.text("INFO clients");
        info.contains("blocked_clients:1").then_some(())
    });
    for text in ["one", "two"] {
        assert_eq!(client.text(&format!("PUBLISH c {text}")), "1");
        assert_eq!(heard(&mut subscriber), format!("message c {text}"));
    }
    assert_eq!(client.text("RPUSH l job"), "1");
    assert_eq!(heard(&mut subscriber), "l job");
}

#[test]
fn messages_of_a_transaction_keep_their_place_among_its_scripts() {
    let node = Node::start(&[]);
    let (mut subscriber, mut client) = (node.connect(), node.connect());
    assert_eq!(subscriber.text("SUBSCRIBE c"), "subscribe c 1");
    assert_eq!(subscriber.text("SSUBSCRIBE c"), "ssubscribe c 1");
    let mut run = |commands: &[&str]| {
        client.text("MULTI");
        for command in commands {
            assert_eq!(client.text(command), "QUEUED");
        }
        client.text("EXEC")
    };
    let script = "EVAL return(redis.call('publish','c',2)) 0";
    assert_eq!(run(&["PUBLISH c 1", script, "SPUBLISH c 3"]), "1 0 1");
    // The second time the script is known, and has nothing to write.
    for _ in 0..2 {
        assert_eq!(run(&["PUBLISH c 4", "EVAL return(7) 0"]), "1 7");
    }
    assert_eq!(run(&["PUBLISH c 5"]), "1");
    client.text("WATCH k");
    client.text("SET k 1");
    for command in ["MULTI", "PUBLISH c never", script] {
        client.text(command);
    }
    assert_eq!(client.text("EXEC"), "(nil)");
    assert_eq!(client.text("PUBLISH c 6"), "1");
    for (kind, text) in [
        ("", 1),
        ("", 2),
        ("s", 3),
        ("", 4),
        ("", 4),
        ("", 5),
        ("", 6),
    ] {
        assert_eq!(heard(&mut subscriber), format!("{kind}message c {text}"));
    }
}
