//! `maxdisk`: how the data on disk is counted, and which keys are evicted from it.

use std::ops::Range;

use keyspace::dataset::{DiskChooser, EvictionPolicy, Expiry};
use storage::ids::DbIndex;

use super::support::Bench;

const KEYS: u64 = 4000;
const VALUE_BYTES: usize = 500;

fn key(n: u64) -> Vec<u8> {
    format!("key:{n}").into_bytes()
}

/// Writes these keys in order, and leaves them only on disk. The even ones expire, the sooner the higher their number.
fn write(bench: &mut Bench, keys: Range<u64>) {
    for n in keys {
        let expiry = match n % 2 {
            0 => Expiry::AtMs(2_000_000_000 - n),
            _ => Expiry::Clear,
        };
        let set = bench.entry(0, |txn| {
            txn.set_string(&key(n), &[b'v'; VALUE_BYTES], expiry)
        });
        set.unwrap();
    }
    bench.checkpoint();
    bench.dataset.drop_all_clean();
}

fn limit(bench: &mut Bench, maxdisk: u64, policy: EvictionPolicy) {
    bench.options.limits.maxdisk_bytes = maxdisk;
    bench.limit(|it| (it.maxdisk_bytes, it.policy) = (maxdisk, policy));
    bench.clean_up();
}

/// A cache that is exactly full.
fn filled(policy: EvictionPolicy) -> Bench {
    let mut bench = Bench::memory().raised();
    bench.dataset.set_cache_role(true, false);
    limit(&mut bench, 1 << 30, policy);
    write(&mut bench, 0..KEYS);
    let used = bench.dataset.used_disk();
    limit(&mut bench, used, policy);
    bench
}

/// Evicts until the data is within its limit, or nothing may go.
fn evict(bench: &mut Bench, chooser: &mut DiskChooser) {
    for random in 0..1000 {
        let bytes = bench.dataset.data_limit().bytes_to_evict(0);
        if bytes == 0 || !bench.dataset.data_limit().has_victims() {
            return;
        }
        for victim in chooser.victims(|| &bench.dataset, bytes, random).unwrap() {
            bench.evict(victim);
        }
    }
    panic!("eviction does not end");
}

fn count(bench: &Bench, keys: impl Iterator<Item = u64>) -> u64 {
    let view = bench.view(0);
    keys.filter(|&n| view.exists(&key(n)).unwrap()).count() as u64
}

#[test]
fn keys_in_use_outlive_newer_unused_keys() {
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysLfu] {
        let (mut bench, mut chooser) = (filled(policy), DiskChooser::default());
        let (step, own, reported) = (KEYS / 8, 0..KEYS / 8, KEYS / 8..KEYS / 4);
        for first in (KEYS..3 * KEYS).step_by(step as usize) {
            own.clone()
                .for_each(|n| assert!(bench.get(0, &key(n)).is_some(), "{n}"));
            for n in reported.clone() {
                bench
                    .dataset
                    .count_uses(DbIndex(0), &key(n), 1, bench.now_ms, n);
            }
            write(&mut bench, first..first + step);
            evict(&mut bench, &mut chooser);
            assert_eq!(count(&bench, first..first + step), step, "the newest stay");
        }
        assert_eq!(count(&bench, 0..KEYS / 4), KEYS / 4);
        assert!(count(&bench, KEYS / 4..KEYS) < KEYS / 20);
        assert!(
            count(&bench, 0..3 * KEYS) > KEYS - KEYS / 50,
            "no more goes than must"
        );
        // Without further uses, their second chance ends.
        for first in (3 * KEYS..5 * KEYS).step_by(step as usize) {
            write(&mut bench, first..first + step);
            evict(&mut bench, &mut chooser);
        }
        assert!(count(&bench, 0..KEYS / 4) < KEYS / 50);
    }
}

#[test]
fn keys_in_use_outlive_a_much_lower_limit() {
    let mut bench = filled(EvictionPolicy::AllKeysLru);
    let used = 0..KEYS / 20;
    used.clone().for_each(|n| drop(bench.get(0, &key(n))));
    let fifth = bench.dataset.used_disk() / 5;
    limit(&mut bench, fifth, EvictionPolicy::AllKeysLru);
    evict(&mut bench, &mut DiskChooser::default());
    assert!(count(&bench, 0..KEYS) <= KEYS / 5 + 10);
    assert_eq!(count(&bench, used), KEYS / 20);
}

