//! Bloom filters in memory and in parts, and before their level.

use std::sync::Arc;

use keyspace::dataset::{Dataset, DatasetOptions};
use parking_lot::RwLock;
use prost::Message;
use resp::Frame;
use state_machine::{Call, Machine, framing};
use storage::engine::memory::MemoryEngine;
use storage::ids::{FIRST_REGION, LogIndex, Term};
use storage::level::{CHECKED_BLOOM_ITEMS, Level, REDIS_8, TRANSACTIONS};
use storage::proto::command::{RaftCmdRequest, Request};
use storage::random;

use super::cluster::{Cluster, Mode};

/// The leader of one cluster has all in memory, and that of the other nothing. Each cluster compares its replicas after every entry.
struct Pair([Cluster; 2]);

impl Pair {
    fn new(dir: &tempfile::TempDir) -> Self {
        Self([Mode::Direct, Mode::Reopened].map(|mode| Cluster::new(mode, dir.path())))
    }

    fn run(&mut self, args: &[&[u8]]) -> Frame {
        let [warm, cold] = self.0.each_mut().map(|cluster| cluster.run(args));
        assert_eq!(warm, cold, "{}", args[0].escape_ascii());
        warm
    }

    fn say(&mut self, command: &str) -> Frame {
        self.run(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Copies a filter chunk by chunk. Answers their number.
    fn copy_in_chunks(&mut self, from: &str, to: &str) -> usize {
        self.say(&format!("DEL {to}"));
        let (mut iterator, mut chunks) = (0, 0);
        loop {
            let reply = self.say(&format!("BF.SCANDUMP {from} {iterator}"));
            let Some([Frame::Integer(next @ 1..), Frame::Bulk(data)]) = reply.as_slice() else {
                return chunks;
            };
            (iterator, chunks) = (*next, chunks + 1);
            let next = next.to_string();
            let loaded = self.run(&[b"BF.LOADCHUNK", to.as_bytes(), next.as_bytes(), data]);
            assert_eq!(loaded.as_str(), Some("OK"));
        }
    }

    fn assert_equal(&mut self, one: &str, other: &str) {
        let [one, other] = [one, other].map(|key| self.say(&format!("DUMP {key}")));
        assert!(one.as_bytes().is_some() && one == other);
    }
}

#[test]
fn a_cold_filter_answers_and_changes_as_one_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let (mut pair, mut seed) = (Pair::new(&dir), 1);
    let mut below = |most: u64| random::next(&mut seed) % most;
    // They become large at once, or after some items. Their bitmaps end within blocks.
    pair.say("BF.RESERVE f0 1e-300 12 EXPANSION 1");
    pair.say("BF.RESERVE f1 0.25 30 EXPANSION 130");
    pair.say("BF.INSERT f2 CAPACITY 9 ERROR 0.4 EXPANSION 700 TIGHTENING 0.3");
    for _ in 0..120 {
        let key = format!("f{}", below(3));
        let items: Vec<_> = (0..=below(25)).map(|_| below(500).to_string()).collect();
        let (first, all) = (&items[0], items.join(" "));
        pair.say(&match below(8) {
            0 => format!("BF.ADD {key} {first}"),
            1 => format!("BF.EXISTS {key} {first}"),
            2 | 3 => format!("BF.MEXISTS {key} {all}"),
            4 => format!("BF.INSERT {key} NOCREATE ITEMS {all}"),
            5 => format!("BF.DEBUG {key}"),
            _ => format!("BF.MADD {key} {all}"),
        });
    }
    for key in ["f0", "f1", "f2"] {
        assert!(pair.copy_in_chunks(key, "loaded") > 2);
        pair.assert_equal(key, "loaded");
    }
}

#[test]
fn a_filter_of_several_chunks_is_copied_in_every_way() {
    let dir = tempfile::tempdir().unwrap();
    let mut pair = Pair::new(&dir);
    pair.say("BF.INSERT f CAPACITY 900000 ITEMS a b c d e f g h");
    assert_eq!(pair.copy_in_chunks("f", "loaded"), 3);
    pair.say("COPY f copied");
    pair.say("RENAME copied renamed");
    let payload = pair.say("DUMP f");
    pair.run(&[b"RESTORE", b"restored", b"0", payload.as_bytes().unwrap()]);
    assert_eq!(pair.say("BF.ADD f i"), Frame::Integer(1));
    for key in ["loaded", "renamed", "restored"] {
        assert_eq!(pair.say(&format!("BF.ADD {key} i")), Frame::Integer(1));
        pair.assert_equal("f", key);
    }
}

/// The replies of an entry that a new replica executes at `level`.
fn replies_at(level: Level, args: &[&[u8]]) -> storage::Result<String> {
    let dataset = Dataset::open(FIRST_REGION, MemoryEngine::new(), DatasetOptions::default())?;
    let machine = Machine::new(Arc::new(RwLock::new(dataset)));
    let commands = framing::of([args]);
    let entry = RaftCmdRequest {
        raise_level: level.0,
        requests: vec![Request {
            commands,
            ..Request::default()
        }],
        ..RaftCmdRequest::default()
    };
    let data = entry.encode_to_vec().into();
    let responses = machine.apply(&mut machine.change(), LogIndex(1), Term(1), &data, true)?;
    Ok(String::from_utf8_lossy(&responses[0].replies).into_owned())
}

#[test]
fn filters_wait_for_their_level() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Mode::Direct, dir.path());
    cluster.run(&[b"BF.ADD", b"f", b"a"]);
    let payload = cluster.run(&[b"DUMP", b"f"]);
    let payload = payload.as_bytes().unwrap();
    let add: &[&[u8]] = &[b"BF.ADD", b"f", b"a"];
    for args in [add, &[b"RESTORE", b"f", b"0", payload]] {
        assert_eq!(Call::of(args).unwrap().command.needs_level(args), REDIS_8);
    }
    assert!(replies_at(TRANSACTIONS, add).is_err());
    for (call, before, after) in [
        ("'BF.ADD', 'f', 'a'", "Unknown Redis command", ":1"),
        ("'BF.EXISTS', 'f', 'a'", "Unknown Redis command", ":0"),
        ("'RESTORE', 'f', 0, ARGV[1]", "Bad data format", "+OK"),
    ] {
        let script = format!("return redis.pcall({call})");
        let reply =
            |level| replies_at(level, &[b"EVAL", script.as_bytes(), b"0", payload]).unwrap();
        assert!(
            reply(TRANSACTIONS).contains(before),
            "{}",
            reply(TRANSACTIONS)
        );
        assert_eq!(reply(REDIS_8).trim_end(), after);
    }
}

#[test]
fn a_header_with_a_false_number_of_items_is_refused_from_its_level_on() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(Mode::Direct, dir.path());
    cluster.run(&[b"BF.RESERVE", b"f", b"0.01", b"1"]);
    cluster.run(&[b"BF.MADD", b"f", b"a", b"b", b"c"]);
    let chunk = cluster.run(&[b"BF.SCANDUMP", b"f", b"0"]);
    let mut header = chunk.as_slice().unwrap()[1].as_bytes().unwrap().to_vec();
    let load = |level, header: &[u8]| replies_at(level, &[b"BF.LOADCHUNK", b"f", b"1", header]);
    assert_eq!(load(CHECKED_BLOOM_ITEMS, &header).unwrap(), "+OK\r\n");
    header[0] += 1;
    let before = Level(CHECKED_BLOOM_ITEMS.0 - 1);
    assert_eq!(load(before, &header).unwrap(), "+OK\r\n");
    let refusal = load(CHECKED_BLOOM_ITEMS, &header).unwrap();
    assert_eq!(refusal, "-ERR received bad data\r\n");
}
