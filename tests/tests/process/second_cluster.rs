//! Nodes that have lost their disks never bootstrap a second cluster unasked, nor if they can learn of the first one.

use std::fs;

use tempfile::TempDir;
use tests::process::{CLUSTER_SECRET, Client, Cluster, Server, free_port, until};

use super::backup_history::back_up;

const SECRET: [&str; 2] = ["--cluster-secret", CLUSTER_SECRET];
const INIT: [&str; 2] = ["RAFT.CLUSTER", "INIT"];
const NO_BOOTSTRAP: [&str; 2] = ["--allow-bootstrap", "no"];

/// The reply of a node that may be restarting.
pub(super) fn ask(node: &Server, command: &[&str]) -> Option<String> {
    let reply = Client::connect(node.port()).ok()?.call(command).ok()?;
    reply.as_str().map(str::to_owned)
}

pub(super) fn wait_for_reply(node: &Server, command: &[&str], part: &str) {
    until(&format!("{command:?} returns {part}"), || {
        ask(node, command)?.contains(part).then_some(())
    });
}

pub(super) fn wait_for_voters(node: &Server, voters: usize) {
    wait_for_reply(node, &["INFO", "raft"], &format!("raft_voters:{voters}\r"));
}

/// Each write waits 2 s for a leader, which is longer than a bootstrap takes.
fn assert_no_leader(node: &mut Server) {
    node.wait_until_it_answers();
    for _ in 0..2 {
        let reply = node.client().text(&["SET", "lock", "second owner", "NX"]);
        assert!(reply.starts_with("CLUSTERDOWN"), "{reply}");
    }
}

/// Waits until the node gives this advice, and checks that it serves nothing.
fn assert_waits(node: &mut Server, advice: &str) {
    wait_for_reply(node, &["LATENCY", "DOCTOR"], advice);
    wait_for_reply(node, &["GET", "lock"], advice);
    assert_no_leader(node);
}

/// A cluster with the key `lock`, whose secret has changed since its bootstrap.
fn with_changed_secret() -> Cluster {
    let mut cluster = Cluster::start(&[]);
    wait_for_reply(&cluster.nodes[0], &["SET", "lock", "first owner"], "OK");
    cluster.wait_until_all_have_everything();
    cluster.nodes.iter_mut().for_each(Server::kill);
    for node in &mut cluster.nodes {
        node.set_option("--cluster-secret", "the next secret of the tests");
        node.start_again();
    }
    for node in &cluster.nodes {
        wait_for_reply(node, &["GET", "lock"], "first owner");
    }
    cluster
}

/// Three nodes, of which the first began alone. They have the key `lock`.
fn grown(dir: &TempDir) -> [Server; 3] {
    let first = Server::start(&dir.path().join("1"), &SECRET);
    let through = format!("127.0.0.1:{}", first.port());
    let joining = [SECRET[0], SECRET[1], "--join", &through];
    let [second, third] = ["2", "3"].map(|name| Server::start(&dir.path().join(name), &joining));
    wait_for_voters(&second, 3);
    wait_for_reply(&first, &["SET", "lock", "first owner"], "OK");
    [first, second, third]
}

#[test]
fn the_first_node_of_a_grown_cluster_remembers_its_refusal_and_can_still_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let [mut first, second, third] = grown(&dir);
    first.lose_disk();
    let said = first.refuses_to_start_again();
    assert!(said.contains("RAFT.NODE REMOVE 1"), "{said}");
    [&second, &third].into_iter().for_each(Server::pause);
    let said = first.refuses_to_start_again();
    assert!(said.contains("RAFT.NODE REMOVE 1"), "{said}");
    [&second, &third].into_iter().for_each(Server::go_on);

    wait_for_reply(&second, &["RAFT.NODE", "REMOVE", "1"], "OK");
    first.add_options(&["--join", &format!("127.0.0.1:{}", second.port())]);
    first.start_again();
    wait_for_voters(&first, 3);
    wait_for_reply(&first, &["GET", "lock"], "first owner");
    assert!(!first.dir().join("existing-cluster").exists());
}

