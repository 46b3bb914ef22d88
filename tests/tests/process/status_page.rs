//! The figures of the status page. tests/suites/monitoring.sh looks at the page itself.

use serde_json::{Value, json};
use storage::level;
use tests::process::{Client, Server, free_port, until};

use super::catch_up::restart_with_http;
use super::metrics::{exchange, start_alone, start_cluster};
use super::settings::{ok, say, shows};

/// Makes the user as which [`figures`] logs in.
pub(super) fn add_watcher(node: &Server) {
    let user = ["ACL", "SETUSER", "watcher", "on", ">secret", "+@all"];
    node.wait_for_text(&user, "OK");
}

/// Restarts a node with a `metrics-port`, and answers that.
pub(super) fn open_page(node: &mut Server) -> u16 {
    add_watcher(node);
    restart_with_http(node)
}

/// Waits until the node knows the user.
pub(super) fn figures(port: u16) -> Value {
    let request = "GET /page.json HTTP/1.0\r\nAuthorization: Basic d2F0Y2hlcjpzZWNyZXQ=\r\n\r\n";
    until("the page is shown", || {
        let answer = exchange(port, request);
        serde_json::from_str(answer.split_once("\r\n\r\n")?.1).ok()
    })
}

/// Waits for a headline that begins with `text`, and returns the figures of that moment.
pub(super) fn until_headline(port: u16, tone: &str, text: &str) -> Value {
    until(text, || {
        let figures = figures(port);
        let headline = &figures["headline"];
        (headline["tone"] == tone && headline["text"].as_str()?.starts_with(text))
            .then_some(figures)
    })
}

/// Writes keys of many slots, and waits until the totals count each of them once.
pub(super) fn check_totals(client: &mut Client, port: u16) {
    let keys = until("the keys are written", || {
        let written =
            (0..10).all(|nth| client.text(&["SET", &format!("counted:{nth}"), "x"]) == "OK");
        client
            .text(&["DBSIZE"])
            .parse::<u64>()
            .ok()
            .filter(|_| written)
    });
    until("the totals", || {
        let totals = &figures(port)["totals"];
        (totals["keys"] == keys && totals["memory"].as_u64()? > 0 && totals["disk"].as_u64()? > 0)
            .then_some(())
    });
}

/// A field of each item of a list.
pub(super) fn column(list: &Value, field: &str) -> Vec<Value> {
    let items = list.as_array().expect("a list").iter();
    items.map(|item| item[field].clone()).collect()
}

#[test]
fn the_page_reports_a_lost_leader_and_its_return() {
    let (mut cluster, ports) = start_cluster();
    add_watcher(&cluster.nodes[0]);
    let lost = cluster.leader(None);
    let (watched, last) = ((lost + 1) % 3, (lost + 2) % 3);
    let port = ports[watched];
    until_headline(port, "good", "All 3 nodes are up to date, and node ");

    cluster.nodes[lost].kill();
    let goes_on = format!(
        "Node {} does not answer. The cluster is still available",
        lost + 1
    );
    let shown = until_headline(port, "warn", &goes_on);
    assert_eq!(shown["members"][lost]["state"], "no answer");
    let leads = column(&shown["members"], "leads");
    let next = leads.iter().position(|it| it == true).expect("a leader");
    assert_ne!(next, lost);
    let text = format!("{goes_on}: node {} leads.", next + 1);
    assert_eq!(shown["headline"]["text"], text);

    cluster.nodes[lost].start_again();
    until_headline(port, "good", "All 3 nodes are up to date");

    cluster.nodes[lost].kill();
    cluster.nodes[last].kill();
    let (one, other) = (lost.min(last) + 1, lost.max(last) + 1);
    let outage = format!("Nodes {one}, {other} do not answer. There is no leader");
    let shown = until_headline(port, "bad", &outage);
    assert_eq!(shown["members"][watched]["state"], "in election");
}

#[test]
fn every_region_of_a_sharded_cluster_lacks_the_copy_of_a_lost_node() {
    let (mut cluster, ports) = start_cluster();
    add_watcher(&cluster.nodes[0]);
    let mut client = cluster.nodes[0].client();
    assert_eq!(
        client.text(&["RAFT.CLUSTER", "SET", "regions-per-node", "1"]),
        "OK"
    );
    assert_eq!(client.text(&["RAFT.SHARD", "ON"]), "OK");
    until("all is well", || {
        let status = client.text(&["RAFT.SHARD", "STATUS"]);
        status.starts_with("Sharding is balanced.\n").then_some(())
    });
    check_totals(&mut client, ports[0]);
    cluster.nodes[2].kill();
    let summary =
        "Sharding is balanced, but copies of 3 Regions are missing: no answer from node 3.";
    until("the copies are missed", || {
        let is_told = client.text(&["RAFT.SHARD", "STATUS"]).starts_with(summary);
        (is_told && client.info("raft", "raft_missing_copies") == "3").then_some(())
    });
    let goes_on = "Node 3 does not answer. The cluster is still available: all slots are served.";
    let shown = until_headline(ports[0], "warn", goes_on);
    let copies = column(&shown["sharding"]["regions"], "copies");
    let lost: Vec<_> = copies.iter().map(|it| &it[2]).collect();
    assert_eq!(lost, [&json!({"node": 3, "state": "no answer"}); 3]);
}

