//! The formats of servers after Redis 8.6 and Valkey 9.0: compact hashes, narrow backlens, compressed files, and unsupported features.
//!
//! The payloads and files are built here, from the layouts in [`compact`].

use std::io::Write as _;

use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use proptest::prelude::*;
use storage::level::{FIRST, Level, NEWEST, REDIS_8_10};

use super::file::{FileError, FileHead, FileKey, FilePart, FileReader};
use super::{MOST_COMPRESSION, NewerFeature, PayloadError, Value, compact, restore};
use crate::types::Kind;
use crate::types::codec::{self, string};
use crate::types::listpack::Listpack;

const BEFORE: Level = Level(REDIS_8_10.0 - 1);

/// The length of a string whose listpack entry has 16,383 bytes.
const AT_BOUNDARY: usize = 16_378;

type Words = Vec<Vec<u8>>;

fn words(text: &str) -> Words {
    text.split(' ')
        .map(|word| word.as_bytes().to_vec())
        .collect()
}

fn length(length: usize) -> Vec<u8> {
    let mut out = Vec::new();
    string::write_length(&mut out, length);
    out
}

fn strings(all: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    all.iter().for_each(|it| string::write(&mut out, it));
    out
}

fn listpack(elements: &[Vec<u8>]) -> Vec<u8> {
    let mut listpack = Listpack::new();
    elements.iter().for_each(|it| listpack.push_back(it));
    listpack.into_bytes()
}

/// A listpack as newer servers write it, as a string.
fn packed(elements: &[Vec<u8>]) -> Vec<u8> {
    let mut entries = Vec::new();
    for element in elements {
        let alone = listpack(std::slice::from_ref(element));
        let entry = &alone[6..alone.len() - 1];
        match element.len() + 5 {
            0x3fff => entries.extend([&entry[..0x3fff], b"\x7f\xff"].concat()),
            0x1f_ffff => entries.extend([&entry[..0x1f_ffff], b"\x7f\xff\xff"].concat()),
            _ => entries.extend(entry),
        }
    }
    let (size, count) = (entries.len() as u32 + 7, elements.len() as u16);
    strings(&[[
        &size.to_le_bytes()[..],
        &count.to_le_bytes(),
        &entries,
        b"\xff",
    ]
    .concat()])
}

fn packed_values(id: usize, values: &[Vec<u8>]) -> Vec<u8> {
    packed(&[&[id.to_string().into_bytes()], values].concat())
}

/// The type and the value of a hash in each of the four forms that include the names.
fn with_names(names: &[Vec<u8>], values: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let names = [
        [vec![0], packed(names)].concat(),
        [vec![1], length(names.len()), strings(names)].concat(),
    ];
    let forms = names.iter().flat_map(|names| {
        [(29, packed_values(7, values)), (31, strings(values))]
            .map(|(kind, values)| [&[kind][..], names, &values].concat())
    });
    forms.collect()
}

fn template(id: usize, names: &[Vec<u8>]) -> Vec<u8> {
    [vec![242], length(id), length(names.len()), strings(names)].concat()
}

/// The type and the value of a hash in both forms that refer to a template.
fn of_template(id: usize, values: &[Vec<u8>]) -> [Vec<u8>; 2] {
    [
        [vec![30], packed_values(id, values)].concat(),
        [vec![32], length(id), strings(values)].concat(),
    ]
}

/// The record of the key `k`.
fn record(encoded: &[u8]) -> Vec<u8> {
    [&encoded[..1], b"\x01k", &encoded[1..]].concat()
}

fn file(head: &str, records: &[Vec<u8>]) -> Vec<u8> {
    [head.as_bytes(), &records.concat(), b"\xff", &[0; 8]].concat()
}

fn payload(encoded: &[u8], version: u16) -> Vec<u8> {
    let mut payload = encoded.to_vec();
    super::finish(&mut payload, version);
    payload
}

fn keys(file: &[u8]) -> Result<Vec<FileKey>, FileError> {
    let (mut reader, mut keys) = (FileReader::new(file)?, Vec::new());
    while let Some(part) = reader.next_part()? {
        if let FilePart::Key(key) = part {
            keys.push(key);
        }
    }
    Ok(keys)
}

fn error_of(file: &[u8]) -> String {
    keys(file).unwrap_err().to_string()
}

fn hash(names: &[Vec<u8>], values: &[Vec<u8>]) -> Value {
    let fields = names.iter().zip(values);
    Value::Hash(
        fields
            .map(|(name, value)| (name.clone(), value.clone(), None))
            .collect(),
    )
}

