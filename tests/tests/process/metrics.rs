//! Counters for Prometheus as a scraper gets them, and the answers to load balancers.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use tempfile::TempDir;
use tests::process::{Cluster, Server, free_port, until};

/// The answer to a request that asks for a path.
pub(super) fn get(port: u16, path: &str) -> String {
    request(port, "GET", path)
}

fn request(port: u16, method: &str, path: &str) -> String {
    let request = format!("{method} {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n");
    exchange(port, &request)
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
    let timeout = Some(Duration::from_secs(60));
    stream.set_read_timeout(timeout).expect("a time limit");
    stream
}

/// Sends a request, and reads until the server closes the connection.
pub(super) fn exchange(port: u16, request: &str) -> String {
    let mut stream = connect(port);
    stream.write_all(request.as_bytes()).expect("sent");
    let mut answer = String::new();
    stream
        .read_to_string(&mut answer)
        .expect("an answer and its end");
    answer
}

/// One node, and its `metrics-port`.
pub(super) fn start_alone() -> (TempDir, Server, u16) {
    let dir = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let server = Server::start(dir.path(), &["--metrics-port", &port.to_string()]);
    (dir, server, port)
}

/// Three nodes, and their `metrics-port`s.
pub(super) fn start_cluster() -> (Cluster, Vec<u16>) {
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let mut cluster = Cluster::start(&["--metrics-port", "0"]);
    for (node, port) in cluster.nodes.iter_mut().zip(&ports) {
        node.kill();
        node.set_option("--metrics-port", &port.to_string());
        node.start_again();
    }
    for (node, &port) in cluster.nodes.iter_mut().zip(&ports) {
        node.wait_until_it_answers();
        until("the node is ready", || ask(port, "/readyz").0.then_some(()));
    }
    (cluster, ports)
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
pub(super) fn ask(port: u16, path: &str) -> (bool, String) {
    let answer = get(port, path);
    let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
    let ok = head.starts_with("HTTP/1.1 200 OK");
    assert!(ok || head.starts_with("HTTP/1.1 503 "), "{head}");
    (ok, body.to_owned())
}

#[test]
fn health_checks_reflect_the_state_of_each_node() {
    let (mut cluster, ports) = start_cluster();
    let leading = || ports.iter().filter(|port| ask(**port, "/leader").0).count();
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
fn head_gets_the_same_headers_as_get() {
    let (_dir, _server, port) = start_alone();
    until("it leads itself", || ask(port, "/leader").0.then_some(()));
    for path in ["/healthz", "/readyz", "/leader", "/healthz?name[]=a"] {
        let (head, body) = (request(port, "HEAD", path), request(port, "GET", path));
        assert!(head.starts_with("HTTP/1.1 200 OK"), "{path}: {head}");
        assert!(body.len() > head.len() && body.starts_with(&head), "{path}");
    }
}

#[test]
fn every_family_has_one_help_and_one_type() {
    let (_cluster, ports) = start_cluster();
    let page = until("a node knows the clock of another", || {
        let (_, page) = ask(ports[0], "/metrics");
        page.contains("\ntinykv_clock_ahead_seconds{store=")
            .then_some(page)
    });
    let (mut families, mut series) = (BTreeSet::new(), BTreeSet::new());
    for family in page
        .strip_prefix("# HELP ")
        .expect("a help")
        .split("\n# HELP ")
    {
        let mut lines = family.lines();
        let (name, help) = lines
            .next()
            .and_then(|line| line.split_once(' '))
            .expect("a text");
        assert!(families.insert(name), "{name} comes twice");
        assert!(help.contains(' ') && help.ends_with('.'), "{name}: {help}");
        let kind = lines
            .next()
            .and_then(|line| line.strip_prefix(&format!("# TYPE {name} ")));
        let suffixes: &[&str] = match kind {
            Some("counter" | "gauge") => &[""],
            Some("histogram") => &["_bucket", "_sum", "_count"],
            _ => panic!("{name} has the type {kind:?}"),
        };
        for line in lines {
            let (key, value) = line.rsplit_once(' ').expect("a value");
            let suffix = key.split('{').next().and_then(|it| it.strip_prefix(name));
            assert!(
                suffix.is_some_and(|it| suffixes.contains(&it)),
                "{line} in {name}"
            );
            assert!(value.parse::<f64>().is_ok() && series.insert(key), "{line}");
        }
    }
    assert!(families.len() > 50, "{families:?}");
    let sent = r#"tinykv_transport_messages_sent{store="2"}"#;
    assert!(series.contains(sent), "{series:?}");
}

#[test]
fn a_connection_serves_several_requests_and_ends_when_idle() {
    let (_dir, _server, port) = start_alone();
    let mut stream = BufReader::new(connect(port));
    for _ in 0..3 {
        let request = b"GET /healthz HTTP/1.1\r\nHost: here\r\n\r\n";
        stream.get_mut().write_all(request).expect("sent");
        let mut lines = stream.by_ref().lines().map(|line| line.expect("a line"));
        assert!(lines.any(|line| line == "the process runs"));
    }
    assert_eq!(stream.read(&mut [0]).expect("the end"), 0);
}

#[test]
fn idle_connections_do_not_keep_a_probe_waiting() {
    let (_dir, _server, port) = start_alone();
    // The server takes 16 connections at a time. If each stayed for the full five seconds, the probe would get no reply in its minute.
    let idle = (0..16 * 13).map(|nth| {
        let mut stream = connect(port);
        if nth % 2 == 0 {
            stream.write_all(b"GET /hea").expect("sent");
        }
        stream
    });
    let _idle = Vec::from_iter(idle);
    assert!(ask(port, "/healthz").0);
}

#[test]
fn odd_probes_are_answered_and_huge_requests_are_refused() {
    let (_dir, _server, port) = start_alone();
    let many = "Via: a proxy\r\n".repeat(200);
    for headers in ["", "no header\r\n", &many] {
        let answer = exchange(port, &format!("GET /healthz HTTP/1.0\r\n{headers}\r\n"));
        assert!(answer.ends_with("\r\n\r\nthe process runs\n"), "{answer}");
    }
    assert!(request(port, "POST", "/healthz").starts_with("HTTP/1.1 404 "));
    // Exactly the limit: bytes that the server leaves unread would reset the connection.
    let endless = format!("{:a<32768}", "GET /healthz HTTP/1.1\r\nCookie: ");
    assert!(exchange(port, &endless).starts_with("HTTP/1.1 431 "));
}

#[test]
fn the_status_page_needs_a_password() {
    let (_dir, server, port) = start_alone();
    let user = ["ACL", "SETUSER", "watcher", "on", ">secret", "+@all"];
    server.client().call(&user).expect("a reply");
    let page = |base64: &str| {
        let login = format!("authorization: Basic {base64}");
        exchange(port, &format!("GET / HTTP/1.0\r\n{login}\r\n\r\n"))
    };
    // watcher:wrong, and the user default, who has no password.
    for refused in [get(port, "/"), page("d2F0Y2hlcjp3cm9uZw=="), page("Og==")] {
        assert!(refused.contains(" 401 Unauthorized\r\n"), "{refused}");
        assert!(refused.contains("-Authenticate: Basic "), "{refused}");
    }
    // watcher:secret
    let shown = page("d2F0Y2hlcjpzZWNyZXQ=");
    assert!(shown.contains(" 200 OK\r\n"), "{shown}");
    assert!(shown.contains("frame-ancestors 'none'"), "{shown}");
}

#[test]
fn a_drained_node_leads_nothing_and_is_not_ready_but_serves_its_clients() {
    let (mut cluster, ports) = start_cluster();
    let drained = cluster.leader(None);
    let mut client = cluster.nodes[drained].client();
    assert_eq!(client.text(&["RAFT.NODE", "DRAIN"]), "OK");
    assert_eq!(client.info("raft", "raft_role"), "follower");
    assert!(!ask(ports[drained], "/readyz").0);
    assert_eq!(client.text(&["SET", "k", "v"]), "OK");

    cluster.nodes[drained].kill();
    let mut client = cluster.nodes[(drained + 1) % 3].client();
    until("the stop is noticed", || {
        client
            .lines(&["RAFT.INFO", "TEXT"])
            .concat()
            .contains("does not answer")
            .then_some(())
    });
    assert!(
        client
            .error(&["RAFT.NODE", "DRAIN"])
            .contains("no majority without this one")
    );
    cluster.nodes[drained].restart();
    until("the node is ready", || {
        ask(ports[drained], "/readyz").0.then_some(())
    });
}
