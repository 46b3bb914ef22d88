//! Clients of Redis Cluster while the masters of slots change. `tests/suites/cluster-clients.sh` compares a cluster at rest with Redis.

use std::collections::BTreeSet;

use tests::process::{Client, Cluster, Server, until};

use super::clients::{pipe, scan, three_regions};
use super::{say, shard};
use crate::dialects::{call, show};

/// Three masters that keep their Regions until they are told otherwise. `b` is in the Root.
fn three_masters(options: &[&str]) -> Cluster {
    let cluster = three_regions(&[&["--cluster-enabled", "yes"], options].concat());
    until("each node leads a Region", || {
        let masters = BTreeSet::from(["a", "b", "c"].map(|key| master(&cluster, key)));
        (masters.len() == 3).then_some(())
    });
    assert_eq!(
        say(&mut cluster.nodes[0].client(), "RAFT.SHARD PAUSE"),
        "OK"
    );
    cluster
}

fn connect(cluster: &Cluster) -> Vec<Client> {
    cluster.nodes.iter().map(Server::client).collect()
}

/// The only node that does not redirect a key.
fn master(cluster: &Cluster, key: &str) -> usize {
    let mut clients = connect(cluster);
    until("the nodes agree", || {
        let mut serving =
            (0..3).filter(|at| !clients[*at].text(&["EXISTS", key]).starts_with("MOVED"));
        serving.next().filter(|_| serving.next().is_none())
    })
}

/// Makes a node the master of `b`.
fn hand_over(cluster: &Cluster, to: usize) {
    until("it leads", || {
        let leader = &mut cluster.nodes[cluster.leader(None)].client();
        say(leader, &format!("RAFT.TRANSFER_LEADER {}", to + 1));
        (master(cluster, "b") == to).then_some(())
    });
}

fn heard(client: &mut Client) -> String {
    show(&client.reply().expect("a push"))
}

/// Writes keys into all Regions.
fn fill(cluster: &Cluster) -> BTreeSet<String> {
    let keys: BTreeSet<_> = (0..90).map(|number| format!("key:{number}")).collect();
    let writes: Vec<_> = keys.iter().map(|key| format!("SET {key} 1")).collect();
    for client in &mut connect(cluster) {
        pipe(client, &writes);
    }
    keys
}

/// Adds the keys of one page, and returns the next cursor.
fn page(client: &mut Client, cursor: &str, found: &mut BTreeSet<String>) -> String {
    let reply = client
        .call(&["SCAN", cursor, "COUNT", "5"])
        .expect("a reply");
    let Some([next, keys]) = reply.as_slice() else {
        panic!("{reply:?}")
    };
    found.extend(keys.as_slice().expect("keys").iter().map(show));
    show(next)
}

#[test]
fn a_watch_begins_at_the_master_and_keeps_its_client() {
    let cluster = three_masters(&[]);
    let (mut clients, old) = (connect(&cluster), master(&cluster, "b"));
    let new = (old + 1) % 3;
    assert!(say(&mut clients[new], "WATCH b").starts_with("MOVED 3300"));
    assert_eq!(say(&mut clients[old], "WATCH b"), "OK");
    hand_over(&cluster, new);
    assert_eq!(say(&mut clients[new], "SET b 1"), "OK");
    let replies = pipe(&mut clients[old], &["GET b", "MULTI", "SET b 2", "EXEC"]);
    assert_eq!(replies, ["1", "OK", "QUEUED", "nil"]);
    assert!(say(&mut clients[old], "GET b").starts_with("MOVED 3300"));
}

#[test]
fn shard_subscribers_are_redirected_when_their_slot_moves() {
    let cluster = three_masters(&[]);
    let (mut clients, old) = (connect(&cluster), master(&cluster, "b"));
    let new = (old + 1) % 3;
    assert_eq!(call(&mut clients[old], "SSUBSCRIBE b"), "[ssubscribe b 1]");
    let worker = &mut cluster.nodes[old].client();
    pipe(worker, &["HELLO 3", "SSUBSCRIBE b", "GET b"]);
    hand_over(&cluster, new);
    worker.reply().expect("the end of its subscription");
    assert_eq!(say(worker, "PING"), "PONG");
    assert_eq!(heard(&mut clients[old]), "[sunsubscribe b 0]");
    assert!(clients[old].call(&["PING"]).is_err(), "it only listened");
    clients[old] = cluster.nodes[old].client();
    assert!(call(&mut clients[old], "SSUBSCRIBE b").starts_with("MOVED 3300"));

    assert_eq!(call(&mut clients[new], "SSUBSCRIBE b"), "[ssubscribe b 1]");
    assert_eq!(
        say(&mut clients[old], &format!("RAFT.NODE REMOVE {}", new + 1)),
        "OK"
    );
    assert_eq!(heard(&mut clients[new]), "[sunsubscribe b 0]");
    for channel in ["a", "b", "c"] {
        until("the removed node redirects", || {
            let reply = cluster.nodes[new]
                .client()
                .call(&["SSUBSCRIBE", channel])
                .ok()?;
            show(&reply).starts_with("MOVED").then_some(())
        });
    }
}

