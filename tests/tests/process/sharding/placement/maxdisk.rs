//! `maxdisk` limits the sum of the Regions on each node, whoever leads them.

use tests::process::until;

use super::{Placed, say};
use crate::maxdisk::{CACHE, KEYS, count, is_within_limit, write, write_until_full};
use crate::search::memory::{WORDS, index_bytes, write_words};
use crate::settings::{PATIENT, ok, shows};

#[test]
fn every_node_of_a_cache_keeps_the_limit() {
    let cluster = Placed::start(4, &PATIENT);
    ok(&cluster.nodes[&1], &format!("RAFT.CLUSTER SET {CACHE}"));
    shows(&cluster.nodes[&1], "INFO raft", "raft_is_cache:1");
    let mut client = cluster.client(1);
    write(&mut client, 0..3 * KEYS);
    for node in cluster.nodes.values() {
        is_within_limit(node, 40);
    }
    assert!(count(&mut client, 0..3 * KEYS) > KEYS * 9 / 10);
    let report = say(&mut client, "RAFT.SHARD OFF DRYRUN");
    assert!(
        report.contains("would hold all data, within its maxdisk"),
        "{report}"
    );
}

#[test]
fn a_store_refuses_writes_for_a_follower_that_is_full() {
    let cluster = Placed::start(3, &PATIENT);
    ok(&cluster.nodes[&3], "CONFIG SET LOCAL maxdisk 4mb");
    let mut client = cluster.client(1);
    let next = write_until_full(&mut client);
    let write_all = |client: &mut _| {
        let replies = (0..30).map(|key| say(client, &format!("SET small:{key} 1")));
        replies.filter(|reply| reply == "OK").count()
    };
    until("all Regions refuse", || {
        (write_all(&mut client) == 0).then_some(())
    });
    assert!(next > KEYS / 2);
    ok(&cluster.nodes[&3], "CONFIG SET LOCAL maxdisk 0");
    until("all Regions accept", || {
        (write_all(&mut client) == 30).then_some(())
    });
}

#[test]
fn a_cache_evicts_for_the_search_indexes_of_a_follower() {
    let cluster = Placed::start(3, &PATIENT);
    ok(&cluster.nodes[&1], &format!("RAFT.CLUSTER SET {CACHE}"));
    shows(&cluster.nodes[&1], "INFO raft", "raft_is_cache:1");
    ok(&cluster.nodes[&3], "CONFIG SET LOCAL maxmemory 4mb");
    ok(&cluster.nodes[&1], &format!("FT.CREATE {WORDS}"));
    let (mut client, mut small) = (cluster.client(1), cluster.client(3));
    for key in 0..300 {
        until("room", || {
            (write_words(&mut client, key) == "1").then_some(())
        });
    }
    until("the follower's index is whole and fits", || {
        let is_whole = small.info("search", "search_percent_indexed") == "100";
        (is_whole && index_bytes(&mut small) <= 2 << 20).then_some(())
    });
    let keys: u64 = say(&mut client, "DBSIZE").parse().expect("a number");
    assert!((20..200).contains(&keys), "{keys}");
}