#[test]
fn a_node_that_joined_does_not_serve_alone_after_losing_its_disk_and_its_join_option() {
    let dir = tempfile::tempdir().expect("a directory");
    let [_first, _second, mut third] = grown(&dir);
    third.lose_disk();
    third.set_option("--join", "");
    third.start_again();
    assert_waits(&mut third, "knows of an existing cluster");
    wait_for_reply(&third, &INIT, "ERR this node cannot bootstrap");
    third.kill();
    let said = third.refuses_to_start_again();
    assert!(said.contains("RAFT.NODE REMOVE 3"), "{said}");
}

#[test]
fn two_empty_nodes_wait_for_the_third_which_has_the_data() {
    let mut cluster = Cluster::start(&[]);
    wait_for_reply(&cluster.nodes[2], &["SET", "lock", "first owner"], "OK");
    cluster.wait_until_all_have_everything();
    let [one, two, survivor] = &mut cluster.nodes[..] else {
        unreachable!("a cluster has three nodes")
    };
    survivor.kill();
    one.lose_disk();
    two.lose_disk();
    one.start_again();
    wait_for_reply(one, &INIT, "ERR only 1 of the 3 nodes");
    two.start_again();
    assert_waits(one, "which may have the cluster's data: 3.");

    survivor.start_again();
    assert!(!one.wait().success() && !two.wait().success());
    wait_for_reply(survivor, &["RAFT.RECOVER", "LOSE-WRITES"], "OK");
    wait_for_reply(survivor, &["GET", "lock"], "first owner");
}

#[test]
fn a_node_with_a_secret_and_no_peers_waits_for_init_once() {
    for lists_itself in [false, true] {
        let (dir, port) = (tempfile::tempdir().expect("a directory"), free_port());
        let (peers, log) = (format!("1@127.0.0.1:{port}"), dir.path().join("log"));
        let mut options = vec![SECRET[0], SECRET[1], "--logfile"];
        options.push(log.to_str().expect("UTF-8"));
        if lists_itself {
            options.extend(["--node-id", "1", "--cluster-peers", &peers]);
        }
        let mut node = Server::start_under(port, &dir.path().join("data"), &options, &[]);
        until("the log says what to do", || {
            let text = fs::read_to_string(&log).ok()?;
            text.contains("send it RAFT.CLUSTER INIT").then_some(())
        });
        node.kill();
        node.start_again();
        assert_waits(&mut node, "send it RAFT.CLUSTER INIT");

        let reply = node.client().text(&INIT);
        assert!(reply.starts_with("OK "), "{reply}");
        node.kill();
        node.start_again();
        wait_for_reply(&node, &["SET", "lock", "first owner"], "OK");
    }
}

#[test]
fn a_waiting_node_joins_by_command() {
    let dir = tempfile::tempdir().expect("a directory");
    let first = Server::start(&dir.path().join("1"), &SECRET);
    wait_for_reply(&first, &["SET", "lock", "first owner"], "OK");
    let mut second = Server::start_under(free_port(), &dir.path().join("2"), &SECRET, &[]);
    second.wait_until_it_answers();
    let join = [
        "RAFT.CLUSTER",
        "JOIN",
        &format!("127.0.0.1:{}", first.port()),
    ];
    assert_eq!(second.client().text(&join), "OK");
    wait_for_reply(&second, &["GET", "lock"], "first owner");
    assert!(!second.dir().join("existing-cluster").exists());
}

/// Such an option may be left over from the first start of a cluster that has grown since.
#[test]
fn an_import_or_a_restore_does_not_replace_init() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let options = ["--backup-url", &url, "--regions-per-node", "3"];
    let source = Server::start(&dir.path().join("source"), &options);
    wait_for_reply(&source, &["SET", "lock", "first owner"], "OK");
    wait_for_reply(&source, &["SAVE"], "OK");
    // The other Regions of a restored node must wait too.
    wait_for_reply(&source, &["RAFT.SHARD", "ON"], "OK");
    wait_for_reply(&source, &["INFO", "raft"], "raft_sharding:balanced");
    back_up(&source);
    let file = format!("{}/dump.rdb", source.dir().display());
    for (name, data) in [("1", ["--import", &file]), ("2", ["--restore", &url])] {
        let options = [SECRET, data].concat();
        let node = Server::start_under(free_port(), &dir.path().join(name), &options, &[]);
        wait_for_reply(&node, &["GET", "lock"], "send it RAFT.CLUSTER INIT");
        node.init();
        wait_for_reply(&node, &["GET", "lock"], "first owner");
    }
}

