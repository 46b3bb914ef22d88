//! Large strings against plain vectors of bytes, in memory and on disk, with different keys in memory on each replica.

use std::collections::BTreeMap;

use keyspace::dataset::{Expiry, KeyNeed, Selection, Txn};
use keyspace::types::{Encoding, Limits};
use proptest::prelude::*;
use storage::ids::DbIndex;

use super::support::Bench;

/// Several chunks, the last one short.
const MOST_BYTES: usize = 30_000;

#[derive(Clone, Debug)]
enum Op {
    Set { key: u8, len: usize, expires: bool },
    Write { key: u8, at: usize, len: usize },
    Append { key: u8, len: usize },
    Read { key: u8, at: usize, len: usize },
    Rename { from: u8, to: u8 },
    Copy { from: u8, to: u8, db: u8 },
    Expire { key: u8 },
    Remove { key: u8 },
    Checkpoint,
    Freeze,
    DropClean,
    Load,
}

fn op() -> impl Strategy<Value = Op> {
    let len = || prop_oneof![3 => 0usize..100, 1 => 0usize..10_000];
    let (key, at) = (|| 0u8..4, || 0usize..MOST_BYTES);
    prop_oneof![
        3 => (key(), 0usize..MOST_BYTES, any::<bool>()).prop_map(|(key, len, expires)| Op::Set { key, len, expires }),
        8 => (key(), at(), len()).prop_map(|(key, at, len)| Op::Write { key, at, len }),
        4 => (key(), len()).prop_map(|(key, len)| Op::Append { key, len }),
        8 => (key(), at(), len()).prop_map(|(key, at, len)| Op::Read { key, at, len }),
        1 => (key(), key()).prop_map(|(from, to)| Op::Rename { from, to }),
        1 => (key(), key(), 0u8..2).prop_map(|(from, to, db)| Op::Copy { from, to, db }),
        1 => key().prop_map(|key| Op::Expire { key }),
        1 => key().prop_map(|key| Op::Remove { key }),
        3 => Just(Op::Checkpoint),
        2 => Just(Op::Freeze),
        4 => Just(Op::DropClean),
        1 => Just(Op::Load),
    ]
}

fn name(key: u8) -> Vec<u8> {
    vec![b'a' + key]
}

/// Bytes that differ from place to place; zeros now and then.
fn bytes(len: usize, seed: usize) -> Vec<u8> {
    if seed.is_multiple_of(5) {
        return vec![0; len];
    }
    (0..len).map(|at| (at * 7 + seed) as u8).collect()
}

/// What a command says that reads or writes these bytes.
fn need(key: &[u8], at: usize, len: usize) -> KeyNeed<'_> {
    let selection = Selection::Range {
        start: at as i64,
        stop: (at + len) as i64 - 1,
    };
    KeyNeed { key, selection }
}

/// Strings by database and key.
type Model = BTreeMap<(u8, Vec<u8>), Vec<u8>>;

struct Replica {
    bench: Bench,
    /// Drops and loads what it likes.
    is_moody: bool,
    frozen: Option<keyspace::dataset::Checkpoint>,
}

impl Replica {
    fn new(is_moody: bool) -> Self {
        Self {
            bench: Bench::memory().raised(),
            is_moody,
            frozen: None,
        }
    }

