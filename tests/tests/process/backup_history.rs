//! Whose backups a cluster deletes, and whether their history has gaps.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use tests::process::{Cluster, Server, until};

use super::backups::{files, start, wait_for};

pub(super) fn field(server: &Server, name: &str) -> String {
    server.client().info("persistence", name)
}

fn wait_for_field(server: &Server, name: &str, value: &str) {
    until(name, || (field(server, name) == value).then_some(()));
}

/// Waits until INFO has one.
pub(super) fn warning(server: &Server) -> String {
    until("a warning", || {
        let info = server.client().text(&["INFO", "persistence"]);
        let (_, rest) = info.split_once("backup_warning:")?;
        rest.lines().next().map(str::to_owned)
    })
}

/// Its log then has the last saved entry.
pub(super) fn wait_until_it_knows_the_series(member: &Server) {
    until("the member knows the series", || {
        member.dir().join("backup-lineage").exists().then_some(())
    });
}

#[track_caller]
pub(super) fn back_up(server: &Server) -> String {
    let moment = server.client().text(&["RAFT.BACKUP"]);
    assert!(moment.ends_with('Z'), "{moment}");
    moment
}

/// Runs `tinykv-server --backup`.
pub(super) fn task(word: &str, url: &str) -> Output {
    Command::new(tests::process::program())
        .args(["--backup", word, "--backup-url", url])
        .output()
        .expect("it starts")
}

pub(super) fn list(url: &str) -> String {
    let output = task("list", url);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// It keeps nothing that it may delete.
fn cluster_that_may_lack_tails(url: &str) -> Cluster {
    let timeout = ["--election-hold-ms", "30000"];
    let backups = ["--backup-url", url, "--backup-keep-days", "0"];
    let cluster = Cluster::start(&[&backups[..], &timeout].concat());
    wait_for(&cluster.nodes[0], "ok");
    cluster
}

/// Kills all nodes, and starts them again after `meanwhile` has had each data directory. Empty nodes begin a new cluster.
fn restart(cluster: &mut Cluster, meanwhile: impl Fn(&Path)) {
    cluster.nodes.iter_mut().for_each(Server::kill);
    for node in &mut cluster.nodes {
        meanwhile(node.dir());
        node.start_again();
    }
    cluster.nodes[0].init();
    for node in &mut cluster.nodes {
        node.wait_until_it_answers();
        wait_for(node, "ok");
    }
}

/// Leaves two series, and the key `k` that only the second one has.
fn make_gap(data: &Path, url: &str) -> Server {
    start(data, url).stop();
    let mut unsaved = Server::start(data, &[]);
    unsaved.client().text(&["SET", "k", "v"]);
    unsaved.client().text(&["RAFT.SNAPSHOT"]);
    unsaved.stop();
    start(data, url)
}

/// Removes what the data directory knows of its series, and of its own location.
pub(super) fn forget_series(data: &Path) {
    for name in ["backup-lineage", "backup-location"] {
        fs::remove_file(data.join(name)).expect("removed");
    }
}

/// As if a version that knows no lineage had written them.
fn remove_lineage(data: &Path, url: &str) {
    forget_series(data);
    for series in files(url) {
        fs::remove_file(series.join("lineage")).expect("removed");
    }
}

fn prune_all(server: &Server) {
    let keep = ["CONFIG", "SET", "backup-keep-days", "0"];
    assert_eq!(server.client().text(&keep), "OK");
    back_up(server);
}

#[test]
fn a_cluster_on_empty_disks_keeps_the_backups_of_the_lost_one_and_reports_how_to_restore_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = cluster_that_may_lack_tails(&url);
    cluster.nodes[0].client().text(&["SET", "precious", "data"]);
    back_up(&cluster.nodes[0]);
    let lost = files(&url).remove(0);

    // The newest other series is then that of an empty cluster.
    for _ in 0..2 {
        restart(&mut cluster, |dir| fs::remove_dir_all(dir).expect("lost"));
    }
    cluster.nodes[0].client().text(&["SET", "new", "data"]);
    restart(&mut cluster, |_| ());
    for node in &cluster.nodes {
        back_up(node);
        assert_eq!(field(node, "backup_other_series"), "2");
        assert_eq!(field(node, "backup_gaps"), "0");
        assert!(warning(node).contains(&format!("--restore {}`", lost.display())));
    }
    let node = &cluster.nodes[0];
    let doctor = node.client().text(&["LATENCY", "DOCTOR"]);
    assert!(doctor.contains("This cluster began empty"), "{doctor}");
    assert_eq!(list(&url).matches("began empty").count(), 2);
    let options = ["--restore", &lost.to_string_lossy(), "--backup-url", &url];
    let restored = Server::start(&dir.path().join("restored"), &options);
    assert_eq!(restored.client().text(&["GET", "precious"]), "data");
    wait_for_field(&restored, "backup_other_series", "3");
    let has_warning = |server: &Server| server.client().text(&["INFO"]).contains("backup_warning");
    assert!(!has_warning(&restored));

    for series in &files(&url)[..2] {
        fs::remove_dir_all(series).expect("removed");
    }
    back_up(node);
    until("the warning ends", || (!has_warning(node)).then_some(()));
}

