//! Nodes of a sharded cluster restart, come and go, and their Regions with them.

use std::fs;
use std::path::Path;
use std::slice::from_ref;
use std::thread;

use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand_chacha::ChaCha8Rng;
use rustix::process::Signal;
use tests::process::{CLUSTER_SECRET, Client, Cluster, Server, until};

use super::clients::pipe;
use super::{say, shard, until_all_say};

const SECRET: [&str; 2] = ["--cluster-secret", CLUSTER_SECRET];

/// Enough for every Region to have some.
const KEYS: usize = 60;

fn sharded_node(dir: &Path) -> Server {
    let node = Server::start(dir, &[SECRET[0], SECRET[1], "--regions-per-node", "3"]);
    shard(from_ref(&node), "ON");
    count(&node, 1);
    node
}

/// Three nodes and three Regions. Without moves, these stay when the members change.
fn sharded_cluster() -> Cluster {
    let cluster = Cluster::start(&["--regions-per-node", "1"]);
    shard(&cluster.nodes, "ON");
    count(&cluster.nodes[0], 1);
    answers(&cluster.nodes[0], "RAFT.SHARD PAUSE", "OK");
    cluster
}

/// Repeats a command until its reply has this part. The node may be starting, or lack a leader.
fn answers(node: &Server, line: &str, part: &str) {
    until(&format!("{line} answers {part}"), || {
        let reply = Client::connect(node.port())
            .ok()?
            .call(&line.split(' ').collect::<Vec<_>>())
            .ok()?;
        reply.as_str()?.contains(part).then_some(())
    });
}

/// Every Region has the writes of the round before, and takes those of this one.
fn count(node: &Server, round: u32) {
    for key in 0..KEYS {
        if round > 1 {
            answers(
                node,
                &format!("GET key:{key}"),
                &format!("round-{}", round - 1),
            );
        }
        answers(node, &format!("SET key:{key} round-{round}"), "OK");
    }
}

/// Waits until the node's own replica of every Region has this round.
fn has(node: &Server, round: u32) {
    let (mut client, value) = (node.client(), format!("round-{round}"));
    say(&mut client, "READONLY");
    for key in 0..KEYS {
        until("the replica has the key", || {
            (client
                .call(&["GET", &format!("key:{key}")])
                .ok()?
                .as_str()?
                == value)
                .then_some(())
        });
    }
}

/// The Regions whose data a node has on its disk.
pub(super) fn folders(node: &Server) -> usize {
    fs::read_dir(node.dir().join("regions")).map_or(0, Iterator::count)
}

/// The threads that each Region has for itself.
fn workers(node: &Server) -> usize {
    let tasks = fs::read_dir(format!(
        "/proc/{}/task",
        node.client().info("server", "process_id")
    ))
    .expect("it runs");
    let names = tasks.filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok());
    names
        .filter(|name| {
            ["apply", "checkpoint", "compact"]
                .iter()
                .any(|kind| name.starts_with(kind))
        })
        .count()
}

#[test]
fn a_node_opens_its_regions_after_a_kill_and_after_a_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = sharded_node(dir.path());
    for (round, signal) in [(2, Signal::KILL), (3, Signal::TERM)] {
        node.signal(signal);
        assert_eq!(node.wait().success(), signal == Signal::TERM);
        node.start_again();
        count(&node, round);
        assert_eq!(folders(&node), 2);
    }
    node.kill();
    fs::remove_dir_all(dir.path().join("regions/2")).expect("it is there");
    let said = node.refuses_to_start_again();
    assert!(said.contains("It holds Region 2"), "{said}");
}

#[test]
fn regions_that_end_leave_nothing_and_do_not_come_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = sharded_node(dir.path());
    let of_three = workers(&node);
    let mut idle = node.client();
    for key in 0..KEYS {
        say(&mut idle, &format!("GET key:{key}"));
        say(&mut idle, &format!("SET other:{key} value"));
    }
    shard(from_ref(&node), "OFF");
    until("the folders are gone", || {
        (!dir.path().join("regions").exists()).then_some(())
    });
    until("the threads are gone", || {
        (workers(&node) * 3 == of_three).then_some(())
    });
    count(&node, 2);
    // The Root's log lists them once more.
    node.kill();
    node.start_again();
    count(&node, 3);
    assert_eq!(folders(&node), 0);
    shard(from_ref(&node), "ON");
    count(&node, 4);
    assert_eq!((folders(&node), workers(&node)), (2, of_three));
}

