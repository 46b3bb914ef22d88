//! One value that does not fit into a cache displaces no other key.

use bytes::BytesMut;
use resp::{Frame, encode_command};
use tests::process::{Client, Cluster, Server, until};

const MB: usize = 1 << 20;
const OTHERS: usize = 300;

const IN_MEMORY: &str =
    "--maxmemory 16mb --maxmemory-policy allkeys-lru --command-max-memory 256mb";
const ON_DISK: &str = "--maxdisk 16mb --maxmemory-policy allkeys-lru --checkpoint-interval-ms 100 --command-max-memory 256mb";

fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

/// Waits until the cluster is a cache, and writes the keys that have to stay.
fn write_others(client: &mut Client) {
    client.wait_for_info("raft", "raft_is_cache", "1");
    for nth in 0..OTHERS {
        let reply = client.text(&["SETEX", &format!("other:{nth}"), "9999", "value"]);
        assert_eq!(reply, "OK");
    }
}

fn assert_others_stay(client: &mut Client) {
    assert_eq!(client.lines(&["KEYS", "other:*"]).len(), OTHERS);
}

#[track_caller]
fn assert_too_large(reply: &str) {
    assert!(
        reply.starts_with("OOM") && reply.contains("7/8 of the cache"),
        "{reply:.200}"
    );
}

fn call_with_bytes(client: &mut Client, args: &[&[u8]]) -> Frame {
    let mut bytes = BytesMut::new();
    encode_command(args, &mut bytes);
    client.send(&bytes).expect("sent");
    client.reply().expect("a reply")
}

/// A short payload of a string of 20 MB.
fn compressed_payload() -> Vec<u8> {
    let (server, _dir) = Server::start_temporary(&[]);
    let client = &mut server.client();
    client.text(&["SET", "k", &"x".repeat(20 * MB)]);
    let payload = client.call(&["DUMP", "k"]).expect("a reply");
    payload.as_bytes().expect("a payload").to_vec()
}

fn check_refusals(client: &mut Client) {
    let (huge, part) = ("x".repeat(20 * MB), "x".repeat(MB));
    for command in [
        "SET k",
        "APPEND k",
        "SETRANGE k 5",
        "HSET k f",
        "XADD k * f",
    ] {
        assert_too_large(&client.text(&[&words(command)[..], &[&huge]].concat()));
    }
    let restored = call_with_bytes(client, &[b"RESTORE", b"k", b"0", &compressed_payload()]);
    assert_too_large(restored.as_str().unwrap_or_default());
    assert_eq!(client.text(&["EXISTS", "k"]), "0");
    for command in ["APPEND k", "SETRANGE k #", "RPUSH k", "HSET k #"] {
        let mut replies = (0..20).map(|nth| {
            let command = command.replace('#', &(nth * MB).to_string());
            client.text(&[&words(&command)[..], &[&part]].concat())
        });
        let refusal = replies
            .by_ref()
            .enumerate()
            .find(|(_, it)| it.starts_with("OOM"));
        let (written, refusal) = refusal.unwrap_or_else(|| panic!("{command} has no limit"));
        assert_too_large(&refusal);
        assert!(written >= 12, "{command}: {written}");
        assert_eq!(client.text(&["DEL", "k"]), "1");
        until("the room is free", || {
            let has_maxdisk = client.text(&["INFO", "memory"]).contains("used_disk:");
            let bytes = has_maxdisk.then(|| client.info("memory", "used_disk").parse());
            (bytes.map_or(0, |it| it.expect("a number")) < MB).then_some(())
        });
    }
    assert_others_stay(client);
}

/// Nobody knows in advance what a script stores.
fn check_eviction(client: &mut Client) {
    let script = "for n = 1, 20 do redis.call('RPUSH', KEYS[1], ('x'):rep(2 ^ 20)) end return 1";
    assert_eq!(client.text(&["EVAL", script, "1", "k"]), "1");
    // The key is evicted.
    client.wait_for_text(&["EXISTS", "k"], "0");
    assert_others_stay(client);
}

fn check_node(options: &str) {
    let (server, _dir) = Server::start_temporary(&words(options));
    let client = &mut server.client();
    write_others(client);
    check_refusals(client);
    check_eviction(client);
}

