//! Background work is bounded in bytes, and rests when there is nothing to find.

use keyspace::dataset::{CheckCursor, Chooser, EvictionPolicy, Expiry, SweepCursor, Victim};
use keyspace::types::Expiring;
use storage::ids::DbIndex;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Move, ShardCommand, SlotRange};

use super::cold_expiry::scheduled;
use super::support::Bench;

const VALUE_BYTES: usize = 100_000;

/// Twenty large values in one slot of two databases.
fn with_large_values(mut bench: Bench) -> Bench {
    for number in 0..20 {
        let (key, value) = (format!("{{tag}}{number}"), vec![number; VALUE_BYTES]);
        bench
            .entry(number % 2, |txn| {
                txn.set_string(key.as_bytes(), &value, Expiry::Clear)
            })
            .unwrap();
    }
    bench
}

fn make_cold(bench: &mut Bench) {
    bench.checkpoint();
    bench.dataset.drop_all_clean();
}

/// A whole sweep. Returns how many keys it has read, and how many of them have expired.
fn sweep(bench: &Bench) -> (usize, usize) {
    let (mut next, mut read, mut expired) = (Some(SweepCursor::default()), 0, 0);
    while let Some(from) = next {
        let swept = bench
            .dataset
            .expired_on_disk(from, bench.now_ms, 256)
            .unwrap();
        assert!(swept.bytes < 5 * VALUE_BYTES as u64);
        (next, read, expired) = (
            swept.next,
            read + swept.records,
            expired + swept.expired.len(),
        );
    }
    (read, expired)
}

#[test]
fn a_sweep_reads_all_once_after_a_start_and_then_only_where_a_key_is_overdue() {
    for reopens in [false, true] {
        let mut bench = with_large_values(Bench::memory());
        let expiry = Expiry::AtMs(bench.now_ms + 5);
        bench
            .entry(0, |txn| txn.set_string(b"brief", b"v", expiry))
            .unwrap();
        make_cold(&mut bench);
        if reopens {
            bench.reopen();
            assert_eq!(sweep(&bench), (21, 0));
        }
        assert_eq!(sweep(&bench), (0, 0));
        bench.now_ms += 6;
        assert_eq!((scheduled(&bench).len(), sweep(&bench)), (1, (0, 0)));
        bench.now_ms += 20_000;
        assert_eq!(scheduled(&bench), []);
        assert_eq!([sweep(&bench), sweep(&bench)], [(1, 1); 2]);
        bench.entry(0, |txn| txn.remove(b"brief")).unwrap();
        assert_eq!(sweep(&bench), (0, 0));
    }
}

#[test]
fn a_sweep_finds_a_field_that_was_saved_after_its_hash_had_left_memory() {
    let mut bench = Bench::memory().raised();
    let at_ms = bench.now_ms + 5;
    let written = bench.entry(0, |txn| {
        txn.edit_hash(b"hash", |hash, edit| {
            hash.set(b"field", &[0; 1000], edit);
            hash.set_expiry(b"field", Some(at_ms), edit)
        })
    });
    written.unwrap();
    assert_eq!(bench.dataset.drop_all_clean(), 1);
    bench.now_ms += 6;
    assert_eq!(sweep(&bench), (0, 0));
    bench.checkpoint();
    assert_eq!(sweep(&bench), (1, 1));
}

/// The digests of a whole pass.
fn checks(bench: &mut Bench) -> Vec<u64> {
    let (mut from, mut digests) = (CheckCursor::default(), Vec::new());
    while digests.is_empty() || from != CheckCursor::default() {
        let checked = bench.dataset.check(from).unwrap();
        digests.push(checked.digest);
        from = checked.next;
    }
    digests
}

#[test]
fn checks_divide_a_large_slot_alike_in_memory_and_on_disk() {
    let mut bench = with_large_values(Bench::memory());
    let undivided = checks(&mut bench);
    let mut bench = bench.raised();
    let parts = checks(&mut bench);
    assert_eq!(parts.len(), 7);
    assert_eq!(
        undivided,
        [parts.iter().copied().fold(0, u64::wrapping_add)]
    );
    make_cold(&mut bench);
    assert_eq!(checks(&mut bench), parts);
}

#[test]
fn a_cleanup_of_few_large_elements_takes_several_runs() {
    let mut bench = Bench::memory().raised();
    for field in 0..20 {
        let value = vec![field; 1 << 20];
        bench
            .entry(0, |txn| {
                txn.edit_hash(b"hash", |hash, edit| hash.set(&[field], &value, edit))
            })
            .unwrap();
    }
    bench.checkpoint();
    bench.entry(0, |txn| txn.remove(b"hash")).unwrap();
    bench.checkpoint();
    for is_last in [false, true] {
        let done = bench.dataset.next_cleanup().unwrap().run(&*bench.engine);
        assert_eq!(bench.dataset.cleanup_done(done.unwrap()), is_last);
    }
}

#[test]
fn a_volatile_policy_spares_a_victim_that_has_lost_its_expiry() {
    for (mut bench, is_evicted) in [(Bench::memory(), true), (Bench::memory().raised(), false)] {
        bench.limit(|it| it.policy = EvictionPolicy::VolatileLru);
        bench.set(b"key", b"value");
        let victim = Victim {
            db: DbIndex(0),
            key: b"key"[..].into(),
            bytes: 0,
            element_bytes: 0,
        };
        assert_eq!(bench.evict(victim), is_evicted);
    }
}

fn order(bench: &mut Bench, action: Action) -> bool {
    let command = ShardCommand {
        action: Some(action),
        revision: 0,
    };
    bench
        .entry(0, |txn| txn.apply_shard_command(&command))
        .unwrap()
}

#[test]
fn a_purge_of_few_large_values_takes_several_entries() {
    for (mut bench, entries) in [(Bench::memory(), 1), (Bench::memory().raised(), 2)] {
        (0..60).for_each(|key| bench.set(&[key], &vec![0; VALUE_BYTES]));
        let plan = Move {
            id: 1,
            source: 1,
            target: 2,
            slots: vec![SlotRange::ALL],
            ..Move::default()
        };
        for action in [
            Action::TurnOn(1),
            Action::Begin(plan),
            Action::Hold(1),
            Action::Commit(1),
        ] {
            assert!(order(&mut bench, action));
        }
        let purges = (0..9).filter(|_| order(&mut bench, Action::Purge(100)));
        assert_eq!(purges.count(), entries);
    }
}

#[test]
fn expiry_and_eviction_find_the_keys_of_held_slots() {
    let mut bench = Bench::memory().raised();
    let expiry = Expiry::AtMs(bench.now_ms + 5);
    bench
        .entry(0, |txn| txn.set_string(b"key", b"v", expiry))
        .unwrap();
    assert!(order(&mut bench, Action::TurnOn(1)));
    assert!(bench.entry(0, |txn| txn.hold_slots(1, &[SlotRange::ALL])));
    assert_eq!(bench.dataset.expired(bench.now_ms + 6, 9).len(), 1);
    let victims = Chooser::default().victims(&bench.dataset, 1, 5, 0);
    assert_eq!(victims.len(), 1);
}
