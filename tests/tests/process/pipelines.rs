//! Clients that send a whole pipeline before they read a reply.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Authority, Client, Cluster, Server, free_port, until};

use crate::blocking::last_index;

/// Requests of [`echoes`]: with [`VALUE_BYTES`], more than the sockets of both sides hold.
const ECHOES: usize = 640;
const VALUE_BYTES: usize = 100_000;

fn value(number: usize) -> String {
    number.to_string() + &"v".repeat(VALUE_BYTES)
}

fn echoes() -> BytesMut {
    let mut pipeline = BytesMut::new();
    for number in 0..ECHOES {
        encode_command(&["ECHO", &value(number)], &mut pipeline);
    }
    pipeline
}

fn expect_echoes(client: &mut Client) {
    for number in 0..ECHOES {
        let reply = client.reply().expect("a reply");
        assert!(reply.as_str() == Some(&value(number)), "reply {number}");
    }
}

/// A number in a client's line of CLIENT LIST.
fn listed(judge: &mut Client, id: &str, name: &str) -> usize {
    let line = judge.text(&["CLIENT", "LIST", "ID", id]);
    let mut fields = line.split_ascii_whitespace();
    let value = fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.expect("a field").parse().expect("a number")
}

/// For each reply to a pipeline: `ok`, or the first letters of its error.
fn kinds(client: &mut Client, lines: &[&str]) -> Vec<String> {
    let pipeline = lines.join("\r\n") + "\r\n";
    client.send(pipeline.as_bytes()).expect("sent");
    let kind = |reply: Frame| match reply.is_error() {
        true => reply.as_str().unwrap_or_default()[..3].to_owned(),
        false => "ok".to_owned(),
    };
    let replies = lines.iter().map(|_| client.reply().expect("a reply"));
    replies.map(kind).collect()
}

#[test]
fn each_call_of_a_repeated_command_is_checked() {
    let (server, _dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    client.text(&["ACL", "SETUSER", "app", "on", ">pw", "~a*", "+@all"]);
    client.text(&["AUTH", "app", "pw"]);
    for call in ["SET {} v", "GET {}", "DEL {}", "OBJECT ENCODING {}"] {
        let [allowed, forbidden] = ["a", "b"].map(|key| call.replace("{}", key));
        let name = call.split(' ').next().expect("a name");
        let lines = [&allowed, &allowed, &forbidden, &allowed, name, &allowed];
        let replies = kinds(&mut client, &lines);
        assert_eq!(replies, ["ok", "ok", "NOP", "ok", "ERR", "ok"], "{call}");
    }
}

#[test]
fn the_old_name_of_a_renamed_command_does_not_follow_its_new_one() {
    let (server, _dir) = Server::start_temporary(&["--rename-command", "set", "put"]);
    let lines = ["put a 1", "put a 2", "set a 3", "put a 4"];
    let replies = kinds(&mut server.client(), &lines);
    assert_eq!(replies, ["ok", "ok", "ERR", "ok"]);
}

#[test]
fn no_op_pipelines_bypass_the_log_again_after_a_real_write() {
    let (server, _dir) = Server::start_temporary(&["--slowlog-log-slower-than", "0"]);
    let mut client = server.client();
    // The indexes in INFO may lag behind a reply. The slow log has stages for each command that was in an entry.
    let mut is_logged = || {
        kinds(&mut client, &["SADD set member"; 10]);
        let newest = client.call(&["SLOWLOG", "STAGES", "1"]).expect("a reply");
        format!("{newest:?}").contains("append-us")
    };
    assert!(is_logged());
    until("the others are not", || {
        (0..20).all(|_| !is_logged()).then_some(())
    });
}

#[test]
fn a_loaded_script_and_a_missing_key_to_move_need_no_entry() {
    let (server, _dir) =
        Server::start_temporary(&["--slowlog-log-slower-than", "0", "--databases", "4"]);
    let mut client = server.client();
    let mut run = |args: &[&str]| {
        let reply = client.text(args);
        let newest = client.call(&["SLOWLOG", "STAGES", "1"]).expect("a reply");
        (reply, format!("{newest:?}").contains("append-us"))
    };
    let (load, digest) = (
        ["SCRIPT", "LOAD", "return 1"],
        "e0e1f9fabfc9d4800c877a703b823ac0578ff8db",
    );
    // EVAL keeps a script only until it is evicted.
    run(&["EVAL", "return 1", "0"]);
    assert_eq!(run(&load), (digest.to_owned(), true));
    assert_eq!(run(&load), (digest.to_owned(), false));
    run(&["SCRIPT", "FLUSH"]);
    assert_eq!(run(&load), (digest.to_owned(), true));

    assert_eq!(run(&["MOVE", "k", "3"]), ("0".to_owned(), false));
    assert_eq!(run(&["MOVE", "k", "4"]).0, "ERR DB index is out of range");
    assert_eq!(
        run(&["MOVE", "k", "0"]).0,
        "ERR source and destination objects are the same"
    );
    run(&["SET", "k", "v"]);
    assert_eq!(run(&["MOVE", "k", "3"]), ("1".to_owned(), true));
}

/// Sends these lines as one pipeline, and returns the bytes of the replies.
fn raw_replies(server: &Server, lines: &[String]) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).expect("a connection");
    let pipeline = lines.join("\r\n") + "\r\nQUIT\r\n";
    stream.write_all(pipeline.as_bytes()).expect("sent");
    let mut replies = String::new();
    stream
        .read_to_string(&mut replies)
        .expect("the replies and their end");
    replies
        .strip_suffix("+OK\r\n")
        .expect("the reply to QUIT")
        .to_owned()
}

