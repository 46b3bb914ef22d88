//! Nodes that start again as something else: the rest of a cluster that lost its majority, and an empty node that joins.

use std::path::Path;

use tests::process::{CLUSTER_SECRET, Client, Load, Server, until};

use super::second_cluster::wait_for_reply;

const SECRET: [&str; 2] = ["--cluster-secret", CLUSTER_SECRET];

fn start(dir: &Path, name: &str) -> Server {
    Server::start(&dir.join(name), &SECRET)
}

fn join(dir: &Path, name: &str, member: &Server) -> Server {
    Server::start_joining(&dir.join(name), member)
}

/// Waits until this node, which may be starting again, serves in a cluster with `voters` voters.
fn wait_for_voters(node: &Server, voters: &str) {
    until("the number of voters", || {
        let mut client = Client::connect(node.port()).ok()?;
        client
            .call(&["PING"])
            .ok()?
            .as_str()
            .filter(|pong| *pong == "PONG")?;
        let reply = client.call(&["INFO", "raft"]).ok()?;
        let text = reply.as_str()?.to_owned();
        (text.contains(&format!("raft_voters:{voters}\r\n"))
            && !text.contains("raft_leader_id:0\r\n"))
        .then_some(())
    });
}

#[test]
fn the_last_of_three_nodes_continues_alone_after_raft_recover() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(dir.path(), "first");
    let mut second = join(dir.path(), "second", &first);
    let mut third = join(dir.path(), "third", &second);
    wait_for_voters(&first, "3");
    let mut client = first.client();
    client.text(&["RAFT.TRANSFER_LEADER", "1"]);
    let text = client.error(&["RAFT.RECOVER"]);
    assert!(text.contains("node 1 leads"), "{text}");
    let load = Load::start(3, &[first.port()], 1);
    load.wait_for(500);
    let verdict = load.stop(1);
    second.kill();
    third.kill();
    client.wait_for_info("raft", "raft_leader_id", "0");

    let outlook = client.text(&["RAFT.RECOVER"]);
    for part in ["1 of 3 voters", "nodes 2, 3", "RAFT.RECOVER LOSE-WRITES"] {
        assert!(outlook.contains(part), "{outlook}");
    }
    let lines = client.lines(&["RAFT.RECOVER", "TEXT"]);
    assert_eq!(lines, outlook.lines().collect::<Vec<_>>());
    let text = client.error(&["RAFT.RECOVER", "yes"]);
    assert!(text.contains("LOSE-WRITES"), "{text}");
    assert_eq!(
        client.info("raft", "raft_voters"),
        "3",
        "nothing has changed"
    );
    assert_eq!(client.text(&["RAFT.RECOVER", "lose-writes"]), "OK");
    wait_for_voters(&first, "1");
    verdict.check(&mut first.client());
    assert_eq!(first.client().text(&["SET", "after", "all"]), "OK");

    // The former majority yields, and remembers that when the recovered node is unreachable.
    for node in [&second, &third] {
        let said = node.refuses_to_start_again();
        assert!(said.contains("node 1 has run RAFT.RECOVER"), "{said}");
    }
    first.pause();
    let said = second.refuses_to_start_again();
    assert!(said.contains("node 1 has run RAFT.RECOVER"), "{said}");
    first.go_on();
    assert_eq!(first.client().text(&["GET", "after"]), "all");
    let fourth = join(dir.path(), "fourth", &first);
    wait_for_voters(&first, "2");
    assert_eq!(fourth.client().info("raft", "raft_node_id"), "4");
    verdict.check(&mut fourth.client());
}

/// The member that meets the old majority has only joined a node that has joined the recovered one, two recoveries later.
#[test]
fn every_member_of_a_recovered_cluster_stops_the_old_majority() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut first = start(dir.path(), "first");
    let mut old = ["old 2", "old 3", "old 4"].map(|name| join(dir.path(), name, &first));
    let mut reused = join(dir.path(), "reused", &first);
    for node in old.iter().chain([&reused]) {
        wait_for_voters(node, "5");
    }
    wait_for_reply(&first, &["SET", "key", "old"], "OK");
    old.iter_mut().for_each(Server::kill);
    reused.lose_disk();
    let recover = |node: &Server| {
        wait_for_reply(node, &["RAFT.RECOVER", "LOSE-WRITES"], "OK");
        wait_for_voters(node, "1");
    };
    recover(&first);
    let mut second = join(dir.path(), "second", &first);
    wait_for_voters(&second, "2");
    first.kill();
    recover(&second);
    wait_for_reply(&second, &["SET", "key", "new"], "OK");
    reused.set_option("--join", &format!("127.0.0.1:{}", second.port()));
    reused.start_again();
    wait_for_voters(&reused, "2");

    // It must know from its own disk.
    second.kill();
    reused.kill_and_restart();
    old.iter_mut().for_each(Server::start_again);
    for node in &mut old {
        assert!(!node.wait().success());
        let said = node.refuses_to_start_again();
        assert!(said.contains("has run RAFT.RECOVER"), "{said}");
    }
    second.start_again();
    wait_for_reply(&reused, &["GET", "key"], "new");
}

#[test]
fn a_running_empty_node_joins_by_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = start(dir.path(), "first");
    first.client().text(&["SET", "key", "value"]);
    let second = start(dir.path(), "second");
    let mut client = second.client();
    let there = format!("127.0.0.1:{}", first.port());
    let text = client.error(&["RAFT.CLUSTER", "JOIN", "nonsense"]);
    assert!(text.contains("host:port"), "{text}");
    client.text(&["SET", "own", "data"]);
    let text = client.error(&["RAFT.CLUSTER", "JOIN", &there]);
    assert!(text.contains("1 keys"), "{text}");
    client.text(&["FLUSHALL"]);
    let pipeline = format!("RAFT.CLUSTER JOIN {there}\r\nSET lost write\r\n");
    client.send(pipeline.as_bytes()).expect("sent");
    assert_eq!(client.reply().expect("a reply").as_str(), Some("OK"));
    let written = client.reply();
    assert!(written.is_err(), "the old data took a write: {written:?}");
    wait_for_voters(&second, "2");
    let mut client = second.client();
    assert_eq!(client.info("raft", "raft_node_id"), "2");
    assert_eq!(client.text(&["GET", "key"]), "value");
    let text = client.error(&["RAFT.CLUSTER", "JOIN", &there]);
    assert!(text.contains("Already cluster member"), "{text}");
}
