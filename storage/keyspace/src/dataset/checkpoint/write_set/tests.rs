use super::*;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, Incarnation, PREFIX_BYTES, PhysicalDb};
use crate::types::KeyHasher;

fn with_key<R>(key: &[u8], f: impl FnOnce(&RecordKey<'_>) -> R) -> R {
    let hasher = KeyHasher::new(&[2; 16]);
    f(&RecordKey::new(
        &hasher,
        PhysicalDb(0),
        hasher.position(key),
        key,
    ))
}

fn contents(set: &FrozenSet) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
    let records = set.records().map(|record| set.record(record));
    records
        .map(|(key, value)| {
            (
                key[PREFIX_BYTES..].to_vec(),
                value.map(|value| value.to_vec()),
            )
        })
        .collect()
}

#[test]
fn a_record_that_is_created_and_deleted_is_not_written() {
    let mut set = WriteSet::default();
    with_key(b"old", |key| set.put(key, &[b"1"], false));
    with_key(b"deleted and new", |key| set.delete(key));
    for name in [&b"deleted and new"[..], b"new", b"grows", b"stays"] {
        with_key(name, |key| set.put(key, &[b"1"], true));
    }
    with_key(b"grows", |key| set.put(key, &[&[0; 100]], false));
    for name in [&b"old"[..], b"deleted and new", b"new", b"grows"] {
        with_key(name, |key| set.delete(key));
    }
    let expected = [
        (b"deleted and new".to_vec(), None),
        (b"old".to_vec(), None),
        (b"stays".to_vec(), Some(b"1".to_vec())),
    ];
    assert_eq!(contents(&set.freeze(&[], |_| None)), expected.into());
}

#[test]
fn a_head_is_replaced_only_by_one_of_the_same_length() {
    let mut set = WriteSet::default();
    with_key(b"key", |key| {
        assert!(!set.replace_head(key, b"new ", b"value"));
        set.put_large(key, b"key", 9, false);
        assert!(!set.replace_head(key, b"new ", b"value"));
        set.put(key, &[b"old ", b"value"], false);
        assert!(set.replace_head(key, b"new ", b"value"));
        assert!(!set.replace_head(key, b"longer ", b"value"));
    });
    let expected = [(b"key".to_vec(), Some(b"new value".to_vec()))];
    assert_eq!(contents(&set.freeze(&[], |_| None)), expected.into());
}

#[test]
fn the_last_write_of_a_key_counts() {
    let mut set = WriteSet::default();
    let mut expected = BTreeMap::new();
    for round in 0..4usize {
        for n in 0..3000usize {
            let key = format!("key{n}").into_bytes();
            let action = (n * 7 + round * 3) % 5;
            with_key(&key, |record_key| match action {
                0 => {
                    set.delete(record_key);
                    expected.insert(key.clone(), None);
                }
                1 => {
                    set.put_large(record_key, &key, 9000, false);
                    expected.insert(key.clone(), Some([&b"H"[..], &key].concat()));
                }
                _ => {
                    let payload = vec![b'p'; n % 40 * (round + 1)];
                    set.put(record_key, &[b"head", &payload], false);
                    expected.insert(key.clone(), Some([&b"head"[..], &payload].concat()));
                }
            });
            let pending = with_key(&key, |record_key| set.records.pending(record_key));
            assert_eq!(
                pending,
                Some(if action == 0 {
                    LastWrite::Delete
                } else {
                    LastWrite::Put
                })
            );
        }
    }
    assert_eq!(set.len(), 3000);
    assert_eq!(
        with_key(b"absent", |record_key| set.records.pending(record_key)),
        None
    );
    let marked = expected
        .values()
        .flatten()
        .filter(|value| value.starts_with(b"H"))
        .count();
    assert_eq!((set.large.len(), set.large_bytes), (marked, marked * 9000));
    let frozen = set.freeze(&[], |key| {
        Some(SharedValue {
            head: SmallVec::from(b"H"),
            bytes: Arc::new(key.to_vec()),
        })
    });
    assert_eq!(contents(&frozen), expected);
    assert_eq!(
        with_key(b"key1", |record_key| frozen.records.pending(record_key)),
        Some(if expected[&b"key1"[..]].is_none() {
            LastWrite::Delete
        } else {
            LastWrite::Put
        })
    );
}

#[test]
fn overwriting_in_place_costs_no_memory() {
    let mut set = WriteSet::default();
    for n in 0..10_000u64 {
        with_key(b"counter", |key| {
            set.put(key, &[b"h", n.to_string().as_bytes()], false)
        });
    }
    assert!(set.size_bytes() < 500, "{}", set.size_bytes());
}

