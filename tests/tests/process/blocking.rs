//! Clients that wait for keys through all nodes of a cluster.

use std::collections::BTreeSet;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tests::process::{Client, Cluster, until};

/// How many clients of all nodes wait at the leader.
fn waiting(cluster: &Cluster) -> usize {
    let mut leader = cluster.nodes[cluster.leader(None)].client();
    let number = leader.info("raft", "raft_waiting_clients");
    number.parse().expect("a number")
}

/// A client of a node that waits, and what it gets.
fn wait(cluster: &Cluster, node: usize, command: &'static [&str]) -> JoinHandle<Vec<String>> {
    let before = waiting(cluster);
    let mut client = cluster.nodes[node].client();
    let waits = thread::spawn(move || client.lines(command));
    until("it waits", || (waiting(cluster) > before).then_some(()));
    waits
}

#[test]
fn blocked_clients_of_all_nodes_are_served_in_arrival_order() {
    let cluster = Cluster::start(&[]);
    let mut clients: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for pusher in &mut clients {
        let waiting: Vec<_> = (0..6)
            .map(|nth| wait(&cluster, nth % 3, &["BLPOP", "none", "l", "0"]))
            .collect();
        for element in ["a", "b", "c"] {
            assert_eq!(pusher.text(&["RPUSH", "l", element]), "1");
        }
        assert_eq!(pusher.text(&["RPUSH", "l", "d", "e", "f"]), "3");
        for (waiting, element) in waiting.into_iter().zip(["a", "b", "c", "d", "e", "f"]) {
            assert_eq!(waiting.join().expect("no panic"), ["l", element]);
        }
        assert_eq!(pusher.text(&["EXISTS", "l"]), "0");
    }
}

#[test]
fn a_blocking_command_gets_wrongtype_through_any_node() {
    let cluster = Cluster::start(&[]);
    assert_eq!(cluster.nodes[0].client().text(&["SET", "s", "1"]), "OK");
    for node in &cluster.nodes {
        let refused = node.client().text(&["BLPOP", "s", "l", "0"]);
        assert!(refused.starts_with("WRONGTYPE "), "{refused}");
    }
}

#[test]
fn timeouts_are_kept_through_any_node() {
    let cluster = Cluster::start(&[]);
    // It is first in the queue, and its timeout is longer than a test. The later, shorter timeouts must not wait for it.
    let patient = wait(&cluster, 0, &["BRPOP", "l", "100000"]);
    for node in &cluster.nodes {
        let begun = Instant::now();
        assert_eq!(node.client().text(&["BRPOP", "l", "0.2"]), "(nil)");
        let took = begun.elapsed();
        assert!(took >= Duration::from_millis(199), "{took:?}");
    }
    assert_eq!(cluster.nodes[0].client().text(&["RPUSH", "l", "a"]), "1");
    assert_eq!(patient.join().expect("no panic"), ["l", "a"]);
}

#[test]
fn a_disconnected_client_consumes_no_element() {
    let cluster = Cluster::start(&[]);
    for node in &cluster.nodes {
        let mut watcher = node.client();
        let mut gone = node.client();
        gone.send(b"BLPOP l 0\r\n").expect("sent");
        until("it waits", || (waiting(&cluster) == 1).then_some(()));
        drop(gone);
        until("it is gone", || (waiting(&cluster) == 0).then_some(()));
        assert_eq!(watcher.text(&["RPUSH", "l", "a"]), "1");
        assert_eq!(watcher.text(&["LPOP", "l"]), "a");
    }
}

/// Clients go on waiting while one leader after the other is killed; whatever comes then is taken once.
#[test]
fn a_wait_survives_the_loss_of_the_leader() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    let waiting: Vec<_> = (0..4)
        .map(|nth| wait(&cluster, others[nth % 2], &["BLPOP", "l", "0"]))
        .collect();
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    let mut client = cluster.nodes[others[0]].client();
    for element in ["a", "b", "c", "d"] {
        client.text(&["RPUSH", "l", element]);
    }
    let served = waiting.into_iter().map(|waiting| {
        let reply = waiting.join().expect("no panic");
        reply.last().expect("an element").clone()
    });
    let served: BTreeSet<String> = served.collect();
    assert_eq!(served.into_iter().collect::<String>(), "abcd");
    assert_eq!(client.text(&["EXISTS", "l"]), "0");
}
