//! Transactions across Regions. `b`, `c` and `a` are in the Regions 1, 2 and 3, and the first one coordinates.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tests::process::{Client, Cluster, Server, until};

use super::backups::{options, saving, until_saved};
use super::clients::{expect, pipe, show, three_regions};
use super::listeners::{hear, subscribe};
use super::{say, shard};
use crate::backup_history::back_up;
use crate::backups::wait_for;
use crate::catch_up::{http, restart_with_http};

/// Counts in `a`, stores a key that is named by the count, and lists that in `c`.
const ADD_JOB: &str = "local id = redis.call('incr', KEYS[1])
    redis.call('hset', 'job:' .. id, 'state', 'new')
    redis.call('rpush', KEYS[2], id)
    redis.call('publish', 'jobs', id)
    return id";

pub(super) fn sum_of(cluster: &Cluster, field: &str) -> u64 {
    let count = |node: &Server| node.client().info_number("stats", field);
    cluster.nodes.iter().map(count).sum()
}

pub(super) fn block(node: &Server, line: &str) -> Client {
    let (mut worker, mut observer) = (node.client(), node.client());
    let mut blocked = || observer.info_number("clients", "blocked_clients");
    let before = blocked();
    worker.send_line(line);
    until("it waits", || (blocked() == before + 1).then_some(()));
    worker
}

/// The job's id, if it is acknowledged.
pub(super) fn add_job(client: &mut Client) -> Option<usize> {
    let id = client.call(&["EVAL", ADD_JOB, "2", "a", "c"]).ok()?;
    Some(id.as_integer()? as usize)
}

/// The number of jobs. Each must be whole.
#[track_caller]
pub(super) fn whole_jobs(client: &mut Client) -> usize {
    let script = "return {tonumber(redis.call('get', 'a')) or 0, redis.call('llen', 'c'), #redis.call('keys', 'job:*')}";
    let counts = client.call(&["EVAL", script, "0"]).expect("a reply");
    let distinct = BTreeSet::from_iter(counts.as_slice().expect("three counts").iter().map(show));
    assert_eq!(distinct.len(), 1, "{counts:?}");
    distinct
        .first()
        .and_then(|it| it.parse().ok())
        .expect("a count")
}

#[test]
fn a_watched_key_of_any_region_ends_a_transaction() {
    let cluster = three_regions(&[]);
    let [mut one, mut other] = [1, 2].map(|at| cluster.nodes[at].client());
    let transaction = |reply| {
        [
            ("MULTI", "OK"),
            ("INCR x", "QUEUED"),
            ("INCR y", "QUEUED"),
            ("EXEC", reply),
        ]
    };
    for change in [
        "SET a 1",
        "SET b 1",
        "SET c 1",
        "RENAME a d",
        "MSETNX e 1 a 1",
    ] {
        expect(&mut one, &[("WATCH a b", "OK"), ("WATCH c", "OK")]);
        assert!(!say(&mut other, change).starts_with("ERR"));
        expect(&mut one, &transaction("nil"));
    }
    expect(&mut one, &[("WATCH a b c", "OK")]);
    // A hold alone changes no key.
    expect(&mut other, &[("MSETNX a 2 b 2", "0"), ("SET {a}2 1", "OK")]);
    expect(&mut one, &transaction("[1 1]"));
}

