//! Clients that wait for keys through all nodes of a cluster.

use std::collections::BTreeSet;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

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

/// Waits until the writes after a pop at `node` may share its entry. That needs the newest feature level, and all keys in memory.
pub(crate) fn until_pops_share_an_entry(node: &Server, leader: &Server) {
    let mut client = node.client();
    until("two pops share an entry", || {
        client.text(&["RPUSH", "pair", "a", "b"]);
        let before = last_index(leader);
        replies(&mut client, &["BLPOP pair 1"; 2]);
        (last_index(leader) == before + 1).then_some(())
    });
}

/// The same for all nodes. Returns the place of the leader.
fn until_pops_share_entries(cluster: &Cluster) -> usize {
    let leader = cluster.leader(None);
    for node in &cluster.nodes {
        until_pops_share_an_entry(node, &cluster.nodes[leader]);
    }
    leader
}

/// The index of the last entry that the node has executed. That of INFO lags.
pub(crate) fn last_index(node: &Server) -> i64 {
    let digest = node.client().call(&["RAFT.DIGEST"]).expect("a reply");
    let index = digest.as_slice().and_then(|it| it[0].as_integer());
    index.expect("an index")
}

/// The next reply, as words.
fn words(client: &mut Client) -> String {
    fn of(frame: &Frame) -> String {
        match (frame, frame.as_slice(), frame.as_str()) {
            (Frame::Integer(number), ..) => number.to_string(),
            (_, Some(items), _) => Vec::from_iter(items.iter().map(of)).join(" "),
            (_, _, text) => text.unwrap_or("(nil)").to_owned(),
        }
    }
    of(&client.reply().expect("a reply"))
}

/// Sends a pipeline, and returns the [`words`] of its replies.
pub(crate) fn replies(client: &mut Client, pipeline: &[&str]) -> Vec<String> {
    client.send_line(&pipeline.join("\r\n"));
    pipeline.iter().map(|_| words(client)).collect()
}

#[test]
fn ready_blocking_commands_of_a_pipeline_share_entries() {
    let cluster = Cluster::start(&[]);
    let leader = &cluster.nodes[until_pops_share_entries(&cluster)];
    let steps = [
        ("RPUSH l a b c", "3"),
        ("BLPOP none l 0", "l a"),
        ("BLMOVE l m RIGHT LEFT 0", "c"),
        (
            "INCR l",
            "WRONGTYPE Operation against a key holding the wrong kind of value",
        ),
        ("BLMPOP 0 1 l LEFT COUNT 5", "l b"),
        ("ZADD z 1 x", "1"),
        ("BZPOPMIN z 0", "z x 1"),
        ("BRPOP m 0", "m c"),
    ];
    let (pipeline, expected): (Vec<_>, Vec<_>) = steps.repeat(12).into_iter().unzip();
    for node in &cluster.nodes {
        let (mut client, before) = (node.client(), last_index(leader));
        client.text(&["CONFIG", "RESETSTAT"]);
        assert_eq!(replies(&mut client, &pipeline), expected);
        let entries = last_index(leader) - before;
        assert!(entries < 10, "{entries} entries");
        let counted = client.info("commandstats", "cmdstat_bzpopmin");
        assert!(counted.starts_with("calls=12,"), "{counted}");
    }
    // Every replica has executed the same commands.
    for node in &cluster.nodes {
        let mut client = node.client();
        client.text(&["READONLY"]);
        client.wait_for_text(&["EXISTS", "l", "m", "z"], "0");
    }
}

#[test]
fn the_writes_after_a_blocked_command_wait_for_it() {
    let cluster = Cluster::start(&[]);
    let mut other = cluster.nodes[until_pops_share_entries(&cluster)].client();
    for node in &cluster.nodes {
        let mut client = node.client();
        other.text(&["DEL", "done"]);
        other.text(&["RPUSH", "l", "a"]);
        let step = "BLPOP l 0\r\nINCR done\r\n";
        client
            .send(format!("{}BLPOP l 0.01\r\nINCR done\r\n", step.repeat(3)).as_bytes())
            .expect("sent");
        for (done, popped, pushed) in [("1", "l a", "b"), ("2", "l b", "c")] {
            assert_eq!([words(&mut client), words(&mut client)], [popped, done]);
            until("it waits", || (waiting(&cluster) == 1).then_some(()));
            assert_eq!(other.text(&["GET", "done"]), done);
            other.text(&["RPUSH", "l", pushed]);
        }
        assert_eq!(
            [(); 4].map(|()| words(&mut client)),
            ["l c", "3", "(nil)", "4"]
        );
    }
}

#[test]
fn the_writes_after_a_ready_pop_do_not_overtake_a_blocked_client() {
    let cluster = Cluster::start(&[]);
    until_pops_share_entries(&cluster);
    for node in &cluster.nodes {
        let mut client = node.client();
        client.text(&["RPUSH", "ready", "r"]);
        let blocked = wait(&cluster, 0, &["BLPOP", "l", "0"]);
        let pipeline = ["BLPOP ready 0", "RPUSH l a", "LPOP l"];
        assert_eq!(replies(&mut client, &pipeline), ["ready r", "1", "(nil)"]);
        assert_eq!(blocked.join().expect("no panic"), ["l", "a"]);
    }
}

#[test]
fn a_blocking_read_in_a_pipeline_waits_only_without_data() {
    let (server, _dir) = Server::start_temporary(&[]);
    let (mut client, mut other) = (server.client(), server.client());
    other.text(&["XADD", "s", "1-1", "f", "v"]);
    let reads = ["0", "+", "$", "1-1"].map(|id| format!("XREAD BLOCK 0 STREAMS s {id}\r\n"));
    client.send(reads.concat().as_bytes()).expect("sent");
    assert_eq!([words(&mut client), words(&mut client)], ["s 1-1 f v"; 2]);
    other.wait_for_info("raft", "raft_waiting_clients", "1");
    other.text(&["XADD", "s", "2-1", "f", "w"]);
    assert_eq!([words(&mut client), words(&mut client)], ["s 2-1 f w"; 2]);
}
