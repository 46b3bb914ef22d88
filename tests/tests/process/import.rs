//! A user's existing data is not lost: a file that is in the way is kept, and a partial import never counts as complete.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::BytesMut;
use resp::encode_command;

use tests::process::{Client, Cluster, Server, free_port, until};

/// The place of the first key's type in [`rdb`]'s files.
const FIRST_TYPE: usize = 29;

/// A file of redis-server 7.0 with `keys` strings of 100 KB.
fn rdb(keys: usize) -> Vec<u8> {
    let mut file = b"REDIS0010\xfa\x09redis-ver\x067.0.15\xfe\x00".to_vec();
    assert_eq!(file.len(), FIRST_TYPE);
    for nth in 0..keys {
        // A string, its name, and a length of four bytes.
        file.extend_from_slice(&[0, 4]);
        file.extend_from_slice(format!("k{nth:03}").as_bytes());
        file.push(0x80);
        file.extend_from_slice(&100_000u32.to_be_bytes());
        file.resize(file.len() + 100_000, b'v');
    }
    // The end, and no checksum.
    file.extend_from_slice(&[255, 0, 0, 0, 0, 0, 0, 0, 0]);
    file
}

fn written(path: PathBuf, bytes: &[u8]) -> PathBuf {
    fs::write(&path, bytes).expect("written");
    path
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[test]
fn a_file_of_somebody_else_is_never_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let brought = rdb(1);
    let dump = written(dir.path().join("dump.rdb"), &brought);
    let log = dir.path().join("log");
    let server = Server::start(dir.path(), &["--logfile", text(&log)]);
    let reported = fs::read_to_string(&log).expect("a log");
    assert!(
        reported.contains("--import") && reported.contains("dump.rdb"),
        "{reported}"
    );
    let mut client = server.client();
    client.text(&["SET", "a", "1"]);
    let refused = |client: &mut Client| {
        for command in ["SAVE", "BGSAVE"] {
            let reply = client.text(&[command]);
            assert!(reply.contains("was not written by this server"), "{reply}");
        }
        let status = client.info("persistence", "rdb_last_bgsave_status");
        assert_eq!(status, "err");
        assert_eq!(fs::read(&dump).expect("it is there"), brought);
    };
    refused(&mut client);
    fs::remove_file(&dump).expect("moved away");
    for _ in 0..2 {
        assert_eq!(client.text(&["SAVE"]), "OK");
    }
    // One that appears while the server runs.
    written(dump.clone(), &brought);
    refused(&mut client);
}

#[test]
fn a_partial_import_is_not_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let (whole, mut broken) = (rdb(30), rdb(30));
    // The type of key k020: nobody knows it.
    let at = FIRST_TYPE + 20 * (11 + 100_000);
    broken[at] = 99;
    let file = written(dir.path().join("brought.rdb"), &broken);
    let import = ["--import", text(&file)];
    let why = Server::refused(&data, &import);
    assert!(why.contains("an unknown type"), "{why}");
    let why = Server::refused(&data, &[]);
    assert!(
        why.contains("only a part of") && why.contains("--import"),
        "{why}"
    );
    let other = written(dir.path().join("other.rdb"), &rdb(2));
    Server::refused(&data, &["--import", text(&other)]);
    written(file.clone(), &whole);
    let mut server = Server::start(&data, &import);
    assert_eq!(server.client().text(&["DBSIZE"]), "30");
    server.kill();
    let server = Server::start(&data, &[]);
    assert_eq!(server.client().text(&["DBSIZE"]), "30");
}

#[test]
fn a_killed_import_is_not_served() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    let pipe = dir.path().join("pipe");
    let made = Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("mkfifo runs").success());
    let options = ["--import", text(&pipe)];
    let mut server = Server::start_under(free_port(), &data, &options, &[]);
    let mut writer = File::options().write(true).open(&pipe).expect("opened");
    let bytes = rdb(30);
    writer.write_all(&bytes[..bytes.len() / 2]).expect("read");
    until("the import is under way", || {
        data.join("import-unfinished").exists().then_some(())
    });
    server.kill();
    drop(writer);
    let why = Server::refused(&data, &[]);
    assert!(why.contains("only a part of"), "{why}");
}

/// Clients get the import's progress instead of waiting in silence. The option may stay on the command line.
/// By a node that follows: what it reads goes through the leader to all.
#[test]
fn an_import_reaches_all_nodes_of_a_cluster() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = written(dir.path().join("dump.rdb"), &rdb(30));
    let mut cluster = Cluster::start(&[]);
    let importing = (cluster.leader(None) + 1) % 3;
    cluster.nodes[importing].restart_with(&["--import", text(&file)]);
    cluster.wait_until_all_have_everything();
    for node in &cluster.nodes {
        let mut client = node.client();
        // From its own memory.
        client.text(&["CLIENT", "STALENESS", "100000"]);
        assert_eq!(client.text(&["DBSIZE"]), "30");
        assert_eq!(client.text(&["STRLEN", "k029"]), "100000");
    }
}

