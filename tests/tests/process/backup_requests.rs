//! What backups ask of a bucket, and what they do when it limits, archives or fails.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use parking_lot::Mutex;
use tempfile::TempDir;
use tests::process::bucket::{Bucket, Reply, Request};
use tests::process::{Server, until};

use super::backup_history::{back_up, field, wait_until_it_knows_the_series, warning};
use super::backups::wait_for;

const URL: &str = "s3://bucket/shop";

/// A bucket, and the directories of its servers.
struct Site {
    bucket: Bucket,
    dir: TempDir,
}

impl Site {
    fn new() -> Self {
        Self {
            bucket: Bucket::start(),
            dir: tempfile::tempdir().expect("a directory"),
        }
    }

    /// Its access key is `name`.
    fn server(&self, name: &str, options: &[&str]) -> Server {
        let file = self.dir.path().join(format!("{name}.credentials"));
        let key = format!("AWS_ACCESS_KEY_ID={name}\nAWS_SECRET_ACCESS_KEY=not-a-secret\n");
        self.bucket.write_credentials(&file, &key);
        let common = [
            ["--backup-credentials-file", &file.to_string_lossy()],
            ["--cluster-secret", "a secret of this test"],
            ["--election-hold-ms", "30000"],
        ]
        .map(|pair| pair.map(str::to_owned))
        .concat();
        let common = common.iter().map(String::as_str);
        let options: Vec<_> = common.chain(options.iter().copied()).collect();
        Server::start(&self.dir.path().join(name), &options)
    }

    /// Returns when it has made a backup.
    fn first_node(&self, log_interval: &str) -> Server {
        let options = ["--backup-url", URL, "--backup-log-interval", log_interval];
        let server = self.server("first", &options);
        wait_for(&server, "ok");
        server
    }

    fn second_node(&self, first: &Server, log_interval: &str) -> Server {
        let through = format!("127.0.0.1:{}", first.port());
        let backups = ["--backup-url", URL, "--backup-log-interval", log_interval];
        self.server("second", &[&backups[..], &["--join", &through]].concat())
    }

    fn refuse(
        &self,
        reply: (u16, &'static str),
        mut is_refused: impl FnMut(&Request) -> bool + Send + 'static,
    ) {
        self.bucket
            .set_rule(move |request| match is_refused(request) {
                true => Reply::Refuse(reply.0, reply.1),
                false => Reply::Serve,
            });
    }

    fn count(&self, part_of_key: &str) -> usize {
        let keys = self.bucket.objects().into_keys();
        keys.filter(|key| key.contains(part_of_key)).count()
    }

    fn restored_value(&self, key: &str) -> String {
        let restored = self.server("restored", &["--restore", URL]);
        restored.client().text(&["GET", key])
    }
}

const DOWN: (u16, &str) = (503, "SlowDown");
const DENIED: (u16, &str) = (403, "AccessDenied");

fn wait_until_the_log_is_saved(server: &Server) {
    let now = UNIX_EPOCH.elapsed().expect("the time").as_secs();
    until("the log is saved", || {
        let saved: u64 = field(server, "backup_log_time").parse().ok()?;
        (saved > now).then_some(())
    });
}

#[test]
fn no_name_is_written_twice_in_a_second() {
    let (site, too_soon) = (Site::new(), Arc::new(Mutex::new(Vec::new())));
    let (mut written, noted) = (BTreeMap::new(), Arc::clone(&too_soon));
    site.refuse((429, "TooManyRequests"), move |request| {
        let before = (request.method == "PUT")
            .then(|| written.insert(request.path.clone(), Instant::now()))
            .flatten();
        let is_too_soon = before.is_some_and(|at| at.elapsed() < Duration::from_secs(1));
        noted
            .lock()
            .extend(is_too_soon.then(|| request.path.clone()));
        is_too_soon
    });
    let server = site.first_node("1");
    let (mut client, value) = (server.client(), "x".repeat(1 << 20));
    for _ in 0..20 {
        assert_eq!(client.text(&["SET", "k", &value]), "OK");
    }
    wait_until_the_log_is_saved(&server);
    assert!(site.count("/log/") > 4);
    assert_eq!(*too_soon.lock(), [""; 0]);
}

#[test]
fn an_idle_cluster_writes_less_often_and_followers_only_read_the_head() {
    let site = Site::new();
    let first = site.first_node("1");
    let second = site.second_node(&first, "1");
    wait_for(&second, "ok");
    let (heads, listings) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(0)));
    let noted = (Arc::clone(&heads), Arc::clone(&listings));
    site.bucket.set_rule(move |request| {
        if request.method == "PUT" && request.path.ends_with("/head") {
            noted.0.lock().push(Instant::now());
        }
        let prefix = request.query.get("prefix");
        if request.is_signed_by("second") && prefix.is_some_and(|it| it.contains("/backups")) {
            *noted.1.lock() += 1;
        }
        Reply::Serve
    });
    until("a pause of two intervals", || {
        let is_long = |pair: &[Instant]| pair[1] - pair[0] >= Duration::from_secs(2);
        heads.lock().windows(2).any(is_long).then_some(())
    });
    assert!(*listings.lock() <= 2);
    assert_eq!(field(&second, "backup_status"), "ok");
}