#[test]
fn a_key_larger_than_a_chunk_is_kept() {
    let hasher = KeyHasher::new(&[2; 16]);
    let long = vec![b'k'; 3 << 20];
    let position = Position { slot: 1, hash: 1 };
    let mut key = RecordKey::new(&hasher, PhysicalDb(0), position, b"");
    key.rest = (&long).into();
    let mut set = WriteSet::default();
    set.put(&key, &[b"h", b"value"], false);
    assert_eq!(
        contents(&set.freeze(&[], |_| None))[&long],
        Some(b"hvalue".to_vec())
    );
}

const PLACE: ElementPlace = ElementPlace {
    slot: 1,
    db: PhysicalDb(0),
    incarnation: Incarnation(4),
};

type RecordList = Vec<(Bytes, Option<Bytes>)>;

const ALL: KeyRange<'static> = (Bound::Unbounded, Bound::Unbounded);

#[test]
fn elements_are_sorted_on_demand_and_overwrites_cost_no_memory() {
    let hasher = KeyHasher::new(&[2; 16]);
    let mut set = WriteSet::default();
    let write = |set: &mut WriteSet, number: u32, value: &[u8]| {
        let key = RecordKey::element(&hasher, PLACE, number.wrapping_mul(0x9e37_79b9), b"m");
        set.put(&key, &[value], false);
    };
    let elements = |set: &WriteSet| -> RecordList {
        set.records.range(&PLACE.prefix(), ALL).unwrap().collect()
    };
    assert!(set.records.range(&PLACE.prefix(), ALL).is_none());
    (0..100).for_each(|number| write(&mut set, number, b"1"));
    assert_eq!(elements(&set).len(), 100);
    (100..200).for_each(|number| write(&mut set, number, b"1"));
    let before = set.memory_bytes();
    for _ in 0..50 {
        (0..200).for_each(|number| write(&mut set, number, b"2"));
    }
    assert_eq!(set.memory_bytes(), before);
    for round in 0..2 {
        let found = elements(&set);
        assert_eq!(found.len(), 200);
        assert!(found.is_sorted_by(|(a, _), (b, _)| a < b));
        let longer: &[u8] = if round == 0 { b"2" } else { &[b'3'; 900] };
        assert!(
            found
                .iter()
                .all(|(_, value)| value.as_deref() == Some(longer))
        );
        // The records grow and move: once while a sorted index exists, and before another is built.
        (0..200).for_each(|number| write(&mut set, number, &[b'3'; 900]));
    }
    let ordered = set.memory_bytes();
    set.forget_orders(&PLACE.prefix());
    assert!(set.memory_bytes() < ordered);
    assert_eq!(elements(&set).len(), 200);
}

/// A score order that was built early and kept up to date equals one built at the end, and equals what the checkpoint writes.
#[test]
fn the_order_of_scores_is_what_a_checkpoint_writes() {
    let hasher = KeyHasher::new(&[2; 16]);
    let mut sets = [WriteSet::default(), WriteSet::default()];
    let by_score = |set: &WriteSet| -> RecordList {
        let found = set.records.by_score(&PLACE.prefix(), ALL);
        found.into_iter().flatten().collect()
    };
    let scores = [0.0, -0.0, 1.5, -7.0, f64::INFINITY];
    let mut state = 1;
    let mut now: Vec<Option<f64>> = (0..40).map(|n| (n % 2 == 0).then_some(3.0)).collect();
    for _ in 0..2000 {
        let member = storage::random::next(&mut state) as usize % now.len();
        let to = scores
            .get(storage::random::next(&mut state) as usize % 7)
            .copied();
        let name = format!("member{member}").into_bytes();
        let key = RecordKey::element(&hasher, PLACE, hasher.hash(&name), &name);
        for set in &mut sets {
            match (to, now[member]) {
                (Some(to), old) => set.put_score(&key, &[0], to, old),
                (None, Some(old)) => set.delete_score(&key, 1, old),
                (None, None) => {}
            }
        }
        now[member] = to;
        by_score(&sets[0]);
    }
    let [early, late] = sets;
    let expected = by_score(&early);
    assert!(expected.len() > 40, "{}", expected.len());
    assert_eq!(by_score(&late), expected);
    let frozen = late.freeze(&[], |_| None);
    let written: RecordList = super::rank_records(&[frozen]).range(&[], &[]).collect();
    assert_eq!(written, expected);
}
