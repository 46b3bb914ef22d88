//! Backups into a directory. `tests/suites/moving.sh` adds load, lost leaders and S3.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use tests::process::{Cluster, Server, free_port, until};

/// The same port at each start in `dir`. At another one, the node would count as moved.
fn port_of(dir: &Path) -> u16 {
    static PORTS: Mutex<BTreeMap<PathBuf, u16>> = Mutex::new(BTreeMap::new());
    *PORTS.lock().entry(dir.to_owned()).or_insert_with(free_port)
}

pub(super) fn start(dir: &Path, url: &str) -> Server {
    let server = Server::start_on(
        port_of(dir),
        dir,
        &[
            "--backup-url",
            url,
            "--backup-log-interval",
            "1",
            "--backup-interval",
            "31536000",
        ],
    );
    wait_for(&server, "ok");
    server
}

pub(super) fn wait_for(server: &Server, status: &str) {
    server.wait_for_info("persistence", "backup_status", status);
}

pub(super) fn files(dir: impl AsRef<Path>) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a directory");
    let mut paths: Vec<_> = entries
        .map(|entry| entry.expect("an entry").path())
        .collect();
    paths.sort();
    paths
}

#[test]
fn a_backup_of_one_node_restores_to_three_with_users_and_scripts() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut old = start(&dir.path().join("old"), &url);
    old.client()
        .text(&["ACL", "SETUSER", "app", "on", ">pw", "+@all", "~n"]);
    let script = old.client().text(&[
        "SCRIPT",
        "LOAD",
        "redis.pcall('set', 'forbidden', 1) return redis.call('incr', 'n')",
    ]);
    let count = |server: &Server| {
        let mut client = server.client();
        assert_eq!(client.text(&["AUTH", "app", "pw"]), "OK");
        client.text(&["EVALSHA", &script, "0"])
    };
    assert_eq!(count(&old), "1");
    old.client().text(&["RAFT.SNAPSHOT"]);
    old.kill_and_restart();
    assert_eq!(count(&old), "2");
    old.stop();
    assert!(Server::refused(old.dir(), &["--restore", &url]).contains("has data already"));

    let mut new = Cluster::start(&["--restore", &url, "--election-hold-ms", "30000"]);
    assert_eq!(count(&new.nodes[0]), "3");
    new.nodes[1].kill_and_restart();
    assert_eq!(count(&new.nodes[1]), "4");
    assert_eq!(
        new.join(&dir.path().join("fourth"))
            .client()
            .text(&["DBSIZE"]),
        "1"
    );
}

#[test]
fn a_backup_has_all_writes_until_its_time_before_the_log_is_due() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let options = [
        "--backup-url",
        &url,
        "--backup-log-interval",
        "3600",
        "--appendfsync",
        "no",
    ];
    let mut old = Server::start(&dir.path().join("old"), &options);
    wait_for(&old, "ok");
    // A checkpoint that takes a while.
    old.client().text(&[
        "EVAL",
        "for i = 1, 3000 do redis.call('set', i, i) end",
        "0",
    ]);
    let (mut writer, mut operator) = (old.client(), old.client());
    assert_eq!(writer.text(&["SET", "n", "0"]), "OK");
    let backup = std::thread::spawn(move || operator.text(&["RAFT.BACKUP"]));
    let mut acknowledged_ms = Vec::new();
    while !backup.is_finished() {
        assert!(!writer.call(&["INCR", "n"]).expect("a reply").is_error());
        acknowledged_ms.push(UNIX_EPOCH.elapsed().expect("the time").as_millis());
    }
    old.kill();

    let moment = backup.join().expect("its time");
    let manifest = files(files(&url)[0].join("backups"))
        .pop()
        .expect("a backup");
    let name = manifest.file_name().expect("a name").to_string_lossy();
    let moment_ms: u128 = name[..16].parse().expect("its time");
    let promised = acknowledged_ms.partition_point(|at_ms| *at_ms < moment_ms);
    let new = Server::start(
        &dir.path().join("new"),
        &["--restore", &url, "--restore-time", &moment],
    );
    let restored: usize = new.client().text(&["GET", "n"]).parse().expect("a count");
    assert!(restored >= promised, "{restored} of {promised} writes");
}

