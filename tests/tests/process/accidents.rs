//! Operators' mistakes with the nodes of a cluster: the operator gets advice, and nothing else is affected.

use std::path::Path;

use tests::process::{Client, Cluster, Load, Server, free_port, peer_list, until};

const SECRET: [&str; 2] = ["--cluster-secret", "secret of the tests"];

/// Starts another machine as node `id`, with the same list: its own ports are what is different.
fn start_as(id: usize, ports: &[u16], dir: &Path) -> String {
    let own = free_port() + 10_000;
    let (listens, port, bus) = (own.to_string(), ports[id - 1], ports[id - 1] + 10_000);
    let (id, port, bus) = (id.to_string(), port.to_string(), bus.to_string());
    let peers = peer_list(ports);
    let options = [
        SECRET[0],
        SECRET[1],
        "--node-id",
        &id,
        "--cluster-peers",
        &peers,
        "--cluster-port",
        &listens,
        "--cluster-announce-port",
        &port,
        "--cluster-announce-bus-port",
        &bus,
    ];
    Server::refused(dir, &options)
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a new directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("copied");
        }
    }
}

#[test]
fn a_duplicate_of_a_running_node_is_refused_without_disturbing_the_cluster() {
    let mut cluster = Cluster::start(&[]);
    let (ports, dir) = (cluster.ports(), tempfile::tempdir().expect("a directory"));
    let twin = (cluster.leader(None) + 1) % 3;
    // The copy is older than what the node acknowledges from now on.
    let original = &mut cluster.nodes[twin];
    original.stop();
    let cloned = dir.path().join("cloned");
    copy(original.dir(), &cloned);
    original.restart();
    cluster.wait_until_all_have_everything();

    let load = Load::start(3, &ports, 11);
    load.wait_for(200);
    let runs = format!("node {} is already running at", twin + 1);
    let said = start_as(twin + 1, &ports, &dir.path().join("empty"));
    assert!(said.contains(&runs), "{said}");
    let ran = format!("node {} was already running at", twin + 1);
    let said = start_as(twin + 1, &ports, &cloned);
    assert!(said.contains(&ran), "{said}");
    load.wait_for(200);
    let verdict = load.stop(11);
    verdict.check_undisturbed();

    // When the node rests its copy still lacks what it has acknowledged.
    cluster.nodes[twin].kill();
    let said = start_as(twin + 1, &ports, &cloned);
    assert!(said.contains(&ran), "{said}");
    cluster.nodes[twin].restart();
    verdict.check(&mut cluster.nodes[twin].client());
}

#[test]
fn a_copy_of_a_cluster_with_its_own_addresses_never_joins_the_original() {
    let mut cluster = Cluster::start(&[]);
    let dir = tempfile::tempdir().expect("a directory");
    cluster.nodes[0].wait_for_text(&["SET", "key", "production"], "OK");
    cluster.wait_until_all_have_everything();
    cluster.nodes.iter_mut().for_each(Server::kill);
    for (id, node) in (1..).zip(&cluster.nodes) {
        copy(node.dir(), &dir.path().join(format!("{id}")));
    }
    // Node 1 of the original stays down, so nothing would reject its copy as a duplicate.
    for node in &mut cluster.nodes[1..] {
        node.restart();
    }
    cluster.nodes[1].wait_for_text(&["GET", "key"], "production");

    let ports = [free_port(), free_port(), free_port()];
    let start = |id: usize| {
        let (name, peers) = (id.to_string(), peer_list(&ports));
        let options = [SECRET, ["--node-id", &name], ["--cluster-peers", &peers]].concat();
        Server::start_on(ports[id - 1], &dir.path().join(&name), &options)
    };
    // At its second start, the list is no longer new.
    for _ in 0..2 {
        let reply = start(1).client().text(&["FLUSHALL"]);
        assert!(reply.starts_with("CLUSTERDOWN"), "{reply}");
    }
    let staging = [1, 2].map(start);
    staging[0].wait_for_text(&["GET", "key"], "production");
    staging[0].wait_for_text(&["FLUSHALL"], "OK");
    cluster.nodes[2].wait_for_text(&["GET", "key"], "production");
}

