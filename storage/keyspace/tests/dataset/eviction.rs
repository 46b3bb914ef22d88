//! Which keys go when memory is full.

use keyspace::dataset::{Chooser, EvictionPolicy, Expiry};

use super::support::Bench;

const KEYS: u64 = 4000;

/// As Redis has it.
const SAMPLES: usize = 5;

fn key(n: u64) -> Vec<u8> {
    format!("key:{n}").into_bytes()
}

/// Keys of which the even ones expire, the later the higher their number, and the lower half is used again much later.
fn filled(policy: EvictionPolicy) -> Bench {
    let mut bench = Bench::memory();
    let now_ms = bench.now_ms;
    bench.entry(0, |txn| {
        for n in 0..KEYS {
            let expiry = match n % 2 {
                0 => Expiry::AtMs(now_ms + 1_000_000_000 + n * 1000),
                _ => Expiry::Clear,
            };
            txn.set_string(&key(n), &[b'v'; 1000], expiry).unwrap();
        }
    });
    bench.checkpoint();
    bench.now_ms += 600_000;
    bench.entry(0, |txn| {
        for n in 0..KEYS / 2 {
            (0..50).for_each(|_| assert!(txn.touch(&key(n)).unwrap()));
        }
    });
    bench.dataset.set_cache_role(true, false);
    bench.limit(|it| it.maxmemory_bytes = u64::MAX);
    bench.limit(|it| it.policy = policy);
    let used = bench.dataset.data_bytes();
    bench.limit(|it| it.maxmemory_bytes = used - used / 4);
    bench
}

/// Evicts until memory is within its limit, or nothing may go; returns which keys are left.
fn evict(bench: &mut Bench) -> Vec<u64> {
    let mut chooser = Chooser::default();
    for random in 1.. {
        let bytes = bench.dataset.data_limit().bytes_to_evict(0);
        let victims = chooser.victims(&bench.dataset, bytes, SAMPLES, random);
        if bytes == 0 || victims.is_empty() {
            break;
        }
        for victim in victims {
            // One may be chosen twice.
            bench.evict(victim);
        }
    }
    let view = bench.view(0);
    (0..KEYS)
        .filter(|&n| view.exists(&key(n)).unwrap())
        .collect()
}

#[test]
fn recently_or_frequently_used_keys_stay() {
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysLfu] {
        let mut bench = filled(policy);
        let left = evict(&mut bench);
        assert_eq!(bench.dataset.data_limit().bytes_to_evict(0), 0);
        let used = left.iter().filter(|&&n| n < KEYS / 2).count() as u64;
        assert!(
            used > KEYS / 2 - KEYS / 100,
            "{policy:?}: {used} of those in use are left"
        );
        assert!(
            left.len() as u64 > KEYS / 2,
            "{policy:?}: no more goes than must"
        );
        assert_eq!(bench.dataset.stats().evicted_keys, KEYS - left.len() as u64);
    }
}

#[test]
fn random_eviction_is_uniform() {
    let left = evict(&mut filled(EvictionPolicy::AllKeysRandom));
    let lower = left.iter().filter(|&&n| n < KEYS / 2).count() as f64 / left.len() as f64;
    assert!((0.45..0.55).contains(&lower), "{lower}");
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
        let left = evict(&mut bench);
        let lasting = left.iter().filter(|&&n| n % 2 == 1).count() as u64;
        assert_eq!(lasting, KEYS / 2, "{policy:?}");
        bench.limit(|it| it.maxmemory_bytes = 1);
        let left = evict(&mut bench);
        assert_eq!(
            left.len() as u64,
            KEYS / 2,
            "{policy:?}: everything that expires may go"
        );
    }
}

#[test]
fn the_key_that_expires_next_is_evicted_first() {
    let left = evict(&mut filled(EvictionPolicy::VolatileTtl));
    let expiring = left.iter().filter(|&&n| n % 2 == 0);
    let (sooner, later): (Vec<u64>, Vec<u64>) = expiring.partition(|&&n| n < KEYS / 2);
    assert!(
        later.len() > 9 * sooner.len(),
        "{} of the sooner and {} of the later half are left",
        sooner.len(),
        later.len()
    );
}