#[test]
fn among_used_keys_those_in_memory_are_evicted_last() {
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysLfu] {
        let mut bench = filled(policy);
        (0..KEYS).for_each(|n| drop(bench.get(0, &key(n))));
        let oldest = 0..KEYS / 20;
        for n in oldest.clone() {
            bench.entry(0, |txn| txn.lookup(&key(n)).map(drop)).unwrap();
        }
        let half = bench.dataset.used_disk() / 2;
        limit(&mut bench, half, policy);
        evict(&mut bench, &mut DiskChooser::default());
        assert_eq!(count(&bench, oldest), KEYS / 20);
    }
}

#[test]
fn a_lookup_right_after_a_write_does_not_count_as_an_access() {
    let (mut bench, mut chooser) = (filled(EvictionPolicy::AllKeysLru), DiskChooser::default());
    let used = 0..KEYS / 20;
    used.clone().for_each(|n| drop(bench.get(0, &key(n))));
    for n in used.end..KEYS {
        bench.set(&key(n), &[b'w'; VALUE_BYTES]);
        bench.entry(0, |txn| txn.lookup(&key(n)).map(drop)).unwrap();
    }
    bench.checkpoint();
    bench.dataset.drop_all_clean();
    let half = bench.dataset.used_disk() / 2;
    limit(&mut bench, half, EvictionPolicy::AllKeysLru);
    evict(&mut bench, &mut chooser);
    assert_eq!(count(&bench, used), KEYS / 20);
}

#[test]
fn there_are_victims_even_if_all_keys_are_in_use_or_changing() {
    let mut bench = filled(EvictionPolicy::AllKeysLru);
    for n in 0..KEYS {
        match n % 2 {
            0 => assert!(bench.get(0, &key(n)).is_some()),
            _ => bench.set(&key(n), &[b'w'; VALUE_BYTES]),
        }
    }
    let quarter = bench.dataset.used_disk() / 4;
    limit(&mut bench, quarter, EvictionPolicy::AllKeysLru);
    evict(&mut bench, &mut DiskChooser::default());
    bench.checkpoint();
    assert!((quarter * 98 / 100..=quarter * 101 / 100).contains(&bench.dataset.used_disk()));
}

#[test]
fn volatile_policies_spare_keys_without_an_expiry() {
    for policy in [
        EvictionPolicy::VolatileLru,
        EvictionPolicy::VolatileLfu,
        EvictionPolicy::VolatileRandom,
        EvictionPolicy::VolatileTtl,
    ] {
        let mut bench = filled(policy);
        // The record on disk still says that this key expires.
        bench.entry(0, |txn| txn.set_expiry(&key(0), None)).unwrap();
        limit(&mut bench, 1, policy);
        evict(&mut bench, &mut DiskChooser::default());
        assert_eq!(count(&bench, 0..KEYS), KEYS / 2 + 1, "{policy:?}");
        assert_eq!(count(&bench, (1..KEYS).step_by(2).chain([0])), KEYS / 2 + 1);
    }
}

#[test]
fn the_key_that_expires_next_is_evicted_first() {
    let mut bench = filled(EvictionPolicy::VolatileTtl);
    let most = bench.dataset.used_disk() * 8 / 10;
    limit(&mut bench, most, EvictionPolicy::VolatileTtl);
    evict(&mut bench, &mut DiskChooser::default());
    assert!(count(&bench, 0..KEYS / 4) == KEYS / 4 && count(&bench, 0..KEYS) < KEYS * 81 / 100);
}

#[test]
fn a_large_collection_makes_room_before_its_elements_are_deleted() {
    let mut bench = Bench::memory().raised();
    bench.dataset.set_cache_role(true, false);
    limit(&mut bench, 1 << 30, EvictionPolicy::AllKeysLru);
    for n in 0..20 {
        let fill = bench.entry(0, |txn| {
            txn.edit_hash(&key(n), |hash, edit| {
                for field in 0..200 {
                    hash.set(&key(field), &[b'v'; VALUE_BYTES], edit);
                }
            })
        });
        fill.unwrap();
    }
    bench.checkpoint();
    let most = bench.dataset.used_disk() * 51 / 100;
    limit(&mut bench, most, EvictionPolicy::AllKeysLru);
    let mut chooser = DiskChooser::default();
    evict(&mut bench, &mut chooser);
    bench.checkpoint();
    bench.reopen();
    bench.dataset.agree_to_evict(true);
    bench.dataset.set_cache_role(true, false);
    bench.limit(|it| it.policy = EvictionPolicy::AllKeysLru);
    assert!(bench.dataset.cache().evicts() && bench.dataset.cleanups_pending() == 10);
    evict(&mut bench, &mut chooser);
    bench.clean_up();
    assert_eq!(count(&bench, 0..20), 10);
    assert_eq!(count(&bench, 10..20), 10, "the older ones go");
    assert!((most * 9 / 10..=most).contains(&bench.dataset.used_disk()));
}

