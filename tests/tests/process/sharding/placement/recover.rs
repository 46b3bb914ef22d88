//! Regions that lose their majority for good.

use tests::process::{Client, Server, until};

use super::super::backups::task;
use super::super::say;
use super::{Placed, Region, regions, status};
use crate::backup_history::back_up;
use crate::backups::{files, wait_for};

const LIBRARY: &str = "#!lua name=l\nredis.register_function('get', function(keys) return redis.call('get', keys[1]) end)";

/// Sets a key of each Region to its own name, and returns the keys.
pub(super) fn fill(client: &mut Client, regions: &[Region]) -> Vec<String> {
    assert_eq!(client.text(&["FUNCTION", "LOAD", LIBRARY]), "l");
    let keys: Vec<_> = regions.iter().map(Region::tag).collect();
    for key in &keys {
        assert_eq!(client.text(&["SET", key, key]), "OK");
    }
    keys
}

/// Waits until all replicas of the Regions have everything.
pub(super) fn until_copied(cluster: &Placed, regions: &[Region]) {
    for region in regions {
        let order = ["RAFT.DIGEST", &region.id.to_string()];
        let digest = |node: &u64| cluster.client(*node).call(&order).expect("a reply");
        until("all replicas agree", || {
            let first = digest(&region.nodes[0]);
            region
                .nodes
                .iter()
                .all(|it| digest(it) == first)
                .then_some(())
        });
    }
}

/// Recovers a Region as soon as its nodes have noticed the loss. Returns the outlook and the reply.
pub(super) fn recover(client: &mut Client, region: &Region) -> [String; 2] {
    let order = format!("RAFT.RECOVER REGION {}", region.id);
    let outlook = until("the Region has no leader", || {
        Some(say(client, &order)).filter(|it| it.contains("has no majority"))
    });
    [outlook, say(client, &format!("{order} LOSE-WRITES"))]
}

#[test]
fn a_region_is_recovered_from_its_last_replica_and_backups_continue() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("{}/backups", dir.path().display());
    let mut cluster = Placed::start(
        5,
        &[
            "--backup-url",
            &url,
            "--backup-log-interval",
            "1",
            "--election-hold-ms",
            "30000",
        ],
    );
    let before = cluster.until_balanced();
    let lost = [before[0].nodes[0], before[0].nodes[1]];
    let asked = *cluster
        .nodes
        .keys()
        .find(|id| !before[0].nodes.contains(id))
        .expect("a node");
    let client = &mut cluster.client(asked);
    let keys = fill(client, &before);
    wait_for(&cluster.nodes[&asked], "ok");
    until_copied(&cluster, &before);
    let order = format!("RAFT.RECOVER REGION {} LOSE-WRITES", before[0].id);
    assert!(say(client, &order).contains("no majority is lost"));

    lost.iter().for_each(|id| cluster.node(*id).kill());
    until("it is told", || {
        status(client)
            .contains("see RAFT.RECOVER REGION")
            .then_some(())
    });
    assert_eq!(client.info("raft", "raft_missing_copies"), "6");
    for region in before
        .iter()
        .filter(|it| lost.iter().all(|id| it.nodes.contains(id)))
    {
        let (first, damage) = (region.slots[0].start(), "may lose their last writes");
        for text in recover(client, region) {
            assert!(
                text.contains(&format!("the slots {first}")) && text.contains(damage),
                "{text}"
            );
        }
    }
    assert!(say(client, &order).contains("no Region"));
    for key in &keys {
        assert_eq!(client.text(&["FCALL", "get", "1", key]), *key);
        assert_eq!(
            client.text(&["APPEND", key, "!"]),
            (key.len() + 1).to_string()
        );
    }

    // A node that returns all the same gives its old copies up.
    cluster.restart(lost[0]);
    until("it knows who else runs", || {
        let outlook = say(
            &mut cluster.client(lost[0]),
            &format!("RAFT.NODE REMOVE {} DRYRUN", lost[1]),
        );
        outlook.contains("4 of them answer").then_some(())
    });
    cluster.remove(lost[1]);
    let after = cluster.until_balanced();
    until_copied(&cluster, &after);
    assert!(after.iter().all(|it| it.nodes.len() == 3), "{after:?}");
    let changed: Vec<_> = keys.iter().map(|key| format!("{key}!")).collect();
    let read =
        |client: &mut Client| Vec::from_iter(keys.iter().map(|key| client.text(&["GET", key])));
    assert_eq!(read(&mut cluster.client(lost[0])), changed);

    until("a new series begins", || {
        (files(&url).len() == 2).then_some(())
    });
    wait_for(&cluster.nodes[&asked], "ok");
    back_up(&cluster.nodes[&asked]);
    drop(cluster);
    task(&url, &["check"]).expect("whole");
    let restored = Server::start(&dir.path().join("restored"), &["--restore", &url]);
    assert_eq!(read(&mut restored.client()), changed);
}

