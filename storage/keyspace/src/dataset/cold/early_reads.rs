//! Reads an entry's records from the disk before the entry takes the exclusive lock. So readers do not wait for a writer's disk reads.
//!
//! [`EarlyReads`] sits between [`super::layers`] and the kv engine, and caches the results of reads. When the entry repeats these reads,
//! they are served from memory. Its other reads go to the disk. Their short records are cached too, because each call of a script looks its
//! keys up several times.
//!
//! The cache is valid until the next checkpoint is done. Before that, the engine changes only in records that a layer above it has too, or
//! that no key refers to.
//!
//! The same cache serves *read-ahead*, which holds no lock while it waits for the disk. There, a read that misses the cache fails, and is
//! noted as a [`CacheMiss`]. The caller releases the lock, fetches all misses in parallel, and tries again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::engine::{Reader, Scan};
use storage::ids::LogIndex;
use storage::{Error, Result};

/// The most bytes of keys and records that are cached. Further reads only fill the caches of the engine and the operating system.
const MAX_BYTES: usize = 1 << 20;
/// A longer record that the entry itself reads is not cached.
const SHORT_RECORD_BYTES: usize = 256;

/// Read-ahead continues a scan until it has this many times the pairs that it had. So a long scan takes few rounds.
const SCAN_GROWTH: usize = 4;

/// A cache of the disk reads that were made for one entry before it takes the lock.
pub struct EarlyReads {
    disk: Arc<dyn Reader>,
    checkpoint_index: LogIndex,
    room_bytes: AtomicUsize,
    is_finished: bool,
    records: Mutex<BTreeMap<Vec<u8>, Option<Bytes>>>,
    scans: Mutex<BTreeMap<ScanRange, Arc<Mutex<Beginning>>>>,
    /// Present for read-ahead.
    misses: Option<Mutex<Misses>>,
}

/// A read that read-ahead has to fetch from the disk.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheMiss(MissedRead);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum MissedRead {
    Record(Vec<u8>),
    /// The pairs after this many.
    Scan(ScanRange, usize),
}

#[derive(Default)]
struct Misses {
    /// A read is fetched only once, even if the cache has no room for its result.
    seen: BTreeSet<MissedRead>,
    new: Vec<CacheMiss>,
}

/// The arguments of a scan.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ScanRange {
    start: Vec<u8>,
    end: Vec<u8>,
    backwards: bool,
}

/// The first pairs of a scan.
#[derive(Default)]
struct Beginning {
    pairs: Vec<(Bytes, Bytes)>,
    is_all: bool,
}

impl EarlyReads {
    pub(crate) fn new(disk: Arc<dyn Reader>, checkpoint_index: LogIndex) -> Self {
        Self {
            disk,
            checkpoint_index,
            room_bytes: AtomicUsize::new(MAX_BYTES),
            is_finished: false,
            records: Mutex::default(),
            scans: Mutex::default(),
            misses: None,
        }
    }

    /// Turns the cache into one for read-ahead.
    pub fn without_disk(self) -> Self {
        Self {
            misses: Some(Mutex::default()),
            ..self
        }
    }

    /// Whether the cache is still valid at this checkpoint.
    pub fn is_valid_at(&self, checkpoint_index: LogIndex) -> bool {
        self.checkpoint_index == checkpoint_index
    }

    /// The reads that have missed the cache since the last call.
    pub fn take_misses(&self) -> Vec<CacheMiss> {
        let take = |misses: &Mutex<Misses>| std::mem::take(&mut misses.lock().new);
        self.misses.as_ref().map(take).unwrap_or_default()
    }

