//! Directives of Redis that protect something take effect or are refused, and Sentinels of Redis do not decide about a copy.

use tests::process::{Cluster, Server, becomes, expect_part, free_port, say, until};

const WRITING_SCRIPT: &str = "EVAL return(redis.call('del','key')) 0";

#[test]
fn a_single_node_with_min_replicas_writes_only_while_it_has_a_replica() {
    let ((server, _dir), (mut copy, _other)) =
        (Server::start_temporary(&[]), Server::start_temporary(&[]));
    let (client, queuing) = (&mut server.client(), &mut server.client());
    expect_part(client, "SET key 1", "OK");
    expect_part(queuing, "MULTI", "OK");
    expect_part(queuing, "DEL key", "QUEUED");
    expect_part(client, "CONFIG SET min-slaves-to-write 1", "OK");
    expect_part(queuing, "EXEC", "because of: NOREPLICAS");
    for write in ["DEL key", "BLPOP jobs 0", "FLUSHALL", WRITING_SCRIPT] {
        expect_part(client, write, "NOREPLICAS");
    }
    for read in ["GET key", "EVAL return(redis.call('get','key')) 0"] {
        assert_eq!(say(client, read), "1");
    }
    expect_part(client, "LATENCY DOCTOR", "min-replicas-to-write is 1");

    let follow = format!("REPLICAOF 127.0.0.1 {}", server.port());
    expect_part(&mut copy.client(), &follow, "OK");
    becomes(client, "SET key 2", "OK");
    assert_eq!(client.info("replication", "min_slaves_good_slaves"), "1");
    copy.kill();
    becomes(client, "SET key 3", "NOREPLICAS");
    expect_part(client, "CONFIG SET min-replicas-max-lag 0", "OK");
    assert_eq!(say(client, WRITING_SCRIPT), "1");
}

#[test]
fn min_replicas_counts_nodes_through_their_failures() {
    let options = [
        "--min-replicas-to-write",
        "2",
        "--min-replicas-max-lag",
        "1",
    ];
    let mut cluster = Cluster::start(&[&options[..], &["--election-hold-ms", "30000"]].concat());
    let leader = cluster.leader(None);
    let (follower, lost) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut clients = [leader, follower].map(|at| cluster.nodes[at].client());
    let mut all_get = |part| {
        for client in &mut clients {
            becomes(client, "SET other 1", part);
        }
    };
    all_get("OK");
    cluster.nodes[lost].pause();
    all_get("NOREPLICAS");
    cluster.nodes[lost].go_on();
    all_get("OK");
    cluster.nodes[lost].kill();
    all_get("NOREPLICAS");

    // Both replicas execute the refusal of a script alike.
    let [at_leader, at_follower] = &mut clients;
    expect_part(at_leader, "CONFIG SET LOCAL min-replicas-to-write 1", "OK");
    becomes(at_leader, "SET key 1", "OK");
    expect_part(at_follower, WRITING_SCRIPT, "NOREPLICAS");
    for client in &mut clients {
        expect_part(client, "READONLY", "OK");
        assert_eq!(say(client, "GET key"), "1");
    }
}

#[test]
fn a_silent_node_counts_for_the_lag_and_a_killed_one_does_not() {
    let mut cluster = Cluster::start(&[
        "--min-replicas-to-write",
        "2",
        "--min-replicas-max-lag",
        "3600",
    ]);
    let leader = cluster.leader(None);
    let (silent, killed) = ((leader + 1) % 3, (leader + 2) % 3);
    let client = &mut cluster.nodes[leader].client();
    becomes(client, "SET key 1", "OK");
    cluster.nodes[silent].pause();
    becomes(client, "INFO raft", "active=0");
    becomes(client, "SET key 2", "OK");
    cluster.nodes[silent].go_on();
    cluster.nodes[killed].kill();
    becomes(client, "SET key 3", "NOREPLICAS");
}

#[test]
fn replica_priority_decides_who_leads() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let first = cluster.leader(None);
    let (preferred, other) = ((first + 1) % 3, (first + 2) % 3);
    let mut clients: Vec<_> = cluster.nodes.iter().map(Server::client).collect();
    expect_part(
        &mut clients[preferred],
        "CONFIG SET replica-priority 10",
        "OK",
    );
    becomes(&mut clients[preferred], "INFO raft", "raft_role:leader");

    // Only the node of last resort has the newest write. It must lead, or nobody could.
    expect_part(&mut clients[first], "CONFIG SET slave-priority 0", "OK");
    cluster.nodes[other].kill();
    expect_part(&mut clients[preferred], "SET key kept", "OK");
    cluster.nodes[preferred].kill();
    cluster.nodes[other].restart();
    let client = &mut cluster.nodes[other].client();
    becomes(client, "INFO raft", "raft_role:leader");
    becomes(client, "GET key", "kept");
}