#[test]
fn a_region_without_a_copy_begins_empty_also_during_a_move() {
    let mut cluster = Placed::start(3, &["--shard-replicas", "1", "--election-hold-ms", "1000"]);
    let before = cluster.until_balanced();
    let on = |node: u64| {
        before
            .iter()
            .find(|it| it.nodes == [node])
            .expect("a Region")
    };
    let client = &mut cluster.client(1);
    let keys = fill(client, &[on(1).clone(), on(3).clone()]);
    cluster.node(3).kill();
    let slot = storage::shard::slot_of(keys[0].as_bytes()).get();
    let pin = format!("RAFT.SHARD MOVE {slot} {}", on(3).id);
    until("it is pinned", || (say(client, &pin) == "OK").then_some(()));
    until("the move waits", || {
        status(client).contains("Move of slots").then_some(())
    });

    for text in recover(client, on(3)) {
        assert!(
            text.contains("lose all their keys") && !text.contains("last writes"),
            "{text}"
        );
    }
    until("the pinned slot is in the heir", || {
        let recovered = regions(client).pop()?;
        (recovered.id == 5 && recovered.slots.iter().any(|it| it.contains(&slot))).then_some(())
    });
    assert_eq!(client.text(&["FCALL", "get", "1", &keys[0]]), keys[0]);
    assert_eq!(client.text(&["INCR", &keys[1]]), "1");
    cluster.node(1).kill();
    cluster.restart(1);
    assert_eq!(cluster.client(2).text(&["INCR", &keys[1]]), "2");
}

#[test]
fn a_node_with_all_regions_continues_alone() {
    let mut cluster = Placed::start(3, &["--election-hold-ms", "30000"]);
    let before = cluster.until_balanced();
    let keys = fill(&mut cluster.client(1), &before);
    until_copied(&cluster, &before);
    cluster.nodes.retain(|id, _| *id == 1);
    let mut client = cluster.client(1);
    client.wait_for_text(&["RAFT.RECOVER", "LOSE-WRITES"], "OK");
    until("it is alone", || {
        let info = Client::connect(cluster.nodes[&1].port())
            .ok()?
            .call(&["INFO", "raft"])
            .ok()?;
        info.as_str()?.contains("raft_voters:1\r\n").then_some(())
    });
    let joined = cluster.join(&[]);
    until("both nodes have all Regions", || {
        cluster
            .until_balanced()
            .iter()
            .all(|it| it.nodes == [1, joined])
            .then_some(())
    });
    for key in &keys {
        assert_eq!(cluster.client(joined).text(&["GET", key]), *key);
    }
}

#[test]
fn a_region_that_is_lost_while_it_holds_slots_serves_them_after_its_recovery() {
    let options = [
        "--script-max-work-ms",
        "3000",
        "--election-hold-ms",
        "30000",
    ];
    let mut cluster = Placed::start(5, &options);
    let before = cluster.until_balanced();
    let lost = [before[0].nodes[0], before[0].nodes[1]];
    let asked = *cluster
        .nodes
        .keys()
        .find(|id| !before[0].nodes.contains(id))
        .expect("a node");
    let (client, mut holder) = (&mut cluster.client(asked), cluster.client(asked));
    let keys = fill(client, &before);
    until_copied(&cluster, &before);
    holder
        .send(b"EVAL \"redis.call('dbsize') while true do end\" 0\r\n")
        .expect("sent");
    until("the script has all slots", || {
        let runs = |node: &Server| node.client().info("stats", "cross_region_runs");
        cluster
            .nodes
            .values()
            .any(|it| runs(it) == "2")
            .then_some(())
    });
    lost.iter().for_each(|id| cluster.node(*id).kill());
    for region in before
        .iter()
        .filter(|it| lost.iter().all(|id| it.nodes.contains(id)))
    {
        assert!(recover(client, region)[0].contains("only partly applied"));
    }
    for key in &keys {
        // This succeeds once the slot is released.
        client.wait_for_text(&["GET", key], key);
    }
    client.wait_for_text(&["RENAME", &keys[0], &keys[1]], "OK");
    assert_eq!(client.text(&["GET", &keys[1]]), keys[0]);
}
