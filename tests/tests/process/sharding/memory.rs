//! `maxmemory` is the limit of a node, however many Regions it has.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;
use tests::process::{Client, Cluster, Server, until};

use super::{say, shard};

const MB: usize = 1 << 20;
const VALUE_BYTES: usize = 8000;
const KEYS_PER_MB: usize = 128;
const LIMIT_MB: usize = 12;
const LIMIT: [&str; 2] = ["--maxmemory", "12mb"];
const LRU: [&str; 2] = ["--maxmemory-policy", "allkeys-lru"];

/// A node that gets three Regions.
fn start(options: &[&str]) -> (TempDir, [Server; 1], Client) {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Server::start(
        dir.path(),
        &[&["--regions-per-node", "3"], options].concat(),
    );
    let client = node.client();
    (dir, [node], client)
}

/// Writes keys that begin with `prefix`. Returns how many are refused with OOM.
fn write(client: &mut Client, prefix: &str, megabytes: usize) -> usize {
    let mut refused = 0;
    for batch in Vec::from_iter(0..megabytes * KEYS_PER_MB).chunks(16) {
        let lines: Vec<_> = batch
            .iter()
            .map(|number| format!("SETRANGE {prefix}{number} {VALUE_BYTES} v\r\n"))
            .collect();
        client.send(lines.concat().as_bytes()).expect("sent");
        for _ in batch {
            let reply = client.reply().expect("a reply");
            assert!(
                reply.as_str().is_none_or(|text| text.starts_with("OOM")),
                "{reply:?}"
            );
            refused += usize::from(reply.is_error());
        }
    }
    refused
}

fn count(client: &mut Client, prefix: &str) -> usize {
    client.lines(&["KEYS", &format!("{prefix}*")]).len()
}

/// Waits until the data in memory is within the limit. Returns its bytes.
fn bytes_within_limit(client: &mut Client) -> usize {
    until("the limit holds", || {
        let bytes: usize = client
            .info("memory", "used_memory_dataset")
            .parse()
            .expect("a number");
        (bytes <= LIMIT_MB * MB / 64 * 65).then_some(bytes)
    })
}

/// Waits until a cache's data is within the limit. A cache uses most of its limit.
fn until_within_limit(client: &mut Client) {
    let bytes = bytes_within_limit(client);
    assert!(bytes > LIMIT_MB * MB * 2 / 3, "only {bytes} bytes are used");
}

#[test]
fn a_store_keeps_its_limit_and_its_keys_however_they_are_spread() {
    let (_dir, nodes, mut client) = start(&LIMIT);
    shard(&nodes, "ON");
    for prefix in ["{one}", "all"] {
        assert_eq!(write(&mut client, prefix, 14), 0);
        // A store leaves a quarter for unsaved writes, and drops half of a slot at once. That is still more than one Region's part.
        let bytes = bytes_within_limit(&mut client);
        assert!(bytes > LIMIT_MB * MB / 3, "only {bytes} bytes are used");
    }
    assert_eq!(count(&mut client, ""), 28 * KEYS_PER_MB);
}

#[test]
fn a_full_cache_is_sharded_and_its_leaders_keep_one_limit() {
    let cluster = Cluster::start(&[LIMIT, LRU, ["--regions-per-node", "1"]].concat());
    let mut client = cluster.nodes[0].client();
    assert_eq!(write(&mut client, "old", LIMIT_MB), 0);
    let before = count(&mut client, "old");
    shard(&cluster.nodes, "ON");
    until_within_limit(&mut client);
    assert!(
        count(&mut client, "old") > before * 2 / 3,
        "moves evict little"
    );
    // One Region gets more than its third.
    assert_eq!(write(&mut client, "{new}", LIMIT_MB), 0);
    cluster
        .nodes
        .iter()
        .for_each(|node| until_within_limit(&mut node.client()));
    let (old, new) = (count(&mut client, "old"), count(&mut client, "{new}"));
    assert!(
        new > old && old > 0 && old + new < LIMIT_MB * KEYS_PER_MB,
        "{old} old keys, {new} new ones"
    );
}

/// Sharded nodes hand Regions over by themselves. The Root is the one for which a test can ask.
#[test]
fn a_leader_keeps_evicting_after_a_transfer_has_failed() {
    let cluster = Cluster::start(&[LIMIT, LRU].concat());
    let mut client = until("a transfer to a frozen node is tried", || {
        let leader = cluster.leader(None);
        let (mut client, frozen) = (cluster.nodes[leader].client(), (leader + 1) % 3);
        cluster.nodes[frozen].pause();
        let reply = say(&mut client, &format!("RAFT.TRANSFER_LEADER {}", frozen + 1));
        if reply.contains("has not become the leader") {
            return Some(client);
        }
        cluster.nodes[frozen].go_on();
        None
    });
    assert_eq!(write(&mut client, "key", LIMIT_MB * 3 / 2), 0);
    until_within_limit(&mut client);
}

