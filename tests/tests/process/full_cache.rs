//! A cache that is full and may evict nothing: a write finds the room that was made just before it.

mod large_values;

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, Cluster, Server, until};

const OPTIONS: [&str; 4] = ["--maxmemory", "4mb", "--maxmemory-policy", "volatile-lru"];

const WRITE: &[&str] = &["SET", "next", "1"];
const SCRIPT: &[&str] = &["EVAL", "return redis.call('SET', 'next', 1)", "0"];

/// Commands after which there is room, or something to evict.
const WAYS_TO_MAKE_ROOM: [&[&str]; 6] = [
    &["DEL", "backlog"],
    &["UNLINK", "backlog"],
    &["FLUSHALL"],
    &["LPOP", "backlog", "3"],
    &["PEXPIRE", "backlog", "1"],
    &["EXPIRE", "backlog", "1000"],
];

fn is_oom(reply: &Frame) -> bool {
    reply.is_error() && reply.as_str().is_some_and(|text| text.starts_with("OOM"))
}

/// Sends the commands at once; the reply to the last one.
fn pipeline(client: &mut Client, commands: &[&[&str]]) -> Frame {
    let mut bytes = BytesMut::new();
    for command in commands {
        encode_command(command, &mut bytes);
    }
    client.send(&bytes).expect("sent");
    let mut replies: Vec<_> = commands.iter().map(|_| client.reply()).collect();
    replies.pop().expect("a command").expect("a reply")
}

fn fill(client: &mut Client) {
    client.text(&["DEL", "backlog"]);
    // One key may not fill the cache.
    client.text(&["SET", "other", &"x".repeat(1_000_000)]);
    let element = "x".repeat(500_000);
    until("memory is full", || {
        is_oom(&pipeline(client, &[&["RPUSH", "backlog", &element]])).then_some(())
    });
    for write in [WRITE, SCRIPT] {
        assert!(is_oom(&pipeline(client, &[write])), "{write:?}");
    }
}

fn check_all_ways(client: &mut Client) {
    let expect_ok = |reply: Frame, way: &[&str]| assert_eq!(reply.as_str(), Some("OK"), "{way:?}");
    for way in WAYS_TO_MAKE_ROOM {
        fill(client);
        assert!(!pipeline(client, &[way]).is_error());
        expect_ok(pipeline(client, &[WRITE]), way);
    }
    let delete = WAYS_TO_MAKE_ROOM[0];
    for write in [WRITE, SCRIPT] {
        fill(client);
        expect_ok(pipeline(client, &[delete, write]), write);
        fill(client);
        let (multi, exec): (&[&str], &[&str]) = (&["MULTI"], &["EXEC"]);
        let replies = pipeline(client, &[multi, delete, exec, multi, write, exec]);
        expect_ok(replies.as_slice().expect("an array")[0].clone(), write);
    }
}

#[test]
fn a_writer_that_keeps_adding_a_few_keys_with_an_expiry_gets_oom_near_the_limit() {
    let (node, _dir) = Server::start_temporary(&OPTIONS);
    let (mut client, value) = (node.client(), "v".repeat(200));
    let is_refused = (0..200).any(|round| {
        let names: Vec<_> = (0..100)
            .map(|nth| format!("{round:0396}:{nth:03}"))
            .collect();
        let pair = |name| {
            [
                ["SETEX", name, "3600", &value],
                ["ZADD", ["names", "more"][round % 2], "1", name],
            ]
        };
        let commands: Vec<_> = names.iter().flat_map(|name| pair(name.as_str())).collect();
        let commands: Vec<&[&str]> = commands.iter().map(|it| &it[..]).collect();
        is_oom(&pipeline(&mut client, &commands))
    });
    assert!(is_refused);
    let count = |key| {
        client
            .text(&["ZCARD", key])
            .parse::<usize>()
            .expect("a number")
    };
    let members: usize = ["names", "more"].map(count).iter().sum();
    assert!((6_000..=(4 << 20) / 400).contains(&members), "{members}");
}

#[test]
fn a_write_can_use_memory_that_was_just_freed() {
    let (server, _dir) = Server::start_temporary(&OPTIONS);
    let mut client = server.client();
    check_all_ways(&mut client);
    fill(&mut client);
    let raise: &[&str] = &["CONFIG", "SET", "maxmemory", "8mb"];
    assert_eq!(pipeline(&mut client, &[raise, WRITE]).as_str(), Some("OK"));
}

#[test]
fn freed_memory_is_usable_through_a_follower_and_under_a_new_leader() {
    let mut cluster = Cluster::start(&OPTIONS);
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[(leader + 1) % 3].client();
    check_all_ways(&mut client);
    fill(&mut client);
    cluster.nodes[leader].kill();
    cluster.leader(Some(leader));
    let delete = WAYS_TO_MAKE_ROOM[0];
    assert_eq!(pipeline(&mut client, &[delete, WRITE]).as_str(), Some("OK"));
}

#[test]
fn a_new_leader_counts_a_collection_that_it_had_dropped_and_that_keeps_changing() {
    let options =
        "--maxmemory 4mb --maxmemory-policy volatile-lru --checkpoint-interval-ms 3600000";
    let cluster = Cluster::start(&Vec::from_iter(options.split(' ')));
    let leader = cluster.leader(None);
    let mut client = cluster.nodes[(leader + 1) % 3].client();
    client.wait_for_info("raft", "raft_is_cache", "1");
    // Only a script can make a list larger than the limit.
    let script = "for n = 1, 8 do redis.call('RPUSH', 'list', ('x'):rep(2 ^ 20)) end \
        return redis.call('RPUSH', 'list', 'last')";
    let push = ["EVAL", script, "0"];
    assert_eq!(client.text(&push), "9");
    cluster.wait_until_all_have_everything();
    until("the follower drops it", || {
        let bytes: usize = client.info("memory", "used_memory_dataset").parse().ok()?;
        (bytes < 4 << 20).then_some(())
    });
    assert_eq!(client.text(&["RPOP", "list"]), "last");
    assert_eq!(client.text(&["RAFT.TRANSFER_LEADER"]), "OK");
    until("it is full", || {
        client
            .text(&["SET", "other", "1"])
            .starts_with("OOM")
            .then_some(())
    });
}
