//! Settings of the cluster: they reach every node, outlast what CONFIG SET does not, and nodes that differ are reported.

use std::ffi::OsString;

use base::config::source::{self, Invocation};
use rustix::process::Signal;
use storage::proto::store::{ClusterSetting, ClusterSettings};
use tests::process::{Cluster, Server, until};

pub(super) const PATIENT: [&str; 2] = ["--election-hold-ms", "30000"];

pub(super) fn say(server: &Server, command: &str) -> String {
    server
        .client()
        .text(&command.split(' ').collect::<Vec<_>>())
}

pub(super) fn ok(server: &Server, command: &str) {
    assert_eq!(say(server, command), "OK", "{command}");
}

/// Waits until the reply has this part.
pub(super) fn shows(server: &Server, command: &str, part: &str) {
    until(part, || say(server, command).contains(part).then_some(()));
}

pub(super) fn lead(server: &Server) {
    let field = |name| server.client().info("raft", name);
    until("the node leads", || {
        let leads = field("raft_role") == "leader";
        if !leads {
            say(
                server,
                &format!("RAFT.TRANSFER_LEADER {}", field("raft_node_id")),
            );
        }
        leads.then_some(())
    });
}

/// Stops it with a last checkpoint and a last backup of the log.
pub(super) fn stop(server: &mut Server) {
    server.signal(Signal::TERM);
    assert!(server.wait().success());
}

pub(super) fn restart(server: &mut Server, options: &[&str]) {
    server.kill();
    server.add_options(options);
    server.start_again();
    server.wait_until_it_answers();
}

pub(super) fn value(server: &Server, name: &str) -> String {
    server.client().lines(&["CONFIG", "GET", name]).remove(1)
}

pub(super) fn gets(server: &Server, name: &str, wanted: &str) {
    until(name, || (value(server, name) == wanted).then_some(()));
}

#[test]
fn a_setting_reaches_nodes_that_run_restart_and_join() {
    let (dir, mut cluster) = (
        tempfile::tempdir().expect("a directory"),
        Cluster::start(&PATIENT),
    );
    let leader = cluster.leader(None);
    let (follower, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[absent].kill();
    restart(
        &mut cluster.nodes[absent],
        &["--hash-max-listpack-entries", "9"],
    );
    ok(&cluster.nodes[follower], "RAFT.CLUSTER SET maxmemory 100mb");
    cluster.nodes[absent].kill();
    ok(
        &cluster.nodes[follower],
        "RAFT.CLUSTER SET hash-max-ziplist-entries 1 notify-keyspace-events Eh",
    );
    restart(&mut cluster.nodes[absent], &[]);
    let joined = cluster.join(dir.path());

    for (number, node) in cluster.nodes.iter().chain([&joined]).enumerate() {
        gets(node, "notify-keyspace-events", "hE");
        assert_eq!(value(node, "maxmemory"), "104857600");
        let mut subscriber = node.client();
        subscriber
            .call(&["SUBSCRIBE", "__keyevent@0__:hset"])
            .expect("subscribed");
        lead(node);
        let key = number.to_string();
        say(node, &format!("HSET {key} a 1 b 2"));
        assert_eq!(say(node, &format!("OBJECT ENCODING {key}")), "hashtable");
        let event = subscriber.reply().expect("an event");
        assert_eq!(
            event.as_slice().expect("a message")[2].as_str(),
            Some(&*key)
        );
    }
    let get = |pattern: &[&str]| {
        joined
            .client()
            .lines(&[&["RAFT.CLUSTER", "GET"], pattern].concat())
    };
    assert_eq!(get(&["MAXM*"]), ["maxmemory", "104857600"]);
    ok(
        &joined,
        "RAFT.CLUSTER UNSET maxmemory hash-max-listpack-entries",
    );
    assert_eq!(get(&[]), ["notify-keyspace-events", "hE"]);
    gets(&cluster.nodes[absent], "hash-max-listpack-entries", "9");
    gets(&joined, "hash-max-listpack-entries", "512");
}

#[test]
fn the_last_command_wins_and_a_restart_restores_the_cluster_value() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut server = Server::start(dir.path(), &["--maxmemory-samples", "1"]);
    let samples = |server: &Server| value(server, "maxmemory-samples");
    for _ in 0..2 {
        ok(&server, "RAFT.CLUSTER SET maxmemory-samples 2");
        assert_eq!(samples(&server), "2");
        assert!(!say(&server, "LATENCY DOCTOR").contains("maxmemory-samples"));
        ok(&server, "CONFIG SET maxmemory-samples 3");
        ok(&server, "RAFT.CLUSTER SET lfu-log-factor 4");
        assert_eq!(samples(&server), "3");
        let reported = "maxmemory-samples is set to 2 for the cluster, but after CONFIG SET it is 3 on node 1.";
        assert!(say(&server, "LATENCY DOCTOR").contains(reported));
    }
    restart(&mut server, &[]);
    gets(&server, "maxmemory-samples", "2");
    stop(&mut server);
    restart(&mut server, &[]);
    assert_eq!(
        samples(&server),
        "2",
        "from the checkpoint, before the first client"
    );
    ok(&server, "RAFT.CLUSTER UNSET maxmemory-samples");
    assert_eq!(samples(&server), "1");
}

