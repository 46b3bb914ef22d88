//! RDB files between TinyKV and redis-server, as processes.

use std::io::{BufRead, BufReader, Read};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use bytes::BytesMut;
use resp::encode_command;

use tests::process::{Client, Server, until};

use crate::redis_server::RedisServer;

/// Keys of every type, small and large, in two databases, some of which expire.
fn fill(client: &mut Client) {
    for db in ["0", "5"] {
        run(client, &["SELECT", db]);
        run(client, &["SET", "string", "value", "PXAT", "4102444800123"]);
        run(client, &["SET", "number", "-12345"]);
        run(client, &["SET", "long", &"abcdefgh".repeat(300_000)]);
        run(client, &["RPUSH", "list", "a", "1", "-70000", "b"]);
        run(client, &["SADD", "numbers", "1", "2", "70000"]);
        run(client, &["SADD", "set", "a", "b"]);
        run(client, &["ZADD", "zset", "1.5", "a", "-inf", "b", "3", "c"]);
        run(client, &["HSET", "hash", "f", "v", "g", "1"]);
        run(client, &["PEXPIREAT", "hash", "4102444800999"]);
        run(client, &["PFADD", "sparse", "a", "b", "c"]);
        run(client, &["GEOADD", "places", "13.36", "38.11", "Palermo"]);
        run(client, &["SETBIT", "bits", "7001", "1"]);
        fill_stream(client);
    }
    let visitors: Vec<String> = (0..5_000).map(|n| format!("visitor {n}")).collect();
    let visitors: Vec<&str> = visitors.iter().map(String::as_str).collect();
    run(client, &[&["PFADD", "dense"], &visitors[..]].concat());
    let members: Vec<String> = (0..30_000)
        .map(|n| format!("member number {n} of a large one, which takes some room"))
        .collect();
    for chunk in members.chunks(1000) {
        let mut elements: Vec<&str> = chunk.iter().map(String::as_str).collect();
        run(client, &[&["RPUSH", "large list"], &elements[..]].concat());
        run(client, &[&["SADD", "large set"], &elements[..]].concat());
        run(client, &[&["HSET", "large hash"], &elements[..]].concat());
        for nth in (0..elements.len()).rev() {
            elements.insert(nth, if nth % 2 == 0 { "0.25" } else { "17" });
        }
        run(client, &[&["ZADD", "large zset"], &elements[..]].concat());
    }
    run(client, &["PEXPIREAT", "large set", "4102444800555"]);
}

/// Entries in several nodes, some of them deleted, and two groups, of which one has entries that were not acknowledged.
fn fill_stream(client: &mut Client) {
    for n in 1..=250 {
        let (id, n) = (format!("{n}-1"), n.to_string());
        run(
            client,
            &["XADD", "stream", &id, "number", &n, "more", "text"],
        );
    }
    run(client, &["XDEL", "stream", "3-1", "250-1"]);
    run(client, &["XGROUP", "CREATE", "stream", "readers", "0"]);
    run(client, &["XGROUP", "CREATE", "stream", "idle", "$"]);
    for (consumer, count) in [("alice", "3"), ("bob", "2")] {
        let words = [
            "GROUP", "readers", consumer, "COUNT", count, "STREAMS", "stream", ">",
        ];
        run(client, &[&["XREADGROUP"], &words[..]].concat());
    }
    run(client, &["XACK", "stream", "readers", "1-1"]);
}

fn run(client: &mut Client, args: &[&str]) -> String {
    let reply = client
        .call(args)
        .unwrap_or_else(|error| panic!("{:?}: {error}", &args[..args.len().min(3)]));
    let reply = format!("{reply:?}");
    assert!(!reply.starts_with("Error"), "{args:?}: {reply}");
    reply
}

