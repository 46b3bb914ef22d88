//! Serializing a value of any type streams, or is charged to the memory budget. RESTORE never loses a key to a long TTL.

use std::io::Cursor;

use keyspace::dataset::{NodeLimits, Object};
use keyspace::rdb::file::{FileReader, FileWriter};
use keyspace::rdb::{self, Dialect, Value};
use keyspace::types::Kind;
use keyspace::types::codec::Sink;
use keyspace::types::codec::module::{ModuleReader, ModuleType, Writer};
use resp::Frame;
use state_machine::Call;
use storage::ids::{DbIndex, FIRST_REGION};
use storage::level::{BUDGETED_DUMPS, LONGEST_TTLS, Level, NEWEST};
use storage::random;

use super::replica::{NOW_MS, Replica};
use crate::allocator::peak_of;

const UNLIMITED: usize = 0;

/// Commands that build a value at `k`. Its encoding is much larger than the fixed buffers of its encoder.
fn large_value(kind: Kind) -> Vec<String> {
    let mut seed = 1;
    let mut repeated = |count: usize, item: &dyn Fn(usize, &str) -> String| {
        let mut text =
            || String::from_iter((0..16).map(|_| format!("{:x}", random::next(&mut seed))));
        Vec::from_iter((0..count).map(|nth| item(nth, &text())))
    };
    let one = |command: &str| vec![command.to_owned()];
    match kind {
        Kind::String => one("SETRANGE k 4194304 x"),
        Kind::List => repeated(1600, &|_, text| format!("RPUSH k {text}")),
        Kind::Set => repeated(600, &|_, text| format!("SADD k {text}")),
        Kind::ZSet => repeated(600, &|nth, text| format!("ZADD k {nth} {text}")),
        Kind::Hash => repeated(600, &|nth, text| format!("HSET k {nth} {text}")),
        Kind::Stream => repeated(600, &|_, text| format!("XADD k * f {text}")),
        Kind::Json => one(&format!(
            r#"JSON.SET k $ {{"":[1,-2.5,null,true,{{}},[]],"a\n":"\u0001\"{}"}}"#,
            "x".repeat(4 << 20)
        )),
        Kind::Bloom => one("BF.INSERT k CAPACITY 3500000 ITEMS a b"),
        Kind::Suggestions => repeated(400, &|nth, text| {
            format!("FT.SUGADD k s{nth} 1 PAYLOAD {text}{text}{text}")
        }),
        Kind::TimeSeries => {
            let samples = (0..40_000).map(|nth| format!(" k {nth} 0.{}", 3000 + nth * nth % 97));
            let samples = Vec::from_iter(samples);
            let adds = samples
                .chunks(1000)
                .map(|it| format!("TS.MADD{}", it.concat()));
            one("TS.CREATE k").into_iter().chain(adds).collect()
        }
        Kind::Cuckoo => one("CF.INSERT k CAPACITY 4194304 ITEMS a b"),
        Kind::CountMin => ["CMS.INITBYDIM k 600000 2", "CMS.INCRBY k a 1"]
            .map(String::from)
            .into(),
        Kind::TopK => ["TOPK.RESERVE k 3 300000 2 0.9", "TOPK.ADD k a"]
            .map(String::from)
            .into(),
        Kind::TDigest => {
            let values = String::from_iter((0..3000).map(|nth| format!(" {nth}")));
            vec![
                "TDIGEST.CREATE k COMPRESSION 100000".to_owned(),
                format!("TDIGEST.ADD k{values}"),
            ]
        }
        Kind::VectorSet => one(&format!(
            "VADD k REDUCE 256 VALUES 4096 {}e",
            "1 ".repeat(4096)
        )),
        Kind::Array => repeated(600, &|nth, text| format!("ARSET k {nth} {text}")),
    }
}

fn replica_with(kind: Kind, level: Level) -> Replica {
    let mut replica = Replica::new(FIRST_REGION);
    // Long strings are stored in chunks only from the entry after the one that raises the level.
    replica.run(level, UNLIMITED, &["DBSIZE"]);
    for command in large_value(kind) {
        let reply = replica.run(level, UNLIMITED, &Vec::from_iter(command.split(' ')));
        assert!(!reply.is_error(), "{kind:?}: {reply:?}");
    }
    replica
}