#[test]
fn an_event_comes_once_whoever_leads() {
    let cluster = three_masters(&["--notify-keyspace-events", "E$"]);
    let (mut writers, mut subscribers) = (connect(&cluster), connect(&cluster));
    for subscriber in &mut subscribers {
        call(subscriber, "SUBSCRIBE __keyevent@0__:set");
    }
    for round in 0..6 {
        let (at, key) = (round % 3, format!("{{b}}{round}"));
        hand_over(&cluster, at);
        assert_eq!(writers[at].text(&["SET", &key, "1"]), "OK");
        assert_eq!(
            heard(&mut subscribers[at]),
            format!("[message __keyevent@0__:set {key}]")
        );
    }
}

#[test]
fn a_scan_of_all_masters_finds_every_key_whatever_changes() {
    let cluster = three_masters(&[]);
    let (keys, first) = (fill(&cluster), master(&cluster, "c"));

    // Slots go to a node that the client has just finished.
    let mut clients = connect(&cluster);
    let mut found = BTreeSet::from_iter(scan(&mut clients.remove(first), 5));
    assert!(found.len() < keys.len());
    hand_over(&cluster, first);
    found.extend(clients.iter_mut().flat_map(|client| scan(client, 5)));
    assert_eq!(found, keys);

    let scan_across = |change: &dyn Fn()| {
        let (mut clients, mut found) = (connect(&cluster), BTreeSet::new());
        let cursors: Vec<_> = clients
            .iter_mut()
            .map(|client| page(client, "0", &mut found))
            .collect();
        change();
        for (client, mut cursor) in clients.iter_mut().zip(cursors) {
            while cursor != "0" {
                cursor = page(client, &cursor, &mut found);
            }
        }
        found
    };
    assert_eq!(scan_across(&|| hand_over(&cluster, (first + 1) % 3)), keys);
    shard(&cluster.nodes, "RESUME");
    for order in ["MOVE 2000-4000 3", "OFF", "ON"] {
        assert_eq!(
            scan_across(&|| shard(&cluster.nodes, order)),
            keys,
            "{order}"
        );
    }
}

/// Scans each of these nodes to the end, over a new connection.
fn scan_nodes(cluster: &Cluster, nodes: impl Iterator<Item = usize>) -> Vec<String> {
    nodes
        .flat_map(|at| scan(&mut cluster.nodes[at].client(), 5))
        .collect()
}

#[test]
fn a_client_that_connects_to_each_master_in_turn_finds_every_key() {
    let cluster = three_masters(&[]);
    let (keys, first) = (fill(&cluster), master(&cluster, "c"));
    assert_eq!(scan_nodes(&cluster, 0..3).len(), keys.len());

    let mut found = BTreeSet::from_iter(scan_nodes(&cluster, first..=first));
    hand_over(&cluster, first);
    found.extend(scan_nodes(&cluster, (0..3).filter(|at| *at != first)));
    assert_eq!(found, keys);
}

#[test]
fn a_scan_across_a_restart_finds_every_key() {
    let mut cluster = three_masters(&[]);
    let (keys, last) = (fill(&cluster), master(&cluster, "c"));
    let earlier = scan_nodes(&cluster, (0..3).filter(|at| *at != last));
    let mut found = BTreeSet::from_iter(earlier.clone());
    let mut cursor = page(&mut cluster.nodes[last].client(), "0", &mut found);
    assert_ne!(cursor, "0");
    cluster.nodes[last].kill();
    until("another node leads its Region", || {
        let mut others = (0..3).filter(|at| *at != last);
        others
            .any(|at| cluster.nodes[at].client().text(&["EXISTS", "c"]) == "0")
            .then_some(())
    });
    cluster.nodes[last].restart();
    assert_ne!(master(&cluster, "c"), last);

    // One client begins at this node only now, and the other goes on with its cursor.
    let later = scan_nodes(&cluster, last..=last);
    assert_eq!(BTreeSet::from_iter([earlier, later].concat()), keys);
    let mut client = cluster.nodes[last].client();
    while cursor != "0" {
        cursor = page(&mut client, &cursor, &mut found);
    }
    assert_eq!(found, keys);
}