/// Everything that there is, in an order that does not depend on the server.
fn everything(client: &mut Client) -> Vec<String> {
    let mut all = Vec::new();
    for db in ["0", "5"] {
        run(client, &["SELECT", db]);
        all.push(run(client, &["DBSIZE"]));
        for key in ["string", "hash", "large set", "list"] {
            all.push(run(client, &["PEXPIRETIME", key]));
        }
        // As they are, estimates that PFCOUNT would keep in them included.
        for key in ["string", "number", "long", "sparse", "dense", "bits"] {
            all.push(run(client, &["GET", key]));
        }
        all.push(run(client, &["GEOHASH", "places", "Palermo"]));
        all.push(run(client, &["XRANGE", "stream", "-", "+"]));
        all.push(run(client, &["XINFO", "GROUPS", "stream"]));
        all.push(run(client, &["XPENDING", "stream", "readers"]));
        let stream = client.call(&["XINFO", "STREAM", "stream"]);
        let stream = stream.expect("a reply");
        // The fields before these count nodes, which are the server's own business. Redis 7.0 has none behind them.
        all.push(format!("{:?}", &stream.as_slice().expect("fields")[6..20]));
        for key in ["list", "large list"] {
            all.push(run(client, &["LRANGE", key, "0", "-1"]));
        }
        for key in ["numbers", "set", "large set"] {
            all.push(run(client, &["SORT", key, "ALPHA"]));
        }
        for key in ["zset", "large zset"] {
            all.push(run(client, &["ZRANGE", key, "0", "-1", "WITHSCORES"]));
        }
        for key in ["hash", "large hash"] {
            all.push(run(client, &["HLEN", key]));
            all.push(run(
                client,
                &[
                    "HMGET",
                    key,
                    "f",
                    "g",
                    "member number 2 of a large one, which takes some room",
                ],
            ));
        }
    }
    all
}

/// What redis-check-rdb says of a file.
fn check(file: &Path) {
    let output = Command::new("redis-check-rdb").arg(file).output();
    let output = output.expect("the PATH has redis-check-rdb");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("RDB looks OK"),
        "{text}"
    );
    assert!(text.contains("29 keys read"), "{text}");
}

#[test]
#[ignore = "needs redis-server 7.0"]
fn files_are_exchanged_with_redis() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours_dir, redis_dir) = (dir.path().join("ours"), dir.path().join("redis"));
    std::fs::create_dir(&redis_dir).expect("a directory");
    let ours = Server::start(&ours_dir, &[]);
    let mut client = ours.client();
    fill(&mut client);
    run(&mut client, &["SET", "gone", "soon", "PX", "1"]);
    until("it has expired", || {
        run(&mut client, &["EXISTS", "gone"])
            .contains('0')
            .then_some(())
    });
    run(&mut client, &["SAVE"]);
    let file = ours_dir.join("dump.rdb");
    check(&file);
    let expected = everything(&mut client);
    std::fs::copy(&file, redis_dir.join("dump.rdb")).expect("copied");
    let redis = RedisServer::start(&["--dir", redis_dir.to_str().expect("UTF-8")]);
    let mut theirs = Client::connect(redis.port).expect("it accepts connections");
    assert!(
        everything(&mut theirs) == expected,
        "redis-server loads something else"
    );
    run(&mut theirs, &["SAVE"]);
    let back = redis_dir.join("dump.rdb");
    let import = back.to_str().expect("UTF-8");
    let again = Server::start(&dir.path().join("again"), &["--import", import]);
    assert!(
        everything(&mut again.client()) == expected,
        "what was imported is something else"
    );
}

/// Fields of a hash that expire go out as Redis 7.4 has them, which redis-server 7.0 does not read.
#[test]
fn fields_that_expire_travel() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = Server::start(&dir.path().join("ours"), &[]);
    let mut client = ours.client();
    run(&mut client, &["HSET", "small", "f", "1", "g", "2"]);
    let words = ["HPEXPIREAT", "small", "4102444800123", "FIELDS", "1", "f"];
    run(&mut client, &words);
    for n in 0..600 {
        run(&mut client, &["HSET", "large", &format!("field {n}"), "v"]);
    }
    let words = [
        "HPEXPIREAT",
        "large",
        "4102444800456",
        "FIELDS",
        "2",
        "field 1",
        "field 2",
    ];
    run(&mut client, &words);
    run(&mut client, &["SAVE"]);
    let everything = |client: &mut Client| {
        [
            run(client, &["HGETALL", "small"]),
            run(client, &["HLEN", "large"]),
            run(client, &["HPEXPIRETIME", "small", "FIELDS", "2", "f", "g"]),
            run(
                client,
                &[
                    "HPEXPIRETIME",
                    "large",
                    "FIELDS",
                    "3",
                    "field 1",
                    "field 2",
                    "field 3",
                ],
            ),
        ]
    };
    let expected = everything(&mut client);
    assert!(expected[3].contains("4102444800456"), "{}", expected[3]);
    let file = dir.path().join("ours/dump.rdb");
    let import = ["--import", file.to_str().expect("UTF-8")];
    let again = Server::start(&dir.path().join("again"), &import);
    assert_eq!(everything(&mut again.client()), expected);
}

