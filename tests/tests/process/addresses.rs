//! Nodes start again at other addresses, one alone or all at once, and find each other. Clients are told the announced ones.

use std::path::Path;

use resp::Frame;
use tests::process::{CLUSTER_SECRET, Client, Cluster, Server, free_port, peer_list, until};

const SECRET: [&str; 2] = ["--cluster-secret", CLUSTER_SECRET];

/// Nodes 1, 2 and 3 of a cluster that has grown from one.
fn grown(dir: &Path) -> Vec<Server> {
    let first = Server::start(&dir.join("1"), &SECRET);
    let join = |name: &str| Server::start_joining(&dir.join(name), &first);
    let (second, third) = (join("2"), join("3"));
    first.wait_for_voters(3);
    vec![first, second, third]
}

fn peers(nodes: &[Server]) -> String {
    peer_list(&Vec::from_iter(nodes.iter().map(Server::port)))
}

fn start_again(nodes: &mut [Server]) {
    for node in &mut *nodes {
        node.start_again();
    }
    for node in nodes {
        node.wait_until_it_answers();
    }
}

/// Sent again while there is no leader, or one is lost before it has answered.
fn write(node: &Server, key: &str) {
    until("a write is acknowledged", || {
        let reply = node.client().call(&["SET", key, "value"]).ok()?;
        (reply.as_str() == Some("OK")).then_some(())
    });
}

/// Every node has the key, each can lead, and the cluster knows where each is.
fn assert_whole(nodes: &[Server], key: &str) {
    for node in nodes {
        until("the node has what was written", || {
            let reply = Client::connect(node.port())
                .ok()?
                .call(&["GET", key])
                .ok()?;
            (reply.as_str() == Some("value")).then_some(())
        });
    }
    for (id, node) in (1..).zip(nodes) {
        // It is asked again and again, because a slow disk makes it hand the leadership on.
        until("the node leads, and knows the others' new ports", || {
            let ask = ["RAFT.TRANSFER_LEADER", &id.to_string()];
            // Refused while it has not caught up, or leads already.
            Client::connect(nodes[0].port()).ok()?.call(&ask).ok()?;
            let leads = node.client().info("raft", "raft_role") == "leader";
            let reported = node.client().text(&["INFO", "replication"]);
            let mut others = nodes.iter().filter(|other| other.port() != node.port());
            let knows_all = others.all(|it| reported.contains(&format!("port={},", it.port())));
            (leads && knows_all && reported.contains("connected_slaves:2\r\n")).then_some(())
        });
        write(node, &format!("led by {id}"));
    }
}

#[test]
fn one_node_of_a_configured_cluster_moves() {
    let mut cluster = Cluster::start(&[]);
    write(&cluster.nodes[0], "before");
    let moved = (cluster.leader(None) + 1) % 3;
    cluster.nodes[moved].move_to(free_port());
    // The others keep their configuration, in which its old address is.
    let all = peers(&cluster.nodes);
    cluster.nodes[moved].set_option("--cluster-peers", &all);
    start_again(&mut cluster.nodes[moved..=moved]);
    assert_whole(&cluster.nodes, "before");
}

#[test]
fn all_nodes_of_a_configured_cluster_move_at_once() {
    let mut cluster = Cluster::start(&[]);
    write(&cluster.nodes[0], "before");
    for node in &mut cluster.nodes {
        node.move_to(free_port());
    }
    let all = peers(&cluster.nodes);
    for node in &mut cluster.nodes {
        node.set_option("--cluster-peers", &all);
    }
    start_again(&mut cluster.nodes);
    assert_whole(&cluster.nodes, "before");
}

#[test]
fn one_node_of_a_grown_cluster_moves() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = grown(dir.path());
    write(&nodes[0], "before");
    for moved in [2, 0] {
        nodes[moved].move_to(free_port());
        start_again(&mut nodes[moved..=moved]);
        assert_whole(&nodes, "before");
    }
}

/// No node knows another node's new address. Each learns them from `cluster-peers`, once.
#[test]
fn all_nodes_of_a_grown_cluster_move_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = grown(dir.path());
    write(&nodes[0], "before");
    for node in &mut nodes {
        node.move_to(free_port());
    }
    let all = peers(&nodes);
    for (id, node) in (1..).zip(&mut nodes) {
        node.add_options(&["--node-id", &id.to_string(), "--cluster-peers", &all]);
    }
    start_again(&mut nodes);
    assert_whole(&nodes, "before");
}