#[test]
fn empty_nodes_whose_backups_exist_wait_for_init() {
    for changes_secret in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let url = format!("{}/backups", dir.path().display());
        let mut cluster = Cluster::start(&["--backup-url", &url, "--election-hold-ms", "500"]);
        wait_for_reply(&cluster.nodes[0], &["INFO"], "backup_status:ok");
        cluster.nodes.iter_mut().for_each(Server::lose_disk);
        for node in &mut cluster.nodes {
            if changes_secret {
                node.set_option("--cluster-secret", "the next secret of the tests");
            }
            node.start_again();
        }
        for node in &mut cluster.nodes {
            assert_waits(node, &format!("--restore {url}/"));
        }
        cluster.nodes[1].init();
        for node in &cluster.nodes {
            wait_for_reply(node, &["SET", "lock", "second owner"], "OK");
        }
    }
}

#[test]
fn after_a_change_of_the_secret_two_empty_nodes_do_not_bootstrap_even_when_the_third_is_gone() {
    let mut cluster = with_changed_secret();
    let [one, two, survivor] = &mut cluster.nodes[..] else {
        unreachable!("a cluster has three nodes")
    };
    one.lose_disk();
    two.lose_disk();
    one.start_again();
    two.start_again();
    assert_no_leader(one);
    survivor.kill();
    for node in [&mut *one, two] {
        node.kill();
        node.start_again();
    }
    wait_for_reply(one, &INIT, "ERR this node cannot bootstrap");
    assert_no_leader(one);
    let reason = fs::read_to_string(one.dir().join("existing-cluster")).expect("a record");
    assert!(reason.contains("RAFT.NODE REMOVE 1"), "{reason}");
}

#[test]
fn after_a_change_of_the_secret_an_empty_node_joins_once_its_id_is_removed() {
    let mut cluster = with_changed_secret();
    cluster.nodes[2].lose_disk();
    cluster.nodes[2].start_again();
    wait_for_reply(&cluster.nodes[0], &["RAFT.NODE", "REMOVE", "3"], "OK");
    wait_for_reply(&cluster.nodes[2], &["GET", "lock"], "first owner");
    wait_for_voters(&cluster.nodes[0], 3);
}

#[test]
fn a_replacement_with_a_new_address_in_its_list_joins_without_the_join_option() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::start(&[]);
    wait_for_reply(&cluster.nodes[0], &["SET", "lock", "first owner"], "OK");
    cluster.nodes[2].kill();
    wait_for_reply(&cluster.nodes[0], &["RAFT.NODE", "REMOVE", "3"], "OK");
    let (ports, port) = (cluster.ports(), free_port());
    let peers = format!(
        "1@127.0.0.1:{},2@127.0.0.1:{},3@127.0.0.1:{port}",
        ports[0], ports[1]
    );
    let options = [
        SECRET,
        NO_BOOTSTRAP,
        ["--node-id", "3"],
        ["--cluster-peers", &peers],
    ]
    .concat();
    let replacement = Server::start_under(port, dir.path(), &options, &[]);
    wait_for_reply(&replacement, &["GET", "lock"], "first owner");
    wait_for_voters(&cluster.nodes[0], 3);
}

#[test]
fn a_peer_with_another_secret_blocks_the_bootstrap_only_while_it_answers() {
    let mut cluster = Cluster::start(&[]);
    let [one, two, survivor] = &mut cluster.nodes[..] else {
        unreachable!("a cluster has three nodes")
    };
    one.lose_disk();
    two.lose_disk();
    for node in [&mut *one, two] {
        node.set_option("--cluster-secret", "another secret of the tests");
        node.start_again();
    }
    assert_waits(one, "node 3 answers with another cluster secret");
    wait_for_reply(one, &INIT, "ERR this node cannot bootstrap");
    survivor.kill();
    one.init();
    wait_for_reply(one, &["SET", "lock", "second owner"], "OK");
}

