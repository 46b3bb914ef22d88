//! Streams on three nodes: messages that are added once, and consumers that wait for idle entries.

use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tests::process::{Client, Cluster, Server, until};

use super::stats::flat;

/// The reply's texts and numbers, separated by spaces.
fn say(client: &mut Client, command: &str) -> String {
    let reply = client.call(&command.split(' ').collect::<Vec<_>>());
    flat(&reply.expect("a reply"))
}

fn start() -> Cluster {
    let cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let client = &mut cluster.nodes[0].client();
    until("the level is in force", || {
        (say(client, "XDELEX none IDS 1 1") == "-1").then_some(())
    });
    cluster
}

/// A client of a node that waits, and what it gets.
fn wait(cluster: &Cluster, node: usize, command: &'static str) -> JoinHandle<String> {
    let mut leader = cluster.nodes[cluster.leader(None)].client();
    let before = leader.info("raft", "raft_waiting_clients");
    let mut client = cluster.nodes[node].client();
    let waits = thread::spawn(move || say(&mut client, command));
    until("it waits", || {
        (leader.info("raft", "raft_waiting_clients") != before).then_some(())
    });
    waits
}

#[test]
fn a_retry_after_the_loss_of_the_leader_adds_no_second_entry() {
    let mut cluster = start();
    let leader = cluster.leader(None);
    let other = &mut cluster.nodes[(leader + 1) % 3].client();
    // The producer hears no reply. The first message is in the log, and the second may be.
    let mut producer = cluster.nodes[leader].client();
    producer.send(b"XADD s IDMP p 1 * n 1\r\n").expect("sent");
    until("it is added", || {
        (say(other, "XLEN s") == "1").then_some(())
    });
    producer.send(b"XADD s IDMP p 2 * n 2\r\n").expect("sent");
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    let [first, second] = [1, 2].map(|n| say(other, &format!("XADD s IDMP p {n} * n {n}")));
    assert_eq!(
        say(other, "XRANGE s - +"),
        format!("{first} n 1 {second} n 2")
    );
    cluster.nodes[leader].start_again();
    cluster.wait_until_all_have_everything();
}

#[test]
fn a_new_stream_takes_the_window_of_the_leader_on_all_nodes() {
    let cluster = start();
    let client = &mut cluster.nodes[cluster.leader(None)].client();
    say(client, "XADD old * f v");
    let set = "CONFIG SET stream-idmp-duration 700 stream-idmp-maxsize 1";
    assert_eq!(say(client, set), "OK");
    let ids = [1, 2, 1].map(|n| say(client, &format!("XADD new IDMP p {n} * f v")));
    assert_ne!(ids[0], ids[2]);
    for node in &cluster.nodes {
        let client = &mut node.client();
        say(client, "READONLY");
        for (key, window) in [
            ("old", "100 idmp-maxsize 100 "),
            ("new", "700 idmp-maxsize 1 "),
        ] {
            let info = say(client, &format!("XINFO STREAM {key}"));
            assert!(info.contains(window), "{info}");
        }
    }
}

#[test]
fn an_entry_that_becomes_idle_wakes_one_consumer_after_the_other() {
    let cluster = start();
    let client = &mut cluster.nodes[0].client();
    say(client, "XGROUP CREATE s g $ MKSTREAM");
    let waiting = [
        wait(
            &cluster,
            0,
            "XREADGROUP GROUP g a BLOCK 0 CLAIM 200 STREAMS s >",
        ),
        wait(
            &cluster,
            1,
            "XREADGROUP GROUP g b BLOCK 0 CLAIM 200 STREAMS s >",
        ),
        wait(
            &cluster,
            2,
            "XREADGROUP GROUP g c BLOCK 0 CLAIM 200 STREAMS s >",
        ),
    ];
    let begun = Instant::now();
    say(client, "XADD s 1 f v");
    for (deliveries, waiting) in waiting.into_iter().enumerate() {
        let reply = waiting.join().expect("no panic");
        assert!(
            reply.starts_with("s 1-0 f v ") && reply.ends_with(&format!(" {deliveries}")),
            "{reply}"
        );
    }
    assert!(begun.elapsed() >= Duration::from_millis(398));
}