#[test]
fn blocked_clients_get_each_element_once_and_in_the_order_of_their_keys() {
    let cluster = Cluster::start(&["--regions-per-node", "1"]);
    let mut pusher = cluster.nodes[0].client();
    let mut workers = vec![block(&cluster.nodes[0], "BLPOP a b c 0")];
    shard(&cluster.nodes, "ON");
    workers.extend(
        cluster.nodes[1..]
            .iter()
            .map(|node| block(node, "BLPOP a b c 0")),
    );
    shard(&cluster.nodes, "MOVE 7365 3");
    expect(&mut pusher, &[("RPUSH c 1", "1"), ("RPUSH b 2 3", "2")]);
    let jobs = BTreeSet::from_iter(
        workers
            .iter_mut()
            .map(|it| show(&it.reply().expect("a job"))),
    );
    assert_eq!(Vec::from_iter(jobs), ["[b 2]", "[b 3]", "[c 1]"]);

    let mut mover = block(&cluster.nodes[1], "BLMOVE a b LEFT LEFT 0");
    let mut last = block(&cluster.nodes[2], "BLPOP b 0");
    expect(
        &mut pusher,
        &[("RPUSH c 4", "1"), ("LMOVE c a LEFT LEFT", "4")],
    );
    assert_eq!(
        [&mut mover, &mut last].map(|it| show(&it.reply().expect("a job"))),
        ["4", "[b 4]"]
    );

    drop(block(&cluster.nodes[1], "BRPOP a b 0"));
    cluster.nodes[1].wait_for_info("clients", "blocked_clients", "0");
    expect(
        &mut pusher,
        &[
            ("BLPOP a b 0.05", "nil"),
            ("RPUSH a 5", "1"),
            ("RPUSH c 6", "1"),
        ],
    );
    expect(&mut pusher, &[("BLPOP b c a 0", "[c 6]"), ("LLEN a", "1")]);

    // A client counts as blocked before its `$` is looked up, so the stream that is written has an id.
    let mut reader = block(&cluster.nodes[1], "XREAD BLOCK 0 STREAMS b c $ 0");
    expect(&mut pusher, &[("XADD c 1-1 f v", "1-1")]);
    assert_eq!(
        show(&reader.reply().expect("an entry")),
        "[[c [[1-1 [f v]]]]]"
    );
}

#[test]
fn events_messages_and_invalidations_come_once_although_a_script_runs_again() {
    let cluster = three_regions(&["--notify-keyspace-events", "Eh"]);
    let mut events: Vec<_> = cluster
        .nodes
        .iter()
        .map(|it| subscribe(it, "__keyevent@0__:hset"))
        .collect();
    let mut messages: Vec<_> = cluster
        .nodes
        .iter()
        .map(|it| subscribe(it, "jobs"))
        .collect();
    let [mut writer, mut cache] = [1, 2].map(|at| cluster.nodes[at].client());
    pipe(
        &mut cache,
        &["HELLO 3", "CLIENT TRACKING ON", "EXISTS job:2"],
    );
    for id in [1, 2] {
        assert_eq!(add_job(&mut writer), Some(id));
    }
    assert_eq!(hear(&mut cache), ["job:2"]);
    assert_eq!(say(&mut cache, "HGET job:2 state"), "new");
    // The script declares `a`. If this node executed the last write of `a` only later, that would invalidate it too.
    let mut local = cluster.nodes[2].client();
    expect(&mut local, &[("READONLY", "OK"), ("GET a", "2")]);
    assert_eq!(
        say(&mut cache, "EVAL return(redis.call('hlen','job:1')) 1 a"),
        "1"
    );
    assert_eq!(hear(&mut cache), ["job:1"]);
    pipe(
        &mut writer,
        &["PUBLISH jobs end", "PUBLISH __keyevent@0__:hset end"],
    );
    for (events, messages) in events.iter_mut().zip(&mut messages) {
        let mut heard: [_; 3] = hear(events);
        heard[..2].sort();
        assert_eq!(heard, ["job:1", "job:2", "end"]);
        assert_eq!(hear(messages), ["1", "2", "end"]);
    }
    let counts = ["transactions", "batches", "runs"]
        .map(|it| sum_of(&cluster, &format!("cross_region_{it}")));
    assert_eq!(counts, [3, 3, 6]);
    let status = say(&mut writer, "RAFT.SHARD STATUS");
    assert!(
        status.contains("3 requests have crossed Regions") && status.contains(" a (3)"),
        "{status}"
    );
}

