//! All nodes have the same graph of a vector set, whatever happens to them.

use std::ops::Range;

use tests::process::{Cluster, Server, until};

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
