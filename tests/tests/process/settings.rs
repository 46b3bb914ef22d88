//! Settings of the cluster: they reach every node and outlast restarts, and nodes that differ are reported.

mod backups;
mod every_directive;

use std::ffi::OsString;

use base::config::source::{self, Invocation};
use storage::proto::store::{ClusterSetting, ClusterSettings};
use tests::process::{Authority, CLUSTER_SECRET, Cluster, Server, free_port, until};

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
    cluster.nodes[absent].restart_with(&["--hash-max-listpack-entries", "9"]);
    ok(&cluster.nodes[follower], "RAFT.CLUSTER SET maxmemory 100mb");
    cluster.nodes[absent].kill();
    ok(
        &cluster.nodes[follower],
        "RAFT.CLUSTER SET hash-max-ziplist-entries 1 notify-keyspace-events Eh",
    );
    cluster.nodes[absent].kill_and_restart();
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
fn a_single_node_forgets_config_set_unless_the_directive_is_set_for_the_cluster() {
    let (mut server, _dir) = Server::start_temporary(&["--maxmemory-samples", "1"]);
    let samples = |server: &Server| value(server, "maxmemory-samples");
    ok(&server, "CONFIG SET maxmemory-samples 2");
    assert!(server.client().lines(&["RAFT.CLUSTER", "GET"]).is_empty());
    server.kill_and_restart();
    assert_eq!(samples(&server), "1");

    ok(&server, "RAFT.CLUSTER SET maxmemory-samples 2");
    ok(&server, "CONFIG SET maxmemory-samples 3");
    ok(&server, "CONFIG SET LOCAL maxmemory-samples 4");
    ok(&server, "RAFT.CLUSTER SET lfu-log-factor 4");
    assert_eq!(samples(&server), "4");
    let reported = "maxmemory-samples is set to 3 for the cluster, but it is 4 on node 1.";
    assert!(say(&server, "LATENCY DOCTOR").contains(reported));
    server.kill_and_restart();
    gets(&server, "maxmemory-samples", "3");
    server.stop();
    server.kill_and_restart();
    assert_eq!(
        samples(&server),
        "3",
        "from the checkpoint, before the first client"
    );
    ok(&server, "RAFT.CLUSTER UNSET maxmemory-samples");
    assert_eq!(samples(&server), "1");
}

#[test]
fn a_joining_node_adopts_an_earlier_config_set_of_the_first_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ["--cluster-secret", CLUSTER_SECRET];
    let first = Server::start(&dir.path().join("first"), &secret);
    ok(&first, "CONFIG SET slowlog-max-len 1");
    let through = format!("127.0.0.1:{}", first.port());
    let options = [secret, ["--join", &through]].concat();
    let second = Server::start(&dir.path().join("second"), &options);
    gets(&second, "slowlog-max-len", "1");
}

#[test]
fn without_a_quorum_only_a_local_change_works() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "200"]);
    cluster.nodes[1..].iter_mut().for_each(Server::kill);
    let node = &cluster.nodes[0];
    let refusal = say(node, "CONFIG SET maxclients 77 zone north");
    assert!(
        refusal.contains("not executed. CONFIG SET LOCAL"),
        "{refusal}"
    );
    assert_ne!(value(node, "maxclients"), "77");
    assert_eq!(value(node, "zone"), "");
    ok(node, "CONFIG SET zone north");
    ok(node, "CONFIG SET LOCAL maxclients 77");
    assert_eq!(value(node, "maxclients"), "77");
    let refusal = say(node, "CONFIG SET LOCAL maxmemory-policy allkeys-lru");
    assert!(refusal.contains("the same on all nodes"), "{refusal}");
}

#[test]
fn config_set_reaches_all_nodes_from_a_transaction_and_during_a_pause() {
    let cluster = Cluster::start(&PATIENT);
    lead(&cluster.nodes[0]);
    let client = &mut cluster.nodes[1].client();
    client.text(&["MULTI"]);
    client.text(&["CONFIG", "SET", "timeout", "3600", "masterauth", "canary"]);
    client.text(&["SET", "key", "1"]);
    assert_eq!(client.lines(&["EXEC"]), ["OK", "OK"]);
    gets(&cluster.nodes[2], "masterauth", "canary");
    assert_eq!(
        client.lines(&["RAFT.CLUSTER", "GET"]),
        ["timeout", "3600", "masterauth", "(redacted)"]
    );
    ok(&cluster.nodes[1], "CLIENT PAUSE 600000 WRITE");
    ok(&cluster.nodes[1], "CONFIG SET timeout 7200");
    gets(&cluster.nodes[2], "timeout", "7200");
}

