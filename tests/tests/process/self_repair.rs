//! With `self-repair`, a member whose files are damaged replaces itself, but only if that is safe.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;

use tempfile::TempDir;
use tests::process::{CLUSTER_SECRET, Cluster, Server, free_port, until};

use super::second_cluster::{ask, wait_for_reply, wait_for_voters};

const REPAIR: [&str; 2] = ["--self-repair", "yes"];

/// Waits until the node has recorded the identity of its cluster, and two other members.
fn wait_for_record(node: &Server) {
    until("the node has recorded its cluster", || {
        let record = fs::read_to_string(node.dir().join("members")).ok()?;
        (!record.contains("identity none") && record.matches("member ").count() == 2).then_some(())
    });
}

fn cluster_with_key() -> Cluster {
    let cluster = Cluster::start(&REPAIR);
    wait_for_reply(&cluster.nodes[0], &["SET", "key", "value"], "OK");
    cluster.nodes.iter().for_each(wait_for_record);
    cluster
}

fn damage(node: &mut Server) {
    node.kill();
    fs::write(node.dir().join("raft/0.jnl"), "").expect("written");
}

fn wait_until_repaired(node: &Server, id: u64) {
    wait_for_reply(node, &["INFO", "raft"], &format!("raft_node_id:{id}\r"));
    wait_for_voters(node, 3);
    wait_for_reply(node, &["GET", "key"], "value");
    assert!(node.dir().join("damaged/raft").is_dir());
}

/// Also checks that the start has changed nothing.
fn assert_declines(node: &Server, reason: &str) {
    let said = node.refuses_to_start_again();
    assert!(
        said.contains("raft/0.jnl") && said.contains("does not repair itself"),
        "{said}"
    );
    assert!(said.contains(reason), "{said}");
    assert!(node.dir().join("kv").is_dir() && !node.dir().join("repair").exists());
}

#[test]
fn a_damaged_member_rejoins_but_not_again_until_its_old_data_is_deleted() {
    let mut cluster = cluster_with_key();
    let node = &mut cluster.nodes[2];
    damage(node);
    node.start_again();
    wait_until_repaired(node, 4);
    wait_for_reply(node, &["LATENCY", "DOCTOR"], "has repaired itself");
    until("the new id is recorded", || {
        let record = fs::read_to_string(node.dir().join("members")).ok()?;
        record.starts_with("node 4\n").then_some(())
    });
    wait_for_record(node);

    damage(node);
    assert_declines(node, "has done so before");
    fs::remove_dir_all(node.dir().join("damaged")).expect("the old data");
    node.start_again();
    wait_until_repaired(node, 5);
    fs::remove_dir_all(node.dir().join("damaged")).expect("the old data");
    until("the finding ends", || {
        (!ask(node, &["LATENCY", "DOCTOR"])?.contains("repaired")).then_some(())
    });
}

#[test]
fn the_first_node_of_a_grown_cluster_is_repaired_after_damage_that_it_found_while_running() {
    let dir = TempDir::new().expect("a directory");
    let common = ["--cluster-secret", CLUSTER_SECRET, REPAIR[0], REPAIR[1]];
    let mut first = Server::start(
        &dir.path().join("1"),
        &[&common[..], &["--node-id", "1"]].concat(),
    );
    let through = format!("127.0.0.1:{}", first.port());
    let joining = [&common[..], &["--join", &through]].concat();
    let _others = ["2", "3"].map(|name| Server::start(&dir.path().join(name), &joining));
    wait_for_voters(&first, 3);
    wait_for_reply(&first, &["SET", "key", "value"], "OK");
    wait_for_record(&first);

    // The next start alone would find nothing wrong.
    let (file, aside) = (first.dir().join("kv/version"), dir.path().join("version"));
    fs::rename(&file, &aside).expect("it is there");
    first.wait_for_crash();
    fs::rename(aside, file).expect("it is put back");
    first.start_again();
    wait_until_repaired(&first, 4);
    first.kill();
    first.start_again();
    wait_until_repaired(&first, 4);
}