#[test]
fn a_node_first_started_with_a_wrong_address_recovers_once_it_is_corrected() {
    let dir = tempfile::tempdir().expect("a directory");
    let ports = [free_port(), free_port(), free_port()];
    let start = |id: usize, peers: &str| {
        let (name, id_text) = (dir.path().join(id.to_string()), id.to_string());
        let own = ["--node-id", &id_text, "--cluster-peers", peers];
        let options = [&SECRET[..], &own].concat();
        Server::start_under(ports[id - 1], &name, &options, &[])
    };
    let right = peer_list(&ports);
    let wrong = peer_list(&[free_port(), ports[1], ports[2]]);
    let mut nodes = [start(1, &right), start(2, &right), start(3, &wrong)];
    for node in &mut nodes {
        node.wait_until_it_answers();
    }
    nodes[0].init();
    until("two found the cluster", || {
        let reply = nodes[0].client().call(&["SET", "key", "value"]).ok()?;
        (reply.as_str() == Some("OK")).then_some(())
    });
    nodes[2].kill();
    nodes[2].set_option("--cluster-peers", &right);
    nodes[2].restart();
    until("it has the data", || {
        let reply = nodes[2].client().call(&["GET", "key"]).ok()?;
        (reply.as_str() == Some("value")).then_some(())
    });
    // It votes.
    nodes[0].kill();
    until("a write without the first", || {
        let reply = nodes[2].client().call(&["SET", "key", "other"]).ok()?;
        (reply.as_str() == Some("OK")).then_some(())
    });
}

#[test]
fn a_node_that_lost_its_disk_comes_back_with_its_own_configuration() {
    let mut cluster = Cluster::start(&[]);
    let load = Load::start(2, &cluster.ports(), 13);
    load.wait_for(200);
    let verdict = load.stop(13);
    let leader = cluster.leader(None);
    let lost = (leader + 1) % 3;
    cluster.nodes[lost].lose_disk();
    let remove = format!("RAFT.NODE REMOVE {}", lost + 1);
    let said = cluster.nodes[lost].refuses_to_start_again();
    assert!(said.contains(&remove), "{said}");
    let remove: Vec<&str> = remove.split(' ').collect();
    assert_eq!(cluster.nodes[leader].client().text(&remove), "OK");
    let other = &cluster.nodes[(leader + 2) % 3];
    other.wait_for_voters(2);

    cluster.nodes[lost].start_again();
    let votes = |node: &Server| {
        until("it votes again, with an id that was never given", || {
            // It restarts itself to join, so any request may meet a closed connection.
            let mut client = Client::connect(node.port()).ok()?;
            let info = client.call(&["INFO", "raft"]).ok()?;
            let has = |wanted| {
                info.as_str()
                    .is_some_and(|it| it.lines().any(|line| line == wanted))
            };
            (has("raft_node_id:4") && has("raft_is_voting:yes")).then_some(())
        });
    };
    votes(&cluster.nodes[lost]);
    verdict.check(&mut cluster.nodes[lost].client());
    // Its configuration still has the old id.
    cluster.nodes[lost].kill();
    cluster.nodes[lost].start_again();
    votes(&cluster.nodes[lost]);
}

#[test]
fn a_node_that_cannot_join_reports_why_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let member = Server::start(&dir.path().join("member"), &SECRET);
    let through = format!("127.0.0.1:{}", member.port());
    let refused = |name: &str, options: &[&str], part: &str| {
        let said = Server::refused(&dir.path().join(name), options);
        assert!(said.contains(part), "{options:?}: {said}");
    };
    let join = ["--join", &through];
    refused("a", &join, "cluster-secret");
    let wrong = ["--cluster-secret", "another secret", "--join", &through];
    refused("a", &wrong, "wrong cluster secret");
    let no_port = [SECRET[0], SECRET[1], "--join", "127.0.0.1"];
    refused("a", &no_port, "the port is missing");
    assert_eq!(member.client().info("raft", "raft_num_nodes"), "1");

    let joining = [&SECRET[..], &join].concat();
    let mut other = Server::start(&dir.path().join("other"), &SECRET);
    assert_eq!(other.client().text(&["SET", "key", "value"]), "OK");
    other.kill();
    refused("other", &joining, "has data of its own");
    // Started alone by mistake, and nothing was written.
    let mut empty = Server::start(&dir.path().join("empty"), &[]);
    empty.stop();
    // While the secret is changed: the member knows only the former one yet.
    let secrets = dir.path().join("secrets");
    std::fs::write(&secrets, format!("the next secret\n{}\n", SECRET[1])).expect("written");
    let secrets = secrets.display().to_string();
    let joining = ["--cluster-secret-file", &secrets, "--join", &through];
    let mut joined = Server::start(&dir.path().join("empty"), &joining);
    member.wait_for_voters(2);
    joined.kill();
    refused("empty", &[], "cluster-secret is not set");
}

#[test]
fn the_log_warns_that_everysec_weakens_durability() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = format!("{}/log", dir.path().display());
    let options = [
        "--appendfsync=everysec",
        "--loglevel=warning",
        "--logfile",
        &log,
    ];
    let _server = Server::start(&dir.path().join("data"), &options);
    until("the warning", || {
        let text = std::fs::read_to_string(&log).ok()?;
        text.contains("can lose the last second of acknowledged writes")
            .then_some(())
    });
}
