//! Large collections that are loaded while commands change them: the loaded value has all the changes.

use keyspace::dataset::{CollectionLoad, ElementNames, KeyNeed, LoadOutcome, Selection, Txn};
use keyspace::types::stream::IdRequest;
use keyspace::types::{Change, Drawn, End, Expiring};
use storage::ids::DbIndex;
use storage::random;

use super::support::Bench;

/// More than are loaded at once.
const ELEMENTS: u64 = 20_500;
const KEYS: [&[u8]; 3] = [b"hash", b"set", b"zset"];

fn element(number: u64) -> Vec<u8> {
    format!("element:{number}").into_bytes()
}

/// Changes an element of the hash, set or sorted set that the first letter of `key` stands for.
pub(super) fn change(txn: &mut Txn<'_>, key: &[u8], number: u64, to: u64) {
    let name = element(number);
    txn.focus([KeyNeed::new(key, [&name[..]])]);
    let remove = to.is_multiple_of(3);
    match key[0] {
        b'h' => txn.edit_hash(key, |hash, edit| {
            if remove {
                hash.remove(&name, edit);
            } else {
                hash.set(&name, &element(to), edit);
                if to.is_multiple_of(2) {
                    hash.set_expiry(&name, Some(10_000_000 + to), edit);
                }
            }
        }),
        b's' => txn.edit_set(key, |set, edit| {
            if remove {
                set.remove(&name, edit);
            } else {
                set.insert(&name, edit);
            }
        }),
        _ => txn.edit_zset(key, |set, edit| {
            if remove {
                set.remove(&name, edit);
            } else {
                // One in four is -0.
                let score = if to % 4 == 1 { -0.0 } else { to as f64 };
                let _: Change = set.insert(&name, score, edit);
            }
        }),
    }
    .unwrap();
    txn.unfocus();
}

/// The same three collections, on disk only.
fn filled() -> Bench {
    let mut bench = Bench::memory();
    for key in KEYS {
        bench.entry(0, |txn| {
            (0..ELEMENTS).for_each(|number| change(txn, key, number, number * 3 + 1));
        });
    }
    bench.checkpoint();
    bench.reopen();
    bench
}

fn change_some(bench: &mut Bench, changes: u64, seed: &mut u64) {
    for _ in 0..changes {
        let [key, number, to] = [(); 3].map(|()| random::next(seed));
        bench.entry(0, |txn| {
            let key = KEYS[key as usize % KEYS.len()];
            change(txn, key, number % (ELEMENTS + 100), to >> 20);
        });
    }
}

/// Brings one collection back, while `meanwhile` happens whenever others may do something. Whether it is in memory then.
fn load_next(bench: &mut Bench, meanwhile: impl FnMut(&mut Bench, usize)) -> bool {
    let load = bench.dataset.next_load().unwrap().expect("one is due");
    finish(bench, load, meanwhile)
}

pub(super) fn finish(
    bench: &mut Bench,
    load: CollectionLoad,
    mut meanwhile: impl FnMut(&mut Bench, usize),
) -> bool {
    meanwhile(bench, 0);
    let mut loaded = load.read(|_| ()).unwrap().expect("it fits");
    for nth in 1.. {
        match bench.dataset.install_loaded(loaded).unwrap() {
            LoadOutcome::Behind(behind, changes) => {
                loaded = *behind;
                meanwhile(bench, nth);
                loaded.catch_up(&changes).unwrap();
            }
            LoadOutcome::Installed => return true,
            LoadOutcome::Left => return false,
        }
    }
    unreachable!("it ends")
}

/// Has all three come back, as after a start.
fn ask_for_all(bench: &mut Bench) {
    while bench.dataset.load_next(1000).unwrap() {}
    assert_eq!(
        bench.dataset.stats().resident,
        0,
        "they are too large to be loaded at once"
    );
}

#[test]
fn warm_up_loads_no_collection_once_memory_has_been_full() {
    let mut bench = filled();
    ask_for_all(&mut bench);
    assert!(load_next(&mut bench, |_, _| ()));
    bench.limit(|it| it.maxmemory_bytes = 64 << 20);
    bench.dataset.set_data_budget(1);
    assert_eq!(bench.dataset.drop_cold(1), 1);
    assert!(bench.dataset.next_load().unwrap().is_none());
}

