//! Large strings that arrive in parts.

use keyspace::dataset::{Expiry, Txn};
use storage::ids::DbIndex;

use super::support::Bench;

const ID: u64 = 7;
const PART: usize = 512 << 10;

/// Three parts and a bit, with a run of zeros across a border.
fn value() -> Vec<u8> {
    let byte = |at: usize| {
        if at.abs_diff(PART) < 10_000 {
            0
        } else {
            (at % 251) as u8
        }
    };
    (0..3 * PART + 5).map(byte).collect()
}

fn upload(bench: &mut Bench, mut between: impl FnMut(&mut Bench)) {
    for (offset, part) in (0..).step_by(PART).zip(value().chunks(PART)) {
        assert!(bench.entry(0, |txn| txn.add_to_upload(ID, b"k", offset, part)));
        assert!(
            !bench.entry(0, |txn| txn.add_to_upload(ID, b"k", offset, part)),
            "only once"
        );
        between(bench);
    }
}

fn complete(txn: &mut Txn<'_>) -> bool {
    let is_there = txn.use_upload(ID, value().len() as u64);
    if is_there {
        txn.set_string(b"k", b"", Expiry::Keep).unwrap();
        txn.end_upload();
    }
    is_there
}

fn restart(bench: &mut Bench) {
    bench.checkpoint();
    bench.reopen();
}

#[test]
fn an_upload_is_invisible_and_then_equal_to_a_plain_write() {
    for old in [None, Some(vec![1; 10]), Some(vec![1; 4 * PART])] {
        for restarts in [false, true] {
            let [mut plain, mut bench] = [Bench::memory().raised(), Bench::lsm().raised()];
            for (bench, old) in [&mut plain, &mut bench].into_iter().zip(old.iter().cycle()) {
                bench
                    .entry(0, |txn| txn.set_string(b"k", old, Expiry::AtMs(9_000_000)))
                    .unwrap();
            }
            upload(&mut bench, |bench| {
                if restarts {
                    restart(bench);
                }
                assert_eq!(
                    bench.dataset.digest().unwrap(),
                    plain.dataset.digest().unwrap()
                );
            });
            plain
                .entry(0, |txn| txn.set_string(b"k", &value(), Expiry::Keep))
                .unwrap();
            assert!(bench.entry(0, |txn| {
                // The record that this leaves for the end of the entry must not win.
                txn.edit_string(b"k", |string, edit| string.append(b"x", edit))
                    .unwrap();
                complete(txn)
            }));
            for _ in 0..2 {
                assert!(bench.get(0, b"k") == Some(value()));
                assert_eq!(bench.scan_all(0, 10), [b"k"]);
                assert_eq!(
                    bench.dataset.digest().unwrap(),
                    plain.dataset.digest().unwrap()
                );
                assert_eq!(bench.dataset.stats().expires, plain.dataset.stats().expires);
                restart(&mut bench);
            }
            plain.checkpoint();
            assert_eq!(bench.live_records().len(), plain.live_records().len());
        }
    }
}

#[test]
fn a_lost_upload_sets_nothing_and_leaves_nothing() {
    let accidents: [fn(&mut Bench); 4] = [
        |bench| bench.now_ms += 60_000,
        |bench| bench.entry(0, |txn| txn.flush_db()),
        |bench| {
            bench
                .entry(0, |txn| txn.swap_db(DbIndex(0), DbIndex(1)))
                .unwrap()
        },
        // SET NX on a key that is there.
        |bench| {
            bench.entry(0, |txn| {
                assert!(txn.use_upload(ID, value().len() as u64));
                txn.end_upload();
            })
        },
    ];
    for accident in accidents {
        let mut bench = Bench::memory().raised();
        bench.checkpoint();
        let before = bench.live_records().len();
        upload(&mut bench, |_| ());
        accident(&mut bench);
        assert!(!bench.entry(0, complete));
        restart(&mut bench);
        bench.now_ms += 60_000;
        bench.entry(0, |_| ());
        bench.checkpoint();
        assert_eq!(bench.live_records().len(), before);
    }
}

#[test]
fn loading_after_a_start_passes_parts_whose_key_is_not_on_disk() {
    let mut bench = Bench::memory().raised();
    upload(&mut bench, |_| ());
    restart(&mut bench);
    assert!(bench.entry(0, complete));
    assert!(bench.dataset.has_cold_keys());
    assert!(!bench.dataset.load_next(4).unwrap(), "it is at its end");
}
