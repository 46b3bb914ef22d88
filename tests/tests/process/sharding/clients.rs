//! What plain clients and cluster clients see in a sharded cluster.

use std::collections::BTreeSet;

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, Cluster, Server, until};

use super::{say, shard};

/// Three nodes that lead one Region each. `b`, `c` and `a` are in the slots 3300, 7365 and 15495, so in the Regions 1, 2 and 3.
pub(super) fn three_regions(options: &[&str]) -> Cluster {
    let cluster = Cluster::start(&[&["--regions-per-node", "1"], options].concat());
    shard(&cluster.nodes, "ON");
    cluster
}

pub(super) fn show(frame: &Frame) -> String {
    match (frame.as_slice(), frame.as_str(), frame.as_integer()) {
        (Some(elements), ..) => format!(
            "[{}]",
            elements.iter().map(show).collect::<Vec<_>>().join(" ")
        ),
        (_, Some(text), _) => text.to_owned(),
        (.., Some(number)) => number.to_string(),
        _ => "nil".to_owned(),
    }
}

/// Sends commands as one pipeline.
pub(super) fn pipe(client: &mut Client, lines: &[impl AsRef<str>]) -> Vec<String> {
    let mut bytes = BytesMut::new();
    for line in lines {
        encode_command(&line.as_ref().split(' ').collect::<Vec<_>>(), &mut bytes);
    }
    client.send(&bytes).expect("sent");
    lines
        .iter()
        .map(|_| show(&client.reply().expect("a reply")))
        .collect()
}

/// Sends the commands, and checks the start of each reply.
#[track_caller]
pub(super) fn expect(client: &mut Client, talk: &[(&str, &str)]) {
    let lines: Vec<_> = talk.iter().map(|(line, _)| line).collect();
    for (reply, (line, start)) in pipe(client, &lines).iter().zip(talk) {
        assert!(reply.starts_with(start), "{line}: {reply}");
    }
}

/// All keys, by SCAN.
pub(super) fn scan(client: &mut Client, count: usize) -> Vec<String> {
    let (mut cursor, mut keys) = ("0".to_owned(), Vec::new());
    loop {
        let reply = client
            .call(&["SCAN", &cursor, "COUNT", &count.to_string()])
            .expect("a reply");
        let Some([next, found]) = reply.as_slice() else {
            panic!("{reply:?}")
        };
        keys.extend(found.as_slice().expect("keys").iter().map(show));
        cursor = show(next);
        if cursor == "0" {
            return keys;
        }
    }
}

const DIVIDED: &[(&str, &str)] = &[
    ("MSET a 1 b 2 c 3 a 4", "OK"),
    ("INCR a", "5"),
    ("INCR c", "4"),
    ("GET b", "2"),
    ("INCR a", "6"),
    ("MGET c none a b c", "[4 nil 6 2 4]"),
    ("MSET a 1 b", "ERR wrong number of arguments"),
    ("EXISTS a b none a", "3"),
    ("DBSIZE", "3"),
    ("KEYS [ab]", "[b a]"),
    ("SCAN 0", "[0 [b c a]]"),
    ("SCAN x", "ERR invalid cursor"),
    ("SCAN 0 COUNT 0", "ERR syntax error"),
    ("MOVE c 2", "1"),
    ("DEL b c none", "1"),
    ("RANDOMKEY", "a"),
    ("FLUSHDB NOW", "ERR syntax error"),
    ("FLUSHDB", "OK"),
    ("RANDOMKEY", "nil"),
    ("SELECT 2", "OK"),
    ("DBSIZE", "1"),
    ("FLUSHALL", "OK"),
    ("GET c", "nil"),
];

