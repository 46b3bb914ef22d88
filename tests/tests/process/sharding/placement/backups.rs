//! Backups of a cluster in which no node has every Region.

use std::path::Path;

use tests::process::{Cluster, Server, free_port};

use super::super::backups::{Chain, task, until_saved};
use super::super::members::folders;
use super::super::{say, until_all_say};
use super::Placed;
use crate::backup_history::back_up;
use crate::backups::{files, wait_for};

/// Writes through node 1 while `events` go on. Each moment that they note is restored, and so is a backup made at their end.
fn restores_every_moment(
    replicas: &str,
    events: impl FnOnce(&mut Placed, &mut dyn FnMut(&Placed)),
) {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let saving = [
        "--backup-url",
        &url,
        "--backup-log-interval",
        "1",
        "--shard-replicas",
        replicas,
    ];
    let mut cluster = Placed::start(
        4,
        &[&saving[..], &["--enable-debug-command", "yes"]].concat(),
    );
    wait_for(&cluster.nodes[&1], "ok");
    // Several pages of each Region.
    assert_eq!(
        say(&mut cluster.client(1), "DEBUG POPULATE 600 key 10000"),
        "OK"
    );
    let (chain, mut moments) = (Chain::start(cluster.client(1)), Vec::new());
    let mut note = |cluster: &Placed| moments.push((chain.len(), until_saved(&cluster.nodes[&1])));
    events(&mut cluster, &mut note);
    back_up(&cluster.nodes[&1]);
    note(&cluster);
    chain.end();
    drop(cluster);
    assert_eq!(files(&url).len(), 1, "one series");
    task(&url, &["check"]).expect("whole");
    for (least, seconds) in moments {
        let time = seconds.to_string();
        let new = Server::start(
            &dir.path().join(&time),
            &["--restore", &url, "--restore-time", &time],
        );
        assert!(Chain::len_on(&new) >= least);
        assert_eq!(new.client().lines(&["KEYS", "key:*"]).len(), 600);
    }
}

#[test]
fn each_initial_member_restores_only_its_share() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let old = Placed::start(4, &["--backup-url", &url, "--enable-debug-command", "yes"]);
    wait_for(&old.nodes[&1], "ok");
    for order in ["DEBUG POPULATE 1000", "RAFT.SHARD PAUSE"] {
        assert_eq!(say(&mut old.client(1), order), "OK");
    }
    back_up(&old.nodes[&1]);
    drop(old);

    let options = [
        "--restore",
        &url,
        "--shard-replicas",
        "2",
        "--election-hold-ms",
        "30000",
    ];
    refuses_another_share(&dir.path().join("mistaken"), &options);
    let mut new = Cluster::start(&options);
    // Nothing has moved, because the pause is restored too.
    assert_eq!(Vec::from_iter(new.nodes.iter().map(folders)), [3, 3, 2]);
    let mut client = new.nodes[2].client();
    assert_eq!(say(&mut client, "DBSIZE"), "1000");
    new.nodes[0].kill_and_restart();
    assert_eq!(say(&mut client, "RAFT.SHARD RESUME"), "OK");
    until_all_say(&new.nodes, "balanced");
    assert_eq!(client.lines(&["KEYS", "key:*"]).len(), 1000);
}

/// An initial member restores as node 1, and is then told that it is node 2.
fn refuses_another_share(dir: &Path, options: &[&str]) {
    let ports = [(); 3].map(|()| free_port());
    let peers = format!(
        "1@127.0.0.1:{},2@127.0.0.1:{},3@127.0.0.1:{}",
        ports[0], ports[1], ports[2]
    );
    let own = [
        "--cluster-secret",
        "secret of the tests",
        "--cluster-peers",
        &peers,
        "--node-id",
        "1",
    ];
    let mut node = Server::start_on(ports[0], dir, &[options, &own].concat());
    node.kill();
    node.set_option("--node-id", "2");
    node.move_to(ports[1]);
    let said = node.refuses_to_start_again();
    assert!(
        said.contains("has the Regions of node 1 of 1, 2, 3"),
        "{said}"
    );
}

/// With one copy, the replica that leaves is the only one with the older entries.
#[test]
fn the_history_continues_while_regions_change_their_nodes() {
    restores_every_moment("1", |cluster, note| {
        cluster.join(&[]);
        cluster.remove(2);
        note(cluster);
        cluster.remove(3);
        cluster.until_balanced();
    });
}

#[test]
fn the_history_continues_without_the_node_that_has_saved_it() {
    restores_every_moment("3", |cluster, note| {
        say(&mut cluster.client(2), "RAFT.TRANSFER_LEADER 2");
        note(cluster);
        cluster.node(2).kill();
    });
}