#[test]
fn a_load_includes_concurrent_changes() {
    let (mut bench, mut in_memory) = (filled(), filled());
    ask_for_all(&mut bench);
    let (mut seed, mut other_seed) = (1, 1);
    for round in 0..KEYS.len() {
        let admitted = load_next(&mut bench, |bench, nth| {
            // More than are caught up with at once, then less and less; checkpoints come in between.
            change_some(bench, 6000 >> (2 * nth.min(6)), &mut seed);
            change_some(&mut in_memory, 6000 >> (2 * nth.min(6)), &mut other_seed);
            if nth == round {
                bench.checkpoint();
            }
        });
        assert!(admitted);
        assert_eq!(bench.dataset.stats().resident, round as u64 + 1);
        assert_eq!(
            bench.dataset.digest().unwrap(),
            in_memory.dataset.digest().unwrap()
        );
    }
    // Changed in memory from now on, with the same records.
    change_some(&mut bench, 3000, &mut seed);
    change_some(&mut in_memory, 3000, &mut other_seed);
    bench.checkpoint();
    in_memory.checkpoint();
    let records = |bench: &Bench| -> Vec<_> {
        bench
            .engine
            .scan(b"\x01", b"")
            .map(Result::unwrap)
            .collect()
    };
    assert!(records(&bench) == records(&in_memory));
    bench.reopen();
    assert_eq!(
        bench.dataset.digest().unwrap(),
        in_memory.dataset.digest().unwrap()
    );
}

/// Adds something at the end of a list or stream, or takes something from a list's beginning.
pub(super) fn grow(txn: &mut Txn<'_>, key: &[u8], number: u64) {
    let value = element(number);
    let takes = key == b"list" && number.is_multiple_of(3);
    let selection = match takes {
        true => Selection::Take {
            head: 1,
            tail: 0,
            min_len: 0,
        },
        false => Selection::Add(End::Tail),
    };
    txn.focus([KeyNeed { key, selection }]);
    match key {
        b"list" if takes => txn.edit_list(key, |list, edit| list.remove_range(0, 1, edit)),
        b"list" => txn.edit_list(key, |list, edit| {
            list.expect(1, value.len(), edit);
            list.push(End::Tail, &value, edit);
        }),
        _ => txn.edit_stream(key, |stream, edit| {
            stream.add(IdRequest::Auto, &[[b"field", &value]], edit);
        }),
    }
    .unwrap();
    txn.unfocus();
}

#[test]
fn lists_and_streams_are_loaded_while_they_grow() {
    for key in [&b"list"[..], b"stream"] {
        let filled = || {
            let mut bench = Bench::memory();
            bench.entry(0, |txn| {
                (0..ELEMENTS).for_each(|number| grow(txn, key, 3 * number + 1));
            });
            bench.checkpoint();
            bench.reopen();
            bench
        };
        let (mut bench, mut expected) = (filled(), filled());
        ask_for_all(&mut bench);
        let admitted = load_next(&mut bench, |bench, nth| {
            for number in 0..3000 >> nth {
                bench.entry(0, |txn| grow(txn, key, number));
                expected.entry(0, |txn| grow(txn, key, number));
            }
            if nth == 0 {
                bench.checkpoint();
            }
        });
        assert!(admitted);
        let digests = [&bench, &expected].map(|bench| bench.dataset.digest().unwrap());
        assert_eq!(digests[0], digests[1]);
    }
}

fn remove_all(bench: &mut Bench) {
    for key in KEYS {
        assert!(bench.entry(0, |txn| txn.remove(key)).unwrap());
    }
}

#[test]
fn a_load_is_dropped_if_its_key_was_deleted_replaced_or_loaded() {
    let replace_all = |bench: &mut Bench| {
        remove_all(bench);
        for key in KEYS {
            bench.entry(0, |txn| (0..1000).for_each(|n| change(txn, key, n, 1)));
        }
    };
    let load_all = |bench: &mut Bench| {
        for key in KEYS {
            let load = bench.dataset.begin_load(DbIndex(0), key).unwrap();
            assert!(finish(bench, load.expect("it is on disk"), |_, _| ()));
        }
    };
    let all: [&dyn Fn(&mut Bench); 3] = [&remove_all, &replace_all, &load_all];
    for (nth, (meanwhile, resident)) in all.into_iter().zip([0, 3, 3]).enumerate() {
        let mut bench = filled();
        ask_for_all(&mut bench);
        let mut expected = filled();
        meanwhile(&mut expected);
        assert!(!load_next(&mut bench, |bench, _| meanwhile(bench)), "{nth}");
        assert!(bench.dataset.next_load().unwrap().is_none(), "{nth}");
        assert_eq!(bench.dataset.stats().resident, resident, "{nth}");
        let digests = [&bench, &expected].map(|bench| bench.dataset.digest().unwrap());
        assert_eq!(digests[0], digests[1], "{nth}");
    }
}

