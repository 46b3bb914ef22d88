//! Cold keys and their fields are found as soon as they expire, without a checkpoint and without a sweep.

use keyspace::dataset::{Expiry, KeyNeed, SweepCursor, Txn};
use keyspace::types::Expiring;
use storage::ids::DbIndex;
use storage::proto::command::ExpiredKey;

use super::support::Bench;

/// The capacity of the schedule without `maxmemory`.
const SCHEDULED: u64 = 4096;
/// When the keys of a test expire: 100 ms after the start.
const DUE_MS: u64 = 1_000_100;

/// The scheduled keys that have expired.
pub(super) fn scheduled(bench: &Bench) -> Vec<ExpiredKey> {
    let due = || bench.dataset.expired_on_schedule(bench.now_ms).unwrap();
    std::iter::from_fn(due).flatten().collect()
}

fn swept(bench: &Bench) -> Vec<ExpiredKey> {
    let (dataset, from) = (&bench.dataset, SweepCursor::default());
    let swept = dataset.expired_on_disk(from, bench.now_ms, usize::MAX);
    swept.unwrap().expired
}

/// A large hash, in memory and not saved.
fn with_hash() -> Bench {
    let mut bench = Bench::memory().raised();
    let filled = bench.entry(0, |txn| {
        txn.edit_hash(b"hash", |hash, edit| {
            for field in [b"a", b"b"] {
                hash.set(field, &[0; 1000], edit);
            }
        })
    });
    filled.unwrap();
    bench
}

/// A large hash that is saved and cold.
fn with_cold_hash() -> Bench {
    let mut bench = with_hash();
    bench.checkpoint();
    bench.dataset.drop_all_clean();
    bench
}

fn expire_key(txn: &mut Txn<'_>, at_ms: Option<u64>) {
    txn.focus([KeyNeed::new(b"hash", [])]);
    assert!(txn.set_expiry(b"hash", at_ms).unwrap());
}

fn expire_field(txn: &mut Txn<'_>) {
    txn.focus([KeyNeed::new(b"hash", [&b"a"[..]])]);
    let edited = txn.edit_hash(b"hash", |hash, edit| {
        hash.set_expiry(b"a", Some(DUE_MS), edit)
    });
    assert!(edited.unwrap());
}

/// Checks that the only key is found right after `DUE_MS`, and until it is removed.
#[track_caller]
fn assert_on_time(mut bench: Bench, (db, key): (u8, &str), fields: bool) {
    assert_eq!(bench.dataset.stats().resident, 0);
    bench.now_ms = DUE_MS;
    assert_eq!(scheduled(&bench), []);
    let expected = [ExpiredKey {
        db: db.into(),
        key: key.to_owned().into(),
        expire_at_ms: DUE_MS,
        fields,
    }];
    for late_ms in [1, 100] {
        bench.now_ms = DUE_MS + late_ms;
        assert_eq!(scheduled(&bench), expected);
    }
    let removed = bench.entry(db, |txn| match fields {
        true => txn.remove_expired_fields(key.as_bytes()),
        false => txn.remove_expired(key.as_bytes(), DUE_MS).map(drop),
    });
    removed.unwrap();
    bench.now_ms += 100;
    assert_eq!(scheduled(&bench), []);
}

#[test]
fn an_unsaved_expiry_of_a_cold_collection_or_field_is_on_time() {
    for (fields, is_set_in_memory) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut bench = match is_set_in_memory {
            true => with_hash(),
            false => with_cold_hash(),
        };
        bench.entry(0, |txn| match fields {
            true => expire_field(txn),
            false => expire_key(txn, Some(DUE_MS)),
        });
        bench.dataset.drop_all_clean();
        assert_on_time(bench, (0, "hash"), fields);
    }
}

#[test]
fn an_expiry_follows_a_cold_collection_to_a_key_that_the_disk_does_not_have() {
    for to in [(0, "other"), (1, "hash")] {
        let mut bench = with_cold_hash();
        bench.entry(0, |txn| expire_key(txn, Some(DUE_MS)));
        let moved = bench.entry(0, |txn| match to {
            (0, key) => txn.rename(b"hash", key.as_bytes()),
            (db, _) => txn.move_to(b"hash", DbIndex(db), false),
        });
        assert!(moved.unwrap());
        assert_on_time(bench, to, false);
    }
}

#[test]
fn a_field_is_on_time_after_an_earlier_expiry_of_its_key_was_cleared() {
    let mut bench = with_cold_hash();
    bench.entry(0, |txn| expire_key(txn, Some(DUE_MS - 50)));
    bench.entry(0, expire_field);
    bench.entry(0, |txn| expire_key(txn, None));
    assert_on_time(bench, (0, "hash"), true);
}

#[test]
fn the_sweep_finds_an_unsaved_expiry_that_the_schedule_has_left_to_it() {
    let mut bench = with_cold_hash();
    bench.entry(0, |txn| expire_key(txn, Some(DUE_MS)));
    bench.now_ms = DUE_MS + 20_000;
    assert_eq!(scheduled(&bench), []);
    assert_eq!(swept(&bench).len(), 1);
}

#[test]
fn the_sweep_schedules_further_keys_before_they_expire() {
    let mut bench = Bench::memory().raised();
    bench.entry(0, |txn| {
        for number in 0..SCHEDULED + 100 {
            let expiry = Expiry::AtMs(DUE_MS + number);
            txn.set_string(&number.to_be_bytes(), b"v", expiry).unwrap();
        }
    });
    bench.checkpoint();
    bench.dataset.drop_all_clean();
    bench.now_ms = DUE_MS + SCHEDULED;
    let earliest = scheduled(&bench);
    assert_eq!(earliest.len() as u64, SCHEDULED);
    bench.entry(0, |txn| {
        for key in earliest {
            assert!(txn.remove_expired(&key.key, key.expire_at_ms).unwrap());
        }
    });
    bench.now_ms += 100;
    assert_eq!(scheduled(&bench), [], "the others did not fit");
    bench.now_ms -= 100;
    assert_eq!(swept(&bench), []);
    bench.now_ms += 100;
    assert_eq!(scheduled(&bench).len(), 100);
}
