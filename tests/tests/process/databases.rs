//! `databases` limits the clients of one node, and all replicas execute their commands alike.

use std::net::SocketAddr;

use tests::process::{Client, Cluster, Server, expect, say, until, wait_for_equal_digests};

const OUT_OF_RANGE: &str = "ERR DB index is out of range";

/// Leaves the key `a` in the databases 0 and 3.
fn has_four_databases(client: &mut Client) {
    assert_eq!(client.lines(&["CONFIG", "GET", "databases"])[1], "4");
    for (line, reply) in [
        ("SET a 1", "OK"),
        ("COPY a a DB 3", "1"),
        ("SELECT 4", OUT_OF_RANGE),
        ("MOVE a 4", OUT_OF_RANGE),
        ("MOVE absent 4", OUT_OF_RANGE),
        ("SWAPDB 0 4", OUT_OF_RANGE),
        ("SWAPDB 4 x", "ERR invalid second DB index"),
        ("COPY a b REPLACE DB 4 wrong", OUT_OF_RANGE),
        ("COPY a b wrong DB 4", "ERR syntax error"),
    ] {
        expect(client, line, reply);
    }
    // The second run of a script that reads needs no entry.
    for call in ["'select',4", "'select',4", "'move','a',4"] {
        expect(
            client,
            &format!("EVAL return(redis.call({call})) 0"),
            OUT_OF_RANGE,
        );
    }
    expect(client, "MULTI", "OK");
    for line in ["SELECT 4", "MOVE a 5", "INCR a"] {
        expect(client, line, "QUEUED");
    }
    let replies = client.call(&["EXEC"]).expect("a reply");
    let replies = replies.as_slice().expect("an array");
    assert!(
        replies[0].is_error() && replies[1].is_error(),
        "{replies:?}"
    );
    expect(client, "GET a", "2");
}

#[test]
fn a_node_has_the_configured_number_of_databases() {
    let dir = tempfile::tempdir().expect("a directory");
    for wrong in ["0", "17"] {
        assert!(Server::refused(dir.path(), &["--databases", wrong]).contains("from 1 to 16"));
    }
    has_four_databases(&mut Server::start(dir.path(), &["--databases", "4"]).client());
}

#[test]
fn nodes_that_differ_execute_alike_and_keep_all_keys() {
    let mut cluster = Cluster::start(&["--election-hold-ms", "30000"]);
    let at = (cluster.leader(None) + 1) % 3;
    let wide = &mut cluster.nodes[(at + 1) % 3].client();
    expect(wide, "SET high 1", "OK");
    expect(wide, "MOVE high 8", "1");
    let node = &mut cluster.nodes[at];
    node.restart_with(&["--databases", "4"]);
    let narrow = &mut node.client();
    has_four_databases(narrow);
    expect(wide, "SWAPDB 8 9", "OK");
    until("a finding", || {
        say(narrow, "LATENCY DOCTOR")
            .contains("cannot select: 9.")
            .then_some(())
    });
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    wait_for_equal_digests(&cluster.ports().into_iter().map(address).collect::<Vec<_>>());
}