#[test]
fn clients_are_told_of_an_import_and_it_is_done_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, pipe) = (dir.path().join("data"), dir.path().join("pipe"));
    let made = Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("mkfifo runs").success());
    let server = Server::start_under(free_port(), &data, &["--import", text(&pipe)], &[]);
    let mut writer = File::options().write(true).open(&pipe).expect("opened");
    let bytes = rdb(30);
    writer.write_all(&bytes[..bytes.len() / 2]).expect("read");
    let mut client = until("it takes connections", || {
        Client::connect(server.port()).ok()
    });
    let reported = client.text(&["GET", "k000"]);
    assert!(
        reported.starts_with("LOADING") && reported.contains("is being imported"),
        "{reported}"
    );
    assert_eq!(client.text(&["CLIENT", "SETNAME", "patient"]), "OK");
    writer.write_all(&bytes[bytes.len() / 2..]).expect("read");
    drop(writer);
    client.wait_for_text(&["DBSIZE"], "30");
    drop(server);

    let file = written(dir.path().join("dump.rdb"), &rdb(3));
    let data = dir.path().join("other");
    let options = ["--import", text(&file)];
    let mut server = Server::start(&data, &options);
    assert_eq!(server.client().text(&["DEL", "k000"]), "1");
    server.kill_and_restart();
    assert_eq!(server.client().text(&["DBSIZE"]), "2");
    drop(server);
    let other = written(dir.path().join("other.rdb"), &rdb(4));
    let refused = Server::refused(&data, &["--import", text(&other)]);
    assert!(refused.contains("there are keys already"), "{refused}");
}

#[test]
fn an_append_only_file_is_executed_while_nothing_expires() {
    let mut log = BytesMut::from(&b"REDIS0010\xfa\x08aof-base\x011\xff\0\0\0\0\0\0\0\0"[..]);
    for command in [
        "SELECT 3",
        "SET late v PXAT 1700000000000",
        // It was there when these came, and has lived on.
        "APPEND late w",
        "PERSIST late",
        "SET gone v PXAT 1700000000000",
        "MULTI",
        "INCR n",
        "INCR n",
        "EXEC",
        "EVAL redis.call('set',KEYS[1],1)error('late') 1 script",
        "SELECT 0",
        "RPUSH list a b",
        "MULTI",
        "DEL list",
    ] {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut log);
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = written(dir.path().join("appendonly.aof"), &log);
    for (number, content) in [&log[..], &log[..log.len() - 3]].iter().enumerate() {
        fs::write(&file, content).expect("written");
        let data = dir.path().join(number.to_string());
        // The directory in which it lies will do.
        let from = [&file, dir.path()][number];
        let mut server = Server::start(&data, &["--import", text(from)]);
        let mut client = server.client();
        assert_eq!(client.lines(&["LRANGE", "list", "0", "-1"]), ["a", "b"]);
        client.text(&["SELECT", "3"]);
        assert_eq!(client.text(&["GET", "late"]), "vw");
        assert_eq!(client.text(&["TTL", "late"]), "-1");
        assert_eq!(client.text(&["GET", "n"]), "2");
        assert_eq!(client.text(&["GET", "script"]), "1");
        assert_eq!(client.text(&["EXISTS", "gone"]), "0");
        let left = fs::read_dir(&data).expect("a directory");
        let names = left.map(|entry| entry.expect("an entry").file_name());
        assert!(
            !names
                .into_iter()
                .any(|name| name.to_string_lossy().contains("replay"))
        );
        server.kill();
    }
}

fn unix_now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.expect("after 1970").as_millis() as i64
}

