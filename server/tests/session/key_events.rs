//! Keyspace notifications on one node.

use std::collections::BTreeSet;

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
fn only_enabled_events_are_published() {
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
fn new_and_missed_keys_are_reported_on_request() {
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

/// Runs each command, and compares the messages that it causes: each its channel and its text, with `; ` between them.
fn assert_messages(classes: &str, cases: &[(&str, &str)]) {
    let node = Node::start(&["--notify-keyspace-events", classes]);
    let (mut client, mut subscriber) = (node.connect(), node.connect());
    assert_eq!(subscriber.text("PSUBSCRIBE *"), "psubscribe * 1");
    for (command, expected) in cases {
        client.call(command);
        client.call("PUBLISH end .");
        let messages: Vec<_> = std::iter::repeat_with(|| heard(&mut subscriber))
            .map(|message| {
                message
                    .replace("pmessage * ", "")
                    .replace("__keyevent@0__:", "")
            })
            .take_while(|message| message != "end .")
            .collect();
        assert_eq!(messages.join("; "), *expected, "{command}");
    }
}

/// The events and their order are those of Redis 8.8.
#[test]
fn overwritten_keys_and_changed_types_are_reported_on_request() {
    assert_messages(
        "AEnoc",
        &[
            ("SET k 1", "new k; set k"),
            ("SET k 2 EX 100", "overwritten k; set k; expire k"),
            ("MSETEX 1 k 2 EX 100", "overwritten k; expire k; set k"),
            ("SETNX k 3", ""),
            ("INCR k", "incrby k"),
            ("MSET j 1 j 2", "new j; set j; overwritten j; set j"),
            ("SADD s 1", "new s; sadd s"),
            (
                "SUNIONSTORE k s",
                "overwritten k; type_changed k; sunionstore k",
            ),
            ("SINTERSTORE k s", "overwritten k; sinterstore k"),
            (
                "SORT s STORE k",
                "overwritten k; type_changed k; sortstore k",
            ),
            (
                "RENAME j k",
                "new k; rename_from j; rename_to k; overwritten k; type_changed k",
            ),
            ("COPY k j", "new j; copy_to j"),
            ("COPY k j REPLACE", "new j; copy_to j; overwritten j"),
            (
                "COPY k j DB 1",
                "__keyevent@1__:new j; __keyevent@1__:copy_to j",
            ),
            (
                "COPY k j DB 1 REPLACE",
                "__keyevent@1__:new j; __keyevent@1__:copy_to j; __keyevent@1__:overwritten j",
            ),
            (
                "EVAL return(redis.call('set','s',1)) 0",
                "overwritten s; type_changed s; set s",
            ),
            ("SINTERSTORE k none", "del k"),
        ],
    );
    assert_messages("AE", &[("SADD k 1", "sadd k"), ("SET k 1", "set k")]);
    assert_messages(
        "Ec",
        &[
            ("SADD k 1", ""),
            ("SET k 1", "type_changed k"),
            ("SET k 2", ""),
        ],
    );
}

/// The events and their order are those of Redis 8.8.
#[test]
fn events_of_hashes_name_their_fields() {
    let all = "__subkeyspace@0__:h hset|1:a,2:bb; __subkeyevent@0__:hset 1:h|1:a,2:bb; __subkeyspaceitem@0__:h\na hset; \
               __subkeyspaceitem@0__:h\nbb hset; __subkeyspaceevent@0__:hset|h 1:a,2:bb";
    assert_messages("ASTIV", &[("HSET h a 1 bb 2", all), ("DEL h", "")]);
    assert_messages("Ih", &[("HSET h\ni a 1", "")]);
    assert_messages("STIVg", &[("HSET h a 1", "")]);
    let cases = [
        ("HMSET h a 1 b 2 c 3 d 4", "hset|1:a,1:b,1:c,1:d"),
        ("HSETNX h e 1", "hset|1:e"),
        ("HINCRBY h a 1", "hincrby|1:a"),
        ("HINCRBYFLOAT h a 1", "hincrbyfloat|1:a"),
        ("HDEL h x e e", "hdel|1:e"),
        ("HEXPIRE h 100 FIELDS 3 a x a", "hexpire|1:a,1:a"),
        ("HEXPIRE h 200 NX FIELDS 2 a b", "hexpire|1:b"),
        ("HPERSIST h FIELDS 3 a c x", "hpersist|1:a"),
        ("HEXPIRE h 0 FIELDS 2 a x", "hdel|1:a"),
        ("HGETEX h PERSIST FIELDS 2 b c", "hpersist|1:b"),
        ("HGETEX h PXAT 1 FIELDS 2 b x", "hdel|1:b"),
        ("HGETDEL h FIELDS 3 c x c", "hdel|1:c"),
        (
            "HSETEX h EX 100 FIELDS 1 a 1",
            "hset|1:a; __subkeyspace@0__:h hexpire|1:a",
        ),
    ];
    let cases = cases.map(|(command, text)| (command, format!("__subkeyspace@0__:h {text}")));
    assert_messages(
        "Sh",
        &cases.each_ref().map(|(command, text)| (*command, &**text)),
    );
}

/// Covers a small and a large hash, in which some or all fields expire. A large hash may be only on disk.
#[test]
fn expired_fields_are_named() {
    let node = Node::start(&[
        "--notify-keyspace-events",
        "Ih",
        "--enable-debug-command",
        "local",
    ]);
    let mut client = node.connect();
    for (fields, expiring, is_cold) in [
        (3, 2, false),
        (3, 3, false),
        (600, 2, false),
        (600, 600, false),
        (600, 2, true),
        (600, 600, true),
    ] {
        let key = format!("{fields}-{expiring}-{is_cold}");
        let names: Vec<_> = (0..fields).map(|n| format!("f{n:03}")).collect();
        client.call(&format!("HSET {key} {} v", names.join(" v ")));
        let mut subscriber = node.connect();
        subscriber.call(&format!("PSUBSCRIBE *:{key}\n*"));
        let names = &names[..expiring];
        let expire = format!("HPEXPIRE {key} 300 FIELDS {expiring} {}", names.join(" "));
        client.call(&expire);
        if is_cold {
            assert_eq!(client.text("DEBUG RELOAD"), "OK");
        }
        let messages = std::iter::repeat_with(|| heard(&mut subscriber));
        let named = messages.filter_map(|it| {
            Some(
                it.strip_suffix(" hexpired")?
                    .rsplit_once('\n')?
                    .1
                    .to_owned(),
            )
        });
        let named: BTreeSet<_> = named.take(expiring).collect();
        assert!(named.iter().eq(names), "{key}: {named:?}");
    }
}
