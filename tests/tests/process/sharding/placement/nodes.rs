//! Nodes come, go and fail, and the cluster places its Regions.

use tests::process::{Cluster, Load, Server, free_port, until};

use super::super::members::folders;
use super::super::{say, shard, until_all_say};
use super::{OPTIONS, Placed, Region, regions, status};
use crate::metrics::ask;

/// Waits until each node has three Regions, also on its disk, and leads one.
fn until_even(cluster: &Placed) {
    let replicas = cluster.nodes.len().min(3);
    until("the nodes are even", || {
        let regions = cluster.until_balanced();
        let is_even = |(id, node): (&u64, &Server)| {
            regions.iter().filter(|it| it.nodes.contains(id)).count() == replicas
                && regions.iter().filter(|it| it.leader == *id).count() == 1
                && folders(node) == replicas
        };
        cluster.nodes.iter().all(is_even).then_some(())
    });
}

fn ports(cluster: &Placed, ids: &[u64]) -> Vec<u16> {
    ids.iter().map(|id| cluster.nodes[id].port()).collect()
}

#[test]
fn three_nodes_become_six_and_then_four_without_an_error() {
    let mut cluster = Placed::start(3, &[]);
    let load = Load::start(2, &ports(&cluster, &[1, 2]), 1);
    load.wait_for(500);
    for _ in 0..3 {
        cluster.join(&[]);
    }
    until_even(&cluster);
    for id in [3, 5] {
        cluster.remove(id);
    }
    until_even(&cluster);
    load.wait_for(500);
    let verdict = load.stop(1);
    verdict.check_undisturbed();
    verdict.check(&mut cluster.client(6));
}

#[test]
fn a_node_that_stays_away_is_replaced_and_gets_regions_again_when_it_returns() {
    let mut cluster = Placed::start(4, &["--shard-replace-after", "1"]);
    let load = Load::start(2, &ports(&cluster, &[1, 2]), 2);
    load.wait_for(500);
    cluster.node(4).kill();
    let mut client = cluster.client(1);
    until("the others have all Regions", || {
        regions(&mut client)
            .iter()
            .all(|it| it.nodes == [1, 2, 3])
            .then_some(())
    });
    cluster.restart(4);
    until_even(&cluster);
    // Its new Peers count: the Regions go on without another node.
    cluster.node(3).kill();
    load.wait_for(500);
    let verdict = load.stop(2);
    verdict.check_undisturbed();
    verdict.check(&mut cluster.client(4));
}

#[test]
fn all_nodes_are_killed_while_regions_move() {
    let mut cluster = Placed::start(3, &[]);
    let load = Load::start(2, &ports(&cluster, &[1, 2, 3]), 3);
    load.wait_for(500);
    cluster.join(&[]);
    cluster.join(&[]);
    cluster.nodes.values_mut().for_each(Server::kill);
    cluster.nodes.values_mut().for_each(Server::start_again);
    cluster
        .nodes
        .values_mut()
        .for_each(Server::wait_until_it_answers);
    until_even(&cluster);
    load.wait_for(500);
    load.stop(3).check(&mut cluster.client(5));
}

#[test]
fn a_region_without_a_majority_does_not_block_the_other_regions() {
    let mut cluster = Placed::start(5, &["--cluster-enabled", "yes"]);
    let regions = cluster.until_balanced();
    let (stopped, port) = (&regions[0].nodes, free_port());
    let (survivor, lost) = (stopped[0], &stopped[1..]);
    cluster.node(survivor).kill();
    cluster
        .node(survivor)
        .add_options(&["--metrics-port", &port.to_string()]);
    cluster.restart(survivor);
    let client = &mut cluster.client(survivor);
    // A description that waited for the election would outlast the test's timeout.
    assert_eq!(
        say(client, "CONFIG SET LOCAL election-hold-ms 600000"),
        "OK"
    );
    let mut serves_in_part = || {
        let info = say(client, "CLUSTER INFO");
        let is_partial = info.starts_with("cluster_state:ok") && !info.contains("slots_fail:0");
        (is_partial && ask(port, "/readyz").0).then_some(())
    };
    lost.iter().for_each(|id| cluster.node(*id).kill());
    until("the other Regions serve", &mut serves_in_part);

    // Now the Root stops too, and one other node is left.
    let shared = regions.iter().filter(|it| it.nodes.contains(&survivor));
    let mut partners = shared.flat_map(|it| &it.nodes);
    let partner = *partners
        .find(|id| !stopped.contains(id))
        .expect("another Region");
    cluster
        .nodes
        .retain(|id, _| [survivor, partner].contains(id));
    let mut observer = cluster.client(survivor);
    observer.wait_for_info("raft", "raft_leader_id", "0");
    until("their Region serves", &mut serves_in_part);
    cluster.node(partner).kill();
    until("nothing serves", || (!ask(port, "/readyz").0).then_some(()));
}

