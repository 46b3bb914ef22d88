//! Queries of time series by label, and rules whose keys are in different slots.

use resp::Frame;
use tests::process::{Client, Cluster, Server, until};

use crate::dialects::{call, show};

const QUERIES: [&str; 12] = [
    "TS.QUERYINDEX kind=raw room!=1",
    "TS.MGET SELECTED_LABELS room other FILTER kind=(raw,empty)",
    "TS.MRANGE - + WITHLABELS AGGREGATION min,avg 2 FILTER room=(0,2)",
    "TS.MRANGE - + SELECTED_LABELS __source__ FILTER kind=raw GROUPBY room REDUCE std.p",
    "TS.MREVRANGE - + COUNT 2 FILTER kind=raw GROUPBY room REDUCE sum",
    "TS.MREVRANGE - + COUNT 1 AGGREGATION first 2 FILTER kind=raw GROUPBY room REDUCE max",
    "TS.MGET FILTER kind=none",
    "TS.MRANGE - + SELECTED_LABELS room EXCLUDEEMPTY FILTER_BY_VALUE 0.2 1 FILTER kind=(raw,empty)",
    "TS.QUERYLABELS LABELS",
    "TS.QUERYLABELS VALUES room FILTER kind=raw room!=1",
    "TS.NRANGE 3 s10 s11 s10 1 +",
    "TS.NREVRANGE 3 s12 s13 s14 - + LATEST AGGREGATION first,last max avg 2",
];

/// Sends commands that are separated by semicolons as one pipeline. None may fail.
pub(super) fn frames(client: &mut Client, commands: &str) -> Vec<Frame> {
    client.send_line(&commands.replace(';', "\r\n"));
    let reply = |command| {
        let reply = client.reply().expect("a reply");
        assert!(!reply.is_error(), "{command}: {reply:?}");
        reply
    };
    commands.split(';').map(reply).collect()
}

/// The last reply of [`frames`].
pub(super) fn last(client: &mut Client, commands: &str) -> String {
    show(frames(client, commands).last().expect("a command"))
}

pub(super) fn fill(client: &mut Client) {
    let add = |n: u32| {
        format!(
            "TS.ADD s{} {} {} LABELS kind raw room {};",
            n / 4,
            n % 4,
            7.0 / f64::from(n + 1),
            n / 4 % 3
        )
    };
    frames(
        client,
        &(String::from_iter((0..120).map(add)) + "TS.CREATE empty LABELS kind empty"),
    );
}

/// The replies to all queries, in both protocols.
pub(super) fn answers(client: &mut Client) -> [Vec<Frame>; 2] {
    [3, 2].map(|protocol| {
        frames(client, &format!("HELLO {protocol};{}", QUERIES.join(";"))).split_off(1)
    })
}

pub(super) fn shard(client: &mut Client, order: &str, state: &str) {
    assert_eq!(call(client, &format!("RAFT.SHARD {order}")), "OK");
    client.wait_for_info("raft", "raft_sharding", state);
}

fn assert_needs_permission(server: &Server) {
    let client = &mut server.client();
    last(
        client,
        "ACL SETUSER some on nopass +@all ~empty %W~s*; AUTH some any",
    );
    assert_eq!(call(client, "TS.MGET FILTER kind=empty"), "[[empty [] []]]");
    assert_eq!(client.lines(&["TS.QUERYINDEX", "room=1"]).len(), 10);
    assert!(call(client, "TS.MGET FILTER room=1").starts_with("NOPERM TSDB"));
    assert_eq!(call(client, "TS.QUERYLABELS LABELS"), "[kind]");
    assert_eq!(call(client, "TS.QUERYLABELS VALUES kind"), "[empty]");
    for command in ["TS.NRANGE 2 empty s1 - +", "TS.READ s1 - BLOCK 0 1"] {
        assert!(call(client, command).starts_with("NOPERM"), "{command}");
    }
}

