//! A sharded cluster copies a Redis Cluster, and takes over.

use storage::shard::slot_of;
use tests::process::{Client, Cluster, until};

use super::primary::{Primary, rdb_string};
use super::{becomes, begin_copy, follow, say};

const SLOTS: [&str; 2] = ["0-99 8000-16383", "100-7999"];
/// A key of each master.
const KEYS: [&str; 2] = ["a", "b"];
const FENCED: u64 = 1_000_000;

/// Two masters, and a replica of the second. Each master has its key.
pub(super) fn source() -> [Primary; 3] {
    assert_eq!(KEYS.map(|key| slot_of(key.as_bytes()).get()), [15495, 3300]);
    let nodes = [(); 3].map(|()| Primary::start());
    for (node, key) in nodes.iter().zip(KEYS) {
        node.state().records = [vec![0], rdb_string(key), rdb_string("0")].concat();
    }
    lay_out(&nodes, [SLOTS[0], SLOTS[1], ""]);
    nodes
}

/// Tells all nodes the slots of each. One without any is a replica.
fn lay_out(nodes: &[Primary; 3], slots: [&str; 3]) {
    for asked in nodes {
        let line = |(node, slots): (&Primary, &str)| {
            let (port, own) = (
                node.port,
                if node.port == asked.port {
                    "myself,"
                } else {
                    ""
                },
            );
            let role = match slots {
                "" if node.state().has_failed => "slave,fail -".to_owned(),
                "" => format!("slave id{}", nodes[1].port),
                _ => "master -".to_owned(),
            };
            let line = format!("id{port} 127.0.0.1:{port}@1 {own}{role} 0 0 1 connected {slots}");
            format!("{}\n", line.trim_end())
        };
        let lines = nodes.iter().zip(slots).map(line).collect();
        asked.state().cluster_nodes = lines;
    }
}

pub(super) fn sharded(more: &[&str]) -> (Cluster, Client) {
    let usual = [
        "--sharding",
        "yes",
        "--regions-per-node",
        "1",
        "--election-hold-ms",
        "30000",
    ];
    let cluster = Cluster::start(&[&usual, more].concat());
    let mut client = cluster.nodes[2].client();
    becomes(&mut client, "INFO raft", "raft_sharding:balanced");
    (cluster, client)
}

fn library(answer: u32) -> String {
    format!(
        "#!lua name=l\nredis.register_function{{function_name='f', callback=function() return {answer} end, flags={{'no-writes'}}}}"
    )
}

/// Whether each node is paused, and its `min-replicas-to-write`.
fn fences(nodes: &[Primary; 3]) -> [(bool, u64); 3] {
    nodes.each_ref().map(|node| {
        let state = node.state();
        (state.is_paused, state.min_replicas)
    })
}

#[test]
fn all_masters_are_copied_and_all_nodes_are_fenced() {
    for replicas in ["0", "1"] {
        let (source, (cluster, mut client)) = (source(), sharded(&["--shard-replicas", replicas]));
        let copy = &mut client;
        source[1].state().min_replicas = 1;
        source[1].state().libraries = vec![library(1)];
        assert_eq!(say(copy, "MSET old 1 a 1"), "OK");
        follow(copy, &source[2]);
        assert_eq!(copy.lines(&["MGET", "a", "b"]), ["0", "0"]);
        assert_eq!(
            [say(copy, "DBSIZE"), say(copy, "FCALL_RO f 1 b")],
            ["2", "1"]
        );
        for refused in ["SET a 2", "EVAL redis.call('del',KEYS[1]) 1 b"] {
            assert!(say(copy, refused).contains("READONLY"), "{refused}");
        }
        for refused in ["RAFT.SHARD OFF", "RAFT.SHARD MOVE 1 AUTO"] {
            assert!(say(copy, refused).contains("RAFT.SWITCH"), "{refused}");
        }
        let again = say(copy, &format!("REPLICAOF 127.0.0.1 {}", source[0].port));
        assert!(again.contains("Already connected"), "{again}");
        assert!(say(copy, "RAFT.SHARD STATUS").contains("copies the slots 100-7999 of 127.0.0.1"));

        source[0].write("FLUSHALL; SET a 5; FUNCTION FLUSH");
        source[1].write("INCR b");
        source[1].state().libraries = vec![library(2)];
        assert_eq!(say(copy, "RAFT.SWITCH TIMEOUT 60000"), "OK");
        assert_eq!(
            fences(&source),
            [(false, FENCED), (false, FENCED + 1), (false, FENCED)]
        );
        let other = &mut cluster.nodes[0].client();
        assert_eq!([say(other, "INCR a"), say(other, "INCR b")], ["6", "2"]);
        assert_eq!(say(other, "FCALL_RO f 1 a"), "2");
        becomes(copy, "INFO raft", "raft_sharding:balanced");
        assert!(
            say(copy, "RAFT.SHARD STATUS").contains("5461"),
            "each node has its Region again"
        );
        assert_eq!(say(copy, "DBSIZE"), "2");
    }
}