#[test]
fn a_leader_with_replica_priority_zero_is_reported() {
    let cluster = Cluster::start(&["--replica-priority", "0"]);
    let client = &mut cluster.nodes[0].client();
    becomes(client, "SET key 1", "OK");
    becomes(
        client,
        "LATENCY DOCTOR",
        "although its replica-priority is 0",
    );
}

#[test]
fn a_copy_obeys_replica_serve_stale_data_no() {
    let ((mut source, _dir), (copy, _other)) = (
        Server::start_temporary(&[]),
        Server::start_temporary(&["--replica-serve-stale-data", "no"]),
    );
    let (client, queuing) = (&mut copy.client(), &mut copy.client());
    expect_part(client, "SET key former", "OK");
    expect_part(
        client,
        &format!("REPLICAOF 127.0.0.1 {}", free_port()),
        "OK",
    );
    for read in ["GET key", "PING", "EVAL return(redis.call('get','key')) 0"] {
        expect_part(client, read, "MASTERDOWN");
    }
    expect_part(client, "RAFT.SNAPSHOT", "OK");
    expect_part(&mut source.client(), "SET key copied", "OK");
    expect_part(
        client,
        &format!("REPLICAOF 127.0.0.1 {}", source.port()),
        "OK",
    );
    until("the copy is there", || {
        let reply = say(client, "GET key");
        assert_ne!(reply, "former");
        (reply == "copied").then_some(())
    });
    expect_part(queuing, "MULTI", "OK");
    expect_part(queuing, "GET key", "QUEUED");
    source.kill();
    becomes(client, "INFO replication", "master_link_status:down");
    expect_part(client, "GET key", "MASTERDOWN");
    expect_part(queuing, "EXEC", "because of: MASTERDOWN");
    expect_part(client, "CONFIG SET replica-serve-stale-data yes", "OK");
    expect_part(client, "GET key", "copied");
}

#[test]
fn a_sentinel_neither_ends_a_copy_nor_begins_it_again() {
    let ((source, _dir), (copy, _other)) = (
        Server::start_temporary(&[]),
        Server::start_temporary(&["--replica-priority", "1"]),
    );
    let (operator, sentinel) = (&mut copy.client(), &mut copy.client());
    let follow = format!("SLAVEOF 127.0.0.1 {}", source.port());
    expect_part(sentinel, "CLIENT SETNAME sentinel-0a1b2c3d-cmd", "OK");
    expect_part(
        operator,
        &format!("REPLICAOF 127.0.0.1 {}", free_port()),
        "OK",
    );
    assert_eq!(sentinel.info("replication", "slave_priority"), "0");
    expect_part(sentinel, "SLAVEOF NO ONE", "only an operator");
    // As after a failover among the servers that are copied.
    expect_part(sentinel, &follow, "OK");
    becomes(operator, "INFO replication", "master_link_status:up");
    assert!(!say(operator, "LATENCY DOCTOR").contains("Sentinel"));

    expect_part(operator, "REPLICAOF NO ONE", "OK");
    expect_part(operator, "SET key new", "OK");
    expect_part(sentinel, "MULTI", "OK");
    expect_part(sentinel, &follow, "only an operator");
    expect_part(sentinel, "CLIENT KILL TYPE normal", "QUEUED");
    expect_part(sentinel, "EXEC", "EXECABORT");
    expect_part(operator, "APPEND key er", "5");
    expect_part(operator, "LATENCY DOCTOR", "SENTINEL RESET");
}

#[test]
fn each_unsupported_safeguard_gets_its_own_warning() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let unmet = [
        ["--syslog-enabled", "yes"],
        ["--hide-user-data-from-log", "yes"],
        ["--replica-announced", "no"],
        ["--aof-load-truncated", "no"],
        ["--cluster-allow-pubsubshard-when-down", "no"],
    ];
    let logfile = ["--logfile", log.to_str().expect("UTF-8")];
    let (server, _dir) = Server::start_temporary(&[unmet.as_flattened(), &logfile].concat());
    let logged = std::fs::read_to_string(&log).expect("the log");
    for [name, _] in unmet {
        assert!(
            logged.contains(&format!("{name} has no effect: ")),
            "{logged}"
        );
    }
    let client = &mut server.client();
    expect_part(client, "CONFIG SET syslog-enabled yes", "logs to logfile");
}