/// Joins the slices of one hash. Each must be a payload that the first level reads.
fn joined(slices: &[FileKey]) -> Value {
    let fields = slices.iter().enumerate().flat_map(|(nth, slice)| {
        assert_eq!(
            (slice.is_first, slice.is_last),
            (nth == 0, nth + 1 == slices.len())
        );
        match restore(&slice.payload(), FIRST) {
            Ok(Value::Hash(fields)) => fields,
            other => panic!("{other:?}"),
        }
    });
    Value::Hash(fields.collect())
}

/// Spelled out, so that a mistake that the builders share with the decoder cannot pass.
#[test]
fn the_bytes_of_compact_hashes() {
    let expected = hash(&words("id city"), &words("9 Rome"));
    let names = b"\x11\x11\0\0\0\x02\0\x82id\x03\x84city\x05\xff";
    let values = b"\x11\x11\0\0\0\x03\0\x04\x01\x09\x01\x84Rome\x05\xff";
    for encoded in [
        [b"\x1d\0", &names[..], values].concat(),
        b"\x1f\x01\x02\x02id\x04city\xc0\x09\x04Rome".to_vec(),
    ] {
        // What a primary sends for HIMPORT SET has no checksum.
        let payload = [&encoded[..], b"\x0f\0", &[0; 8]].concat();
        assert_eq!(restore(&payload, NEWEST).as_ref(), Ok(&expected));
    }
    let template = b"\xf2\x04\x02\x02id\x04city".to_vec();
    for record in [
        [b"\x1e\x01k", &values[..]].concat(),
        b"\x20\x01k\x04\xc0\x09\x04Rome".to_vec(),
    ] {
        let keys = keys(&file("REDIS0015", &[template.clone(), record])).unwrap();
        assert_eq!(joined(&keys), expected);
    }
}

#[test]
fn compact_payloads_need_their_level_and_a_version_of_redis() {
    let (names, values) = (words("a b"), [vec![b'x'; 10_000], vec![]]);
    for encoded in with_names(&names, &values) {
        let good = payload(&encoded, 15);
        assert_eq!(super::level_of(&good), REDIS_8_10);
        assert_eq!(restore(&good, REDIS_8_10), Ok(hash(&names, &values)));
        assert_eq!(restore(&good, BEFORE), Err(PayloadError::Format));
        let (size, before) = (
            super::size_at(&good, usize::MAX, REDIS_8_10),
            super::size_at(&good, usize::MAX, BEFORE),
        );
        assert!(
            size.kind == Some(Kind::Hash) && size.strings == 4 && size.bytes > 10_000,
            "{size:?}"
        );
        assert_eq!(
            (before.kind, before.strings, before.bytes),
            (None, 0, good.len())
        );
        assert!(super::longest_string(&good) >= 10_000);
        for version in [14, 80, 81] {
            assert_eq!(
                restore(&payload(&encoded, version), NEWEST),
                Err(PayloadError::Format)
            );
        }
    }
}

#[test]
fn compact_payloads_that_deviate_are_rejected() {
    let mut bad = of_template(0, &words("1")).to_vec();
    for (names, values) in [
        ("b a", "1 2"),
        ("aa b", "1 2"),
        ("a a", "1 2"),
        ("a b", "1"),
        ("a b", "1 2 3"),
    ] {
        bad.extend(with_names(&words(names), &words(values)));
    }
    bad.extend(with_names(&[], &[]));
    bad.push([vec![29, 0], packed(&words("a")), packed(&words("x 1"))].concat());
    bad.push([vec![31, 2], packed(&words("a")), strings(&words("1"))].concat());
    bad.push([vec![31, 1], length(usize::MAX), strings(&words("a 1"))].concat());
    for good in with_names(&words("a b"), &words("1 x")) {
        bad.extend((0..good.len()).map(|cut| good[..cut].to_vec()));
    }
    for encoded in bad {
        assert_eq!(
            restore(&payload(&encoded, 15), NEWEST),
            Err(PayloadError::Format),
            "{encoded:02x?}"
        );
    }
}

