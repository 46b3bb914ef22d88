//! A copy of a cluster that keeps the `backup-url` neither mixes its data into the original's backups nor deletes them.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use tests::process::{Cluster, Server, free_port, until};

use super::backup_history::{back_up, field, warning};
use super::backups::{files, start, stop, wait_for};

const KEEP_NOTHING: [&str; 2] = ["--backup-keep-days", "0"];

fn snapshot(node: &Server, to: &Path) {
    node.pause();
    let copied = Command::new("cp").arg("-a").args([node.dir(), to]).status();
    node.go_on();
    assert!(copied.expect("cp starts").success());
}

fn set(node: &Server, key: &str) {
    until("the write is acknowledged", || {
        (node.client().text(&["SET", key, "value"]) == "OK").then_some(())
    });
}

/// Waits until the node has a backup in another series than `left`. Returns the name of that series.
fn next_series(node: &Server, left: &str) -> String {
    let series = until("a new series", || {
        Some(field(node, "backup_series")).filter(|name| !name.is_empty() && name != left)
    });
    wait_for(node, "ok");
    series
}

/// The sorted keys that a series restores.
fn restored_keys(url: &str, series: &str) -> Vec<String> {
    let (node, _dir) = Server::start_temporary(&["--restore", &format!("{url}/{series}")]);
    let keys = node.client().call(&["KEYS", "*"]).expect("a reply");
    let keys = keys.as_slice().expect("an array").iter();
    let mut keys: Vec<_> = keys
        .map(|key| key.as_str().expect("a name").to_owned())
        .collect();
    keys.sort();
    keys
}

#[test]
fn a_clone_of_an_idle_node_and_its_original_both_leave_their_series() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut original = start(&dir.path().join("original"), &url);
    set(&original, "common");
    back_up(&original);
    // The series will end at the moment that the original had saved before its last save.
    back_up(&original);
    let shared = field(&original, "backup_series");
    let backups = files(format!("{url}/{shared}/backups"));

    snapshot(&original, &dir.path().join("clone"));
    original.pause();
    let options = [
        ["--backup-url", &url],
        ["--backup-log-interval", "30"],
        KEEP_NOTHING,
    ];
    let mut clone = Server::start(&dir.path().join("clone"), options.as_flattened());
    set(&clone, "of the clone");
    back_up(&clone);
    assert_eq!(field(&clone, "backup_series"), shared);
    original.go_on();

    set(&original, "of the original");
    let own = next_series(&original, &shared);
    until("the clone leaves too", || {
        clone.client().text(&["RAFT.BACKUP"]);
        (field(&clone, "backup_series") != shared).then_some(())
    });
    let of_clone = next_series(&clone, &shared);
    for node in [&mut clone, &mut original] {
        back_up(node);
        assert!(warning(node).contains("RAFT.BACKUP ADOPT"));
        stop(node);
    }
    assert!(backups.iter().all(|backup| backup.exists()));
    assert_eq!(restored_keys(&url, &shared), ["common"]);
    assert_eq!(restored_keys(&url, &own), ["common", "of the original"]);
    assert_eq!(restored_keys(&url, &of_clone), ["common", "of the clone"]);
}

#[test]
fn a_clone_from_an_earlier_snapshot_leaves_the_series_to_its_original() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let original = start(&dir.path().join("original"), &url);
    let series = field(&original, "backup_series");
    snapshot(&original, &dir.path().join("clone"));
    set(&original, "of the original");
    back_up(&original);

    let options = [["--backup-url", &url], KEEP_NOTHING];
    let clone = Server::start(&dir.path().join("clone"), options.as_flattened());
    next_series(&clone, &series);
    back_up(&clone);
    assert_eq!(restored_keys(&url, &series), ["of the original"]);
    back_up(&original);
    assert_eq!(field(&original, "backup_series"), series);
    let refusal = clone.client().text(&["RAFT.BACKUP", "ADOPT"]);
    assert!(refusal.contains("this cluster is a copy"), "{refusal}");
}

#[test]
fn a_cluster_whose_addresses_have_all_changed_keeps_its_old_series_until_it_adopts_it() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let options = [
        ["--backup-url", &url],
        ["--election-hold-ms", "30000"],
        ["--backup-log-interval", "1"],
        KEEP_NOTHING,
    ];
    let mut cluster = Cluster::start(options.as_flattened());
    set(&cluster.nodes[0], "key");
    cluster.nodes.iter().for_each(|node| drop(back_up(node)));
    let old = field(&cluster.nodes[0], "backup_series");

    let ports = [(); 3].map(|()| free_port());
    let peers = (1..)
        .zip(ports)
        .map(|(id, port)| format!("{id}@127.0.0.1:{port}"));
    let peers = peers.collect::<Vec<_>>().join(",");
    for (node, port) in cluster.nodes.iter_mut().zip(ports) {
        node.move_to(port);
        node.set_option("--cluster-peers", &peers);
    }
    cluster.nodes.iter_mut().for_each(Server::start_again);
    for node in &mut cluster.nodes {
        node.wait_until_it_answers();
    }
    let new = next_series(&cluster.nodes[0], &old);
    for node in &cluster.nodes {
        back_up(node);
        assert!(warning(node).contains("RAFT.BACKUP ADOPT"));
    }
    assert_eq!(restored_keys(&url, &old), ["key"]);
    // A node that is killed while it writes an object leaves such a file.
    let unfinished = Path::new(&url).join(&old).join("unfinished-1");
    std::fs::write(unfinished, "").expect("a file");

    until("the old series has been quiet", || {
        (cluster.nodes[0].client().text(&["RAFT.BACKUP", "ADOPT"]) == "1").then_some(())
    });
    // A concurrent backup may overwrite the stored lineage. The other nodes then learn of the adoption with the next survey.
    until("a backup of another node deletes the old series", || {
        back_up(&cluster.nodes[1]);
        (files(&url) == [Path::new(&url).join(&new)]).then_some(())
    });
}
