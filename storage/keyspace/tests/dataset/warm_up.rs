//! Loading the keys after a start: what it costs the disk, and what happens to keys that change between its steps.

use std::sync::atomic::Ordering;

use keyspace::dataset::{Expiry, LoadBatch};
use storage::ids::DbIndex;

use super::residency::{Counting, counting};
use super::support::Bench;

const BATCH_KEYS: usize = 100;

fn key(n: usize) -> Vec<u8> {
    format!("key:{n}").into_bytes()
}

/// The lookups and scans of the engine so far.
fn reads(engine: &Counting) -> (u64, usize) {
    let gets = engine.gets.load(Ordering::Relaxed);
    (gets, engine.scan_starts.lock().len())
}

/// Loads as the server does, and returns the number of batches. The steps that hold the lock must not read the disk.
fn load_all(bench: &mut Bench, engine: &Counting) -> usize {
    let mut batches = 0;
    let mut before = reads(engine);
    while let Some(mut batch) = bench.dataset.next_batch(BATCH_KEYS).unwrap() {
        assert_eq!(reads(engine), before, "while choosing a batch");
        batch.read().unwrap();
        before = reads(engine);
        bench.dataset.install_batch(&mut batch).unwrap();
        assert_eq!(reads(engine), before, "while inserting a batch");
        batches += 1;
    }
    batches
}

/// Restarts from a checkpoint, and forgets the reads so far.
fn restart(bench: &mut Bench, engine: &Counting) {
    bench.checkpoint();
    bench.reopen();
    engine.gets.store(0, Ordering::Relaxed);
    engine.scan_starts.lock().clear();
}

/// The three ways in which a value is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Flat,
    Detached,
    Elements,
}

const SHAPES: [Shape; 3] = [Shape::Flat, Shape::Detached, Shape::Elements];

/// Creates or changes a value. Each `version` gives another content.
fn write(bench: &mut Bench, name: &[u8], shape: Shape, version: u8) {
    match shape {
        Shape::Flat => bench.set(name, &[version; 200]),
        Shape::Detached => bench.set(name, &[version; 20_000]),
        Shape::Elements => {
            let written = bench.entry(0, |txn| {
                txn.edit_hash(name, |hash, edit| {
                    for field in 0..10 {
                        hash.set(&key(field), &[version; 200], edit);
                    }
                })
            });
            written.unwrap();
        }
    }
}

#[test]
fn keys_of_all_databases_are_loaded_by_one_scan_for_each_batch() {
    let (mut bench, engine) = counting();
    let at_ms = bench.now_ms + 1000;
    for n in 0..3000 {
        let expiry = [Expiry::Clear, Expiry::AtMs(at_ms)][n % 2];
        let set = bench.entry((n % 3) as u8, |txn| txn.set_string(&key(n), b"v", expiry));
        set.unwrap();
    }
    restart(&mut bench, &engine);
    let batches = load_all(&mut bench, &engine);
    assert_eq!(batches, 3000 / BATCH_KEYS);
    assert_eq!(reads(&engine), (0, batches));
    assert_eq!(bench.dataset.cold_key_count(), 0);
    assert_eq!(bench.dataset.expired(at_ms + 1, usize::MAX).len(), 1500);
}

#[test]
fn values_with_further_records_are_read_without_the_lock_too() {
    let (bench, engine) = counting();
    let mut bench = bench.raised();
    (0..90).for_each(|n| write(&mut bench, &key(n), SHAPES[n % 3], 1));
    let digest = bench.dataset.digest().unwrap();
    restart(&mut bench, &engine);
    let batches = load_all(&mut bench, &engine);
    // One scan, and 700 KB of values.
    assert_eq!((batches, bench.dataset.cold_key_count()), (1 + 3, 0));
    assert_eq!(bench.dataset.digest().unwrap(), digest);
}

#[test]
fn only_the_keys_that_fit_are_read() {
    let (mut bench, engine) = counting();
    (0..20_000).for_each(|n| write(&mut bench, &key(n), Shape::Flat, 1));
    bench.options.limits.maxmemory_bytes = 2 << 20;
    restart(&mut bench, &engine);
    let batches = load_all(&mut bench, &engine);
    let loaded = bench.dataset.stats().resident as usize;
    assert!((1000..10_000).contains(&loaded), "{loaded}");
    assert_eq!(batches, loaded / BATCH_KEYS);
    assert!(bench.dataset.memory_used() < (2 << 20) + 1000 * BATCH_KEYS as u64);
}