/// `b` and `f` have different slots of one Region.
const ATOMIC: &[(&str, &str)] = &[
    ("RPUSH b 1", "1"),
    ("RENAME b f", "OK"),
    ("BLMOVE f b LEFT LEFT 1", "1"),
    ("MSET w1 y {b}1 x", "OK"),
    ("SORT b GET w*", "[y]"),
    ("SORT b GET {b}*", "[x]"),
    ("SWAPDB 0 1", "ERR SWAPDB is not allowed"),
    ("EVAL return(redis.call('get','{b}1')) 1 b", "x"),
    ("EVAL return(redis.call('get','w1')) 1 b", "y"),
    ("EVAL return(redis.call('get','w1')) 1 {b}1", "y"),
    ("EVAL return(redis.call('set','f',1)) 0", "OK"),
    ("EVAL return(redis.call('dbsize')) 0", "4"),
    ("WATCH b f", "OK"),
    ("MULTI", "OK"),
    ("INCR f", "QUEUED"),
    ("DBSIZE", "QUEUED"),
    ("EXEC", "[2 4]"),
    ("MULTI", "OK"),
    ("INCR a", "QUEUED"),
    ("INCR {a}2", "QUEUED"),
    ("EXEC", "[1 1]"),
    ("MULTI", "OK"),
    ("INCR c", "QUEUED"),
    ("EXEC", "[1]"),
    ("MULTI", "OK"),
    ("INCR a", "QUEUED"),
    ("EXEC", "[2]"),
    ("MULTI", "OK"),
    ("FLUSHALL", "ERR This command concerns all Regions"),
    ("EXEC", "EXECABORT"),
    ("FLUSHALL", "OK"),
];

#[test]
fn every_node_runs_commands_of_several_slots() {
    let cluster = three_regions(&[]);
    for is_ordered in ["yes", "no"] {
        let order = format!("CONFIG SET ordered-pipelines {is_ordered}");
        assert_eq!(say(&mut cluster.nodes[1].client(), &order), "OK");
        for (node, talk) in cluster
            .nodes
            .iter()
            .flat_map(|node| [(node, DIVIDED), (node, ATOMIC)])
        {
            expect(&mut node.client(), talk);
            let mut client = node.client();
            talk.chunks(1).for_each(|one| expect(&mut client, one));
        }
    }
}

#[test]
fn scripts_functions_and_users_are_the_same_in_every_region() {
    let cluster = three_regions(&[]);
    let [mut one, mut other] = [0, 1].map(|at| cluster.nodes[at].client());
    let everywhere = |client: &mut Client, command: &str, reply: &str| {
        for key in ["a", "b", "c"] {
            expect(client, &[(&format!("{command} 1 {key}"), reply)]);
        }
    };
    let library = "#!lua name=lib\nredis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)";
    assert_eq!(one.text(&["FUNCTION", "LOAD", library]), "lib");
    everywhere(&mut other, "FCALL count", "1");
    let source = "return(redis.call('incr',KEYS[1]))";
    let by_digest = format!("EVALSHA {}", one.text(&["SCRIPT", "LOAD", source]));
    everywhere(&mut other, &by_digest, "2");
    expect(&mut one, &[("SCRIPT FLUSH", "OK")]);
    everywhere(&mut other, &by_digest, "NOSCRIPT");
    expect(
        &mut one,
        &[
            (&format!("EVAL {source} 1 a"), "3"),
            (&format!("{by_digest} 1 c"), "3"),
        ],
    );
    expect(&mut one, &[("ACL SETUSER default -incr", "OK")]);
    everywhere(&mut other, "FCALL count", "ERR ACL failure in script");
    expect(
        &mut one,
        &[
            ("ACL SETUSER default +incr", "OK"),
            ("FUNCTION DELETE lib", "OK"),
        ],
    );
    everywhere(&mut other, "FCALL count", "ERR Function not found");
    shard(&cluster.nodes, "OFF");
    expect(&mut other, &[(&format!("{by_digest} 2 b a"), "3")]);
}

