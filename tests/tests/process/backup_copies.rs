//! A copy of a cluster that keeps the `backup-url` neither mixes its data into the original's backups nor deletes them.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use tests::process::{Cluster, Server, free_port, peer_list, until};

use super::backup_history::{back_up, field, forget_series, list, task, warning};
use super::backups::{files, start, wait_for};

const KEEP_NOTHING: [&str; 2] = ["--backup-keep-days", "0"];

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp starts").success());
}

fn snapshot(node: &Server, to: &Path) {
    node.pause();
    copy(node.dir(), to);
    node.go_on();
}

/// Flips the last bit of a file. Returns its new content.
pub(super) fn damage(file: impl AsRef<Path>) -> Vec<u8> {
    let mut bytes = fs::read(&file).expect("read");
    *bytes.last_mut().expect("a byte") ^= 1;
    fs::write(file, &bytes).expect("written");
    bytes
}

fn adopt(node: &Server) {
    // This succeeds once the old series has been quiet.
    node.wait_for_text(&["RAFT.BACKUP", "ADOPT"], "1");
}

fn set(node: &Server, key: &str) {
    node.wait_for_text(&["SET", key, "value"], "OK");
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
    // Like an exact clone of the machine, it cannot tell that it is elsewhere.
    forget_series(&dir.path().join("clone"));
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
        node.stop();
    }
    assert!(backups.iter().all(|backup| backup.exists()));
    assert_eq!(restored_keys(&url, &shared), ["common"]);
    assert_eq!(restored_keys(&url, &own), ["common", "of the original"]);
    assert_eq!(restored_keys(&url, &of_clone), ["common", "of the clone"]);

    // Without the claim, a restore would go on into the clone's writes.
    let series = format!("{url}/{shared}");
    damage(format!("{series}/claim"));
    let said = Server::refused(&dir.path().join("new"), &["--restore", &series]);
    assert!(said.contains("`claim` cannot be read"), "{said}");
    let check = task("check", &url);
    let said = String::from_utf8_lossy(&check.stdout);
    assert!(
        !check.status.success() && said.contains("`claim` cannot be read"),
        "{said}"
    );
}

#[test]
fn a_leader_leaves_a_series_whose_claim_is_damaged() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let node = start(&dir.path().join("data"), &url);
    let old = field(&node, "backup_series");
    let claim = format!("{url}/{old}/claim");
    let damaged = damage(&claim);
    set(&node, "key");
    let new = next_series(&node, &old);
    assert!(warning(&node).contains("claim is missing or damaged"));
    assert_eq!(fs::read(claim).expect("read"), damaged);
    back_up(&node);
    assert_eq!(restored_keys(&url, &new), ["key"]);
}

/// Stops a node, and starts a copy of its directory after `prepare` has had it. The copy differs in nothing else.
fn a_copy_of_a_stopped_node_is_restored_only_on_request(prepare: impl Fn(&Path)) {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let (data, copied) = (dir.path().join("original"), dir.path().join("copy"));
    let mut original = start(&data, &url);
    set(&original, "common");
    let own = field(&original, "backup_series");
    original.stop();
    copy(&data, &copied);
    [&data, &copied].into_iter().for_each(|dir| prepare(dir));

    let mut copy = Server::start_on(original.port(), &copied, &["--backup-url", &url]);
    let of_copy = next_series(&copy, &own);
    set(&copy, "of the copy");
    let moment = back_up(&copy);
    copy.stop();
    let new = dir.path().join("new");
    for time in ["", &moment] {
        let said = Server::refused(&new, &["--restore", &url, "--restore-time", time]);
        assert!(said.contains("may be from a copy"), "{said}");
    }
    assert!(list(&url).contains("may be a copy"));
    assert_eq!(restored_keys(&url, &own), ["common"]);
    assert_eq!(restored_keys(&url, &of_copy), ["common", "of the copy"]);
    damage(format!("{url}/{of_copy}/lineage"));
    let said = Server::refused(&new, &["--restore", &url]);
    assert!(said.contains("lineage is missing or damaged"), "{said}");
    damage(format!("{url}/{of_copy}/lineage"));

    let original = start(&data, &url);
    assert_eq!(field(&original, "backup_series"), own);
    assert!(warning(&original).contains(&of_copy));
}

