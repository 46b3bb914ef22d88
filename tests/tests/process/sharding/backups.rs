//! Backups, restores and imports of sharded clusters.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier, Mutex};
use std::thread::{self, JoinHandle};
use std::time::UNIX_EPOCH;

use tests::process::bucket::Reply;
use tests::process::{Client, Cluster, Server, program, until};

use super::{say, shard, until_all_say};
use crate::backup_history::back_up;
use crate::backups::{files, wait_for};
use crate::s3::{self, Site};

const LINKS: usize = 32;
const COMMON: [&str; 4] = [
    "--enable-debug-command",
    "yes",
    "--election-hold-ms",
    "30000",
];
const LIBRARY: &str = "#!lua name=l\nredis.register_function('get', function(keys) return redis.call('get', keys[1]) end)";

pub(super) fn options<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&COMMON, more].concat()
}

pub(super) fn saving<'a>(url: &'a str, regions: &'a str) -> Vec<&'a str> {
    options(&[
        "--backup-url",
        url,
        "--backup-log-interval",
        "1",
        "--regions-per-node",
        regions,
    ])
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().expect("the time").as_millis() as u64
}

/// Waits until all writes so far are saved. Returns a `restore-time` that has them.
pub(super) fn until_saved(server: &Server) -> u64 {
    let mut client = server.client();
    let mut after = |seconds: u64| {
        until("the log is saved", || {
            client
                .info("persistence", "backup_log_time")
                .parse()
                .ok()
                .filter(|saved: &u64| *saved > seconds)
        })
    };
    let saved = after(now_ms() / 1000);
    after(saved);
    saved + 1
}

/// Runs `tinykv-server --backup`. Returns all that it prints, as an error if it fails.
pub(super) fn task(url: &str, words: &[&str]) -> Result<String, String> {
    let output = Command::new(program())
        .arg("--backup")
        .args(words)
        .args(["--backup-url", url])
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        Ok(said)
    } else {
        Err(said)
    }
}

