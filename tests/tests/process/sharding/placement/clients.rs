//! Clients of a node that lacks the Region of their keys.

use tests::process::{Client, Server, until};

use super::super::say;
use super::super::transactions::{add_job, whole_jobs};
use super::{Placed, Region};
use crate::labels;
use crate::limits::clusters::long_replies_wait_for_their_client;

/// Whether the transaction behind a WATCH is executed.
fn executes(client: &mut Client, key: &str) -> bool {
    say(client, "MULTI");
    say(client, &format!("INCR {key}"));
    !client.call(&["EXEC"]).expect("a reply").is_null()
}

fn until_waiting(cluster: &Placed, leader: u64) {
    let mut client = cluster.client(leader);
    client.wait_for_info("clients", "total_blocking_keys", "1");
}

/// Waits until a Region's replicas watch `expected` keys in total.
/// The leader is not asked alone, because leadership can move on a busy machine.
fn until_watched(cluster: &Placed, region: &Region, expected: u64) {
    let mut replicas: Vec<_> = region.nodes.iter().map(|id| cluster.client(*id)).collect();
    until(&format!("{expected} keys are watched"), || {
        let counts = replicas
            .iter_mut()
            .map(|it| it.info("clients", "total_watched_keys"));
        let total: u64 = counts.map(|it| it.parse::<u64>().expect("a count")).sum();
        (total == expected).then_some(())
    });
}

#[test]
fn every_node_serves_every_key_and_script() {
    let cluster = Placed::start(5, &[]);
    let tags: Vec<_> = cluster.until_balanced().iter().map(|it| it.tag()).collect();
    let mut first = cluster.client(1);
    let script = "return redis.call('incr', KEYS[1])";
    assert_eq!(first.text(&["EVAL", script, "1", &tags[0]]), "1");
    let digest = "2bab3b661081db58bd2341920e0ba7cf5dc77b25";
    for id in cluster.nodes.keys().rev() {
        let shown = cluster.client(*id).text(&["SCRIPT", "SHOW", digest]);
        assert_eq!(shown, script);
    }
    let library = "#!lua name=own\nredis.register_function('read', function(keys) return redis.call('get', keys[1]) end)";
    assert_eq!(first.text(&["FUNCTION", "LOAD", library]), "own");
    assert_eq!(say(&mut first, "FLUSHALL"), "OK");
    for (count, id) in (1..).zip(cluster.nodes.keys().rev()) {
        let mut client = cluster.client(*id);
        say(&mut client, "READONLY");
        for tag in &tags {
            assert_eq!(
                client.text(&["EVALSHA", digest, "1", tag]),
                count.to_string()
            );
            assert_eq!(client.text(&["FCALL", "read", "1", tag]), count.to_string());
            assert_eq!(client.text(&["GET", tag]), count.to_string());
        }
        assert_eq!(say(&mut client, "DBSIZE"), "5");
        assert_eq!(client.lines(&["KEYS", "*"]).len(), 5);
        assert_eq!(say(&mut client, "WAIT 2 0"), "2");
    }
    let copies = say(&mut first, "WAIT 3 500");
    assert!(
        ["1", "2"].contains(&copies.as_str()),
        "{copies} copies besides the leader's"
    );
    labels::fill(&mut first);
    assert_eq!(first.lines(&["TS.QUERYINDEX", "kind=raw"]).len(), 30);
    let answers = labels::answers(&mut first);
    for id in cluster.nodes.keys() {
        assert_eq!(labels::answers(&mut cluster.client(*id)), answers);
    }
}

