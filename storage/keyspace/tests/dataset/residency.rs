//! What is in memory: completeness, loading, dropping, and what each costs the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use keyspace::dataset::{Dataset, Expiry, FlushedRecords, KeyNeed, SweepCursor};
use parking_lot::Mutex;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, FallibleRecords, Reader, Scan, WriteBatch};
use storage::ids::{DbIndex, FIRST_REGION};

use super::support::Bench;

/// Counts the reads of another engine.
pub(super) struct Counting {
    inner: Arc<MemoryEngine>,
    pub(super) gets: AtomicU64,
    pub(super) scan_starts: Mutex<Vec<Vec<u8>>>,
}

impl Reader for Counting {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Bytes>> {
        self.gets.fetch_add(1, Ordering::Relaxed);
        self.inner.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.scan_starts.lock().push(start.to_vec());
        self.inner.scan(start, end)
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.inner.scan_back(start, end)
    }
}

impl Engine for Counting {
    fn write(&self, batch: WriteBatch, durability: Durability) -> storage::Result<()> {
        self.inner.write(batch, durability)
    }

    fn sync(&self) -> storage::Result<()> {
        self.inner.sync()
    }

    fn try_ingest(&self, records: FallibleRecords<'_>) -> storage::Result<()> {
        self.inner.try_ingest(records)
    }

    fn check_room(&self, bytes: u64) -> storage::Result<()> {
        self.inner.check_room(bytes)
    }

    fn forget(&self, start: &[u8], end: &[u8]) {
        self.inner.forget(start, end);
    }

    fn view(&self) -> Arc<dyn Reader> {
        self.inner.view()
    }

    fn disk_bytes(&self) -> u64 {
        self.inner.disk_bytes()
    }
}

pub(super) fn counting() -> (Bench, Arc<Counting>) {
    let engine = Arc::new(Counting {
        inner: MemoryEngine::new(),
        gets: AtomicU64::new(0),
        scan_starts: Mutex::default(),
    });
    let mut bench = Bench::memory();
    bench.engine = Arc::clone(&engine) as Arc<dyn Engine>;
    bench.reopen();
    (bench, engine)
}

fn key(n: usize) -> Vec<u8> {
    format!("key:{n}").into_bytes()
}

fn add_scores(bench: &mut Bench, name: &[u8], members: usize) {
    let added = bench.entry(0, |txn| {
        txn.edit_zset(name, |set, edit| {
            for n in 0..members {
                set.insert(&key(n), n as f64, edit);
            }
        })
    });
    added.unwrap();
}

#[test]
fn a_collection_that_is_gone_before_the_checkpoint_is_not_written() {
    let mut bench = Bench::memory();
    add_scores(&mut bench, b"z", 500);
    bench.entry(0, |txn| txn.remove(b"z")).unwrap();
    add_scores(&mut bench, b"z", 200);
    bench.checkpoint();
    assert_eq!(bench.engine.scan(&[1], &[2]).count(), 1 + 2 * 200);
}

#[test]
fn a_cleanup_resumes_after_the_last_deleted_record() {
    let (mut bench, engine) = counting();
    add_scores(&mut bench, b"z", 30_000);
    bench.checkpoint();
    bench.entry(0, |txn| txn.remove(b"z")).unwrap();
    bench.checkpoint();
    engine.scan_starts.lock().clear();
    assert!(bench.live_records().iter().all(|(key, _)| key[0] != 1));
    let starts = engine.scan_starts.lock();
    assert!(starts[0] < starts[1], "{starts:?}");
}

#[test]
fn while_memory_is_complete_a_miss_costs_no_disk_read() {
    let (mut bench, engine) = counting();
    (0..1000).for_each(|n| bench.set(&key(n), b"value"));
    bench.checkpoint();
    bench.reopen();
    while bench.dataset.load_next(100).unwrap() {}
    let before = engine.gets.load(Ordering::Relaxed);
    for n in 0..3000 {
        assert_eq!(bench.get(0, &key(n)).is_some(), n < 1000);
        bench.set(&key(n), b"other");
    }
    bench.checkpoint();
    assert_eq!(engine.gets.load(Ordering::Relaxed), before);
    assert_eq!(bench.dataset.stats().resident, 3000);
}