#[test]
fn nobody_is_sent_to_a_dead_leader_during_a_slow_election() {
    let mut cluster = three_masters(&[
        "--election-timeout-ms",
        "3000",
        "--election-timeout-min-ms",
        "2000",
    ]);
    let dead = master(&cluster, "b");
    let (client, port) = (
        &mut cluster.nodes[(dead + 1) % 3].client(),
        cluster.nodes[dead].port(),
    );
    cluster.nodes[dead].kill();
    until("the map lacks it", || {
        (!call(client, "CLUSTER SLOTS").contains(&format!("127.0.0.1 {port} "))).then_some(())
    });
    assert_ne!(
        call(client, "GET b"),
        format!("MOVED 3300 127.0.0.1:{port}")
    );
}

#[test]
fn an_isolated_node_redirects_its_clients_to_the_others() {
    let cluster = three_masters(&[]);
    hand_over(&cluster, 1);
    let (client, ports) = (&mut cluster.nodes[0].client(), cluster.ports());
    assert_eq!(say(client, "CONFIG SET LOCAL election-hold-ms 100"), "OK");
    // One after the other, so that the link to the Root's leader outlasts the other one.
    cluster.nodes[2].pause();
    until("it misses one", || {
        say(client, "CLUSTER NODES")
            .contains("disconnected")
            .then_some(())
    });
    cluster.nodes[1].pause();
    until("it misses both", || {
        let is_down = say(client, "CLUSTER INFO").starts_with("cluster_state:fail");
        (is_down && say(client, "CLUSTER NODES").matches("disconnected").count() == 2).then_some(())
    });
    until("both links have timed out", || {
        let is_last = client.info("clients", "cluster_connections") == "0";
        let slots = call(client, "CLUSTER SLOTS");
        let named: Vec<_> = ports
            .iter()
            .map(|port| slots.contains(&format!("127.0.0.1 {port} ")))
            .collect();
        assert_eq!(named, [false, true, true], "{slots}");
        is_last.then_some(())
    });
    for command in ["SCAN 0", "KEYS *", "DBSIZE"] {
        assert!(
            call(client, command).starts_with("CLUSTERDOWN"),
            "{command}"
        );
    }
}

#[test]
fn clusterscan_goes_on_at_any_node_and_keysizes_counts_each_key_once() {
    let cluster = three_masters(&[]);
    let (keys, mut clients) = (fill(&cluster), connect(&cluster));
    let mut scan_all = |options: &[&str]| {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        for turn in 0.. {
            let reply = clients[turn % 3]
                .call(&[&["CLUSTERSCAN", &cursor], options].concat())
                .expect("a reply");
            let pair = reply.as_slice().expect("a cursor and keys");
            found.extend(pair[1].as_slice().expect("keys").iter().map(show));
            cursor = show(&pair[0]);
            if cursor == "0" {
                break;
            }
        }
        found.sort();
        found
    };
    assert_eq!(scan_all(&["COUNT", "7"]), Vec::from_iter(keys.clone()));
    assert_eq!(scan_all(&["TYPE", "list"]), [""; 0]);
    let slot_of = |key: &String| storage::shard::slot_of(key.as_bytes()).get();
    let slot = slot_of(keys.first().expect("a key"));
    let in_slot = Vec::from_iter(keys.iter().filter(|key| slot_of(key) == slot).cloned());
    assert_eq!(scan_all(&["SLOT", &slot.to_string()]), in_slot);
    assert_eq!(say(&mut clients[0], "CLUSTERSCAN 5"), "ERR Invalid cursor");
    assert_eq!(
        say(&mut clients[0], "CLUSTERSCAN 0 COUNT 0"),
        "ERR syntax error"
    );

    until("the masters count all keys", || {
        let texts = Vec::from_iter(clients.iter_mut().map(|it| say(it, "INFO keysizes"))).concat();
        let counts = texts
            .split([',', '\r'])
            .filter_map(|bin| bin.split_once('=')?.1.parse::<usize>().ok());
        (counts.sum::<usize>() == keys.len()).then_some(())
    });
}
