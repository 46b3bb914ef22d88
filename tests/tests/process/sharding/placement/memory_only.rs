//! A placed cluster with `memory-only yes`, as docs/memory-only.md describes it.

use rustix::process::Signal;
use tests::process::{Client, Load, Server, until};

use super::super::say;
use super::listeners::invalidated;
use super::recover::{fill, recover, until_copied};
use super::{Placed, Region};

const ON: [&str; 2] = ["--memory-only", "yes"];

impl Placed {
    fn cache(nodes: usize, more: &[&str]) -> Self {
        let cluster = Self::start(nodes, &[&ON, more].concat());
        cluster.until_keys_are("memory");
        cluster
    }

    /// Waits until each node has its keys in this place.
    fn until_keys_are(&self, place: &str) {
        for mut client in self.nodes.values().map(Server::client) {
            until(&format!("the keys are in {place}"), || {
                (client.info("persistence", "memory_only_keys") == place).then_some(())
            });
        }
    }

    /// Ends these nodes at the same time, and starts them again.
    fn restart_together(&mut self, ids: &[u64], signal: Signal) {
        ids.iter().for_each(|id| self.node(*id).signal(signal));
        for id in ids {
            assert_eq!(self.node(*id).wait().success(), signal == Signal::TERM);
        }
        ids.iter().for_each(|id| self.node(*id).start_again());
        ids.iter()
            .for_each(|id| self.node(*id).wait_until_it_answers());
    }

    /// Crashes all nodes of a Region until it has lost its key `tag`. Just after a move, its keys may still be on disk.
    fn lose(&mut self, region: &Region, reader: &mut Client) {
        until("the Region loses its keys", || {
            self.restart_together(&region.nodes, Signal::KILL);
            self.until_keys_are("memory");
            let reply = until("the Region serves", || {
                let reply = say(reader, &format!("EXISTS {}", region.tag()));
                reply.parse::<u8>().ok()
            });
            (reply == 0).then_some(())
        });
    }

    fn ports(&self) -> Vec<u16> {
        self.nodes.values().map(Server::port).collect()
    }
}

#[test]
fn a_lost_region_goes_on_empty_and_the_clients_of_every_node_learn_of_it() {
    let mut cluster = Placed::cache(6, &[]);
    let regions = cluster.until_balanced();
    let (lacking, lost, tag) = cluster.remote();
    let [mut plain, mut watching, mut tracking, mut scripting] =
        [lacking; 4].map(|id| cluster.client(id));
    let keys = fill(&mut plain, &regions);
    assert_eq!(say(&mut plain, "FT.CREATE index SCHEMA name TAG"), "OK");
    assert_eq!(say(&mut plain, "ACL SETUSER app on >word +@all"), "OK");
    until_copied(&cluster, &regions);
    assert_eq!(say(&mut watching, &format!("WATCH {tag}")), "OK");
    tracking.call(&["HELLO", "3"]).expect("a reply");
    assert_eq!(say(&mut tracking, "CLIENT TRACKING ON"), "OK");
    assert_eq!(tracking.text(&["GET", &tag]), tag);
    assert_eq!(scripting.text(&["EVAL", "return 1", "1", &tag]), "1");

    let mut reader = cluster.client(lacking);
    cluster.lose(&lost, &mut reader);
    assert!(invalidated(&mut tracking).is_none_or(|key| key == tag));
    say(&mut watching, "MULTI");
    say(&mut watching, &format!("SET {tag} late"));
    assert_eq!(say(&mut watching, "EXEC"), "(nil)");
    until("it is closed", || scripting.call(&["PING"]).err());
    for mut client in cluster.nodes.values().map(Server::client) {
        until("the node knows of the loss", || {
            (client.info("persistence", "memory_only_resets") != "0").then_some(())
        });
        assert!(say(&mut client, "LATENCY DOCTOR").contains("The keys of a Region were lost"));
        assert_eq!(client.text(&["FCALL", "get", "1", &tag]), "(nil)");
        assert_eq!(client.lines(&["FT._LIST"]), ["index"]);
        assert_eq!(say(&mut client, "AUTH app word"), "OK");
    }
    for (region, key) in regions.iter().zip(&keys) {
        let survivors = region.nodes.iter().filter(|it| !lost.nodes.contains(it));
        if survivors.count() >= 2 {
            assert_eq!(reader.text(&["GET", key]), *key);
        }
    }
}