#[test]
fn an_import_refuses_what_it_would_lose() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let mut server = Server::start(&data, &[]);
    let mut client = server.client();
    run(&mut client, &["SET", "a", "1"]);
    run(&mut client, &["SET", "b", "1"]);
    run(&mut client, &["SAVE"]);
    run(&mut client, &["SET", "b", "2"]);
    run(&mut client, &["SET", "c", "3"]);
    server.kill();
    let file = data.join("dump.rdb");
    let file = file.to_str().expect("UTF-8");
    let text = Server::refused(&data, &["--import", file]);
    assert!(text.contains("there are keys already"), "{text}");
    let server = Server::start(&data, &["--import", file, "--import-replace", "yes"]);
    let mut client = server.client();
    let values = run(&mut client, &["MGET", "a", "b", "c"]);
    for value in ["1", "3"] {
        assert!(values.contains(&format!("\"{value}\"")), "{values}");
    }
    assert!(!values.contains("\"2\""), "{values}");
    drop(server);
    let other = dir.path().join("other");
    std::fs::write(dir.path().join("broken"), b"REDIS0011\xfa\x01a").expect("written");
    let broken = dir.path().join("broken");
    let text = Server::refused(&other, &["--import", broken.to_str().expect("UTF-8")]);
    assert!(text.contains("the file ends within a value"), "{text}");
}

/// A stream of more than an entry's size, whose groups know what no command tells: entries that are pending and deleted.
fn fill_long_stream(client: &mut Client) {
    let value = "abcdefgh".repeat(100);
    for ms in 1..=3000 {
        let id = format!("{ms}-{}", ms % 3);
        run(client, &["XADD", "long stream", &id, "name", &value]);
    }
    run(client, &["XGROUP", "CREATE", "long stream", "group", "0"]);
    run(client, &["XGROUP", "CREATE", "long stream", "idle", "17-1"]);
    for consumer in ["one", "two"] {
        let read = ["XREADGROUP", "GROUP", "group", consumer, "COUNT", "4"];
        run(
            client,
            &[&read[..], &["STREAMS", "long stream", ">"]].concat(),
        );
    }
    run(client, &["XACK", "long stream", "group", "2-2"]);
    run(client, &["XDEL", "long stream", "3-0", "2999-2", "3000-0"]);
}

/// What a stream is, but for how its nodes are cut.
fn stream(client: &mut Client) -> Vec<String> {
    let full = run(
        client,
        &["XINFO", "STREAM", "long stream", "FULL", "COUNT", "9"],
    );
    let from = full.find("last-generated-id").expect("the last id");
    vec![
        run(client, &["XLEN", "long stream"]),
        full[from..].to_owned(),
        run(client, &["XRANGE", "long stream", "-", "+"]),
        run(client, &["XPENDING", "long stream", "group"]),
        run(client, &["XINFO", "GROUPS", "long stream"]),
        run(client, &["PEXPIRETIME", "long stream"]),
    ]
}

#[test]
fn a_running_server_imports_files_from_its_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    let server = Server::start(&from, &[]);
    let mut client = server.client();
    fill(&mut client);
    run(&mut client, &["SELECT", "0"]);
    fill_long_stream(&mut client);
    run(&mut client, &["PEXPIREAT", "long stream", "4102444800777"]);
    run(&mut client, &["SAVE"]);
    let expected = (stream(&mut client), everything(&mut client));
    drop(server);
    let server = Server::start(&to, &[]);
    let mut client = server.client();
    let refused = |client: &mut Client, args: &[&str], why: &str| {
        let reply = format!("{:?}", client.call(args));
        assert!(reply.contains(why), "{args:?}: {reply}");
    };
    let outside = from.join("dump.rdb");
    let outside = outside.to_str().expect("UTF-8");
    for name in [outside, "../from/dump.rdb", "./dump.rdb", ""] {
        refused(&mut client, &["RAFT.IMPORT", name], "without a path");
    }
    refused(
        &mut client,
        &["RAFT.IMPORT", "dump.rdb"],
        "there is no file dump.rdb",
    );
    std::fs::copy(outside, to.join("dump.rdb")).expect("copied");
    refused(
        &mut client,
        &["RAFT.IMPORT", "dump.rdb", "NOW"],
        "ERR syntax error",
    );
    run(&mut client, &["RAFT.IMPORT", "dump.rdb"]);
    let info = run(&mut client, &["INFO", "persistence"]);
    assert!(
        info.contains("import_in_progress:0") && info.contains("import_last_status:ok"),
        "{info}"
    );
    run(&mut client, &["SELECT", "0"]);
    let imported = (stream(&mut client), everything(&mut client));
    assert!(imported == expected, "what was imported is something else");
    refused(
        &mut client,
        &["RAFT.IMPORT", "dump.rdb"],
        "there are keys already",
    );
    run(&mut client, &["SELECT", "0"]);
    run(&mut client, &["SET", "string", "of ours"]);
    run(&mut client, &["SET", "stays", "here"]);
    run(&mut client, &["RAFT.IMPORT", "dump.rdb", "REPLACE"]);
    assert!(run(&mut client, &["GET", "stays"]).contains("here"));
    run(&mut client, &["DEL", "stays"]);
    let again = (stream(&mut client), everything(&mut client));
    assert!(again == expected, "what replaces is something else");
    std::fs::write(to.join("broken"), b"REDIS0011\xfa\x01a").expect("written");
    let args = ["RAFT.IMPORT", "broken", "REPLACE"];
    refused(&mut client, &args, "the file ends within a value");
    let info = run(&mut client, &["INFO", "persistence"]);
    assert!(info.contains("import_last_status:err"), "{info}");
}