#[test]
fn a_script_that_eval_has_run_in_any_region_exists() {
    let cluster = three_regions(&[]);
    let [mut one, mut other] = [0, 1].map(|at| cluster.nodes[at].client());
    let (source, digest) = ("return 1", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    let exists = |client: &mut Client| {
        let reply = client.call(&["SCRIPT", "EXISTS", &"0".repeat(40), digest]);
        let reply = reply.expect("a reply");
        let each = reply.as_slice().expect("an array").iter();
        each.map(|it| it.as_integer() == Some(1))
            .collect::<Vec<_>>()
    };
    for key in ["a", "b", "c"] {
        assert_eq!(exists(&mut other), [false, false]);
        assert_eq!(one.text(&["EVAL", source, "1", key]), "1");
        assert_eq!(exists(&mut other), [false, true]);
        assert_eq!(one.text(&["SCRIPT", "SHOW", digest]), source);
        expect(&mut one, &[("SCRIPT FLUSH", "OK")]);
    }
}

#[test]
fn a_pipeline_of_ready_pops_may_change_its_slot() {
    let cluster = three_regions(&[]);
    let steps = [
        ("RPUSH a 1 2 3 4", "4"),
        ("BLPOP a 0", "a 1"),
        ("BLMOVE a {a}2 LEFT LEFT 0", "2"),
        ("RPUSH b 5", "1"),
        ("BLPOP {a}2 0", "{a}2 2"),
        ("BLPOP b 0", "b 5"),
        ("BLPOP c a 0", "a 3"),
        ("BLPOP a 0", "a 4"),
        ("DEL a b c", "0"),
    ];
    let (pipeline, expected): (Vec<_>, Vec<_>) = steps.repeat(3).into_iter().unzip();
    for node in &cluster.nodes {
        assert_eq!(
            crate::blocking::replies(&mut node.client(), &pipeline),
            expected
        );
    }
}

#[test]
fn waiting_clients_follow_their_slot_and_a_watch_does_not() {
    let cluster = three_regions(&[]);
    let clients = || cluster.nodes.iter().map(Server::client).collect::<Vec<_>>();
    let (mut workers, mut watchers, mut bystanders) = (clients(), clients(), clients());
    for ((worker, watcher), bystander) in workers.iter_mut().zip(&mut watchers).zip(&mut bystanders)
    {
        worker.send(b"BLPOP a 0\r\n").expect("sent");
        watcher.wait_for_info("clients", "blocked_clients", "1");
        expect(watcher, &[("WATCH {a}w", "OK")]);
        expect(bystander, &[("WATCH c", "OK")]);
    }
    shard(&cluster.nodes, "MOVE 15495 2");
    expect(&mut cluster.nodes[0].client(), &[("SET {a}w 1", "OK")]);
    shard(&cluster.nodes, "MOVE 15495 3");
    for (watcher, bystander) in watchers.iter_mut().zip(&mut bystanders) {
        let transaction = |reply| [("MULTI", "OK"), ("SET {a}w 2", "QUEUED"), ("EXEC", reply)];
        expect(
            watcher,
            &[
                &transaction("nil")[..],
                &[("WATCH {a}w", "OK")],
                &transaction("[OK]"),
            ]
            .concat(),
        );
        expect(
            bystander,
            &[("MULTI", "OK"), ("SET {c}2 1", "QUEUED"), ("EXEC", "[OK]")],
        );
    }
    shard(&cluster.nodes, "OFF");
    expect(&mut watchers[0], &[("RPUSH a 1 2 3", "3")]);
    let jobs: BTreeSet<_> = workers
        .iter_mut()
        .map(|worker| show(&worker.reply().expect("a job")))
        .collect();
    assert_eq!(Vec::from_iter(jobs), ["[a 1]", "[a 2]", "[a 3]"]);
}

#[test]
fn with_cluster_enabled_no_transaction_crosses_slots() {
    let cluster = three_regions(&["--cluster-enabled", "yes"]);
    let talk = [
        ("RENAME a b", "CROSSSLOT"),
        ("MGET a b", "CROSSSLOT"),
        ("EVAL return(redis.call('set','f',1)) 0", "CROSSSLOT Script"),
    ];
    expect(&mut cluster.nodes[0].client(), &talk);
}

#[test]
fn cluster_clients_are_sent_to_the_leader_of_a_slot_and_scan_each_node() {
    let cluster = three_regions(&["--cluster-enabled", "yes"]);
    let mut clients: Vec<_> = cluster.nodes.iter().map(Server::client).collect();
    for key in ["a", "b", "c"] {
        until("one node has the key, and the others name it", || {
            let replies: Vec<_> = clients
                .iter_mut()
                .map(|client| client.text(&["SET", key, "1"]))
                .collect();
            let at = replies.iter().position(|reply| reply == "OK")?;
            let names_it = |reply: &&String| {
                reply.starts_with("MOVED") && reply.ends_with(&cluster.nodes[at].port().to_string())
            };
            let has_only_it = scan(&mut clients[at], 1) == [key]
                && pipe(&mut clients[at], &["DBSIZE", "RANDOMKEY"]) == ["1", key];
            (replies.iter().filter(names_it).count() == 2 && has_only_it).then_some(())
        });
    }
}
