//! COMMANDLOG.

use resp::Frame;

use super::node::{Client, Node, show};

/// The amount and the command of each entry, the oldest first.
fn entries(client: &mut Client, log: &str) -> Vec<String> {
    let reply = client.call(&format!("COMMANDLOG GET -1 {log}"));
    let entry = |entry: &Frame| {
        let [_, _, amount, command, _, _] = entry.as_slice().expect("an entry") else {
            panic!("{entry:?} does not have six fields");
        };
        format!("{} {}", show(amount), show(command))
    };
    let entries = reply.as_slice().expect("a list").iter();
    entries.rev().map(entry).collect()
}

#[test]
fn large_requests_and_replies_are_logged_however_they_run() {
    let node = Node::start(&[
        "--commandlog-request-larger-than",
        "126",
        "--commandlog-reply-larger-than",
        "106",
    ]);
    let mut client = node.connect();
    let (small, large) = ("s".repeat(98), "l".repeat(100));
    client.send(
        format!("SET a {small}\r\nSET b {large}\r\nGET a\r\nGET b\r\nPING {large}{large}\r\n")
            .as_bytes(),
    );
    (0..5).for_each(|_| drop(client.next()));
    for command in [
        "MULTI",
        &format!("RPUSH q {large}"),
        "GET b",
        "EXEC",
        "BLPOP q 0",
    ] {
        client.call(command);
    }
    let ping = format!("PING {large}{}... (72 more bytes)", &large[..28]);
    let replies = entries(&mut client, "LARGE-REPLY");
    assert_eq!(
        replies,
        [
            "108 GET b",
            &format!("208 {ping}"),
            "108 GET b",
            "119 BLPOP q 0"
        ]
    );
    let requests = [
        format!("128 SET b {large}"),
        format!("222 {ping}"),
        format!("130 RPUSH q {large}"),
    ];
    assert_eq!(entries(&mut client, "large-request"), requests);

    assert_eq!(
        client.text("CONFIG SET commandlog-large-request-max-len 1"),
        "OK"
    );
    assert_eq!(entries(&mut client, "large-request"), requests[2..]);
    assert_eq!(client.text("COMMANDLOG RESET large-request"), "OK");
    client.call("CONFIG SET commandlog-request-larger-than -1");
    client.call(&format!("SET b {large}"));
    assert_eq!(client.text("COMMANDLOG LEN large-request"), "0");
    assert_ne!(client.text("COMMANDLOG LEN large-reply"), "0");
}

#[test]
fn the_slow_log_has_two_names() {
    let node = Node::start(&["--commandlog-execution-slower-than", "0"]);
    let mut client = node.connect();
    client.call("ECHO logged");
    client.call("CONFIG SET slowlog-log-slower-than -1");
    let slow = client.text("SLOWLOG GET");
    assert!(slow.contains("ECHO logged"), "{slow}");
    assert_eq!(client.text("COMMANDLOG GET 10 slow"), slow);
    assert_eq!(client.text("COMMANDLOG RESET slow"), "OK");
    assert_eq!(client.text("SLOWLOG LEN"), "0");
    assert!(
        client
            .text("COMMANDLOG LEN fast")
            .starts_with("ERR type should be one of")
    );
    assert!(
        client
            .text("COMMANDLOG GET -2 slow")
            .starts_with("ERR count should be")
    );
}
