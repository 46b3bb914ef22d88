//! No job is lost when a worker, its node or the leader goes.

use std::collections::BTreeSet;
use std::net::Shutdown;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use resp::Frame;
use rustix::process::Signal;
use tests::process::{Client, Cluster, Proxies, Rule, Server, until};

use crate::blocking::until_pops_share_an_entry;

/// Waits until this many clients of all nodes are in the leader's queue.
fn until_waiting(leader: &Server, clients: usize) {
    let mut leader = leader.client();
    leader.wait_for_info("raft", "raft_waiting_clients", &clients.to_string());
}

/// Workers at a node that have sent a command.
fn workers(node: &Server, count: usize, command: &str) -> Vec<Client> {
    let worker = |_| {
        let mut worker = node.client();
        worker.send_line(command);
        worker
    };
    (0..count).map(worker).collect()
}

/// The job in a reply of BLPOP.
fn job(reply: &Frame) -> String {
    let job = reply.as_slice().and_then(|reply| reply.get(1)?.as_str());
    job.unwrap_or_else(|| panic!("{reply:?} is no job"))
        .to_owned()
}

/// The cluster, and the places of its leader and of a follower.
fn cluster() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(&[]);
    // A cluster that has just been bootstrapped does not let clients block yet.
    let mut client = cluster.nodes[0].client();
    // This succeeds once clients may wait.
    client.wait_for_text(&["BLPOP", "none", "0.001"], "(nil)");
    let leader = cluster.leader(None);
    (cluster, leader, (leader + 1) % 3)
}

#[test]
fn waiters_of_a_dead_node_take_nothing() {
    let (mut cluster, leader, follower) = cluster();
    let _workers = workers(&cluster.nodes[follower], 3, "BLPOP jobs 0");
    until_waiting(&cluster.nodes[leader], 3);
    cluster.nodes[follower].kill();
    until_waiting(&cluster.nodes[leader], 0);
    let mut producer = cluster.nodes[leader].client();
    assert_eq!(producer.text(&["RPUSH", "jobs", "a", "b"]), "2");
    assert_eq!(producer.text(&["LLEN", "jobs"]), "2");
}

#[test]
fn waiters_of_a_frozen_node_take_nothing_until_it_thaws() {
    let (cluster, leader, follower) = cluster();
    let mut workers = workers(&cluster.nodes[follower], 3, "BLPOP jobs 0");
    until_waiting(&cluster.nodes[leader], 3);
    cluster.nodes[follower].pause();
    let mut producer = cluster.nodes[leader].client();
    // The leader may not know yet: this one is kept for the worker.
    assert_eq!(producer.text(&["RPUSH", "jobs", "a"]), "1");
    until_waiting(&cluster.nodes[leader], 0);
    producer.text(&["RPUSH", "jobs", "b", "c"]);
    assert_eq!(producer.lines(&["LRANGE", "jobs", "-2", "-1"]), ["b", "c"]);
    cluster.nodes[follower].go_on();
    let jobs = workers
        .iter_mut()
        .map(|it| job(&it.reply().expect("a job")));
    assert_eq!(
        jobs.collect::<BTreeSet<_>>(),
        ["a", "b", "c"].map(String::from).into()
    );
}

#[test]
fn waiters_leave_a_frozen_leader() {
    let (cluster, leader, follower) = cluster();
    let mut workers = workers(&cluster.nodes[follower], 1, "BLPOP jobs 0");
    until_waiting(&cluster.nodes[leader], 1);
    cluster.nodes[leader].pause();
    let next = &cluster.nodes[cluster.leader(Some(leader))];
    until_waiting(next, 1);
    assert_eq!(next.client().text(&["RPUSH", "jobs", "a"]), "1");
    assert_eq!(job(&workers[0].reply().expect("a job")), "a");
}

