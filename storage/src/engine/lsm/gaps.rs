//! Lets scans skip long ranges of deleted pairs.
//!
//! A scan reads through tombstones, and the pairs that they hide, until a compaction has removed them. A queue with priorities would pass
//! all its finished jobs again after each urgent one. So the range of a slow step is remembered as a *gap*, and later scans jump over it.
//!
//! Writes know nothing of gaps. Instead a gap has the sequence number at which it was empty, and a scan that reaches it first looks for
//! live pairs in the newer tables. So no result depends on gaps. This needs an engine whose memtable takes no writes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fjall::{AbstractTree, Database, UserKey};
use lsm_tree::{InternalValue, SequenceNumberCounter, Table};
use parking_lot::Mutex;

use super::view::LsmView;
use crate::engine::Scan;

/// A step of a scan is slow from this time on. In tests every step is.
const SLOW_STEP: Duration = Duration::from_micros(if cfg!(test) { 0 } else { 300 });
/// Only the first steps of a scan are timed. A longer scan takes long anyway.
const TIMED_STEPS: usize = 4096;
/// A step may also be slow for the disk or the scheduler. It has found a gap if the dead pairs take this much.
const LEAST_BYTES: usize = if cfg!(test) { 1 } else { 128 << 10 };
/// Passing a pair takes as long as reading this many more bytes.
const PAIR_BYTES: usize = 64;
/// Beyond this number, the gap that was used longest ago is forgotten.
const MOST_GAPS: usize = if cfg!(test) { 4 } else { 256 };

type Keys = Range<Bytes>;

/// A range of keys that has no live pair for a snapshot with this sequence number.
#[derive(Clone)]
struct Gap {
    keys: Keys,
    seqno: u64,
}

/// A piece of a scan's range.
struct Piece {
    keys: Keys,
    /// The gap that it lies in.
    gap: Option<Gap>,
}

/// The gaps of one engine.
pub(super) struct Gaps {
    /// The sequence number that a new snapshot gets.
    seqno: SequenceNumberCounter,
    /// They do not overlap. The last one was used last.
    all: Mutex<Vec<Gap>>,
}

impl Gaps {
    pub(super) fn new(database: &Database) -> Self {
        Self {
            seqno: database.supervisor.snapshot_tracker.get_ref(),
            all: Mutex::default(),
        }
    }