#[test]
fn damaged_templates_and_references_are_named() {
    let good = template(3, &words("a b"));
    let [unknown_packed, unknown_listed] = of_template(4, &words("1 2"));
    let [too_few, _] = of_template(3, &words("1"));
    for (record, error) in [
        (good.clone(), "template 3 is defined twice"),
        (template(4, &[]), "template 4 has no fields"),
        (template(4, &words("aa b")), "out of order"),
        (template(4, &words("a a")), "out of order"),
        (
            [vec![242, 4], length(usize::MAX), vec![0, 63]].concat(),
            "the file ends",
        ),
        (
            record(&unknown_packed),
            "\"k\" refers to the unknown template 4",
        ),
        (
            record(&unknown_listed),
            "\"k\" refers to the unknown template 4",
        ),
        (record(&too_few), "\"k\" has 1 values for 2 fields"),
        (
            record(&[vec![30], packed(&words("-3 1 2"))].concat()),
            "\"k\" is damaged",
        ),
        (
            record(&[vec![30], packed(&[])].concat()),
            "\"k\" is damaged",
        ),
        (record(&[29, 2]), "unknown form, 2"),
    ] {
        let found = error_of(&file("REDIS0015", &[good.clone(), record]));
        assert!(found.contains(error), "{found}");
    }
    for head in ["REDIS0014", "VALKEY081"] {
        assert!(keys(&file(head, std::slice::from_ref(&good))).is_err());
        assert!(error_of(&file(head, &[record(&unknown_listed)])).contains("unknown type, 32"));
    }
}

/// A few kilobytes of values stand for a hash of 2 MB.
#[test]
fn the_names_of_a_large_template_come_in_slices() {
    let name = |nth: u64| {
        (0..125).flat_map(move |at| {
            super::checksum(&[nth.to_le_bytes(), [at; 8]].concat()).to_le_bytes()
        })
    };
    let mut names: Words = (0..2000).map(|nth| name(nth).collect()).collect();
    names.sort();
    let values: Words = (0..2000).map(|nth| nth.to_string().into_bytes()).collect();
    for encoded in of_template(1 << 40, &values) {
        let slices = keys(&file(
            "REDIS0015",
            &[template(1 << 40, &names), record(&encoded)],
        ))
        .unwrap();
        assert!(slices.iter().all(|slice| slice.encoded_bytes() < 140_000));
        assert_eq!(joined(&slices), hash(&names, &values));
    }
}

#[test]
fn listpacks_with_narrow_backlens_are_read() {
    let long = |byte| vec![byte; AT_BOUNDARY];
    let elements = [
        long(b'a'),
        b"1".to_vec(),
        long(0x7f),
        vec![b'c'; (1 << 21) - 6],
    ];
    let plain_node = [vec![1], strings(&[long(b'p')])].concat();
    let list = [
        vec![18, 3, 2],
        packed(&elements),
        plain_node,
        vec![2],
        packed(&elements),
    ]
    .concat();
    let member = [long(b'm'), b"2".to_vec()];
    let expiring = [
        vec![25],
        vec![0; 8],
        packed(&[long(b'f'), b"v".to_vec(), b"5".to_vec()]),
    ]
    .concat();
    // A node with the entry 1-0, whose field is `f`. The head of the stream follows.
    let node = [words("1 0 1 f 0 2 0 0"), vec![long(b's')], words("4")].concat();
    let first_id = strings(&[[1u64.to_be_bytes(), [0; 8]].concat()]);
    let stream = |node: Vec<u8>| [vec![15, 1], first_id.clone(), node, vec![1, 1, 0, 0]].concat();
    let wide_stream = restore(&payload(&stream(strings(&[listpack(&node)])), 14), BEFORE).unwrap();
    for (encoded, value, strings) in [
        (
            list,
            Value::List([&elements[..], &[long(b'p')], &elements].concat()),
            9,
        ),
        (
            [vec![16], packed(&member)].concat(),
            hash(&member[..1], &member[1..]),
            2,
        ),
        (
            [vec![17], packed(&member)].concat(),
            Value::ZSet(vec![(long(b'm'), 2.0)]),
            2,
        ),
        (
            [vec![20], packed(&member)].concat(),
            Value::Set(member.to_vec()),
            2,
        ),
        (
            expiring,
            Value::Hash(vec![(long(b'f'), b"v".to_vec(), Some(5))]),
            3,
        ),
        (stream(packed(&node)), wide_stream, 0),
    ] {
        let (kind, given) = (encoded[0], payload(&encoded, 14));
        assert!(restore(&given, REDIS_8_10).as_ref() == Ok(&value), "{kind}");
        assert!(
            restore(&given, BEFORE) == Err(PayloadError::Format),
            "{kind}"
        );
        assert_eq!(
            super::size_at(&given, usize::MAX, REDIS_8_10).strings,
            strings,
            "{kind}"
        );
        let keys = keys(&file("REDIS0014", &[record(&encoded)])).unwrap();
        assert!(
            keys.len() == 1 && restore(&keys[0].payload(), FIRST) == Ok(value),
            "{kind}"
        );
    }
}

