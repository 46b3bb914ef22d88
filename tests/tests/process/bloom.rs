//! Bloom filters on their way between servers: in RDB files, append-only files and the stream for replicas.

use std::fs;

use bytes::BytesMut;
use resp::{Frame, encode_command};

use tests::process::{Client, Server, until};

/// The reply, which is no error. The numbers of an array stand in one line.
fn say(client: &mut Client, command: &str) -> String {
    let reply = client.call(&command.split(' ').collect::<Vec<_>>());
    let reply = reply.expect("a reply");
    assert!(!matches!(reply, Frame::Error(_)), "{command}: {reply:?}");
    let parts = reply.as_slice().unwrap_or(std::slice::from_ref(&reply));
    let text = |part: &Frame| match part.as_integer() {
        Some(number) => number.to_string(),
        None => part.as_str().unwrap_or_default().to_owned(),
    };
    parts.iter().map(text).collect::<Vec<_>>().join(" ")
}

fn digests(client: &mut Client, keys: &[&str]) -> Vec<String> {
    let digests = client.lines(&[&["DEBUG", "DIGEST-VALUE"], keys].concat());
    assert!(
        digests
            .iter()
            .all(|it| it.len() == 40 && !it.starts_with("00000000"))
    );
    digests
}

const DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Makes a small filter, one of Valkey's kind that expires, and one that is too large for a single command of an import.
fn fill(client: &mut Client) -> [&'static str; 3] {
    say(client, "BF.MADD small a b c");
    say(
        client,
        "BF.INSERT valkey CAPACITY 2 TIGHTENING 0.8 ITEMS a b c",
    );
    say(client, "EXPIRE valkey 100000");
    say(
        client,
        "BF.INSERT large CAPACITY 1 EXPANSION 1500000 TIGHTENING 0.5 ITEMS a b c",
    );
    // Letters that do not compress.
    let mut seed = 1;
    let letter = |_| char::from(b'0' + (storage::random::next(&mut seed) % 64) as u8);
    let noise: String = (0..1_500_000).map(letter).collect();
    let loaded = client.text(&["BF.LOADCHUNK", "large", "1600000", &noise]);
    assert_eq!(loaded, "OK");
    ["small", "valkey", "large"]
}

#[test]
fn filters_are_saved_and_imported() {
    let (source, dir) = Server::start_temporary(&DEBUG);
    let keys = fill(&mut source.client());
    assert_eq!(say(&mut source.client(), "SAVE"), "OK");
    let file = dir.path().join("dump.rdb");
    let options = [&DEBUG[..], &["--import", file.to_str().expect("UTF-8")]].concat();
    let other_dir = tempfile::tempdir().expect("a directory");
    let imported = Server::start(other_dir.path(), &options);
    assert_eq!(
        digests(&mut imported.client(), &keys),
        digests(&mut source.client(), &keys)
    );
}

#[test]
fn a_replica_gets_filters_and_their_changes() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let servers = dirs.each_ref().map(|dir| Server::start(dir.path(), &DEBUG));
    let [primary, replica] = &mut servers.each_ref().map(Server::client);
    let keys = fill(primary);
    say(
        replica,
        &format!("REPLICAOF 127.0.0.1 {}", servers[0].port()),
    );
    until("the copy", || (say(replica, "DBSIZE") == "3").then_some(()));
    for command in [
        "BF.ADD large d",
        "BF.MADD valkey d e f g h i j",
        "BF.RESERVE fixed 0.01 1 NONSCALING",
        // A rejected item would stop the replica's link.
        "BF.MADD fixed a b",
        "BF.INSERT fixed ITEMS b",
        "CF.RESERVE cuckoo 4 EXPANSION 0",
        "CF.INSERT cuckoo ITEMS a b c d e f",
        "CF.INSERTNX cuckoo ITEMS a g h",
        "COPY small copied",
        "COPY valkey away DB 1",
        "SET last 1",
    ] {
        say(primary, command);
    }
    until("the writes", || {
        (say(replica, "GET last") == "1").then_some(())
    });
    let keys = [&keys[..], &["fixed", "cuckoo", "copied"]].concat();
    assert_eq!(digests(replica, &keys), digests(primary, &keys));
    say(replica, "SELECT 1");
    assert_eq!(say(replica, "BF.CARD away"), "10");
}

#[test]
fn filters_of_an_append_only_file_are_imported() {
    let mut log = BytesMut::new();
    // The second is how Valkey writes BF.RESERVE down.
    for command in [
        "BF.ADD r a",
        "BF.INSERT v CAPACITY 5000 ERROR 0.01 TIGHTENING 0.5 SEED 0123456789abcdef0123456789abcdef EXPANSION 2",
        "BF.MADD v a b",
    ] {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut log);
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("appendonly.aof");
    fs::write(&file, log).expect("written");
    let options = ["--import", file.to_str().expect("UTF-8")];
    let server = Server::start(&dir.path().join("data"), &options);
    let client = &mut server.client();
    assert_eq!(say(client, "BF.MEXISTS r a b"), "1 0");
    assert_eq!(say(client, "BF.MEXISTS v b c"), "1 0");
}