#[test]
fn reads_and_writes_across_regions_count_as_uses_and_lookups() {
    let cluster = three_regions(&[
        "--maxmemory-policy",
        "allkeys-lfu",
        "--lfu-log-factor",
        "0",
        "--lfu-decay-time",
        "0",
        "--follower-reads",
        "no",
    ]);
    let client = &mut cluster.nodes[0].client();
    expect(client, &[("MSET a 1 b 1", "OK")]);
    let frequencies = |client: &mut Client| pipe(client, &["OBJECT FREQ a", "OBJECT FREQ b"]);
    assert_eq!(frequencies(client), ["5", "5"]);
    let lookups = || ["keyspace_hits", "keyspace_misses"].map(|it| sum_of(&cluster, it));
    let [hits, misses] = lookups();
    for _ in 0..3 {
        pipe(client, &["MULTI", "GET a", "GET none", "INCR b", "EXEC"]);
    }
    assert_eq!(lookups(), [hits + 3, misses + 3]);
    assert_eq!(frequencies(client), ["8", "8"]);
}

#[test]
fn a_transaction_that_is_too_large_or_finds_no_memory_has_no_effect() {
    let cluster = three_regions(&[
        "--command-max-memory",
        "3mb",
        "--maxmemory-policy",
        "volatile-lru",
        "--maxmemory",
        "64mb",
    ]);
    let client = &mut cluster.nodes[1].client();
    for _ in 0..20 {
        client.text(&["APPEND", "a", &"x".repeat(100_000)]);
    }
    expect(
        client,
        &[
            ("MULTI", "OK"),
            ("INCR c", "QUEUED"),
            ("RENAME a b", "QUEUED"),
        ],
    );
    let refusal = say(client, "EXEC");
    assert!(refusal.contains("hash tag"), "{refusal}");
    expect(
        client,
        &[
            ("EXISTS b c", "0"),
            ("STRLEN a", "2000000"),
            ("RENAME a {a}2", "OK"),
            ("SET b 1", "OK"),
        ],
    );
    expect(client, &[("RAFT.CLUSTER SET maxmemory 1mb", "OK")]);
    until("memory is full", || {
        say(client, "SET {a}3 1").starts_with("OOM").then_some(())
    });
    expect(
        client,
        &[
            ("COPY b a", "OOM"),
            ("EVAL return(redis.call('set',ARGV[1],1)) 1 b a", "OOM"),
        ],
    );
    expect(
        client,
        &[
            ("EXISTS a", "0"),
            (
                "EVAL return(redis.call('del',ARGV[1],KEYS[1])) 1 b {a}2",
                "2",
            ),
        ],
    );
}

#[test]
fn an_endless_script_ends_after_one_long_run() {
    let cluster = three_regions(&["--script-max-work-ms", "300"]);
    let client = &mut cluster.nodes[1].client();
    let ended = client.text(&[
        "EVAL",
        "for i = 1, 1e9 do redis.call('get', 'key' .. i) end",
        "0",
    ]);
    assert!(ended.starts_with("ERR the script was ended"), "{ended}");
    assert_eq!(sum_of(&cluster, "cross_region_runs"), 2);
    assert_eq!(add_job(client), Some(1));
}

