//! `memory-only yes`, as docs/memory-only.md describes it.

use std::path::Path;

use resp::Frame;
use rustix::process::Signal;
use tests::process::{Client, Cluster, Load, Server, until};

const ON: [&str; 2] = ["--memory-only", "yes"];

const LIBRARY: &str =
    "#!lua name=library\nredis.register_function('seven', function() return 7 end)";

fn ask(client: &mut Client, command: &str) -> String {
    client.text(&command.split(' ').collect::<Vec<_>>())
}

/// Waits until each node has its keys in one of these places.
fn until_keys(nodes: &[Server], places: &[&str]) {
    for node in nodes {
        until(&format!("the keys are in {places:?}"), || {
            places
                .contains(
                    &node
                        .client()
                        .info("persistence", "memory_only_keys")
                        .as_str(),
                )
                .then_some(())
        });
    }
}

fn cluster() -> Cluster {
    let cluster = Cluster::start(&ON);
    until_keys(&cluster.nodes, &["memory"]);
    cluster
}

fn alone(dir: &Path, more: &[&str]) -> [Server; 1] {
    let nodes = [Server::start(dir, &[&ON, more].concat())];
    until_keys(&nodes, &["memory"]);
    nodes
}

/// Ends all these nodes at the same time, and starts them again.
fn restart(nodes: &mut [Server], signal: Signal) {
    nodes.iter().for_each(|node| node.signal(signal));
    for node in &mut *nodes {
        assert_eq!(node.wait().success(), signal == Signal::TERM);
    }
    nodes.iter_mut().for_each(Server::start_again);
    nodes.iter_mut().for_each(Server::wait_until_it_answers);
}

/// A connection to a node that has answered a read.
fn serving(node: &Server) -> Client {
    let mut client = node.client();
    until("it serves", || {
        (ask(&mut client, "EXISTS -") == "0").then_some(())
    });
    client
}

/// The number of keys that match a query.
fn found(client: &mut Client, index: &str, query: &str) -> i64 {
    match client.call(&["FT.SEARCH", index, query, "LIMIT", "0", "0"]) {
        Ok(Frame::Array(items)) if let [Frame::Integer(count)] = items[..] => count,
        other => panic!("{other:?}"),
    }
}

fn is_on_disk(path: &Path, text: &str) -> bool {
    match path.read_dir() {
        Ok(entries) => entries.flatten().any(|it| is_on_disk(&it.path(), text)),
        Err(_) => String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).contains(text),
    }
}

#[test]
fn killed_leaders_and_a_clean_restart_of_all_nodes_lose_nothing() {
    let mut cluster = cluster();
    let load = Load::start(3, &cluster.ports(), 1);
    for _ in 0..2 {
        load.wait_for(2_000);
        let leader = cluster.leader(None);
        restart(&mut cluster.nodes[leader..=leader], Signal::KILL);
        until_keys(&cluster.nodes[leader..=leader], &["disk", "memory"]);
    }
    restart(&mut cluster.nodes, Signal::TERM);
    load.wait_for(2_000);
    let verdict = load.stop(1);
    for node in &cluster.nodes {
        let mut client = serving(node);
        ask(&mut client, "READONLY");
        verdict.check(&mut client);
    }
}

#[test]
fn a_cluster_that_was_killed_goes_on_empty_and_says_so() {
    let mut cluster = cluster();
    let mut client = cluster.nodes[0].client();
    let script = client.text(&["SCRIPT", "LOAD", "return 1"]);
    client.text(&["FUNCTION", "LOAD", LIBRARY]);
    for command in [
        "SET key value",
        "SWAPDB 0 1",
        "FT.CREATE index SCHEMA name TAG",
        "ACL SETUSER app on >password +@all ~*",
        "RAFT.CLUSTER SET hash-max-listpack-entries 700",
    ] {
        assert_eq!(ask(&mut client, command), "OK");
    }
    client.text(&["HSET", "large", "name", &"x".repeat(1000)]);
    client.call(&["RAFT.SNAPSHOT"]).expect("a checkpoint");
    assert_eq!(ask(&mut client, "FT.ALIASADD alias index"), "OK");
    restart(&mut cluster.nodes, Signal::KILL);
    until_keys(&cluster.nodes, &["disk", "memory"]);
    for node in &cluster.nodes {
        let mut client = serving(node);
        assert_eq!(client.info("persistence", "memory_only_resets"), "1");
        assert!(!ask(&mut client, "INFO keyspace").contains("keys="));
        assert!(ask(&mut client, "LATENCY DOCTOR").contains("All keys were lost"));
        assert!(
            client
                .text(&["EVALSHA", &script, "0"])
                .starts_with("NOSCRIPT")
        );
        assert_eq!(ask(&mut client, "FCALL seven 0"), "7");
        assert_eq!(found(&mut client, "alias", "*"), 0);
        until("the setting is in force", || {
            (client.lines(&["CONFIG", "GET", "hash-max-listpack-entries"])[1] == "700")
                .then_some(())
        });
        assert_eq!(ask(&mut client, "AUTH app password"), "OK");
    }
    assert_eq!(ask(&mut cluster.nodes[1].client(), "SET key new"), "OK");
    restart(&mut cluster.nodes, Signal::TERM);
    for node in &cluster.nodes {
        assert_eq!(serving(node).lines(&["KEYS", "*"]), ["key"]);
    }
}