#[test]
fn a_frequently_used_cold_key_is_promoted_once() {
    let (mut bench, engine) = counting();
    (0..100).for_each(|n| bench.set(&key(n), b"value"));
    bench.checkpoint();
    bench.reopen();
    let opened = engine.gets.load(Ordering::Relaxed);
    assert_eq!(bench.get(0, &key(7)).as_deref(), Some(&b"value"[..]));
    assert_eq!(bench.get(0, b"absent"), None);
    assert_eq!(bench.dataset.stats().resident, 0);
    let uses = (1..1000).find(|_| {
        assert!(bench.get(0, &key(7)).is_some());
        let read = engine.gets.load(Ordering::Relaxed);
        let is_promoted = bench.dataset.promote(100, false).unwrap() > 0;
        assert_eq!(
            engine.gets.load(Ordering::Relaxed),
            read,
            "no read under the exclusive lock"
        );
        is_promoted
    });
    assert!(uses.is_some_and(|uses| uses < 100), "{uses:?}");
    assert_eq!(bench.dataset.stats().resident, 1);
    let promoted = engine.gets.load(Ordering::Relaxed);
    assert!(promoted > opened);
    assert!(bench.get(0, &key(7)).is_some());
    assert_eq!(engine.gets.load(Ordering::Relaxed), promoted);
}

#[test]
fn a_promotion_does_not_restore_a_stale_value() {
    let delete = |bench: &mut Bench| assert!(bench.entry(0, |txn| txn.remove(b"{a}read")).unwrap());
    let overwrite = |bench: &mut Bench| bench.set(b"{a}read", b"new");
    let flush = |bench: &mut Bench| bench.entry(0, |txn| txn.flush_db());
    let changes: [(fn(&mut Bench), _); 3] = [
        (delete, None),
        (overwrite, Some(&b"new"[..])),
        (flush, None),
    ];
    for (change, expected) in changes {
        for is_saved in [false, true] {
            let (mut bench, _) = counting();
            // The other key keeps the slot incomplete.
            [b"{a}read", b"{a}cold"]
                .iter()
                .for_each(|key| bench.set(*key, b"old"));
            bench.checkpoint();
            bench.reopen();
            (0..100).for_each(|_| assert!(bench.get(0, b"{a}read").is_some()));
            change(&mut bench);
            if is_saved {
                bench.checkpoint();
                bench.dataset.drop_all_clean();
            }
            assert!(bench.dataset.promote(100, false).unwrap() > 0);
            assert_eq!(bench.get(0, b"{a}read").as_deref(), expected);
        }
    }
}

/// Replicas would differ if the decision depended on what each has in memory.
#[test]
fn a_collection_is_too_large_from_the_same_limit_in_memory_and_on_disk() {
    let (mut bench, _) = counting();
    let members = || {
        (0..3000_usize).map(|n| {
            (
                n,
                format!("{n}{}", "-".repeat(n % 50 * n % 7 * 50)).into_bytes(),
            )
        })
    };
    bench
        .entry(0, |txn| {
            txn.edit_set(b"set", |set, edit| {
                members().for_each(|(_, member)| _ = set.insert(&member, edit));
            })?;
            txn.edit_hash(b"hash", |hash, edit| {
                members().for_each(|(n, member)| _ = hash.set(&key(n), &member, edit));
            })?;
            txn.edit_zset(b"zset", |zset, edit| {
                members().for_each(|(n, member)| _ = zset.insert(&member, n as f64, edit));
            })
        })
        .unwrap();
    let least_limits = |bench: &mut Bench| {
        [&b"set"[..], b"hash", b"zset"].map(|key| {
            let (mut low, mut high) = (0_u64, 1 << 24);
            while low < high {
                let limit = low.midpoint(high);
                match bench
                    .entry(0, |txn| txn.are_too_large(&[(key, None)], limit))
                    .unwrap()
                {
                    true => low = limit + 1,
                    false => high = limit,
                }
            }
            low
        })
    };
    bench.checkpoint();
    let in_memory = least_limits(&mut bench);
    assert_eq!(bench.dataset.drop_all_clean(), 3);
    assert_eq!(least_limits(&mut bench), in_memory);
    assert!(in_memory.iter().all(|limit| *limit > 3000 * 36));
}