/// A client that writes 0, 1, 2 and so on into a ring of keys, each when the one before is acknowledged.
pub(super) struct Chain {
    acknowledged_ms: Arc<Mutex<Vec<u64>>>,
    ends: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Chain {
    pub(super) fn start(mut client: Client) -> Self {
        let (acknowledged_ms, ends) = (
            Arc::<Mutex<Vec<_>>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (times, has_ended) = (Arc::clone(&acknowledged_ms), Arc::clone(&ends));
        let thread = thread::spawn(move || {
            for number in (0..).take_while(|_| !has_ended.load(Ordering::Relaxed)) {
                let write = format!("SET link:{} {number}", number % LINKS);
                until("a write", || {
                    (say(&mut client, &write) == "OK").then_some(())
                });
                times.lock().expect("no panic").push(now_ms());
            }
        });
        let chain = Self {
            acknowledged_ms,
            ends,
            thread,
        };
        until("a whole ring", || (chain.len() > LINKS).then_some(()));
        chain
    }

    pub(super) fn len(&self) -> usize {
        self.acknowledged_ms.lock().expect("no panic").len()
    }

    /// When each write was acknowledged.
    pub(super) fn end(self) -> Vec<u64> {
        self.ends.store(true, Ordering::Relaxed);
        self.thread.join().expect("no panic");
        self.acknowledged_ms.lock().expect("no panic").clone()
    }

    /// How many writes a server has. None may be there without the one before.
    pub(super) fn len_on(server: &Server) -> usize {
        let mut client = server.client();
        let numbers = (0..LINKS).map(|link| say(&mut client, &format!("GET link:{link}")));
        let mut numbers: Vec<usize> = numbers.map(|text| text.parse().expect(&text)).collect();
        numbers.sort_unstable();
        assert_eq!(numbers[LINKS - 1] - numbers[0], LINKS - 1, "{numbers:?}");
        numbers[LINKS - 1] + 1
    }
}

/// Runs `work` while slots go back and forth between Regions 1 and 2.
fn while_slots_move<T: Send>(server: &Server, work: impl FnOnce() -> T + Send) -> T {
    thread::scope(|scope| {
        let work = scope.spawn(work);
        for region in [1, 2]
            .into_iter()
            .cycle()
            .take_while(|_| !work.is_finished())
        {
            shard(
                std::slice::from_ref(server),
                &format!("MOVE 4000-12000 {region}"),
            );
        }
        work.join().expect("no panic")
    })
}

#[test]
fn restores_are_causally_consistent_through_sharding_moves_and_a_failover() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut old = Cluster::start(&saving(&url, "1"));
    wait_for(&old.nodes[0], "ok");
    let stays = (old.leader(None) + 1) % 3;
    assert_eq!(
        say(&mut old.nodes[stays].client(), "DEBUG POPULATE 500"),
        "OK"
    );
    let (chain, mut moments) = (Chain::start(old.nodes[stays].client()), Vec::new());
    let mut note = |server: &Server| moments.push((chain.len(), until_saved(server)));
    note(&old.nodes[stays]);
    shard(&old.nodes, "ON");
    while_slots_move(&old.nodes[stays], || {
        note(&old.nodes[stays]);
        back_up(&old.nodes[stays]);
        note(&old.nodes[stays]);
    });
    let goes = Some(old.leader(None))
        .filter(|at| *at != stays)
        .unwrap_or((stays + 1) % 3);
    old.nodes[goes].kill();
    note(&old.nodes[stays]);
    old.nodes[goes].restart();
    shard(&old.nodes, "OFF");
    note(&old.nodes[stays]);
    let acknowledged_ms = chain.end();
    drop(old);
    assert_eq!(files(&url).len(), 1, "one series");
    task(&url, &["check"]).expect("whole");
    for (least, seconds) in moments {
        let time = seconds.to_string();
        let new = Server::start(
            &dir.path().join(&time),
            &options(&["--restore", &url, "--restore-time", &time]),
        );
        // The cluster's time may be a little off.
        let most = acknowledged_ms.partition_point(|at_ms| *at_ms <= seconds * 1000 + 250) + 1;
        let len = Chain::len_on(&new);
        assert!(
            (least..=most).contains(&len),
            "{len} is not in {least}..={most}"
        );
        assert_eq!(say(&mut new.client(), "DBSIZE"), (500 + LINKS).to_string());
    }
}

/// Sends RAFT.BACKUP to all nodes at once, several times. Returns the times of the backups.
fn back_up_concurrently(nodes: &[Server]) -> Vec<String> {
    let together = Barrier::new(nodes.len());
    let ask = |node: &Server| {
        let mut client = node.client();
        let mut ask = |_| {
            together.wait();
            say(&mut client, "RAFT.BACKUP")
        };
        Vec::from_iter((0..8).map(&mut ask))
    };
    let moments: Vec<_> = thread::scope(|scope| {
        let threads = Vec::from_iter(nodes.iter().map(|node| scope.spawn(move || ask(node))));
        let replies = threads.into_iter().map(|it| it.join().expect("no panic"));
        replies.flatten().collect()
    });
    assert!(moments.iter().all(|it| it.ends_with('Z')), "{moments:?}");
    for node in nodes {
        assert_eq!(node.client().info("persistence", "backup_failures"), "0");
        let info = say(&mut node.client(), "INFO persistence");
        assert!(!info.contains("backup_warning"), "{info}");
    }
    moments
}

#[test]
fn concurrent_backups_of_several_nodes_are_all_whole() {
    let dir = tempfile::tempdir().expect("a directory");
    let [url, key] = ["backups", "key"].map(|name| format!("{}/{name}", dir.path().display()));
    fs::write(&key, "5a".repeat(32)).expect("written");
    let encrypted = ["--backup-key-file", &key];
    let cluster = Cluster::start(&[&saving(&url, "1")[..], &encrypted].concat());
    wait_for(&cluster.nodes[0], "ok");
    shard(&cluster.nodes, "ON");
    let chain = Chain::start(cluster.nodes[0].client());
    let check = || task(&url, &[&["check"][..], &encrypted].concat()).expect("whole");

    let moments = back_up_concurrently(&cluster.nodes);
    assert_eq!(
        BTreeSet::from_iter(&moments).len(),
        moments.len(),
        "{moments:?}"
    );
    let checked = check();
    let is_listed = |moment: &String| checked.contains(&format!("backup {moment}"));
    assert!(moments.iter().all(is_listed), "{checked}");

    // Each backup now prunes all that it does not need itself.
    for node in &cluster.nodes {
        assert_eq!(
            say(&mut node.client(), "CONFIG SET backup-keep-days 0"),
            "OK"
        );
    }
    let least = chain.len();
    back_up_concurrently(&cluster.nodes);
    chain.end();
    drop(cluster);
    assert!(check().matches("  backup ").count() <= 3);
    let new = Server::start(
        &dir.path().join("new"),
        &options(&["--restore", &url, "--backup-key-file", &key]),
    );
    assert!(Chain::len_on(&new) >= least);
}

#[test]
fn a_backup_of_one_sharded_node_restores_to_three_nodes_and_exports_to_one_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let [url, file] = ["backups", "all.rdb"].map(|name| format!("{}/{name}", dir.path().display()));
    let mut old = [Server::start(&dir.path().join("old"), &saving(&url, "3"))];
    wait_for(&old[0], "ok");
    shard(&old, "ON");
    let mut client = old[0].client();
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "l");
    assert_eq!(say(&mut client, "DEBUG POPULATE 300"), "OK");
    back_up(&old[0]);
    // Only the cut of the stopping node has these.
    assert_eq!(
        say(&mut client, "CONFIG SET backup-log-interval 3600"),
        "OK"
    );
    assert_eq!(say(&mut client, "DEBUG POPULATE 400"), "OK");
    old[0].stop();
    let has_all = |server: &Server| {
        let mut client = server.client();
        client.wait_for_text(&["DBSIZE"], "400");
        for at in 390..400 {
            assert_eq!(
                say(&mut client, &format!("FCALL get 1 key:{at}")),
                format!("value:{at}")
            );
        }
    };
    assert!(task(&url, &["list"]).expect("a list").contains("3 Regions"));
    task(&url, &["export", &file]).expect("exported");
    has_all(&Server::start(
        &dir.path().join("plain"),
        &["--import", &file],
    ));
    let new = Cluster::start(&options(&["--restore", &url]));
    new.nodes.iter().for_each(has_all);
    shard(&new.nodes, "OFF");
    has_all(&new.nodes[2]);
}

