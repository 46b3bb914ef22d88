//! RAFT.SWITCH loses no write, and leaves the primary neither paused nor read-only when it fails.

use bytes::BytesMut;
use tests::process::{Client, Cluster, Server, until};

use super::primary::Primary;
use super::{becomes, follow, node, say};

/// Sends RAFT.SWITCH, which then waits for a write that got in just before `command`.
fn switch_until(command: &'static str, node: &Server, primary: &Primary, ms: &str) -> Client {
    primary.state().writes_at = Some(command);
    let (mut client, mut request) = (node.client(), BytesMut::new());
    resp::encode_command(&["RAFT.SWITCH", "TIMEOUT", ms], &mut request);
    client.send(&request).expect("a connection");
    primary.wait(command, |it| it.writes_at.is_none());
    client
}

fn reply_of(mut client: Client) -> String {
    let reply = client.reply().expect("a reply");
    reply.as_str().expect("a text").to_owned()
}

fn assert_unchanged(copy: &mut Client, primary: &Primary) {
    assert!(say(copy, "SET own 1").contains("READONLY"));
    let state = primary.state();
    assert_eq!((state.is_paused, state.is_fenced), (false, false));
}

#[test]
fn every_acknowledged_write_arrives_and_later_ones_are_refused() {
    let ((source, _source_dir), (node, _dir)) = (node(), node());
    let copy = &mut node.client();
    assert!(say(copy, "RAFT.SWITCH").contains("not replicating"));
    say(copy, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    becomes(copy, "INFO replication", "master_link_status:up");
    let mut writer = source.client();
    let writing = std::thread::spawn(move || {
        let mut replies = std::iter::repeat_with(|| say(&mut writer, "INCR n"));
        replies.position(|reply| reply.contains("READONLY"))
    });
    until("a write", || say(copy, "GET n").parse::<u64>().ok());
    assert_eq!(say(copy, "RAFT.SWITCH TIMEOUT 60000"), "OK");
    let acknowledged = writing.join().expect("a writer").expect("a refusal");
    assert_eq!(say(copy, "INCR n"), (acknowledged + 1).to_string());

    let old = &mut source.client();
    say(old, &format!("REPLICAOF 127.0.0.1 {}", node.port()));
    becomes(old, "GET n", &(acknowledged + 1).to_string());
}

#[test]
fn the_users_come_along_and_none_is_locked_out_or_overwritten() {
    let ((source, _source_dir), (node, _dir)) = (node(), node());
    let (old, copy) = (&mut source.client(), &mut node.client());
    say(old, "ACL SETUSER app on >own ~app:* +set");
    say(old, "ACL SETUSER both on >theirs ~* +get");
    say(copy, "ACL SETUSER both on >ours ~* +@read");
    say(copy, "ACL SETUSER switcher on nopass +raft.switch");
    say(copy, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    becomes(copy, "INFO replication", "master_link_status:up");
    let check = format!("RAFT.SOURCE CHECK 127.0.0.1 {} SAMPLE 0", source.port());
    assert!(say(copy, &check).contains("verdict: not ready"));

    let app = &mut node.client();
    say(app, "AUTH switcher any");
    assert!(say(app, "RAFT.SWITCH").contains("permission for ACL SETUSER"));
    assert!(say(copy, "RAFT.SWITCH").contains("other passwords here: both."));
    assert_eq!(say(old, "SET app:key 1"), "OK");
    say(copy, "ACL SETUSER both >theirs");
    assert!(!say(copy, &check).contains("verdict: not ready"));
    assert_eq!(say(copy, "RAFT.SWITCH TIMEOUT 60000"), "OK");
    for (command, reply) in [
        ("AUTH app own", "OK"),
        ("SET app:key 2", "OK"),
        ("SET other 2", "NOPERM"),
        ("AUTH both ours", "OK"),
        ("STRLEN app:key", "1"),
    ] {
        assert!(say(app, command).starts_with(reply), "{command}");
    }
}

#[test]
fn users_that_cannot_be_read_must_be_skipped_explicitly() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.state().refuses = vec!["ACL"];
    assert!(say(copy, "RAFT.SWITCH").contains("+acl|list"));
    assert_unchanged(copy, &primary);
    assert_eq!(say(copy, "RAFT.SWITCH TIMEOUT 60000 SKIP-USERS"), "OK");
}

#[test]
fn refusals_say_what_to_do_and_change_nothing() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    say(copy, "CONFIG SET min-replicas-to-write 1");
    assert!(say(copy, "RAFT.SWITCH").contains("min-replicas-to-write"));
    say(copy, "CONFIG SET min-replicas-to-write 0");
    let mut refused = |command: &str, advice: &str| {
        let reply = say(copy, command);
        assert!(reply.contains(advice), "{reply}");
        assert_unchanged(copy, &primary);
    };
    refused("RAFT.SWITCH TIMEOUT 60001", "from 1 to 60000");
    refused("RAFT.SWITCH TIMEOUT", "syntax error");
    primary.state().sentinels = 3;
    refused("RAFT.SWITCH", "SENTINEL REMOVE");
    primary.state().sentinels = 0;
    primary.state().writes_at = Some("INFO");
    refused("RAFT.SWITCH TIMEOUT 50", "a longer TIMEOUT");
    assert_eq!(primary.count("CLIENT"), 0);
    for command in ["CLIENT PAUSE", "REPLICAOF 127.0.0.1 0"] {
        let offset = primary.deliver();
        primary.wait("the copy", |it| it.acknowledged == offset);
        primary.state().writes_at = Some(command);
        refused("RAFT.SWITCH TIMEOUT 50", "a longer TIMEOUT");
        assert_eq!(primary.state().writes_at, None);
    }
    primary.deliver();
    primary.state().takes_writes_as_replica = true;
    refused("RAFT.SWITCH", "replica-read-only yes");
    for command in ["REPLICAOF", "CLIENT"] {
        primary.state().refuses.push(command);
        refused("RAFT.SWITCH", "send RAFT.SWITCH WRITERS-STOPPED");
    }
    assert_eq!(say(copy, "RAFT.SWITCH WRITERS-STOPPED"), "OK");
    assert_eq!(say(copy, "INCR late"), "4");
}