#[test]
fn crashes_of_single_nodes_and_a_clean_restart_of_all_lose_nothing() {
    let mut cluster = Placed::cache(4, &[]);
    let load = Load::start(3, &cluster.ports(), 1);
    for id in [1, 4] {
        load.wait_for(1_000);
        cluster.restart_together(&[id], Signal::KILL);
        cluster.until_keys_are("memory");
    }
    cluster.restart_together(&[1, 2, 3, 4], Signal::TERM);
    load.wait_for(1_000);
    cluster.until_balanced();
    load.stop(1).check(&mut cluster.client(2));
    assert_eq!(
        cluster.client(3).info("persistence", "memory_only_resets"),
        "0"
    );
}

#[test]
fn the_mode_is_switched_node_by_node_under_load() {
    let mut cluster = Placed::cache(4, &[]);
    let load = Load::start(3, &cluster.ports(), 2);
    for (value, place) in [("no", "disk"), ("yes", "memory")] {
        load.wait_for(1_000);
        cluster.node(4).set_option(ON[0], value);
        cluster.restart_together(&[4], Signal::TERM);
        cluster.until_keys_are(place);
        if value == "no" {
            cluster.restart_together(&[1, 2, 3, 4], Signal::KILL);
        }
    }
    load.wait_for(1_000);
    load.stop(2).check(&mut cluster.client(1));
}

#[test]
fn a_full_cache_grows_and_shrinks_without_an_error() {
    let limit = ["--maxmemory", "16mb", "--maxmemory-policy", "volatile-lru"];
    let mut cluster = Placed::cache(3, &limit);
    let (mut client, value) = (cluster.client(1), "x".repeat(10_000));
    let load = Load::start(2, &cluster.ports(), 3);
    let mut numbers = 0..;
    let mut write_2_mb = |client: &mut Client| {
        for number in numbers.by_ref().take(200) {
            let key = format!("cached:{number}");
            assert_eq!(client.text(&["SET", &key, &value, "EX", "1000"]), "OK");
        }
    };
    // The bound is the amount of data, so a slow machine cannot fail this.
    let has_evicted = (0..16).any(|_| {
        write_2_mb(&mut client);
        client.info("stats", "evicted_keys") != "0"
    });
    assert!(has_evicted, "no eviction at twice the memory limit");
    let mut fill_while_moving = |cluster: &Placed| {
        until("slots have moved while keys were evicted", || {
            write_2_mb(&mut client);
            (client.info("raft", "raft_sharding") == "balanced").then_some(())
        });
        cluster.until_balanced();
    };
    let added = cluster.join(&[]);
    fill_while_moving(&cluster);
    cluster.remove(added);
    fill_while_moving(&cluster);
    let verdict = load.stop(3);
    verdict.check_undisturbed();
    verdict.check(&mut cluster.client(2));
}

#[test]
fn a_cache_that_cannot_evict_keeps_the_nodes_that_its_keys_need() {
    let cluster = Placed::cache(4, &["--maxmemory", "16mb"]);
    let (mut client, value) = (cluster.client(1), "x".repeat(10_000));
    let is_full = |number: u32| client.text(&["SET", &number.to_string(), &value]) != "OK";
    assert!((0..10_000).any(is_full));
    for command in ["RAFT.NODE REMOVE 4", "RAFT.SHARD OFF"] {
        for reply in [command, &format!("{command} DRYRUN")].map(|it| say(&mut client, it)) {
            assert!(reply.contains("exceeds its maxmemory"), "{reply}");
        }
    }
    assert_eq!(say(&mut client, "FLUSHALL"), "OK");
    until("the keys fit", || {
        (say(&mut client, "RAFT.SHARD OFF") == "OK").then_some(())
    });
}

#[test]
fn a_region_is_recovered_from_the_memory_of_its_last_replica() {
    let mut cluster = Placed::cache(5, &["--election-hold-ms", "30000"]);
    let regions = cluster.until_balanced();
    let lost = [regions[0].nodes[0], regions[0].nodes[1]];
    let client = &mut cluster.client(regions[0].nodes[2]);
    let keys = fill(client, &regions);
    until_copied(&cluster, &regions);
    lost.iter().for_each(|id| cluster.node(*id).kill());
    let has_lost_majority = |it: &&Region| lost.iter().all(|id| it.nodes.contains(id));
    for region in regions.iter().filter(has_lost_majority) {
        let [_, reply] = recover(client, region);
        assert!(reply.contains("may lose their last writes"), "{reply}");
    }
    for key in &keys {
        assert_eq!(client.text(&["FCALL", "get", "1", key]), *key);
    }
}
