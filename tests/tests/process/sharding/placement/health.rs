//! The health reports on the replicas of Regions.

use serde_json::Value;
use tests::process::until;

use super::super::say;
use super::{Placed, status};
use crate::metrics::ask;
use crate::status_page::{check_totals, column, open_page, until_headline};

/// A node has just restarted, so the order may meet an election.
fn turn_on(cluster: &Placed) {
    until("the cluster is sharded", || {
        (say(&mut cluster.client(1), "RAFT.SHARD ON") == "OK").then_some(())
    });
}

#[test]
fn the_page_shows_where_replicas_are_and_which_are_missing() {
    let mut cluster = Placed::unsharded(4, &[]);
    let port = open_page(cluster.node(1));
    turn_on(&cluster);
    let regions = cluster.until_balanced();
    until_headline(
        port,
        "good",
        "All 4 nodes are up to date, and all slots are served.",
    );
    check_totals(&mut cluster.client(1), port);

    cluster.node(4).kill();
    let goes_on = "Node 4 does not answer. The cluster is still available: all slots are served.";
    let shown = until_headline(port, "warn", goes_on);
    let copies = column(&shown["sharding"]["regions"], "copies");
    assert_eq!(copies.len(), 1 + regions.len());
    for (copies, region) in copies[1..].iter().zip(&regions) {
        assert_eq!(column(copies, "node"), region.nodes);
        let is_missing = column(copies, "state")
            .into_iter()
            .map(|it| it == "no answer");
        assert!(
            is_missing.eq(region.nodes.iter().map(|it| *it == 4)),
            "{copies}"
        );
    }
    let summary =
        "Sharding is balanced, but copies of 3 Regions are missing: no answer from node 4.";
    assert_eq!(shown["sharding"]["text"], summary);
    let lack = "A replica is missing from 3 Regions because node 4 is unreachable: ";
    let problems = Value::from(column(&shown["findings"], "problem")).to_string();
    assert!(problems.contains(lack), "{problems}");
    let mut client = cluster.client(1);
    until("the commands tell the same", || {
        let is_found = say(&mut client, "LATENCY DOCTOR").contains(lack);
        (is_found && status(&mut client).starts_with(summary)).then_some(())
    });

    // Each Region lacks another node, so two of them are on both.
    cluster.node(3).kill();
    let outage =
        "Nodes 3, 4 do not answer. There is no leader in 2 Regions: requests for 8192 slots";
    until_headline(port, "bad", outage);
}

#[test]
fn the_doctor_advises_placement_from_six_nodes_on_and_no_alert_fires() {
    let mut cluster = Placed::unsharded(5, &["--shard-replicas", "0"]);
    let port = open_page(cluster.node(1));
    turn_on(&cluster);
    let mut client = cluster.client(1);
    let mut doctor = || say(&mut client, "LATENCY DOCTOR");
    assert!(!doctor().contains("executes every write"));

    cluster.join(&[]);
    let reported = until("six nodes are too many", || {
        Some(doctor()).filter(|it| it.contains("Each of the 6 nodes executes every write"))
    });
    assert!(
        reported.contains("RAFT.CLUSTER SET shard-replicas 3"),
        "{reported}"
    );
    until("probes and alerts are content", || {
        let (_, metrics) = ask(port, "/metrics");
        let is_quiet = metrics.contains("\ntinykv_findings{subject=\"sharding\"} 0\n");
        (is_quiet && ask(port, "/readyz").0).then_some(())
    });

    let advised = "RAFT.CLUSTER SET shard-replicas 3";
    assert_eq!(say(&mut cluster.client(1), advised), "OK");
    until("the advice is followed", || {
        (!doctor().contains("executes every write")).then_some(())
    });
}