    /// The pairs that `view` has in a range that is not empty.
    pub(super) fn scan(
        self: Arc<Self>,
        view: LsmView,
        keys: Keys,
        backwards: bool,
    ) -> Scan<'static> {
        let mut pieces = self.pieces(&keys);
        if backwards {
            pieces.reverse();
        }
        let (gaps, of_pieces) = (Arc::clone(&self), view.clone());
        let pairs = pieces.into_iter().flat_map(move |Piece { keys, gap }| {
            let keys = match gap {
                Some(gap) => common(&keys, &gaps.renew(&of_pieces, gap)),
                None => keys,
            };
            // An empty end would mean a scan without an end.
            let pairs =
                (!keys.is_empty()).then(|| of_pieces.pairs(&keys.start, &keys.end, backwards));
            pairs.into_iter().flatten()
        });
        self.timed(view, keys, backwards, Box::new(pairs))
    }

    /// Divides a range at the ends of its gaps, in ascending order.
    fn pieces(&self, keys: &Keys) -> Vec<Piece> {
        let all = self.all.lock();
        let mut gaps = Vec::from_iter(all.iter().filter(|gap| overlap(&gap.keys, keys)));
        gaps.sort_unstable_by_key(|gap| &gap.keys.start);
        let (mut pieces, mut start) = (Vec::new(), keys.start.clone());
        let mut push = |keys, gap| pieces.push(Piece { keys, gap });
        for gap in gaps {
            let inside = common(&gap.keys, keys);
            push(start..inside.start.clone(), None);
            start = inside.end.clone();
            push(inside, Some(gap.clone()));
        }
        push(start..keys.end.clone(), None);
        pieces
    }

    /// Brings a gap up to date, and returns the part of it in which `view` may have pairs.
    fn renew(&self, view: &LsmView, Gap { keys, seqno }: Gap) -> Keys {
        let (version, newest) = (view.keyspace.tree.current_version(), view.snapshot.seqno());
        // These are the view's tables only if nothing has changed since it was opened. So this check must come second.
        if self.seqno.get() != newest {
            return if seqno == newest {
                Keys::default()
            } else {
                keys
            };
        }
        let is_new = |pair: &InternalValue| pair.key.seqno >= seqno && !pair.is_tombstone();
        let mut live = Vec::new();
        for table in version
            .iter_tables()
            .filter(|it| it.get_highest_seqno() >= seqno)
        {
            let new = || pairs_of(table, &keys).filter(|it| it.as_ref().map_or(true, is_new));
            let first = new().next();
            let last = first.as_ref().and_then(|_| new().next_back());
            for pair in first.into_iter().chain(last) {
                // The scan gets the error itself.
                let Ok(pair) = pair else { return keys };
                live.push(pair.key.user_key);
            }
        }
        let live = match live.iter().min().zip(live.iter().max()) {
            Some((first, last)) => Bytes::copy_from_slice(first)..after(last),
            None => keys.end.clone()..keys.end.clone(),
        };
        let rest = [
            keys.start.clone()..live.start.clone(),
            live.end.clone()..keys.end.clone(),
        ];
        self.replace(&keys, rest, newest);
        live
    }

    /// Notes the gaps that the slow steps of a scan have passed.
    #[expect(
        clippy::disallowed_methods,
        clippy::disallowed_types,
        reason = "only speed depends on this clock"
    )]
    fn timed(
        self: Arc<Self>,
        view: LsmView,
        keys: Keys,
        backwards: bool,
        mut pairs: Scan<'static>,
    ) -> Scan<'static> {
        let (mut steps, mut previous) = (0..TIMED_STEPS, None);
        Box::new(std::iter::from_fn(move || {
            if steps.next().is_none() {
                return pairs.next();
            }
            let began = std::time::Instant::now();
            let next = pairs.next();
            let key = match &next {
                Some(Ok((key, _))) => Some(key.clone()),
                _ => None,
            };
            if !matches!(next, Some(Err(_))) && began.elapsed() >= SLOW_STEP {
                let (low, high) = if backwards {
                    (&key, &previous)
                } else {
                    (&previous, &key)
                };
                let start = low.as_deref().map_or(keys.start.clone(), after);
                // The key would keep its whole block in memory.
                let end = Bytes::copy_from_slice(high.as_ref().unwrap_or(&keys.end));
                self.note(&view, start..end);
            }
            if key.is_none() {
                steps = 0..0;
            }
            previous = key;
            next
        }))
    }

    /// Remembers a range in which `view` has no pair, if much is dead there.
    fn note(&self, view: &LsmView, keys: Keys) {
        let (version, mut bytes) = (view.keyspace.tree.current_version(), 0);
        let mut dead = version
            .iter_tables()
            .flat_map(|table| pairs_of(table, &keys).map_while(Result::ok));
        if !keys.is_empty()
            && dead.any(|pair| {
                bytes += PAIR_BYTES + pair.key.user_key.len() + pair.value.len();
                bytes >= LEAST_BYTES
            })
        {
            self.add(keys.clone(), view.snapshot.seqno());
        }
    }

    /// Adds a gap, which takes in those that it overlaps. A short scan within a long gap must not shorten it.
    fn add(&self, mut keys: Keys, seqno: u64) {
        let met = keys.clone();
        for gap in self
            .all
            .lock()
            .iter()
            .filter(|gap| overlap(&gap.keys, &met))
        {
            if gap.seqno > seqno {
                return;
            }
            if gap.seqno == seqno {
                keys = keys.start.min(gap.keys.start.clone())..keys.end.max(gap.keys.end.clone());
            }
        }
        self.replace(&keys, [keys.clone()], seqno);
    }

    /// Puts new gaps in the place of those that overlap `keys`.
    fn replace(&self, keys: &Keys, new: impl IntoIterator<Item = Keys>, seqno: u64) {
        let mut all = self.all.lock();
        all.retain(|gap| !overlap(&gap.keys, keys));
        let new = new.into_iter().filter(|keys| !keys.is_empty());
        all.extend(new.map(|keys| Gap { keys, seqno }));
        let excess = all.len().saturating_sub(MOST_GAPS);
        all.drain(..excess);
    }
}

/// A table's pairs in a range, live or not.
fn pairs_of(
    table: &Table,
    keys: &Keys,
) -> impl DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> {
    let own = &table.metadata.key_range;
    let overlaps = own.min()[..] < keys.end[..] && own.max()[..] >= keys.start[..];
    let pairs = || table.range(UserKey::from(keys.start.clone())..UserKey::from(keys.end.clone()));
    overlaps.then(pairs).into_iter().flatten()
}

/// The next possible key.
fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

fn overlap(a: &Keys, b: &Keys) -> bool {
    a.start < b.end && b.start < a.end
}