/// Redis up to 6.2 writes some of these as they came, and up to 4 whole scripts.
#[test]
fn durations_in_an_append_only_file_count_from_the_import() {
    const DAY_MS: i64 = 86_400_000;
    let mut log = BytesMut::new();
    let payload = keyspace::rdb::dump_string(b"v");
    encode_command(
        &[b"RESTORE", &b"restore"[..], b"86400000", &payload],
        &mut log,
    );
    for command in [
        "MSET expire v pexpire v getex v script v later v",
        "SET ex v EX 86400",
        "SET px v PX 86400000",
        "SETEX setex 86400 v",
        "PSETEX psetex 86400000 v",
        "EXPIRE expire 86400",
        "PEXPIRE pexpire 86400000",
        "GETEX getex EX 86400",
        "EVAL redis.call('expire',KEYS[1],86400) 1 script",
        // A duration and a moment are compared on one clock.
        "PEXPIREAT later 1700000000000",
        "EXPIRE later 86400 GT",
        "HSET hash hexpire v hpexpire v hgetex v",
        "HEXPIRE hash 86400 FIELDS 1 hexpire",
        "HPEXPIRE hash 86400000 FIELDS 1 hpexpire",
        "HGETEX hash EX 86400 FIELDS 1 hgetex",
        "HSETEX hash EX 86400 FIELDS 1 hsetex v",
        "XADD stream 1-1 f v",
        "XGROUP CREATE stream group 0",
        "XCLAIM stream group reader 0 1-1 IDLE 86400000 FORCE",
        "EVAL error('broken') 0",
    ] {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut log);
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = written(dir.path().join("appendonly.aof"), &log);
    let (reported, begun_ms) = (dir.path().join("log"), unix_now_ms());
    let options = ["--import", text(&file), "--logfile", text(&reported)];
    let server = Server::start(&dir.path().join("data"), &options);
    let mut client = server.client();
    let mut ask = |command: String| {
        client
            .call(&command.split(' ').collect::<Vec<_>>())
            .expect("a reply")
    };
    // The cluster's clock is read once, in whole milliseconds.
    let is_a_day = |ms: Option<i64>| {
        let taken_ms = unix_now_ms() - begun_ms + 1000;
        ms.is_some_and(|ms| (ms - DAY_MS).abs() <= taken_ms)
    };
    for key in "restore ex px setex psetex expire pexpire getex script later".split(' ') {
        assert!(is_a_day(ask(format!("PTTL {key}")).as_integer()), "{key}");
    }
    for field in ["hexpire", "hpexpire", "hgetex", "hsetex"] {
        let left = ask(format!("HPTTL hash FIELDS 1 {field}"));
        assert!(
            is_a_day(left.as_slice().and_then(|it| it[0].as_integer())),
            "{field}"
        );
    }
    let pending = ask("XPENDING stream group - + 1".to_owned());
    let idle = pending
        .as_slice()
        .and_then(|it| it[0].as_slice()?[2].as_integer());
    assert!(is_a_day(idle), "{pending:?}");
    let reported = fs::read_to_string(reported).expect("a log");
    assert!(reported.contains("1 scripts have failed"), "{reported}");
}

#[test]
fn module_metadata_of_keys_is_skipped() {
    let file = [
        &b"REDIS0013\xfe\x00\xfc"[..],
        &4_102_444_800_000_u64.to_le_bytes(),
        // Two classes: one with a number, one with a string.
        b"\xf3\x02abcd\x02\x05\x00efgh\x05\x02xy\x00",
        b"\x00\x01a\x011\x00\x01b\x012\xff\0\0\0\0\0\0\0\0",
    ];
    let dir = tempfile::tempdir().expect("a directory");
    let file = written(dir.path().join("brought.rdb"), &file.concat());
    let server = Server::start(&dir.path().join("data"), &["--import", text(&file)]);
    let mut client = server.client();
    assert_eq!(client.lines(&["MGET", "a", "b"]), ["1", "2"]);
    assert_eq!(client.text(&["PEXPIRETIME", "a"]), "4102444800000");
    assert_eq!(client.text(&["PEXPIRETIME", "b"]), "-1");
}

#[test]
fn keys_of_an_unfinished_slot_migration_are_not_taken_as_current() {
    // Slots 15000 to 16000 are on their way. Key a has slot 15495, key b has 3300.
    let mut file = b"VALKEY080\xf3\x03job\x01\x7a\x98\x7e\x80\xfe\x00".to_vec();
    // A list that is read in several slices.
    file.extend_from_slice(b"\x01\x01a\x80");
    file.extend_from_slice(&100_000_u32.to_be_bytes());
    file.extend_from_slice(&b"\x02xy".repeat(100_000));
    file.extend_from_slice(b"\x00\x01b\x012\xff\0\0\0\0\0\0\0\0");
    let dir = tempfile::tempdir().expect("a directory");
    let file = written(dir.path().join("brought.rdb"), &file);
    let why = Server::refused(&dir.path().join("refused"), &["--import", text(&file)]);
    assert!(
        why.contains("1 with a copy from an unfinished slot migration"),
        "{why}"
    );
    let options = ["--import", text(&file), "--import-skip-unreadable", "yes"];
    let server = Server::start(&dir.path().join("data"), &options);
    assert_eq!(server.client().lines(&["KEYS", "*"]), ["b"]);
}

#[test]
fn commands_that_cannot_be_executed_are_not_skipped() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("data");
    for (command, advice) in [
        ("GRAPH.QUERY a b", "a module"),
        ("INCR list", "WRONGTYPE"),
        ("TS.MADD list 1 1", "not a TSDB key"),
        ("SELECT 16", "there are 16"),
    ] {
        let mut log = BytesMut::new();
        encode_command(&["RPUSH", "list", "a"], &mut log);
        let place = format!("at byte {}", log.len());
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut log);
        let file = written(dir.path().join("appendonly.aof"), &log);
        let why = Server::refused(&data, &["--import", text(&file)]);
        assert!(why.contains(&place) && why.contains(advice), "{why}");
    }
    let server = Server::start(&data, &[]);
    assert_eq!(server.client().text(&["DBSIZE"]), "0");
}