/// As an upgrade does it: the next node stops as soon as the last one is ready.
#[test]
fn readiness_paces_a_restart_of_all_nodes() {
    let mut cluster = Placed::start(5, &[]);
    let load = Load::start(2, &ports(&cluster, &[1, 2, 3, 4, 5]), 6);
    for id in 1..=5 {
        let (node, port) = (cluster.node(id), free_port());
        node.stop();
        load.wait_for(500);
        node.add_options(&["--metrics-port", &port.to_string()]);
        cluster.restart(id);
        until("it is ready", || ask(port, "/readyz").0.then_some(()));
    }
    let verdict = load.stop(6);
    let is_outage = |error: &&str| error.starts_with("CLUSTERDOWN");
    assert_eq!(verdict.errors().find(is_outage), None);
    verdict.check(&mut cluster.client(1));
}

#[test]
fn the_loss_of_a_zone_stops_nothing() {
    let mut cluster = Placed::start(6, &[]);
    let zone = |id: &u64| ["a", "b", "c"][(*id as usize - 1) / 2];
    for id in cluster.nodes.keys() {
        assert_eq!(
            say(
                &mut cluster.client(*id),
                &format!("CONFIG SET zone {}", zone(id))
            ),
            "OK"
        );
    }
    until("each Region is in all zones", || {
        let is_spread = |region: &Region| region.nodes.iter().map(zone).eq(["a", "b", "c"]);
        cluster.until_balanced().iter().all(is_spread).then_some(())
    });
    let load = Load::start(2, &ports(&cluster, &[3, 5]), 4);
    load.wait_for(500);
    cluster.node(1).kill();
    cluster.node(2).kill();
    load.wait_for(500);
    let verdict = load.stop(4);
    verdict.check_undisturbed();
    verdict.check(&mut cluster.client(6));
    let reported = status(&mut cluster.client(6));
    assert!(
        reported.contains("A replica is missing from 3 Regions because node 1 is unreachable"),
        "{reported}"
    );
}

#[test]
fn a_region_serves_while_the_root_has_no_majority() {
    let mut cluster = Placed::start(5, &[]);
    let (lacking, region, tag) = cluster.remote();
    let kept = [region.nodes[0], region.nodes[1]];
    for (_, node) in cluster
        .nodes
        .iter_mut()
        .filter(|(id, _)| !kept.contains(id))
    {
        node.kill();
    }
    let mut client = cluster.client(kept[0]);
    client.wait_for_info("raft", "raft_leader_id", "0");
    // A process that starts has no lease on its users.
    cluster.node(kept[0]).kill();
    cluster.restart(kept[0]);
    let mut client = cluster.client(kept[0]);
    assert_eq!(say(&mut client, &format!("INCR {tag}")), "1");
    cluster.restart(lacking);
    assert_eq!(
        say(&mut cluster.client(lacking), &format!("INCR {tag}")),
        "2"
    );
}

#[test]
fn a_sharded_cluster_gets_placed_regions_and_becomes_one_region_again() {
    let cluster = Cluster::start(&OPTIONS[..2]);
    shard(&cluster.nodes, "ON");
    let load = Load::start(2, &cluster.ports(), 5);
    load.wait_for(500);
    let mut client = cluster.nodes[0].client();
    assert_eq!(say(&mut client, "RAFT.CLUSTER SET shard-replicas 2"), "OK");
    until("three Regions with seats have all slots", || {
        let replicas: Vec<_> = regions(&mut client)
            .iter()
            .map(|it| it.nodes.len())
            .collect();
        (replicas == [2; 3] && client.info("raft", "raft_regions") == "4").then_some(())
    });
    until_all_say(&cluster.nodes, "balanced");
    assert!(say(&mut client, "RAFT.RECOVER").contains("RAFT.RECOVER REGION"));
    shard(&cluster.nodes, "OFF");
    let verdict = load.stop(5);
    verdict.check_undisturbed();
    verdict.check(&mut client);
    for node in &cluster.nodes {
        until("the Regions are deleted", || {
            (folders(node) == 0).then_some(())
        });
    }
}

