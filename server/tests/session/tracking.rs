//! Client-side caching on one node: a tracking client hears of every change, and of nothing else.

use super::node::{Client, Node, field, show};

/// What a client with RESP3 hears next. A PING behind it shows when there was nothing more.
pub(super) fn heard(client: &mut Client) -> Vec<String> {
    client.send(b"PING\r\n");
    let mut heard = Vec::new();
    loop {
        let next = show(&client.next().expect("the connection stands"));
        if next == "PONG" {
            return heard;
        }
        heard.push(next);
    }
}

pub(super) fn tracking(node: &Node, options: &str) -> Client {
    let mut client = node.connect();
    client.text("HELLO 3");
    let command = format!("CLIENT TRACKING ON {options}");
    assert_eq!(client.text(command.trim_end()), "OK");
    client
}

/// Every way in which a command may run: alone, behind a write of its pipeline, in a transaction, in a script.
#[test]
fn reads_are_tracked_wherever_they_run() {
    let node = Node::start(&[]);
    let mut writer = node.connect();
    let mut client = tracking(&node, "");
    let reads: [&[&str]; 6] = [
        &["GET k"],
        &["SET other 1", "GET k"],
        &["MULTI", "GET k", "EXEC"],
        &["MULTI", "SET other 1", "GET k", "EXEC"],
        &["EVAL \"return redis.call('get', 'k')\" 0"],
        &["EVAL \"redis.call('set', 'other', 1) return redis.call('get', 'k')\" 0"],
    ];
    for pipeline in reads {
        client.send((pipeline.join("\r\n") + "\r\n").as_bytes());
        for _ in pipeline {
            client.next().expect("a reply");
        }
        assert_eq!(heard(&mut client), Vec::<String>::new(), "{pipeline:?}");
        for value in [1, 2] {
            assert_eq!(writer.text(&format!("SET k {value}")), "OK");
        }
        assert_eq!(heard(&mut client), ["invalidate k"], "{pipeline:?}");
    }
}

#[test]
fn every_change_of_a_key_sends_an_invalidation() {
    let node = Node::start(&[]);
    let mut writer = node.connect();
    let mut client = tracking(&node, "");
    for (before, change) in [
        ("SET k 1", "APPEND k x"),
        ("SET k 1", "EXPIRE k 100"),
        ("SET k 1 EX 100", "PERSIST k"),
        ("SET k 1", "RENAME k l"),
        ("SET l 1", "RENAME l k"),
        ("SET k 1", "MOVE k 1"),
        ("SET l 1", "COPY l k"),
        ("SET k 1", "DEL k"),
        ("DEL k", "RPUSH k a b"),
        ("RPUSH k a b", "LPOP k"),
        ("RPUSH l 1 2", "SORT l STORE k"),
        ("DEL k", "HSET k f v"),
        ("HSET k f v g v", "HPEXPIRE k 1 FIELDS 1 f"),
        ("DEL k", "XADD k 1-1 f v"),
        ("DEL k", "EVAL return(redis.call('incr',KEYS[1])) 1 k"),
    ] {
        writer.text("DEL k l");
        writer.text(before);
        client.text("TYPE k");
        let answer = writer.text(change);
        assert!(
            !answer.starts_with("ERR") && answer != "0",
            "{change}: {answer}"
        );
        assert_eq!(heard(&mut client), ["invalidate k"], "{change}");
    }
    for all in ["FLUSHDB", "FLUSHALL ASYNC", "SWAPDB 0 1"] {
        assert_eq!(writer.text(all), "OK");
        assert_eq!(heard(&mut client), ["invalidate (nil)"], "{all}");
    }
}

#[test]
fn a_key_that_expires_is_reported_when_it_is_removed() {
    let node = Node::start(&[]);
    let (mut judge, mut client) = (node.connect(), tracking(&node, ""));
    // Time stands still in a transaction, so the key is read before it expires.
    for command in ["MULTI", "SET k 1 PX 200", "GET k"] {
        client.text(command);
    }
    assert_eq!(client.text("EXEC"), "OK 1");
    let push = client.next().expect("a push");
    assert_eq!(show(&push), "invalidate k");
    assert_eq!(judge.text("DBSIZE"), "0");
}

/// CLIENT CACHING is about the next command or transaction, also in a pipeline.
#[test]
fn tracking_can_be_chosen_per_command() {
    let node = Node::start(&[]);
    let mut writer = node.connect();
    for (options, choice, reported) in [
        ("OPTIN", "YES", ["invalidate b"].as_slice()),
        ("OPTOUT", "NO", &["invalidate a", "invalidate c"]),
    ] {
        let mut client = tracking(&node, options);
        for transaction in [["", ""], ["MULTI\r\n", "EXEC\r\n"]] {
            let [begin, end] = transaction;
            let pipeline =
                format!("GET a\r\nCLIENT CACHING {choice}\r\n{begin}GET b\r\n{end}GET c\r\n");
            client.send(pipeline.as_bytes());
            for _ in 0..4 + transaction.join("").lines().count() {
                client.next().expect("a reply");
            }
            for key in ["a", "b", "c"] {
                writer.text(&format!("SET {key} 1"));
            }
            assert_eq!(heard(&mut client), reported, "{options} {transaction:?}");
        }
    }
}

#[test]
fn client_list_and_info_report_who_tracks() {
    let node = Node::start(&[]);
    let mut other = node.connect();
    let id = other.text("CLIENT ID");
    other.text("SUBSCRIBE __redis__:invalidate");
    let mut client = node.connect();
    assert_eq!(
        client.text(&format!("CLIENT TRACKING ON BCAST PREFIX a REDIRECT {id}")),
        "OK"
    );
    let line = client.text("CLIENT INFO");
    assert_eq!([field(&line, "flags"), field(&line, "redir")], ["tB", &id]);
    let info = client.text("INFO");
    for reported in ["tracking_clients:1\r\n", "tracking_total_prefixes:1\r\n"] {
        assert!(info.contains(reported), "{reported}");
    }
    client.text("SET ab 1");
    let message = show(&other.next().expect("a message"));
    assert_eq!(message, "message __redis__:invalidate ab");
    assert_eq!(client.text("RESET"), "RESET");
    let line = client.text("CLIENT INFO");
    assert_eq!([field(&line, "flags"), field(&line, "redir")], ["N", "-1"]);
}
