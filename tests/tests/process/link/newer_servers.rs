//! The data of Redis 8.10 arrives by replication, import and RESTORE. The features of later servers stop all three, and are named.

use std::fs;

use bytes::BytesMut;
use resp::encode_command;
use tests::process::{Client, Server};

use super::cluster::{sharded, source};
use super::primary::{Primary, rdb_string};
use super::stops::stop_of;
use super::{becomes, begin_copy, follow, node, say};

/// Template 4, with the fields `id` and `city`.
const TEMPLATE: &[u8] = b"\xf2\x04\x02\x02id\x04city";

/// The values 9 and `Rome`: in a listpack after the template's id, and as strings.
const PACKED: &[u8] = b"\x11\x11\0\0\0\x03\0\x04\x01\x09\x01\x84Rome\x05\xff";
const LISTED: &[u8] = b"\xc0\x09\x04Rome";

/// The template, and a compact hash in each of the two forms of a file.
fn records(packed: &str, listed: &str) -> Vec<u8> {
    let (packed, listed) = (rdb_string(packed), rdb_string(listed));
    [
        TEMPLATE, b"\x1e", &packed, PACKED, b"\x20", &listed, b"\x04", LISTED,
    ]
    .concat()
}

fn file(head: &str, records: &[u8]) -> Vec<u8> {
    [head.as_bytes(), records, b"\xff", &[0; 8]].concat()
}

/// Valkey's envelope, and an LZ4 frame with one block that is stored as it is.
fn in_lz4_frame(content: &[u8]) -> Vec<u8> {
    let (head, block) = (
        b"VCS\x01\x01\0\x01\x04\x22\x4d\x18\x60\x40\x82",
        content.len() as u32 | 1 << 31,
    );
    [&head[..], &block.to_le_bytes(), content, &[0; 4]].concat()
}

/// A payload without a checksum.
fn payload(value: &[u8], version: u8) -> Vec<u8> {
    [value, &[version, 0], &[0; 8]].concat()
}

fn restore(key: &str, payload: &[u8]) -> BytesMut {
    let mut command = BytesMut::new();
    encode_command(
        &[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"],
        &mut command,
    );
    command
}

/// What Redis propagates for HIMPORT SET.
fn himport_set(key: &str) -> BytesMut {
    restore(
        key,
        &payload(&[b"\x1d\x01\x02\x02id\x04city", PACKED].concat(), 15),
    )
}

fn commands(text: &str) -> BytesMut {
    let mut all = BytesMut::new();
    for command in text.split("; ") {
        encode_command(&command.split(' ').collect::<Vec<_>>(), &mut all);
    }
    all
}

fn assert_hashes(client: &mut Client, keys: &[&str]) {
    for key in keys {
        becomes(client, &format!("HGET {key} city"), "Rome");
        assert_eq!(client.lines(&["HGETALL", key]), ["id", "9", "city", "Rome"]);
    }
}

const INCREMENT: &str = "TS.INCRBY hits 1 LABELS page home TIMESTAMP 1700000000000";

/// The time that Redis has appended to [`INCREMENT`] is that of the sample, and is not a label.
fn assert_incremented(client: &mut Client) {
    becomes(client, "EXISTS hits", "1");
    let without_label = ["TS.QUERYINDEX", "page=home", "TIMESTAMP="];
    assert_eq!(client.lines(&without_label), ["hits"]);
    let sample = client.call(&["TS.GET", "hits"]).unwrap();
    let time = sample.as_slice().unwrap()[0].as_integer();
    assert_eq!(time, Some(1_700_000_000_000));
}

#[test]
fn a_primary_with_compact_hashes_is_followed() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    primary.state().header = Some("REDIS0015");
    primary.state().records = records("packed", "listed");
    follow(copy, &primary);
    primary.write("HSET replaced old 1");
    primary.write_bytes(
        &[
            himport_set("replaced"),
            commands("MULTI"),
            himport_set("new"),
            commands("EXEC"),
        ]
        .concat(),
    );
    primary.write(INCREMENT);
    assert_hashes(copy, &["packed", "listed", "replaced", "new"]);
    assert_incremented(copy);
}

#[test]
fn each_master_of_a_cluster_has_its_own_templates() {
    let (source, (_cluster, mut copy)) = (source(), sharded(&[]));
    source[0].state().records = records("{a}packed", "{a}listed");
    source[1].state().records = [
        b"\xf2\x04\x01\x04town\x20",
        &rdb_string("b")[..],
        b"\x04\x04Oslo",
    ]
    .concat();
    for node in &source {
        node.state().header = Some("REDIS0015");
    }
    follow(&mut copy, &source[0]);
    source[1].write_bytes(&himport_set("{b}new"));
    assert_hashes(&mut copy, &["{a}packed", "{a}listed", "{b}new"]);
    assert_eq!(copy.lines(&["HGETALL", "b"]), ["town", "Oslo"]);
}