#[test]
fn with_allow_bootstrap_no_empty_nodes_start_no_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let said = Server::refused(dir.path(), &NO_BOOTSTRAP);
    assert!(said.contains("--allow-bootstrap yes"), "{said}");
    Server::start(dir.path(), &[]).kill();
    wait_for_reply(
        &Server::start(dir.path(), &NO_BOOTSTRAP),
        &["SET", "key", "value"],
        "OK",
    );

    let mut cluster = Cluster::start(&[]);
    cluster.nodes.iter_mut().for_each(Server::lose_disk);
    for node in &mut cluster.nodes {
        node.add_options(&NO_BOOTSTRAP);
        node.start_again();
    }
    assert_no_leader(&mut cluster.nodes[0]);
    wait_for_reply(&cluster.nodes[0], &INIT, "allow-bootstrap is no");
}

#[test]
fn the_last_copy_survives_a_new_cluster_with_the_same_configuration_and_can_replace_it() {
    let mut cluster = Cluster::start(&[]);
    wait_for_reply(&cluster.nodes[2], &["SET", "lock", "first owner"], "OK");
    cluster.wait_until_all_have_everything();
    let [one, two, survivor] = &mut cluster.nodes[..] else {
        unreachable!("a cluster has three nodes")
    };
    assert_ne!(
        survivor.client().info("raft", "raft_cluster_identity"),
        "none"
    );
    survivor.kill();
    one.lose_disk();
    two.lose_disk();
    one.start_again();
    two.start_again();
    one.init();
    wait_for_reply(one, &["SET", "lock", "second owner", "NX"], "OK");

    survivor.start_again();
    for node in [&*survivor, one] {
        wait_for_reply(node, &["LATENCY", "DOCTOR"], "belongs to another cluster");
    }
    assert_no_leader(survivor);
    wait_for_reply(one, &["GET", "lock"], "second owner");
    wait_for_reply(survivor, &["RAFT.RECOVER", "LOSE-WRITES"], "OK");
    wait_for_reply(survivor, &["GET", "lock"], "first owner");
    assert!(!one.wait().success() && !two.wait().success());
}

/// Exits, and refuses to start again.
fn assert_yields(node: &mut Server) {
    assert!(!node.wait().success());
    let said = node.refuses_to_start_again();
    assert!(said.contains("older cluster that has a quorum"), "{said}");
}

#[test]
fn a_node_that_began_alone_while_its_cluster_was_unreachable_yields_to_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let [mut first, mut second, mut third] = grown(&dir);
    [&mut second, &mut third].into_iter().for_each(Server::kill);
    first.lose_disk();
    first.start_again();
    assert_waits(&mut first, "send it RAFT.CLUSTER INIT");
    first.init();
    wait_for_reply(&first, &["SET", "lock", "second owner"], "OK");
    first.kill_and_restart();

    [&mut second, &mut third]
        .into_iter()
        .for_each(Server::start_again);
    assert_yields(&mut first);
    wait_for_reply(&second, &["GET", "lock"], "first owner");
}

#[test]
fn of_two_clusters_with_a_quorum_the_newer_one_stops() {
    for are_lost_nodes_removed in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let mut cluster = Cluster::start(&[]);
        let mut joined = ["4", "5"].map(|name| cluster.join(&dir.path().join(name)));
        let [one, two, third] = &mut cluster.nodes[..] else {
            unreachable!("a cluster has three nodes")
        };
        joined.iter().for_each(|node| wait_for_voters(node, 5));
        wait_for_reply(third, &["SET", "lock", "first owner"], "OK");
        one.lose_disk();
        two.lose_disk();
        for id in ["1", "2"].into_iter().filter(|_| are_lost_nodes_removed) {
            wait_for_reply(third, &["RAFT.NODE", "REMOVE", id], "OK");
        }
        joined
            .iter_mut()
            .chain([&mut *third])
            .for_each(Server::kill);
        one.start_again();
        two.start_again();
        one.init();
        wait_for_reply(one, &["SET", "lock", "second owner"], "OK");

        joined
            .iter_mut()
            .chain([&mut *third])
            .for_each(Server::start_again);
        until("a node of the newer cluster exits", || {
            (one.has_ended() || two.has_ended()).then_some(())
        });
        assert_yields(if one.has_ended() { one } else { two });
        wait_for_reply(third, &["GET", "lock"], "first owner");
    }
}