#[test]
fn slots_without_cold_keys_are_not_read() {
    let (mut bench, engine) = counting();
    (0..3).for_each(|n| write(&mut bench, &key(n), Shape::Flat, 1));
    restart(&mut bench, &engine);
    // All slots but those of the three keys stay complete, although their records are on disk.
    (3..3000).for_each(|n| write(&mut bench, &key(n), Shape::Flat, 1));
    bench.checkpoint();
    engine.scan_starts.lock().clear();
    assert_eq!(load_all(&mut bench, &engine), 1);
    assert_eq!((reads(&engine).1, bench.dataset.cold_key_count()), (3, 0));
}

/// A data set with two cold keys in one slot, so that the slot stays incomplete whatever happens to the first.
fn with_cold_pair(shape: Shape) -> Bench {
    let mut bench = Bench::memory().raised();
    write(&mut bench, b"{slot}a", shape, 1);
    write(&mut bench, b"{slot}b", shape, 1);
    bench.checkpoint();
    bench.reopen();
    bench
}

fn read_batch(bench: &mut Bench) -> Option<LoadBatch> {
    let mut batch = bench.dataset.next_batch(BATCH_KEYS).unwrap()?;
    batch.read().unwrap();
    Some(batch)
}

type Change = fn(&mut Bench, Shape);

const CHANGES: [(&str, Change); 7] = [
    ("write", |it, shape| write(it, b"{slot}a", shape, 2)),
    ("delete", |it, _| {
        assert!(it.entry(0, |txn| txn.remove(b"{slot}a")).unwrap());
    }),
    ("set an expiry", |it, _| {
        let set = it.entry(0, |txn| txn.set_expiry(b"{slot}a", Some(u64::MAX >> 20)));
        assert!(set.unwrap());
    }),
    ("replace", |it, _| {
        assert!(it.entry(0, |txn| txn.remove(b"{slot}a")).unwrap());
        write(it, b"{slot}a", Shape::Elements, 3);
    }),
    ("flush and refill", |it, shape| {
        it.entry(0, |txn| txn.flush_db());
        write(it, b"{slot}c", shape, 2);
    }),
    ("swap", |it, _| {
        let swapped = it.entry(0, |txn| txn.swap_db(DbIndex(0), DbIndex(1)));
        swapped.unwrap();
    }),
    ("restart", |it, shape| {
        it.reopen();
        write(it, b"{slot}a", shape, 2);
    }),
];

#[test]
fn a_batch_never_brings_back_an_old_value() {
    for (name, change) in CHANGES {
        for (shape, earlier_batches) in SHAPES.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
            for is_saved in [false, true] {
                let case = format!("{name}, {shape:?}, batch {earlier_batches}, {is_saved}");
                let mut bench = with_cold_pair(shape);
                for _ in 0..earlier_batches {
                    let mut batch = read_batch(&mut bench).unwrap();
                    bench.dataset.install_batch(&mut batch).unwrap();
                }
                let Some(mut batch) = read_batch(&mut bench) else {
                    assert_eq!(shape, Shape::Flat, "only that needs no fetch");
                    continue;
                };
                change(&mut bench, shape);
                if is_saved {
                    // Neither the memory nor the write set shows the change then.
                    bench.checkpoint();
                    bench.dataset.drop_all_clean();
                }
                let digest = bench.dataset.digest().unwrap();
                bench.dataset.install_batch(&mut batch).unwrap();
                assert_eq!(bench.dataset.digest().unwrap(), digest, "{case}");
                for _ in 0..2 {
                    while bench.dataset.load_next(BATCH_KEYS).unwrap() {}
                    bench.dataset.load_again();
                }
                assert_eq!(bench.dataset.digest().unwrap(), digest, "{case}");
                let stats = bench.dataset.stats();
                assert_eq!(stats.resident, stats.keys.iter().sum::<u64>(), "{case}");
            }
        }
    }
}

#[test]
fn checkpoints_do_not_make_a_slow_fetch_begin_again() {
    for shape in [Shape::Detached, Shape::Elements] {
        let mut bench = with_cold_pair(shape);
        let mut scan = read_batch(&mut bench).unwrap();
        bench.dataset.install_batch(&mut scan).unwrap();
        let mut fetch = read_batch(&mut bench).unwrap();
        bench.set(b"other", b"value");
        bench.checkpoint();
        bench.dataset.install_batch(&mut fetch).unwrap();
        assert_eq!(bench.dataset.cold_key_count(), 0, "{shape:?}");
    }
}

#[test]
fn a_batch_adds_nothing_after_the_keys_are_lost() {
    let mut bench = with_cold_pair(Shape::Flat);
    let mut batch = read_batch(&mut bench).unwrap();
    bench.dataset.lose_keys();
    bench.dataset.install_batch(&mut batch).unwrap();
    assert_eq!(bench.dataset.stats().resident, 0);
}
