//! Arrays beside a model, and their RDB encoding.

use std::collections::BTreeMap;

use keyspace::rdb::file::{FilePart, FileReader};
use keyspace::rdb::{self, Value};
use keyspace::types::Kind;
use keyspace::types::paged::Format;
use resp::Frame;
use storage::level::{EXACT_LAST_ITEMS, NEWEST, PAGED_TYPES};
use storage::random;

use super::cluster::{Cluster, Mode};
use super::script_work::Replica;

fn say(cluster: &mut Cluster, command: &str) -> Frame {
    cluster.run(&Vec::from_iter(command.split(' ').map(str::as_bytes)))
}

fn dump(cluster: &mut Cluster, key: &str) -> Vec<u8> {
    let payload = say(cluster, &format!("DUMP {key}"));
    let payload = payload.as_bytes().unwrap();
    // Without version and checksum.
    payload[..payload.len() - 10].to_vec()
}

#[test]
fn an_array_acts_as_an_ordered_map() {
    for (mode, mut seed) in [(Mode::Direct, 1), (Mode::Reopened, 2)] {
        let dir = tempfile::tempdir().unwrap();
        let (cluster, mut model) = (&mut Cluster::new(mode, dir.path()), BTreeMap::new());
        let mut below = |most: u64| random::next(&mut seed) % most;
        for _ in 0..80 {
            let [one, other, start, end] =
                [(); 4].map(|()| below(400) << [0, 0, 0, 9, 50][below(5) as usize]);
            let before = model.len();
            let command = if below(4) == 0 {
                model.retain(|index, _| !(one.min(other)..=one.max(other)).contains(index));
                format!("ARDELRANGE a {one} {other}")
            } else {
                let (step, longest) = (
                    [1, -1, 300][below(3) as usize],
                    [2, 20, 300][below(3) as usize],
                );
                let indexes =
                    (0..=below(150) as i64).filter_map(|nth| one.checked_add_signed(nth * step));
                indexes.fold("ARMSET a".to_owned(), |command, index| {
                    model.insert(index, below(10).to_string().repeat(below(longest) as usize));
                    command + &format!(" {index} {}", model[&index])
                })
            };
            assert_eq!(
                say(cluster, &command),
                Frame::Integer(before.abs_diff(model.len()) as i64)
            );
            let len = model.keys().next_back().map_or(0, |last| last + 1);
            assert_eq!(say(cluster, "ARLEN a"), Frame::Integer(len as i64));
            let mut expected = Vec::from_iter(model.range(start.min(end)..=start.max(end)).map(
                |(index, value)| {
                    Frame::Array(vec![
                        Frame::Integer(*index as i64),
                        Frame::Bulk(value.clone().into()),
                    ])
                },
            ));
            if start > end {
                expected.reverse();
            }
            assert_eq!(
                say(cluster, &format!("ARSCAN a {start} {end}")),
                Frame::Array(expected)
            );
        }
    }
}

#[test]
fn a_script_sees_the_last_items_of_redis_8_8_below_the_level() {
    let script = "local items = redis.call('arlastitems', 'a', 9)
        for at, item in ipairs(items) do items[at] = item or '-' end
        return table.concat(items)";
    for (level, items) in [(PAGED_TYPES, "-d-"), (EXACT_LAST_ITEMS, "ab-d")] {
        let replica = Replica::at(level);
        replica.apply(&["ARINSERT", "a", "a", "b", "c", "d", "e"]);
        replica.apply(&["ARDEL", "a", "2", "4"]);
        assert_eq!(replica.apply(&["EVAL", script, "0"]), items);
    }
}

#[test]
fn a_damaged_payload_is_refused_or_gives_a_sound_array() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    say(
        cluster,
        &format!("ARINSERT a 1 1.5 short {0} {0} {0} {0}{0}", "x".repeat(200)),
    );
    say(cluster, "ARSET a 18446744073709551614 last");
    let reencode = |mut payload: Vec<u8>| {
        rdb::finish(&mut payload, 14);
        let Ok(Value::Paged(whole)) = rdb::restore(&payload, NEWEST) else {
            return None;
        };
        let mut encoded = Vec::new();
        (Format::of(Kind::Array).unwrap().write)(whole.value.pages(), &mut encoded).unwrap();
        Some(encoded)
    };
    let (sound, mut seed, mut accepted) = (dump(cluster, "a"), 1, 0);
    for at in 1..sound.len() {
        assert_eq!(reencode(sound[..at].to_vec()), None);
        for byte in [0, 1, 0x81, 0xff, random::next(&mut seed) as u8] {
            let mut damaged = sound.clone();
            damaged[at] = byte;
            if let Some(encoded) = reencode(damaged) {
                assert_eq!(reencode(encoded.clone()), Some(encoded));
                accepted += 1;
            }
        }
    }
    assert!(accepted > 50);
}

#[test]
fn a_large_array_is_imported_in_slices() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = &mut Cluster::new(Mode::Direct, dir.path());
    say(
        cluster,
        &format!("ARSET a 5000000000{}", " abcdefghijklmnopqrst".repeat(5000)),
    );
    say(cluster, "ARSEEK a 77");
    let value = dump(cluster, "a");
    let file = [
        b"REDIS0014",
        &value[..1],
        b"\x01b",
        &value[1..],
        b"\xff",
        &[0; 8],
    ]
    .concat();
    let (mut reader, mut slices) = (FileReader::new(&file[..]).unwrap(), 0);
    let import = Format::of(Kind::Array).unwrap().import.unwrap();
    while let Some(FilePart::Key(key)) = reader.next_part().unwrap() {
        let Ok(Value::Paged(slice)) = key.value() else {
            panic!("a slice is an array")
        };
        import(&key.key, slice.value.pages(), &mut |args| {
            cluster.run(args).as_integer().map(drop)
        })
        .unwrap();
        slices += 1;
    }
    assert_eq!(slices, 2);
    assert!(dump(cluster, "b") == value);
}