#[test]
fn cross_region_limits_do_not_apply_to_a_script_in_one_slot() {
    let cluster = three_regions(&["--script-max-work-ms", "100", "--command-max-memory", "3mb"]);
    let value = "x".repeat(600_000);
    for (node, key) in cluster.nodes.iter().zip(["a", "b", "c"]) {
        let client = &mut node.client();
        // The text of these scripts does not tell which key they use.
        let write = "redis.call('set', KEYS[1] .. '', ARGV[1]) return redis.call('append', KEYS[1], ARGV[1])";
        assert_eq!(client.text(&["EVAL", write, "1", key, &value]), "1200000");
        let read = "for i = 1, 3e7 do end return redis.call('strlen', KEYS[1] .. '')";
        let runs = sum_of(&cluster, "cross_region_runs");
        assert_eq!(client.text(&["EVAL", read, "1", key]), "1200000");
        assert_eq!(sum_of(&cluster, "cross_region_runs"), runs + 1);

        let strays = "return redis.call('rename', KEYS[1], 'other')";
        let refusal = client.text(&["EVAL", strays, "1", key]);
        assert!(refusal.contains("hash tag"), "{refusal}");
    }
    let client = &mut cluster.nodes[0].client();
    let write = "EVAL return(redis.call('append',KEYS[1]..'','y')) 1";
    let lines = [
        format!("{write} small"),
        format!("{write} a"),
        "STRLEN a".to_owned(),
        format!("{write} small"),
    ];
    let replies = pipe(client, &lines);
    assert_eq!(replies, ["1", "1200001", "1200001", "2"]);
}

#[test]
fn jobs_are_whole_after_each_node_is_killed_and_in_every_restore() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = Cluster::start(&saving(&url, "1"));
    wait_for(&cluster.nodes[0], "ok");
    shard(&cluster.nodes, "ON");
    // The first node may be killed before the workers have added any.
    until("a first job", || add_job(&mut cluster.nodes[0].client()));
    let (ports, ends, mut moments) = (cluster.ports(), AtomicBool::new(false), Vec::new());
    let work = |port| {
        let mut acknowledged = Vec::new();
        while !ends.load(Ordering::Relaxed) {
            let mut client = until("a connection", || Client::connect(port).ok());
            while let (false, Some(id)) = (ends.load(Ordering::Relaxed), add_job(&mut client)) {
                acknowledged.push(id);
            }
        }
        acknowledged
    };
    let acknowledged: Vec<_> = thread::scope(|scope| {
        let workers = Vec::from_iter(ports.iter().map(|port| scope.spawn(|| work(*port))));
        for at in 0..3 {
            cluster.nodes[at].kill();
            moments.push(until_saved(&cluster.nodes[(at + 1) % 3]));
            cluster.nodes[at].restart();
        }
        back_up(&cluster.nodes[0]);
        moments.push(until_saved(&cluster.nodes[0]));
        ends.store(true, Ordering::Relaxed);
        workers
            .into_iter()
            .flat_map(|it| it.join().expect("no panic"))
            .collect()
    });
    let ids = BTreeSet::from_iter(&acknowledged);
    assert_eq!(ids.len(), acknowledged.len(), "an id was given twice");
    assert!(Some(&&whole_jobs(&mut cluster.nodes[0].client())) >= ids.last());
    drop(cluster);
    for time in moments.iter().map(u64::to_string) {
        let restored = Server::start(
            &dir.path().join(&time),
            &options(&["--restore", &url, "--restore-time", &time]),
        );
        assert!(whole_jobs(&mut restored.client()) > 0);
    }
}

/// Counts in its declared key, publishes the count, and lists it in the key of its argument.
const COUNT: &str = "local count = redis.call('incr', KEYS[1])
    redis.call('publish', 'counts', count)
    return redis.pcall('rpush', ARGV[1], count)";