    /// Reads from the disk into this cache, and into those of the engine and the operating system. Many threads may do so at once.
    pub fn fetch(&self, CacheMiss(read): &CacheMiss) -> Result<()> {
        let (range, known) = match read {
            MissedRead::Record(key) => return self.read_record(key).map(drop),
            MissedRead::Scan(range, known) => (range, *known),
        };
        // One more pair than a lookup needs shows where the range ends.
        let pairs = self.scan_range(range.clone(), true);
        pairs
            .take((known * SCAN_GROWTH).max(2))
            .try_for_each(|pair| pair.map(drop))
    }

    /// For read-ahead, notes the miss and fails.
    fn check_may_read(&self, read: impl FnOnce() -> MissedRead) -> Result<()> {
        let Some(misses) = &self.misses else {
            return Ok(());
        };
        let (read, mut misses) = (read(), misses.lock());
        if misses.seen.insert(read.clone()) {
            misses.new.push(CacheMiss(read));
        }
        Err(Error::Engine("the record is not read yet".to_owned()))
    }

    fn read_record(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let record = self.disk.get(key)?;
        let bytes = record.as_ref().map_or(0, Bytes::len);
        let is_short = bytes <= SHORT_RECORD_BYTES;
        if (is_short || !self.is_finished) && self.take_room(key.len() + bytes) {
            // A short record would keep its whole block in memory.
            let kept = match is_short {
                true => record.as_deref().map(Bytes::copy_from_slice),
                false => record.clone(),
            };
            self.records.lock().insert(key.to_vec(), kept);
        }
        Ok(record)
    }

    /// Hands the cache to the entry. Returns `None` if a checkpoint has finished since it began.
    pub(crate) fn finish(mut self, checkpoint_index: LogIndex) -> Option<Self> {
        self.is_finished = true;
        self.is_valid_at(checkpoint_index).then_some(self)
    }

    fn take_room(&self, bytes: usize) -> bool {
        let take = |room: usize| room.checked_sub(bytes);
        self.room_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok()
    }

    /// With `is_fetch`, the scan reads the disk even for read-ahead.
    fn scan_range(&self, range: ScanRange, is_fetch: bool) -> Scan<'_> {
        let mut scans = self.scans.lock();
        let beginning = match scans.get(&range) {
            Some(beginning) => Arc::clone(beginning),
            None if !self.is_finished && self.take_room(range.start.len() + range.end.len()) => {
                Arc::clone(scans.entry(range.clone()).or_default())
            }
            None if self.misses.is_none() => return range.after(None, &*self.disk),
            None => Arc::default(),
        };
        Box::new(RememberedScan {
            early: self,
            range,
            beginning,
            is_fetch,
            given: 0,
            rest: None,
        })
    }
}

impl Reader for EarlyReads {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(record) = self.records.lock().get(key) {
            return Ok(record.clone());
        }
        self.check_may_read(|| MissedRead::Record(key.to_vec()))?;
        self.read_record(key)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.scan_range(ScanRange::new(start, end, false), false)
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.scan_range(ScanRange::new(start, end, true), false)
    }
}

impl ScanRange {
    fn new(start: &[u8], end: &[u8], backwards: bool) -> Self {
        Self {
            start: start.to_vec(),
            end: end.to_vec(),
            backwards,
        }
    }

    /// The pairs that follow the key `last`, or all.
    fn after<'d>(&self, last: Option<&[u8]>, disk: &'d dyn Reader) -> Scan<'d> {
        match (last, self.backwards) {
            (None, false) => disk.scan(&self.start, &self.end),
            // One more zero byte is the next possible key.
            (Some(last), false) => disk.scan(&[last, &[0]].concat(), &self.end),
            (last, true) => disk.scan_back(&self.start, last.unwrap_or(&self.end)),
        }
    }
}

/// A scan that returns the cached pairs, and then continues on the disk.
struct RememberedScan<'e> {
    early: &'e EarlyReads,
    range: ScanRange,
    beginning: Arc<Mutex<Beginning>>,
    is_fetch: bool,
    given: usize,
    rest: Option<Scan<'e>>,
}