#[test]
fn an_element_popped_for_a_disconnected_client_is_put_back() {
    let (cluster, leader, follower) = cluster();
    let list = (
        &["RPUSH", "k", "a", "b", "c"][..],
        &["LRANGE", "k", "0", "-1"][..],
        "a b c",
    );
    let zset = (
        &["ZADD", "k", "-inf", "a", "0.1", "b", "inf", "c"][..],
        &["ZRANGE", "k", "0", "-1", "WITHSCORES"][..],
        "a -inf b 0.1 c inf",
    );
    let mut producer = cluster.nodes[leader].client();
    for (waits, (push, show, expected)) in [
        ("BLPOP none k 0", list),
        ("BRPOP k 0", list),
        ("BLMPOP 0 1 k LEFT COUNT 2", list),
        ("BLMPOP 0 1 k RIGHT COUNT 2", list),
        ("BZPOPMIN k 0", zset),
        ("BZMPOP 0 1 k MAX COUNT 2", zset),
    ] {
        for (node, protocol) in [(leader, "2"), (follower, "2"), (follower, "3")] {
            let (node, mut watcher) = (&cluster.nodes[node], cluster.nodes[node].client());
            let mut worker = node.client();
            worker.call(&["HELLO", protocol]).expect("a reply");
            worker.send_line(waits);
            until_waiting(&cluster.nodes[leader], 1);
            // A follower that stands still cannot tell the leader in time.
            let is_follower = node.port() != cluster.nodes[leader].port();
            if is_follower {
                node.pause();
            }
            drop(worker);
            assert_eq!(producer.text(push), "3");
            node.go_on();
            watcher.wait_for_info("clients", "blocked_clients", "0");
            assert_eq!(producer.lines(show).join(" "), expected, "{waits}");
            producer.text(&["DEL", "k"]);
        }
    }
}

/// A pipeline that takes three of the jobs a, b, c and d from `k`, and counts itself in `runs`.
const PIPELINE: &str = "BLPOP k 0\r\nINCR runs\r\nBLPOP k 0\r\nBRPOP k 0";

/// Waits until [`PIPELINE`] has run once, and its jobs are back in their order.
fn until_pipeline_is_put_back(node: &Server) {
    let mut client = node.client();
    client.wait_for_text(&["GET", "runs"], "1");
    client.wait_for_text(&["LLEN", "k"], "4");
    assert_eq!(
        client.lines(&["LRANGE", "k", "0", "-1"]),
        ["a", "b", "c", "d"]
    );
}

#[test]
fn all_pops_of_a_pipeline_are_put_back_for_a_disconnected_client() {
    let (server, _dir) = Server::start_temporary(&[]);
    until_pops_share_an_entry(&server, &server);
    let mut worker = server.client();
    assert_eq!(worker.text(&["RPUSH", "k", "a", "b", "c", "d"]), "4");
    server.pause();
    worker.send_line(PIPELINE);
    drop(worker);
    server.go_on();
    until_pipeline_is_put_back(&server);
}

#[test]
fn a_half_closed_client_gets_an_available_element() {
    let (cluster, leader, _) = cluster();
    let mut producer = cluster.nodes[leader].client();
    assert_eq!(producer.text(&["RPUSH", "jobs", "a", "b"]), "2");
    let mut workers = workers(&cluster.nodes[leader], 1, "BLPOP jobs 0");
    workers[0].stream().shutdown(Shutdown::Write).expect("open");
    assert_eq!(job(&workers[0].reply().expect("a job")), "a");
    workers[0].reply().expect_err("the end");
    assert_eq!(producer.lines(&["LRANGE", "jobs", "0", "-1"]), ["b"]);
}

