//! MULTI, EXEC, DISCARD, WATCH and UNWATCH on one node. The replies are Redis's.

use super::node::{Client, Node, show};

/// Sends each command, and compares its reply.
fn converse(client: &mut Client, conversation: &[(&str, &str)]) {
    for (words, expected) in conversation {
        assert_eq!(client.text(words), *expected, "{words}");
    }
}

#[test]
fn commands_wait_for_exec() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.connect(), node.connect());
    converse(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("SET a x", "QUEUED"),
            ("INCR a", "QUEUED"),
            ("LPUSH l 1 2", "QUEUED"),
            ("PING", "QUEUED"),
            ("GET a", "QUEUED"),
        ],
    );
    assert_eq!(other.text("EXISTS a l"), "0");
    let info = other.text("CLIENT LIST");
    assert!(
        info.contains(" flags=x ") && info.contains(" multi=5 "),
        "{info}"
    );
    let reply = client.call("EXEC");
    let replies = reply.as_slice().expect("an array");
    assert_eq!(
        replies.iter().map(show).collect::<Vec<_>>(),
        [
            "OK",
            "ERR value is not an integer or out of range",
            "2",
            "PONG",
            "x"
        ],
        "an error does not undo the others"
    );
    let stats = client.text("INFO commandstats");
    assert!(stats.contains("cmdstat_incr:calls=1,"), "{stats}");
    assert!(stats.contains("rejected_calls=0,failed_calls=1"), "{stats}");
}

#[test]
fn an_error_while_queueing_aborts_the_transaction() {
    let node = Node::start(&[]);
    let aborted = "EXECABORT Transaction discarded because of previous errors.";
    converse(
        &mut node.connect(),
        &[
            ("EXEC", "ERR EXEC without MULTI"),
            ("DISCARD", "ERR DISCARD without MULTI"),
            ("MULTI", "OK"),
            ("MULTI", "ERR MULTI calls can not be nested"),
            ("WATCH a", "ERR WATCH inside MULTI is not allowed"),
            ("SET a 1", "QUEUED"),
            ("EXEC", "OK"),
            ("MULTI", "OK"),
            ("SET a", "ERR wrong number of arguments for 'set' command"),
            ("SET a 2", "QUEUED"),
            ("EXEC", aborted),
            ("MULTI", "OK"),
            ("NOSUCH", "ERR unknown command 'NOSUCH'"),
            ("EXEC", aborted),
            ("MULTI", "OK"),
            ("SAVE", "ERR Command not allowed inside a transaction"),
            ("EXEC", aborted),
            ("MULTI", "OK"),
            (
                "EXEC now",
                "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
            ),
            ("EXEC", "ERR EXEC without MULTI"),
            ("MULTI", "OK"),
            ("SET a 3", "QUEUED"),
            ("DISCARD", "OK"),
            ("MULTI", "OK"),
            ("SET a 4", "QUEUED"),
            ("RESET", "RESET"),
            ("GET a", "1"),
            ("MULTI", "OK"),
            ("SET a 5", "QUEUED"),
            ("QUIT", "OK"),
        ],
    );
    assert_eq!(node.connect().text("GET a"), "1");
}

#[test]
fn select_applies_to_the_commands_after_it() {
    let node = Node::start(&[]);
    converse(
        &mut node.connect(),
        &[
            ("SET k zero", "OK"),
            ("MULTI", "OK"),
            ("SELECT 3", "QUEUED"),
            ("SET k three", "QUEUED"),
            ("SELECT 99", "QUEUED"),
            ("GET k", "QUEUED"),
            ("SELECT 0", "QUEUED"),
            ("GET k", "QUEUED"),
            ("SELECT 3", "QUEUED"),
            (
                "EXEC",
                "OK OK ERR DB index is out of range three OK zero OK",
            ),
            ("GET k", "three"),
        ],
    );
}

/// What another client does to a watched key, and whether EXEC goes on.
#[test]
fn exec_does_nothing_after_a_change_of_a_watched_key() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.connect(), node.connect());
    let cases: [(&str, &[&str], bool); 19] = [
        ("a key that stays", &[], true),
        ("another key", &["SET other 1"], true),
        ("the same value again", &["SET k 1"], false),
        ("there and back", &["SET k 2", "SET k 1"], false),
        ("deleted", &["DEL k"], false),
        ("deleted and created", &["DEL k", "SET k 1"], false),
        ("an expiry", &["EXPIRE k 100"], false),
        ("renamed", &["RENAME k elsewhere"], false),
        ("overwritten by another", &["RENAME other k"], false),
        ("moved", &["MOVE k 5"], false),
        ("flushed", &["FLUSHDB"], false),
        ("all flushed", &["FLUSHALL ASYNC"], false),
        ("exchanged", &["SWAPDB 0 7"], false),
        (
            "exchanged there and back",
            &["SWAPDB 0 7", "SWAPDB 7 0"],
            false,
        ),
        ("other databases exchanged", &["SWAPDB 8 9"], true),
        ("created", &["SET absent 1"], false),
        (
            "created and deleted",
            &["SET absent 1", "DEL absent"],
            false,
        ),
        ("not there, and deleted", &["DEL absent"], true),
        ("an element", &["SADD s new"], false),
    ];
    for (case, changes, goes_on) in cases {
        converse(
            &mut other,
            &[
                ("FLUSHALL", "OK"),
                ("SET k 1", "OK"),
                ("SET other 1", "OK"),
                ("SADD s a", "1"),
            ],
        );
        assert_eq!(client.text("WATCH k s absent"), "OK");
        for change in changes {
            other.call(change);
        }
        converse(&mut client, &[("MULTI", "OK"), ("SET done 1", "QUEUED")]);
        let expected = if goes_on { "OK" } else { "(nil)" };
        assert_eq!(client.text("EXEC"), expected, "{case}");
        assert_eq!(client.text("EXISTS done"), u8::from(goes_on).to_string());
    }
}

