//! `maxdisk`: a cache that is larger than its memory, and a store that is full.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, Cluster, Server, until};

use super::settings::{PATIENT, lead, ok, say, shows};

const MAXDISK_BYTES: u64 = 8 << 20;
pub(super) const CACHE: &str = "maxmemory 2mb maxdisk 8mb maxmemory-policy allkeys-lru";

const VALUE_BYTES: usize = 4000;
/// About as many keys as `maxdisk` holds.
pub(super) const KEYS: usize = 2000;

const FULL: &str = "OOM command not allowed when used disk > 'maxdisk'";

/// Runs a command for each of these keys, in pipelines.
fn each(client: &mut Client, name: &str, keys: Range<usize>, more: &[&str]) -> Vec<Frame> {
    let mut replies = Vec::new();
    for some in Vec::from_iter(keys).chunks(50) {
        let mut bytes = BytesMut::new();
        for key in some {
            encode_command(&[&[name, &key.to_string()], more].concat(), &mut bytes);
        }
        client.send(&bytes).expect("sent");
        replies.extend(some.iter().map(|_| client.reply().expect("a reply")));
    }
    replies
}

pub(super) fn write(client: &mut Client, keys: Range<usize>) {
    for reply in each(client, "SET", keys, &[&"x".repeat(VALUE_BYTES)]) {
        assert_eq!(reply.as_str(), Some("OK"));
    }
}

/// Writes new keys until a write is refused because of `maxdisk`. Returns the number of the first key that was not tried.
pub(super) fn write_until_full(client: &mut Client) -> usize {
    let (mut next, value) = (0, "x".repeat(VALUE_BYTES));
    until("writes are refused", || {
        next += 100;
        let replies = each(client, "SET", next - 100..next, &[&value]);
        let refusal = replies.iter().find(|reply| reply.is_error())?;
        assert!(
            refusal.as_str().is_some_and(|it| it.starts_with(FULL)),
            "{refusal:?}"
        );
        Some(next)
    })
}

/// How many of these keys exist. This is no use of them.
pub(super) fn count(client: &mut Client, keys: Range<usize>) -> usize {
    let types = each(client, "TYPE", keys, &[]);
    types
        .iter()
        .filter(|it| it.as_str() == Some("string"))
        .count()
}

fn number(server: &Server, section: &str, field: &str) -> u64 {
    server.client().info_number(section, field)
}

/// Waits until the node's data is counted, and fills its limit without exceeding it.
pub(super) fn is_within_limit(server: &Server, least_percent: u64) {
    ok(server, "RAFT.SNAPSHOT");
    until("the data is within maxdisk", || {
        let used = number(server, "memory", "used_disk");
        let is_counted = number(server, "memory", "used_disk_counting") == 0;
        let allowed = MAXDISK_BYTES * least_percent / 100..=MAXDISK_BYTES * 101 / 100;
        (is_counted && allowed.contains(&used)).then_some(())
    });
}

#[test]
fn a_cache_exceeds_its_memory_and_keeps_keys_read_on_any_node() {
    // A follower takes up to a second to notice a new policy, and reports few reads until then.
    let options = [&PATIENT[..], &["--maxmemory-policy", "allkeys-lru"]].concat();
    let mut cluster = Cluster::start(&options);
    ok(&cluster.nodes[0], &format!("RAFT.CLUSTER SET {CACHE}"));
    shows(&cluster.nodes[0], "INFO raft", "raft_is_cache:1");
    let leader = cluster.leader(None);
    let follower = (leader + 1) % 3;
    let [mut writer, mut reader] = [0, 1].map(|_| cluster.nodes[follower].client());
    assert_eq!(reader.text(&["READONLY"]), "OK");
    let (step, own, forwarded) = (KEYS / 10, 0..KEYS / 10, KEYS / 10..KEYS / 5);
    for first in (0..2 * KEYS).step_by(step) {
        write(&mut writer, first..first + step);
        each(&mut reader, "STRLEN", own.clone(), &[]);
        each(&mut writer, "STRLEN", forwarded.clone(), &[]);
    }
    for node in &cluster.nodes {
        is_within_limit(node, 90);
        until("the keys are mostly on disk", || {
            (number(node, "memory", "keys_in_memory") < KEYS as u64 / 2).then_some(())
        });
    }
    assert_eq!(count(&mut writer, 0..KEYS / 5), KEYS / 5);
    assert!(count(&mut writer, KEYS / 5..KEYS) < KEYS / 10);
    let hits = ["", "_memory", "_disk"].map(|place| {
        number(
            &cluster.nodes[leader],
            "stats",
            &format!("keyspace_hits{place}"),
        )
    });
    assert!(hits[2] > 0 && hits[0] == hits[1] + hits[2], "{hits:?}");

    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    write(&mut writer, 2 * KEYS..3 * KEYS);
    cluster.nodes[leader].kill_and_restart();
    cluster.wait_until_all_have_everything();
    cluster
        .nodes
        .iter()
        .for_each(|node| is_within_limit(node, 90));
    assert_eq!(count(&mut writer, 3 * KEYS - step..3 * KEYS), step);
}