#[test]
fn the_history_continues_when_a_sharded_node_moves_to_another_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let more = [
        "--cluster-secret",
        "a secret of this test",
        "--backup-log-interval",
        "3600",
    ];
    let common = [saving(&url, "2"), more.to_vec()].concat();
    let old = Server::start(&dir.path().join("old"), &common);
    wait_for(&old, "ok");
    shard(std::slice::from_ref(&old), "ON");
    back_up(&old);
    assert_eq!(say(&mut old.client(), "MSET a 1 b 2"), "OK");
    let through = format!("127.0.0.1:{}", old.port());
    let new = Server::start(
        &dir.path().join("new"),
        &[&common[..], &["--join", &through]].concat(),
    );
    new.wait_for_text(&["RAFT.NODE", "REMOVE", "1"], "OK");
    until("the new node makes a backup", || {
        say(&mut new.client(), "RAFT.BACKUP")
            .ends_with('Z')
            .then_some(())
    });
    assert_eq!(files(&url).len(), 1);
}

#[test]
fn lost_objects_are_named_and_ended_regions_expire() {
    let dir = tempfile::tempdir().expect("a directory");
    let (url, new) = (
        format!("{}/backups", dir.path().display()),
        dir.path().join("new"),
    );
    let old = [Server::start(&dir.path().join("old"), &saving(&url, "2"))];
    wait_for(&old[0], "ok");
    shard(&old, "ON");
    let (mut client, series) = (old[0].client(), files(&url).remove(0));
    assert_eq!(say(&mut client, "DEBUG POPULATE 100"), "OK");
    let time = until_saved(&old[0]).to_string();
    let name = |cut: &Path| {
        cut.file_name()
            .expect("a name")
            .to_string_lossy()
            .into_owned()
    };
    let cut = files(series.join("cuts"))
        .into_iter()
        .rfind(|cut| name(cut) <= format!("{time:0>13}000"));
    assert_eq!(say(&mut client, "DEBUG POPULATE 200"), "OK");
    until_saved(&old[0]);
    let entries = files(series.join("regions/2")).remove(0);
    for (object, text) in [
        (cut.expect("a cut"), "the cut of"),
        (entries, "of the log of Region 2"),
    ] {
        fs::rename(&object, dir.path().join("aside")).expect("renamed");
        let said = Server::refused(&new, &["--restore", &url, "--restore-time", &time]);
        assert!(said.contains(text), "{said}");
        assert!(task(&url, &["check"]).expect_err("damage").contains(text));
        fs::rename(dir.path().join("aside"), object).expect("renamed");
    }
    let mended = Server::start(
        &new,
        &options(&["--restore", &url, "--restore-time", &time]),
    );
    assert_eq!(say(&mut mended.client(), "DBSIZE"), "100");
    assert_eq!(say(&mut client, "CONFIG SET backup-keep-days 0"), "OK");
    back_up(&old[0]);
    task(&url, &["check"]).expect("whole");
    shard(&old, "OFF");
    back_up(&old[0]);
    assert!(!series.join("regions").exists());
    let last = Server::start(&dir.path().join("last"), &["--restore", &url]);
    assert_eq!(say(&mut last.client(), "DBSIZE"), "200");
    assert_eq!(client.info("persistence", "backup_failures"), "0");
}