#[test]
fn a_copy_of_a_stopped_node_begins_a_series_of_its_own() {
    a_copy_of_a_stopped_node_is_restored_only_on_request(|_| ());
}

#[test]
fn a_copy_from_before_an_upgrade_is_known_by_its_age() {
    if fs::metadata(std::env::temp_dir()).is_ok_and(|dir| dir.created().is_ok()) {
        a_copy_of_a_stopped_node_is_restored_only_on_request(|dir| {
            fs::remove_file(dir.join("backup-location")).expect("removed");
        });
    }
}

#[test]
fn a_node_at_another_port_continues_the_history_once_it_adopts_it() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut node = start(&dir.path().join("data"), &url);
    let old = field(&node, "backup_series");
    let before = back_up(&node);
    node.move_to(free_port());
    node.restart();
    let new = next_series(&node, &old);
    set(&node, "key");
    adopt(&node);
    node.stop();
    assert_eq!(restored_keys(&url, ""), ["key"]);
    let (earlier, _dir) = Server::start_temporary(&["--restore", &url, "--restore-time", &before]);
    assert_eq!(earlier.client().text(&["DBSIZE"]), "0");

    node.restart();
    back_up(&node);
    assert_eq!(field(&node, "backup_series"), new);
}

/// Three nodes that have all made a backup.
fn cluster(url: &str) -> Cluster {
    let options = [
        ["--backup-url", url],
        ["--election-hold-ms", "30000"],
        ["--backup-log-interval", "1"],
    ];
    let cluster = Cluster::start(options.as_flattened());
    set(&cluster.nodes[0], "key");
    cluster.nodes.iter().for_each(|node| drop(back_up(node)));
    cluster
}

/// Stops the nodes, and starts them again at the same addresses. The first `copies` of them get copies of their directories.
fn restart_with_copies(cluster: &mut Cluster, copies: usize) {
    cluster.nodes.iter_mut().for_each(Server::kill);
    for node in &cluster.nodes[..copies] {
        let aside = node.dir().with_extension("aside");
        fs::rename(node.dir(), &aside).expect("renamed");
        copy(&aside, node.dir());
    }
    // Only these nodes can come to lead.
    cluster.nodes[2].add_options(&["--leader-priority", "0", "--election-timeout-ms", "30000"]);
    cluster.nodes.iter_mut().for_each(Server::start_again);
    cluster
        .nodes
        .iter_mut()
        .for_each(Server::wait_until_it_answers);
}

#[test]
fn a_member_that_is_in_its_place_keeps_the_series_going_for_those_that_have_moved() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = cluster(&url);
    restart_with_copies(&mut cluster, 2);
    set(&cluster.nodes[0], "later");
    cluster.nodes.iter().for_each(|node| drop(back_up(node)));
    assert_eq!(files(&url).len(), 1);
    assert_eq!(restored_keys(&url, ""), ["key", "later"]);
}

#[test]
fn a_copy_of_a_stopped_cluster_with_the_same_addresses_begins_a_series_of_its_own() {
    let dir = TempDir::new().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = cluster(&url);
    let old = field(&cluster.nodes[0], "backup_series");
    restart_with_copies(&mut cluster, 3);
    set(&cluster.nodes[0], "of the copy");
    for node in &cluster.nodes {
        next_series(node, &old);
        back_up(node);
    }
    assert_eq!(restored_keys(&url, &old), ["key"]);
    let said = Server::refused(&dir.path().join("new"), &["--restore", &url]);
    assert!(said.contains("may be from a copy"), "{said}");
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
    let peers = peer_list(&ports);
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
    fs::write(unfinished, "").expect("a file");

    let stored = Path::new(&url).join(&new).join("lineage");
    let outdated = fs::read(&stored).expect("read");
    adopt(&cluster.nodes[0]);
    // A concurrent backup may do this.
    let written = stored.with_extension("new");
    fs::write(&written, outdated).expect("written");
    fs::rename(written, stored).expect("renamed");
    back_up(&cluster.nodes[1]);
    assert_eq!(files(&url), [Path::new(&url).join(new)]);
}