#[test]
fn features_of_newer_servers_are_named() {
    let feature = NewerFeature::PathHashes;
    let error = error_of(&file("VALKEY081", &[b"\x17\x01k\x01v".to_vec()]));
    assert_eq!(error, format!("key \"k\": {}", feature.explain()));
    let given = payload(b"\x17\x01v", 81);
    assert_eq!(
        restore(&given, REDIS_8_10),
        Err(PayloadError::Newer(feature))
    );
    assert_eq!(restore(&given, BEFORE), Err(PayloadError::Format));
    assert_eq!(
        NewerFeature::of_command(&[b"restore", b"k", b"0", &given]),
        Some(feature)
    );
    for (head, code, error) in [
        ("VALKEY081", 242, "forkless-policy require-fork"),
        ("VALKEY081", 241, "unknown type, 241"),
        ("VALKEY081", 33, "unknown type, 33"),
        ("REDIS0015", 33, "unknown type, 33"),
        ("REDIS0017", 23, "preview of Redis 7.4"),
    ] {
        let found = error_of(&file(head, &[vec![code, 1, b'k', 1, b'v']]));
        assert!(found.contains(error), "{found}");
    }
}

/// A compressed bitmap of `len` bytes with these ones.
fn bitmap(len: usize, ones: &roaring::RoaringBitmap) -> Vec<u8> {
    let mut portable = [&1_u64.to_le_bytes()[..], &[0; 4]].concat();
    ones.serialize_into(&mut portable).unwrap();
    let mut encoded = vec![codec::BITMAP];
    string::write_length(&mut encoded, len);
    string::write(&mut encoded, &portable);
    encoded
}

#[test]
fn a_compressed_bitmap_stays_small_until_it_is_stored() {
    let ones = [1, 9, 40_000, u32::MAX].into();
    let Ok(Value::Bitmap(read)) = restore(&payload(&bitmap(512 << 20, &ones), 17), NEWEST) else {
        panic!("it is valid");
    };
    let stretches = Vec::from_iter(
        read.stretches()
            .map(|(at, bytes)| (at + bytes.len(), bytes.last().copied())),
    );
    assert_eq!(
        stretches,
        [(2, Some(0x40)), (5001, Some(0x80)), (512 << 20, Some(1))]
    );
    assert_eq!(read.stored_bytes(), 3 * 4096);

    let too_long = bitmap((512 << 20) + 1, &ones);
    let feature = NewerFeature::LongBitmaps;
    assert_eq!(
        restore(&payload(&too_long, 17), NEWEST),
        Err(PayloadError::Newer(feature))
    );
    assert!(error_of(&file("REDIS0017", &[record(&too_long)])).contains(&feature.explain()));
    for (encoded, version) in [(bitmap(5000, &ones), 17), (bitmap(512 << 20, &ones), 15)] {
        assert_eq!(
            restore(&payload(&encoded, version), NEWEST),
            Err(PayloadError::Format)
        );
    }
}

#[test]
fn damaged_values_of_redis_8_12_are_refused_or_valid() {
    let mut ones = roaring::RoaringBitmap::from_iter((0..20_000).step_by(3).chain([70_000]));
    ones.insert_range(140_000..150_000);
    ones.optimize();
    let members = [
        &[codec::SET_METADATA][..],
        &9_u64.to_le_bytes(),
        b"\x02\x01\x01a\x00\x01b",
    ]
    .concat();
    let expected = vec![(b"a".to_vec(), Some(9)), (b"b".to_vec(), None)];
    assert_eq!(
        restore(&payload(&members, 17), NEWEST),
        Ok(Value::ExpiringSet(expected))
    );
    for good in [bitmap(20_000, &ones), members] {
        for (at, flipped) in
            (1..good.len().min(80)).flat_map(|at| [1, 0x10, 0xff].map(|it| (at, it)))
        {
            let mut damaged = good.clone();
            damaged[at] ^= flipped;
            if let Ok(Value::Bitmap(read)) = restore(&payload(&damaged, 17), NEWEST) {
                assert!(
                    read.stretches()
                        .all(|(at, bytes)| at + bytes.len() <= read.len)
                );
            }
            assert!(restore(&payload(&good[..at], 17), NEWEST).is_err());
        }
    }
}

