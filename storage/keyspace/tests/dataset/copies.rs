//! Copies that are left to the checkpoint give the same data, and the same records, as copies that are written at once.

use bytes::Bytes;
use keyspace::dataset::{Checkpoint, TargetKey, Txn};
use keyspace::rdb;
use keyspace::types::Limits;
use storage::ids::{DbIndex, SLOT_COUNT};
use storage::{Error, keys, random};

use super::loading::change;
use super::support::Bench;

/// No collection is flat.
fn limits() -> Limits {
    Limits {
        hash_max_listpack_entries: 0,
        set_max_listpack_entries: 0,
        zset_max_listpack_entries: 0,
        ..Limits::default()
    }
}

/// Writes every copy at once.
fn eager() -> Bench {
    let mut bench = Bench::memory();
    bench.options.preload_from_elements = u64::MAX;
    bench.reopen();
    bench.raised()
}

fn fill(bench: &mut Bench, key: &[u8], elements: u64) {
    bench.entry(0, |txn| {
        txn.set_limits(limits());
        (0..elements).for_each(|number| change(txn, key, number, number * 3 + 1));
    });
}

/// The records of all data, when nothing waits any more.
fn records(bench: &mut Bench) -> Vec<(Bytes, Bytes)> {
    bench.checkpoint();
    while let Some(cleanup) = bench.dataset.next_cleanup() {
        bench
            .dataset
            .cleanup_done(cleanup.run(&*bench.engine).unwrap());
    }
    let (start, end) = keys::data_records(0, SLOT_COUNT);
    bench
        .engine
        .scan(&start, &end)
        .map(Result::unwrap)
        .collect()
}

fn random_command(txn: &mut Txn<'_>, kind: u8, mut seed: u64) {
    let mut below = |end: u64| random::next(&mut seed) % end;
    let (from, to) = ([kind, below(2) as u8], [kind, below(2) as u8]);
    let to_db = DbIndex(below(2) as u8);
    txn.set_limits(limits());
    txn.select(DbIndex(below(2) as u8));
    match below(10) {
        0 | 1 => drop(txn.copy(&from, &to, to_db).unwrap()),
        2 | 3 => drop(txn.move_to(&from, to_db, false).unwrap()),
        4 => drop(txn.rename(&from, &to).unwrap()),
        _ => change(txn, &from, below(20), below(1000)),
    }
}

fn finish(bench: &mut Bench, checkpoint: Option<Checkpoint>) {
    if let Some(checkpoint) = checkpoint {
        bench
            .dataset
            .checkpoint_done(checkpoint.run(&*bench.engine).unwrap());
    }
}

#[test]
fn pending_copies_equal_written_ones() {
    for (mut seed, kind) in (0..12).zip(b"hsz".iter().copied().cycle()) {
        let lazy = if seed < 3 {
            Bench::lsm()
        } else {
            Bench::memory()
        };
        let (mut lazy, mut eager, mut under_way) = (lazy.raised(), eager(), None);
        for step in 0..300 {
            let commands = [(); 3].map(|()| random::next(&mut seed));
            for bench in [&mut lazy, &mut eager] {
                bench.entry(0, |txn| {
                    commands.map(|seed| random_command(txn, kind, seed))
                });
            }
            match random::next(&mut seed) % 16 {
                0 => under_way = under_way.or_else(|| lazy.dataset.freeze()),
                1 => finish(&mut lazy, under_way.take()),
                2..6 => drop(lazy.dataset.drop_all_clean()),
                _ => {}
            }
            assert_eq!(
                lazy.dataset.digest().unwrap(),
                eager.dataset.digest().unwrap(),
                "step {step}"
            );
        }
        finish(&mut lazy, under_way);
        assert_eq!(records(&mut lazy), records(&mut eager));
    }
}