#[test]
fn a_restart_finds_the_labels_of_cold_keys_and_none_of_deleted_ones() {
    let (mut server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    last(
        client,
        "TS.CREATE flushed LABELS kind raw; RAFT.SNAPSHOT; FLUSHALL",
    );
    fill(client);
    last(
        client,
        &format!(
            "RAFT.SNAPSHOT; DEL s0; RENAME s2 {}; TS.ALTER s3 LABELS kind other; RAFT.SNAPSHOT; SET s5 text",
            "long".repeat(500)
        ),
    );
    let before = answers(client);
    server.restart_with(&["--maxmemory", "1"]);
    assert_eq!(answers(&mut server.client()), before);
}

#[test]
fn transactions_and_scripts_see_their_own_series_on_all_replicas() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader(None);
    let follower = &cluster.nodes[(leader + 1) % 3];
    let client = &mut follower.client();
    fill(client);
    assert_eq!(
        last(
            client,
            "MULTI; TS.CREATE a LABELS is new; TS.QUERYINDEX is=new; EXEC"
        ),
        "[OK [a]]"
    );
    let script = "local c = redis.call c('ts.create', 'b', 'labels', 'is', 'new') c('set', 'found', #c('ts.mget', 'filter', 'is=new'))";
    client.text(&["EVAL", script, "0"]);
    assert_needs_permission(follower);
    assert!(
        last(
            &mut follower.client(),
            "AUTH some any; MULTI; SET set 1; TS.MGET FILTER room=1; EXEC"
        )
        .starts_with("[OK NOPERM")
    );
    let script =
        "redis.call('set','seen',table.concat(redis.call('ts.querylabels','values','kind')))";
    let commands = "AUTH some any; MULTI; SET set 2; TS.QUERYLABELS VALUES kind; EXEC";
    let some = &mut follower.client();
    assert_eq!(last(some, commands), "[OK [empty]]");
    let read = "return redis.call('ts.querylabels','labels')";
    assert_eq!(some.lines(&["EVAL_RO", read, "0"]), ["kind"]);
    last(client, "ACL SETUSER some ~seen");
    some.text(&["EVAL", script, "0"]);
    let before = answers(client);
    cluster.nodes[leader].kill();
    let client = &mut cluster.nodes[cluster.leader(Some(leader))].client();
    assert_eq!(call(client, "MGET found seen"), "[2 empty]");
    assert_eq!(answers(client), before);
}

#[test]
fn sharding_and_moves_change_no_answer() {
    let (server, _dir) = Server::start_temporary(&["--regions-per-node", "3"]);
    let client = &mut server.client();
    fill(client);
    let before = answers(client);
    std::thread::scope(|scope| {
        let moves = scope.spawn(|| shard(&mut server.client(), "ON", "balanced"));
        while !moves.is_finished() {
            assert_eq!(answers(client), before);
        }
    });
    // This script is rolled back.
    let script = "redis.call('ts.alter', KEYS[1], 'labels', 'kind', 'none') redis.call('ts.queryindex', 'kind=raw')";
    assert!(
        client
            .text(&["EVAL", script, "1", "s1"])
            .contains("Send it by itself")
    );
    assert_eq!(answers(client), before);
    assert_needs_permission(&server);
}

#[test]
fn a_rule_works_across_regions() {
    let servers = [(); 2].map(|()| Server::start_temporary(&["--regions-per-node", "3"]));
    let [plain, sharded] = &mut servers.each_ref().map(|it| it.0.client());
    for client in [&mut *plain, sharded] {
        last(
            client,
            "TS.CREATE {a}; TS.CREATE b LABELS kind sum; TS.CREATERULE {a} b AGGREGATION sum 10; TS.ADD {a} 1 1",
        );
    }
    shard(sharded, "ON", "balanced");
    for commands in [
        "TS.ADD {a} 11 2",
        "TS.INCRBY {a} 1 TIMESTAMP 21; TS.GET {a}; TS.GET b; TS.MADD {a} 31 4 {a} 2 5",
        "TS.ADD {a} 41 6; INCR b2; INCR c; INCR {a}n; TS.INCRBY {a} 1 TIMESTAMP 42; INCR {b}n",
        "MULTI; INCR {a}n; EXEC; MULTI; INCR {a}n; TS.ADD {a} 51 7; EXEC; MULTI; INCR {a}n; EXEC",
        "WATCH {a}n; MULTI; INCR {a}n; TS.ADD {a} 61 8; EXEC",
        r#"EVAL "redis.call('incr', KEYS[2]) return redis.pcall('ts.add', KEYS[1], 71, 9)" 2 {a} {a}n; GET {a}n"#,
        r#"EVAL_RO "return redis.call('ts.get', KEYS[1], 'latest')" 1 b"#,
        "MULTI; TS.GET b; TS.GET b LATEST; TS.GET b; EXEC; MULTI; TS.GET b; EXEC",
        "TS.NRANGE 1 b - + LATEST; TS.NREVRANGE 2 b {a} - + LATEST",
        "TS.GET b; TS.INFO b; TS.DEL {a} 10 19",
        "RENAME {a} {a}2; RENAME {a}2 d; TS.ADD d 81 10",
    ] {
        for commands in [commands, "TS.RANGE b - + LATEST"] {
            assert_eq!(
                frames(sharded, commands),
                frames(plain, commands),
                "{commands}"
            );
        }
    }
    assert!(call(sharded, "TS.MGET LATEST FILTER kind=sum").starts_with("CROSSSLOT LATEST"));
    assert_eq!(
        last(sharded, "RENAME b {d}sum; TS.MGET LATEST FILTER kind=sum"),
        "[[{d}sum [] [80 10]]]"
    );
}