/// The keys in both ranges.
fn common(a: &Keys, b: &Keys) -> Keys {
    (&a.start).max(&b.start).clone()..(&a.end).min(&b.end).clone()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::path::Path;

    use proptest::prelude::*;

    use super::*;
    use crate::engine::lsm::tests::comes;
    use crate::engine::lsm::{LsmEngine, LsmOptions};
    use crate::engine::{Engine, Reader};

    type Pairs = BTreeMap<Bytes, Bytes>;

    fn key(number: u8) -> Bytes {
        Bytes::copy_from_slice(&[number])
    }

    fn ingest(engine: &LsmEngine, numbers: Range<u8>, value: Option<Bytes>) {
        let mut records = numbers.map(|number| (key(number), value.clone()));
        engine.ingest(&mut records).unwrap();
    }

    /// An engine with the keys from 1 to 49, whose compactor has nothing left to do.
    fn filled(dir: &Path) -> LsmEngine {
        let engine = LsmEngine::open(dir, LsmOptions::kv()).unwrap();
        ingest(&engine, 1..50, Some(key(0)));
        assert!(comes(|| engine.keyspace.tree.l0_run_count() == 0));
        engine
    }

    fn scanned(
        reader: &dyn Reader,
        keys: &Keys,
        backwards: bool,
        most: usize,
    ) -> Vec<(Bytes, Bytes)> {
        let scan = match backwards {
            true => reader.scan_back(&keys.start, &keys.end),
            false => reader.scan(&keys.start, &keys.end),
        };
        scan.take(most).map(Result::unwrap).collect()
    }

    #[test]
    fn a_gap_is_found_grows_and_is_divided_by_a_new_pair() {
        let dir = tempfile::tempdir().unwrap();
        let engine = filled(dir.path());
        let gaps_after_scan = |count| {
            assert_eq!(
                scanned(&engine, &(key(1)..key(99)), false, count).len(),
                count
            );
            let all = engine.gaps.as_ref().unwrap().all.lock();
            Vec::from_iter(all.iter().map(|gap| gap.keys.clone()))
        };
        ingest(&engine, 2..20, None);
        assert_eq!(gaps_after_scan(2), [after(&[1])..key(20)]);
        ingest(&engine, 20..30, None);
        assert_eq!(gaps_after_scan(2), [after(&[1])..key(30)]);
        ingest(&engine, 5..6, Some(key(0)));
        assert_eq!(
            gaps_after_scan(3),
            [after(&[1])..key(5), after(&[5])..key(30)]
        );
    }

    #[test]
    fn a_scan_reads_nothing_in_a_gap() {
        let dir = tempfile::tempdir().unwrap();
        let engine = filled(dir.path());
        // A false gap shows what is skipped.
        let gaps = engine.gaps.as_ref().unwrap();
        gaps.add(key(2)..key(49), gaps.seqno.get());
        ingest(&engine, 49..50, Some(key(0)));
        for backwards in [false, true] {
            assert_eq!(scanned(&engine, &(key(1)..key(99)), backwards, 99).len(), 2);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(12))]

        #[test]
        fn gaps_change_no_scan_of_any_view(
            steps in prop::collection::vec((0u8..16, 1u8..40, 1u8..20, any::<bool>(), 1usize..12), 150),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let engine = LsmEngine::open(dir.path(), LsmOptions::kv()).unwrap();
            let (mut now, mut older) = (Pairs::new(), (engine.view(), Pairs::new()));
            for (nth, (choice, first, len, backwards, most)) in (0..).zip(steps) {
                let keys = key(first)..key(first + len);
                let (reader, pairs): (&dyn Reader, _) = match choice {
                    0 => {
                        ingest(&engine, first..first + len, None);
                        now.retain(|key, _| !keys.contains(key));
                        continue;
                    }
                    1 | 2 => {
                        let numbers = first..first + if choice == 1 { 1 } else { len };
                        ingest(&engine, numbers.clone(), Some(key(nth)));
                        now.extend(numbers.map(|number| (key(number), key(nth))));
                        continue;
                    }
                    3 => {
                        older = (engine.view(), now.clone());
                        continue;
                    }
                    4..8 => (&*older.0, &older.1),
                    _ => (&engine, &now),
                };
                let mut expected = Vec::from_iter(pairs.range(keys.clone()).map(|(key, value)| (key.clone(), value.clone())));
                if backwards {
                    expected.reverse();
                }
                expected.truncate(most);
                prop_assert_eq!(scanned(reader, &keys, backwards, most), expected);
            }
        }
    }
}
