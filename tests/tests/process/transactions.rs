//! Transactions through all nodes of a cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use resp::Frame;
use tests::process::{Client, Cluster};

/// Increments a counter as clients without INCR do. True if it was the one.
fn increment(client: &mut Client, key: &str) -> std::io::Result<bool> {
    client.call(&["WATCH", key])?;
    let value = client.call(&["GET", key])?;
    let value: u64 = value
        .as_str()
        .map_or(0, |text| text.parse().expect("a number"));
    client.call(&["MULTI"])?;
    client.call(&["SET", key, &(value + 1).to_string()])?;
    client.call(&["RPUSH", &format!("{key}:all"), &(value + 1).to_string()])?;
    match client.call(&["EXEC"])? {
        Frame::Array(replies) => {
            assert_eq!(replies.len(), 2);
            Ok(true)
        }
        Frame::NullArray | Frame::Null => Ok(false),
        other => panic!("EXEC: {other:?}"),
    }
}

#[test]
fn a_watch_through_any_node_sees_the_changes_of_all() {
    let cluster = Cluster::start(&[]);
    let mut clients: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for round in 0..60 {
        let (writer, watcher) = (round % 3, (round / 3) % 3);
        let key = format!("key:{round}");
        assert_eq!(clients[writer].text(&["SET", &key, "1"]), "OK");
        for (changes, expected) in [(false, Frame::Array(Vec::new())), (true, Frame::NullArray)] {
            // What was acknowledged before is no change.
            assert_eq!(clients[watcher].text(&["WATCH", &key]), "OK");
            if changes {
                assert_eq!(clients[writer].text(&["APPEND", &key, "2"]), "2");
            }
            assert_eq!(clients[watcher].text(&["MULTI"]), "OK");
            let outcome = clients[watcher].call(&["EXEC"]).expect("a reply");
            assert_eq!(
                outcome, expected,
                "written at {writer}, watched at {watcher}"
            );
        }
    }
}

/// Every increment happens once, and wholly, while a node is killed and comes back; the replicas go on agreeing.
#[test]
fn nothing_is_lost_or_done_twice_while_a_node_is_killed() {
    const EACH: usize = 60;
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let killed = (leader + 1) % 3;
    let ports = cluster.ports();
    let workers = (0..3).filter(|node| *node != killed).map(|node| {
        let port = ports[node];
        thread::spawn(move || {
            let mut client = Client::connect(port).expect("a connection");
            let mut done = 0;
            while done < EACH {
                done += usize::from(increment(&mut client, "n").expect("an answer"));
            }
        })
    });
    let workers: Vec<_> = workers.collect();
    cluster.nodes[killed].kill();
    cluster.nodes[killed].start_again();
    for worker in workers {
        worker.join().expect("no panic");
    }
    cluster.wait_until_all_have_everything();
    let expected: Vec<String> = (1..=2 * EACH).map(|number| number.to_string()).collect();
    for node in &cluster.nodes {
        let mut client = node.client();
        assert_eq!(client.text(&["GET", "n"]), expected.len().to_string());
        assert_eq!(client.lines(&["LRANGE", "n:all", "0", "-1"]), expected);
    }
}

/// Runs `work` with the port of each node, side by side, while other keys change faster than replicas remember changes.
fn beside_a_bulk_load(cluster: &Cluster, work: impl Fn(u16) + Sync) {
    let is_over = AtomicBool::new(false);
    let mut batch = bytes::BytesMut::new();
    let pairs = ["a", "1", "b", "1"].repeat(9_000);
    resp::encode_command(&[&["MSET"], &pairs[..]].concat(), &mut batch);
    let mut loader = cluster.nodes[cluster.leader(None)].client();
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                loader.send(&batch).expect("sent");
                assert_eq!(loader.reply().expect("a reply").as_str(), Some("OK"));
            }
        });
        let (ports, work) = (cluster.ports().into_iter(), &work);
        let workers: Vec<_> = ports.map(|port| scope.spawn(move || work(port))).collect();
        let ends: Vec<_> = workers.into_iter().map(|worker| worker.join()).collect();
        is_over.store(true, Ordering::Relaxed);
        assert!(ends.iter().all(Result::is_ok), "a worker has failed");
    });
}

#[test]
fn large_writes_to_other_keys_abort_nothing_and_hide_no_change() {
    const EACH: usize = 3;
    let cluster = Cluster::start(&["--election-timeout-ms", "3000"]);
    beside_a_bulk_load(&cluster, |port| {
        let mut client = Client::connect(port).expect("a connection");
        let own = format!("own:{port}");
        for count in 1..=EACH {
            assert!(increment(&mut client, &own).expect("an answer"));
            for command in [&["WATCH", &own][..], &["MULTI"], &["GET", &own]] {
                client.call(command).expect("a reply");
            }
            assert_eq!(client.lines(&["EXEC"]), [count.to_string()]);
        }
        while !increment(&mut client, "shared").expect("an answer") {}
    });
    cluster.wait_until_all_have_everything();
    for node in &cluster.nodes {
        // From this node's own memory: all replicas have decided alike.
        let mut client = node.client();
        assert_eq!(client.text(&["READONLY"]), "OK");
        let all = client.lines(&["LRANGE", "shared:all", "0", "-1"]);
        assert_eq!(all, ["1", "2", "3"]);
        for port in cluster.ports() {
            let pushed = client.text(&["LLEN", &format!("own:{port}:all")]);
            assert_eq!(pushed, EACH.to_string());
        }
    }
}
