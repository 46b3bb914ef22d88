//! A cache stays a cache however its data came in, and a store is cut down only on the operator's word.

use std::path::Path;

use tests::process::{Cluster, Server, until};

use super::settings::{PATIENT, lead, ok, say, shows, value};

pub(super) const CACHE: [&str; 4] = ["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lru"];

/// Keys that [`fill`] writes: three times what the cache holds.
pub(super) const KEYS: usize = 120;
const VALUE_BYTES: usize = 50_000;

const HELD_BACK: &str = "evicts nothing, because the cluster is a store";

pub(super) fn fill(server: &Server) {
    let (mut client, value) = (server.client(), "x".repeat(VALUE_BYTES));
    for key in 0..KEYS {
        assert_eq!(client.text(&["SET", &key.to_string(), &value]), "OK");
    }
}

pub(super) fn keys(server: &Server) -> Option<usize> {
    say(server, "DBSIZE").parse().ok()
}

/// Waits for a condition with this node as the leader. On a busy machine the lead may move away in between.
fn under(leader: &Server, what: &str, holds: impl Fn() -> bool) {
    until(what, || {
        lead(leader);
        holds().then_some(())
    });
}

pub(super) fn is_cut_down(leader: &Server) {
    under(leader, "the data is cut down", || {
        keys(leader).is_some_and(|keys| (1..KEYS / 2).contains(&keys))
    });
}

pub(super) fn is_kept(leader: &Server) {
    under(leader, HELD_BACK, || {
        assert_eq!(keys(leader), Some(KEYS));
        say(leader, "LATENCY DOCTOR").contains(HELD_BACK)
    });
}

pub(super) fn becomes_cache(server: &Server, is_cache: bool) {
    shows(
        server,
        "INFO raft",
        &format!("raft_is_cache:{}", u8::from(is_cache)),
    );
}

/// A cache whose limit is so high that it keeps all keys.
fn roomy_cache(dir: &Path, options: &[&str]) -> Server {
    let server = Server::start(
        dir,
        &[&CACHE[..], &["--maxmemory", "64mb"], options].concat(),
    );
    becomes_cache(&server, true);
    fill(&server);
    server
}

#[test]
fn a_new_leader_evicts_keys_that_came_in_a_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ["--cluster-secret", "only for this test"];
    let old = roomy_cache(&dir.path().join("old"), &secret);
    ok(&old, "RAFT.SNAPSHOT");
    let through = format!("127.0.0.1:{}", old.port());
    let options = [&CACHE[..], &secret, &["--join", &through]].concat();
    let new = Server::start(&dir.path().join("new"), &options);
    is_cut_down(&new);
}

#[test]
fn a_restored_cache_is_a_cache() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut old = roomy_cache(&dir.path().join("old"), &["--backup-url", &url]);
    shows(&old, "INFO persistence", "backup_status:ok");
    old.stop();
    let options = [&CACHE[..], &["--restore", &url]].concat();
    is_cut_down(&Server::start(&dir.path().join("new"), &options));
}

#[test]
fn a_cache_evicts_what_it_has_imported_or_copied() {
    let dir = tempfile::tempdir().expect("a directory");
    let source = Server::start(&dir.path().join("source"), &[]);
    fill(&source);
    ok(&source, "SAVE");
    let file = format!("{}/dump.rdb", source.dir().display());
    let options = [&CACHE[..], &["--import", &file]].concat();
    is_cut_down(&Server::start(&dir.path().join("imported"), &options));

    let mut copy = Server::start(&dir.path().join("copy"), &CACHE);
    ok(&copy, &format!("REPLICAOF 127.0.0.1 {}", source.port()));
    until("all keys are copied", || {
        keys(&copy).filter(|keys| *keys == KEYS)
    });
    copy.kill_and_restart();
    ok(&copy, "REPLICAOF NO ONE");
    is_cut_down(&copy);
}

#[test]
fn one_mistyped_config_file_does_not_evict_from_a_store() {
    let mut cluster = Cluster::start(&PATIENT);
    cluster.nodes[0].restart_with(&[&CACHE[..], &["--evict-stored-data", "yes"]].concat());
    let mistyped = &cluster.nodes[0];
    lead(mistyped);
    fill(mistyped);
    is_kept(mistyped);
    becomes_cache(mistyped, false);

    ok(
        &cluster.nodes[1],
        "RAFT.CLUSTER SET maxmemory 2mb maxmemory-policy allkeys-lru",
    );
    is_cut_down(mistyped);
    becomes_cache(mistyped, true);
    assert!(!say(mistyped, "LATENCY DOCTOR").contains(HELD_BACK));
    lead(&cluster.nodes[1]);
    fill(&cluster.nodes[1]);
    is_cut_down(&cluster.nodes[1]);
}

/// A cache of three nodes. The Regions' indexes of slots take 2 MB.
fn cache_cluster(sharding: &str) -> Cluster {
    let limit = if sharding == "yes" { "4mb" } else { "2mb" };
    let options = [
        "--sharding",
        sharding,
        "--regions-per-node",
        "1",
        "--maxmemory",
        limit,
    ];
    let cluster = Cluster::start(&[&CACHE[..], &PATIENT, &options].concat());
    if sharding == "yes" {
        shows(&cluster.nodes[0], "INFO raft", "raft_sharding:balanced");
    }
    becomes_cache(&cluster.nodes[0], true);
    cluster
}

