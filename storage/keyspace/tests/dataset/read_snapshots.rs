//! A read snapshot never changes, and concurrent writes have the same effects as without it.

use keyspace::dataset::{ReadSnapshot, Txn};
use storage::ids::DbIndex;

use super::content::Content;
use super::loading::{change, finish, grow};
use super::support::Bench;

const KEYS: [&[u8]; 5] = [b"hash", b"set", b"zset", b"list", b"stream"];
const ELEMENTS: u64 = 3000;

fn write(txn: &mut Txn<'_>, key: &[u8], number: u64, to: u64) {
    match key {
        b"list" | b"stream" => grow(txn, key, to),
        _ => change(txn, key, number, to),
    }
}

fn filled(key: &[u8], longest_work: u64) -> Bench {
    let mut bench = Bench::memory();
    bench.options.longest_work = longest_work;
    bench.reopen();
    let mut bench = bench.raised();
    bench.entry(0, |txn| {
        (0..ELEMENTS).for_each(|number| write(txn, key, number, number * 3 + 1));
    });
    bench
}

fn write_some(bench: &mut Bench, key: &[u8]) {
    for number in 0..200 {
        bench.entry(0, |txn| write(txn, key, number * 17, number));
    }
}

fn read_snapshot_of(bench: &mut Bench, key: &[u8]) -> ReadSnapshot {
    let read_snapshot = bench.dataset.read_snapshot(DbIndex(0), &[key]).unwrap();
    read_snapshot.expect("it is in memory")
}

fn content(read_snapshot: &ReadSnapshot, key: &[u8]) -> Content {
    let view = read_snapshot.dataset().view(DbIndex(0), 0);
    Content::of(&view.lookup(key).unwrap().expect("it is there"))
}

#[test]
fn writes_continue_beside_a_read_snapshot() {
    for key in KEYS {
        for is_copied_at_once in [true, false] {
            let longest_work = if is_copied_at_once { u64::MAX } else { 0 };
            let (mut bench, mut alone) = (filled(key, longest_work), filled(key, longest_work));
            let read_snapshot = read_snapshot_of(&mut bench, key);
            let before = content(&read_snapshot, key);
            write_some(&mut bench, key);
            write_some(&mut alone, key);
            assert!(content(&read_snapshot, key) == before);
            assert_eq!(bench.dataset.stats().resident, u64::from(is_copied_at_once));
            assert_eq!(bench.scan_all(0, 10), [key]);
            if let Some(load) = bench.dataset.next_load().unwrap() {
                assert!(finish(&mut bench, load, |_, _| ()));
            }
            assert_eq!(bench.dataset.stats().resident, 1);
            write_some(&mut bench, key);
            write_some(&mut alone, key);
            assert!(content(&read_snapshot, key) == before);
            let digests = [&bench, &alone].map(|bench| bench.dataset.digest().unwrap());
            assert_eq!(digests[0], digests[1]);
            bench.checkpoint();
            alone.checkpoint();
            assert!(bench.live_records() == alone.live_records());
        }
    }
}

#[test]
fn nothing_is_copied_when_the_read_snapshot_is_gone() {
    let mut bench = filled(b"hash", 0);
    drop(read_snapshot_of(&mut bench, b"hash"));
    write_some(&mut bench, b"hash");
    assert_eq!(bench.dataset.stats().resident, 1);
    assert!(bench.dataset.next_load().unwrap().is_none());
}

#[test]
fn copies_are_counted_as_the_original() {
    for key in KEYS {
        let (mut bench, mut alone) = (filled(key, u64::MAX), filled(key, u64::MAX));
        for _ in 0..20 {
            let _read_snapshot = read_snapshot_of(&mut bench, key);
            write_some(&mut bench, key);
            write_some(&mut alone, key);
        }
        let (copied, original) = (bench.dataset.data_bytes(), alone.dataset.data_bytes());
        assert!(copied.abs_diff(original) < 4096, "{copied} and {original}");
    }
}

#[test]
fn a_large_collection_on_disk_has_no_read_snapshot() {
    let mut bench = filled(b"hash", 0);
    bench.set(b"small", b"value");
    bench.checkpoint();
    bench.reopen();
    assert!(
        bench
            .dataset
            .read_snapshot(DbIndex(0), &[b"hash"])
            .unwrap()
            .is_none()
    );
    let read_snapshot = read_snapshot_of(&mut bench, b"small");
    assert!(
        matches!(content(&read_snapshot, b"small"), Content::String(value, _) if value == b"value")
    );
}