#[test]
fn a_collection_on_disk_is_neither_loaded_nor_written_by_the_command() {
    let mut bench = Bench::lsm().raised();
    fill(&mut bench, b"zset", 1000);
    let digest = bench.dataset.digest().unwrap();
    bench.checkpoint();
    bench.reopen();
    bench.entry(0, |txn| {
        assert!(txn.rename(b"zset", b"renamed").unwrap());
        assert!(txn.move_to(b"renamed", DbIndex(1), false).unwrap());
        txn.flush_db();
    });
    assert_eq!(bench.scan_all(1, 10), [b"renamed"]);
    bench.entry(1, |txn| {
        assert!(txn.copy(b"renamed", b"zset", DbIndex(0)).unwrap());
        txn.flush_db();
    });
    assert_eq!(bench.dataset.stats().loads, 0);
    assert_eq!(bench.dataset.databases().write_set_records(), 1);
    bench.checkpoint();
    bench.reopen();
    assert_eq!(bench.dataset.digest().unwrap(), digest);
}

#[test]
fn a_large_copy_comes_into_memory_by_itself() {
    let (mut lazy, mut eager) = (Bench::memory().raised(), eager());
    for bench in [&mut lazy, &mut eager] {
        fill(bench, b"hash", 20_500);
        bench.entry(0, |txn| {
            assert!(txn.copy(b"hash", b"hash copy", DbIndex(0)).unwrap());
            change(txn, b"hash", 1, 3);
            change(txn, b"hash copy", 2, 3);
        });
    }
    assert_eq!(lazy.dataset.stats().resident, 1);
    let load = lazy.dataset.next_load().unwrap().expect("it is due");
    lazy.dataset
        .install_loaded(load.read(|_| ()).unwrap().expect("it fits"))
        .unwrap();
    assert_eq!(lazy.dataset.stats().resident, 2);
    assert_eq!(
        lazy.dataset.digest().unwrap(),
        eager.dataset.digest().unwrap()
    );
}

#[test]
fn a_speculative_value_equals_a_decoded_one() {
    for key in [&b"hash"[..], b"set", b"zset"] {
        let (mut leader, mut follower) = (Bench::memory().raised(), eager());
        fill(&mut leader, key, 100);
        fill(&mut follower, key, 100);
        let payload = Bytes::from(rdb::dump(&leader.view(0).peek(key).unwrap().unwrap()));
        let mut speculate = || {
            let target = TargetKey::Overwritten(key);
            let speculation = leader.dataset.speculation(DbIndex(5), &[], target).unwrap();
            let speculative_result =
                speculation
                    .unwrap()
                    .run(vec![payload.clone()], limits(), 0, |txn| {
                        let value = rdb::restore(&payload, txn.level()).unwrap();
                        value.store(txn, key, None).map(|()| Some(Bytes::new()))
                    });
            speculative_result.unwrap().unwrap()
        };
        let (withdrawn, _speculative_result) = (speculate(), speculate());
        drop(withdrawn);
        leader.entry(0, |txn| {
            assert!(
                txn.take_speculative_result(|_| true).is_none(),
                "other limits"
            );
            txn.set_limits(limits());
            assert!(txn.take_speculative_result(|_| false).is_none());
            let outcome = txn.take_speculative_result(|command| command == [&payload]);
            outcome
                .expect("it holds in any database")
                .install(txn)
                .unwrap();
            txn.set_expiry(key, Some(5_000_000)).unwrap();
            assert!(txn.take_speculative_result(|_| true).is_none());
        });
        follower.entry(0, |txn| {
            txn.set_limits(limits());
            let value = rdb::restore(&payload, txn.level()).unwrap();
            value.store(txn, key, Some(5_000_000)).unwrap();
        });
        assert_eq!(
            leader.dataset.digest().unwrap(),
            follower.dataset.digest().unwrap()
        );
        assert_eq!(records(&mut leader), records(&mut follower));
    }
}

#[test]
fn an_ingestion_whose_source_fails_adds_nothing() {
    for bench in [Bench::memory(), Bench::lsm()] {
        let record = (Bytes::from("key"), Some(Bytes::new()));
        let mut source = [Ok(record), Err(Error::Engine("unreadable".to_owned()))].into_iter();
        assert!(bench.engine.try_ingest(&mut source).is_err());
        assert_eq!(bench.engine.get(b"key").unwrap(), None);
    }
}
