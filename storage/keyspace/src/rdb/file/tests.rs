use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

use proptest::prelude::*;
use storage::engine::Engine;
use storage::engine::memory::MemoryEngine;
use storage::ids::{DbIndex, FIRST_REGION, LogIndex, Term};

use super::{FileError, FileKey, FilePart, FileReader, SaveFacts, SavedFile, save};
use crate::dataset::{Dataset, DatasetOptions};
use crate::rdb::{self, CRC64, Value};
use crate::skew::ClockSkew;
use crate::types::codec;

/// A file of redis-server 7.0.15: three databases, every type and encoding that it writes but streams, expiries, a library of
/// functions, and for each key when it was used last.
fn saved_by_redis() -> Vec<u8> {
    let lines = include_str!("saved.txt").lines();
    let digits: String = lines.filter(|line| !line.starts_with('#')).collect();
    from_hex(&digits)
}

fn from_hex(digits: &str) -> Vec<u8> {
    let digits = digits.as_bytes().chunks(2);
    digits
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

/// The keys of a file, and its other parts.
fn read_all(file: &[u8]) -> Result<(Vec<FileKey>, Vec<FilePart>), FileError> {
    let mut reader = FileReader::new(file)?;
    let (mut keys, mut others) = (Vec::new(), Vec::new());
    while let Some(part) = reader.next_part()? {
        match part {
            FilePart::Key(key) => keys.push(key),
            other => others.push(other),
        }
    }
    assert_eq!(reader.position(), file.len() as u64);
    Ok((keys, others))
}

#[test]
fn a_file_of_redis_is_read() {
    let (keys, others) = read_all(&saved_by_redis()).unwrap();
    assert_eq!(keys.len(), 26);
    let in_db = |db| keys.iter().filter(move |key| key.db == db).count();
    assert_eq!((in_db(0), in_db(3), in_db(9)), (15, 10, 1));
    let find = |db: u64, name: &[u8]| {
        let mut found = keys.iter().filter(|key| key.db == db && key.key == name);
        found.next().unwrap()
    };
    let string = find(0, b"string");
    assert_eq!(string.value(), Ok(Value::String(b"value".to_vec())));
    assert_eq!(string.expire_at_ms, Some(4_102_444_800_123));
    assert_eq!(string.idle_seconds, Some(0));
    assert_eq!(find(3, b"hash").expire_at_ms, Some(4_102_444_800_000));
    assert_eq!(find(3, b"list").expire_at_ms, None);
    let Ok(Value::ZSet(members)) = find(0, b"skiplist").value() else {
        panic!("a sorted set");
    };
    assert_eq!(members.len(), 5);
    assert!(members.contains(&(b"q".to_vec(), f64::NEG_INFINITY)));
    for key in &keys {
        assert_eq!(
            rdb::restore(&key.payload(), storage::level::FIRST),
            key.value()
        );
        assert!(key.value().is_ok(), "{}", key.key.escape_ascii());
    }
    let reported = |name: &[u8]| {
        let is = |part: &&FilePart| matches!(part, FilePart::Aux(reported, _) if reported == name);
        others.iter().find(is).is_some()
    };
    assert!(reported(b"redis-ver") && reported(b"ctime"));
    assert!(
        others
            .iter()
            .any(|part| matches!(part, FilePart::Function(source) if source.starts_with(b"#!lua")))
    );
    assert!(
        others
            .iter()
            .any(|part| matches!(part, FilePart::Sizes(15, 2)))
    );
}

#[test]
fn damage_is_found() {
    let file = saved_by_redis();
    for cut in 0..file.len() {
        assert!(read_all(&file[..cut]).is_err(), "{cut}");
    }
    for at in 0..file.len() {
        let mut damaged = file.clone();
        damaged[at] ^= 1;
        // Only a checksum of 0 would not be compared.
        assert!(read_all(&damaged).is_err(), "{at}");
    }
    for (head, what) in [
        ("REDIS0000", "version 0000"),
        ("REDIS0080", "version 0080"),
        ("REDISabcd", "version abcd"),
        ("VALKEY011", "version 011"),
        ("*2\r\n$6\r\nSELECT", "append-only"),
        ("some text", "not an RDB file"),
    ] {
        let error = FileReader::new(head.as_bytes()).err().unwrap().to_string();
        assert!(error.contains(what), "{error}");
    }
}

#[test]
fn a_hash_of_valkey_has_fields_that_expire() {
    let fields =
        b"\x02\x01a\x011\x40\x38\x70\x51\x78\x01\0\0\x01b\x012\xff\xff\xff\xff\xff\xff\xff\xff";
    let file = [
        b"VALKEY080\xfe\x00\x16\x01h",
        &fields[..],
        b"\xff\0\0\0\0\0\0\0\0",
    ]
    .concat();
    let key = read_all(&file).expect("a file").0.remove(0);
    assert!(!key.has_payload(), "RESTORE would take it for another type");
    let field = |name: &[u8], value: &[u8], at_ms| (name.to_vec(), value.to_vec(), at_ms);
    let fields = vec![
        field(b"a", b"1", Some(1_616_274_012_224)),
        field(b"b", b"2", None),
    ];
    assert_eq!(key.value(), Ok(Value::Hash(fields)));
}

/// A file without a checksum, with a key `k` for each of these types and values.
fn file_of(values: &[&[u8]]) -> Vec<u8> {
    let mut file = b"REDIS0014".to_vec();
    for value in values {
        file.extend([&value[..1], b"\x01k", &value[1..]].concat());
    }
    [&file[..], b"\xff\0\0\0\0\0\0\0\0"].concat()
}

#[test]
fn streams_of_redis_8_keep_their_entries_and_deliveries() {
    // DUMP of 8.6.2 after XADD, XREADGROUP and XADD with IDMP; and of 8.8.0 after XNACK too.
    let with_producer = "1a01100000000000000001000000000000000030300000000f00020100010101816102000102010001000181620204010201\
        f41f8e9daaa20100000900018162020401ff0281000001a2aa9d8e2000010000000201016701000101000000000000000100\
        00000000000000208e9daaa201000001010163208e9daaa2010000208e9daaa2010000010000000000000001000000000000\
        000040644064010270700102696981000001a2aa9d8e200001000d00f8c4d8a94380ebba";
    let released = "1b01100000000000000001000000000000000030300000000f00020100010101816102000102010001000181620204010201\
        f4b9929daaa20100000900018162020401ff0281000001a2aa9d92ba00010000000201016701000101000000000000000100\
        00000000000000000000000000000001010163ba929daaa2010000ba929daaa2010000000100000000000000010000000000\
        00000040644064010270700102696981000001a2aa9d92ba0001000e00e712d5875c07fc0e";
    for (payload, owner) in [(with_producer, "c"), (released, "")] {
        let payload = from_hex(payload);
        let (keys, _) = read_all(&file_of(&[&payload[..payload.len() - 10]])).unwrap();
        assert_eq!(
            keys[0].value(),
            rdb::restore(&payload, storage::level::NEWEST)
        );
        let Ok(Value::Stream(stream)) = keys[0].value() else {
            panic!("a stream");
        };
        assert_eq!(stream.view().len(), 2);
        let (_, group) = stream.view().groups().next().unwrap();
        let owners: Vec<&[u8]> = group
            .pending
            .values()
            .map(|pending| &*pending.consumer)
            .collect();
        assert_eq!(owners, [owner.as_bytes()]);
        // Older members refuse the type, whatever version the payload claims.
        assert!(!keys[0].has_payload());
        assert!(rdb::restore(&keys[0].payload(), storage::level::FIRST).is_err());
    }
}

#[test]
fn arrays_and_empty_collections_do_not_end_a_file() {
    let array =
        from_hex("1c0501000003017903030178040101000000000000000502000000000000f83f06000161");
    let empty_ziplist = from_hex("0a0b0b0000000a0000000000ff");
    let file = file_of(&[
        &array,
        &[1, 0],
        &[2, 0],
        &[3, 0],
        &[4, 0],
        &[14, 0],
        &empty_ziplist,
        &[0, 0],
    ]);
    let (keys, others) = read_all(&file).unwrap();
    assert_eq!(
        (keys.len(), keys[1].value()),
        (2, Ok(Value::String(Vec::new())))
    );
    assert!(keys[0].payload().starts_with(&array));
    let skipped = others
        .iter()
        .filter(|part| matches!(part, FilePart::Skipped(_)));
    assert_eq!(skipped.count(), 6);
}

#[test]
fn a_large_collection_comes_in_slices() {
    let elements: Vec<_> = (0..20_000)
        .map(|nth| format!("element:{nth:08}").into_bytes())
        .collect();
    let mut list = vec![codec::LIST];
    codec::string::write_length(&mut list, elements.len());
    for element in &elements {
        codec::string::write(&mut list, element);
    }
    let (slices, _) = read_all(&file_of(&[&list])).unwrap();
    let ends: Vec<_> = slices
        .iter()
        .map(|slice| (slice.is_first, slice.is_last))
        .collect();
    assert_eq!(ends, [(true, false), (false, false), (false, true)]);
    let read = slices.iter().flat_map(|slice| match slice.value() {
        Ok(Value::List(elements)) => elements,
        other => panic!("{other:?}"),
    });
    assert!(read.eq(elements));
}

/// Files of Redis up to 2.4 end without a checksum.
#[test]
fn an_old_file_ends_with_its_last_byte() {
    let file = b"REDIS0004\xfe\x00\x00\x01k\x01v\xff";
    let (keys, _) = read_all(file).expect("a file");
    let values: Vec<_> = keys.iter().map(FileKey::value).collect();
    assert_eq!(values, [Ok(Value::String(b"v".to_vec()))]);
}

#[test]
fn a_key_of_a_module_is_reported_with_its_name() {
    // The module's number as a length of eight bytes, a tagged number, a tagged string, and the end.
    let value = b"\x81\x44\xde\x49\x38\xe3\x51\x7c\x03\x02\x05\x05\x02{}\x00";
    let file = [
        b"REDIS0010\x07\x01k",
        &value[..],
        b"\x00\x01a\x01b\xff\0\0\0\0\0\0\0\0",
    ]
    .concat();
    let (keys, others) = read_all(&file).expect("a file");
    assert_eq!((keys.len(), others.len()), (1, 1));
    let FilePart::Unreadable(key, what) = &others[0] else {
        panic!("{others:?}");
    };
    assert_eq!(
        (&key[..], what.as_str()),
        (&b"k"[..], "a value of the module RN5JOONRf")
    );
}

#[test]
fn a_newer_version_loads_unless_it_has_a_newer_type() {
    let file =
        |head: &str, kind: u8| [head.as_bytes(), &[kind], b"\x01k\x01v\xff", &[0; 8]].concat();
    for head in ["REDIS0015", "REDIS0017", "VALKEY081"] {
        let file = file(head, 0);
        let mut reader = FileReader::new(&file[..]).unwrap();
        let Some(FilePart::Key(key)) = reader.next_part().unwrap() else {
            panic!("{head} has a key");
        };
        // An import needs no level for it.
        let restored = crate::rdb::restore(&key.payload(), storage::level::FIRST);
        assert_eq!(restored, Ok(Value::String(b"v".to_vec())));
        assert!(reader.next_part().unwrap().is_none());
    }
    for (head, kind, what) in [
        ("REDIS0017", 36, "36, of the newer RDB version 17"),
        ("REDIS0016", 200, "200, of the newer RDB version 16"),
        ("VALKEY081", 24, "24, of the newer RDB version 81"),
    ] {
        let error = read_all(&file(head, kind)).err().unwrap().to_string();
        assert!(error.contains(what), "{error}");
    }
}

#[test]
fn unsupported_data_is_refused_by_name() {
    for (kind, what) in [(6u8, "module"), (22, "preview")] {
        let file = [b"REDIS0010", &[kind][..], b"\x04name rest"].concat();
        let error = read_all(&file).err().unwrap().to_string();
        assert!(
            error.contains("\"name\"") && error.contains(what),
            "{error}"
        );
    }
    let error = read_all(b"REDIS0010\x63\x01k").err().unwrap().to_string();
    assert!(error.contains("unknown type, 99"), "{error}");
}

/// Lengths that no file can hold cost no memory.
#[test]
fn lengths_are_not_trusted() {
    for rest in [
        &b"\x00\x01k\x81\xff\xff\xff\xff\xff\xff\xff\xff"[..],
        b"\x00\x81\x7f\xff\xff\xff\xff\xff\xff\xff",
        b"\x01\x01k\x80\xff\xff\xff\xff",
    ] {
        let file = [b"REDIS0010", rest].concat();
        assert!(matches!(read_all(&file), Err(FileError::Truncated { .. })));
    }
}

fn facts(now_ms: u64) -> SaveFacts {
    SaveFacts {
        machine_bytes: 0,
        skew: ClockSkew::default(),
        redis_version: "7.2.0".into(),
        now_ms,
        expiry_ms: now_ms,
        with_keys: true,
        memory_bytes: 1,
        writer: 42,
    }
}

/// A data set with these keys, everything of it on disk only.
fn dataset_of(keys: &[(u8, Vec<u8>, Value, Option<u64>)]) -> Dataset {
    let engine = MemoryEngine::new();
    let engine: Arc<dyn Engine> = engine;
    let mut dataset =
        Dataset::open(FIRST_REGION, Arc::clone(&engine), DatasetOptions::default()).unwrap();
    let mut txn = dataset.begin(LogIndex(1), Term(1), 1000, 7);
    txn.raise_level(storage::level::NEWEST).unwrap();
    for (db, key, value, expire_at_ms) in keys {
        txn.select(DbIndex(*db));
        value.store(&mut txn, key, *expire_at_ms).unwrap();
    }
    drop(txn);
    let checkpoint = dataset.freeze().unwrap();
    let done = checkpoint.run(&*engine).unwrap();
    dataset.checkpoint_done(done);
    dataset.durable().unwrap()
}

/// Values with elements in an order that does not depend on their representation.
fn sorted(mut value: Value) -> Value {
    match &mut value {
        Value::Set(members) => members.sort(),
        Value::ZSet(members) => members.sort_by(|a, b| a.partial_cmp(b).unwrap()),
        Value::Hash(fields) => fields.sort(),
        Value::ExpiringSet(members) => members.sort(),
        Value::String(_)
        | Value::Bitmap(_)
        | Value::List(_)
        | Value::Stream(_)
        | Value::Json(_)
        | Value::Bloom(_)
        | Value::Suggestions(_)
        | Value::Paged(_) => {}
    }
    value
}

#[test]
fn a_saved_file_reads_back() {
    let (keys, _) = read_all(&saved_by_redis()).unwrap();
    let mut all: Vec<(u8, Vec<u8>, Value, Option<u64>)> = keys
        .iter()
        .map(|key| {
            (
                key.db as u8,
                key.key.clone(),
                key.value().unwrap(),
                key.expire_at_ms,
            )
        })
        .collect();
    let many = |n: u32| format!("member {n}").into_bytes();
    all.push((
        1,
        b"large set".to_vec(),
        Value::Set((0..3000).map(many).collect()),
        None,
    ));
    all.push((
        1,
        b"large list".to_vec(),
        Value::List((0..3000).map(many).collect()),
        Some(9000),
    ));
    let dataset = dataset_of(&all);
    let (file, saved) = save(&dataset, &facts(1000), Cursor::new(Vec::new())).unwrap();
    assert_eq!(
        saved,
        SavedFile {
            keys: 28,
            expired: 0
        }
    );
    let file = file.into_inner();
    assert!(file.starts_with(b"REDIS0010"));
    let (read, others) = read_all(&file).unwrap();
    let collect = |keys: Vec<(u8, Vec<u8>, Value, Option<u64>)>| {
        let values = keys.into_iter();
        let values = values.map(|(db, key, value, at)| ((db, key), (sorted(value), at)));
        values.collect::<BTreeMap<_, _>>()
    };
    let read = read.into_iter().map(|key| {
        let value = key.value().unwrap();
        (key.db as u8, key.key, value, key.expire_at_ms)
    });
    assert_eq!(collect(read.collect()), collect(all));
    assert!(
        others
            .iter()
            .any(|part| matches!(part, FilePart::Sizes(2, 1)))
    );
    // What has expired is left out.
    let (file, saved) = save(&dataset, &facts(9001), Cursor::new(Vec::new())).unwrap();
    assert_eq!(
        saved,
        SavedFile {
            keys: 27,
            expired: 1
        }
    );
    assert_eq!(read_all(&file.into_inner()).unwrap().0.len(), 27);
}

#[test]
fn a_value_that_would_exhaust_the_memory_fails_the_file() {
    let dataset = dataset_of(&[(
        0,
        b"jobs".to_vec(),
        Value::List(vec![vec![b'x'; 1000]; 1000]),
        None,
    )]);
    let save_with = |machine_bytes| {
        save(
            &dataset,
            &SaveFacts {
                machine_bytes,
                ..facts(1000)
            },
            Cursor::new(Vec::new()),
        )
    };
    assert_eq!(save_with(3 << 20).unwrap().1.keys, 1);
    let error = save_with(1 << 20).unwrap_err().to_string();
    assert!(error.contains("\"jobs\" takes more than half"), "{error}");
}

/// Fields that expire need a reader of 7.4: the head says so, and the checksum is still right.
#[test]
fn expiring_fields_need_a_newer_rdb_version() {
    let fields = vec![
        (b"f".to_vec(), b"v".to_vec(), None),
        (b"g".to_vec(), b"w".to_vec(), Some(5000)),
        (b"h".to_vec(), b"x".to_vec(), Some(6000)),
    ];
    let value = Value::Hash(fields.clone());
    let dataset = dataset_of(&[
        (0, b"hash".to_vec(), value, None),
        (0, b"a".to_vec(), Value::String(b"b".to_vec()), None),
    ]);
    let (file, _) = save(&dataset, &facts(1000), Cursor::new(Vec::new())).unwrap();
    let file = file.into_inner();
    assert!(file.starts_with(b"REDIS0012"));
    let (keys, _) = read_all(&file).unwrap();
    let hash = keys.iter().find(|key| key.key == b"hash").unwrap();
    assert_eq!(sorted(hash.value().unwrap()), Value::Hash(fields));
}

proptest! {
    /// A file that was changed at several places, its checksum made right again, is either read or refused.
    #[test]
    fn hostile_files_only_cause_an_error(changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6)) {
        let mut file = saved_by_redis();
        let end = file.len() - 8;
        for (at, byte) in changes {
            file[9 + at.index(end - 9)] = byte;
        }
        let checksum = CRC64.checksum(&file[..end]);
        file[end..].copy_from_slice(&checksum.to_le_bytes());
        if let Ok((keys, _)) = read_all(&file) {
            for key in keys {
                let _ = key.value();
            }
        }
    }
}