fn compressed(content: &[u8], mode: BlockMode) -> Vec<u8> {
    let info = FrameInfo::new()
        .block_size(BlockSize::Max64KB)
        .block_mode(mode);
    let info = info.block_checksums(true).content_checksum(true);
    let mut encoder = FrameEncoder::with_frame_info(info, b"VCS\x01\x01\0\x01".to_vec());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn a_file_that_valkey_has_compressed_is_read() {
    let string =
        |nth: usize| record(&[vec![0], strings(&[format!("value {nth}").into()])].concat());
    let mut records = vec![[vec![250], strings(&words("valkey-ver 9.2.0"))].concat()];
    records.extend((0..30_000).map(string));
    let plain = file("VALKEY081", &records);
    for mode in [BlockMode::Independent, BlockMode::Linked] {
        let file = compressed(&plain, mode);
        assert!(keys(&file).unwrap() == keys(&plain).unwrap());
        assert!(FileHead::read(&file[..]).unwrap().json_module().is_some());
        // The commands of an append-only file begin at the reader's position.
        let log = [&file[..], b"*1\r\n"].concat();
        let mut reader = FileReader::of_log(&log[..]).unwrap();
        while reader.next_part().unwrap().is_some() {}
        assert_eq!(reader.position(), file.len() as u64);
        assert!(error_of(&log).contains("append-only"));
    }
}

#[test]
fn damage_in_a_compressed_file_is_found() {
    let plain = file("VALKEY081", &vec![record(b"\0\x05value"); 20]);
    let good = compressed(&plain, BlockMode::Independent);
    for at in 0..good.len() {
        let mut damaged = good.clone();
        damaged[at] ^= 1;
        assert!(
            keys(&damaged).is_err() && keys(&good[..at]).is_err(),
            "{at}"
        );
    }
    let longer = compressed(&[&plain[..], b"x"].concat(), BlockMode::Independent);
    assert!(error_of(&longer).contains("continues after the end"));
    assert!(error_of(b"VCS\x01\x02\0\x01\x28\xb5\x2f\xfd").contains("rdbcompression"));
}

/// Names in their order, and as many values.
fn fields() -> impl Strategy<Value = (Words, Words)> {
    let word = || {
        prop_oneof![
            8 => proptest::collection::vec(any::<u8>(), 0..6),
            8 => any::<i64>().prop_map(|it| (it >> (it & 63)).to_string().into_bytes()),
            3 => (any::<u8>(), 20..200usize).prop_map(|(byte, len)| vec![byte; len]),
            1 => Just(vec![b'x'; AT_BOUNDARY]),
        ]
    };
    proptest::collection::btree_map(word(), word(), 1..6).prop_map(|fields| {
        let mut fields = Vec::from_iter(fields);
        fields.sort_by_key(|(name, _)| name.len());
        fields.into_iter().unzip()
    })
}

fn damaged(mut bytes: Vec<u8>, changes: &[(prop::sample::Index, u8)]) -> Vec<u8> {
    for (at, byte) in changes {
        *at.get_mut(&mut bytes) = *byte;
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(810), ..ProptestConfig::default() })]

    #[test]
    fn every_form_gives_the_same_hash((names, values) in fields(), id in 0..100_000usize) {
        let expected = hash(&names, &values);
        for encoded in with_names(&names, &values) {
            prop_assert!(restore(&payload(&encoded, 15), NEWEST).as_ref() == Ok(&expected));
            let keys = keys(&file("REDIS0015", &[record(&encoded)])).unwrap();
            prop_assert!(!keys[0].has_payload() && keys[0].value().as_ref() == Ok(&expected));
        }
        for encoded in of_template(id, &values) {
            let records = [template(id + 1, &words("other")), template(id, &names), record(&encoded)];
            prop_assert!(joined(&keys(&file("REDIS0017", &records)).unwrap()) == expected);
        }
    }

    /// Damaged bytes are read or rejected. What is read is no larger than the size for which RESTORE reserves memory.
    #[test]
    fn damaged_compact_hashes_only_cause_an_error(
        (names, values) in fields(),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        for encoded in with_names(&names, &values) {
            let given = payload(&damaged(encoded, &changes), 15);
            let size = super::size_at(&given, usize::MAX, NEWEST);
            prop_assert!(size.bytes <= given.len() * (MOST_COMPRESSION + 1));
            if compact::has_names(given[0]) && let Ok(Value::Hash(fields)) = restore(&given, NEWEST) {
                let bytes: usize = fields.iter().map(|(name, value, _)| name.len() + value.len()).sum();
                // A number takes up to 20 bytes as text.
                prop_assert!(2 * fields.len() == size.strings && bytes <= size.bytes + 20 * size.strings);
            }
        }
        let [first, second] = of_template(0, &values).map(|it| record(&it));
        let records = damaged([template(0, &names), first, second].concat(), &changes);
        for key in keys(&file("REDIS0015", &[records])).unwrap_or_default() {
            let _read_or_not = key.value();
        }
    }
}