#[test]
fn a_single_node_that_was_killed_keeps_its_functions() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = alone(dir.path(), &[]);
    let mut client = nodes[0].client();
    client.text(&["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(ask(&mut client, "SET key value"), "OK");
    client.call(&["RAFT.SNAPSHOT"]).expect("a checkpoint");
    restart(&mut nodes, Signal::KILL);
    let mut client = serving(&nodes[0]);
    assert_eq!(client.info("persistence", "memory_only_resets"), "1");
    assert_eq!(ask(&mut client, "FCALL seven 0"), "7");
}

#[test]
fn a_survivor_of_a_reset_closes_the_connections_that_have_used_scripts() {
    let mut cluster = cluster();
    let [mut plain, mut scripting] = [(); 2].map(|()| serving(&cluster.nodes[0]));
    scripting.text(&["SCRIPT", "LOAD", "return 1"]);
    cluster.nodes[0].pause();
    let mut other = serving(&cluster.nodes[1]);
    until("a write that the survivor lacks", || {
        (ask(&mut other, "SET key value") == "OK").then_some(())
    });
    restart(&mut cluster.nodes[1..], Signal::KILL);
    until_keys(&cluster.nodes[1..], &["memory"]);
    cluster.nodes[0].go_on();
    until("it is closed", || scripting.call(&["PING"]).err());
    assert_eq!(plain.info("persistence", "memory_only_resets"), "1");
}

#[test]
fn a_crashed_node_gets_all_types_and_its_indexes_back_without_any_disk() {
    const VALUE: &str = "jackdaws-love-my-big-sphinx-of-quartz-and-this-is-more-than-64-bytes-long";
    let mut cluster = cluster();
    let leader = cluster.leader(None);
    let (mut client, crashed) = (cluster.nodes[leader].client(), (leader + 1) % 3);
    // Each log begins to store stubs at its node's next tick.
    let mut probes = (0..).map(|number| format!("the-probe-{number}-is-here"));
    until("no log stores commands", || {
        let probe = probes.next()?;
        client.text(&["SET", "probe", &probe]);
        cluster.wait_until_all_have_everything();
        let is_stored = |node: &Server| is_on_disk(node.dir(), &probe);
        (!cluster.nodes.iter().any(is_stored)).then_some(())
    });
    assert_eq!(ask(&mut client, "FT.CREATE index SCHEMA name TEXT"), "OK");
    for number in 0..200 {
        for command in [
            format!("SET string:{number} {VALUE} EX 1000"),
            format!("HSET hash:{number} name {VALUE}"),
            format!("RPUSH list {VALUE}"),
            format!("SADD set {VALUE}{number}"),
            format!("ZADD zset {number} {VALUE}{number}"),
            format!("XADD stream * name {VALUE}"),
            format!("JSON.SET json:{number} $ {{\"name\":\"{VALUE}\"}}"),
        ] {
            let reply = client.call(&Vec::from_iter(command.split(' ')));
            assert!(!reply.expect("a reply").is_error(), "{command}");
        }
    }
    restart(&mut cluster.nodes[crashed..=crashed], Signal::KILL);
    until_keys(&cluster.nodes, &["memory"]);
    cluster.wait_until_all_have_everything();
    let mut local = cluster.nodes[crashed].client();
    ask(&mut local, "READONLY");
    assert_eq!(
        ask(&mut local, "DEBUG DIGEST"),
        ask(&mut client, "DEBUG DIGEST")
    );
    until("the index has the keys", || {
        (found(&mut local, "index", "sphinx") == 200).then_some(())
    });
    assert!(
        !cluster
            .nodes
            .iter()
            .any(|node| is_on_disk(node.dir(), VALUE))
    );
}

#[test]
fn the_mode_is_switched_node_by_node_under_load() {
    let mut cluster = Cluster::start(&["--memory-only", "no"]);
    let load = Load::start(3, &cluster.ports(), 2);
    for (value, place) in [("yes", "memory"), ("no", "disk")] {
        for node in cluster.nodes.chunks_mut(1) {
            load.wait_for(1_000);
            node[0].set_option(ON[0], value);
            restart(node, Signal::TERM);
        }
        until_keys(&cluster.nodes, &[place]);
    }
    restart(&mut cluster.nodes, Signal::KILL);
    load.wait_for(1_000);
    load.stop(2).check(&mut serving(&cluster.nodes[0]));
}

#[test]
fn a_node_that_waits_for_its_keys_answers_through_the_leader() {
    let mut cluster = cluster();
    let leader = cluster.leader(None);
    let (mut client, witness) = (cluster.nodes[leader].client(), (leader + 1) % 3);
    assert_eq!(
        ask(&mut client, "CONFIG SET snapshot-max-bytes-per-second 50kb"),
        "OK"
    );
    for key in 0..100 {
        assert_eq!(
            client.text(&["SET", &key.to_string(), &"v".repeat(40_000)]),
            "OK"
        );
    }
    restart(&mut cluster.nodes[witness..=witness], Signal::KILL);
    let mut other = serving(&cluster.nodes[witness]);
    for (command, reply) in [
        ("INCR counter", "1"),
        ("DBSIZE", "101"),
        ("READONLY", "OK"),
        ("STRLEN 7", "40000"),
    ] {
        assert_eq!(ask(&mut other, command), reply);
    }
    assert_eq!(other.info("persistence", "memory_only_keys"), "lost");
    assert!(ask(&mut other, "CLIENT TRACKING on").starts_with("LOADING"));
    let remove = format!("RAFT.NODE REMOVE {}", (leader + 2) % 3 + 1);
    let lost = format!("node {} has lost its keys", witness + 1);
    until("the leader knows of the loss", || {
        let verdict = ask(&mut client, &format!("{remove} DRYRUN"));
        (verdict.contains(&lost) && verdict.contains("would be refused")).then_some(())
    });
    let refusal = ask(&mut client, &remove);
    assert!(
        refusal.contains("no majority of them has the keys"),
        "{refusal}"
    );
    assert_eq!(
        ask(&mut client, "CONFIG SET snapshot-max-bytes-per-second auto"),
        "OK"
    );
    until_keys(&cluster.nodes[witness..=witness], &["disk", "memory"]);
    assert_eq!(ask(&mut other, "GET counter"), "1");
}

#[test]
fn a_resync_ends_although_each_write_replaces_more_than_the_leader_can_keep_for_it() {
    const REPLACE_ALL: &str =
        "for key = 1, 100 do redis.call('COPY', 'long', key, 'REPLACE') end return 1";
    let mut cluster = cluster();
    let leader = cluster.leader(None);
    let (mut client, witness) = (cluster.nodes[leader].client(), (leader + 1) % 3);
    assert_eq!(
        ask(&mut client, "CONFIG SET snapshot-max-bytes-per-second 30mb"),
        "OK"
    );
    assert_eq!(client.text(&["SET", "long", &"v".repeat(500_000)]), "OK");
    let mut write = || assert_eq!(client.text(&["EVAL", REPLACE_ALL, "0"]), "1");
    write();
    restart(&mut cluster.nodes[witness..=witness], Signal::KILL);
    let mut other = cluster.nodes[witness].client();
    until("the node has its keys", || {
        write();
        (other.info("persistence", "memory_only_keys") == "memory").then_some(())
    });
    assert_eq!(ask(&mut other, "STRLEN 100"), "500000");
}

#[test]
fn a_leader_with_the_only_copy_passes_it_on_before_it_stops() {
    let mut cluster = cluster();
    let leader = cluster.leader(None);
    cluster.nodes.swap(0, leader);
    let mut client = cluster.nodes[0].client();
    assert_eq!(
        ask(&mut client, "CONFIG SET snapshot-max-bytes-per-second 1mb"),
        "OK"
    );
    for key in 0..100 {
        assert_eq!(
            client.text(&["SET", &key.to_string(), &"v".repeat(30_000)]),
            "OK"
        );
    }
    restart(&mut cluster.nodes[1..], Signal::KILL);
    until("it sends the keys", || {
        (ask(&mut client, "INFO raft")
            .matches(",stage=snapshot,")
            .count()
            == 2)
            .then_some(())
    });
    cluster.nodes[0].stop();
    assert_eq!(ask(&mut serving(&cluster.nodes[1]), "DBSIZE"), "100");
}

#[test]
fn values_reach_the_disk_only_when_they_are_saved() {
    const VALUE: &str = "jackdaws-love-my-big-sphinx";
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = alone(dir.path(), &[]);
    let mut client = nodes[0].client();
    client
        .call(&["BLPOP", "two-ticks", "0.1"])
        .expect("a timeout");
    assert_eq!(client.text(&["SET", "key", VALUE]), "OK");
    client.call(&["RAFT.SNAPSHOT"]).expect("a checkpoint");
    assert!(!is_on_disk(dir.path(), VALUE));
    assert_eq!(ask(&mut client, "SAVE"), "OK");
    assert!(is_on_disk(&dir.path().join("dump.rdb"), VALUE));
    restart(&mut nodes, Signal::TERM);
    until_keys(&nodes, &["memory"]);
    let mut client = serving(&nodes[0]);
    assert_eq!(ask(&mut client, "GETDEL key"), VALUE);
    assert!(client.call(&["SHUTDOWN", "NOSAVE"]).is_err());
    nodes[0].wait();
    nodes[0].restart();
    assert_eq!(ask(&mut serving(&nodes[0]), "DBSIZE"), "0");
}

#[test]
fn a_full_memory_refuses_writes_or_evicts() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = alone(dir.path(), &["--maxmemory", "32mb"]);
    let (mut client, value) = (nodes[0].client(), "v".repeat(100_000));
    let refusal = (0..1000)
        .map(|key| client.text(&["SET", &key.to_string(), &value]))
        .find(|it| it != "OK");
    assert!(
        refusal.as_ref().is_some_and(|it| it.starts_with("OOM")),
        "{refusal:?}"
    );
    assert_eq!(ask(&mut client, "GET 0"), value);
    assert_eq!(
        ask(&mut client, "CONFIG SET maxmemory-policy allkeys-lru"),
        "OK"
    );
    // An entry that was under way may bring the old policy back, until the next one.
    until("the policy is in force", || {
        (client.text(&["SET", "first", &value]) == "OK").then_some(())
    });
    for key in 1000..2000 {
        assert_eq!(client.text(&["SET", &key.to_string(), &value]), "OK");
    }
    assert!(ask(&mut client, "DBSIZE").parse::<u64>().expect("a number") < 400);
}

