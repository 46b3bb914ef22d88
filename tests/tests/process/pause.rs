//! CLIENT PAUSE holds for nodes that restart, join or stand still, and so does its end.

use std::io::ErrorKind;
use std::time::Duration;

use tests::process::{Client, Cluster, Server, until};

/// Longer than a test.
const LONG_MS: &str = "1000000";

/// A write that is not held is answered by then, as a rule.
const WRITE_TIME: Duration = Duration::from_millis(500);

fn pause(node: &Server, mode: &str) {
    assert_eq!(
        node.client().text(&["CLIENT", "PAUSE", LONG_MS, mode]),
        "OK"
    );
}

fn unpause(node: &Server) {
    node.wait_for_text(&["CLIENT", "UNPAUSE"], "OK");
}

/// Three nodes that have told each other their versions.
fn cluster(options: &[&str]) -> Cluster {
    let cluster = Cluster::start(options);
    unpause(&cluster.nodes[0]);
    cluster
}

/// A client whose command waits for the end of the pause.
fn waiting(node: &Server, command: &str) -> Client {
    let (mut client, mut judge) = (node.client(), node.client());
    let id = client.text(&["CLIENT", "ID"]);
    client.send_line(command);
    until("it waits", || {
        let line = judge.text(&["CLIENT", "LIST", "ID", &id]);
        line.contains(" flags=b ").then_some(())
    });
    client
}

fn number(client: &mut Client) -> i64 {
    let reply = client.reply().expect("a reply");
    reply.as_integer().unwrap_or_else(|| panic!("{reply:?}"))
}

#[test]
fn a_pause_holds_while_one_node_after_the_other_restarts() {
    let mut cluster = cluster(&[]);
    let leader = cluster.leader(None);
    pause(&cluster.nodes[leader], "WRITE");
    let mut writers = [1, 2, 0].map(|step| {
        let node = &mut cluster.nodes[(leader + step) % 3];
        node.kill_and_restart();
        waiting(node, "INCR n")
    });
    let now = cluster.leader(None);
    assert_eq!(cluster.nodes[now].client().text(&["GET", "n"]), "(nil)");
    unpause(&cluster.nodes[(now + 1) % 3]);
    assert_eq!(writers.iter_mut().map(number).max(), Some(3));
}

#[test]
fn a_pause_holds_when_all_nodes_restart_and_for_one_that_joins() {
    let mut cluster = cluster(&[]);
    pause(&cluster.nodes[0], "WRITE");
    cluster.nodes.iter_mut().for_each(Server::kill);
    cluster.nodes.iter_mut().for_each(Server::start_again);
    cluster.leader(None);
    cluster.nodes[0].wait_until_it_answers();
    let dir = tempfile::tempdir().expect("a directory");
    let joined = cluster.join(dir.path());
    let mut writers = [&cluster.nodes[0], &joined].map(|node| waiting(node, "INCR n"));
    let mut publisher = waiting(&joined, "PUBLISH c m");
    assert_eq!(joined.client().text(&["GET", "n"]), "(nil)");
    unpause(&joined);
    assert_eq!(writers.iter_mut().map(number).max(), Some(2));
    assert_eq!(number(&mut publisher), 0);
}

/// Its writes have arrived before it can know of the pause.
#[test]
fn a_frozen_leader_obeys_a_pause_and_learns_of_its_end() {
    let cluster = cluster(&[]);
    let lost = cluster.leader(None);
    let (node, other) = (&cluster.nodes[lost], &cluster.nodes[(lost + 1) % 3]);
    let (mut plain, mut transaction) = (node.client(), node.client());
    assert_eq!(plain.text(&["PING"]), "PONG");
    assert_eq!(transaction.text(&["MULTI"]), "OK");
    assert_eq!(transaction.text(&["INCR", "n"]), "QUEUED");
    node.pause();
    until("the others have a leader", || {
        let reply = other.client().text(&["CLIENT", "PAUSE", LONG_MS, "WRITE"]);
        (reply == "OK").then_some(())
    });
    plain.send(b"INCR n\r\n").expect("sent");
    transaction.send(b"EXEC\r\n").expect("sent");
    node.go_on();
    let _later = waiting(node, "SET later 1");
    let timeout = plain.stream().read_timeout().expect("it stands");
    let set = |client: &Client, time| client.stream().set_read_timeout(time).expect("it stands");
    set(&plain, Some(WRITE_TIME));
    let silence = plain.reply().expect_err("no reply");
    assert_eq!(silence.kind(), ErrorKind::WouldBlock);
    set(&plain, timeout);
    assert_eq!(node.client().text(&["GET", "n"]), "(nil)");
    node.pause();
    unpause(other);
    node.go_on();
    number(&mut plain);
    let reply = transaction.reply().expect("a reply");
    assert!(reply.as_slice().is_some(), "{reply:?}");
    assert_eq!(other.client().text(&["GET", "n"]), "2");
}

