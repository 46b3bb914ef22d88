//! Data on its way between the Regions of a sharded cluster.

use std::thread;

use tests::process::{Client, Cluster, Load, Server};

use super::clients::{pipe, scan, three_regions};
use super::{say, shard, until_all_say};

fn fill(client: &mut Client, keys: usize) {
    let lines: Vec<_> = (0..keys).map(|key| format!("SET {key} value")).collect();
    assert!(pipe(client, &lines).iter().all(|reply| reply == "OK"));
}

/// Calls `look` again and again while slots move through all Regions, and back into one.
fn while_slots_move(nodes: &[Server], mut look: impl FnMut(&mut Client)) {
    let mut clients: Vec<_> = nodes.iter().map(Server::client).collect();
    thread::scope(|scope| {
        let moves = scope.spawn(|| {
            ["MOVE 0-9000 3", "MOVE 4000-16383 2", "OFF"].map(|order| shard(nodes, order))
        });
        while !moves.is_finished() {
            clients.iter_mut().for_each(&mut look);
        }
    });
}

#[test]
fn writers_notice_nothing_and_a_killed_node_loses_nothing() {
    let mut cluster = Cluster::start(&["--regions-per-node", "2"]);
    let load = Load::start(3, &cluster.ports(), 1);
    load.wait_for(500);
    shard(&cluster.nodes, "ON");
    load.wait_for(500);
    shard(&cluster.nodes, "OFF");
    let verdict = load.stop(1);
    verdict.check_undisturbed();
    for (order, state) in [("ON", "balanced"), ("OFF", "off")] {
        assert_eq!(
            say(
                &mut cluster.nodes[0].client(),
                &format!("RAFT.SHARD {order}")
            ),
            "OK"
        );
        for node in &mut cluster.nodes {
            node.kill_and_restart();
            verdict.check(&mut node.client());
        }
        until_all_say(&cluster.nodes, state);
    }
    verdict.check(&mut cluster.nodes[0].client());
}

#[test]
fn each_key_is_counted_and_listed_once_while_slots_move() {
    const KEYS: usize = 3000;
    let cluster = three_regions(&[]);
    fill(&mut cluster.nodes[0].client(), KEYS);
    while_slots_move(&cluster.nodes, |client| {
        assert_eq!(say(client, "DBSIZE"), KEYS.to_string());
        for keys in [scan(client, 500), client.lines(&["KEYS", "*"])] {
            let mut numbers: Vec<usize> = keys
                .iter()
                .map(|key| key.parse().expect("a number"))
                .collect();
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..KEYS));
        }
    });
}

#[test]
fn a_flush_leaves_no_key_of_a_move() {
    let cluster = three_regions(&[]);
    let mut client = cluster.nodes[1].client();
    for target in [2, 3, 1] {
        fill(&mut client, 10_000);
        assert_eq!(
            pipe(
                &mut client,
                &[
                    &format!("RAFT.SHARD MOVE 0-16383 {target}")[..],
                    "FLUSHALL",
                    "SET kept 1"
                ]
            ),
            ["OK"; 3]
        );
        until_all_say(&cluster.nodes, "balanced");
        assert_eq!(client.lines(&["KEYS", "*"]), ["kept"]);
    }
}