#[test]
fn commands_transactions_and_messages_share_an_entry_and_keep_their_replies() {
    let cluster = Cluster::start(&[]);
    let leader = &cluster.nodes[cluster.leader(None)];
    let mut listener = cluster.nodes[0].client();
    listener.call(&["SUBSCRIBE", "c"]).expect("confirmed");
    let steps = [
        ("RPUSH list a", ":1\r\n"),
        ("PUBLISH c {}", ":1\r\n"),
        ("LRANGE list 0 -1", "*1\r\n$1\r\na\r\n"),
        (
            "MULTI\r\nSET key v\r\nGET key\r\nEXEC",
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$1\r\nv\r\n",
        ),
        (
            "INCR key",
            "-ERR value is not an integer or out of range\r\n",
        ),
        ("DEL list key", ":2\r\n"),
    ];
    // With and without the transaction, and with the transaction first.
    for order in [&[0, 1, 2, 3, 4, 5][..], &[3, 4, 0, 1, 2, 5], &[0, 1, 2]] {
        for node in &cluster.nodes {
            let (mut lines, mut expected) = (Vec::new(), String::new());
            for round in 0..12 {
                lines.extend(
                    order
                        .iter()
                        .map(|it| steps[*it].0.replace("{}", &round.to_string())),
                );
                expected.extend(order.iter().map(|it| steps[*it].1));
                lines.push("UNLINK list other".to_owned());
                expected += if order.contains(&5) {
                    ":0\r\n"
                } else {
                    ":1\r\n"
                };
            }
            let before = last_index(leader);
            assert_eq!(raw_replies(node, &lines), expected);
            let entries = last_index(leader) - before;
            assert!(entries < 8, "{order:?}: {entries} entries");
            for round in 0..12 {
                let message = listener.reply().expect("a message");
                assert_eq!(
                    message.as_slice().and_then(|it| it[2].as_str()),
                    Some(&*round.to_string())
                );
            }
        }
    }
}

#[test]
fn a_message_keeps_its_place_among_keyspace_events_and_the_messages_of_scripts() {
    let (server, _dir) = Server::start_temporary(&[]);
    let script = "EVAL \"redis.call('SET', KEYS[1], 1) redis.call('PUBLISH', 'c', 'b')\" 1 b";
    let transaction = format!("MULTI\r\n{script}\r\nEXEC");
    for (events, last) in [("", script), ("", &transaction), ("E$", "SET b 1")] {
        server
            .client()
            .text(&["CONFIG", "SET", "notify-keyspace-events", events]);
        let mut listener = server.client();
        listener.call(&["PSUBSCRIBE", "*"]).expect("confirmed");
        raw_replies(
            &server,
            &["LPUSH list 1", "PUBLISH c a", last].map(str::to_owned),
        );
        for expected in ["a", "b"] {
            let message = listener.reply().expect("a message");
            assert_eq!(
                message.as_slice().and_then(|it| it[3].as_str()),
                Some(expected),
                "{last}"
            );
        }
    }
}