#[test]
fn a_single_node_is_never_repaired() {
    let (mut node, _dir) = Server::start_temporary(&REPAIR);
    wait_for_reply(&node, &["SET", "key", "value"], "OK");
    damage(&mut node);
    assert_declines(&node, "knows no other member");
}

#[test]
fn a_member_is_not_repaired_while_the_others_have_no_quorum_without_it() {
    let mut cluster = cluster_with_key();
    cluster.nodes[1].kill();
    damage(&mut cluster.nodes[2]);
    wait_for_reply(&cluster.nodes[0], &["INFO", "raft"], "raft_leader_id:0");
    assert_declines(&cluster.nodes[2], "it has no leader");
    cluster.nodes[1].start_again();
    cluster.nodes[2].start_again();
    wait_until_repaired(&cluster.nodes[2], 4);
}

#[test]
fn a_damaged_survivor_does_not_join_a_second_cluster() {
    let mut cluster = cluster_with_key();
    damage(&mut cluster.nodes[2]);
    cluster.nodes[..2].iter_mut().for_each(Server::lose_disk);
    cluster.nodes[..2].iter_mut().for_each(Server::start_again);
    cluster.nodes[0].init();
    wait_for_reply(&cluster.nodes[0], &["SET", "key", "new value"], "OK");
    assert_declines(&cluster.nodes[2], "belongs to another cluster");
}

#[test]
fn a_damaged_copy_at_another_address_does_not_remove_its_original() {
    let mut cluster = cluster_with_key();
    let (ports, port) = (cluster.ports(), free_port());
    let copy = &mut cluster.nodes[2];
    damage(copy);
    copy.move_to(port);
    let peers = format!(
        "1@127.0.0.1:{},2@127.0.0.1:{},3@127.0.0.1:{port}",
        ports[0], ports[1]
    );
    copy.set_option("--cluster-peers", &peers);
    assert_declines(copy, "may be a copy");
    wait_for_voters(&cluster.nodes[0], 3);
}

#[test]
fn a_repair_that_was_interrupted_after_the_removal_is_finished_even_without_the_directive() {
    let mut cluster = cluster_with_key();
    damage(&mut cluster.nodes[2]);
    wait_for_reply(&cluster.nodes[0], &["RAFT.NODE", "REMOVE", "3"], "OK");
    let node = &mut cluster.nodes[2];
    let dir = node.dir().to_owned();
    fs::write(dir.join("repair"), "removed").expect("written");
    fs::create_dir(dir.join("damaged")).expect("a directory");
    fs::rename(dir.join("kv"), dir.join("damaged/kv")).expect("moved");
    node.set_option(REPAIR[0], "no");
    node.start_again();
    wait_until_repaired(node, 4);
}

/// A new member knows the cluster's identity and its leader before it knows the other members.
#[test]
fn a_member_that_lists_no_nodes_is_no_proof_of_the_removal() {
    let mut cluster = cluster_with_key();
    let mut client = cluster.nodes[0].client();
    let identity = until("INFO shows the identity", || {
        Some(client.info("raft", "raft_cluster_identity")).filter(|it| it != "none")
    });
    cluster.nodes.iter_mut().for_each(Server::kill);
    let mock =
        TcpListener::bind(("127.0.0.1", cluster.nodes[0].port())).expect("the port of the member");
    std::thread::spawn(move || {
        let info = format!("raft_cluster_identity:{identity}\r\nraft_leader_id:3\r\n");
        for mut stream in mock.incoming().flatten() {
            let mut request = [0; 256];
            while let Ok(bytes @ 1..) = stream.read(&mut request) {
                let _ = match String::from_utf8_lossy(&request[..bytes]).contains("INFO") {
                    true => write!(stream, "${}\r\n{info}\r\n", info.len()),
                    false => write!(stream, "-CLUSTERDOWN no leader\r\n"),
                };
            }
        }
    });
    let node = &cluster.nodes[2];
    fs::write(node.dir().join("repair"), "removing").expect("written");
    let said = node.refuses_to_start_again();
    assert!(
        said.contains("CLUSTERDOWN") && said.contains("untouched"),
        "{said}"
    );
    assert!(node.dir().join("kv").is_dir());
}