#[test]
fn commands_that_end_a_watch() {
    let node = Node::start(&[]);
    let (mut client, mut other) = (node.connect(), node.connect());
    let ends: [&[&str]; 4] = [
        &["UNWATCH"],
        &["MULTI", "DISCARD"],
        &["MULTI", "EXEC"],
        &["RESET"],
    ];
    for end in ends {
        client.text("WATCH k");
        for words in end {
            client.text(words);
        }
        other.text("INCR k");
        converse(&mut client, &[("MULTI", "OK"), ("GET k", "QUEUED")]);
        assert_ne!(client.text("EXEC"), "(nil)", "{end:?}");
    }
    // One that nobody waits for any more costs nothing, and a new one begins anew.
    converse(
        &mut client,
        &[
            ("WATCH k", "OK"),
            ("INCR k", "5"),
            ("MULTI", "OK"),
            ("EXEC", "(nil)"),
            ("WATCH k", "OK"),
            ("MULTI", "OK"),
            ("EXEC", ""),
        ],
    );
}

#[test]
fn a_watched_key_that_expires_has_changed() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    crate::common::until("the key is watched before it expires", || {
        let steps = [
            ("UNWATCH", "OK"),
            ("SET k 1 PX 200", "OK"),
            ("WATCH k", "OK"),
        ];
        converse(&mut client, &steps);
        (client.text("EXISTS k") == "1").then_some(())
    });
    crate::common::until("the key expires", || {
        (client.text("EXISTS k") == "0").then_some(())
    });
    converse(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("SET done 1", "QUEUED"),
            ("EXEC", "(nil)"),
            // It was gone already, whether it was removed or not.
            ("WATCH k", "OK"),
            ("DEL k", "0"),
            ("MULTI", "OK"),
            ("SET done 1", "QUEUED"),
            ("EXEC", "OK"),
        ],
    );
}

/// Client libraries send all of it at once.
#[test]
fn pipelines_of_transactions() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let mut sent = Vec::new();
    for number in 0..100 {
        let text = format!("MULTI\r\nINCR n\r\nSET k {number}\r\nGET k\r\nEXEC\r\nGET n\r\n");
        sent.extend(text.bytes());
    }
    for chunk in sent.chunks(997) {
        client.send(chunk);
    }
    for number in 0..100 {
        let expected = [
            "OK".to_owned(),
            "QUEUED".to_owned(),
            "QUEUED".to_owned(),
            "QUEUED".to_owned(),
            format!("{} OK {number}", number + 1),
            (number + 1).to_string(),
        ];
        for expected in expected {
            assert_eq!(show(&client.next().expect("a reply")), expected);
        }
    }
}

/// Whole transactions that follow each other share an entry. Nobody can tell.
#[test]
fn transactions_one_after_the_other() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    let kinds = [
        ("INCR n|GET n", "{} {}"),
        (
            "SET text x|INCR text",
            "OK ERR value is not an integer or out of range",
        ),
        (
            "INCR n|NOSUCH",
            "EXECABORT Transaction discarded because of previous errors.",
        ),
        ("PING", "PONG"),
        ("SELECT 1|SET other 1|SELECT 0", "OK OK OK"),
        ("INCR n|GET n", "{} {}"),
    ];
    let (mut sent, mut expected, mut count) = (String::new(), Vec::new(), 0);
    for round in 0..60 {
        let (commands, reply) = kinds[(round * 7 + round / 6) % kinds.len()];
        sent += &format!("MULTI\r\n{}\r\nEXEC\r\n", commands.replace('|', "\r\n"));
        count += usize::from(reply.contains('{'));
        expected.push(reply.replace("{}", &count.to_string()));
    }
    client.send(sent.as_bytes());
    for expected in expected {
        let mut replies = std::iter::from_fn(|| client.next().map(|reply| show(&reply)));
        // A transaction's own reply has more than a word, or is PONG.
        let is_its_own = |reply: &String| {
            reply != "OK" && reply != "QUEUED" && !reply.starts_with("ERR unknown command")
        };
        let reply = replies.find(is_its_own);
        assert_eq!(reply.as_deref(), Some(expected.as_str()));
    }
    assert_eq!(client.text("GET n"), count.to_string());
}

/// As with a request that never ends.
#[test]
fn a_transaction_that_takes_too_much_memory_is_closed() {
    let node = Node::start(&["--client-query-buffer-limit", "1mb"]);
    let mut client = node.connect();
    assert_eq!(client.text("MULTI"), "OK");
    let command = format!("SET k {}", "x".repeat(300 << 10));
    let mut queued = 0;
    while client
        .call_args(&[b"SET", b"k", command.as_bytes()])
        .is_some()
    {
        queued += 1;
        assert!(queued < 8, "it goes on and on");
    }
    assert!(queued > 0);
    assert_eq!(node.connect().text("EXISTS k"), "0");
}