#[test]
fn a_write_that_fails_during_the_pause_ends_the_switch() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    primary.write("SET late text");
    let client = switch_until("CLIENT PAUSE", &node, &primary, "60000");
    primary.deliver();
    assert!(reply_of(client).contains("stopped: INCR of \"late\""));
    assert_unchanged(copy, &primary);
}

#[test]
fn the_pause_is_lifted_when_the_client_leaves() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    follow(copy, &primary);
    let client = switch_until("CLIENT PAUSE", &node, &primary, "60000");
    drop(client);
    primary.wait("the end of the pause", |it| !it.is_paused);
    assert_unchanged(copy, &primary);
}

#[test]
fn a_switch_survives_the_leader_and_excludes_a_second_switch() {
    let primary = Primary::start();
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let copy = &mut cluster.nodes[(leader + 1) % 3].client();
    follow(copy, &primary);
    let asked = &cluster.nodes[(leader + 2) % 3];
    let client = switch_until("CLIENT PAUSE", asked, &primary, "60000");
    assert!(say(copy, "RAFT.SWITCH").contains("another switch"));
    cluster.nodes[leader].kill();
    primary.deliver();
    assert_eq!(reply_of(client), "OK");
    assert_eq!(say(copy, "INCR late"), "2");
    let state = primary.state();
    assert_eq!((state.is_paused, state.is_fenced), (false, true));
}

#[test]
fn the_next_leader_makes_the_primary_writable_when_the_node_dies() {
    let primary = Primary::start();
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let leader = cluster.leader(None);
    let copy = &mut cluster.nodes[(leader + 1) % 3].client();
    follow(copy, &primary);
    let asked = &mut cluster.nodes[leader];
    primary.state().refuses.push("REPLICAOF NO ONE");
    let _client = switch_until("REPLICAOF 127.0.0.1 0", asked, &primary, "500");
    asked.kill();
    becomes(copy, "LATENCY DOCTOR", "RAFT.SWITCH was interrupted");
    primary.state().refuses.clear();
    primary.wait("the end of the fence", |it| !it.is_fenced);
    assert!(say(copy, "SET own 1").contains("READONLY"));
    primary.deliver();
    becomes(copy, "RAFT.SWITCH", "OK");
    assert_eq!(say(copy, "INCR late"), "2");
}