#[test]
fn an_election_does_not_evict_what_a_leader_without_the_policy_has_stored() {
    for (sharding, leader) in [("no", 0), ("yes", 1)] {
        let mut cluster = cache_cluster(sharding);
        cluster.nodes[0].restart_with(&["--maxmemory-policy", "noeviction"]);
        under(&cluster.nodes[leader], "the cache ends", || {
            cluster.nodes[0].client().info("raft", "raft_is_cache") == "0"
        });
        fill(&cluster.nodes[0]);
        shows(&cluster.nodes[0], "LATENCY DOCTOR", "noeviction on node 1");
        is_kept(&cluster.nodes[1]);
    }
}

#[test]
fn after_noeviction_at_a_follower_no_restart_or_election_evicts() {
    for sharding in ["no", "yes"] {
        let mut cluster = cache_cluster(sharding);
        lead(&cluster.nodes[0]);
        // A consent from the time of the cache does not cover what is stored later.
        ok(&cluster.nodes[2], "CONFIG SET evict-stored-data yes");
        ok(&cluster.nodes[2], "CONFIG SET maxmemory-policy noeviction");
        fill(&cluster.nodes[2]);
        for at in [2, 0] {
            cluster.nodes[at].kill_and_restart();
            lead(&cluster.nodes[at]);
            ok(&cluster.nodes[at], "SET 0 again");
            assert_eq!(value(&cluster.nodes[at], "maxmemory-policy"), "noeviction");
            assert_eq!(keys(&cluster.nodes[at]), Some(KEYS));
        }
        ok(&cluster.nodes[1], "RAFT.CLUSTER UNSET maxmemory-policy");
        is_kept(&cluster.nodes[0]);
        ok(&cluster.nodes[1], "CONFIG SET evict-stored-data yes");
        is_cut_down(&cluster.nodes[0]);
        becomes_cache(&cluster.nodes[0], true);
    }
}

#[test]
fn the_restart_of_a_single_node_does_not_evict_what_config_set_has_kept() {
    let (mut server, _dir) = Server::start_temporary(&CACHE);
    becomes_cache(&server, true);
    ok(&server, "CONFIG SET maxmemory-policy noeviction");
    becomes_cache(&server, false);
    fill(&server);
    server.kill_and_restart();
    is_kept(&server);
}

#[test]
fn a_former_cache_is_a_store_until_the_operator_agrees() {
    let (server, _dir) = Server::start_temporary(&CACHE);
    becomes_cache(&server, true);
    ok(&server, "RAFT.CLUSTER SET maxmemory-policy noeviction");
    becomes_cache(&server, false);
    fill(&server);
    ok(&server, "RAFT.CLUSTER SET maxmemory-policy allkeys-lfu");
    is_kept(&server);
    ok(&server, "RAFT.CLUSTER SET evict-stored-data yes");
    is_cut_down(&server);
    becomes_cache(&server, true);
}

#[test]
fn the_marker_file_of_a_cache_counts_as_consent() {
    let (mut server, dir) = Server::start_temporary(&[]);
    fill(&server);
    server.stop();
    server.restart_with(&CACHE);
    is_kept(&server);
    server.stop();
    std::fs::write(dir.path().join("cache"), "").expect("written");
    server.kill_and_restart();
    is_cut_down(&server);
    becomes_cache(&server, true);
}

#[test]
fn a_blessed_key_outlasts_eviction_and_a_failover() {
    let mut cluster = Cluster::start(&CACHE);
    let leader = cluster.leader(None);
    let node = (leader + 1) % 3;
    ok(&cluster.nodes[node], "SET oldest 1");
    assert_eq!(say(&cluster.nodes[node], "BLESS SET oldest NO-EVICT"), "1");
    cluster.nodes[leader].kill();
    let leader = cluster.leader(Some(leader));
    fill(&cluster.nodes[leader]);
    is_cut_down(&cluster.nodes[leader]);
    assert_eq!(say(&cluster.nodes[node], "GET oldest"), "1");
    shows(&cluster.nodes[node], "INFO", "blessed_keys:1");
}

#[test]
fn blessed_keys_exceed_the_limit_only_by_a_quarter() {
    for sharding in ["no", "yes"] {
        let (server, _dir) =
            Server::start_temporary(&[&CACHE[..], &["--sharding", sharding]].concat());
        let (mut client, value) = (server.client(), "x".repeat(VALUE_BYTES));
        let keys = Vec::from_iter((0..20).map(|it| it.to_string()));
        for key in &keys {
            assert_eq!(client.text(&["SET", key, ""]), "OK");
            assert_eq!(client.text(&["BLESS", "SET", key, "NO-EVICT"]), "1");
        }
        let mut replies = keys
            .iter()
            .cycle()
            .take(KEYS)
            .map(|key| client.text(&["APPEND", key, &value]));
        assert!(
            replies.any(|it| it.starts_with("OOM")),
            "sharding {sharding}"
        );
        assert_eq!(client.text(&["DBSIZE"]), "20");
        for key in &keys {
            assert_eq!(client.text(&["BLESS", "CLEAR", key, "NO-EVICT"]), "1");
        }
        client.wait_for_text(&["SET", "other", "1"], "OK");
    }
}