#[test]
fn the_copy_continues_through_failovers_on_both_sides() {
    let (source, (mut cluster, mut client)) = (source(), sharded(&[]));
    let copy = &mut client;
    follow(copy, &source[0]);
    source[1].write("INCR b");
    becomes(copy, "GET b", "1");
    // The old master keeps the link open, and says nothing.
    source[2].write("INCR b; INCR b");
    lay_out(&source, [SLOTS[0], "", SLOTS[1]]);
    becomes(copy, "GET b", "2");
    for node in &mut cluster.nodes[..2] {
        node.kill();
        source[0].write("INCR a");
        source[2].write("INCR b");
        node.restart();
    }
    // A node that does not answer holds the switch up until its cluster takes it for dead.
    source[1].state().refuses.push("");
    becomes(
        copy,
        "RAFT.SWITCH TIMEOUT 60000",
        &source[1].port.to_string(),
    );
    source[1].state().has_failed = true;
    lay_out(&source, [SLOTS[0], "", SLOTS[1]]);
    becomes(copy, "RAFT.SWITCH TIMEOUT 60000", "OK");
    assert_eq!(copy.lines(&["MGET", "a", "b"]), ["2", "4"]);
    assert_eq!(
        source.each_ref().map(|it| it.count("PSYNC ? -1")),
        [1, 1, 0]
    );
}

#[test]
fn a_source_that_moves_slots_stops_the_copy_until_a_new_one() {
    let (source, (_cluster, mut client)) = (source(), sharded(&["--shard-replicas", "1"]));
    let copy = &mut client;
    let moved = ["0-99 8000-16383 [3300-<-x]", "0-3300 8000-16383"];
    follow(copy, &source[0]);
    source[0].write("SET b 1");
    becomes(
        copy,
        "INFO replication",
        "moves slots: this master has sent the key \"b\" of slot 3300",
    );
    assert_eq!(say(copy, "GET b"), "0");

    follow(copy, &source[0]);
    lay_out(&source, [moved[0], SLOTS[1], ""]);
    becomes(copy, "INFO replication", "is migrating or importing a slot");
    for refused in [
        "RAFT.SWITCH",
        &format!("REPLICAOF 127.0.0.1 {}", source[0].port),
    ] {
        assert!(say(copy, refused).contains("moves slots"), "{refused}");
    }

    lay_out(&source, [moved[1], "3301-7999", ""]);
    source[1].state().records.clear();
    source[0].state().records = [vec![0], rdb_string("b"), rdb_string("moved")].concat();
    follow(copy, &source[0]);
    assert_eq!([say(copy, "GET b"), say(copy, "DBSIZE")], ["moved", "1"]);
    assert_eq!(say(copy, "REPLICAOF NO ONE"), "OK");
    assert_eq!(say(copy, "MSET a 1 b 2 {3}c 3"), "OK");
}

#[test]
fn a_switch_that_fails_leaves_all_nodes_as_they_were() {
    let (source, (mut cluster, mut client)) = (source(), sharded(&[]));
    let copy = &mut client;
    source[0].state().libraries = vec![library(1)];
    follow(copy, &source[0]);
    let mut refused = |advice: &str| {
        let reply = say(copy, "RAFT.SWITCH TIMEOUT 60000");
        assert!(
            reply.starts_with("ERR") && reply.contains(advice),
            "{reply}"
        );
        assert_eq!(fences(&source), [(false, 0); 3]);
        assert!(say(copy, "DEL a").contains("READONLY"));
    };
    source[2].state().refuses.push("CONFIG SET");
    refused("WRITERS-STOPPED");
    source[2].state().refuses.clear();
    source[1].state().libraries = vec![library(2)];
    refused("the masters differ in their functions");
    source[1].state().libraries.clear();

    // The node dies while it waits for a last write, and all fences are closed.
    source[0].state().writes_at = Some("CONFIG SET");
    let mut asking = cluster.nodes[0].client();
    asking
        .send(b"RAFT.SWITCH TIMEOUT 3000\r\n")
        .expect("a connection");
    source[2].wait("the last fence", |it| it.min_replicas == FENCED);
    cluster.nodes[0].kill();
    until("the leader lifts the fences", || {
        fences(&source)
            .iter()
            .all(|(_, fence)| *fence == 0)
            .then_some(())
    });
    assert!(say(copy, "DEL a").contains("READONLY"));
}

#[test]
fn a_source_that_lacks_slots_changes_nothing() {
    let (source, (_cluster, mut client)) = (source(), sharded(&[]));
    lay_out(&source, [SLOTS[0], "101-7999", ""]);
    let reply = say(
        &mut client,
        &format!("REPLICAOF 127.0.0.1 {}", source[0].port),
    );
    assert!(reply.contains("have 16383 slots"), "{reply}");
    assert_eq!(say(&mut client, "SET a 1"), "OK");
    lay_out(&source, [SLOTS[0], SLOTS[1], ""]);
    begin_copy(&mut client, &source[0]);
    assert!(say(&mut client, "SET a 1").contains("READONLY"));
}

#[test]
fn stale_own_addresses_and_unresolvable_names_are_skipped() {
    let (source, (_cluster, mut client)) = (source(), sharded(&[]));
    // No resolver is asked about a name with an empty label.
    for node in &source {
        let lines = &mut node.state().cluster_nodes;
        *lines = lines
            .replace(&format!("127.0.0.1:{}@", node.port), "old..address:1@")
            .replace("@1 ", "@1,a..label ");
    }
    // It plays a load balancer that has led to the first master once, and has no data.
    let balancer = Primary::start();
    balancer
        .state()
        .cluster_nodes
        .clone_from(&source[0].state().cluster_nodes);
    follow(&mut client, &balancer);
    source[1].write("INCR b");
    assert_eq!(say(&mut client, "RAFT.SWITCH TIMEOUT 60000"), "OK");
    assert_eq!(client.lines(&["MGET", "a", "b"]), ["0", "1"]);
    assert_eq!(fences(&source), [(false, FENCED); 3]);
}