#[test]
fn a_new_member_that_leads_leaves_no_gap_though_it_lacks_the_unsaved_log() {
    let site = Site::new();
    let first = site.first_node("3600");
    site.refuse(DENIED, |request| request.method == "PUT");
    first.client().text(&["SET", "order", "paid"]);
    let second = site.second_node(&first, "3600");
    until("the new member leads", || {
        first.client().text(&["RAFT.TRANSFER_LEADER", "2"]);
        (second.client().info("raft", "raft_role") == "leader").then_some(())
    });
    site.refuse(DENIED, |_| false);
    second.client().text(&["APPEND", "order", " and sent"]);
    let faster = ["CONFIG", "SET", "backup-log-interval", "1"];
    second.client().text(&faster);
    wait_until_the_log_is_saved(&second);
    assert_eq!(site.count("/head"), 1);
    assert_eq!(site.restored_value("order"), "paid and sent");
}

#[test]
fn a_follower_saves_the_log_while_the_leader_is_locked_out() {
    let site = Site::new();
    let first = site.first_node("1");
    let second = site.second_node(&first, "1");
    wait_until_it_knows_the_series(&second);
    site.refuse(DENIED, |request| request.is_signed_by("first"));
    wait_for(&first, "err");
    let now = UNIX_EPOCH.elapsed().expect("the time").as_secs();
    first.client().text(&["SET", "k", "v"]);
    until("the log is saved", || {
        first.client().text(&["INCR", "n"]);
        let saved: u64 = field(&second, "backup_log_time").parse().ok()?;
        (saved > now + 1).then_some(())
    });
    assert_eq!(site.restored_value("k"), "v");
}

#[test]
fn an_unreadable_earlier_backup_leads_to_a_full_backup() {
    let site = Site::new();
    let server = site.first_node("3600");
    server.client().text(&["SET", "k", "v"]);
    let archived = (403, "InvalidObjectState");
    for (refusal, folder) in [
        (archived, "/parts/"),
        (DENIED, "/parts/"),
        (archived, "/backups/"),
    ] {
        let old = site.bucket.objects();
        site.refuse(refusal, move |request| {
            let key = request.path.trim_start_matches("/bucket/");
            request.method == "GET" && key.contains(folder) && old.contains_key(key)
        });
        back_up(&server);
        assert!(warning(&server).contains(refusal.1));
        assert_eq!(field(&server, "backup_status"), "ok");
    }
    assert_eq!(site.restored_value("k"), "v");
}

#[test]
fn a_claim_that_may_not_be_read_is_neither_ignored_nor_replaced() {
    let site = Site::new();
    let server = site.first_node("1");
    let is_claim = |request: &Request| request.path.ends_with("/claim");
    let writes = Arc::new(Mutex::new(0));
    let noted = Arc::clone(&writes);
    site.refuse(DENIED, move |request| {
        *noted.lock() += u32::from(is_claim(request) && request.method == "PUT");
        is_claim(request) && request.method == "GET"
    });
    server.client().text(&["SET", "k", "v"]);
    wait_for(&server, "err");
    assert_eq!(*writes.lock(), 0);
    let file = site.dir.path().join("first.credentials");
    let options = [
        "--restore",
        URL,
        "--backup-credentials-file",
        &file.to_string_lossy(),
    ];
    let said = Server::refused(&site.dir.path().join("new"), &options);
    assert!(said.contains("/claim") && said.contains(DENIED.1), "{said}");

    site.refuse(DENIED, |_| false);
    wait_until_the_log_is_saved(&server);
    assert_eq!(site.restored_value("k"), "v");
}

#[test]
fn a_backup_prunes_nothing_while_another_node_makes_one() {
    let site = Site::new();
    let first = site.first_node("1");
    let second = site.second_node(&first, "1");
    wait_until_it_knows_the_series(&second);
    first
        .client()
        .text(&["CONFIG", "SET", "backup-keep-days", "0"]);
    first.client().text(&["SET", "k", "v"]);
    let is_held = Arc::new(Mutex::new(false));
    let noted = Arc::clone(&is_held);
    site.refuse(DOWN, move |request| {
        let is_manifest = request.method == "PUT" && request.path.contains("/backups/");
        let holds = is_manifest && request.is_signed_by("second");
        *noted.lock() |= holds;
        holds
    });
    std::thread::scope(|scope| {
        let slow = scope.spawn(|| back_up(&second));
        until("its parts are written", || is_held.lock().then_some(()));
        let before = site.bucket.objects();
        back_up(&first);
        let after = site.bucket.objects();
        site.refuse(DOWN, |_| false);
        let mut needed = before
            .keys()
            .filter(|key| key.contains("/parts/") || key.contains("/log/"));
        assert!(needed.all(|key| after.contains_key(key)));
        slow.join().expect("no panic");
    });
    back_up(&first);
    assert_eq!((site.count("/backups/"), site.count("/running/")), (1, 0));
    assert_eq!(site.restored_value("k"), "v");
}