#[test]
fn a_new_node_counts_what_came_in_a_snapshot_and_evicts_as_leader() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = ["--cluster-secret", "only for this test"];
    let old = Server::start(&dir.path().join("old"), &[&secret[..], &PATIENT].concat());
    ok(&old, &format!("RAFT.CLUSTER SET {CACHE}"));
    shows(&old, "INFO raft", "raft_is_cache:1");
    write(&mut old.client(), 0..2 * KEYS);
    is_within_limit(&old, 90);
    let through = format!("127.0.0.1:{}", old.port());
    let options = [&secret[..], &PATIENT, &["--join", &through]].concat();
    let new = Server::start(&dir.path().join("new"), &options);
    lead(&new);
    is_within_limit(&new, 90);
    write(&mut new.client(), 2 * KEYS..3 * KEYS);
    is_within_limit(&new, 90);
}

#[test]
fn the_limit_of_a_running_cache_can_be_set_raised_lowered_and_unset() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = ["--maxmemory", "2mb", "--maxmemory-policy", "allkeys-lfu"];
    let server = Server::start(dir.path(), &options);
    let (mut client, mut next) = (server.client(), 0);
    let steps = [
        ("SET maxdisk 4mb", KEYS / 2),
        ("SET maxdisk 8mb", KEYS),
        ("SET maxdisk 4mb", KEYS / 2),
        ("UNSET maxdisk", KEYS / 7),
    ];
    for (change, keys) in steps {
        ok(&server, &format!("RAFT.CLUSTER {change}"));
        write(&mut client, next..next + KEYS);
        next += KEYS;
        ok(&server, "RAFT.SNAPSHOT");
        until(change, || {
            let left: usize = client.text(&["DBSIZE"]).parse().ok()?;
            (keys * 8 / 10..keys * 12 / 10)
                .contains(&left)
                .then_some(())
        });
    }
}

#[test]
fn keys_in_use_outlive_a_limit_that_is_much_higher_and_then_much_lower() {
    let (server, _dir) = Server::start_temporary(&[]);
    ok(
        &server,
        "RAFT.CLUSTER SET maxmemory 64mb maxdisk 8mb maxmemory-policy allkeys-lru",
    );
    shows(&server, "INFO raft", "raft_is_cache:1");
    let (mut client, used) = (server.client(), 0..KEYS / 10);
    write(&mut client, 0..KEYS / 2);
    each(&mut client, "STRLEN", used.clone(), &[]);
    ok(&server, "RAFT.CLUSTER SET maxdisk 40mb");
    write(&mut client, KEYS / 2..4 * KEYS);
    ok(&server, "RAFT.SNAPSHOT");
    ok(&server, "RAFT.CLUSTER SET maxdisk 8mb");
    is_within_limit(&server, 90);
    assert_eq!(count(&mut client, used), KEYS / 10);
}

#[test]
fn a_full_store_refuses_growth_and_accepts_deletions() {
    let cluster = Cluster::start(&[&PATIENT[..], &["--maxdisk", "8mb"]].concat());
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[(leader + 1) % 3].client();
    let next = write_until_full(&mut client);
    assert!(next > KEYS && count(&mut client, 0..KEYS) == KEYS);
    for node in &cluster.nodes {
        let script = ["EVAL", "return redis.call('SET', 'more', 1)", "0"];
        assert!(node.client().text(&script).starts_with(FULL));
        assert!(say(node, "LPUSH list element").starts_with(FULL));
    }
    shows(
        &cluster.nodes[leader],
        "LATENCY DOCTOR",
        "The data exceeds maxdisk",
    );
    let deleted = each(&mut client, "DEL", KEYS / 2..next, &[]);
    assert!(!deleted.iter().any(Frame::is_error));
    // This succeeds once there is room.
    client.wait_for_text(&["SET", "more", "1"], "OK");
    write_until_full(&mut client);
    assert_eq!(client.text(&["FLUSHALL"]), "OK");
    write(&mut client, 0..1);
}