#[test]
fn what_needs_the_disk_is_refused_with_a_reason() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("file://{}/backups", dir.path().display());
    for other in [
        ["--appendfsync", "always"],
        ["--maxdisk", "1gb"],
        ["--backup-url", &url],
    ] {
        let error = Server::refused(dir.path(), &[ON, other].concat());
        assert!(
            error.contains("does not work with memory-only, because"),
            "{error}"
        );
    }
    let nodes = alone(dir.path(), &[]);
    let other_dir = tempfile::tempdir().expect("a directory");
    let other = Server::start(other_dir.path(), &[]);
    let copy = format!("REPLICAOF 127.0.0.1 {}", other.port());
    let mut client = nodes[0].client();
    for command in [
        &copy,
        "CONFIG SET maxdisk 1gb",
        "RAFT.CLUSTER SET maxdisk 1gb",
    ] {
        let reply = ask(&mut client, command);
        assert!(
            reply.starts_with("ERR") && reply.contains("memory-only"),
            "{command}: {reply}"
        );
    }
    assert!(ask(&mut client, "WAITAOF 1 0 0").contains("appendonly is disabled"));
}

#[test]
fn replicaof_waits_for_a_silent_node_that_may_still_omit_its_keys() {
    let mut cluster = cluster();
    cluster.nodes[2].pause();
    cluster
        .nodes
        .iter_mut()
        .for_each(|node| node.set_option(ON[0], "no"));
    restart(&mut cluster.nodes[..2], Signal::TERM);
    let mut client = serving(&cluster.nodes[0]);
    until("the mode is off", || {
        (client.info("persistence", "memory_only") == "0").then_some(())
    });
    let (primary, _dir) = Server::start_temporary(&[]);
    let copy = format!("REPLICAOF 127.0.0.1 {}", primary.port());
    let reply = ask(&mut client, &copy);
    assert!(reply.contains("3 without memory-only"), "{reply}");
    restart(&mut cluster.nodes[2..], Signal::KILL);
    until("the leader has heard from the node", || {
        (ask(&mut client, &copy) == "OK").then_some(())
    });
}