/// On average one use in eight loads a string. The larger a collection is, the more rarely a use of its parts loads it.
#[test]
fn a_cold_key_used_once_stays_on_disk() {
    let (mut bench, _) = counting();
    (0..8000).for_each(|n| bench.set(&key(n), b"value"));
    bench
        .entry(0, |txn| {
            txn.edit_hash(b"hash", |hash, edit| {
                (0..1000).for_each(|n| {
                    hash.set(&key(n), b"value", edit);
                });
            })
        })
        .unwrap();
    bench.checkpoint();
    bench.reopen();
    for n in 0..8000 {
        assert!(bench.get(0, &key(n)).is_some());
    }
    while bench.dataset.promote(1000, false).unwrap() > 0 {}
    let loaded = bench.dataset.stats().resident;
    assert!((800..1200).contains(&loaded), "{loaded} of 8000");
    let uses = (1..5000).find(|n| {
        let field = key(n % 1000);
        let mut view = bench.view(0);
        view.focus([KeyNeed::new(b"hash", [&field[..]])], 0);
        assert!(view.lookup(b"hash").unwrap().is_some());
        drop(view);
        bench.dataset.promote(1, false).unwrap() > 0
    });
    assert!(uses.is_some_and(|uses| uses > 8), "{uses:?}");
    assert_eq!(bench.dataset.stats().resident, loaded + 1);
}

#[test]
fn above_the_limit_long_unused_values_leave_memory() {
    let (mut bench, _) = counting();
    for n in 0..20_000 {
        bench.set(&key(n), &[b'v'; 100]);
    }
    bench.checkpoint();
    bench.now_ms += 60_000;
    // An entry moves the data set's clock; every tenth key is used.
    bench.set(b"clock", b"x");
    bench.checkpoint();
    for n in (0..20_000).step_by(10) {
        assert!(bench.get(0, &key(n)).is_some());
    }
    let full = bench.dataset.memory_used();
    bench.limit(|it| it.maxmemory_bytes = full * 6 / 10);
    let mut calls = 0;
    while bench.dataset.memory_used() > full * 6 / 10 {
        assert!(bench.dataset.drop_cold(64) <= 64);
        calls += 1;
        assert!(calls < 2000, "it comes to an end");
    }
    assert_eq!(
        bench.dataset.drop_cold(64),
        0,
        "below the limit nothing is dropped"
    );
    let stats = bench.dataset.stats();
    assert_eq!(stats.keys[0], 20_001);
    assert!(
        stats.dropped > 5000 && stats.dropped + stats.resident == 20_001,
        "{stats:?}"
    );
    let memory_only = |n: usize| bench.view(0).peek(&key(n)).unwrap().unwrap().freq() > 0;
    let used: usize = (0..20_000).step_by(10).filter(|&n| memory_only(n)).count();
    let unused = (1..20_000).step_by(10).filter(|&n| memory_only(n)).count();
    assert!(
        used > 1900 && unused < 1700,
        "used {used}, unused {unused} of 2000 stayed"
    );
    assert!(!bench.dataset.load_next(10).unwrap() || bench.dataset.memory_used() <= full * 6 / 10);
}

