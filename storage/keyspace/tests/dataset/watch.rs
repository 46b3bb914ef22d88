//! What decides transactions: whether watched keys have changed.

use keyspace::dataset::{Expiry, Txn, Watch};
use storage::ids::{DbIndex, LogIndex};
use storage::level::TRANSACTIONS;
use storage::proto::command::WatchedKey;
use storage::random;

use super::support::Bench;

fn bench() -> Bench {
    let mut bench = Bench::memory();
    bench
        .entry(0, |txn| txn.raise_level(TRANSACTIONS))
        .expect("known");
    bench
}

fn applied(bench: &Bench) -> LogIndex {
    LogIndex(bench.dataset.apply_state().applied_index)
}

fn watched(bench: &Bench, key: &[u8]) -> WatchedKey {
    let watched = bench.dataset.watched(DbIndex(0), key, bench.now_ms);
    watched.expect("the engine reads")
}

/// Each way to change keys, one of them after the other.
fn change(txn: &mut Txn<'_>, way: u8, key: &[u8], other: &[u8]) -> storage::Result<()> {
    match way {
        0 => txn.set_string(key, b"1", Expiry::Clear),
        1 => txn.remove(key).map(drop),
        2 => txn.edit_set(key, |set, edit| {
            set.insert(other, edit);
        }),
        3 => txn.rename(key, other).map(drop),
        4 => txn.copy(key, other, DbIndex(0)).map(drop),
        5 => txn.set_expiry(key, Some(u64::MAX)).map(drop),
        6 => txn.move_to(key, DbIndex(1), false).map(drop),
        7 => {
            txn.flush_db();
            Ok(())
        }
        _ => txn.swap_db(DbIndex(0), DbIndex(1)),
    }
}

/// Replicas make checkpoints and start again whenever they like, and decide alike all the same.
#[test]
fn replicas_decide_alike_whenever_they_have_started() {
    for seed in 0..8 {
        let mut state = seed;
        let mut below = |limit: u64| random::next(&mut state) % limit;
        let (mut steady, mut restarting) = (bench(), bench());
        let first = applied(&steady);
        for _ in 0..400 {
            let key = [b'k', below(20) as u8];
            let other = [b'k', below(20) as u8];
            let way = match below(60) as u8 {
                rare @ 57..60 => rare - 51,
                often => often % 6,
            };
            for bench in [&mut steady, &mut restarting] {
                let is_set = way == 2;
                bench
                    .entry(0, |txn| {
                        if is_set {
                            txn.remove(&key)?;
                        }
                        change(txn, way, &key, &other)
                    })
                    .expect("the engine works");
            }
            if below(10) == 0 {
                restarting.checkpoint();
                restarting.reopen();
            }
            let since = LogIndex(first.get() + below(applied(&steady).get() - first.get() + 1));
            for key in 0..20 {
                let keys = [watched(&steady, &[b'k', key])];
                assert_eq!(keys, [watched(&restarting, &[b'k', key])]);
                let [one, other] = [&steady, &restarting]
                    .map(|bench| bench.dataset.may_have_changed(&keys, since, bench.now_ms));
                assert_eq!(one, other, "seed {seed}, key {key} since {since:?}");
            }
        }
    }
}

#[test]
fn a_lagging_node_ignores_changes_from_before_the_watch() {
    let mut bench = bench();
    bench.set(b"k", b"1");
    let mut watch: Option<Watch> = None;
    // The leader has looked two entries later.
    let looked_at = LogIndex(applied(&bench).get() + 2);
    bench
        .dataset
        .watch(vec![watched(&bench, b"k")], looked_at, &mut watch);
    let watch = watch.expect("begun");
    bench.set(b"k", b"2");
    assert_eq!(bench.dataset.unchanged_up_to(&watch), Some(looked_at));
    bench.set(b"other", b"2");
    bench.set(b"other", b"3");
    assert_eq!(bench.dataset.unchanged_up_to(&watch), Some(applied(&bench)));
    bench.set(b"k", b"3");
    assert_eq!(bench.dataset.unchanged_up_to(&watch), None);
}

#[test]
fn a_node_ahead_of_the_watch_index_sees_the_changes_since() {
    let mut bench = bench();
    bench.set(b"k", b"1");
    let (looked_at, key) = (applied(&bench), watched(&bench, b"k"));
    bench.set(b"k", b"2");
    let mut watch = None;
    bench.dataset.watch(vec![key], looked_at, &mut watch);
    assert_eq!(bench.dataset.unchanged_up_to(&watch.expect("begun")), None);
}

#[test]
fn a_replaced_data_set_cannot_confirm_earlier_watches() {
    let mut bench = bench();
    bench.set(b"k", b"1");
    let mut watch = None;
    let key = watched(&bench, b"k");
    bench.dataset.watch(vec![key], applied(&bench), &mut watch);
    bench.checkpoint();
    bench.reopen();
    assert_eq!(bench.dataset.unchanged_up_to(&watch.expect("begun")), None);
}

/// One entry with more changes than replicas remember.
fn bulk_load(bench: &mut Bench) {
    bench.entry(0, |txn| {
        for key in [b"a", b"b"].iter().cycle().take(17_000) {
            change(txn, 0, *key, b"").expect("the engine works");
        }
    });
}

/// Whether a transaction runs whose EXEC arrives before a bulk load, and whose entry comes after it. `between` happens in between too.
fn try_beside_load(
    bench: &mut Bench,
    keys: &[WatchedKey],
    between: impl FnOnce(&mut Bench),
) -> bool {
    let since = applied(bench);
    between(bench);
    bulk_load(bench);
    bench.entry(0, |txn| txn.decide_watch(keys, since))
}

#[test]
fn the_second_try_is_decided_however_much_else_changes() {
    let mut bench = bench().raised();
    let (before, keys) = (applied(&bench), [watched(&bench, b"k")]);
    assert!(!try_beside_load(&mut bench, &keys, |_| {}));
    assert!(try_beside_load(&mut bench, &keys, |bench| {
        bench.entry(1, |txn| txn.flush_db());
        bench.checkpoint();
        bench.reopen();
    }));
    let holds = bench.entry(0, |txn| txn.decide_watch(&keys, before));
    assert!(!holds, "a pin says nothing about the time before it");
    bench.now_ms += 3_600_000;
    assert!(!try_beside_load(&mut bench, &keys, |_| {}), "pins end");
}

#[test]
fn a_pin_hides_no_change_of_its_key() {
    for way in [0, 1, 3, 5, 6, 7, 8] {
        let mut bench = bench().raised();
        bench.set(b"k", b"0");
        let keys = [watched(&bench, b"k")];
        assert!(!try_beside_load(&mut bench, &keys, |_| {}));
        // The checkpoint has the pin; the next one must not.
        bench.checkpoint();
        let holds = try_beside_load(&mut bench, &keys, |bench| {
            let changed = bench.entry(0, |txn| change(txn, way, b"k", b"other"));
            changed.expect("the engine works");
            bench.checkpoint();
            bench.reopen();
        });
        assert!(!holds, "way {way}");
    }
}

#[test]
fn nothing_is_pinned_until_all_members_support_pins() {
    let mut bench = bench();
    let keys = [watched(&bench, b"k")];
    for _ in 0..2 {
        assert!(!try_beside_load(&mut bench, &keys, |_| {}));
    }
}