/// All values of a reply, with spaces between them, and without the ids of nodes.
fn flat(reply: &Frame) -> String {
    match (reply.as_slice(), reply.as_integer()) {
        (Some(parts), _) => {
            let parts = parts
                .iter()
                .filter(|part| part.as_str().is_none_or(|text| text.len() != 40));
            parts.map(flat).collect::<Vec<_>>().join(" ")
        }
        (_, Some(number)) => number.to_string(),
        _ => reply.as_str().unwrap_or("nil").to_owned(),
    }
}

fn comes_to_tell(node: &Server, line: &str, part: &str) {
    until(&format!("{line} tells {part}"), || {
        let reply = node.client().call(&line.split(' ').collect::<Vec<_>>());
        flat(&reply.ok()?).contains(part).then_some(())
    });
}

#[test]
fn clients_get_announced_addresses_while_nodes_use_cluster_peers() {
    // Nothing can be reached there: a name with an empty label does not resolve.
    let options = "--cluster-enabled yes --cluster-announce-ip outer..host --cluster-announce-port 7 --cluster-announce-hostname a..name";
    let mut cluster = Cluster::start(&options.split(' ').collect::<Vec<_>>());
    let [first, second, _] = &mut cluster.nodes[..] else {
        panic!("three nodes");
    };
    comes_to_tell(
        first,
        "CONFIG SET leader-priority 99 cluster-announce-hostname first..name",
        "OK",
    );
    for (kind, endpoint, in_slots) in [
        ("ip", "outer..host", "outer..host 7 hostname first..name"),
        ("hostname", "first..name", "first..name 7 ip outer..host"),
        (
            "unknown-endpoint",
            "",
            "nil 7 ip outer..host hostname first..name",
        ),
    ] {
        for node in [&*first, &*second] {
            comes_to_tell(
                node,
                &format!("CONFIG SET cluster-preferred-endpoint-type {kind}"),
                "OK",
            );
            comes_to_tell(node, "CLUSTER SLOTS", &format!("0 16383 {in_slots}"));
            let in_shards =
                format!("port 7 ip outer..host endpoint {endpoint} hostname first..name");
            comes_to_tell(node, "CLUSTER SHARDS", &in_shards);
        }
        comes_to_tell(second, "GET b", &format!("MOVED 3300 {endpoint}:7"));
    }
    comes_to_tell(second, "ROLE", "slave outer..host 7");
    comes_to_tell(first, "INFO replication", "ip=outer..host,port=7,");
    comes_to_tell(
        first,
        "CONFIG SET cluster-announce-hostname a,b",
        "Hostnames may only",
    );

    second.kill();
    start_again(std::slice::from_mut(second));
    let (port, bus) = (first.port(), first.port() + 10_000);
    comes_to_tell(
        second,
        "CLUSTER NODES",
        &format!(" outer..host:7@{bus},first..name "),
    );
    let back = "CONFIG SET cluster-announce-ip  cluster-announce-hostname  cluster-announce-port 0";
    comes_to_tell(first, back, "OK");
    comes_to_tell(
        second,
        "CLUSTER NODES",
        &format!(" 127.0.0.1:{port}@{bus} "),
    );
}

#[test]
fn nodes_outside_cluster_peers_announce_their_addresses_too() {
    let dir = tempfile::tempdir().expect("a directory");
    let options = [
        SECRET[0],
        SECRET[1],
        "--cluster-enabled",
        "yes",
        "--cluster-announce-hostname",
    ];
    let first = Server::start(
        &dir.path().join("1"),
        &[&options[..], &["first..name"]].concat(),
    );
    comes_to_tell(&first, "CLUSTER NODES", ",first..name myself");
    let through = format!("127.0.0.1:{}", first.port());
    let more = [
        "second..name",
        "--cluster-announce-port",
        "7",
        "--join",
        &through,
    ];
    let second = Server::start(&dir.path().join("2"), &[&options[..], &more].concat());
    comes_to_tell(&first, "CLUSTER SLOTS", "127.0.0.1 7 hostname second..name");
    comes_to_tell(&second, "CLUSTER NODES", ",first..name ");
}