#[test]
fn config_rewrite_saves_only_own_values() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("tinykv.conf");
    std::fs::write(&file, "maxmemory 1gb\n").expect("written");
    let Ok(Invocation::Serve(config)) = source::from_args([OsString::from(&file)]) else {
        panic!("the file is refused");
    };
    let seven = |name: &str| {
        (
            name.to_owned(),
            ClusterSetting {
                value: "7".to_owned(),
                version: 1,
            },
        )
    };
    let values = ["maxmemory", "maxmemory-samples", "lfu-log-factor"]
        .map(seven)
        .into();
    config
        .adopt(&ClusterSettings { version: 1, values })
        .expect("adopted");
    config.set(&[("lfu-log-factor", "8")]).expect("set");
    config.rewrite().expect("rewritten");
    assert_eq!(config.load().maxmemory_bytes, 7);
    let text = std::fs::read_to_string(&file).expect("a file");
    assert_eq!(
        text,
        "maxmemory 1gb\n# Generated by CONFIG REWRITE\nlfu-log-factor 8\n"
    );
}

#[test]
fn nodes_that_differ_are_reported_until_they_agree() {
    let cluster = Cluster::start(&PATIENT);
    ok(
        &cluster.nodes[1],
        "CONFIG SET maxmemory 1gb notify-keyspace-events KEA",
    );
    for node in &cluster.nodes {
        shows(
            node,
            "INFO raft",
            "raft_settings_differ:notify-keyspace-events,maxmemory\r",
        );
    }
    shows(
        &cluster.nodes[0],
        "LATENCY DOCTOR",
        "maxmemory is 0 on nodes 1, 3 and 1gb on node 2.",
    );
    ok(&cluster.nodes[0], "RAFT.CLUSTER SET maxmemory 2gb");
    for node in &cluster.nodes {
        shows(
            node,
            "INFO raft",
            "raft_settings_differ:notify-keyspace-events\r",
        );
    }
    assert!(!say(&cluster.nodes[0], "LATENCY DOCTOR").contains("maxmemory is"));
}

#[test]
fn a_wrong_command_changes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = Server::start(dir.path(), &[]);
    for (rest, reason) in [
        ("SET", "wrong number"),
        ("UNSET", "wrong number"),
        ("SET maxmemory 1gb maxmemory-policy", "wrong number"),
        (
            "SET maxmemory 1gb maxmemory-policy lru",
            "one of the following",
        ),
        ("SET maxmemory 1gb MAXMEMORY 2gb", "twice"),
        (
            "SET maxmemory 1gb loglevel debug",
            "send CONFIG SET to each node",
        ),
        ("SET port 1", "in the file"),
        ("SET cache yes", "no directive"),
        ("UNSET cache", "no directive"),
    ] {
        let reply = say(&server, &format!("RAFT.CLUSTER {rest}"));
        assert!(
            reply.starts_with("ERR") && reply.contains(reason),
            "{rest}: {reply}"
        );
    }
    assert!(server.client().lines(&["RAFT.CLUSTER", "GET"]).is_empty());
    assert_eq!(value(&server, "maxmemory"), "0");
}

#[test]
fn settings_travel_in_backups_and_their_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut old = Server::start(&dir.path().join("old"), &["--backup-url", &url]);
    shows(&old, "INFO persistence", "backup_status:ok");
    ok(&old, "RAFT.CLUSTER SET maxmemory 100mb");
    assert!(!say(&old, "RAFT.BACKUP").starts_with("ERR"));
    ok(&old, "RAFT.CLUSTER SET script-max-work-ms 77");
    stop(&mut old);
    let new = Server::start(
        &dir.path().join("new"),
        &["--restore", &url, "--maxmemory", "1gb"],
    );
    assert_eq!(value(&new, "maxmemory"), "104857600");
    assert_eq!(value(&new, "script-max-work-ms"), "77");
}