/// Stops a node while its workers are busy. Every acknowledged job is with a worker then, or in the queue.
fn stop_under_load(node: &mut Server, producer_port: u16) {
    let (port, taken) = (node.port(), AtomicUsize::new(0));
    let work = || {
        let (mut worker, mut jobs) = (Client::connect(port).expect("it runs"), Vec::new());
        while let Ok(reply) = worker.call(&["BLPOP", "jobs", "0"]) {
            if !reply.is_error() {
                jobs.push(job(&reply));
                taken.fetch_add(1, Ordering::Relaxed);
            }
        }
        jobs
    };
    let produce = || {
        let mut producer = Client::connect(producer_port).expect("it runs");
        let mut pushed = Vec::new();
        // A producer at another node ends by the port of the stopped one.
        for batch in (0..).take_while(|_| port == producer_port || Client::connect(port).is_ok()) {
            let jobs = [0, 1, 2, 3].map(|nth| format!("{batch}.{nth}"));
            let mut push = vec!["RPUSH", "jobs"];
            push.extend(jobs.iter().map(String::as_str));
            match producer.call(&push) {
                Ok(Frame::Integer(_)) => pushed.extend(jobs),
                Ok(_) => {}
                Err(_) => break,
            }
        }
        pushed
    };
    let (pushed, mut found) = thread::scope(|scope| {
        let workers = [(); 8].map(|()| scope.spawn(work));
        let producer = scope.spawn(produce);
        until("jobs flow", || {
            (taken.load(Ordering::Relaxed) > 100).then_some(())
        });
        node.signal(Signal::TERM);
        let found = workers
            .into_iter()
            .flat_map(|it| it.join().expect("no panic"));
        let found: BTreeSet<String> = found.collect();
        (producer.join().expect("no panic"), found)
    });
    assert!(node.wait().success());
    node.restart();
    let mut client = node.client();
    until("it serves", || {
        client.call(&["LLEN", "jobs"]).ok()?.as_integer()
    });
    found.extend(client.lines(&["LRANGE", "jobs", "0", "-1"]));
    let lost: Vec<_> = pushed.iter().filter(|job| !found.contains(*job)).collect();
    assert!(lost.is_empty(), "acknowledged jobs are lost: {lost:?}");
    client.text(&["DEL", "jobs"]);
}

#[test]
fn an_orderly_stop_of_a_single_node_loses_no_job() {
    let (mut node, _dir) = Server::start_temporary(&[]);
    let port = node.port();
    for _ in 0..3 {
        stop_under_load(&mut node, port);
    }
}

#[test]
fn an_orderly_stop_of_a_member_loses_no_job() {
    let (mut cluster, _, _) = cluster();
    for behind_leader in [0, 1] {
        let at = (cluster.leader(None) + behind_leader) % 3;
        let other = cluster.nodes[(at + 1) % 3].port();
        stop_under_load(&mut cluster.nodes[at], other);
    }
}

/// A cluster whose nodes reach each other through proxies. With leases, a command needs no answer of another node to enter the log.
pub(crate) fn start_behind(proxies: &Proxies, options: &[&str]) -> Cluster {
    let options = [
        options,
        &["--read-leases", "yes", "--election-hold-ms", "1000"],
    ]
    .concat();
    proxies.start_cluster(&options, |_| None)
}

/// Applies a rule to everything that the other nodes send to one.
pub(crate) fn towards(proxies: &Proxies, node: usize, rule: Rule) {
    for other in (0..3).filter(|other| *other != node) {
        proxies.set(other, node, rule);
    }
}

/// Waits until a command counts one job.
pub(crate) fn until_in_queue(node: &Server, count: &str) {
    let (mut client, args) = (node.client(), Vec::from_iter(count.split(' ')));
    until(count, || (client.text(&args) == "1").then_some(()));
}

/// Commands that pop, each with the commands that add its job and count it.
const POPS: [[&str; 3]; 4] = [
    ["BLPOP k1 0", "RPUSH k1 job", "LLEN k1"],
    ["BLMPOP 0.5 1 k2 RIGHT", "RPUSH k2 job", "LLEN k2"],
    ["BZPOPMIN k3 0", "ZADD k3 1 job", "ZCARD k3"],
    ["BZMPOP 0 1 k4 MAX", "ZADD k4 1 job", "ZCARD k4"],
];

