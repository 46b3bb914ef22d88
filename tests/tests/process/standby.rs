//! A standby site: the switchover, the promotion, and the old site's return.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tempfile::TempDir;
use tests::process::{
    CLUSTER_SECRET, Client, Cluster, Load, Server, becomes, expect, expect_part, say, until,
};

const SHARDED: &[&str] = &["--sharding", "yes", "--regions-per-node", "1"];
const MEMORY_ONLY: &[&str] = &["--memory-only", "yes", "--maxmemory", "100mb"];
const PLACED: &[&str] = &["--shard-replicas", "3"];

const ACCOUNTS: u64 = 12;
const TRANSFER: &str = "redis.call('decrby', KEYS[1], 7) return redis.call('incrby', KEYS[2], 7)";

struct Sites {
    east: Cluster,
    west: Vec<Server>,
    options: Vec<&'static str>,
    dir: TempDir,
}

impl Sites {
    fn start(options: &[&[&'static str]]) -> Self {
        let options = options.concat();
        let mut sites = Self {
            east: Cluster::start(&[&options[..], &["--site", "east"]].concat()),
            west: Vec::new(),
            options,
            dir: tempfile::tempdir().expect("a directory"),
        };
        sites.west =
            Vec::from_iter((0..3).map(|nth| sites.join("west", nth, &sites.east.nodes[0])));
        until_ready(&sites.west);
        sites
    }

    fn join(&self, site: &str, nth: usize, member: &Server) -> Server {
        let through = format!("127.0.0.1:{}", member.port());
        let own = [
            "--site",
            site,
            "--cluster-secret",
            CLUSTER_SECRET,
            "--join",
            &through,
        ];
        Server::start(
            &self.dir.path().join(format!("{site}-{nth}")),
            &[&self.options[..], &own].concat(),
        )
    }

    /// Promotes the site west, and waits until each of its nodes accepts a write.
    fn promote(&self) {
        let promote = ["RAFT.RECOVER", "LOSE-WRITES", "SECRET", CLUSTER_SECRET];
        until("the promotion", || {
            self.west[0]
                .client()
                .text(&promote)
                .starts_with("OK")
                .then_some(())
        });
        for node in self.west.iter() {
            until("a write at the promoted site", || {
                let reply = Client::connect(node.port())
                    .ok()?
                    .call(&["SET", "promoted", "yes"])
                    .ok()?;
                (reply.as_str() == Some("OK")).then_some(())
            });
        }
    }
}

/// Waits until the nodes of a standby site have all that was written before.
fn until_ready(standby: &[Server]) {
    for node in standby {
        becomes(
            &mut node.client(),
            "INFO raft",
            &format!("standby_nodes:{}", standby.len()),
        );
        until("no shard moves", || {
            ["off", "balanced"]
                .contains(&&node.client().info("raft", "raft_sharding")[..])
                .then_some(())
        });
    }
    let begun = std::time::Instant::now();
    for node in standby {
        until("a newer point", || {
            let (mut client, waited_ms) = (node.client(), begun.elapsed().as_millis() as u64);
            let is_ok = client.info("raft", "standby_status") == "ok";
            (is_ok && client.info_number("raft", "standby_lag_ms") < waited_ms).then_some(())
        });
    }
}

fn switch_to(node: &Server) {
    let mut client = node.client();
    let reply = until("the site is ready", || {
        Some(say(&mut client, "RAFT.SWITCH")).filter(|it| !it.contains("is not ready"))
    });
    assert_eq!(reply, "OK");
}

fn switches_without_a_loss(options: &[&[&'static str]]) {
    let sites = Sites::start(options);
    let load = Load::start(2, &[sites.east.nodes[0].port(), sites.west[0].port()], 1);
    for (site, nodes) in [("west", &sites.west), ("east", &sites.east.nodes)] {
        load.wait_for(200);
        switch_to(&nodes[1]);
        let mut client = nodes[1].client();
        assert_eq!(client.info("raft", "raft_primary_site"), site);
        assert_eq!(client.info("raft", "raft_voters"), "3");
    }
    let verdict = load.stop(1);
    verdict.check_undisturbed();
    verdict.check(&mut sites.west[2].client());
}

#[test]
fn a_switchover_and_its_way_back_disturb_no_client() {
    switches_without_a_loss(&[]);
}

#[test]
fn a_placed_cluster_switches_every_shard() {
    switches_without_a_loss(&[SHARDED, PLACED]);
}

/// Moves amounts between accounts until `stop` is set, or the node fails.
fn transfer(port: u16, seed: u64, done: &AtomicU64, stop: &AtomicBool) {
    let mut client = Client::connect(port).expect("a connection");
    for nth in (seed..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let [from, to] = [nth, nth * 5 + 1].map(|it| format!("account:{}", it % ACCOUNTS));
        if client.call(&["EVAL", TRANSFER, "2", &from, &to]).is_err() {
            return;
        }
        done.fetch_add(1, Ordering::Relaxed);
    }
}

/// Loses the primary site during transfers, and returns the sites after the promotion.
fn promotes_one_moment(options: &[&[&'static str]]) -> Sites {
    let mut sites = Sites::start(options);
    let mut client = sites.east.nodes[0].client();
    expect(&mut client, "ACL SETUSER shop on >pw ~* +@all", "OK");
    expect(&mut client, "CONFIG SET notify-keyspace-events Ex", "OK");
    let script = client.text(&["SCRIPT", "LOAD", TRANSFER]);
    expect(&mut client, "SET greeting hello", "OK");
    expect_part(
        &mut sites.west[0].client(),
        "RAFT.RECOVER",
        "send RAFT.SWITCH",
    );

    let (done, stop) = (&AtomicU64::new(0), &AtomicBool::new(false));
    std::thread::scope(|scope| {
        for (seed, port) in (0..).zip(sites.east.ports()) {
            scope.spawn(move || transfer(port, seed, done, stop));
        }
        until("some transfers", || {
            (done.load(Ordering::Relaxed) > 50).then_some(())
        });
        until_ready(&sites.west);
        // One after the other, so that the logs of the shards end at different moments.
        for node in &mut sites.east.nodes {
            node.kill();
        }
        stop.store(true, Ordering::Relaxed);
    });
    sites.west[1].wait_for_info("raft", "raft_leader_id", "0");
    sites.west[2].kill_and_restart();
    until("the dry run", || {
        say(&mut sites.west[1].client(), "RAFT.RECOVER")
            .contains("The site west can be promoted")
            .then_some(())
    });
    sites.promote();

    let mut client = sites.west[2].client();
    let balances = (0..ACCOUNTS).map(|nth| {
        say(&mut client, &format!("GET account:{nth}"))
            .parse::<i64>()
            .expect("a balance")
    });
    assert_eq!(balances.sum::<i64>(), 0);
    expect(&mut client, "AUTH shop pw", "OK");
    expect(&mut client, "GET greeting", "hello");
    expect(&mut client, &format!("EVALSHA {script} 2 a b"), "7");
    assert_eq!(
        client.lines(&["CONFIG", "GET", "notify-keyspace-events"])[1],
        "xE"
    );
    sites.west[0].wait_for_voters(3);
    sites
}

#[test]
fn a_promoted_site_stops_the_old_one_and_takes_it_back_empty() {
    let mut sites = promotes_one_moment(&[]);
    sites.east.nodes.iter_mut().for_each(Server::start_again);
    for node in &mut sites.east.nodes {
        assert!(!node.wait().success());
    }
    expect(&mut sites.west[0].client(), "GET promoted", "yes");

    let east = Vec::from_iter((0..2).map(|nth| sites.join("east", nth, &sites.west[0])));
    until_ready(&east);
    switch_to(&east[0]);
    expect(&mut east[1].client(), "GET promoted", "yes");
}

#[test]
fn a_promotion_of_a_placed_cluster_halves_no_transaction() {
    promotes_one_moment(&[SHARDED, PLACED]);
}

#[test]
fn a_sharded_memory_only_site_is_promoted_with_its_keys() {
    promotes_one_moment(&[SHARDED, MEMORY_ONLY]);
}

#[test]
fn two_promotions_at_once_make_one_cluster() {
    let mut sites = Sites::start(&[]);
    sites.east.nodes.iter_mut().for_each(Server::kill);
    let promote = ["RAFT.RECOVER", "LOSE-WRITES", "SECRET", CLUSTER_SECRET];
    let is_over = |it: &str| {
        ["OK", "promoted already", "no majority is lost"]
            .iter()
            .any(|part| it.contains(part))
    };
    std::thread::scope(|scope| {
        for port in sites.west.iter().map(Server::port) {
            scope.spawn(move || {
                until("the promotion", || {
                    let reply = Client::connect(port).ok()?.call(&promote).ok()?;
                    reply.as_str().filter(|it| is_over(it)).map(drop)
                });
            });
        }
    });
    for (count, node) in (1..).zip(&sites.west) {
        until("the node serves", || {
            let reply = Client::connect(node.port())
                .ok()?
                .call(&["SET", &format!("key:{count}"), "1"])
                .ok()?;
            (!reply.is_error()).then_some(())
        });
        assert_eq!(node.client().text(&["DBSIZE"]), count.to_string());
    }
}

#[test]
fn a_wrong_site_or_an_unready_one_changes_nothing() {
    let mut sites = Sites::start(&[]);
    let through = format!("127.0.0.1:{}", sites.east.nodes[0].port());
    let third = [
        "--site",
        "wset",
        "--cluster-secret",
        CLUSTER_SECRET,
        "--join",
        &through,
    ];
    let refusal = Server::refused(&sites.dir.path().join("third"), &third);
    assert!(refusal.contains("has the sites east and west"), "{refusal}");

    sites.west[2].kill();
    let mut client = sites.west[0].client();
    until("the dead node is noticed", || {
        client
            .lines(&["RAFT.INFO", "TEXT"])
            .concat()
            .contains("does not answer")
            .then_some(())
    });
    expect_part(
        &mut client,
        "RAFT.SWITCH",
        "is not ready, so nothing has changed",
    );
    assert_eq!(client.info("raft", "raft_primary_site"), "east");

    expect_part(&mut client, "RAFT.TRANSFER_LEADER 4", "send RAFT.SWITCH");
    expect_part(&mut client, "CONFIG SET site east", "immutable");

    sites.west[1].kill();
    sites.east.nodes[0].wait_for_info("raft", "standby_status", "unreachable");
    sites.east.nodes.iter_mut().for_each(Server::kill);
    client.wait_for_info("raft", "raft_leader_id", "0");
    let refusal = client.error(&["RAFT.RECOVER", "LOSE-WRITES", "SECRET", CLUSTER_SECRET]);
    assert!(
        refusal.contains("a promotion needs a majority"),
        "{refusal}"
    );
}

#[test]
fn a_repeated_promotion_does_not_split_the_site() {
    let mut sites = Sites::start(&[]);
    sites.east.nodes.iter_mut().for_each(Server::kill);
    sites.west[2].kill();
    sites.west[0].wait_for_info("raft", "raft_leader_id", "0");
    let promote = ["RAFT.RECOVER", "LOSE-WRITES", "SECRET", CLUSTER_SECRET];
    until("the promotion", || {
        sites.west[0]
            .client()
            .text(&promote)
            .starts_with("OK")
            .then_some(())
    });
    sites.west[1].pause();
    let refusal = until("the node has restarted", || {
        let reply = Client::connect(sites.west[0].port())
            .ok()?
            .call(&promote)
            .ok()?;
        reply
            .as_str()
            .filter(|it| !it.contains("take part"))
            .map(str::to_owned)
    });
    assert!(refusal.contains("promoted already"), "{refusal}");
    sites.west[1].go_on();
    sites.west[0].wait_for_text(&["SET", "k", "v"], "OK");
    sites.west[0].wait_for_voters(2);
}
