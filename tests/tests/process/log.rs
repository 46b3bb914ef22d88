//! What the log says at its default level, and how often.

use std::fs;
use std::path::Path;

use tests::process::{Client, Cluster, Server, until};

/// Lines of a log with this text.
fn lines(log: &Path, text: &str) -> Vec<String> {
    let all = fs::read_to_string(log).expect("a log");
    let found = all.lines().filter(|line| line.contains(text));
    found.map(str::to_owned).collect()
}

#[test]
fn clients_that_are_refused_are_reported_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let options = [
        "--maxclients",
        "1",
        "--logfile",
        log.to_str().expect("UTF-8"),
    ];
    let server = Server::start(&dir.path().join("data"), &options);
    let mut first = until("the first one is served", || {
        let mut client = server.client();
        let reply = client.call(&["PING"]).ok()?;
        (!reply.is_error()).then_some(client)
    });
    let before = refused(&mut first);
    for _ in 0..5 {
        let reply = Client::connect(server.port()).and_then(|mut client| client.reply());
        assert!(reply.is_ok_and(|reply| reply.is_error()), "it is refused");
    }
    assert_eq!(refused(&mut first), before + 5);
    assert_eq!(lines(&log, "maxclients").len(), 1);
}

#[test]
fn the_last_line_of_a_new_node_reports_where_it_is_ready() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let options = ["--logfile", log.to_str().expect("UTF-8")];
    let server = Server::start(&dir.path().join("data"), &options);
    let ready = format!("ready to accept connections at 127.0.0.1:{}", server.port());
    until("it is ready", || lines(&log, &ready).pop());
    // A busy disk may add a warning.
    let reported = lines(&log, " INFO ");
    assert!(
        reported[reported.len() - 1].ends_with(&ready),
        "{reported:#?}"
    );
}

#[test]
fn the_startup_log_states_durability_and_warns_of_weaker_modes() {
    for (mode, level) in [
        ("always", " INFO "),
        ("everysec", " WARN "),
        ("no", " WARN "),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let log = dir.path().join("log");
        let options = [
            "--logfile",
            log.to_str().expect("UTF-8"),
            "--appendfsync",
            mode,
        ];
        let _server = Server::start(&dir.path().join("data"), &options);
        let said = lines(&log, &format!("appendfsync {mode}: OK "));
        assert!(said.len() == 1 && said[0].contains(level), "{said:?}");
    }
}

fn refused(client: &mut Client) -> u64 {
    client.info_number("stats", "rejected_connections")
}

#[test]
fn a_node_that_is_down_is_reported_once_for_each_cause() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let mut cluster = Cluster::start(&["--logfile", log.to_str().expect("UTF-8")]);
    let leader = cluster.leader(None);
    let lost = (leader + 1) % 3;
    let outage = format!("cannot reach node {}", lost + 1);
    // It may have been the last one to start.
    let before = lines(&log, &outage).len();
    cluster.nodes[lost].kill();
    let mut client = cluster.nodes[leader].client();
    until("many attempts have failed", || {
        let info = client.text(&["INFO", "raft"]);
        let lost = info
            .lines()
            .find(|line| line.contains(&format!(":id={},", lost + 1)))?;
        let errors = lost
            .split(',')
            .find_map(|field| field.strip_prefix("conn_errors="))?;
        (errors.parse::<u64>().ok()? > 8).then_some(())
    });
    let reported = lines(&log, &outage).split_off(before);
    assert!(!reported.is_empty());
    for line in &reported {
        let (_, cause) = line.split_once("cannot reach").expect("it is an outage");
        let times = reported
            .iter()
            .filter(|other| other.ends_with(cause))
            .count();
        // Two nodes write here.
        assert!(times <= 2, "{reported:#?}");
    }
    let all = fs::read_to_string(&log).expect("a log");
    for sign in ["StoreId(", "PeerId(", "Some(", " { "] {
        assert!(!all.contains(sign), "{all}");
    }
}

#[test]
fn a_restarted_script_logs_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("log");
    let options = ["--logfile", log.to_str().expect("UTF-8")];
    let server = Server::start(&dir.path().join("data"), &options);
    let mut client = server.client();
    for rest in [
        "return 1",
        "redis.call('set', 'k', 1)",
        "for i = 1, 1e6 do end",
        "error('x')",
    ] {
        let script = format!("redis.log(redis.LOG_WARNING, ARGV[1]) {rest}");
        for run in 1..=2 {
            client.call(&["EVAL", &script, "0", rest]).expect("a reply");
            assert_eq!(lines(&log, rest).len(), run, "{rest}");
        }
    }
}
