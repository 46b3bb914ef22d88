//! Files of a data directory are lost or truncated. A node never serves less than it has acknowledged, unless its operator accepts that.

use std::fs;
use std::path::Path;

use tests::process::{Cluster, Server, until};

const ACCEPT: [&str; 2] = ["--accept-data-loss", "yes"];

fn set(node: &Server, key: &str) {
    node.wait_for_text(&["SET", key, "value"], "OK");
}

fn has(node: &Server, key: &str) -> bool {
    node.client().text(&["EXISTS", key]) == "1"
}

/// Cuts the node's journal in front of the first write of `key`.
fn truncate_journal_at(dir: &Path, key: &str) {
    let path = dir.join("raft/0.jnl");
    let bytes = fs::read(&path).expect("a journal");
    let at = bytes.windows(key.len()).position(|it| it == key.as_bytes());
    fs::write(path, &bytes[..at.expect("the key is in the journal")]).expect("written");
}

#[test]
fn a_single_node_whose_log_has_lost_writes_starts_only_if_that_is_accepted() {
    let faults: [fn(&Path); 4] = [
        |dir| truncate_journal_at(dir, "only-in-the-log"),
        |dir| fs::write(dir.join("raft/0.jnl"), "").expect("written"),
        |dir| fs::remove_file(dir.join("raft/0.jnl")).expect("a journal"),
        |dir| fs::remove_dir_all(dir.join("raft")).expect("a log"),
    ];
    for fault in faults {
        let (mut node, _dir) = Server::start_temporary(&[]);
        set(&node, "in-a-checkpoint");
        node.stop();
        node.restart();
        set(&node, "only-in-the-log");
        node.kill();
        fault(node.dir());
        for _ in 0..2 {
            let said = node.refuses_to_start_again();
            let log = node.dir().join("raft").display().to_string();
            assert!(
                said.contains(&log) && said.contains(&ACCEPT.join(" ")),
                "{said}"
            );
        }
        node.add_options(&ACCEPT);
        node.restart();
        set(&node, "after-the-loss");
        assert!(has(&node, "in-a-checkpoint") && !has(&node, "only-in-the-log"));
        node.kill();
        node.set_option(ACCEPT[0], "no");
        node.restart();
        assert!(has(&node, "in-a-checkpoint") && has(&node, "after-the-loss"));
    }
}

#[test]
fn a_follower_with_a_truncated_journal_elects_no_leader_that_lacks_its_writes() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let (damaged, lagging) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes[lagging].kill();
    set(&cluster.nodes[leader], "on-two-nodes");
    cluster.nodes[leader].kill();
    cluster.nodes[damaged].kill();
    truncate_journal_at(cluster.nodes[damaged].dir(), "on-two-nodes");

    cluster.nodes[lagging].restart();
    let said = cluster.nodes[damaged].refuses_to_start_again();
    assert!(
        said.contains("raft/0.jnl") && said.contains("RAFT.NODE REMOVE"),
        "{said}"
    );
    cluster.nodes[damaged].add_options(&ACCEPT);
    let said = cluster.nodes[damaged].refuses_to_start_again();
    assert!(said.contains("replace this node instead"), "{said}");
    cluster.nodes[leader].restart();
    until("the write is still there", || {
        has(&cluster.nodes[lagging], "on-two-nodes").then_some(())
    });
}

#[test]
fn a_start_with_a_missing_part_succeeds_once_that_part_is_back() {
    let aside = tempfile::tempdir().expect("a directory");
    let (mut node, _dir) = Server::start_temporary(&[]);
    set(&node, "key");
    node.stop();
    for name in [
        "kv",
        "raft",
        "kv/keyspaces/1",
        "kv/keyspaces/1/current",
        "raft/keyspaces/0/current",
    ] {
        let (path, kept) = (node.dir().join(name), aside.path().join("part"));
        fs::rename(&path, &kept).expect("it is there");
        let said = node.refuses_to_start_again();
        let named = node
            .dir()
            .join(name.strip_suffix("/keyspaces/1").unwrap_or(name));
        assert!(
            said.contains(&format!("{} is missing", named.display())),
            "{said}"
        );
        // This fails if the start has created anything in its place.
        fs::rename(&kept, &path).expect("it can be put back");
        node.restart();
        assert!(has(&node, "key"), "{name}");
        node.stop();
    }
}

#[test]
fn a_node_stops_when_its_journal_or_its_directory_is_deleted() {
    let faults: [fn(&Path); 2] = [
        |dir| fs::remove_file(dir.join("raft/0.jnl")).expect("a journal"),
        |dir| fs::remove_dir_all(dir.join("raft")).expect("a log"),
    ];
    for fault in faults {
        let (mut node, _dir) = Server::start_temporary(&[]);
        set(&node, "key");
        fault(node.dir());
        let report = node.wait_for_crash();
        assert!(report.contains("was deleted or moved"), "{report}");
    }
}