#[test]
fn a_script_that_leaves_its_hash_tag_runs_once_and_in_order() {
    let cluster = three_regions(&[]);
    let mut messages = subscribe(&cluster.nodes[0], "counts");
    let [mut alone, mut piped, mut multi] = [0, 1, 2].map(|at| cluster.nodes[at].client());
    let digest = alone.text(&["SCRIPT", "LOAD", COUNT]);
    let strays = format!("EVALSHA {digest} 1 /users/{{id}} c");
    assert_eq!(say(&mut alone, &strays), "1");
    assert_eq!(
        pipe(
            &mut piped,
            &["SET b 1", &strays, "RPUSH c x", &strays, "INCR /users/{id}"]
        ),
        ["OK", "2", "3", "4", "4"]
    );
    let replies = pipe(
        &mut multi,
        &[
            "MULTI",
            "INCR /users/{id}",
            "PUBLISH counts multi",
            &strays,
            "GET /users/{id}",
            "EXEC",
        ],
    );
    assert!(
        replies[5].starts_with("[5 ") && replies[5].ends_with(" 5 6]"),
        "{replies:?}"
    );
    expect(&mut alone, &[("LRANGE c 0 -1", "[1 2 x 3 6]")]);
    assert_eq!(hear(&mut messages), ["1", "2", "3", "multi", "6"]);

    let crossed = sum_of(&cluster, "cross_region_transactions");
    let keeps = format!("EVALSHA {digest} 1 {{q}}id {{q}}jobs");
    assert_eq!(pipe(&mut piped, &[&keeps; 3]), ["1", "2", "3"]);
    assert_eq!(sum_of(&cluster, "cross_region_transactions"), crossed);
}

#[test]
fn a_script_that_leaves_its_slot_for_the_first_time_keeps_its_place_there() {
    let cluster = three_regions(&[]);
    // Each node has its own verdicts. The last command runs in another Region, or in the script's.
    for (node, last, reply) in [(0, "INCR b", "2"), (1, "INCR {a}", "7"), (2, "LLEN c", "2")] {
        let client = &mut cluster.nodes[node].client();
        let digest = client.text(&["SCRIPT", "LOAD", COUNT]);
        let [keeps, strays] = ["{a}2", "c"].map(|key| format!("EVALSHA {digest} 1 {{a}} {key}"));
        say(client, "DEL {a} {a}2 c");
        expect(client, &[("SET b 1", "OK"), (&keeps, "1"), (&keeps, "2")]);
        expect(
            client,
            &[
                ("SET b 1", "OK"),
                (&strays, "1"),
                ("INCR {a}", "4"),
                (&strays, "2"),
                ("INCR {a}", "6"),
                (last, reply),
            ],
        );
        expect(client, &[("LRANGE c 0 -1", "[3 5]")]);
    }
}

#[test]
fn a_new_script_that_leaves_its_slot_does_not_fail_its_own_watch() {
    let cluster = three_regions(&[]);
    let client = &mut cluster.nodes[0].client();
    expect(client, &[("WATCH {a}", "OK"), ("MULTI", "OK")]);
    client.text(&["EVAL", COUNT, "1", "{a}", "c"]);
    expect(client, &[("EXEC", "[1]"), ("GET {a}", "1")]);
}

#[test]
fn a_key_that_is_named_after_the_time_needs_three_runs() {
    let cluster = three_regions(&[]);
    let client = &mut cluster.nodes[1].client();
    for id in [
        "redis.call('xadd', KEYS[1], '*', 'f', 1)",
        "table.concat(redis.call('time'))",
    ] {
        // The loop outlasts a millisecond.
        let script =
            format!("local id = {id} for i = 1, 3e5 do end redis.call('set', id, 'v') return id");
        // A batch whose hold is late begins anew.
        until("a call needs no more", || {
            let runs = sum_of(&cluster, "cross_region_runs");
            let key = client.text(&["EVAL", &script, "1", "b"]);
            assert_eq!(client.text(&["GET", &key]), "v");
            (sum_of(&cluster, "cross_region_runs") <= runs + 3).then_some(())
        });
    }
}

