//! CLIENT LIST, KILL, UNBLOCK and PAUSE through three nodes: whichever is asked, the clients of all are reached.

use std::time::{Duration, Instant};

use tests::process::{Client, Cluster, Server, until};

/// A command that waits for a leader, instead of using its own timeout, gets no reply during a test.
const ENDLESS_HOLD: [&str; 2] = ["--election-hold-ms", "600000"];

/// Longer than a test.
const LONG_MS: &str = "1000000";

/// A connection, with its id.
fn connect(node: &Server) -> (Client, String) {
    let mut client = node.client();
    let id = client.text(&["CLIENT", "ID"]);
    (client, id)
}

/// One to each node.
fn clients(cluster: &Cluster) -> Vec<(Client, String)> {
    cluster.nodes.iter().map(connect).collect()
}

/// The ids in a reply of CLIENT LIST.
fn ids(list: &str) -> Vec<&str> {
    let ids = list.lines().map(|line| {
        let id = line.split(' ').next().and_then(|id| id.strip_prefix("id="));
        id.unwrap_or_else(|| panic!("no id: {line}"))
    });
    ids.collect()
}

/// Waits until the client of this id waits in a command, or for the end of a pause.
fn wait_until_it_waits(through: &mut Client, id: &str) {
    until("it waits", || {
        let line = through.text(&["CLIENT", "LIST", "ID", id]);
        line.contains(" flags=b ").then_some(())
    });
}

fn is_closed(client: &mut Client) -> bool {
    client.reply().is_err()
}

fn text(client: &mut Client) -> String {
    let reply = client.reply().expect("a reply");
    reply.as_str().expect("a text").to_owned()
}

#[test]
fn clients_of_all_nodes_are_listed_and_closed_through_any() {
    let cluster = Cluster::start(&[]);
    let mut clients = clients(&cluster);
    let all: Vec<String> = clients.iter().map(|(_, id)| id.clone()).collect();
    assert!(all[0].parse::<u64>().expect("a number") < 1 << 40);
    let backwards: Vec<&str> = all.iter().rev().map(String::as_str).collect();
    for (client, _) in &mut clients {
        let list = client.text(&["CLIENT", "LIST", "TYPE", "normal"]);
        let listed = ids(&list);
        assert!(all.iter().all(|id| listed.contains(&id.as_str())), "{list}");
        let wanted = [&["CLIENT", "LIST", "ID"], backwards.as_slice()].concat();
        assert_eq!(ids(&client.text(&wanted)), backwards);
        assert_eq!(client.text(&["CLIENT", "LIST", "TYPE", "pubsub"]), "");
    }
    let [(one, _), (two, two_s), (three, three_s)] = &mut clients[..] else {
        panic!("three nodes");
    };
    assert_eq!(one.text(&["CLIENT", "KILL", "ID", two_s]), "1");
    assert!(is_closed(two));
    assert_eq!(one.text(&["CLIENT", "KILL", "ID", two_s]), "0");
    let mut subscribers = [0, 1, 2].map(|node| {
        let mut client = cluster.nodes[node].client();
        client.call(&["SUBSCRIBE", "c"]).expect("confirmed");
        client
    });
    assert_eq!(three.text(&["CLIENT", "KILL", "TYPE", "pubsub"]), "3");
    assert!(subscribers.iter_mut().all(is_closed));
    let address = three.stream().local_addr().expect("an address").to_string();
    assert_eq!(one.text(&["CLIENT", "KILL", &address]), "OK");
    assert!(is_closed(three));
    assert_eq!(one.text(&["CLIENT", "LIST", "ID", three_s]), "");
    let unknown = one.text(&["CLIENT", "KILL", &address]);
    assert_eq!(unknown, "ERR No such client");
}