#[test]
fn room_is_made_for_incoming_data_up_to_half_of_memory() {
    let mut bench = Bench::memory();
    (0..20_000).for_each(|n| bench.set(&key(n), &[b'v'; 100]));
    bench.checkpoint();
    let full = bench.dataset.memory_used();
    bench.limit(|it| it.maxmemory_bytes = full);
    let left_after = |bench: &mut Bench| {
        while bench.dataset.drop_cold(1000) > 0 {}
        bench.dataset.memory_used() * 100 / full
    };
    let mut headroom = bench.dataset.capacity().headroom();
    assert_eq!(left_after(&mut bench), 100);
    headroom.set(full / 4);
    assert!((70..=75).contains(&left_after(&mut bench)));
    headroom.set(full * 10);
    let half = left_after(&mut bench);
    assert!((45..=50).contains(&half), "{half}");
    drop(headroom);
    bench.limit(|it| it.maxmemory_bytes = full * 6 / 10);
    assert_eq!(left_after(&mut bench), half, "it was given back");
}

#[test]
fn values_are_never_dropped_before_they_are_durable() {
    let (mut bench, engine) = counting();
    (0..2000).for_each(|n| bench.set(&key(n), b"first"));
    let checkpoint = bench.dataset.freeze().unwrap();
    (0..500).for_each(|n| bench.set(&key(n), b"second"));
    bench.limit(|it| it.maxmemory_bytes = 1);
    assert_eq!(bench.dataset.drop_cold(10_000), 0);
    assert_eq!(bench.dataset.drop_all_clean(), 0);
    let done = checkpoint.run(&*engine).unwrap();
    assert_eq!(
        bench.dataset.drop_all_clean(),
        0,
        "durable, but not known to be"
    );
    bench.dataset.checkpoint_done(done);
    assert_eq!(bench.dataset.drop_all_clean(), 1500);
    for n in 0..2000 {
        assert_eq!(
            bench.get(0, &key(n)).unwrap(),
            if n < 500 { &b"second"[..] } else { b"first" }
        );
    }
}

#[test]
fn a_blind_write_of_a_cold_key_counts_it_once() {
    let (mut bench, _) = counting();
    let at_ms = bench.now_ms + 1000;
    bench
        .entry(0, |txn| txn.set_string(b"{t}a", b"1", Expiry::AtMs(at_ms)))
        .unwrap();
    bench.set(b"{t}b", b"2");
    bench.checkpoint();
    bench.reopen();
    assert_eq!((bench.view(0).len(), bench.view(0).expires_len()), (2, 1));
    bench
        .entry(0, |txn| txn.set_string(b"{t}a", b"3", Expiry::Keep))
        .unwrap();
    bench.set(b"{t}c", b"4");
    assert_eq!((bench.view(0).len(), bench.view(0).expires_len()), (3, 1));
    assert_eq!(
        bench.view(0).peek(b"{t}a").unwrap().unwrap().expire_at_ms(),
        Some(at_ms)
    );
    bench.set(b"{t}a", b"5");
    assert_eq!((bench.view(0).len(), bench.view(0).expires_len()), (3, 0));
    assert!(bench.entry(0, |txn| txn.remove(b"{t}b")).unwrap());
    assert_eq!(
        bench.get(0, b"{t}b"),
        None,
        "the deletion hides the record on disk"
    );
    bench.checkpoint();
    bench.reopen();
    assert_eq!((bench.view(0).len(), bench.get(0, b"{t}b")), (2, None));
}

#[test]
fn a_flush_hides_records_and_names_them_obsolete_once_durable() {
    let (mut bench, engine) = counting();
    let obsolete = FlushedRecords::default();
    bench.dataset.set_obsolete(obsolete.clone());
    (0..100).for_each(|n| bench.set(&key(n), b"value"));
    bench.checkpoint();
    bench.entry(0, |txn| {
        txn.set_string(b"before", b"x", Expiry::Clear).unwrap();
        txn.flush_db();
        txn.set_string(b"after", b"y", Expiry::Clear).unwrap();
    });
    assert_eq!(bench.dataset.take_garbage().len(), 1);
    let hidden = || {
        let records = engine.scan(&[1], &[2]).map(Result::unwrap);
        records
            .filter(|(key, value)| obsolete.is_obsolete(key, value))
            .count()
    };
    assert_eq!(hidden(), 0, "a crash now would bring them back");
    assert_eq!(
        (
            bench.view(0).len(),
            bench.get(0, &key(1)),
            bench.get(0, b"before")
        ),
        (1, None, None)
    );
    bench.checkpoint();
    assert_eq!(hidden(), 100);
    bench.reopen();
    assert_eq!((bench.view(0).len(), bench.get(0, &key(1))), (1, None));
    assert_eq!(bench.get(0, b"after").as_deref(), Some(&b"y"[..]));
    let reopened = FlushedRecords::default();
    bench.dataset.set_obsolete(reopened.clone());
    assert_eq!(
        engine
            .scan(&[1], &[2])
            .filter(|pair| pair.as_ref().is_ok_and(|(k, v)| reopened.is_obsolete(k, v)))
            .count(),
        100
    );
    while bench.dataset.load_next(10).unwrap() {}
    assert_eq!(bench.dataset.stats().resident, 1);
}

