//! Counters for Prometheus as a scraper gets them, and what load balancers are told.

use std::io::{Read, Write};
use std::net::TcpStream;

use tests::process::{Cluster, Server, free_port, until};

/// The answer to a request that asks for a path.
fn get(port: u16, path: &str) -> String {
    request(port, "GET", path)
}

fn request(port: u16, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    let request = format!("{method} {path} HTTP/1.1\r\nHost: here\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream
        .read_to_string(&mut answer)
        .expect("an answer and its end");
    answer
}

#[test]
fn a_scraper_gets_counters() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let options = [
        "--metrics-port",
        &port.to_string(),
        "--enable-debug-command",
        "yes",
    ];
    let server = Server::start(dir.path(), &options);
    server.client().call(&["SET", "k", "v"]).expect("a reply");
    server.client().call(&["DEBUG", "RELOAD"]).expect("a reply");
    until("a checkpoint is counted", || {
        let answer = get(port, "/metrics");
        assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
        assert!(
            head.contains(&format!("Content-Length: {}", body.len())),
            "{head}"
        );
        body.contains("tinykv_checkpoint_seconds_count")
            .then_some(())
    });
    let answer = get(port, "/other");
    assert!(answer.starts_with("HTTP/1.1 404 "), "{answer}");
}

/// Status and text of an answer.
fn ask(port: u16, path: &str) -> (bool, String) {
    let answer = get(port, path);
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    let ok = head.starts_with("HTTP/1.1 200 OK");
    assert!(ok || head.starts_with("HTTP/1.1 503 "), "{head}");
    (ok, body.to_owned())
}

#[test]
fn load_balancers_are_told_the_truth() {
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let mut cluster = Cluster::start(&["--metrics-port", "0"]);
    for (node, port) in cluster.nodes.iter_mut().zip(&ports) {
        node.kill();
        node.set_option("--metrics-port", &port.to_string());
        node.start_again();
    }
    let leading = || ports.iter().filter(|port| ask(**port, "/leader").0).count();
    for (node, &port) in cluster.nodes.iter_mut().zip(&ports) {
        node.wait_until_it_answers();
        until("the node is ready", || ask(port, "/readyz").0.then_some(()));
    }
    until("one of them leads", || (leading() == 1).then_some(()));
    let leader = cluster.leader(None);
    let (next, last) = ((leader + 1) % 3, (leader + 2) % 3);
    // A majority is there, whoever leads it.
    cluster.nodes[leader].kill();
    until("the others are ready again", || {
        (ask(ports[next], "/readyz").0 && ask(ports[last], "/readyz").0).then_some(())
    });
    let alone = cluster.leader(Some(leader));
    cluster.nodes[next + last - alone].kill();
    let port = ports[alone];
    until("the last one is not ready", || {
        (!ask(port, "/readyz").0).then_some(())
    });
    let (leads, text) = ask(port, "/leader");
    assert!(!leads && text.ends_with('\n'), "{text}");
    assert!(ask(port, "/healthz").0, "its process runs");
}

#[test]
fn a_question_without_a_body_has_the_same_answer() {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let _server = Server::start(dir.path(), &["--metrics-port", &port.to_string()]);
    until("it leads itself", || ask(port, "/leader").0.then_some(()));
    for path in ["/healthz", "/readyz", "/leader", "/healthz?name[]=a"] {
        let (head, body) = (request(port, "HEAD", path), request(port, "GET", path));
        assert!(head.starts_with("HTTP/1.1 200 OK"), "{path}: {head}");
        assert!(body.len() > head.len() && body.starts_with(&head), "{path}");
    }
}