#[test]
fn a_stale_mget_shows_no_part_of_a_transaction() {
    let cluster = three_regions(&[]);
    thread::scope(|scope| {
        let mut writer = cluster.nodes[0].client();
        let mut readers = Vec::from_iter(cluster.nodes.iter().map(Server::client));
        let writing = scope.spawn(move || {
            for _ in 0..150 {
                pipe(
                    &mut writer,
                    &["MULTI", "INCR a", "INCR b", "INCR c", "EXEC"],
                );
            }
        });
        for reader in &mut readers {
            expect(reader, &[("CLIENT STALENESS 60000", "OK")]);
        }
        while !writing.is_finished() {
            for reader in &mut readers {
                let reply = reader.call(&["MGET", "a", "b", "c"]).expect("a reply");
                let values =
                    BTreeSet::from_iter(reply.as_slice().expect("values").iter().map(show));
                assert_eq!(values.len(), 1, "{values:?}");
            }
        }
    });
}

#[test]
fn a_set_of_short_members_is_renamed_within_the_limit_of_size() {
    let cluster = three_regions(&["--command-max-memory", "3mb"]);
    let client = &mut cluster.nodes[1].client();
    for first in (0..25_000).step_by(1000) {
        let members = String::from_iter((first..first + 1000).map(|it| format!(" u{it}")));
        assert_eq!(say(client, &format!("SADD a{members}")), "1000");
    }
    expect(
        client,
        &[
            ("RENAME a c", "OK"),
            ("SINTERCARD 1 c", "25000"),
            ("EXISTS a", "0"),
        ],
    );
}

#[test]
fn writes_across_regions_are_measured_on_the_node_of_their_client() {
    let mut cluster = Cluster::start(&["--regions-per-node", "1"]);
    let ports = Vec::from_iter(cluster.nodes.iter_mut().map(restart_with_http));
    shard(&cluster.nodes, "ON");
    for (node, port) in cluster.nodes.iter().zip(ports) {
        let measured = || {
            let metrics = http(port, "GET", "/metrics");
            let count = metrics
                .lines()
                .find_map(|it| it.strip_prefix("tinykv_write_duration_seconds_count "));
            count
                .and_then(|it| it.parse::<u64>().ok())
                .expect("a count")
        };
        let (client, before) = (&mut node.client(), measured());
        assert!(add_job(client).is_some());
        expect(client, &[("SUNION x y", "[]")]);
        expect(client, &[("COPY a b REPLACE", "1")]);
        assert_eq!(measured(), before + 2);
    }
}

#[test]
fn the_status_names_slots_that_are_held_for_long_and_for_whom() {
    let cluster = three_regions(&[
        "--script-max-work-ms",
        "600000",
        "--busy-reply-threshold",
        "600000",
    ]);
    let [mut holder, mut operator] = [1, 2].map(|at| cluster.nodes[at].client());
    let digest = holder.text(&["SCRIPT", "LOAD", "while true do end"]);
    holder.send_line(&format!("EVALSHA {digest} 2 a c"));
    let whom = format!("script {digest} with key a, from user default on node 2");
    until("the status names them", || {
        let status = say(&mut operator, "RAFT.SHARD STATUS");
        ["7365", "15495 have been held", &whom]
            .iter()
            .all(|it| status.contains(it))
            .then_some(())
    });
}

#[test]
fn a_slow_first_transaction_does_not_end_its_batch() {
    // All transactions of a batch see the same time, so only the first one is slow, as if it read a hot key from another node.
    const SCRIPT: &str = "local now = table.concat(redis.call('time'))
        if redis.call('getset', KEYS[1], now) ~= now then for _ = 1, 2e7 do end end
        return redis.call('incr', KEYS[2])";
    const CLIENTS: u64 = 8;
    const ROUNDS: u64 = 4;
    let cluster = three_regions(&[]);
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            let mut client = cluster.nodes[0].client();
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    let reply = client.call(&["EVAL", SCRIPT, "2", "a", "c"]);
                    assert!(reply.expect("a reply").as_integer().is_some());
                }
            });
        }
    });
    let transactions = sum_of(&cluster, "cross_region_transactions");
    let batches = sum_of(&cluster, "cross_region_batches");
    assert_eq!(transactions, CLIENTS * ROUNDS);
    assert!(batches < transactions * 3 / 4, "{batches} batches");
}
