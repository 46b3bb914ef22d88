//! Reads an entry's records from the disk before the entry takes the exclusive lock. So readers do not wait for a writer's disk reads.
//!
//! [`EarlyReads`] sits between [`super::layers`] and the kv engine, and caches the results of reads. When the entry repeats these reads,
//! they are served from memory. Its other reads go to the disk. Their short records are cached too, because each call of a script looks its
//! keys up several times.
//!
//! The cache is valid until the next checkpoint is done. Before that, the engine changes only in records that a layer above it has too, or
//! that no key refers to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::Result;
use storage::engine::{Reader, Scan};
use storage::ids::LogIndex;

/// The most bytes of keys and records that are cached. Further reads only fill the caches of the engine and the operating system.
const MAX_BYTES: usize = 1 << 20;
/// A longer record that the entry itself reads is not cached.
const SHORT_RECORD_BYTES: usize = 256;

/// A cache of the disk reads that were made for one entry before it takes the lock.
pub struct EarlyReads {
    disk: Arc<dyn Reader>,
    checkpoint_index: LogIndex,
    room_bytes: AtomicUsize,
    is_finished: bool,
    records: Mutex<BTreeMap<Vec<u8>, Option<Bytes>>>,
    scans: Mutex<BTreeMap<ScanRange, Arc<Mutex<Beginning>>>>,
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
        }
    }

    /// Hands the cache to the entry. Returns `None` if a checkpoint has finished since it began.
    pub(crate) fn finish(mut self, checkpoint_index: LogIndex) -> Option<Self> {
        self.is_finished = true;
        (self.checkpoint_index == checkpoint_index).then_some(self)
    }

    fn take_room(&self, bytes: usize) -> bool {
        let take = |room: usize| room.checked_sub(bytes);
        self.room_bytes
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, take)
            .is_ok()
    }

    fn scan_range(&self, start: &[u8], end: &[u8], backwards: bool) -> Scan<'_> {
        let range = ScanRange {
            start: start.to_vec(),
            end: end.to_vec(),
            backwards,
        };
        let mut scans = self.scans.lock();
        let beginning = match scans.get(&range) {
            Some(beginning) => Arc::clone(beginning),
            None if !self.is_finished && self.take_room(start.len() + end.len()) => {
                Arc::clone(scans.entry(range.clone()).or_default())
            }
            None => return range.after(None, &*self.disk),
        };
        Box::new(RememberedScan {
            early: self,
            range,
            beginning,
            given: 0,
            rest: None,
        })
    }
}

impl Reader for EarlyReads {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut records = self.records.lock();
        if let Some(record) = records.get(key) {
            return Ok(record.clone());
        }
        let record = self.disk.get(key)?;
        let bytes = record.as_ref().map_or(0, Bytes::len);
        let is_short = bytes <= SHORT_RECORD_BYTES;
        if (is_short || !self.is_finished) && self.take_room(key.len() + bytes) {
            // A short record would keep its whole block in memory.
            let kept = match is_short {
                true => record.as_deref().map(Bytes::copy_from_slice),
                false => record.clone(),
            };
            records.insert(key.to_vec(), kept);
        }
        Ok(record)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.scan_range(start, end, false)
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.scan_range(start, end, true)
    }
}

impl ScanRange {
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
