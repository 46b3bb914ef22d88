//! Keyspace notifications on one node.

use super::node::{Client, Node, show};

fn heard(client: &mut Client) -> String {
    show(&client.next().expect("a message"))
}

#[test]
fn subscribers_hear_what_happens_to_keys() {
    let node = Node::start(&["--notify-keyspace-events", "KEA"]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    subscriber.send(b"PSUBSCRIBE __key*__:*\r\n");
    assert_eq!(heard(&mut subscriber), "psubscribe __key*__:* 1");
    for (command, events) in [
        ("SET k 1", &["set"][..]),
        ("INCR k", &["incrby"]),
        ("EXPIRE k 100", &["expire"]),
        ("RENAME k l", &["rename_from", "rename_to"]),
        ("DEL l none", &["del"]),
        ("RPUSH l a b", &["rpush"]),
        ("BLPOP l 0", &["lpop"]),
        ("GET none", &[]),
        ("LPOP l", &["lpop", "del"]),
        ("PSETEX x 30 v", &["set", "expire", "expired"]),
    ] {
        client.text(command);
        for event in events {
            let by_key = heard(&mut subscriber);
            assert!(by_key.contains("__keyspace@0__:"), "{command}: {by_key}");
            assert!(
                by_key.ends_with(&format!(" {event}")),
                "{command}: {by_key}"
            );
            let by_event = heard(&mut subscriber);
            let channel = format!("__keyevent@0__:{event} ");
            assert!(by_event.contains(&channel), "{command}: {by_event}");
        }
    }
}

#[test]
fn only_what_is_asked_for_is_published() {
    let node = Node::start(&[]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    subscriber.send(b"PSUBSCRIBE *\r\n");
    assert_eq!(heard(&mut subscriber), "psubscribe * 1");
    assert_eq!(client.text("SET silent 1"), "OK");
    assert_eq!(client.text("CONFIG SET notify-keyspace-events Eg$"), "OK");
    assert_eq!(
        client.text("CONFIG GET notify-keyspace-events"),
        "notify-keyspace-events g$E"
    );
    assert_eq!(client.text("RPUSH silent:list 1"), "1");
    client.text("SELECT 3");
    assert_eq!(client.text("SET k 1"), "OK");
    assert_eq!(heard(&mut subscriber), "pmessage * __keyevent@3__:set k");
}

#[test]
fn events_and_messages_of_one_client_keep_their_order() {
    let node = Node::start(&["--notify-keyspace-events", "E$"]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    assert_eq!(subscriber.text("PSUBSCRIBE *"), "psubscribe * 1");
    let script = "EVAL \"redis.call('set', ARGV[1], 1) redis.call('publish', 'c', ARGV[2])\" 0";
    let lines = [
        &format!("SET 1 v\r\n{script} 2 3\r\nSET 4 v\r\nPUBLISH c 5"),
        "MULTI\r\nPUBLISH c 6\r\nSET 7 v\r\nPUBLISH c 8\r\nEXEC",
        "MULTI\r\nSET 9 v\r\nPUBLISH c 10\r\nEXEC\r\n",
    ];
    client.send(lines.join("\r\n").as_bytes());
    for number in 1..=10 {
        let message = heard(&mut subscriber);
        assert!(message.ends_with(&format!(" {number}")), "{message}");
    }
}

/// `A` does not include them.
#[test]
fn new_and_missed_keys_are_told_of_on_request() {
    let node = Node::start(&["--notify-keyspace-events", "Enm"]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    subscriber.send(b"PSUBSCRIBE *\r\n");
    assert_eq!(heard(&mut subscriber), "psubscribe * 1");
    for (command, event) in [
        ("GET k", "keymiss k"),
        ("SET k 1", "new k"),
        ("SET k 2", ""),
        ("GET k", ""),
        ("RPUSH l 1", "new l"),
        ("RPUSH l 2", ""),
        ("RENAME l m", "new m"),
        ("COPY m l", "new l"),
        ("EVAL return(redis.call('exists','n')) 0", "keymiss n"),
        ("DEL none", ""),
    ] {
        client.text(command);
        if !event.is_empty() {
            let message = format!("pmessage * __keyevent@0__:{event}");
            assert_eq!(heard(&mut subscriber), message, "{command}");
        }
    }
    // Behind a write of its transaction, a read is executed with it.
    client.send(b"MULTI\r\nSET k 3\r\nGET none\r\nEXEC\r\n");
    assert_eq!(
        heard(&mut subscriber),
        "pmessage * __keyevent@0__:keymiss none"
    );
}
