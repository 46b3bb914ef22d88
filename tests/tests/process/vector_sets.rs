//! All nodes have the same graph of a vector set, whatever happens to them.

use std::ops::Range;

use tests::process::{Cluster, Server, until};

use super::labels::frames;

/// With this `EF`, even a small set is walked.
const SEARCH: [&str; 8] = ["VSIM", "s", "ELE", "e1", "COUNT", "3", "EF", "3"];

/// Adds elements, and removes every third. The next search on `reader` must show each change.
fn change(writer: &Server, reader: &Server, numbers: Range<i32>) {
    let (mut writer, mut reader) = (writer.client(), reader.client());
    for n in numbers {
        let [x, y] = [f64::cos, f64::sin].map(|it| it(n.into()).to_string());
        let name = format!("e{n}");
        let mut is_found = || {
            let nearest =
                reader.call(&["VSIM", "s", "VALUES", "2", &x, &y, "COUNT", "1", "EF", "3"]);
            nearest.expect("a reply").as_slice().expect("a list")[0].as_str() == Some(&name)
        };
        until("the element is added", || {
            let reply = writer.call(&["VADD", "s", "VALUES", "2", &x, &y, &name, "NOQUANT"]);
            reply.expect("a reply").as_integer()
        });
        assert!(is_found(), "{name}");
        if n % 3 == 0 {
            until("it is removed", || {
                writer
                    .call(&["VREM", "s", &name])
                    .expect("a reply")
                    .as_integer()
            });
            assert!(!is_found(), "{name}");
        }
    }
}

#[test]
fn the_graph_is_the_same_after_a_failover_and_a_restart() {
    let graph = |node: &Server| {
        [&["DUMP", "s"][..], &SEARCH].map(|read| {
            until("an answer", || {
                node.client().call(read).ok().filter(|it| !it.is_error())
            })
        })
    };
    let mut cluster = Cluster::start(&[]);
    let first = cluster.leader(None);
    let [second, third] = [1, 2].map(|it| (first + it) % 3);
    change(&cluster.nodes[first], &cluster.nodes[second], 1..45);
    let before = graph(&cluster.nodes[first]);
    cluster.nodes[first].kill();
    cluster.leader(Some(first));
    assert_eq!(graph(&cluster.nodes[second]), before);

    for node in [second, third] {
        cluster.nodes[node].client().text(&["RAFT.SNAPSHOT"]);
    }
    change(&cluster.nodes[second], &cluster.nodes[third], 45..60);
    let before = graph(&cluster.nodes[second]);
    for node in [second, third] {
        cluster.nodes[node].kill();
    }
    cluster.nodes.iter_mut().for_each(Server::start_again);
    for node in &mut cluster.nodes {
        node.wait_until_it_answers();
        assert_eq!(graph(node), before);
    }
}

#[test]
fn the_digest_covers_the_elements_but_not_the_links() {
    let (server, _dir) = Server::start_temporary(&["--enable-debug-command", "local"]);
    let client = &mut server.client();
    for (up, down) in (1..=20).zip((1..=20).rev()) {
        frames(
            client,
            &format!("VADD up VALUES 2 {up} 5 {up} M 4; VADD down VALUES 2 {down} 5 {down} M 4"),
        );
    }
    let replies = frames(
        client,
        "DUMP up; DUMP down; DEBUG DIGEST-VALUE up; DEBUG DIGEST-VALUE down; VSETATTR down 3 {}; DEBUG DIGEST-VALUE down",
    );
    assert_ne!(replies[0], replies[1]);
    assert_eq!(replies[2], replies[3]);
    assert_ne!(replies[2], replies[5]);
}