#[test]
fn a_large_value_does_not_replace_a_key_that_appears_during_the_import() {
    let (server, dir) = Server::start_temporary(&[]);
    let mut client = server.client();
    // In place of a client, the file itself creates the key first: as a set, and then as a string of 2 MB.
    let (set, string) = (b"\x02\x01k\x01\x01a", b"\x00\x01k\x80\x00\x20\x00\x00");
    let value = vec![b'x'; 2 << 20];
    let file = [&b"REDIS0011"[..], set, string, &value, b"\xff", &[0; 8]];
    std::fs::write(dir.path().join("twice"), file.concat()).expect("written");
    let reply = format!("{:?}", client.call(&["RAFT.IMPORT", "twice"]));
    assert!(reply.contains("BUSYKEY"), "{reply}");
    assert!(run(&mut client, &["TYPE", "k"]).contains("set"));
}

#[test]
fn bgsave_runs_in_the_background_and_reports_when_it_is_done() {
    let (server, dir) = Server::start_temporary(&["--dbfilename", "backup.rdb"]);
    let mut client = server.client();
    run(&mut client, &["SET", "k", "v"]);
    let reply = run(&mut client, &["BGSAVE", "SCHEDULE"]);
    assert!(reply.contains("Background saving started"), "{reply}");
    until("the save has ended", || {
        let info = run(&mut client, &["INFO", "persistence"]);
        info.contains("rdb_bgsave_in_progress:0").then_some(())
    });
    let info = run(&mut client, &["INFO", "persistence"]);
    assert!(
        info.contains("rdb_saves:1") && info.contains("rdb_last_bgsave_status:ok"),
        "{info}"
    );
    let file = std::fs::read(dir.path().join("backup.rdb")).expect("the file");
    assert!(file.starts_with(b"REDIS0010"));
    let reply = format!("{:?}", client.call(&["BGSAVE", "NOW"]));
    assert!(reply.contains("ERR syntax error"), "{reply}");
}

/// Sends SYNC, and returns the file and the connection behind it.
fn sync(server: &Server, version: Option<&str>) -> (Vec<u8>, BufReader<TcpStream>) {
    let mut client = server.client();
    if let Some(version) = version {
        assert_eq!(client.text(&["REPLCONF", "version", version]), "OK");
    }
    client.send(b"SYNC\r\n").expect("sent");
    let mut input = BufReader::new(client.stream().try_clone().expect("a socket"));
    let mut line = String::new();
    while line.trim().is_empty() {
        assert!(input.read_line(&mut line).expect("a line") > 0);
    }
    let mut file = vec![0; line.trim()[1..].parse().expect("a length")];
    input.read_exact(&mut file).expect("the file");
    (file, input)
}

/// A hash with a field that expires in 2100 and one that stays, as Valkey 9 has it behind its type and key.
const VALKEY_FIELDS: &[u8] =
    b"\x02\x01f\x01v\x00\xd8\xc3\x2c\xbb\x03\x00\x00\x01g\x01w\xff\xff\xff\xff\xff\xff\xff\xff";

fn add_expiring_hash(client: &mut Client) {
    client.text(&[
        "HSETEX",
        "h",
        "PXAT",
        "4102444800000",
        "FIELDS",
        "1",
        "f",
        "v",
    ]);
    client.text(&["HSET", "h", "g", "w"]);
}

fn assert_is_for_valkey(file: &[u8]) {
    let key = [b"\x16\x01h", VALKEY_FIELDS, b"\xff"].concat();
    let (content, checksum) = file.split_at(file.len() - 8);
    assert!(
        content.starts_with(b"VALKEY080") && content.ends_with(&key),
        "{}",
        file.escape_ascii()
    );
    assert_eq!(checksum, keyspace::rdb::checksum(content).to_le_bytes());
}

