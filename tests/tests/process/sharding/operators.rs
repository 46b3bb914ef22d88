//! What operators see and do in a sharded cluster.

use std::thread;

use resp::Frame;
use tempfile::TempDir;
use tests::process::{Client, Cluster, Server, free_port, until};

use super::super::metrics::{ask, start_cluster};
use super::{say, shard, until_all_say};

const KEYS: u64 = 200;

/// One node that gets three Regions.
fn alone(more: &[&str]) -> (TempDir, [Server; 1]) {
    let dir = tempfile::tempdir().expect("a directory");
    let options = [
        &["--regions-per-node", "3", "--enable-debug-command", "yes"],
        more,
    ]
    .concat();
    let node = Server::start(dir.path(), &options);
    (dir, [node])
}

fn fill(client: &mut Client) {
    for key in 0..KEYS {
        assert_eq!(say(client, &format!("SET key:{key} {key}")), "OK");
    }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

fn call(client: &mut Client, line: &str) -> Frame {
    client
        .call(&line.split(' ').collect::<Vec<_>>())
        .expect("a reply")
}

fn items(frame: &Frame) -> &[Frame] {
    frame
        .as_slice()
        .unwrap_or_else(|| panic!("{frame:?} is no array"))
}

fn number(frame: &Frame) -> u64 {
    frame.as_integer().expect("a number").unsigned_abs()
}

/// A figure of each Region's row in INFO.
fn of_regions(client: &mut Client, name: &str) -> Vec<u64> {
    let info = say(client, "INFO raft");
    let fields = info
        .lines()
        .filter(|line| line.starts_with("raft_region"))
        .flat_map(|line| line.split([':', ',']));
    fields
        .filter_map(|field| field.strip_prefix(name)?.strip_prefix('=')?.parse().ok())
        .collect()
}

fn until_all_lead(cluster: &Cluster) {
    for mut client in cluster.nodes.iter().map(Server::client) {
        until("each node leads", || {
            let leaders = of_regions(&mut client, "leader");
            (1..=3).all(|node| leaders.contains(&node)).then_some(())
        });
    }
}

#[test]
fn statistics_and_digests_cover_all_regions() {
    let (_dir, nodes) = alone(&[]);
    let client = &mut nodes[0].client();
    fill(client);
    let facts = |client: &mut Client| {
        (
            say(client, "DEBUG DIGEST"),
            call(client, "DEBUG DIGEST-VALUE key:1 key:2 key:3 none"),
            client.info("keyspace", "db0"),
        )
    };
    let before = facts(client);
    assert_eq!(say(client, "RAFT.SHARD ON"), "OK");
    until("the moves end", || {
        assert_eq!(say(client, "DEBUG DIGEST"), before.0);
        (client.info("raft", "raft_sharding") == "balanced").then_some(())
    });
    assert_eq!(client.info("raft", "raft_regions"), "3");
    assert_eq!(of_regions(client, "slots").iter().sum::<u64>(), 16384);
    assert!(!of_regions(client, "keys").contains(&0));
    assert_eq!(facts(client), before);
    for key in 0..KEYS {
        say(client, &format!("GET key:{key}"));
    }
    assert!(client.info_number("stats", "keyspace_hits") >= KEYS);
    assert_eq!(say(client, "CONFIG RESETSTAT"), "OK");
    assert_eq!(client.info("stats", "keyspace_hits"), "0");
    assert_eq!(say(client, "DEBUG RELOAD"), "OK");
    assert_eq!(facts(client), before);
    assert_has(
        &say(client, "RAFT.SHARD OFF DRYRUN"),
        "would move to Region 1",
    );
    shard(&nodes, "OFF");
    assert_eq!(client.info("raft", "raft_regions"), "1");
    assert_eq!(facts(client), before);
}

#[test]
fn counters_survive_the_removal_of_their_regions() {
    let (dir, nodes) = alone(&[]);
    let client = &mut nodes[0].client();
    shard(&nodes, "ON");
    for key in 0..KEYS {
        assert_eq!(say(client, &format!("EXISTS key:{key}")), "0");
    }
    shard(&nodes, "OFF");
    until("the Regions end", || {
        (!dir.path().join("regions").exists()).then_some(())
    });
    assert_eq!(client.info("stats", "keyspace_misses"), KEYS.to_string());
    assert_eq!(say(client, "CONFIG RESETSTAT"), "OK");
    assert_eq!(client.info("stats", "keyspace_misses"), "0");
}

#[test]
fn a_digest_waits_for_elections() {
    let options = ["--regions-per-node", "1", "--enable-debug-command", "yes"];
    let mut cluster = Cluster::start(&options);
    let client = &mut cluster.nodes[0].client();
    fill(client);
    shard(&cluster.nodes, "ON");
    until_all_lead(&cluster);
    let before = say(client, "DEBUG DIGEST");
    cluster.nodes[2].kill();
    assert_eq!(say(client, "DEBUG DIGEST"), before);
}

#[test]
fn every_node_knows_a_raft_shard_command_once_it_is_acknowledged() {
    let cluster = Cluster::start(&["--regions-per-node", "1"]);
    shard(&cluster.nodes, "ON");
    let client = &mut cluster.nodes[(cluster.leader(None) + 1) % 3].client();
    assert_eq!(say(client, "RAFT.SHARD PAUSE"), "OK");
    assert_eq!(say(client, "RAFT.SHARD MOVE 0-9999 3"), "OK");
    for node in &cluster.nodes {
        assert_eq!(node.client().info("raft", "raft_sharding"), "moving");
    }
    let status = client.lines(&["RAFT.SHARD", "STATUS", "TEXT"]).join("\n");
    assert_has(&status, "Pinned to Region 3: 0-9999");
    assert_has(&status, "RAFT.SHARD RESUME");
    shard(&cluster.nodes, "RESUME");
    until("the slots arrive", || {
        (of_regions(client, "slots")[2] >= 10_000).then_some(())
    });
    shard(&cluster.nodes, "MOVE 0-16383 AUTO");
    until("the slots are even", || {
        (of_regions(client, "slots")[2] < 6_000).then_some(())
    });
    assert_eq!(say(client, "RAFT.CLUSTER SET regions-per-node 2"), "OK");
    client.wait_for_info("raft", "raft_regions", "6");
}

#[test]
fn impossible_raft_shard_commands_are_refused() {
    let (_dir, nodes) = alone(&[]);
    let client = &mut nodes[0].client();
    for order in ["PAUSE", "RESUME", "MOVE 1 1"] {
        assert_has(
            &say(client, &format!("RAFT.SHARD {order}")),
            "ERR sharding is off",
        );
    }
    assert_eq!(say(client, "RAFT.SHARD OFF"), "OK");

    let (_other_dir, [replica]) = alone(&[]);
    assert_eq!(
        say(
            &mut replica.client(),
            &format!("REPLICAOF 127.0.0.1 {}", nodes[0].port())
        ),
        "OK"
    );
    client.wait_for_info("replication", "connected_slaves", "1");
    assert_has(
        &say(&mut replica.client(), "RAFT.SHARD ON"),
        "ERR the cluster is replicating from a Redis server",
    );
    assert_has(
        &say(client, "RAFT.SHARD ON"),
        "ERR a Redis replica follows node 1",
    );
    drop(replica);
    // This succeeds once the replica is gone.
    client.wait_for_text(&["RAFT.SHARD", "ON"], "OK");

    for (order, error) in [
        ("MOVE 16384 1", "give a slot"),
        ("MOVE 9-1 1", "give a slot"),
        ("MOVE 1 0", "no Region 0"),
        ("MOVE 1 99", "no Region 99"),
        ("OFF NOW", "RAFT.SHARD HELP"),
        ("ON DRYRUN SAMPLE 0", "SAMPLE takes"),
    ] {
        assert_has(&say(client, &format!("RAFT.SHARD {order}")), error);
    }
}

#[test]
fn the_directive_shards_only_a_new_cluster() {
    let cluster = Cluster::start(&["--sharding", "yes", "--regions-per-node", "1"]);
    until_all_say(&cluster.nodes, "balanced");
    drop(cluster);

    let (dir, [mut node]) = alone(&[]);
    let log = dir.path().join("notes.log");
    node.kill();
    node.add_options(&["--sharding", "yes", "--logfile", &log.to_string_lossy()]);
    node.start_again();
    until("the node says why", || {
        std::fs::read_to_string(&log)
            .ok()?
            .contains("sharding yes has no effect")
            .then_some(())
    });
    assert_eq!(node.client().info("raft", "raft_sharding"), "off");
}

#[test]
fn a_dry_run_names_commands_and_programs_of_other_nodes() {
    let cluster = Cluster::start(&[]);
    let (mut operator, program) = (cluster.nodes[0].client(), &mut cluster.nodes[1].client());
    for line in ["CLIENT SETNAME shop", "SWAPDB 1 2", "SDIFF a b"] {
        call(program, line);
    }
    let dry_run = thread::spawn(move || say(&mut operator, "RAFT.SHARD ON DRYRUN SAMPLE 2"));
    while !dry_run.is_finished() {
        for line in [
            "SUNION a b",
            "SINTER {a}1 {a}2",
            "MGET a b",
            "MULTI",
            "GET a",
            "STRLEN b",
            "DBSIZE",
            "EXEC",
            "EVAL redis.call('TTL','b');redis.call('TYPE','{a}1') 1 {a}2",
            "EVAL redis.call('FLUSHDB') 0",
        ] {
            call(program, line);
        }
    }
    let report = dry_run.join().expect("a report");
    let line = |part: &str| {
        report
            .lines()
            .find(|line| line.contains(part))
            .unwrap_or_else(|| panic!("no {part:?} in:\n{report}"))
    };
    for (subject, part) in [
        ("across Regions", "SUNION"),
        ("across Regions", "name=shop"),
        ("across Regions", "STRLEN in MULTI"),
        ("across Regions", "TTL"),
        ("FLUSHDB", "by script"),
        ("would stay atomic", "MGET"),
        ("would be refused", "SWAPDB (1)"),
        ("in several slots", "SDIFF (1)"),
        ("verdict", "not ready"),
    ] {
        assert_has(line(subject), part);
    }
    assert!(
        !line("across Regions").contains("SINTER") && !report.contains("TYPE"),
        "{report}"
    );
    assert_eq!(program.info("raft", "raft_sharding"), "off");
}

#[test]
fn wait_counts_the_copies_of_all_regions() {
    let mut cluster = Cluster::start(&["--regions-per-node", "1", "--appendfsync", "no"]);
    shard(&cluster.nodes, "ON");
    until_all_lead(&cluster);
    let client = &mut cluster.nodes[0].client();
    fill(client);
    assert_eq!(say(client, "WAIT 2 20000"), "2");
    assert_eq!(
        items(&call(client, "WAITAOF 1 2 20000")),
        [Frame::Integer(1), Frame::Integer(2)]
    );
    cluster.nodes[2].kill();
    client.wait_for_text(&["MSET", "a", "1", "b", "2", "c", "3"], "OK");
    until("one copy is left", || {
        let copies = say(client, "WAIT 2 100");
        assert_ne!(copies, "2");
        (copies == "1").then_some(())
    });
}

/// The port of each slot's master. It fails on a hole, and on a replica.
fn masters(client: &mut Client) -> Vec<u16> {
    let mut ports = Vec::new();
    for range in items(&call(client, "CLUSTER SLOTS")) {
        let [first, last, master] = items(range) else {
            panic!("{range:?}")
        };
        assert_eq!(number(first), ports.len() as u64);
        ports.resize(number(last) as usize + 1, number(&items(master)[1]) as u16);
    }
    assert_eq!(ports.len(), 16384);
    ports
}

fn epoch(client: &mut Client) -> u64 {
    let info = say(client, "CLUSTER INFO");
    info.lines()
        .find_map(|line| line.strip_prefix("cluster_current_epoch:")?.parse().ok())
        .expect("an epoch")
}

#[test]
fn each_node_is_the_master_of_the_slots_that_it_leads() {
    let mut cluster = Cluster::start(&["--regions-per-node", "1", "--cluster-enabled", "yes"]);
    fill(&mut cluster.nodes[cluster.leader(None)].client());
    let first = &mut cluster.nodes[0].client();
    let mut epochs = vec![epoch(first)];
    shard(&cluster.nodes, "ON");
    until_all_lead(&cluster);
    let (ports, mut keys) = (masters(first), 0);
    for node in &cluster.nodes {
        let client = &mut node.client();
        assert_eq!(client.info("replication", "role"), "master");
        assert_eq!(items(&call(client, "CLUSTER SHARDS")).len(), 3);
        assert!(!say(client, "CLUSTER NODES").contains("slave"));
        for row in items(&call(client, "CLUSTER SLOT-STATS SLOTSRANGE 0 16383"))
            .iter()
            .map(items)
        {
            assert_eq!(ports[number(&row[0]) as usize], node.port());
            keys += number(&items(&row[1])[1]);
        }
        let fullest = call(client, "CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 1");
        let slot = number(&items(&items(&fullest)[0])[0]).to_string();
        let names = client.lines(&["CLUSTER", "GETKEYSINSLOT", &slot, "10"]);
        assert_eq!(
            client.text(&["CLUSTER", "COUNTKEYSINSLOT", &slot]),
            names.len().to_string()
        );
        assert_eq!(client.text(&["EXISTS", &names[0]]), "1");
    }
    assert_eq!(keys, KEYS);
    assert_has(&say(first, "CLUSTER SETSLOT 1 STABLE"), "RAFT.SHARD MOVE");
    epochs.push(epoch(first));
    cluster.nodes[2].kill();
    until("others take over", || {
        (!masters(first).contains(&cluster.nodes[2].port())).then_some(())
    });
    until("the epoch rises", || {
        (epoch(first) > epochs[1]).then_some(())
    });
    epochs.push(epoch(first));
    shard(&cluster.nodes[..2], "OFF");
    epochs.push(epoch(first));
    assert!(
        epochs.is_sorted_by(|before, after| before < after),
        "{epochs:?}"
    );
    assert_eq!(items(&call(first, "CLUSTER SHARDS")).len(), 1);
}

#[test]
fn a_node_that_joins_is_ready_only_with_all_regions() {
    let (cluster, ports) = start_cluster();
    let client = &mut cluster.nodes[0].client();
    assert_eq!(say(client, "RAFT.CLUSTER SET regions-per-node 1"), "OK");
    fill(client);
    shard(&cluster.nodes, "ON");
    // Otherwise slots would move to the new node's Region while they are counted.
    assert_eq!(say(client, "RAFT.SHARD PAUSE"), "OK");
    assert_has(
        &ask(ports[0], "/metrics").1,
        "tinykv_region_slots{region=\"3\"} 546",
    );
    let (dir, port) = (tempfile::tempdir().expect("a directory"), free_port());
    let through = format!("127.0.0.1:{}", cluster.nodes[0].port());
    let node = Server::start(
        dir.path(),
        &[
            "--cluster-secret",
            "secret of the tests",
            "--join",
            &through,
            "--metrics-port",
            &port.to_string(),
        ],
    );
    until("it is ready", || ask(port, "/readyz").0.then_some(()));
    assert_eq!(
        of_regions(&mut node.client(), "keys").iter().sum::<u64>(),
        KEYS
    );
}