fn with_value<R>(replica: &Replica, read: impl FnOnce(&Object<'_>) -> R) -> R {
    let dataset = replica.machine.dataset().read();
    let view = dataset.view(DbIndex(0), NOW_MS);
    read(&view.peek(b"k").unwrap().unwrap())
}

fn is_refused(reply: &Frame) -> bool {
    reply.is_error() && reply.as_str().unwrap().contains("command-max-memory")
}

/// The value of a payload, with unordered elements sorted.
fn decoded(payload: &[u8]) -> Value {
    let mut value = rdb::restore(payload, NEWEST).unwrap();
    match &mut value {
        Value::Set(members) => members.sort(),
        Value::Hash(fields) => fields.sort(),
        _ => {}
    }
    value
}

/// Saves the value to a file. Returns its payload from there, and the most memory that the writer used.
fn saved(object: &Object<'_>) -> (Vec<u8>, usize) {
    let file = Cursor::new(Vec::with_capacity(1 << 20));
    let mut writer = FileWriter::new(file, Dialect::Redis).unwrap();
    let ((), peak) = peak_of(|| writer.key(b"k", object).unwrap());
    let file = writer.finish().unwrap().into_inner();
    let mut reader = FileReader::new(&file[..]).unwrap();
    while reader.next_part().unwrap().is_some() {}
    let (kind, rest) = file["REDIS0010".len()..file.len() - 9].split_at(1);
    let mut payload = [kind, rest.strip_prefix(b"\x01k").unwrap()].concat();
    rdb::finish(&mut payload, 14);
    (payload, peak)
}

#[test]
fn every_type_is_serialized_within_a_budget() {
    const LIMIT: usize = 64 << 10;
    let before = Level(BUDGETED_DUMPS.0 - 1);
    for kind in Kind::ALL {
        let mut replica = replica_with(kind, before);
        // Only strings and Bloom filters had a limit before.
        let had_limit = matches!(kind, Kind::String | Kind::Bloom);
        let whole = replica.run(
            before,
            if had_limit { UNLIMITED } else { LIMIT },
            &["DUMP", "k"],
        );
        assert!(!whole.is_error(), "{kind:?}: {whole:?}");
        let whole = whole.as_bytes().unwrap();
        let uncompressed = rdb::size(whole, 0).bytes;
        let allowed = match kind {
            // It sorts a copy of its centroids, whose number is limited by the type.
            Kind::TDigest => 4 * uncompressed,
            // Its matrix compresses badly, and so fills the scratch memory of the file.
            Kind::VectorSet => uncompressed * 3 / 4,
            _ => uncompressed / 2,
        };

        let (payload, peak) = with_value(&replica, |object| {
            assert_eq!(object.kind(), kind);
            saved(object)
        });
        assert!(peak < allowed, "saving {kind:?}: {peak} of {allowed} bytes");
        assert!(decoded(&payload) == decoded(whole), "{kind:?}");

        let (reply, peak) = peak_of(|| replica.run(BUDGETED_DUMPS, LIMIT, &["DUMP", "k"]));
        assert!(is_refused(&reply), "{kind:?}");
        let allowed = allowed + LIMIT;
        assert!(
            peak < allowed,
            "dumping {kind:?}: {peak} of {allowed} bytes"
        );
    }
}

#[test]
fn a_script_is_refused_a_large_payload_only_from_the_level_on() {
    const SCRIPT: [&str; 4] = [
        "EVAL",
        "redis.call('INCR', 'runs') return #redis.call('DUMP', KEYS[1])",
        "1",
        "k",
    ];
    let before = Level(BUDGETED_DUMPS.0 - 1);
    let mut replica = replica_with(Kind::List, before);
    let len = with_value(&replica, |object| rdb::dump(object).len());
    let answered = Frame::Integer(len as i64);
    assert_eq!(replica.run(before, 2 * len - 1, &SCRIPT), answered);
    assert!(is_refused(&replica.run(
        BUDGETED_DUMPS,
        2 * len - 1,
        &SCRIPT
    )));
    assert_eq!(replica.run(BUDGETED_DUMPS, 2 * len, &SCRIPT), answered);
    replica.restart();
}

#[test]
fn a_read_may_dump_what_is_stored_but_not_many_times_that() {
    for (kind, is_dumped) in [(Kind::Hash, true), (Kind::TimeSeries, false)] {
        let replica = replica_with(kind, NEWEST);
        let limits = NodeLimits {
            command_max_bytes: 16 << 10,
            ..*replica.machine.dataset().read().limits()
        };
        replica.machine.change().set_limits(limits);
        let reply = replica.read(0, NOW_MS, Call::of(&[b"DUMP", b"k"]).unwrap());
        let start = if is_dumped {
            "$"
        } else {
            "-ERR this needs more memory"
        };
        assert!(reply.starts_with(start.as_bytes()), "{kind:?}");
    }
}

/// Collects an encoding that gets no scratch memory.
#[derive(Default)]
struct WithoutScratch(Vec<u8>);

impl Sink for WithoutScratch {
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn scratch_bytes(&self) -> usize {
        0
    }

    fn is_closed(&self) -> bool {
        false
    }
}

#[test]
fn a_long_string_is_compressed_in_parts_unless_that_enlarges_it() {
    const LEN: usize = (256 << 10) + 1;
    let mut seed = 1;
    let noise = Vec::from_iter((0..LEN).map(|_| random::next(&mut seed) as u8));
    for (string, max_bytes) in [(noise, LEN + 32), (vec![7; LEN], LEN / 50)] {
        let mut out = WithoutScratch::default();
        Writer::value(ModuleType::new(b"any-value", 0), &mut out, |it| {
            it.string(&string)
        });
        assert!(out.0.len() < max_bytes, "{} bytes", out.0.len());
        assert!(ModuleReader::new(&mut &out.0[1..]).unwrap().string() == Some(string));
    }
}

#[test]
fn an_overflowing_ttl_deletes_the_key_only_below_the_level() {
    let (payload, ttl) = (rdb::dump_string(b"new"), i64::MAX.to_string());
    let restore: [&[u8]; 5] = [b"RESTORE", b"k", ttl.as_bytes(), &payload, b"REPLACE"];
    let mut replica = Replica::new(FIRST_REGION);
    for (level, is_kept) in [(Level(LONGEST_TTLS.0 - 1), false), (LONGEST_TTLS, true)] {
        replica.run(level, UNLIMITED, &["SET", "k", "old"]);
        assert_eq!(replica.run(level, UNLIMITED, &restore).is_error(), is_kept);
        let value = replica.run(level, UNLIMITED, &["GET", "k"]);
        assert_eq!(value.as_str(), is_kept.then_some("old"));
    }
}