#[test]
fn keys_that_were_written_once_are_not_hot() {
    const PIPELINE: usize = 5000;
    let (_dir, server, port) = start_alone();
    add_watcher(&server);
    let mut client = server.client();
    for round in 0..4 {
        let pair = |nth| format!("SET once:{round}:{nth} x\r\nINCR often\r\n");
        let commands: String = (0..PIPELINE).map(pair).collect();
        client.send(commands.as_bytes()).expect("sent");
        (0..2 * PIPELINE).for_each(|_| assert!(!client.reply().expect("a reply").is_error()));
    }
    let shown = figures(port);
    for measure in ["requests", "bytes"] {
        assert_eq!(column(&shown["keys"][measure], "name"), ["often"]);
    }
    // The estimate is still scaled up: the samples alone are a tenth of the commands.
    let share = shown["keys"]["requests"][0]["requests"]
        .as_f64()
        .expect("a number")
        / shown["total"]["requests"].as_f64().expect("a number");
    assert!((0.3..0.7).contains(&share), "{share}");
    let hot = format!("{:?}", client.call(&["HOTKEYS", "GET"]).expect("a reply"));
    assert!(hot.contains("often") && !hot.contains("once:"), "{hot}");
}

#[test]
fn a_single_node_reports_no_missing_members() {
    let (_dir, server, port) = start_alone();
    add_watcher(&server);
    let shown = until_headline(port, "good", "This node runs alone.");
    assert_eq!(column(&shown["members"], "state"), ["up to date"]);
    check_totals(&mut server.client(), port);
}

#[test]
fn one_slow_command_is_only_for_the_doctor_and_many_are_a_warning() {
    const USER: &str = "\x1b[2Jshop";
    let (_dir, server, port) = start_alone();
    add_watcher(&server);
    let mut client = server.client();
    for command in [
        &["ACL", "SETUSER", USER, "on", ">pw", "~*", "+@all"][..],
        &["AUTH", USER, "pw"],
        &["CONFIG", "SET", "slowlog-log-slower-than", "0"],
        &["CLIENT", "SETNAME", "checkout"],
        &["SET", "key", "x"],
    ] {
        assert_eq!(client.text(command), "OK");
    }
    let tone = || {
        let shown = figures(port);
        let mut found = shown["findings"].as_array().expect("a list").iter();
        found
            .find(|it| it["problem"].to_string().contains("(user "))
            .map(|it| it["tone"].clone())
    };
    let doctor = client.text(&["LATENCY", "DOCTOR"]);
    assert!(
        doctor.contains(
            r#"Node 1: SET on the key "key" from the client checkout (user \u{1b}[2Jshop) took"#
        ),
        "{doctor:?}"
    );
    let rules = |rule| ["ACL", "SETUSER", USER, rule];
    assert_eq!(client.text(&rules("-slowlog")), "OK");
    let doctor = client.text(&["LATENCY", "DOCTOR"]);
    assert!(doctor.contains("Node 1: SET from the client"), "{doctor:?}");
    assert_eq!(tone(), None);
    for _ in 0..100 {
        client.text(&["GET", "key"]);
    }
    assert_eq!(until("a finding", tone), "warn");
}

#[test]
fn a_held_upgrade_is_shown_and_lasts_until_config_set_ends_it() {
    let (dir, port) = (tempfile::tempdir().expect("a directory"), free_port());
    let options = ["--hold-upgrade", "yes", "--metrics-port", &port.to_string()];
    let mut server = Server::start(dir.path(), &options);
    add_watcher(&server);
    server.kill_and_restart();
    ok(&server, "SET key value");
    let state = || {
        ["raft_level", "raft_hold_upgrade", "raft_rollback_release"]
            .map(|field| server.client().info("raft", field))
    };
    let notices = || {
        let problems = column(&figures(port)["findings"], "problem");
        let is_notice = |it: &&Value| it.to_string().contains("The upgrade is held by node 1.");
        problems.iter().filter(is_notice).count()
    };
    assert_eq!(state(), [&level::PREVIOUS.to_string(), "1", "0.13.0"]);
    assert_eq!(notices(), 1);
    // The previous release could not read the directive in the log.
    let refusal = say(&server, "RAFT.CLUSTER SET hold-upgrade no");
    assert!(refusal.contains("ERR"), "{refusal}");

    ok(&server, "CONFIG SET hold-upgrade no");
    shows(&server, "INFO raft", "raft_rollback_release:none");
    // The level never falls, so a new hold applies only to the next upgrade.
    ok(&server, "CONFIG SET hold-upgrade yes");
    assert_eq!(state(), [&level::NEWEST.to_string(), "1", "none"]);
    assert_eq!(notices(), 0);
}