#[test]
fn a_node_joins_all_regions_and_takes_them_over() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut first = sharded_node(&dir.path().join("first"));
    answers(&first, "RAFT.SHARD PAUSE", "OK");
    answers(&first, "RAFT.NODE REMOVE 1", "writes would stop");
    let mut second = Server::start_joining(&dir.path().join("second"), &first);
    has(&second, 1);
    answers(&first, "INFO raft", "raft_voters:2");
    assert_eq!(say(&mut first.client(), "RAFT.NODE REMOVE 1"), "OK");
    first.kill();
    count(&second, 2);
    answers(&second, "RAFT.SNAPSHOT", "OK");
    second.kill();
    second.start_again();
    count(&second, 3);
}

#[test]
fn a_node_that_still_waits_for_its_snapshot_accepts_keys_of_several_slots() {
    const CASES: [(&[&str], &str); 4] = [
        (&["RPOPLPUSH a b"], "nil"),
        (&["BLPOP a b 0.01"], "nil"),
        (&["MULTI", "SET x 1", "SET y 1", "EXEC"], "[OK OK]"),
        (&["EVAL return(redis.call('incr','c')) 1 a"], "1"),
    ];
    let dir = tempfile::tempdir().expect("a directory");
    let first = sharded_node(&dir.path().join("first"));
    answers(&first, "RAFT.SHARD PAUSE", "OK");
    // The Root's snapshot includes this script, so it takes several seconds.
    let comment = Alphanumeric.sample_string(&mut ChaCha8Rng::seed_from_u64(1), 2 << 20);
    let digest = first
        .client()
        .text(&["SCRIPT", "LOAD", &format!("return 1 --{comment}")]);
    assert_eq!(digest.len(), 40, "{digest}");
    answers(
        &first,
        "CONFIG SET snapshot-max-bytes-per-second 256kb",
        "OK",
    );
    let second = Server::start_joining(&dir.path().join("second"), &first);
    thread::scope(|scope| {
        for (lines, expected) in CASES {
            let mut client = second.client();
            scope.spawn(move || {
                let reply = until("the node has caught up", || {
                    pipe(&mut client, lines)
                        .pop()
                        .filter(|reply| !reply.contains("TRYAGAIN"))
                });
                assert_eq!(reply, expected, "{lines:?}");
            });
        }
    });
}

#[test]
fn the_cluster_finishes_a_removal_whose_node_has_died() {
    let mut cluster = sharded_cluster();
    let (mut sender, mut other) = (cluster.nodes[2].client(), cluster.nodes[0].client());
    sender.send(b"RAFT.NODE REMOVE 3\r\n").expect("it is sent");
    until("the removal has begun", || {
        (say(&mut other, "RAFT.SHARD STATUS").contains("leaving")
            || other.info("raft", "raft_voters") == "2")
            .then_some(())
    });
    cluster.nodes[2].kill();
    answers(&cluster.nodes[0], "INFO raft", "raft_voters:2");
    assert_eq!(say(&mut other, "RAFT.NODE REMOVE 2"), "OK");
    cluster.nodes[1].kill();
    count(&cluster.nodes[0], 2);
}

#[test]
fn a_node_that_has_lost_its_disk_is_replaced_in_all_regions() {
    let mut cluster = sharded_cluster();
    cluster.nodes[2].lose_disk();
    let said = cluster.nodes[2].refuses_to_start_again();
    assert!(said.contains("RAFT.NODE REMOVE 3"), "{said}");
    count(&cluster.nodes[0], 2);
    answers(&cluster.nodes[0], "RAFT.NODE REMOVE 2", "writes would stop");
    assert_eq!(
        say(&mut cluster.nodes[0].client(), "RAFT.NODE REMOVE 3"),
        "OK"
    );
    cluster.nodes[2].start_again();
    answers(&cluster.nodes[2], "INFO raft", "raft_node_id:4");
    has(&cluster.nodes[2], 2);
    answers(&cluster.nodes[2], "INFO raft", "raft_voters:3");
    for (id, at) in [(1, 0), (2, 1)] {
        assert_eq!(
            say(
                &mut cluster.nodes[2].client(),
                &format!("RAFT.NODE REMOVE {id}")
            ),
            "OK"
        );
        cluster.nodes[at].kill();
    }
    count(&cluster.nodes[2], 3);
}

#[test]
fn the_last_node_recovers_all_regions() {
    let mut cluster = sharded_cluster();
    has(&cluster.nodes[0], 1);
    cluster.nodes[1..].iter_mut().for_each(Server::kill);
    let last = &cluster.nodes[0];
    answers(last, "RAFT.RECOVER", "Region 3 is recovered too");
    answers(last, "RAFT.RECOVER LOSE-WRITES", "OK");
    answers(last, "INFO raft", "raft_voters:1");
    count(last, 2);
    answers(last, "RAFT.SHARD RESUME", "OK");
    until_all_say(from_ref(last), "balanced");
    let dir = tempfile::tempdir().expect("a directory");
    has(&Server::start_joining(dir.path(), last), 2);
}
