//! CLIENT PAUSE: commands that wait, and are not lost.

use super::node::{Client, Node, field};
use crate::common::until;

/// Waits until `count` clients are blocked.
fn await_blocked(judge: &mut Client, count: usize) {
    let line = format!("blocked_clients:{count}\r\n");
    until(&line, || {
        judge.text("INFO clients").contains(&line).then_some(())
    });
}

fn next(client: &mut Client) -> String {
    super::node::show(&client.next().expect("a reply"))
}

#[test]
fn writes_wait_and_reads_do_not() {
    let node = Node::start(&[]);
    let (mut judge, mut writer, mut other) = (node.connect(), node.connect(), node.connect());
    assert_eq!(judge.text("SET k old"), "OK");
    let id = writer.text("CLIENT ID");
    assert_eq!(judge.text("CLIENT PAUSE 1000000 WRITE"), "OK");

    // Replies before the write do not wait with it, and what is behind it does.
    writer.send(b"GET k\r\nPING\r\nSET k new\r\nGET k\r\n");
    assert_eq!([next(&mut writer), next(&mut writer)], ["old", "PONG"]);
    await_blocked(&mut judge, 1);
    let line = judge.text(&format!("CLIENT LIST ID {id}"));
    assert_eq!((field(&line, "flags"), field(&line, "cmd")), ("b", "set"));
    assert_eq!(judge.text("GET k"), "old");

    // What is refused is refused at once.
    assert_eq!(
        other.text("SET k"),
        "ERR wrong number of arguments for 'set' command"
    );
    // A second pause does not make the first one shorter or weaker.
    assert_eq!(other.text("CLIENT PAUSE 1 WRITE"), "OK");
    other.send(b"PFCOUNT h\r\n");
    await_blocked(&mut judge, 2);

    assert_eq!(judge.text("CLIENT UNPAUSE"), "OK");
    assert_eq!([next(&mut writer), next(&mut writer)], ["OK", "new"]);
    assert_eq!(next(&mut other), "0");
    await_blocked(&mut judge, 0);
    assert_eq!(judge.text("CLIENT UNPAUSE"), "OK", "as often as you like");
}

#[test]
fn nothing_changes_once_the_pause_is_answered() {
    let node = Node::start(&["--io-threads", "3"]);
    let mut judge = node.connect();
    let commands = [
        "INCR n",
        "MULTI\r\nINCR n\r\nEXEC",
        r#"EVAL "return redis.call('incr', 'n')" 0"#,
    ];
    std::thread::scope(|scope| {
        for command in commands {
            let mut writer = node.connect();
            scope.spawn(move || {
                let request = format!("{command}\r\n");
                while writer.text("EXISTS done") == "0" {
                    writer.send(request.as_bytes());
                    for _ in request.matches("\r\n") {
                        writer.next().expect("a reply");
                    }
                }
            });
        }
        for _ in 0..200 {
            judge.send(b"CLIENT PAUSE 1000000 WRITE\r\nGET n\r\n");
            assert_eq!(next(&mut judge), "OK");
            let before = next(&mut judge);
            await_blocked(&mut judge, commands.len());
            assert_eq!(judge.text("GET n"), before);
            assert_eq!(judge.text("CLIENT UNPAUSE"), "OK");
        }
        assert_eq!(judge.text("SET done 1"), "OK");
    });
}

#[test]
fn everything_waits_until_the_time_is_over() {
    let node = Node::start(&[]);
    let mut clients: Vec<Client> = (0..3).map(|_| node.connect()).collect();
    for client in &mut clients {
        assert_eq!(client.text("PING"), "PONG");
    }
    let started = std::time::Instant::now();
    assert_eq!(clients[0].text("CLIENT PAUSE 300"), "OK");
    clients[0].send(b"CLIENT UNPAUSE\r\n");
    clients[1].send(b"GET k\r\n");
    clients[2].send(b"MULTI\r\n");
    let replies = [0, 1, 2].map(|nth| next(&mut clients[nth]));
    assert_eq!(replies, ["OK", "(nil)", "OK"]);
    assert!(started.elapsed().as_millis() >= 300);
}