#[test]
fn each_replica_gets_fields_that_expire_in_its_own_format() {
    let (server, _dir) = Server::start_temporary(&[]);
    assert!(sync(&server, Some("9.1.0")).0.starts_with(b"REDIS0010"));
    add_expiring_hash(&mut server.client());
    assert!(sync(&server, None).0.starts_with(b"REDIS0012"));
    for version in ["9.0.0", "10.1.2"] {
        assert_is_for_valkey(&sync(&server, Some(version)).0);
    }
}

#[test]
fn the_stream_has_no_payload_that_only_redis_or_only_valkey_reads() {
    let dir = tempfile::tempdir().expect("a directory");
    // Without pings, a read times out if something is missing.
    let server = Server::start(dir.path(), &["--repl-ping-replica-period", "3600"]);
    let (_, mut stream) = sync(&server, None);
    let of_valkey = |value: &[u8]| {
        let payload = [value, &80_u16.to_le_bytes()].concat();
        [
            &payload[..],
            &keyspace::rdb::checksum(&payload).to_le_bytes(),
        ]
        .concat()
    };
    let code: &[u8] = b"#!lua name=l\nserver.register_function('f', function() end)";
    let library = keyspace::rdb::dump_functions([code].into_iter());
    let (mut sent, mut expected) = (BytesMut::new(), BytesMut::new());
    let hash = of_valkey(&[b"\x16", VALKEY_FIELDS].concat());
    encode_command(
        &[&b"RESTORE"[..], b"h", b"4102444801000", &hash, b"ABSTTL"],
        &mut sent,
    );
    for command in [
        "MULTI",
        "SELECT 0",
        "DEL h",
        "HSET h f v",
        "HPEXPIREAT h 4102444800000 FIELDS 1 f",
        "HSET h g w",
        "PEXPIREAT h 4102444801000",
        "EXEC",
    ] {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut expected);
    }
    let newer = of_valkey(&library[..library.len() - 10]);
    encode_command(&[&b"FUNCTION"[..], b"RESTORE", &newer], &mut sent);
    let mut client = server.client();
    client.send(&sent).expect("sent");
    let mut received = Vec::new();
    for part in [&expected[..], &library] {
        assert_eq!(client.reply().expect("a reply").as_str(), Some("OK"));
        while !received.windows(part.len()).any(|bytes| bytes == part) {
            let read = stream.read_until(b'\n', &mut received);
            assert!(
                read.is_ok_and(|bytes| bytes > 0),
                "{}",
                received.escape_ascii()
            );
        }
    }
}

/// Redis 8.8 makes neither change by itself.
#[test]
fn a_replica_is_sent_the_changes_that_xsetid_and_delref_make_to_groups() {
    let (server, _dir) = Server::start_temporary(&["--repl-ping-replica-period", "3600"]);
    let (_, mut stream) = sync(&server, None);
    let mut client = server.client();
    for command in [
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "XDEL s 1",
        "XTRIM s MINID 2 DELREF",
        "XSETID s 2 ENTRIESADDED 1",
    ] {
        let reply = client.call(&command.split(' ').collect::<Vec<_>>());
        assert!(!reply.expect("a reply").is_error(), "{command}");
    }
    let mut received = Vec::new();
    for effect in ["XACK s g 1-0", "XGROUP SETID s g 2-0 ENTRIESREAD 1"] {
        let mut expected = BytesMut::new();
        encode_command(&effect.split(' ').collect::<Vec<_>>(), &mut expected);
        while !received.ends_with(&expected) {
            let read = stream.read_until(b'\n', &mut received);
            assert!(read.is_ok_and(|bytes| bytes > 0), "{effect} is missing");
        }
    }
}

#[test]
fn a_file_for_valkey_is_saved_and_replaced() {
    let (server, dir) = Server::start_temporary(&[]);
    let (client, dump) = (&mut server.client(), dir.path().join("dump.rdb"));
    add_expiring_hash(client);
    assert_eq!(
        client.text(&["BGSAVE", "VALKEY"]),
        "Background saving started"
    );
    client.wait_for_info("persistence", "rdb_bgsave_in_progress", "0");
    assert_is_for_valkey(&std::fs::read(&dump).expect("a file"));
    assert_eq!(client.text(&["SAVE"]), "OK");
    assert!(
        std::fs::read(&dump)
            .expect("a file")
            .starts_with(b"REDIS0012")
    );
}