#[test]
fn backups_that_cannot_be_deleted_are_a_warning_until_they_can() {
    let site = Site::new();
    let server = site.first_node("3600");
    let mut client = server.client();
    client.text(&["CONFIG", "SET", "backup-keep-days", "0"]);
    site.refuse(DENIED, |request| request.method == "DELETE");
    back_up(&server);
    assert!(warning(&server).starts_with("Old backups were not deleted"));
    site.refuse(DENIED, |_| false);
    back_up(&server);
    assert!(!client.text(&["INFO"]).contains("backup_warning"));
    assert_eq!(site.count("/backups/"), 1);
}

#[test]
fn a_backup_survives_an_outage_and_a_stop_does_not_wait_for_it() {
    let site = Site::new();
    let mut server = site.first_node("3600");
    let mut began = None;
    site.refuse(DOWN, move |request| {
        if request.path.contains("/parts/") {
            began.get_or_insert_with(Instant::now);
        }
        began.is_some_and(|at| at.elapsed() < Duration::from_secs(3))
    });
    back_up(&server);
    assert_eq!(site.count("/backups/"), 2);

    site.refuse(DOWN, |_| true);
    let mut operator = server.client();
    operator.send(b"RAFT.BACKUP\r\n").expect("sent");
    until("it is under way", || {
        (field(&server, "backup_in_progress") == "1").then_some(())
    });
    server.stop();
}

/// A node with the least `raft-log-retention`, which has made a backup. Only a full object starts an upload of the log.
fn with_least_retention(site: &Site, more: &[&str]) -> Server {
    let backups = ["--backup-url", URL, "--backup-log-interval", "3600"];
    let options = [&backups[..], &["--raft-log-retention", "1mb"], more].concat();
    let server = site.server("first", &options);
    wait_for(&server, "ok");
    server
}

/// Adds about 10 MB to one Region's log, which is more than eight times the retention. Then makes a checkpoint.
fn outgrow_retention(server: &Server) {
    let (mut client, value) = (server.client(), "x".repeat(1 << 20));
    for _ in 0..10 {
        assert_eq!(client.text(&["SET", "k", &value]), "OK");
    }
    assert_eq!(client.text(&["SET", "k", "last"]), "OK");
    assert_eq!(client.text(&["RAFT.SNAPSHOT"]), "OK");
}

#[test]
fn a_small_retention_makes_no_gap_while_uploads_succeed() {
    for sharding in ["no", "yes"] {
        let site = Site::new();
        let server =
            with_least_retention(&site, &["--sharding", sharding, "--regions-per-node", "3"]);
        until("the slots have moved", || {
            let state = server.client().info("raft", "raft_sharding");
            (sharding == "no" || state == "balanced").then_some(())
        });
        // An upload is under way during the checkpoint.
        let gate = Arc::new(Mutex::new(()));
        let (waiting, closed) = (Arc::clone(&gate), gate.lock());
        site.bucket.set_rule(move |_| {
            drop(waiting.lock());
            Reply::Serve
        });
        outgrow_retention(&server);
        drop(closed);
        back_up(&server);
        assert_eq!(field(&server, "backup_failures"), "0");
        assert_eq!(site.count("/head"), 1);
        assert_eq!(site.restored_value("k"), "last");
    }
}

#[test]
fn the_retention_limits_the_log_only_while_uploads_fail() {
    let site = Site::new();
    let server = with_least_retention(&site, &[]);
    let mut client = server.client();
    site.refuse(DENIED, |request| request.method == "PUT");
    client.text(&["CONFIG", "SET", "backup-log-interval", "1"]);
    wait_for(&server, "err");
    outgrow_retention(&server);
    until("the log is compacted", || {
        let bytes: u64 = client.info("raft", "raft_log_bytes").parse().ok()?;
        (bytes <= 8 << 20).then_some(())
    });

    site.refuse(DENIED, |_| false);
    until("a new series", || (site.count("/head") == 2).then_some(()));
    wait_until_the_log_is_saved(&server);
    outgrow_retention(&server);
    wait_until_the_log_is_saved(&server);
    assert_eq!(site.count("/head"), 2);
}