/// What a store has taken in stays until the operator agrees; then it is cut down to the limit.
#[test]
fn changing_the_policy_does_not_make_a_store_a_cache() {
    let mut bench = filled(EvictionPolicy::NoEviction);
    let used = bench.dataset.data_bytes();
    bench.limit(|it| it.policy = EvictionPolicy::AllKeysLru);
    assert!(bench.dataset.cache().is_held_back() && bench.dataset.data_limit().is_exceeded());
    assert_eq!(bench.dataset.data_limit().bytes_to_evict(0), 0);
    bench.limit(|it| it.maxmemory_bytes = used / 2);
    bench.checkpoint();
    assert!(bench.dataset.drop_cold(usize::MAX) > 0, "it stays a store");
    assert_eq!(evict(&mut bench).len() as u64, KEYS);
    bench.dataset.agree_to_evict(true);
    assert!(bench.dataset.cache().evicts());
    // What is only on disk comes into memory, where the worst is chosen, until nothing is left there.
    while bench.dataset.has_cold_keys() {
        bench.dataset.load_again();
        while bench.dataset.load_next(1000).unwrap() {}
        evict(&mut bench);
        bench.checkpoint();
    }
    assert!(bench.dataset.data_bytes() <= used / 2);
    let left = bench.dataset.stats().keys[0];
    assert!((KEYS / 4..KEYS * 6 / 10).contains(&left), "{left}");
}

/// What fits into memory is taken over as it is, and what a cache has taken in goes when its limit falls.
#[test]
fn a_cache_needs_no_consent() {
    let mut bench = filled(EvictionPolicy::NoEviction);
    let used = bench.dataset.data_bytes();
    bench.limit(|it| it.maxmemory_bytes = used);
    bench.limit(|it| it.policy = EvictionPolicy::AllKeysLru);
    assert!(bench.dataset.cache().evicts());
    assert_eq!(evict(&mut bench).len() as u64, KEYS);
    bench.limit(|it| it.maxmemory_bytes = used / 2);
    assert!(bench.dataset.data_limit().bytes_to_evict(0) >= used / 2);
    assert_eq!(bench.dataset.drop_cold(usize::MAX), 0, "it has no disk");
    assert!((evict(&mut bench).len() as u64) < KEYS * 6 / 10);
    bench.limit(|it| it.policy = EvictionPolicy::NoEviction);
    assert!(!bench.dataset.cache().evicts());
}

/// A replica that has loaded a little more than the limit, as its leader had just then, is a cache as well.
#[test]
fn a_follower_learns_from_evictions_that_it_is_a_cache() {
    let mut bench = filled(EvictionPolicy::NoEviction);
    bench.dataset.set_cache_role(false, false);
    let used = bench.dataset.data_bytes();
    bench.limit(|it| it.maxmemory_bytes = used - used / 100);
    bench.limit(|it| it.policy = EvictionPolicy::AllKeysLru);
    assert_eq!(bench.dataset.drop_cold(usize::MAX), 0);
    assert!(!bench.dataset.cache().evicts());
    let victims = Chooser::default().victims(&bench.dataset, 1, SAMPLES, 1);
    assert!(bench.evict(victims[0].clone()));
    assert!(bench.dataset.cache().evicts());
}

/// A node loads its keys before it leads. Only writes that nobody has made room for show that the data is a store's.
#[test]
fn a_cache_that_starts_with_a_lower_limit_stays_one_until_it_is_written() {
    let mut bench = filled(EvictionPolicy::NoEviction);
    let used = bench.dataset.data_bytes();
    bench.checkpoint();
    bench.reopen();
    bench.limit(|it| (it.maxmemory_bytes, it.policy) = (used / 2, EvictionPolicy::AllKeysLru));
    bench.dataset.presume_cache();
    let read_all = |bench: &mut Bench| {
        bench.entry(0, |txn| {
            (0..KEYS).for_each(|n| assert!(txn.touch(&key(n)).unwrap()));
        });
        assert!(bench.dataset.drop_cold(usize::MAX) > 0);
    };
    read_all(&mut bench);
    assert!(bench.dataset.cache().evicts());
    bench.set(b"new", b"value");
    bench.checkpoint();
    read_all(&mut bench);
    assert!(bench.dataset.cache().is_held_back());
}
