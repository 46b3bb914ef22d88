//! Large collections that are only on disk, read without the lock for one reader: as they were at one moment.

use std::collections::BTreeSet;

use keyspace::dataset::{ElementNames, Fetched, KeyNeed, LongSelection, Selection, UnreadKey};
use keyspace::types::table::Cursors;

use super::support::Bench;

const FIELDS: u32 = 20_000;
const KEY: &[u8] = b"hash";

fn field(n: u32) -> Vec<u8> {
    format!("field:{n}").into_bytes()
}

/// A hash that is only on disk.
fn filled(maxmemory_bytes: u64) -> Bench {
    let mut bench = Bench::memory();
    bench.entry(0, |txn| {
        let filled = txn.edit_hash(KEY, |hash, edit| {
            (0..FIELDS).for_each(|n| {
                hash.set(&field(n), b"old", edit);
            });
        });
        filled.unwrap();
    });
    bench.checkpoint();
    bench.options.limits.maxmemory_bytes = maxmemory_bytes;
    bench.reopen();
    bench
}

/// One step of a walk, by a reader who has fetched this.
fn step(
    bench: &Bench,
    (cursor, count): (u64, usize),
    fetched: &[Fetched],
) -> Result<(u64, Vec<Vec<u8>>), Box<UnreadKey>> {
    let view = bench.view(0).without_loading();
    let mut view = view.with_fetched(fetched, false);
    let selection = Selection::<ElementNames<'_>>::Walk { cursor, count };
    view.focus(
        [KeyNeed {
            key: KEY,
            selection,
        }],
        7,
    );
    let found = view.lookup(KEY).unwrap();
    match view.take_unread() {
        Some(key) => Err(key),
        None => {
            let object = found.unwrap();
            let (next, fields) = object.hash().unwrap().scan(cursor, count, Cursors::Common);
            let names = fields.into_iter().map(|(name, _)| name.to_vec());
            Ok((next, names.collect()))
        }
    }
}

#[test]
fn a_long_scan_step_is_read_without_the_lock() {
    // Less than the hash takes.
    let bench = filled(1 << 20);
    let hot = {
        let mut hot = filled(0);
        hot.entry(0, |txn| assert!(txn.lookup(KEY).unwrap().is_some()));
        hot
    };
    let (mut cursor, mut seen) = (0, BTreeSet::new());
    loop {
        let asked = (cursor, 3000);
        let key = step(&bench, asked, &[]).expect_err("it takes too long under the lock");
        let (looked, count) = (cursor, 3000);
        assert_eq!(
            key.selection,
            Some(LongSelection::Walk {
                cursor: looked,
                count
            })
        );
        let fetch = bench.dataset.fetch(&key).unwrap().expect("it is on disk");
        let (fetched, _) = fetch.read().unwrap().expect("a part is enough");
        let found = step(&bench, asked, &[fetched]).expect("it was fetched");
        assert_eq!(found, step(&hot, asked, &[]).expect("it is in memory"));
        for name in found.1 {
            assert!(seen.insert(name), "once");
        }
        cursor = found.0;
        if cursor == 0 {
            break;
        }
    }
    assert_eq!(seen.len(), FIELDS as usize);
    assert_eq!(bench.dataset.stats().resident, 0);
}