#[test]
fn a_wait_for_an_idle_entry_survives_the_loss_of_the_leader() {
    let mut cluster = start();
    let leader = cluster.leader(None);
    let other = (leader + 1) % 3;
    let client = &mut cluster.nodes[other].client();
    for command in [
        "XGROUP CREATE s g $ MKSTREAM",
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XREADGROUP GROUP g a STREAMS s >",
    ] {
        say(client, command);
    }
    let read = "XREADGROUP GROUP g b BLOCK 0 CLAIM 600000 STREAMS s >";
    let waiting = wait(&cluster, other, read);
    assert_eq!(say(client, "XNACK s g FAIL IDS 1 2"), "1");
    assert!(waiting.join().expect("no panic").starts_with("s 2-0 "));
    let waiting = wait(&cluster, other, read);
    // Two seconds are left. No write follows.
    say(client, "XCLAIM s g a 0 1 IDLE 598000");
    cluster.nodes[leader].kill();
    assert!(waiting.join().expect("no panic").starts_with("s 1-0 "));
}

#[test]
fn a_group_may_be_named_like_an_option() {
    let cluster = start();
    let client = &mut cluster.nodes[0].client();
    for (group, read) in [
        ("streams", "XREADGROUP BLOCK 0 GROUP streams c STREAMS s >"),
        ("g", "XREADGROUP BLOCK 0 GROUP g count STREAMS s >"),
        ("group", "XREADGROUP BLOCK 0 GROUP group c STREAMS s >"),
    ] {
        say(client, &format!("XGROUP CREATE s {group} $ MKSTREAM"));
        let waiting = wait(&cluster, 1, read);
        let id = say(client, "XADD s * f v");
        assert_eq!(waiting.join().expect("no panic"), format!("s {id} f v"));
    }
}

#[test]
fn a_wait_for_the_last_entry_returns_only_the_last_of_several() {
    let cluster = start();
    let client = &mut cluster.nodes[0].client();
    // The level must be in force on every node.
    cluster.wait_until_all_have_everything();
    let waiting = [
        wait(&cluster, 0, "XREAD BLOCK 0 STREAMS s +"),
        wait(&cluster, 1, "XREAD COUNT 1 BLOCK 0 STREAMS s +"),
        wait(&cluster, 2, "XREAD BLOCK 0 STREAMS other s $ +"),
    ];
    for command in [
        "MULTI",
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XADD s 3 f v",
        "EXEC",
    ] {
        say(client, command);
    }
    for waiting in waiting {
        assert_eq!(waiting.join().expect("no panic"), "s 3-0 f v");
    }
}

/// Adds entries to a new stream, and leaves them pending in the group `g`.
fn fill_pending(client: &mut Client, key: &str, entries: usize) {
    let script = "for n = 1, ARGV[1] do redis.call('XADD', KEYS[1], n, 'f', 'v') end \
        redis.call('XGROUP', 'CREATE', KEYS[1], 'g', 0) \
        return #redis.call('XREADGROUP', 'GROUP', 'g', 'crashed', 'STREAMS', KEYS[1], '>')";
    let reply = client.text(&["EVAL", script, "1", key, &entries.to_string()]);
    assert_eq!(reply, "1");
}

fn until_pending(client: &mut Client, key: &str, count: usize) {
    until("the pending entries", || {
        let summary = say(client, &format!("XPENDING {key} g"));
        summary.starts_with(&format!("{count} ")).then_some(())
    });
}

#[test]
fn a_blocked_claim_drops_trimmed_entries_and_keeps_waiting() {
    let cluster = start();
    let client = &mut cluster.nodes[0].client();
    fill_pending(client, "s", 10_100);
    say(client, "XGROUP CREATECONSUMER s g a");
    say(client, "XTRIM s MAXLEN 0");
    let waiting = wait(
        &cluster,
        1,
        "XREADGROUP GROUP g a BLOCK 0 CLAIM 1 STREAMS s >",
    );
    until_pending(client, "s", 0);
    say(client, "XADD s 20000 f v");
    assert!(waiting.join().expect("no panic").starts_with("s 20000-0 "));
}

/// The long stream makes the command run speculatively.
#[test]
fn a_replica_drops_the_entries_that_a_claim_has_dropped() {
    let [(source, _), (copy, _)] = [(); 2].map(|()| Server::start_temporary(&[]));
    let (client, replica) = (&mut source.client(), &mut copy.client());
    fill_pending(client, "short", 3);
    fill_pending(client, "long", 30_000);
    say(replica, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    until_pending(replica, "long", 30_000);
    for command in [
        "XTRIM short MAXLEN 0",
        "XDEL long 1 2",
        "XREADGROUP GROUP g a CLAIM 0 STREAMS short long > >",
    ] {
        say(client, command);
    }
    for client in [client, replica] {
        until_pending(client, "short", 0);
        until_pending(client, "long", 29_998);
    }
}