#[test]
fn a_blocked_client_is_unblocked_through_any_node() {
    let cluster = Cluster::start(&[]);
    let mut clients = clients(&cluster);
    for waits in 0..3 {
        let judge = (waits + 1) % 3;
        let id = clients[waits].1.clone();
        let release = ["CLIENT", "UNBLOCK", &id, "ERROR"];
        assert_eq!(clients[judge].0.text(&release), "0", "it does not wait");
        clients[waits].0.send(b"BLPOP l 0\r\n").expect("sent");
        wait_until_it_waits(&mut clients[judge].0, &id);
        assert_eq!(clients[judge].0.text(&release), "1");
        let reported = clients[waits].0.reply().expect("a reply");
        assert!(reported.is_error(), "{reported:?}");
    }
}

#[test]
fn nobody_writes_once_a_pause_is_answered_by_any_node() {
    let cluster = Cluster::start(&[]);
    let mut clients = clients(&cluster);
    let mut judges: Vec<Client> = cluster.nodes.iter().map(|node| node.client()).collect();
    for round in 0..30 {
        for (client, _) in &mut clients {
            // Some of them get through.
            client.send(&b"INCR n\r\n".repeat(50)).expect("sent");
        }
        let (one, other) = (round % 3, (round + 1) % 3);
        let paused = judges[one].text(&["CLIENT", "PAUSE", LONG_MS, "WRITE"]);
        assert_eq!(paused, "OK");
        let before = judges[other].text(&["GET", "n"]);
        for (client, id) in &mut clients {
            // It waits with this at the latest.
            client.send(b"INCR n\r\n").expect("sent");
            wait_until_it_waits(&mut judges[one], id);
        }
        assert_eq!(judges[one].text(&["GET", "n"]), before);
        assert_eq!(judges[other].text(&["CLIENT", "UNPAUSE"]), "OK");
        for (client, _) in &mut clients {
            for _ in 0..51 {
                let reply = client.reply().expect("a reply");
                assert!(reply.as_integer().is_some(), "{reply:?}");
            }
        }
    }
    let written = judges[0].text(&["GET", "n"]);
    assert_eq!(written, (30 * 3 * 51).to_string());
}

#[test]
fn a_frozen_node_is_skipped_after_a_timeout() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let logfile = ["--logfile", log.to_str().expect("UTF-8")];
    let cluster = Cluster::start(&[logfile, ENDLESS_HOLD].concat());
    let leader = cluster.leader(None);
    let (lost, here, there) = (leader, (leader + 1) % 3, (leader + 2) % 3);
    let mut clients = clients(&cluster);
    let lost_id = clients[lost].1.clone();
    cluster.nodes[lost].pause();
    let mut judge = cluster.nodes[here].client();
    let mut asks = cluster.nodes[here].client();
    // The node stays frozen until all of these have their replies.
    let mut ask = |args: &[&str]| asks.text(args);
    let list = ask(&["CLIENT", "LIST"]);
    assert!(ids(&list).contains(&clients[there].1.as_str()), "{list}");
    assert!(!ids(&list).contains(&lost_id.as_str()), "{list}");
    assert_eq!(ask(&["CLIENT", "UNBLOCK", &lost_id]), "0");
    cluster.leader(Some(lost));
    assert_eq!(ask(&["CLIENT", "PAUSE", LONG_MS, "WRITE"]), "OK");
    clients[there].0.send(b"SET k 1\r\n").expect("sent");
    wait_until_it_waits(&mut judge, &clients[there].1);
    assert_eq!(ask(&["CLIENT", "UNPAUSE"]), "OK");
    assert_eq!(text(&mut clients[there].0), "OK");
    // It hears of the pause and of its end, and in the wrong order perhaps. In the end its clients write.
    cluster.nodes[lost].go_on();
    let mut client = cluster.nodes[lost].client();
    assert_eq!(client.text(&["SET", "k", "2"]), "OK");
    let log = std::fs::read_to_string(log).expect("a log");
    let reported = format!(
        "CLIENT LIST may not have reached the clients of node {}",
        lost + 1
    );
    assert!(log.contains(&reported), "{log}");
}