#[test]
fn two_clusters_with_one_id_keep_to_their_own_series() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = cluster_that_may_lack_tails(&url);
    let first = field(&cluster.nodes[0], "backup_series");
    restart(&mut cluster, |dir| {
        fs::rename(dir, dir.with_extension("first")).expect("moved");
    });
    let second = field(&cluster.nodes[0], "backup_series");
    assert!(first < second);
    restart(&mut cluster, |dir| {
        fs::remove_dir_all(dir).expect("removed");
        fs::rename(dir.with_extension("first"), dir).expect("moved");
    });
    back_up(&cluster.nodes[0]);
    assert_eq!(field(&cluster.nodes[0], "backup_series"), first);
    assert_eq!(files(&url).len(), 2);
    assert!(list(&url).contains(&second));
}

#[test]
fn a_gap_shows_until_the_series_before_it_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let data = dir.path().join("data");
    make_gap(&data, &url).stop();
    // The series tells, as it does a member that joins later.
    fs::remove_file(data.join("backup-lineage")).expect("removed");
    let server = start(&data, &url);
    wait_for_field(&server, "backup_gaps", "1");
    assert!(warning(&server).starts_with("The backups have a gap: the moments from 20"));
    let doctor = server.client().text(&["LATENCY", "DOCTOR"]);
    assert!(doctor.contains("The backups have a gap"), "{doctor}");
    assert_eq!(list(&url).matches("GAP: the moments from").count(), 1);
    prune_all(&server);
    assert_eq!(files(&url).len(), 1);
    wait_for_field(&server, "backup_gaps", "0");
}

#[test]
fn after_an_upgrade_a_cluster_continues_and_deletes_its_earlier_series() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let data = dir.path().join("data");
    make_gap(&data, &url).stop();
    remove_lineage(&data, &url);
    assert!(list(&url).contains("GAP: the moments from"));
    let mut kept = files(&url);
    // Without the age of the data directory there is no proof.
    if fs::metadata(&data).is_ok_and(|data| data.created().is_ok()) {
        kept.remove(0);
    }
    prune_all(&start(&data, &url));
    assert_eq!(files(&url), kept);
}

#[test]
fn after_an_upgrade_a_series_that_is_older_than_the_node_stays() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let (data, younger) = (dir.path().join("data"), dir.path().join("younger"));
    make_gap(&data, &url).stop();
    remove_lineage(&data, &url);
    let copied = Command::new("cp")
        .arg("-r")
        .args([&data, &younger])
        .status();
    assert!(copied.expect("it starts").success());
    let server = start(&younger, &url);
    prune_all(&server);
    assert_eq!(files(&url).len(), 2);
    assert_eq!(field(&server, "backup_other_series"), "1");
    assert_eq!(field(&server, "backup_gaps"), "1");
}

#[test]
fn a_lost_head_makes_no_gap_and_a_lost_part_of_the_log_shows() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let data = dir.path().join("data");
    let mut server = start(&data, &url);
    server.client().text(&["SET", "k", "v"]);
    server.stop();
    let series = files(&url).remove(0);
    let (segments, head) = (files(series.join("log")), series.join("head"));
    fs::remove_file(&head).expect("removed");
    let server = start(&data, &url);
    until("a new head", || head.exists().then_some(()));
    assert_eq!(files(&url), [series]);
    assert!(!list(&url).contains("GAP"));

    // Two objects may have the same entry.
    for segment in segments {
        fs::remove_file(segment).expect("removed");
    }
    assert!(list(&url).contains("of the log is missing"));
    back_up(&server);
    assert!(warning(&server).contains("of the saved log is missing"));
}

#[test]
fn the_history_continues_when_a_node_moves_to_another_machine() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let common = [
        ["--cluster-secret", "a secret of this test"],
        ["--backup-url", &url],
        ["--backup-log-interval", "3600"],
    ]
    .concat();
    let mut old = Server::start(&dir.path().join("old"), &common);
    wait_for(&old, "ok");
    old.client().text(&["SET", "k", "v"]);
    let through = format!("127.0.0.1:{}", old.port());
    let options = [&common[..], &["--join", &through]].concat();
    let new = Server::start(&dir.path().join("new"), &options);
    new.wait_for_text(&["RAFT.NODE", "REMOVE", "1"], "OK");
    wait_until_it_knows_the_series(&new);
    old.kill();
    back_up(&new);
    assert_eq!(files(&url).len(), 1);
}