#[test]
fn one_node_with_maxdisk_does_not_make_a_store_a_cache() {
    let cluster = Cluster::start(&PATIENT);
    let (first, second) = (&cluster.nodes[0], &cluster.nodes[1]);
    lead(first);
    write(&mut first.client(), 0..KEYS / 2);
    ok(
        first,
        "RAFT.CLUSTER SET maxmemory 2mb maxmemory-policy allkeys-lru",
    );
    ok(first, "CONFIG SET LOCAL maxdisk 8mb");
    until("the leader takes its data for a cache", || {
        lead(first);
        first.dir().join("cache").exists().then_some(())
    });
    lead(second);
    shows(
        second,
        "LATENCY DOCTOR",
        "evicts nothing, because the cluster is a store",
    );
    assert_eq!(count(&mut second.client(), 0..KEYS), KEYS / 2);
}

#[test]
fn a_store_above_the_limit_is_cut_down_only_with_consent() {
    let (mut server, _dir) = Server::start_temporary(&[]);
    write(&mut server.client(), 0..2 * KEYS);
    ok(&server, &format!("RAFT.CLUSTER SET {CACHE}"));
    for _ in 0..2 {
        shows(
            &server,
            "LATENCY DOCTOR",
            "exceeds maxdisk 8mb, but allkeys-lru evicts nothing",
        );
        assert!(say(&server, "SET more 1").starts_with(FULL));
        assert_eq!(count(&mut server.client(), 0..2 * KEYS), 2 * KEYS);
        server.kill_and_restart();
    }
    ok(&server, "RAFT.CLUSTER SET evict-stored-data yes");
    is_within_limit(&server, 90);
}

#[test]
fn writes_continue_while_a_cache_is_cut_down() {
    const FILL: &str =
        "for n = 1, 10000 do redis.call('SET', ARGV[1] .. n, string.rep('v', 200), 'EX', 9999) end";
    for policy in ["allkeys-lru", "volatile-ttl"] {
        let (server, _dir) =
            Server::start_temporary(&["--maxdisk", "99mb", "--maxmemory-policy", policy]);
        shows(&server, "INFO raft", "raft_is_cache:1");
        let mut client = server.client();
        for prefix in ["a", "b", "c"] {
            client.call(&["EVAL", FILL, "0", prefix]).expect("a reply");
        }
        ok(&server, "RAFT.SNAPSHOT");
        // In one pipeline, so that a slow test cannot miss the cut.
        let writes = "SET page new\r\nCLIENT ID\r\n".repeat(10);
        client
            .send(format!("CONFIG SET maxdisk 1mb\r\n{writes}DBSIZE\r\n").as_bytes())
            .expect("sent");
        assert!((0..21).all(|_| !client.reply().expect("a reply").is_error()));
        let left = client.reply().expect("a reply");
        assert!(matches!(left, Frame::Integer(10_000..)), "{left:?}");
        until("the cut ends", || {
            (number(&server, "memory", "used_disk") <= 1 << 20).then_some(())
        });
    }
}

/// Waits for more than a second in which the node reads and writes less than one large value.
fn comes_to_rest(server: &Server) {
    let path = format!("/proc/{}/io", number(server, "server", "process_id"));
    let moved_bytes = || -> u64 {
        let counters = std::fs::read_to_string(&path).expect("the counters");
        let chars = counters
            .lines()
            .filter_map(|line| line.split_once("char: "));
        chars
            .map(|(_, it)| it.parse::<u64>().expect("a number"))
            .sum()
    };
    let (mut before, mut since) = (moved_bytes(), Instant::now());
    until("the node rests", || {
        if moved_bytes() - before > 50_000 {
            (before, since) = (moved_bytes(), Instant::now());
        }
        (since.elapsed() > Duration::from_millis(1200)).then_some(())
    });
}

#[test]
fn idle_nodes_with_data_beyond_memory_leave_their_disks_alone() {
    let cluster = Cluster::start(&[&PATIENT[..], &["--maxmemory", "2mb"]].concat());
    let leader = &cluster.nodes[cluster.leader(None)];
    ok(
        leader,
        "RAFT.CLUSTER SET maxdisk 99mb maxmemory-policy volatile-lru",
    );
    shows(leader, "INFO raft", "raft_is_cache:1");
    // It does not compress.
    let value = String::from_iter((1..6000u64).map(|it| it.wrapping_pow(41).to_string()));
    let mut client = leader.client();
    each(&mut client, "SET", 0..90, &[&value]);
    each(&mut client, "SET", 90..100, &[&value, "EX", "9999"]);
    cluster.nodes.iter().for_each(comes_to_rest);

    // Above the limit, with no key left that the policy may evict.
    ok(leader, "RAFT.CLUSTER SET maxdisk 4mb");
    // The keys with an expiry are evicted.
    client.wait_for_text(&["DBSIZE"], "90");
    assert!(say(leader, "SET more 1").starts_with(FULL));
    comes_to_rest(leader);
}