#[test]
fn a_node_that_was_down_at_the_end_of_a_pause_takes_writes() {
    let mut cluster = cluster(&[]);
    let leader = cluster.leader(None);
    let lost = (leader + 1) % 3;
    pause(&cluster.nodes[leader], "WRITE");
    cluster.wait_until_all_have_everything();
    cluster.nodes[lost].kill();
    unpause(&cluster.nodes[leader]);
    cluster.nodes[lost].kill_and_restart();
    cluster.nodes[lost].wait_for_text(&["SET", "k", "1"], "OK");
}

/// From the log after a kill, and from a checkpoint after an orderly stop.
#[test]
fn a_single_node_keeps_its_pause_and_lets_it_be_ended_after_a_restart() {
    let (mut node, _dir) = Server::start_temporary(&[]);
    assert_eq!(node.client().text(&["SET", "k", "7"]), "OK");
    pause(&node, "ALL");
    let error = node.client().text(&["NOSUCH"]);
    assert!(error.starts_with("ERR unknown command"), "it does not wait");
    node.kill_and_restart();
    drop(waiting(&node, "GET k"));
    let _ = node.client().call(&["SHUTDOWN"]);
    node.wait();
    node.kill_and_restart();
    let mut reader = waiting(&node, "STRLEN k");
    unpause(&node);
    assert_eq!(number(&mut reader), 1);
    node.kill_and_restart();
    assert_eq!(node.client().text(&["INCR", "k"]), "8");
}

#[test]
fn a_joining_node_accepts_no_writes_until_the_join_ends() {
    let (node, _dir) = Server::start_temporary(&["--cluster-secret", "only for this test"]);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let there = silent.local_addr().expect("an address");
    let mut joining = node.client();
    let join = format!("RAFT.CLUSTER JOIN {there}\r\n");
    joining.send(join.as_bytes()).expect("sent");
    let _asked = silent.accept().expect("the node asks");
    unpause(&node);
    pause(&node, "WRITE");
    unpause(&node);
    let mut writer = waiting(&node, "SET key value");
    drop(joining);
    assert_eq!(writer.reply().expect("a reply").as_str(), Some("OK"));
}

#[test]
fn a_join_is_refused_while_a_write_is_stalled() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = [
        "--cluster-secret",
        "only for this test",
        "--busy-reply-threshold",
        LONG_MS,
    ];
    let node = Server::start(dir.path(), &options);
    let [mut script, mut writer, mut operator] = [(); 3].map(|()| node.client());
    // The script keeps the write from being executed.
    script
        .send(b"EVAL \"while true do end\" 0\r\n")
        .expect("sent");
    until("the script runs", || {
        operator
            .text(&["FUNCTION", "KILL"])
            .starts_with("BUSY")
            .then_some(())
    });
    let id = writer.text(&["CLIENT", "ID"]);
    writer.send(b"INCR counter\r\n").expect("sent");
    until("the write has begun", || {
        (!operator
            .text(&["CLIENT", "LIST", "ID", &id])
            .contains(" qbuf=0 "))
        .then_some(())
    });
    let itself = format!("127.0.0.1:{}", node.port());
    let reply = operator.text(&["RAFT.CLUSTER", "JOIN", &itself]);
    assert!(reply.contains("writes are still under way"), "{reply}");
    assert_eq!(operator.text(&["SCRIPT", "KILL"]), "OK");
    assert_eq!(number(&mut writer), 1);
    assert_eq!(writer.text(&["INCR", "counter"]), "2");
}
