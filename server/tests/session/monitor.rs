//! MONITOR: what others see of a client's commands.

use super::node::{Client, Node, field};
use crate::common::until;

/// The next line without its time.
fn line(monitor: &mut Client) -> String {
    let line = super::node::show(&monitor.next().expect("a line"));
    let (time, rest) = line.split_once(' ').expect("a time");
    assert!(time.parse::<f64>().expect("seconds") > 1e9, "{line}");
    rest.to_owned()
}

#[test]
fn commands_are_shown_as_redis_shows_them() {
    let node = Node::start(&["--requirepass", "p"]);
    let (mut monitor, mut client) = (node.connect(), node.connect());
    monitor.call("AUTH p");
    assert_eq!(monitor.text("MONITOR"), "OK");
    let from = client.address();
    let mut sees = |db: u8, words: &str| {
        let quoted = words.replace(' ', "\" \"");
        assert_eq!(line(&mut monitor), format!("[{db} {from}] \"{quoted}\""));
    };
    // What is refused is not shown, nor what operators do.
    client.send(b"GET k\r\nAUTH x\r\nHELLO 3 AUTH default p\r\nNOSUCH\r\nGET\r\nCONFIG SET requirepass p\r\n");
    for _ in 0..6 {
        client.next().expect("a reply");
    }
    sees(0, "AUTH (redacted)");
    sees(0, "HELLO 3 AUTH (redacted) (redacted)");
    // Reads, writes and others, in their order.
    client.send(b"GET k\r\nSELECT 2\r\nSET k v\r\nINCR k\r\nGET k\r\nTIME\r\nPING\r\n");
    sees(0, "GET k");
    for words in ["SELECT 2", "SET k v", "INCR k", "GET k", "TIME", "PING"] {
        sees(2, words);
    }
    // Transactions are shown when they are executed.
    client.send(b"MULTI\r\nSET k 1\r\nPING\r\nGET k\r\nEXEC\r\nMULTI\r\nSET k 2\r\nEXEC\r\nMULTI\r\nSET k\r\nEXEC\r\n");
    for words in [
        "MULTI", "SET k 1", "PING", "GET k", "EXEC", "MULTI", "SET k 2", "EXEC", "MULTI", "EXEC",
    ] {
        sees(2, words);
    }
}

#[test]
fn commands_of_scripts_are_shown_after_the_script() {
    let node = Node::start(&[]);
    let (mut monitor, mut client) = (node.connect(), node.connect());
    assert_eq!(monitor.text("MONITOR"), "OK");
    let source = "redis.call('select', 1) return redis.call(ARGV[1], KEYS[1], ARGV[2])";
    for (command, value) in [("set", "v"), ("getrange", "0")] {
        client.call_args(&[
            b"EVAL",
            source.as_bytes(),
            b"1",
            b"k",
            command.as_bytes(),
            value.as_bytes(),
        ]);
        assert!(line(&mut monitor).contains("\"EVAL\""));
        assert_eq!(line(&mut monitor), "[1 lua] \"select\" \"1\"");
        if command == "set" {
            assert_eq!(line(&mut monitor), "[1 lua] \"set\" \"k\" \"v\"");
        }
    }
    client.call_args(&[b"EVAL_RO", b"return redis.call('get', 'k')", b"0"]);
    assert!(line(&mut monitor).contains("\"EVAL_RO\""));
    assert_eq!(line(&mut monitor), "[0 lua] \"get\" \"k\"");
}

#[test]
fn a_monitor_is_limited_to_few_commands() {
    let node = Node::start(&[]);
    let (mut monitor, mut other) = (node.connect(), node.connect());
    let id = monitor.text("CLIENT ID");
    assert_eq!(monitor.text("MONITOR"), "OK");
    let listed = other.text(&format!("CLIENT LIST ID {id}"));
    assert_eq!(field(&listed, "flags"), "O");
    let refusal = "ERR Replica can't interact with the keyspace";
    assert_eq!(monitor.text("GET k"), refusal);
    assert_eq!(monitor.text("SET k v"), refusal);
    // A pause does not concern it.
    assert_eq!(other.text("CLIENT PAUSE 1000000"), "OK");
    assert_eq!(monitor.text("PING"), "PONG");
    assert!(line(&mut monitor).ends_with("\"PING\""));
    assert_eq!(monitor.text("CLIENT UNPAUSE"), "OK");
    assert_eq!(monitor.text("RESET"), "RESET");
    assert_eq!(other.text("PING"), "PONG");
    assert_eq!(monitor.text("GET k"), "(nil)", "and no line");
    assert_eq!(monitor.field("flags"), "N");
    assert_eq!(monitor.text("MONITOR"), "OK");
    monitor.send(b"QUIT\r\n");
    assert_eq!(monitor.rest(), b"+OK\r\n");
}

#[test]
fn a_slow_monitor_is_closed_and_delays_nobody() {
    let node = Node::start(&[]);
    let (mut slow, mut client) = (node.connect(), node.connect());
    client
        .call_args(&[
            b"CONFIG",
            b"SET",
            b"client-output-buffer-limit",
            b"normal 1mb 0 0",
        ])
        .expect("set");
    let id = slow.text("CLIENT ID");
    assert_eq!(slow.text("MONITOR"), "OK");
    let text = vec![b'x'; 100_000];
    until("it is closed", || {
        client.call_args(&[b"ECHO", &text]).expect("echoed");
        client
            .text(&format!("CLIENT LIST ID {id}"))
            .is_empty()
            .then_some(())
    });
    assert!(slow.rest().len() < 64 << 20);
}