/// A node that was down when the others paused does not know of it. Its clients wait all the same.
#[test]
fn a_pause_holds_for_a_node_that_was_down() {
    // Longer than the leader holds a write back at a time.
    const PAUSE: Duration = Duration::from_secs(6);
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let lost = (leader + 1) % 3;
    cluster.nodes[lost].kill();
    let mut judge = cluster.nodes[(leader + 2) % 3].client();
    // The reply waits neither for the node nor for the end of the pause.
    assert_eq!(judge.text(&["CLIENT", "PAUSE", LONG_MS, "WRITE"]), "OK");
    assert_eq!(judge.text(&["CLIENT", "UNPAUSE"]), "OK");
    let begun = Instant::now();
    let length_ms = PAUSE.as_millis().to_string();
    let pause = ["CLIENT", "PAUSE", &length_ms, "WRITE"];
    assert_eq!(judge.text(&pause), "OK");
    cluster.nodes[lost].restart();
    let mut client = cluster.nodes[lost].client();
    assert_eq!(client.text(&["GET", "k"]), "(nil)", "reads do not wait");
    assert_eq!(client.text(&["SET", "k", "1"]), "OK");
    assert!(begun.elapsed() >= PAUSE, "{:?}", begun.elapsed());
}

#[test]
fn a_pause_that_reaches_no_leader_is_an_error() {
    let mut cluster = Cluster::start(&ENDLESS_HOLD);
    let mut judge = cluster.nodes[0].client();
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let refused = judge.text(&["CLIENT", "PAUSE", LONG_MS, "WRITE"]);
    assert!(
        refused.starts_with("ERR The leader was not reached"),
        "{refused}"
    );
    // Its own clients wait all the same.
    let (mut client, id) = connect(&cluster.nodes[0]);
    client.send(b"SET k 1\r\n").expect("sent");
    wait_until_it_waits(&mut judge, &id);
    let refused = judge.text(&["CLIENT", "UNPAUSE"]);
    assert!(
        refused.starts_with("ERR The leader was not reached"),
        "{refused}"
    );
    // They go on, and find no leader.
    until("it waits no more", || {
        let line = judge.text(&["CLIENT", "LIST", "ID", &id]);
        (!line.contains(" flags=b ")).then_some(())
    });
}

#[test]
fn clients_of_redis_cluster_ask_each_node() {
    let cluster = Cluster::start(&["--cluster-enabled", "yes"]);
    let mut clients = clients(&cluster);
    let others_id = clients[1].1.clone();
    let (client, own_id) = &mut clients[0];
    let list = client.text(&["CLIENT", "LIST"]);
    assert!(ids(&list).contains(&own_id.as_str()), "{list}");
    assert!(!ids(&list).contains(&others_id.as_str()), "{list}");
    assert_eq!(client.text(&["CLIENT", "KILL", "ID", &others_id]), "0");
    let pause = ["CLIENT", "PAUSE", LONG_MS, "ALL"];
    assert_eq!(client.text(&pause), "OK");
    assert_eq!(clients[1].0.text(&["PING"]), "PONG");
}

#[test]
fn filters_of_valkey_reach_the_clients_of_all_nodes() {
    let cluster = Cluster::start(&[]);
    let mut clients = clients(&cluster);
    for (client, _) in &mut clients {
        assert_eq!(client.text(&["CLIENT", "SETNAME", "worker"]), "OK");
    }
    assert_eq!(clients[2].0.text(&["SELECT", "3"]), "OK");
    let [(asker, _), (_, second), (third, third_id)] = &mut clients[..] else {
        panic!("three clients");
    };
    let list = asker.text(&["CLIENT", "LIST", "NAME", "worker", "SKIPME", "yes"]);
    assert_eq!(ids(&list), [second.as_str(), third_id.as_str()]);
    assert_eq!(
        asker.text(&["CLIENT", "KILL", "NAME", "worker", "NOT-DB", "0"]),
        "1"
    );
    assert!(is_closed(third));
}