#[test]
fn an_interrupted_import_of_compact_hashes_is_finished() {
    let dir = tempfile::tempdir().expect("a directory");
    let (data, path) = (dir.path().join("data"), dir.path().join("dump.rdb"));
    // The change of the database sends the first keys before the reader meets the damage.
    let content = |id| {
        let last = [
            b"\xfe\x01\x00\x01s\x01v\xfe\x00\x20\x04last",
            &[id][..],
            LISTED,
        ]
        .concat();
        file("REDIS0015", &[records("packed", "listed"), last].concat())
    };
    let import = ["--import", path.to_str().expect("UTF-8")];
    fs::write(&path, content(5)).expect("written");
    let why = Server::refused(&data, &import);
    assert!(
        why.contains("\"last\" refers to the unknown template 5"),
        "{why}"
    );
    assert!(Server::refused(&data, &[]).contains("only a part of"));
    fs::write(&path, content(4)).expect("written");
    assert_hashes(
        &mut Server::start(&data, &import).client(),
        &["packed", "listed", "last"],
    );
}

#[test]
fn the_backup_of_redis_and_the_compressed_base_of_valkey_are_imported() {
    let of_redis = file(
        "REDIS0015",
        &[
            b"\xfa\x09redis-ver\x068.10.0\xfa\x08aof-base\xc0\x01",
            &records("packed", "listed")[..],
        ]
        .concat(),
    );
    let hash = b"\xfa\x08aof-base\xc0\x01\x04\x05plain\x02\x02id\x019\x04city\x04Rome";
    for (base, later, keys) in [
        (
            of_redis,
            [himport_set("new"), commands(INCREMENT)].concat(),
            &["packed", "listed", "new"][..],
        ),
        (
            in_lz4_frame(&file("VALKEY081", hash)),
            commands("COPY plain new").to_vec(),
            &["plain", "new"],
        ),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let backup = dir.path().join("backupdir");
        fs::create_dir(&backup).expect("made");
        let manifest = "file a.3.base.rdb seq 3 type b\nfile a.3.incr.aof seq 3 type i startoffset 0 endoffset 99\n";
        for (name, content) in [
            ("a.manifest", manifest.as_bytes()),
            ("a.3.base.rdb", &base),
            ("a.3.incr.aof", &later),
        ] {
            fs::write(backup.join(name), content).expect("written");
        }
        let server = Server::start(
            &dir.path().join("data"),
            &["--import", backup.to_str().expect("UTF-8")],
        );
        assert_hashes(&mut server.client(), keys);
        if keys.contains(&"packed") {
            assert_incremented(&mut server.client());
        }
    }
}

#[test]
fn a_write_of_a_newer_feature_stops_a_link_and_an_import() {
    let (primary, (node, dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    for (write, named) in [
        (
            commands("PHSET k p FIELDS 1 f v"),
            "path hashes of Valkey 9.2",
        ),
        (
            restore("k", &payload(b"\x17\x01v", 81)),
            "path hashes of Valkey 9.2",
        ),
        (commands("SETRANGE k"), "SETRANGE with 1 arguments"),
    ] {
        let transaction = [commands("MULTI; SET half 1"), write, commands("EXEC")].concat();
        follow(copy, &primary);
        primary.write_bytes(&transaction);
        let error = stop_of(copy);
        assert!(error.contains(named), "{error}");
        assert_eq!(say(copy, "DBSIZE"), "0");
        let log = dir.path().join("brought.aof");
        fs::write(&log, &transaction).expect("written");
        let data = tempfile::tempdir().expect("a directory");
        let why = Server::refused(data.path(), &["--import", log.to_str().expect("UTF-8")]);
        assert!(why.contains(named), "{why}");
    }
}

#[test]
fn a_key_of_a_newer_feature_stops_a_full_sync_even_if_unreadable_keys_are_skipped() {
    let (primary, (node, _dir)) = (
        Primary::start(),
        Server::start_temporary(&["--import-skip-unreadable", "yes"]),
    );
    let copy = &mut node.client();
    say(copy, "SET old 1");
    primary.state().header = Some("VALKEY081");
    primary.state().records = b"\x00\x01a\x01v\x17\x01k\x01v".to_vec();
    begin_copy(copy, &primary);
    let error = stop_of(copy);
    assert!(
        error.contains("key \"k\": TinyKV does not support the path hashes"),
        "{error}"
    );
    assert_eq!(copy.lines(&["KEYS", "*"]), ["old"]);
}

#[test]
fn blessed_keys_arrive_in_a_full_sync_and_in_the_stream() {
    let (primary, (mut node, _dir)) = (Primary::start(), node());
    primary.state().header = Some("REDIS0017");
    primary.state().records = b"\xf1\x00\x01k\x01v\x00\x01a\x01v\x00\x01b\x01v".to_vec();
    follow(&mut node.client(), &primary);
    let offset = primary.write("BLESS SET b NO-EVICT");
    primary.wait("the blessing", |it| it.acknowledged == offset);
    node.kill_and_restart();
    let blessings = ["k", "a", "b"].map(|key| node.client().lines(&["BLESS", "GET", key]).len());
    assert_eq!(blessings, [1, 0, 1]);
}

#[test]
fn valkey_is_made_to_send_the_path_hash_at_which_it_breaks_off() {
    let (primary, (node, _dir)) = (Primary::start(), node());
    let copy = &mut node.client();
    primary.state().header = Some("VALKEY081");
    primary.state().records = b"\x17\x01k\x01".to_vec();
    primary.state().needs_version = Some("9.2.0");
    begin_copy(copy, &primary);
    let error = stop_of(copy);
    assert!(
        error.contains("key \"k\": TinyKV does not support the path hashes"),
        "{error}"
    );
    assert_eq!(
        ["9.0.0", "9.2.0"].map(|it| primary.count(&format!("REPLCONF version {it}"))),
        [1, 1]
    );
}
