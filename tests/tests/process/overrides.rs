//! CONFIG SET of a directive that the leader applies has its effect at any node, for as long as that node keeps the value.

use tests::process::{CLUSTER_SECRET, Cluster, Server, until};

use super::cache_or_store::{CACHE, KEYS, becomes_cache, fill, is_cut_down, is_kept, keys};
use super::settings::{PATIENT, gets, lead, ok, restart, say, shows, value};

const ENTRIES: &str = "hash-max-listpack-entries";

#[test]
fn after_noeviction_at_a_follower_no_leader_evicts() {
    // The Regions' indexes of slots take 2 MB.
    for (sharding, limit) in [("no", "2mb"), ("yes", "4mb")] {
        let mut cluster = Cluster::start(
            &[
                &CACHE[..],
                &PATIENT,
                &[
                    "--sharding",
                    sharding,
                    "--regions-per-node",
                    "1",
                    "--maxmemory",
                    limit,
                ],
            ]
            .concat(),
        );
        if sharding == "yes" {
            shows(&cluster.nodes[0], "INFO raft", "raft_sharding:balanced");
        }
        becomes_cache(&cluster.nodes[0], true);
        lead(&cluster.nodes[0]);
        ok(&cluster.nodes[2], "CONFIG SET maxmemory-policy noeviction");
        restart(&mut cluster.nodes[1], &[]);
        for leader in &cluster.nodes[..2] {
            lead(leader);
            fill(leader);
            assert_eq!(keys(leader), Some(KEYS));
        }
        shows(
            &cluster.nodes[0],
            "LATENCY DOCTOR",
            "All nodes use the value of node 3",
        );
        restart(&mut cluster.nodes[2], &[]);
        cluster
            .nodes
            .iter()
            .for_each(|it| gets(it, "maxmemory-policy", "allkeys-lru"));
        fill(&cluster.nodes[0]);
        is_cut_down(&cluster.nodes[0]);
    }
}

#[test]
fn a_policy_that_evicts_reaches_the_leader_too() {
    let cluster = Cluster::start(
        &[
            &PATIENT[..],
            &["--maxmemory", "2mb", "--evict-stored-data", "yes"],
        ]
        .concat(),
    );
    lead(&cluster.nodes[0]);
    ok(&cluster.nodes[1], "CONFIG SET maxmemory-policy allkeys-lru");
    fill(&cluster.nodes[1]);
    is_cut_down(&cluster.nodes[0]);
}

#[test]
fn the_newest_value_holds_until_its_node_loses_it_or_leaves() {
    let mut cluster = Cluster::start(&PATIENT);
    lead(&cluster.nodes[0]);
    ok(
        &cluster.nodes[1],
        &format!("CONFIG SET {ENTRIES} 1 maxmemory 1gb"),
    );
    gets(&cluster.nodes[0], ENTRIES, "1");
    say(&cluster.nodes[1], "HSET hash a 1 b 2");
    assert_eq!(say(&cluster.nodes[1], "OBJECT ENCODING hash"), "hashtable");
    assert_eq!(value(&cluster.nodes[0], "maxmemory"), "0");

    ok(
        &cluster.nodes[2],
        &format!("CONFIG SET {ENTRIES} 2 maxmemory-samples 9"),
    );
    gets(&cluster.nodes[1], ENTRIES, "2");
    restart(&mut cluster.nodes[2], &["--maxmemory-samples", "9"]);
    gets(&cluster.nodes[0], ENTRIES, "1");
    assert_eq!(value(&cluster.nodes[0], "maxmemory-samples"), "9");

    ok(&cluster.nodes[0], "RAFT.CLUSTER SET maxmemory-samples 8");
    gets(&cluster.nodes[2], "maxmemory-samples", "8");
    ok(&cluster.nodes[0], "RAFT.CLUSTER UNSET maxmemory-samples");
    gets(&cluster.nodes[0], "maxmemory-samples", "5");
    ok(&cluster.nodes[0], "RAFT.NODE REMOVE 2");
    gets(&cluster.nodes[0], ENTRIES, "512");
}

#[test]
fn a_joining_node_adopts_an_earlier_config_set_of_the_first_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ["--cluster-secret", CLUSTER_SECRET];
    let first = Server::start(&dir.path().join("first"), &secret);
    ok(&first, &format!("CONFIG SET {ENTRIES} 1"));
    let through = format!("127.0.0.1:{}", first.port());
    let second = Server::start(
        &dir.path().join("second"),
        &[secret, ["--join", &through]].concat(),
    );
    gets(&second, ENTRIES, "1");
}

#[test]
fn without_a_leader_nothing_changes() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "200"]);
    cluster.nodes[1..].iter_mut().for_each(Server::kill);
    let node = &cluster.nodes[0];
    let command = format!("CONFIG SET {ENTRIES} 1 maxclients 77");
    until("the refusal", || {
        say(node, &command).starts_with("CLUSTERDOWN").then_some(())
    });
    assert_eq!(value(node, ENTRIES), "512");
    assert_ne!(value(node, "maxclients"), "77");
    ok(node, "CONFIG SET maxclients 77");
}

#[test]
fn a_store_is_not_cut_down_to_a_limit_that_the_client_has_not_seen() {
    let cluster = Cluster::start(&[&PATIENT[..], &["--maxmemory", "2mb"]].concat());
    lead(&cluster.nodes[0]);
    ok(
        &cluster.nodes[1],
        "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru",
    );
    fill(&cluster.nodes[1]);
    is_kept(&cluster.nodes[0]);
}