#[test]
fn damage_is_never_restored_and_the_next_backup_is_sound() {
    let dir = tempfile::tempdir().expect("a directory");
    let (url, new) = (
        format!("{}/backups", dir.path().display()),
        dir.path().join("new"),
    );
    let mut old = start(&dir.path().join("old"), &url);
    old.client().text(&["SET", "k", "v"]);
    old.stop();
    let refusal = |time| Server::refused(&new, &["--restore", &url, "--restore-time", time]);
    assert!(refusal("2001-01-01T00:00:00Z").contains("outside the periods"));
    let series = files(&url).remove(0);
    fs::remove_file(files(series.join("log")).pop().expect("an object")).expect("removed");
    assert!(refusal("").contains("of the log is missing"));
    let part = files(series.join("parts")).remove(0);
    let mut bytes = fs::read(&part).expect("read");
    bytes[24] ^= 1;
    fs::write(part, bytes).expect("written");
    assert!(refusal("").contains(".0 is missing or damaged"));

    let old = start(old.dir(), &url);
    assert!(old.client().text(&["RAFT.BACKUP"]).ends_with('Z'));
    assert_eq!(old.client().info("persistence", "backup_failures"), "1");
    assert_eq!(
        Server::start(&new, &["--restore", &url])
            .client()
            .text(&["GET", "k"]),
        "v"
    );
}

#[test]
fn backups_that_vanish_are_noticed_and_made_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let server = start(&dir.path().join("data"), &url);
    fs::rename(&url, dir.path().join("unmounted")).expect("renamed");
    until("a failure", || {
        (server.client().info("persistence", "backup_failures") != "0").then_some(())
    });
    until("a backup", || {
        fs::read_dir(&url)
            .ok()?
            .flatten()
            .find(|series| series.path().join("backups").exists())
    });
    wait_for(&server, "ok");
}

#[test]
fn a_hole_in_the_log_begins_a_new_series_and_the_old_one_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    let (url, data) = (
        format!("{}/backups", dir.path().display()),
        dir.path().join("data"),
    );
    start(&data, &url).stop();
    let mut unsaved = Server::start(&data, &[]);
    unsaved.client().text(&["SET", "k", "v"]);
    unsaved.client().text(&["RAFT.SNAPSHOT"]);
    assert!(
        unsaved
            .client()
            .text(&["RAFT.BACKUP"])
            .contains("backups are off")
    );
    unsaved.stop();
    let server = start(&data, &url);
    until("a second series", || {
        (files(&url).get(1)?.join("backups").exists()).then_some(())
    });
    wait_for(&server, "ok");
    let new = dir.path().join("new");
    let second = files(&url).remove(1);
    assert_eq!(
        Server::start(&new, &["--restore", &url])
            .client()
            .text(&["GET", "k"]),
        "v"
    );
    server
        .client()
        .text(&["CONFIG", "SET", "backup-keep-days", "0"]);
    assert!(server.client().text(&["RAFT.BACKUP"]).ends_with('Z'));
    assert_eq!(files(second.join("backups")).len(), 1);
    assert_eq!(files(&url), [second]);
}

#[test]
fn the_series_continues_after_a_kill_while_the_head_lags_behind_pruned_objects() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut server = Server::start(
        &dir.path().join("data"),
        &["--backup-url", &url, "--backup-keep-days", "0"],
    );
    wait_for(&server, "ok");
    let (mut client, series) = (server.client(), files(&url));
    for command in ["RAFT.BACKUP", "RAFT.BACKUP", "RAFT.SNAPSHOT", "PING"] {
        client.text(&["INCR", "n"]);
        client.text(&[command]);
    }
    server.kill_and_restart();
    assert!(server.client().text(&["RAFT.BACKUP"]).ends_with('Z'));
    assert_eq!(files(&url), series);
}