#[test]
fn a_transaction_waits_if_it_writes() {
    let node = Node::start(&[]);
    let (mut judge, mut reads, mut writes) = (node.connect(), node.connect(), node.connect());
    judge.call("SET k v");
    for (client, command) in [(&mut reads, "GET k"), (&mut writes, "SET k w")] {
        assert_eq!(client.text("MULTI"), "OK");
        assert_eq!(client.text(command), "QUEUED");
    }
    // Within a transaction the pause begins at its end.
    for words in ["MULTI", "SET a 1", "CLIENT PAUSE 1000000 WRITE", "SET b 1"] {
        judge.call(words);
    }
    assert_eq!(judge.text("EXEC"), "OK OK OK");
    assert_eq!(judge.text("MGET a b"), "1 1");
    assert_eq!(reads.text("EXEC"), "v");
    writes.send(b"EXEC\r\n");
    await_blocked(&mut judge, 1);
    // Whole transactions behind one that only reads.
    reads.send(b"MULTI\r\nGET k\r\nEXEC\r\nMULTI\r\nSET k x\r\nEXEC\r\n");
    assert_eq!([(); 3].map(|()| next(&mut reads)), ["OK", "QUEUED", "v"]);
    await_blocked(&mut judge, 2);
    assert_eq!(judge.text("GET k"), "v");
    judge.call("CLIENT UNPAUSE");
    assert_eq!(next(&mut writes), "OK");
    assert_eq!([(); 3].map(|()| next(&mut reads)), ["OK", "QUEUED", "OK"]);
}

#[test]
fn a_script_waits_unless_it_declares_that_it_does_not_write() {
    let node = Node::start(&[]);
    let (mut judge, mut client) = (node.connect(), node.connect());
    judge.call("CLIENT PAUSE 1000000 WRITE");
    let mut eval = |command: &[u8], source: &[u8]| {
        let reply = client.call_args(&[command, source, b"0"]).expect("a reply");
        super::node::show(&reply)
    };
    assert_eq!(eval(b"EVAL", b"#!lua flags=no-writes\nreturn 'a'"), "a");
    assert_eq!(eval(b"EVAL_RO", b"return 'b'"), "b");
    for source in ["return 1", "#!lua\nreturn 1"] {
        let mut waits = node.connect();
        waits.send(format!("EVAL {source:?} 0\r\n").as_bytes());
        await_blocked(&mut judge, 1);
        // Nobody waits for the reply of a client that has left.
        drop(waits);
        await_blocked(&mut judge, 0);
    }
}

#[test]
fn active_expiry_stops_during_a_pause() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    for words in ["MULTI", "SET k v PX 1", "CLIENT PAUSE 1000000 WRITE"] {
        client.call(words);
    }
    assert_eq!(client.text("EXEC"), "OK OK");
    until("it is invisible", || {
        (client.text("GET k") == "(nil)").then_some(())
    });
    assert_eq!(client.text("DBSIZE"), "1");
    client.call("CLIENT UNPAUSE");
    until("it is removed", || {
        (client.text("DBSIZE") == "0").then_some(())
    });
}

#[test]
fn wrong_arguments_have_redis_errors() {
    let node = Node::start(&[]);
    let mut client = node.connect();
    for (words, error) in [
        (
            "CLIENT PAUSE",
            "ERR wrong number of arguments for 'client|pause' command",
        ),
        (
            "CLIENT PAUSE 1 READ",
            "ERR CLIENT PAUSE mode must be WRITE or ALL",
        ),
        (
            "CLIENT PAUSE x",
            "ERR timeout is not an integer or out of range",
        ),
        ("CLIENT PAUSE -1 WRITE", "ERR timeout is negative"),
        (
            "CLIENT PAUSE 9223372036854775807",
            "ERR timeout is out of range",
        ),
        (
            "CLIENT pause 1 ALL x",
            "ERR unknown subcommand or wrong number of arguments for 'pause'. Try CLIENT HELP.",
        ),
    ] {
        assert_eq!(client.text(words), error);
    }
    assert_eq!(client.text("CLIENT PAUSE 0"), "OK");
    assert_eq!(client.text("PING"), "PONG");
}