#[test]
fn warm_up_stops_at_the_limit_and_continues_when_it_is_raised() {
    let (mut bench, _) = counting();
    (0..5000).for_each(|n| bench.set(&key(n), &[b'v'; 200]));
    bench.checkpoint();
    bench.options.limits.maxmemory_bytes = 1_500_000;
    bench.reopen();
    while bench.dataset.load_next(50).unwrap() {}
    let loaded = bench.dataset.stats().resident;
    assert!(loaded > 100 && loaded < 5000, "{loaded}");
    bench.limit(|it| it.maxmemory_bytes = 0);
    while bench.dataset.load_next(50).unwrap() {}
    assert_eq!(bench.dataset.stats().resident, 5000);
}

/// Sixty values of about 100 KB, on disk only.
fn with_large_values(are_hashes: bool) -> Bench {
    let mut bench = Bench::memory();
    for n in 0..60 {
        if !are_hashes {
            bench.set(&key(n), &[b'v'; 100_000]);
            continue;
        }
        let filled = bench.entry(0, |txn| {
            txn.edit_hash(&key(n), |hash, edit| {
                for field in 0..100 {
                    hash.set(&key(field), &[b'v'; 1000], edit);
                }
            })
        });
        filled.unwrap();
    }
    bench.checkpoint();
    bench.reopen();
    bench
}

/// Calls `load` until it has no more to do. No call may load more than a few values, and in the end all are in memory.
fn assert_loads_in_slices(dataset: &mut Dataset, mut load: impl FnMut(&mut Dataset) -> bool) {
    let mut goes_on = true;
    while goes_on {
        let before = dataset.stats().resident;
        goes_on = load(dataset);
        let loaded = dataset.stats().resident - before;
        assert!(loaded <= 3, "{loaded} under one lock");
    }
    assert_eq!(dataset.stats().resident, 60);
}

#[test]
fn large_values_are_loaded_a_few_at_a_time() {
    for are_hashes in [false, true] {
        let mut bench = with_large_values(are_hashes);
        assert_loads_in_slices(&mut bench.dataset, |it| it.load_next(256).unwrap());
        bench.reopen();
        for n in (0..60).cycle().take(6000) {
            assert!(bench.view(0).lookup(&key(n)).unwrap().is_some());
        }
        assert_loads_in_slices(&mut bench.dataset, |it| it.promote(256, false).unwrap() > 0);
    }
}

#[test]
fn warm_up_ends_when_memory_has_been_full() {
    let mut bench = with_large_values(true);
    bench.options.limits.maxmemory_bytes = 3 << 20;
    bench.reopen();
    // As the apply worker does: dropping makes room again.
    while bench.dataset.load_next(1).unwrap() | (bench.dataset.drop_cold(1024) > 0) {}
    let stats = bench.dataset.stats();
    assert!(
        stats.dropped > 0 && stats.dropped + stats.resident < 35,
        "{stats:?}"
    );
}

#[test]
fn a_system_record_of_no_database_is_corrupt() {
    let (bench, engine) = counting();
    let mut batch = WriteBatch::new();
    let key = storage::keys::system_record(FIRST_REGION, b"n\x20\x00");
    batch.put(key, Bytes::from_static(&[0; 128]));
    engine.write(batch, Durability::Synced).unwrap();
    assert!(Dataset::open(FIRST_REGION, engine, bench.options.clone()).is_err());
}