/// The end of a stream is found for all its RDB types, whatever its nodes hold.
#[test]
fn the_extent_of_streams_is_known() {
    let (id, time) = ([7; 16], [9; 8]);
    for (kind, head, read, times) in [
        (15u8, &b"\x01\x05\x01"[..], &b""[..], 1),
        (19, b"\x01\x05\x01\x05\x01\x00\x00\x03", b"\x03", 1),
        (21, b"\x01\x05\x01\x05\x01\x00\x00\x03", b"\x03", 2),
    ] {
        let value = [
            &[kind, 1][..],
            b"\x02ab\x03cde",
            head,
            b"\x01\x01g\x05\x01",
            read,
            &[1],
            &id,
            &time,
            b"\x40\x64\x01\x01c",
            &time.repeat(times),
            &[1],
            &id,
        ]
        .concat();
        let (first, rest) = value.split_at(1);
        let parts = [
            b"REDIS0010",
            first,
            b"\x01s",
            rest,
            b"\x00\x01k\x01v\xff",
            &[0; 8],
        ];
        let (keys, _) = read_all(&parts.concat()).unwrap();
        let names: Vec<&[u8]> = keys.iter().map(|key| &key.key[..]).collect();
        assert_eq!(names, [b"s", b"k"], "{kind}");
        assert!(keys[0].payload().starts_with(&value), "{kind}");
        assert!(keys[0].value().is_err() && keys[1].value().is_ok());
    }
}