#[test]
fn frequently_used_collections_are_loaded_again() {
    let mut bench = filled();
    let selection: [Selection<ElementNames<'static>>; 2] = [
        Selection::Elements(ElementNames::new()),
        Selection::Draw(Drawn::Different(1)),
    ];
    let mut uses = 0;
    let load = loop {
        if let Some(load) = bench.dataset.next_load().unwrap() {
            break load;
        }
        bench.dataset.promote(1, false).unwrap();
        let mut view = bench.view(0);
        let selection = selection[uses % 2].clone();
        view.focus(
            [KeyNeed {
                key: b"set",
                selection,
            }],
            uses as u64,
        );
        assert_eq!(
            view.lookup(b"set").unwrap().unwrap().set().unwrap().len() as u64,
            ELEMENTS
        );
        uses += 1;
        assert!(uses < 100_000, "it is worth it by now");
    };
    assert!(uses > 300, "{uses} uses are less work than loading it");
    assert!(finish(&mut bench, load, |_, _| ()));
    assert_eq!(bench.dataset.stats().resident, 1);
    // Where it takes much of the memory, and that is not free, it stays on disk.
    let mut small = filled();
    small.options.limits.maxmemory_bytes = 8 << 20;
    small.reopen();
    small.dataset.set_data_budget(1 << 20);
    for seed in 0..2 * uses as u64 {
        let mut view = small.view(0);
        view.focus([KeyNeed::new(b"set", [])], seed);
        view.lookup(b"set").unwrap();
    }
    assert_eq!(small.dataset.promote(1, false).unwrap(), 0);
    assert!(small.dataset.next_load().unwrap().is_none());
}

#[test]
fn few_long_elements_are_not_loaded_under_the_lock() {
    let mut bench = Bench::memory();
    bench.options.preload_from_elements = 4096;
    let (long, short) = (vec![b'v'; 100 << 10], [b'v'; 100]);
    for (key, value) in [(&b"long"[..], &long[..]), (b"short", &short[..])] {
        bench
            .entry(0, |txn| {
                let fields = (0..150).map(element);
                txn.edit_hash(key, |hash, edit| {
                    fields.for_each(|field| {
                        hash.set(&field, value, edit);
                    })
                })
            })
            .unwrap();
    }
    bench.checkpoint();
    bench.reopen();
    for (key, is_loaded_first) in [(&b"long"[..], true), (b"short", false)] {
        let view = bench.view(0).without_loading();
        view.lookup(key).unwrap();
        assert_eq!(view.take_unread().is_some(), is_loaded_first);
        let for_a_write = bench.dataset.is_to_be_loaded(DbIndex(0), key, None);
        assert_eq!(for_a_write.unwrap(), is_loaded_first);
    }
    while bench.dataset.load_next(1000).unwrap() {}
    assert_eq!(bench.dataset.stats().resident, 1, "only the short one");
    assert!(load_next(&mut bench, |_, _| ()));
    // Memory is not free, and other keys make room for no more than an eighth.
    bench.options.limits.maxmemory_bytes = 64 << 20;
    bench.reopen();
    bench.dataset.set_data_budget(1 << 20);
    let use_once = |seed| {
        let mut view = bench.view(0);
        view.focus([KeyNeed::new(b"long", [])], seed);
        view.lookup(b"long").unwrap();
        drop(view);
        bench.dataset.promote(1, false).unwrap();
        bench.dataset.next_load().unwrap()
    };
    let load = (0..10_000).find_map(use_once).expect("it is used much");
    assert!(!load.fits_free_memory());
    assert!(load.read(|_| ()).unwrap().is_none());
    // Memory has no room for it.
    bench.options.limits.maxmemory_bytes = 8 << 20;
    bench.reopen();
    while bench.dataset.load_next(1000).unwrap() {}
    let load = bench
        .dataset
        .next_load()
        .unwrap()
        .expect("its elements are few");
    assert!(load.read(|_| ()).unwrap().is_none());
}