#[test]
fn opening_a_damaged_record_is_an_error_and_not_a_missing_key() {
    let (mut bench, engine) = counting();
    bench.set(b"k", b"v");
    bench.checkpoint();
    let (record, _) = engine.scan(&[1], &[2]).next().unwrap().unwrap();
    let mut batch = WriteBatch::new();
    batch.put(record, Bytes::from_static(&[1]));
    engine.write(batch, Durability::Synced).unwrap();
    bench.reopen();
    assert!(bench.view(0).lookup(b"k").is_err());
    assert!(bench.dataset.load_next(10).is_err());
    assert!(Dataset::open(FIRST_REGION, engine, bench.options.clone()).is_ok());
}

/// A sweep in slices of any size finds every key once, in every database, and spares what changed.
#[test]
fn expired_keys_on_disk_are_found() {
    let mut bench = Bench::lsm();
    let at_ms = bench.now_ms + 10;
    for number in 0..300_u32 {
        let key = format!("key:{number}");
        let expiry = match number % 3 {
            0 => Expiry::AtMs(at_ms),
            1 => Expiry::AtMs(at_ms + 1_000_000),
            _ => Expiry::Clear,
        };
        bench.entry((number % 5) as u8, |txn| {
            txn.set_string(key.as_bytes(), b"v", expiry).unwrap();
        });
    }
    let long = vec![b'l'; 100_000];
    bench
        .entry(1, |txn| txn.set_string(&long, b"v", Expiry::AtMs(at_ms)))
        .unwrap();
    bench
        .entry(0, |txn| txn.swap_db(DbIndex(1), DbIndex(9)))
        .expect("exchanged");
    assert!(!bench.dataset.has_cold_keys());
    bench.checkpoint();
    bench.reopen();
    assert!(bench.dataset.has_cold_keys());
    bench.entry(0, |txn| {
        // In memory, or changed since: not this search's.
        assert!(txn.set_expiry(b"key:0", None).unwrap());
        assert!(txn.remove(b"key:15").unwrap());
    });
    for budget in [1, 7, 20, 100, 100_000] {
        let mut found = Vec::new();
        let mut next = Some(SweepCursor::default());
        while let Some(from) = next {
            let swept = bench
                .dataset
                .expired_on_disk(from, at_ms + 1, budget)
                .unwrap();
            assert!(swept.cost <= budget + 17);
            found.extend(swept.expired);
            next = swept.next;
        }
        assert_eq!(found.len(), 100 - 2 + 1, "by {budget}");
        assert!(
            found
                .iter()
                .all(|key| key.expire_at_ms == at_ms && key.db != 1)
        );
        found.sort_by(|a, b| (a.db, &a.key).cmp(&(b.db, &b.key)));
        found.dedup();
        assert_eq!(found.len(), 99, "each once, by {budget}");
        assert!(found.iter().any(|key| key.db == 9 && key.key == long));
    }
    let before = bench
        .dataset
        .expired_on_disk(SweepCursor::default(), at_ms, 100_000);
    assert!(before.unwrap().expired.is_empty(), "not before their time");
}

#[test]
fn a_collection_that_fills_memory_is_dropped_although_it_is_in_use() {
    let mut bench = Bench::memory();
    (0..8).for_each(|n| bench.set(&key(n), b"unsaved, and used long ago"));
    bench.now_ms += 1_000_000;
    bench.entry(0, |txn| {
        let filled = txn.edit_set(b"busy", |set, edit| {
            (0..20_000).all(|n| set.insert(&key(n), edit))
        });
        assert!(filled.unwrap());
    });
    let used = bench.dataset.data_bytes();
    bench.limit(|it| it.maxmemory_bytes = used / 2);
    assert_eq!(bench.dataset.drop_cold(100), 1);
    assert!(bench.dataset.is_cold(DbIndex(0), b"busy"));
}