#[test]
fn a_store_is_not_evicted_because_each_region_would_fit() {
    let (_dir, nodes, mut client) = start(&[]);
    shard(&nodes, "ON");
    write(&mut client, "k", 16);
    assert_eq!(
        say(
            &mut client,
            "CONFIG SET maxmemory 12mb maxmemory-policy allkeys-lru"
        ),
        "OK"
    );
    until("the finding", || {
        say(&mut client, "MEMORY DOCTOR")
            .contains("evict-stored-data")
            .then_some(())
    });
    write(&mut client, "more", 2);
    assert_eq!(count(&mut client, ""), 18 * KEYS_PER_MB);
    assert_eq!(say(&mut client, "CONFIG SET evict-stored-data yes"), "OK");
    until("evictions", || {
        (count(&mut client, "") < LIMIT_MB * KEYS_PER_MB).then_some(())
    });
    until_within_limit(&mut client);
}

#[test]
fn a_full_node_refuses_writes_in_all_regions_until_any_has_room() {
    let (_dir, nodes, mut client) = start(&[]);
    // Later Regions get the limit, and present ones the policy.
    assert_eq!(say(&mut client, "CONFIG SET maxmemory 12mb"), "OK");
    for order in ["ON", "MOVE 15495 2", "MOVE 3300 3"] {
        shard(&nodes, order);
    }
    assert_eq!(
        say(&mut client, "CONFIG SET maxmemory-policy volatile-lru"),
        "OK"
    );
    // Data that exceeds the limit before would keep it a store.
    client.wait_for_info("raft", "raft_is_cache", "1");
    // INFO reports the Root. A change of the catalog is acknowledged when the other Regions have all of it.
    assert_eq!(say(&mut client, "SCRIPT FLUSH"), "OK");
    assert_eq!(write(&mut client, "{b}", 4), 0);
    assert!(write(&mut client, "{a}", 9) > 0);
    assert!(say(&mut client, "SET b 1").starts_with("OOM"));
    (0..KEYS_PER_MB).for_each(|number| {
        assert_eq!(say(&mut client, &format!("EXPIRE {{a}}{number} 1000")), "1")
    });
    assert_eq!(say(&mut client, "SET b 1"), "OK");
    assert_eq!(count(&mut client, "{b}"), 4 * KEYS_PER_MB);
}

#[test]
fn reads_on_followers_count_at_the_leader_of_their_region() {
    let options =
        "--regions-per-node 1 --maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0";
    let cluster = Cluster::start(&Vec::from_iter(options.split(' ')));
    for order in ["ON", "MOVE 15495 2"] {
        shard(&cluster.nodes, order);
    }
    let mut client = cluster.nodes[0].client();
    say(&mut client, "SET a 1");
    let mut frequency = || {
        say(&mut client, "OBJECT FREQ a")
            .parse::<u64>()
            .expect("a number")
    };
    let before = frequency();
    for mut reader in cluster.nodes.iter().map(Server::client) {
        say(&mut reader, "READONLY");
        say(&mut reader, "GET a");
    }
    until("three uses", || (frequency() == before + 3).then_some(()));
}

/// Runs `check` while transactions across Regions keep the slot of `{busy}` held.
fn while_slot_is_busy(node: &Server, check: impl FnOnce() + Send) {
    const SCRIPT: &str =
        "for n = 1, 100000 do end redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])";
    let request = format!("EVAL \"{SCRIPT}\" 2 {{busy}} other\r\n");
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for mut client in [(); 8].map(|()| node.client()) {
            let (request, is_over) = (&request, &is_over);
            scope.spawn(move || {
                while !is_over.load(Ordering::Relaxed) {
                    client.send(request.as_bytes()).expect("sent");
                    client.reply().expect("a reply");
                }
            });
        }
        let checked = scope.spawn(check).join();
        is_over.store(true, Ordering::Relaxed);
        checked.expect("the check passes");
    });
}

#[test]
fn keys_of_a_slot_that_transactions_keep_busy_expire_and_are_evicted() {
    let (_dir, nodes, mut client) = start(&[LIMIT, LRU].concat());
    shard(&nodes, "ON");
    while_slot_is_busy(&nodes[0], || {
        assert_eq!(say(&mut client, "SET {busy}brief v PX 1"), "OK");
        client.wait_for_info("stats", "expired_keys", "1");
        assert_eq!(write(&mut client, "{busy}", LIMIT_MB + 2), 0);
        until_within_limit(&mut client);
    });
}

/// The log of a memory-only cluster stores change sets whole, and has them in memory until a checkpoint.
#[test]
fn change_sets_do_not_gather_in_the_log_of_a_memory_only_cache() {
    const MOST_WRITTEN_MB: usize = 32;
    let options = [
        LIMIT,
        LRU,
        ["--regions-per-node", "1"],
        ["--memory-only", "yes"],
    ];
    let cluster = Cluster::start(&options.concat());
    shard(&cluster.nodes, "ON");
    let mut client = cluster.nodes[0].client();
    client.wait_for_info("persistence", "memory_only_keys", "memory");
    let (keys, value) = (
        Vec::from_iter((0..KEYS_PER_MB).map(|it| it.to_string())),
        "x".repeat(VALUE_BYTES),
    );
    let pairs = keys.iter().flat_map(|key| [key.as_str(), &value]);
    let command = Vec::from_iter(["MSET"].into_iter().chain(pairs));
    let mut checkpoints = BTreeSet::new();
    let has_checkpoints = (0..MOST_WRITTEN_MB).any(|_| {
        client.wait_for_text(&command, "OK");
        checkpoints.insert(client.info("raft", "raft_checkpoint_index"));
        checkpoints.len() > 4
    });
    assert!(has_checkpoints, "only {checkpoints:?}");
}