impl Iterator for RememberedScan<'_> {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        let Beginning { pairs, is_all } = &mut *self.beginning.lock();
        let nth = self.given;
        self.given += 1;
        let rest = match (&mut self.rest, pairs.get(nth)) {
            (Some(rest), _) => rest,
            (None, Some(pair)) => return Some(Ok(pair.clone())),
            (None, None) if *is_all => return None,
            (rest, None) => {
                let missed = || MissedRead::Scan(self.range.clone(), pairs.len());
                if !self.is_fetch
                    && let Err(error) = self.early.check_may_read(missed)
                {
                    return Some(Err(error));
                }
                let last = pairs.last().map(|(key, _)| &key[..]);
                rest.insert(self.range.after(last, &*self.early.disk))
            }
        };
        let next = rest.next();
        // Cache only the next pair in order. After an error or a lack of room, a later pair would leave a gap.
        if nth == pairs.len() {
            match &next {
                Some(Ok(pair))
                    if !self.early.is_finished
                        && self.early.take_room(pair.0.len() + pair.1.len()) =>
                {
                    pairs.push(pair.clone());
                }
                Some(_) => {}
                None => *is_all = true,
            }
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use storage::engine::memory::MemoryEngine;
    use storage::engine::{Durability, Engine, WriteBatch};

    use super::*;

    fn pairs(reader: &dyn Reader, scan: (u8, u8, bool, usize)) -> Vec<(Bytes, Bytes)> {
        let (start, end, backwards, count) = scan;
        let scan = match backwards {
            true => reader.scan_back(&[start], &[end]),
            false => reader.scan(&[start], &[end]),
        };
        scan.take(count).map(Result::unwrap).collect()
    }

    proptest! {
        #[test]
        fn early_reads_match_the_disk(
            keys in prop::collection::vec(prop::collection::vec(0u8..4, 1..4), 0..20),
            scans in prop::collection::vec((0u8..2, 2u8..5, any::<bool>(), 0usize..20), 1..30),
            room_bytes in 0usize..400,
        ) {
            let engine = MemoryEngine::new();
            let mut batch = WriteBatch::new();
            keys.iter().for_each(|key| batch.put(key.clone(), key.repeat(3)));
            engine.write(batch, Durability::Synced).unwrap();
            let early = EarlyReads::new(engine.view(), LogIndex(0));
            early.room_bytes.store(room_bytes, Ordering::Relaxed);
            for scan in scans {
                prop_assert_eq!(pairs(&early, scan), pairs(&*engine, scan));
                prop_assert_eq!(early.get(&[scan.1]).unwrap(), engine.get(&[scan.1]).unwrap());
            }
        }
    }

    #[test]
    fn read_ahead_reads_the_disk_only_in_fetches_and_ends_without_room() {
        let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
        (0..100).for_each(|key| batch.put(vec![key], vec![key; 9]));
        engine.write(batch, Durability::Synced).unwrap();
        for (room_bytes, expected) in [(MAX_BYTES, (Some(100), 4)), (50, (None, 3))] {
            let cache = EarlyReads::new(engine.view(), LogIndex(0)).without_disk();
            cache.room_bytes.store(room_bytes, Ordering::Relaxed);
            let scan = || cache.scan(&[0], &[200]).collect::<Result<Vec<_>>>().ok();
            let mut rounds = 0;
            while let (None, [miss]) = (scan(), &cache.take_misses()[..]) {
                cache.fetch(miss).unwrap();
                rounds += 1;
            }
            assert_eq!((scan().map(|pairs| pairs.len()), rounds), expected);
        }
    }

    #[test]
    fn a_checkpoint_invalidates_early_reads() {
        let finished_at = |index| {
            let early = EarlyReads::new(MemoryEngine::new(), LogIndex(1));
            early.get(b"key").unwrap();
            early.finish(LogIndex(index))
        };
        assert!(finished_at(1).is_some());
        assert!(finished_at(2).is_none());
    }
}