#[test]
fn a_watch_holds_through_many_writes_and_sees_a_change() {
    let mut cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let (mut client, mut other) = (cluster.client(lacking), cluster.client(region.leader));
    // More than a Region remembers of its recent changes.
    let flood = "for i = 1, 20000 do redis.call('set', KEYS[1] .. i, i) end";
    for is_changed in [false, true] {
        assert_eq!(say(&mut client, &format!("WATCH {tag}a")), "OK");
        assert_eq!(say(&mut client, &format!("WATCH {tag}b")), "OK");
        if is_changed {
            say(&mut other, &format!("SET {tag}a changed"));
        }
        other.text(&["EVAL", flood, "1", &tag]);
        assert_eq!(executes(&mut client, &format!("{tag}count")), !is_changed);
    }
    say(&mut client, &format!("WATCH {tag}a"));
    until_watched(&cluster, &region, 1);
    drop(client);
    until_watched(&cluster, &region, 0);
    let mut client = cluster.client(lacking);
    say(&mut client, &format!("WATCH {tag}a"));
    say(&mut other, &format!("SET {tag}a again"));
    cluster.node(region.leader).kill();
    assert!(!executes(&mut client, &format!("{tag}count")));
}

#[test]
fn a_blocked_client_keeps_waiting_when_the_leader_is_killed_or_freezes() {
    let mut cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let (mut worker, mut producer) = (cluster.client(lacking), cluster.client(lacking));
    let mut gets = |worker: &mut Client, job: &str| {
        assert_eq!(say(&mut producer, &format!("RPUSH {tag} {job}")), "1");
        let reply = worker.reply().expect("a job");
        assert_eq!(
            reply.as_slice().map(|it| it[1].as_str()),
            Some(Some(job)),
            "{reply:?}"
        );
    };
    worker.send_line(&format!("BLPOP {tag} 0"));
    until_waiting(&cluster, region.leader);
    cluster.node(region.leader).kill();
    gets(&mut worker, "first");
    cluster.restart(region.leader);
    until("it leads again", || {
        (cluster.until_balanced()[0] == region).then_some(())
    });
    worker.send_line(&format!("BLPOP {tag} 0"));
    until_waiting(&cluster, region.leader);
    cluster.node(region.leader).pause();
    gets(&mut worker, "second");
}

/// The leader has removed their node from the Region, and still leads.
#[test]
fn clients_of_a_node_that_has_lost_a_replica_can_wait() {
    let mut cluster = Placed::start(3, &[]);
    for _ in 0..3 {
        cluster.join(&[]);
        for tag in cluster.until_balanced().iter().map(Region::tag) {
            for mut client in cluster.nodes.values().map(Server::client) {
                say(&mut client, &format!("RPUSH {tag} job"));
                assert_eq!(client.lines(&["BLPOP", &tag, "0"]), [&tag, "job"]);
            }
        }
    }
}

/// The queue is never empty, so a job is on its way to the node at any time.
#[test]
fn the_removal_of_a_node_loses_no_job() {
    const WORKERS: usize = 16;
    let mut cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let mut other = cluster.client(region.leader);
    let fill = "for i = 1, 100000 do redis.call('rpush', KEYS[1], i) end return 100000";
    let jobs: usize = other
        .text(&["EVAL", fill, "1", &tag])
        .parse()
        .expect("a number");
    let workers: Vec<_> = (0..WORKERS)
        .map(|_| {
            let (mut client, tag) = (cluster.client(lacking), tag.clone());
            let mut gets_one = move || {
                client
                    .call(&["BLPOP", &tag, "0"])
                    .is_ok_and(|reply| !reply.is_error())
            };
            std::thread::spawn(move || (0..).take_while(|_| gets_one()).count())
        })
        .collect();
    assert_eq!(
        say(&mut other, &format!("RAFT.NODE REMOVE {lacking}")),
        "OK"
    );
    let taken: usize = workers
        .into_iter()
        .map(|it| it.join().expect("it ends"))
        .sum();
    cluster.node(lacking).kill();
    assert_eq!(
        say(&mut other, &format!("LLEN {tag}")),
        (jobs - taken).to_string()
    );
}

/// The write reaches a leader that never answers. The replicas tell that it is lost, so it is sent again.
#[test]
fn a_write_to_a_frozen_leader_is_executed_once() {
    let cluster = Placed::start(4, &[]);
    let (lacking, region, tag) = cluster.remote();
    let mut client = cluster.client(lacking);
    assert_eq!(say(&mut client, &format!("INCR {tag}")), "1");
    cluster.nodes[&region.leader].pause();
    assert_eq!(say(&mut client, &format!("INCR {tag}")), "2");
    cluster.nodes[&region.leader].go_on();
    cluster.until_balanced();
    assert_eq!(say(&mut client, &format!("INCR {tag}")), "3");
}