    fn entry<R>(&mut self, run: impl FnOnce(&mut Txn<'_>) -> storage::Result<R>) -> R {
        let limits = Limits {
            string_max_flat_bytes: 2000,
            ..Limits::default()
        };
        self.bench
            .entry(0, |txn| {
                txn.set_limits(limits);
                run(txn)
            })
            .unwrap()
    }

    fn finish_checkpoint(&mut self) {
        if let Some(checkpoint) = self.frozen.take() {
            let done = checkpoint.run(&*self.bench.engine).unwrap();
            self.bench.dataset.checkpoint_done(done);
        }
    }

    fn run(&mut self, op: &Op, nth: usize, model: &Model) {
        match *op {
            Op::Set { key, len, expires } => {
                let expiry = if expires {
                    Expiry::AtMs(u64::MAX / 2)
                } else {
                    Expiry::Clear
                };
                self.entry(|txn| txn.set_string(&name(key), &bytes(len, nth), expiry));
            }
            Op::Write { key, at, len } => self.entry(|txn| {
                let key = name(key);
                txn.focus([need(&key, at, len)]);
                txn.edit_string(&key, |string, edit| {
                    string.write(at, &bytes(len, nth), edit)
                })
            }),
            Op::Append { key, len } => self.entry(|txn| {
                let key = name(key);
                txn.focus([KeyNeed {
                    key: &key,
                    selection: Selection::Range {
                        start: -1,
                        stop: -1,
                    },
                }]);
                txn.edit_string(&key, |string, edit| string.append(&bytes(len, nth), edit))
            }),
            Op::Read { key, at, len } => {
                let key = name(key);
                let mut view = self.bench.view(0);
                view.focus([need(&key, at, len)], 0);
                let object = view.lookup(&key).unwrap();
                let string = object.as_ref().map(|object| object.string_ref().unwrap());
                let expected = model.get(&(0, key.clone()));
                assert_eq!(string.map(|string| string.len()), expected.map(Vec::len));
                if let (Some(string), Some(expected)) = (string, expected) {
                    let end = (at + len).min(expected.len());
                    let part = expected.get(at..end).unwrap_or_default();
                    assert_eq!(&*string.range(at..at + len), part);
                }
            }
            Op::Rename { from, to } => {
                self.entry(|txn| txn.rename(&name(from), &name(to)));
            }
            Op::Copy { from, to, db } => {
                self.entry(|txn| txn.copy(&name(from), &name(to), DbIndex(db)));
            }
            Op::Expire { key } => {
                self.entry(|txn| {
                    let key = name(key);
                    txn.focus([KeyNeed::new(&key, [])]);
                    txn.set_expiry(&key, Some(u64::MAX / 2))
                });
            }
            Op::Remove { key } => {
                self.entry(|txn| txn.remove(&name(key)));
            }
            Op::Checkpoint => {
                self.finish_checkpoint();
                self.bench.checkpoint();
            }
            Op::Freeze => {
                self.finish_checkpoint();
                self.frozen = self.bench.dataset.freeze();
            }
            Op::DropClean if self.is_moody => {
                self.bench.dataset.drop_all_clean();
            }
            Op::Load if self.is_moody => {
                self.bench.dataset.promote(10, false).unwrap();
            }
            Op::DropClean | Op::Load => {}
        }
    }

    fn check(&self, model: &Model) {
        for db in 0..2 {
            for key in (0..4).map(name) {
                let expected = model.get(&(db, key.clone()));
                assert_eq!(self.bench.get(db, &key).as_ref(), expected, "{db} {key:?}");
            }
        }
    }
}

fn run_on_model(op: &Op, nth: usize, model: &mut Model) {
    match *op {
        Op::Set { key, len, .. } => {
            model.insert((0, name(key)), bytes(len, nth));
        }
        Op::Write { key, at, len } => {
            let string = model.entry((0, name(key))).or_default();
            string.resize(string.len().max(at + len), 0);
            string[at..at + len].copy_from_slice(&bytes(len, nth));
        }
        Op::Append { key, len } => {
            let string = model.entry((0, name(key))).or_default();
            string.extend(bytes(len, nth));
        }
        Op::Rename { from, to } => {
            if let Some(string) = model.remove(&(0, name(from))) {
                model.insert((0, name(to)), string);
            }
        }
        Op::Copy { from, to, db } => {
            if let Some(string) = model.get(&(0, name(from))).cloned() {
                model.insert((db, name(to)), string);
            }
        }
        Op::Remove { key } => {
            model.remove(&(0, name(key)));
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn strings_are_bytes_wherever_they_are_and_replicas_agree(ops in proptest::collection::vec(op(), 1..80)) {
        let mut replicas = [Replica::new(true), Replica::new(false)];
        let mut model = Model::new();
        for (nth, op) in ops.iter().enumerate() {
            // A command that reads is given what was there before.
            replicas.iter_mut().for_each(|replica| replica.run(op, nth, &model));
            run_on_model(op, nth, &mut model);
        }
        for replica in &mut replicas {
            replica.check(&model);
            replica.finish_checkpoint();
            replica.bench.checkpoint();
        }
        let [moody, calm] = &mut replicas;
        prop_assert_eq!(moody.bench.dataset.digest().unwrap(), calm.bench.dataset.digest().unwrap());
        prop_assert_eq!(moody.bench.live_records(), calm.bench.live_records());
        for replica in &mut replicas {
            replica.bench.reopen();
            replica.check(&model);
        }
    }
}

#[test]
fn strings_are_not_chunked_until_all_members_know_chunks() {
    let mut bench = Bench::memory();
    let long = vec![b'x'; (1 << 20) + 1];
    let encoding = |bench: &Bench| {
        let object = bench.view(0).lookup(b"k").unwrap();
        object.map(|object| object.encoding())
    };
    bench.set(b"k", &long);
    let append = |bench: &mut Bench| {
        let change = |txn: &mut Txn<'_>| {
            txn.set_limits(Limits::default());
            txn.edit_string(b"k", |string, edit| string.append(b"y", edit))
        };
        bench.entry(0, change).unwrap();
    };
    append(&mut bench);
    assert_eq!(encoding(&bench), Some(Encoding::Raw));
    bench
        .entry(0, |txn| txn.raise_level(storage::level::LARGE_VALUES))
        .unwrap();
    assert_eq!(encoding(&bench), Some(Encoding::Raw), "until it is changed");
    append(&mut bench);
    assert_eq!(encoding(&bench), Some(Encoding::Chunks));
    assert_eq!(bench.get(0, b"k"), Some([&long[..], b"yy"].concat()));
    bench.set(b"k", b"short");
    assert_eq!(encoding(&bench), Some(Encoding::Embstr));
}
