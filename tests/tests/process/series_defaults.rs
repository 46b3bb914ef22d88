//! The directives `ts-*` reach all replicas through the log.

use tests::process::{Client, Cluster, Server, until};

use super::labels::{frames, last, shard};
use super::settings::{PATIENT, gets, lead, ok};
use crate::dialects::call;

const DIRECTIVES: [&str; 6] = [
    "--ts-compaction-policy",
    "sum:10m:0;max:1s:1h:5m",
    "--ts-duplicate-policy",
    "sum",
    "--ts-retention-policy",
    "5000",
];

/// Creates series in all ways, and writes to a destination that follows `ts-duplicate-policy`.
const WRITES: [&str; 6] = [
    "TS.ADD a 1 1; TS.ADD a 1 2; TS.ADD a 11 4; TS.CREATE plain",
    "TS.INCRBY {b} 1 TIMESTAMP 1 LABELS room hall; TS.ADD {b} 21 5",
    "TS.CREATE c; MULTI; INCR {c}n; DEL c; TS.ADD c 1 1; TS.ADD c 31 6; EXEC",
    r#"EVAL "redis.call('incr', KEYS[2]) return redis.call('ts.add', KEYS[1], 1, 1)" 2 d {d}n; TS.ADD d 41 7"#,
    "TS.ADD a_SUM_10 0 10; TS.MADD a 21 1 a_SUM_10 10 100",
    "TS.ADD e 1 1 ON_DUPLICATE; TS.ADD f 1 1 LABELS on_duplicate skip",
];

fn state(client: &mut Client) -> Vec<resp::Frame> {
    frames(
        client,
        "TS.MRANGE - + WITHLABELS FILTER aggregation=(SUM,MAX); TS.RANGE a - +; TS.INFO plain; TS.INFO d_MAX_1000_5; MGET {c}n {d}n; DBSIZE",
    )
}

#[test]
fn replicas_follow_the_leader_of_each_entry() {
    let mut cluster = Cluster::start(&PATIENT);
    lead(&cluster.nodes[0]);
    ok(
        &cluster.nodes[2],
        "CONFIG SET ts-compaction-policy sum:10m:0",
    );
    ok(
        &cluster.nodes[0],
        "RAFT.CLUSTER SET ts-duplicate-policy sum",
    );
    gets(&cluster.nodes[0], "ts-compaction-policy", "sum:10m:0d");
    cluster.nodes[1].kill();
    last(&mut cluster.nodes[2].client(), WRITES[0]);
    ok(
        &cluster.nodes[2],
        "CONFIG SET ts-compaction-policy min:10m:0",
    );
    // This node executes those writes only now, when its own directives differ.
    cluster.nodes[1].restart_with(&["--ts-chunk-size-bytes", "128"]);
    gets(&cluster.nodes[1], "ts-compaction-policy", "min:10m:0d");
    cluster.nodes[0].kill();
    cluster.leader(Some(0));
    for node in &cluster.nodes[1..] {
        lead(node);
        let client = &mut node.client();
        last(
            client,
            "DEL b b_MIN_10; TS.MADD a 11 0; TS.ADD b 1 5; TS.ADD b 1 1; TS.ADD b 11 0",
        );
        assert_eq!(
            call(client, "TS.MGET FILTER time_bucket=10"),
            "[[a_SUM_10 [] [0 3]] [b_MIN_10 [] [0 6]]]"
        );
    }
}

#[test]
fn regions_and_a_replica_with_other_directives_get_the_same_series() {
    let ((plain, _one), (replica, _two)) = (
        Server::start_temporary(&DIRECTIVES),
        Server::start_temporary(&[]),
    );
    let (sharded, _three) =
        Server::start_temporary(&[&DIRECTIVES[..], &["--regions-per-node", "3"]].concat());
    let follow = |mark: &str| {
        ok(&plain, &format!("SET mark {mark}"));
        until(mark, || {
            (call(&mut replica.client(), "GET mark") == mark).then_some(())
        });
    };
    ok(&replica, &format!("REPLICAOF 127.0.0.1 {}", plain.port()));
    follow("copied");
    shard(&mut sharded.client(), "ON", "balanced");
    ok(&sharded, "SET mark changed");
    for commands in WRITES {
        let [one, other] = [&plain, &sharded].map(|it| frames(&mut it.client(), commands));
        assert_eq!(one, other, "{commands}");
    }
    follow("changed");
    let expected = state(&mut plain.client());
    assert_eq!(state(&mut sharded.client()), expected);
    assert_eq!(state(&mut replica.client()), expected);
    assert_eq!(
        call(&mut replica.client(), "TS.RANGE a_SUM_10 - +"),
        "[[0 13] [10 104]]"
    );
}

#[test]
fn with_cluster_enabled_a_new_series_needs_a_hash_tag() {
    let (server, _dir) =
        Server::start_temporary(&[&DIRECTIVES[..], &["--cluster-enabled", "yes"]].concat());
    let client = &mut server.client();
    last(client, "TS.ADD a 1 1; FLUSHALL");
    assert!(
        call(client, "RAFT.SHARD ON DRYRUN SAMPLE 1").contains("would fail if a compaction rule")
    );
    shard(client, "ON", "balanced");
    assert!(call(client, "TS.ADD a 1 1").contains("ts-compaction-policy"));
    assert_eq!(
        last(client, "TS.ADD {a} 1 1; TS.CREATE a; TS.ADD a 1 1; DBSIZE"),
        "4"
    );
}