#[test]
fn waiting_requests_are_counted_and_all_are_answered() {
    let (server, _dir) = Server::start_temporary(&[]);
    let (mut judge, mut client) = (server.client(), server.client());
    let (id, pipeline) = (client.text(&["CLIENT", "ID"]), echoes());
    client.send(&pipeline).expect("the server reads on");
    until("the requests are counted", || {
        (listed(&mut judge, &id, "qbuf") > pipeline.len() / 2).then_some(())
    });
    assert!(listed(&mut judge, &id, "tot-mem") > pipeline.len() / 2);
    assert!(listed(&mut judge, &id, "omem") < 1 << 20);
    expect_echoes(&mut client);
    until("the memory is given back", || {
        (listed(&mut judge, &id, "tot-mem") < 1 << 20).then_some(())
    });
    assert_eq!(client.text(&["PING"]), "PONG");
}

#[test]
fn a_client_that_closes_its_sending_half_gets_all_replies() {
    let (server, _dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    client.send(&echoes()).expect("the server reads on");
    client.stream().shutdown(Shutdown::Write).expect("open");
    expect_echoes(&mut client);
    let end = client.reply().expect_err("the end");
    assert_eq!(end.kind(), std::io::ErrorKind::UnexpectedEof);
}

#[test]
fn the_tls_and_sentinel_ports_also_read_ahead() {
    let dir = tempfile::tempdir().expect("a directory");
    let (authority, port) = (Authority::new(), free_port());
    let mut words = authority.write(&dir.path().join("tls"), "node").options();
    words.extend(["--tls-port".to_owned(), port.to_string()]);
    let options: Vec<&str> = words.iter().map(String::as_str).collect();
    let _server = Server::start(&dir.path().join("data"), &options);
    let config = authority.client_of(&authority);
    let mut client = Client::connect_tls(port, &config).expect("served");
    client.send(&echoes()).expect("the server reads on");
    expect_echoes(&mut client);

    let port = free_port();
    let options = ["--sentinel-port", &port.to_string()];
    let _server = Server::start(&dir.path().join("plain"), &options);
    let mut client = Client::connect(port).expect("served");
    let mut pings = BytesMut::new();
    (0..ECHOES).for_each(|number| encode_command(&["PING", &value(number)], &mut pings));
    client.send(&pings).expect("the server reads on");
    expect_echoes(&mut client);
}

#[test]
fn a_subscriber_may_send_while_messages_wait_for_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let unlimited = ["--client-output-buffer-limit", "pubsub", "0", "0", "0"];
    let server = Server::start(dir.path(), &unlimited);
    let (mut publisher, mut client) = (server.client(), server.client());
    client.call(&["HELLO", "3"]).expect("a reply");
    client.call(&["SUBSCRIBE", "news"]).expect("a reply");
    // A blocked client gets its messages from another writer.
    client.send(b"BLPOP jobs 0\r\n").expect("sent");
    publisher.wait_for_info("clients", "blocked_clients", "1");
    let message = "m".repeat(16 << 20);
    assert_eq!(publisher.text(&["PUBLISH", "news", &message]), "1");
    client.send(&echoes()).expect("the server reads on");
    assert_eq!(publisher.text(&["RPUSH", "jobs", "job"]), "1");
    for last in [&message, "job"] {
        let reply = client.reply().expect("a reply");
        let found = reply.as_slice().and_then(|words| words.last()?.as_str());
        assert!(found == Some(last));
    }
    expect_echoes(&mut client);
}

#[test]
fn a_client_that_never_reads_is_closed_at_each_limit() {
    let limits = [
        ("--client-query-buffer-limit", "2mb", "client-query-buffer"),
        ("--maxmemory-clients", "2mb", "maxmemory-clients"),
    ];
    for (option, limit, reason) in limits {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("log");
        let options = [option, limit, "--logfile", log.to_str().expect("UTF-8")];
        let server = Server::start(&dir.path().join("data"), &options);
        let (mut judge, mut client) = (server.client(), server.client());
        let closed = format!("client {} at ", client.text(&["CLIENT", "ID"]));
        client.send(&echoes()).expect_err("it is closed");
        until("the log says why", || {
            let log = fs::read_to_string(&log).expect("a log");
            let says_why = |line: &str| line.contains(&closed) && line.contains(reason);
            log.lines().any(says_why).then_some(())
        });
        assert_eq!(judge.text(&["CLIENT", "LIST"]).lines().count(), 1);
    }
}