/// Lets the followers commit [`POPS`] without their leader hearing of it. The last worker hangs up, and the others get no job. Returns
/// that leader, which is still cut off.
fn pop_at_a_deaf_leader(cluster: &Cluster, proxies: &Proxies) -> usize {
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    until("the leader proposes the pops", || {
        proxies.heal();
        let leader = cluster.leader(None);
        let mut producer = cluster.nodes[leader].client();
        for [_, push, count] in POPS {
            if producer.text(&words(count)) == "0" {
                producer.text(&words(push));
            }
            (producer.text(&words(count)) == "1").then_some(())?;
        }
        let mut workers = POPS.map(|_| cluster.nodes[leader].client());
        towards(
            proxies,
            leader,
            Rule {
                cut: true,
                ..Rule::default()
            },
        );
        for (worker, [pop, ..]) in workers.iter_mut().zip(POPS) {
            worker.send_line(pop);
        }
        let [staying @ .., leaving] = &mut workers;
        let mut other = cluster.nodes[(leader + 1) % 3].client();
        until("the others have a leader", || {
            other.text(&["LLEN", "k1"]).parse::<u8>().ok()
        });
        leaving
            .stream()
            .shutdown(Shutdown::Both)
            .expect("it is open");
        let are_popped = POPS
            .iter()
            .all(|[.., count]| other.text(&words(count)) == "0");
        are_popped.then_some(())?;
        for worker in staying {
            let reply = format!("{:?}", worker.reply());
            assert!(reply.contains("UNCERTAIN"), "{reply}");
        }
        Some(leader)
    })
}

#[test]
fn a_former_leader_puts_back_the_jobs_that_it_could_not_deliver() {
    let proxies = Proxies::default();
    let cluster = start_behind(&proxies, &[]);
    let former = pop_at_a_deaf_leader(&cluster, &proxies);
    proxies.heal();
    for [.., count] in POPS {
        until_in_queue(&cluster.nodes[former], count);
    }
}

#[test]
fn a_pipeline_of_pops_with_an_unknown_outcome_is_put_back_and_not_repeated() {
    let proxies = Proxies::default();
    let cluster = start_behind(&proxies, &[]);
    let (former, mut worker) = until("the followers commit the pipeline", || {
        proxies.heal();
        let leader = cluster.leader(None);
        until_pops_share_an_entry(&cluster.nodes[leader], &cluster.nodes[leader]);
        let mut worker = cluster.nodes[leader].client();
        worker.text(&["DEL", "k", "runs"]);
        (worker.text(&["RPUSH", "k", "a", "b", "c", "d"]) == "4").then_some(())?;
        let cut = Rule {
            cut: true,
            ..Rule::default()
        };
        towards(&proxies, leader, cut);
        worker.send_line(PIPELINE);
        let mut other = cluster.nodes[(leader + 1) % 3].client();
        let left = until("the others have a leader", || {
            other.text(&["LLEN", "k"]).parse::<u8>().ok()
        });
        (left == 1).then_some((leader, worker))
    });
    for _ in PIPELINE.lines() {
        let reply = format!("{:?}", worker.reply());
        assert!(reply.contains("UNCERTAIN"), "{reply}");
    }
    proxies.heal();
    until_pipeline_is_put_back(&cluster.nodes[former]);
}

#[test]
fn a_former_leader_that_needs_a_snapshot_puts_back_its_jobs_too() {
    let proxies = Proxies::default();
    let cluster = start_behind(&proxies, &["--raft-log-retention", "1mb"]);
    let former = pop_at_a_deaf_leader(&cluster, &proxies);
    let index = |node: &Server, field| node.client().info_number("raft", field);
    let (behind, value) = (
        index(&cluster.nodes[former], "raft_last_index"),
        "v".repeat(200_000),
    );
    for other in [1, 2].map(|it| &cluster.nodes[(former + it) % 3]) {
        let mut client = other.client();
        until("the log is compacted", || {
            client.call(&["SET", "filler", &value]).ok()?;
            client.call(&["RAFT.SNAPSHOT"]).ok()?;
            (index(other, "raft_first_index") > behind + 10).then_some(())
        });
    }
    proxies.heal();
    for [.., count] in POPS {
        until_in_queue(&cluster.nodes[former], count);
    }
    assert!(
        index(&cluster.nodes[former], "raft_first_index") > behind,
        "it has got a snapshot"
    );
}