/// A busy machine may be too slow for that, so it is tried again.
#[test]
fn all_regions_serve_before_the_link_to_a_frozen_leader_of_the_root_breaks() {
    let cluster = Placed::start(4, &[]);
    until("they serve in time", || {
        let regions = cluster.until_balanced();
        let frozen: u64 = cluster
            .client(1)
            .info("raft", "raft_leader_id")
            .parse()
            .ok()?;
        let node = cluster.nodes.get(&frozen)?;
        let led = regions.iter().find(|it| it.leader == frozen)?;
        let lacking = cluster.nodes.keys().find(|id| !led.nodes.contains(id))?;
        let mut client = cluster.client(*lacking);
        node.pause();
        for region in &regions {
            assert_eq!(say(&mut client, &format!("SET {} 1", region.tag())), "OK");
        }
        let is_in_time =
            say(&mut client, "INFO raft").contains(&format!("id={frozen},state=connected"));
        node.go_on();
        is_in_time.then_some(())
    });
}

#[test]
fn a_new_user_takes_no_entry_of_the_root_for_each_region() {
    let cluster = Placed::start(7, &[]);
    let mut client = cluster.client(1);
    let index = |client: &mut Client| client.info_number("raft", "raft_last_index");
    let before = index(&mut client);
    for number in 0..20 {
        assert_eq!(say(&mut client, &format!("ACL SETUSER u{number}")), "OK");
    }
    // One for the change, and one that syncs it. Checks and repairs add a few.
    let entries = index(&mut client) - before;
    assert!(entries < 20 * 3, "{entries} entries");
}

#[test]
fn cluster_clients_are_sent_to_the_leaders() {
    let cluster = Placed::start(4, &["--cluster-enabled", "yes"]);
    let (lacking, region, tag) = cluster.remote();
    let (mut client, port) = (
        cluster.client(lacking),
        cluster.nodes[&region.leader].port(),
    );
    let nodes = say(&mut client, "CLUSTER NODES");
    let row = nodes
        .lines()
        .find(|row| row.contains(&format!(":{port}@")))
        .expect("it is listed");
    assert!(
        row.contains(&format!(
            " {}-{}",
            region.slots[0].start(),
            region.slots[0].end()
        )),
        "{nodes}"
    );
    let moved = say(&mut client, &format!("GET {tag}"));
    assert!(
        moved.starts_with("MOVED") && moved.ends_with(&format!(":{port}")),
        "{moved}"
    );
}

/// The node leads one Region, follows two, and lacks one.
#[test]
fn a_node_holds_few_replies() {
    let placed = Placed::start(4, &[]);
    long_replies_wait_for_their_client(placed.nodes.values(), &placed.nodes[&4]);
}

#[test]
fn a_transaction_reads_and_changes_regions_that_its_coordinator_lacks() {
    let placed = Placed::start(6, &[]);
    let mut clients: Vec<_> = placed.nodes.values().map(Server::client).collect();
    for id in 1..=60 {
        assert_eq!(add_job(&mut clients[id % 6]), Some(id));
    }
    let members = Vec::from_iter((0..3000).map(|it| it.to_string())).join(" ");
    assert_eq!(
        say(&mut clients[0], &format!("SADD set:0 {members}")),
        "3000"
    );
    for (nth, client) in clients.iter_mut().enumerate() {
        assert_eq!(whole_jobs(client), 60);
        assert_eq!(
            say(client, &format!("RENAME set:{nth} set:{}", nth + 1)),
            "OK"
        );
        assert_eq!(
            say(client, &format!("SMOVE set:{} moved {nth}", nth + 1)),
            "1"
        );
    }
    assert_eq!(say(&mut clients[0], "SUNIONSTORE all moved set:6"), "3000");
}