#[test]
fn in_memory() {
    check_node(IN_MEMORY);
}

#[test]
fn on_disk() {
    check_node(ON_DISK);
}

#[test]
fn with_memory_only() {
    check_node(&format!("{IN_MEMORY} --memory-only yes"));
}

#[test]
fn in_a_sharded_cache() {
    let options = format!("{IN_MEMORY} --regions-per-node 3");
    let (server, _dir) = Server::start_temporary(&words(&options));
    let client = &mut server.client();
    write_others(client);
    assert_eq!(client.text(&["RAFT.SHARD", "ON"]), "OK");
    client.wait_for_info("raft", "raft_sharding", "balanced");
    check_refusals(client);
    check_eviction(client);
    assert_eq!(client.text(&["RPUSH", "a", &"x".repeat(13 * MB)]), "1");
    for command in [
        &["MULTI"][..],
        &["INCR", "b"],
        &["RPUSH", "a", &"x".repeat(2 * MB)],
    ] {
        client.text(command);
    }
    assert_too_large(&client.text(&["EXEC"]));
    assert_eq!(client.text(&["EXISTS", "b"]), "0");
    assert_others_stay(client);
}

#[test]
fn through_a_follower_only_the_large_write_of_a_pipeline_fails() {
    let cluster = Cluster::start(&words(IN_MEMORY));
    let client = &mut cluster.nodes[(cluster.leader(None) + 1) % 3].client();
    write_others(client);
    assert_eq!(
        client.text(&["SETRANGE", "k", "0", &"x".repeat(13 * MB)]),
        (13 * MB).to_string()
    );
    let mut bytes = BytesMut::new();
    for command in [
        &["INCR", "n"][..],
        &["APPEND", "k", &"x".repeat(2 * MB)],
        &["INCR", "n"],
    ] {
        encode_command(command, &mut bytes);
    }
    client.send(&bytes).expect("sent");
    let [first, refused, last] = [(); 3].map(|()| client.reply().expect("a reply"));
    assert_eq!([first.as_integer(), last.as_integer()], [Some(1), Some(2)]);
    assert_too_large(refused.as_str().unwrap_or_default());
    assert_others_stay(client);
}

#[test]
fn a_string_that_is_sent_in_parts_is_refused_before_the_first_one() {
    let options = words("--maxmemory 16mb --maxmemory-policy allkeys-lru");
    let (server, _dir) = Server::start_temporary(&options);
    let client = &mut server.client();
    write_others(client);
    assert_too_large(&client.text(&["SET", "k", &"x".repeat(20 * MB)]));
    assert_eq!(client.text(&["SET", "k", &"x".repeat(9 * MB)]), "OK");
    assert_eq!(client.text(&["STRLEN", "k"]), (9 * MB).to_string());
    assert_others_stay(client);
}

#[test]
fn a_large_value_can_be_overwritten() {
    let (server, _dir) = Server::start_temporary(&words(IN_MEMORY));
    let (client, value) = (&mut server.client(), "x".repeat(7 * MB + MB / 2));
    write_others(client);
    for command in ["SET k", "SETRANGE k 0", "HSET k f"] {
        for _ in 0..2 {
            let reply = client.text(&[&words(command)[..], &[&value]].concat());
            assert!(!reply.starts_with("OOM"), "{command}: {reply}");
        }
        assert_eq!(client.text(&["DEL", "k"]), "1");
    }
}

#[test]
fn a_value_that_may_not_be_evicted_stops_writes_and_displaces_nothing() {
    let options = IN_MEMORY.replace("allkeys", "volatile");
    let (server, _dir) = Server::start_temporary(&words(&options));
    let client = &mut server.client();
    write_others(client);
    let script = "return redis.call('RPUSH', KEYS[1], ('x'):rep(20 * 2 ^ 20))";
    assert_eq!(client.text(&["EVAL", script, "1", "k"]), "1");
    assert!(client.text(&["SET", "next", "1"]).starts_with("OOM"));
    assert_eq!(client.text(&["DEL", "k"]), "1");
    assert_eq!(client.text(&["SET", "next", "1"]), "OK");
    assert_others_stay(client);
}