#[test]
fn a_node_that_cannot_use_a_value_says_so_and_takes_the_others() {
    let dir = tempfile::tempdir().expect("a directory");
    let files = Authority::new().write(dir.path(), "node");
    let cluster = Cluster::start_with(&PATIENT, |at, _| match at {
        2 => [
            files.options(),
            vec!["--tls-port".to_owned(), free_port().to_string()],
        ]
        .concat(),
        _ => Vec::new(),
    });
    let (aside, with_tls) = (dir.path().join("aside"), &cluster.nodes[2]);
    std::fs::rename(&files.key, &aside).expect("moved");
    let command = "CONFIG SET tls-session-cache-size 7 timeout 3600";
    assert!(say(with_tls, command).contains("Unable to update TLS"));
    assert_eq!(value(&cluster.nodes[0], "timeout"), "0");

    ok(&cluster.nodes[0], command);
    gets(with_tls, "timeout", "3600");
    assert_ne!(value(with_tls, "tls-session-cache-size"), "7");
    let problem = "cannot apply the cluster's tls-session-cache-size";
    shows(with_tls, "LATENCY DOCTOR", problem);
    std::fs::rename(&aside, &files.key).expect("moved");
    gets(with_tls, "tls-session-cache-size", "7");
    assert!(!say(with_tls, "LATENCY DOCTOR").contains(problem));
}

#[test]
fn an_edited_configuration_that_has_no_effect_is_reported() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log").display().to_string();
    let mut server = Server::start(&dir.path().join("data"), &["--logfile", &log]);
    ok(&server, "RAFT.CLUSTER SET maxmemory 2gb masterauth canary");
    assert!(!say(&server, "LATENCY DOCTOR").contains("no effect"));
    // Even the default counts, if a line names it.
    server.restart_with(&["--maxmemory", "0", "--masterauth", "canary2"]);
    let why = "configuration has no effect, because 2gb is set for the cluster";
    shows(&server, "LATENCY DOCTOR", why);
    let log = std::fs::read_to_string(log).expect("a log");
    for text in [log, say(&server, "LATENCY DOCTOR")] {
        assert!(text.contains(why), "{text}");
        assert!(
            text.contains("UNSET masterauth") && !text.contains("canary"),
            "{text}"
        );
    }
    ok(&server, "RAFT.CLUSTER UNSET maxmemory masterauth");
    assert_eq!(value(&server, "masterauth"), "canary2");
    assert!(!say(&server, "LATENCY DOCTOR").contains("no effect"));
}

#[test]
fn config_rewrite_saves_the_settings_of_the_cluster_and_older_overrides() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("tinykv.conf");
    std::fs::write(&file, "maxmemory 1gb\n").expect("written");
    let Ok(Invocation::Serve(config)) = source::from_args([OsString::from(&file)]) else {
        panic!("the file is refused");
    };
    let stored = [
        ("maxmemory", "7", 1),
        ("lfu-log-factor", "7", 1),
        ("lfu-log-factor@3", "8", 2),
        ("lfu-log-factor@2", "9", 3),
    ];
    let values = stored.map(|(name, value, version)| {
        let value = value.to_owned();
        (name.to_owned(), ClusterSetting { value, version })
    });
    let settings = ClusterSettings {
        version: 3,
        values: values.into(),
        ..ClusterSettings::default()
    };
    config.adopt(&settings).expect("adopted");
    assert_eq!(config.conflicts().len(), 1);
    config.rewrite().expect("rewritten");
    assert!(config.conflicts().is_empty());
    assert_eq!(
        std::fs::read_to_string(&file).expect("a file"),
        "maxmemory 7\n# Generated by CONFIG REWRITE\nlfu-log-factor 9\n"
    );
}

#[test]
fn nodes_that_differ_are_reported_until_they_agree() {
    let cluster = Cluster::start(&PATIENT);
    ok(
        &cluster.nodes[1],
        "CONFIG SET LOCAL maxmemory 1gb notify-keyspace-events KEA",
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
    ok(&cluster.nodes[0], "CONFIG SET maxmemory 2gb");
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
    let (server, _dir) = Server::start_temporary(&[]);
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
            "SET maxmemory 1gb zone north",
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