/// A node with more Regions than the others is in the same place as one with less memory.
#[test]
fn a_cache_fits_its_smallest_node_and_keeps_keys_in_all_regions() {
    const SMALL_BYTES: usize = 8 << 20;
    let cache = [
        "--maxmemory",
        "24mb",
        "--maxmemory-policy",
        "allkeys-lru",
        "--evict-stored-data",
        "yes",
    ];
    let cluster = Placed::start(4, &cache);
    let (regions, mut small, mut client) = (
        cluster.until_balanced(),
        cluster.client(4),
        cluster.client(1),
    );
    assert_eq!(
        say(
            &mut small,
            &format!("CONFIG SET LOCAL maxmemory {SMALL_BYTES}")
        ),
        "OK"
    );
    let (tags, value) = (
        Vec::from_iter(regions.iter().map(|it| it.tag())),
        "x".repeat(8000),
    );
    for (number, tag) in tags.iter().cycle().take(4000).enumerate() {
        assert_eq!(
            client.text(&["SET", &format!("{tag}{number}"), &value]),
            "OK"
        );
    }
    let own = regions.iter().filter(|it| it.nodes.contains(&4));
    let kept = until("the small node's data fits", || {
        let bytes = own
            .clone()
            .map(|it| client.lines(&["KEYS", &format!("{}*", it.tag())]).len() * value.len());
        Some(bytes.collect::<Vec<_>>()).filter(|kept| kept.iter().sum::<usize>() <= SMALL_BYTES)
    });
    assert!(
        kept.iter().all(|bytes| *bytes > SMALL_BYTES / 6),
        "{kept:?}"
    );
}

#[test]
fn a_region_that_cannot_evict_does_not_let_the_others_fill_the_node() {
    let cache = "--maxmemory 8mb --maxmemory-policy volatile-lru --evict-stored-data yes";
    let mut cluster = Placed::start(5, &Vec::from_iter(cache.split(' ')));
    let regions = cluster.until_balanced();
    // Two of its nodes go, and the third one leads a Region that keeps its majority.
    let pairs = regions
        .iter()
        .flat_map(|it| regions.iter().map(move |other| (it, other)));
    let (stuck, open) = pairs
        .filter(|(stuck, open)| stuck.nodes.contains(&open.leader))
        .find(|(stuck, open)| open.nodes.iter().any(|it| !stuck.nodes.contains(it)))
        .expect("Regions that overlap");
    let (mut client, value) = (cluster.client(open.leader), "x".repeat(100_000));
    assert_eq!(
        say(&mut client, &format!("SET {} 1 EX 1000", stuck.tag())),
        "OK"
    );
    until("the node has the key", || {
        say(&mut client, "INFO keyspace")
            .contains("expires=1")
            .then_some(())
    });
    for id in stuck.nodes.iter().filter(|it| **it != open.leader) {
        cluster.node(*id).kill();
    }
    let tag = open.tag();
    let mut replies = (0..120).map(|it| client.text(&["SET", &format!("{tag}{it}"), &value]));
    let refusal = replies.find(|reply| reply != "OK");
    assert!(
        refusal.as_ref().is_some_and(|it| it.starts_with("OOM")),
        "{refusal:?}"
    );
}

#[test]
fn a_node_is_not_removed_while_one_of_its_regions_has_no_majority() {
    let mut cluster = Placed::start(3, &["--shard-replicas", "1"]);
    cluster.node(3).kill();
    let mut client = cluster.client(1);
    for order in ["RAFT.NODE REMOVE 3 DRYRUN", "RAFT.NODE REMOVE 3"] {
        until("it is refused", || {
            say(&mut client, order)
                .contains("has no majority")
                .then_some(())
        });
    }
}

#[test]
fn a_store_whose_data_fits_becomes_a_cache() {
    let cluster = Placed::start(4, &[]);
    let (mut client, value) = (cluster.client(1), "x".repeat(100_000));
    assert_eq!(
        say(
            &mut client,
            "RAFT.CLUSTER SET maxmemory 8mb maxmemory-policy allkeys-lru"
        ),
        "OK"
    );
    let is_cache = |node: &Server| node.dir().join("cache").exists();
    until("it is a cache", || {
        cluster.nodes.values().all(is_cache).then_some(())
    });
    for number in 0..300 {
        assert_eq!(client.text(&["SET", &number.to_string(), &value]), "OK");
    }
    until("keys are evicted", || {
        (client.lines(&["KEYS", "*"]).len() < 150).then_some(())
    });
}