#[test]
fn a_long_string_makes_room_for_all_its_bytes() {
    const LONG_BYTES: usize = 2 << 20;
    let mut bench = Bench::memory().raised();
    bench.dataset.set_cache_role(true, false);
    limit(&mut bench, 1 << 30, EvictionPolicy::AllKeysLru);
    (0..4).for_each(|n| bench.set(&key(n), &vec![b'v'; LONG_BYTES]));
    bench.checkpoint();
    let most = bench.dataset.used_disk() - 10_000;
    limit(&mut bench, most, EvictionPolicy::AllKeysLru);
    evict(&mut bench, &mut DiskChooser::default());
    assert_eq!(count(&bench, 0..4), 3);
    assert!(bench.dataset.used_disk() <= most + 10_000 - LONG_BYTES as u64);
}

#[test]
fn a_renamed_collection_counts_once_and_a_copied_one_twice() {
    let mut bench = Bench::memory().raised();
    limit(&mut bench, 1 << 30, EvictionPolicy::AllKeysLru);
    let fill = bench.entry(0, |txn| {
        txn.edit_hash(&key(0), |hash, edit| {
            for field in 0..KEYS {
                hash.set(&key(field), &[b'v'; VALUE_BYTES], edit);
            }
        })
    });
    fill.unwrap();
    bench.checkpoint();
    let one = bench.dataset.used_disk();
    let assert_counted = |bench: &mut Bench, times: u64| {
        bench.checkpoint();
        let used = bench.dataset.used_disk();
        assert!(used.abs_diff(times * one) < one / 20, "{used} for {one}");
        bench.clean_up();
        assert_eq!(bench.dataset.used_disk(), bench.live_bytes());
    };
    for n in 0..2 {
        bench
            .entry(0, |txn| txn.rename(&key(n), &key(n + 1)))
            .unwrap();
    }
    assert_counted(&mut bench, 1);
    let copied = bench.entry(0, |txn| txn.copy(&key(2), &key(3), DbIndex(0)));
    copied.unwrap();
    assert_counted(&mut bench, 2);
}

#[test]
fn a_store_becomes_a_cache_only_if_it_is_known_to_fit_or_with_consent() {
    let mut bench = filled(EvictionPolicy::NoEviction);
    let used = bench.dataset.used_disk();
    // In memory it would fit.
    while bench.dataset.load_next(1000).unwrap() {}
    limit(&mut bench, 0, EvictionPolicy::NoEviction);
    bench.set(b"uncounted", b"");
    bench.checkpoint();
    bench.limit(|it| it.maxmemory_bytes = 1 << 30);
    bench.limit(|it| it.maxdisk_bytes = used / 2);
    bench.limit(|it| it.policy = EvictionPolicy::AllKeysLru);
    assert!(bench.dataset.is_counting_disk() && !bench.dataset.cache().evicts());
    bench.clean_up();
    bench.dataset.set_cache_role(true, false);
    assert!(bench.dataset.cache().is_held_back() && bench.dataset.data_limit().is_exceeded());
    let victims = DiskChooser::default().victims(|| &bench.dataset, used, 1);
    assert!(victims.unwrap().is_empty());
    bench.dataset.agree_to_evict(true);
    evict(&mut bench, &mut DiskChooser::default());
    assert!((KEYS * 49 / 100..=KEYS / 2).contains(&count(&bench, 0..KEYS)));
}

#[test]
fn disk_usage_is_tracked_through_changes_and_restarts() {
    let mut bench = Bench::memory().raised();
    let rewrite = |bench: &mut Bench, bytes| {
        (0..400).for_each(|n| bench.set(&key(n), &vec![b'v'; bytes]));
        bench.checkpoint();
    };
    rewrite(&mut bench, 100_000);
    bench.options.limits.maxdisk_bytes = 1 << 30;
    bench.reopen();
    let mut slices = 0;
    while let Some(cleanup) = bench.dataset.next_cleanup() {
        cleanup.run(&*bench.engine).unwrap();
        slices += 1;
        bench.reopen();
        rewrite(&mut bench, 100_000 + slices);
    }
    assert_eq!(slices, 3);
    assert_eq!(bench.dataset.used_disk(), bench.live_bytes());
    bench.entry(0, |txn| txn.flush_all());
    assert_eq!(bench.dataset.used_disk(), 0);
}