/// 12 MB of labels, or as many as are accepted. Returns the refusal.
fn add_long_labels(client: &mut Client) -> Option<String> {
    let long = "x".repeat(8000);
    let mut replies = (0..1500).map(|n| {
        call(
            client,
            &format!("TS.CREATE s{n} LABELS kind long own {n}{long}"),
        )
    });
    replies.find(|reply| reply != "OK")
}

#[test]
fn a_store_refuses_labels_beyond_half_of_its_memory() {
    let (server, _dir) = Server::start_temporary(&["--maxmemory", "8mb"]);
    let client = &mut server.client();
    assert!(add_long_labels(client).is_some_and(|it| it.starts_with("OOM")));
    for command in [
        "TS.ADD new 1 1 LABELS a b",
        "TS.ALTER s0 LABELS a b",
        "COPY s0 new",
        "EVAL redis.call('copy','s0','new') 0",
    ] {
        assert!(call(client, command).starts_with("OOM"), "{command}");
    }
    last(
        client,
        "TS.ADD plain 1 1; CONFIG SET ts-compaction-policy max:1s:0",
    );
    assert!(call(client, "TS.ADD new 1 1").starts_with("OOM"));
    last(
        client,
        "TS.ADD s0 1 1 LABELS a b; TS.ADD plain 2 1; TS.ALTER s1 LABELS; SET k v; FLUSHALL",
    );
    until("room", || {
        (call(client, "TS.CREATE new LABELS a b") == "OK").then_some(())
    });
}

#[test]
fn a_cache_on_disk_evicts_series_for_their_labels() {
    let (server, _dir) = Server::start_temporary(&[
        "--maxmemory",
        "8mb",
        "--maxdisk",
        "1gb",
        "--maxmemory-policy",
        "allkeys-lru",
    ]);
    let client = &mut server.client();
    // On a busy machine a write may give up its wait for the eviction.
    add_long_labels(client);
    until("less than 3.5 MB of labels", || {
        (1..450)
            .contains(&client.lines(&["TS.QUERYINDEX", "kind=long"]).len())
            .then_some(())
    });
}

/// Each query needs most of `command-max-memory`, so they take turns. The others wait, and then run on a new read snapshot.
#[test]
fn long_queries_that_share_the_memory_are_all_answered() {
    let (server, _dir) =
        Server::start_temporary(&["--command-max-memory", "16mb", "--regions-per-node", "2"]);
    let client = &mut server.client();
    let add = |n| format!("TS.ADD s{n} 0 1 LABELS kind wide;TS.ADD s{n} 999 1;");
    frames(client, &(String::from_iter((0..60).map(add)) + "PING"));
    let query = "TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER kind=wide GROUPBY kind REDUCE sum";
    let mut clients = [(); 3].map(|()| server.client());
    for client in &mut clients {
        client.send_line(query);
    }
    let replies = clients.map(|mut it| it.reply().expect("a reply"));
    // A transaction that writes runs under the lock.
    let locked = frames(client, &format!("MULTI;SET k v;{query};EXEC")).pop();
    let expected = locked.as_ref().and_then(Frame::as_slice).expect("an array")[1].clone();
    assert!(show(&expected).contains("999"));
    assert!(replies.iter().all(|it| *it == expected));
    assert_eq!(
        frames(client, &format!("SET k v;{query};DEL k"))[1],
        expected
    );
    shard(client, "ON", "balanced");
    assert_eq!(frames(client, query)[0], expected);
}