#[test]
fn an_encrypted_bucket_gets_all_regions_after_an_outage() {
    let mut site = Site::new();
    fs::write(site.file("key"), "5a".repeat(32)).expect("written");
    site.options.extend([
        "--backup-key-file".into(),
        site.file("key").display().to_string(),
    ]);
    let mut old = [site.start(&options(&["--sharding", "yes", "--regions-per-node", "2"]))];
    until_all_say(&old, "balanced");
    wait_for(&old[0], "ok");
    back_up(&old[0]);
    site.bucket.set_rule(|_| Reply::Refuse(403, "AccessDenied"));
    let mut client = old[0].client();
    assert_eq!(client.text(&["SET", "k", s3::VALUE]), "OK");
    assert_eq!(say(&mut client, "DEBUG POPULATE 99"), "OK");
    wait_for(&old[0], "err");
    // The logs outlast a checkpoint and a restart.
    say(&mut client, "RAFT.SNAPSHOT");
    old[0].kill();
    site.bucket.set_rule(|_| Reply::Serve);
    old[0].restart();
    until_saved(&old[0]);
    old[0].kill();
    assert_eq!(
        site.task(&["check"])
            .expect("whole")
            .matches("restores")
            .count(),
        1
    );
    assert_eq!(say(&mut site.assert_restores().client(), "DBSIZE"), "100");
}

#[test]
fn files_are_imported_and_keys_migrated_while_slots_move() {
    let dir = tempfile::tempdir().expect("a directory");
    let plain = Server::start(&dir.path().join("plain"), &COMMON);
    let mut client = plain.client();
    client.text(&["FUNCTION", "LOAD", LIBRARY]);
    say(&mut client, "DEBUG POPULATE 3000 key 200");
    let fill = "for i = 1, 1500 do local t = {} for j = 1, 50 do t[j] = math.random() end \
                redis.call('rpush', KEYS[1], i .. ' ' .. table.concat(t)) end";
    client.text(&["EVAL", fill, "1", "{c}list"]);
    assert_eq!(say(&mut client, "SAVE"), "OK");
    let (digest, file) = (
        say(&mut client, "DEBUG DIGEST"),
        plain.dir().join("dump.rdb").display().to_string(),
    );
    let sharded = options(&[
        "--sharding",
        "yes",
        "--regions-per-node",
        "3",
        "--import",
        &file,
    ]);
    let nodes = [Server::start(&dir.path().join("sharded"), &sharded)];
    let mut client = nodes[0].client();
    client.wait_for_text(&["DBSIZE"], "3001");
    until_all_say(&nodes, "balanced");
    fs::copy(&file, nodes[0].dir().join("in.rdb")).expect("copied");
    assert!(say(&mut client, "RAFT.IMPORT in.rdb").contains("there are keys already"));
    let commands =
        "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n*3\r\n$4\r\nCOPY\r\n$1\r\na\r\n$1\r\nc\r\n";
    fs::write(nodes[0].dir().join("in.aof"), commands).expect("written");
    assert_eq!(say(&mut client, "FLUSHALL"), "OK");
    assert_eq!(say(&mut client, "FUNCTION FLUSH"), "OK");
    while_slots_move(&nodes[0], || {
        for order in ["in.rdb", "in.rdb REPLACE", "in.aof REPLACE"] {
            assert_eq!(say(&mut client, &format!("RAFT.IMPORT {order}")), "OK");
        }
        assert_eq!(say(&mut client, "FCALL get 1 a"), "1");
        let migrate = format!(
            "MIGRATE 127.0.0.1 {}  0 30000 KEYS a absent c",
            plain.port()
        );
        assert_eq!(say(&mut client, &migrate), "OK");
        assert_eq!(say(&mut client, &migrate), "NOKEY");
    });
    assert_eq!(say(&mut plain.client(), "EXISTS a c"), "2");
    let follow = format!("REPLICAOF 127.0.0.1 {}", plain.port());
    for refused in ["SAVE", "BGSAVE", "SYNC", "PSYNC ? -1", &follow] {
        assert!(
            say(&mut client, refused).contains("RAFT.SHARD OFF"),
            "{refused}"
        );
    }
    shard(&nodes, "OFF");
    assert_eq!(say(&mut client, "DEBUG DIGEST"), digest);
    assert_eq!(say(&mut client, "SAVE"), "OK");
}
