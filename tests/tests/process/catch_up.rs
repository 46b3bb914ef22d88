//! What operators and load balancers see of a node that catches up, and of one that was removed.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use tests::process::{Cluster, Server, free_port, until};

use super::status_page::{add_watcher, until_headline};

const RATE: &str = "snapshot-max-bytes-per-second";

/// The whole answer.
pub(super) fn http(port: u16, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    let timeout = Some(Duration::from_secs(60));
    stream.set_read_timeout(timeout).expect("a time limit");
    let request = format!("{method} {path} HTTP/1.0\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    answer
}

fn is_ready(port: u16) -> bool {
    http(port, "GET", "/readyz").contains(" 200 OK")
}

fn until_said(node: &Server, command: &[&str], text: &str) {
    until(text, || {
        node.client().text(command).contains(text).then_some(())
    });
}

/// Starts a node again with a `metrics-port`, and returns that.
pub(super) fn restart_with_http(node: &mut Server) -> u16 {
    let port = free_port();
    node.restart_with(&["--metrics-port", &port.to_string()]);
    port
}

#[test]
fn a_voter_that_needs_a_snapshot_is_not_ready_and_its_progress_is_shown() {
    let slow = [
        "--raft-log-retention",
        "1mb",
        "--snapshot-max-bytes-per-second",
        "50kb",
    ];
    let mut cluster = Cluster::start(&slow);
    add_watcher(&cluster.nodes[0]);
    let away = (cluster.leader(None) + 1) % 3;
    cluster.wait_until_all_have_everything();
    cluster.nodes[away].kill();
    let others = [(away + 1) % 3, (away + 2) % 3];
    let (mut client, value) = (cluster.nodes[others[0]].client(), "v".repeat(40_000));
    for key in 0..100 {
        assert_eq!(client.text(&["SET", &key.to_string(), &value]), "OK");
    }
    for node in others.map(|at| &cluster.nodes[at]) {
        until("the log is compacted", || {
            let mut client = node.client();
            client.call(&["SET", "a", "b"]).ok()?;
            client.call(&["RAFT.SNAPSHOT"]).ok()?;
            let first: u64 = client.info("raft", "raft_first_index").parse().ok()?;
            (first > 50).then_some(())
        });
    }
    let port = restart_with_http(&mut cluster.nodes[away]);
    until("it tells why it is not ready", || {
        let answer = http(port, "GET", "/readyz");
        assert!(answer.contains(" 503 "), "{answer}");
        (answer.contains("is receiving a snapshot") && answer.contains(" s left")).then_some(())
    });
    let leader = &cluster.nodes[cluster.leader(Some(away))];
    until_said(leader, &["INFO", "raft"], ",stage=snapshot,");
    until_said(leader, &["LATENCY", "DOCTOR"], "% of a snapshot, about ");
    until_headline(port, "warn", &format!("Node {} is catching up.", away + 1));
    for node in others.map(|at| &cluster.nodes[at]) {
        assert_eq!(node.client().text(&["CONFIG", "SET", RATE, "auto"]), "OK");
    }
    until("it is ready", || is_ready(port).then_some(()));
    let applied = || {
        cluster.nodes[away]
            .client()
            .info("raft", "raft_applied_index")
    };
    until("it has the data", || {
        (applied().parse::<u64>().ok()? > 100).then_some(())
    });
}

#[test]
fn a_removed_node_says_so_and_blames_nobody() {
    for hears_of_it in [true, false] {
        let mut cluster = Cluster::start(&[]);
        let [stays, goes] = [0, 2].map(|at| restart_with_http(&mut cluster.nodes[at]));
        until("both are ready", || {
            (is_ready(stays) && is_ready(goes)).then_some(())
        });
        let series = r#"{store="3""#;
        assert!(http(stays, "GET", "/metrics").contains(series));
        if !hears_of_it {
            cluster.nodes[2].kill();
        }
        until("the removal", || {
            let mut client = cluster.nodes[0].client();
            client.call(&["RAFT.NODE", "REMOVE", "3"]).ok()?;
            (client.info("raft", "raft_members") == "2").then_some(())
        });
        if !hears_of_it {
            cluster.nodes[2].restart();
        }
        until("its series end", || {
            (!http(stays, "GET", "/metrics").contains(series)).then_some(())
        });
        let removed = &cluster.nodes[2];
        until_said(removed, &["LATENCY", "DOCTOR"], "was removed");
        let found = removed.client().text(&["LATENCY", "DOCTOR"]);
        assert!(
            !found.contains("does not answer") && !found.contains("no leader"),
            "{found}"
        );
        let page = http(goes, "GET", "/metrics");
        assert!(page.contains("\ntinykv_raft_removed 1\n"), "{page}");
        assert!(!page.contains("{store="), "{page}");
    }
}

#[test]
fn health_checks_accept_http_options_despite_idle_connections() {
    let (dir, port) = (tempfile::tempdir().expect("a directory"), free_port());
    let _server = Server::start(dir.path(), &["--metrics-port", &port.to_string()]);
    until("it is ready", || is_ready(port).then_some(()));
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    let _idle: Vec<_> = (0..64).map(connect).collect();
    for path in ["/healthz", "/readyz", "/leader"] {
        assert!(http(port, "OPTIONS", path).contains(" 200 OK"), "{path}");
    }
    assert!(http(port, "OPTIONS", "/metrics").contains(" 404 "));
}
