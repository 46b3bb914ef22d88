//! Deletes the elements of deleted collections in the background, a bounded number at a time.
//!
//! A command only notes the dead incarnation. The cleanup starts when that note is durable. The note is a system record, so the cleanup
//! goes on after a restart, and on the receiver of a snapshot. No reader sees the dead records, because no key names their incarnation.
//!
//! A cleanup also counts a slice of the records for `maxdisk`, while their [size](super::disk_usage) is not known. With `memory-only`, it
//! deletes a slice of the [old records](super::fill) of flat values.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use storage::engine::Engine;
use storage::ids::{RegionId, SLOT_COUNT};
use storage::{Result, keys};

use super::copies::PendingCopy;
use super::disk_usage::{DiskUsage, FlushIndexes, size_of_record};
use super::fill::FlatRecords;
use crate::dataset::Dataset;
use crate::dataset::format::record::{
    ElementPlace, Incarnation, PhysicalDb, RecordKey, Stored, detached,
};

/// Records deleted by one run of a [`Cleanup`].
const RECORDS_PER_RUN: usize = 50_000;
/// It also ends when it has read this many bytes of them. A checkpoint may have to wait for it.
const BYTES_PER_RUN: u64 = 16 << 20;
/// The most collections that one run handles.
const PLACES_PER_RUN: usize = 1000;

/// The first byte of a note's name among the system records. Slot, database and incarnation follow.
pub(crate) const NOTE: u8 = b'g';

/// The deleted collections whose records are still on disk.
#[derive(Default)]
pub(crate) struct Cleaning {
    /// Noted in the checkpoint under way.
    noted: Vec<ElementPlace>,
    /// Noted on disk.
    durable: Vec<ElementPlace>,
    running: bool,
    /// The last deleted key of each collection that takes several runs. Without it, each run would read all earlier deletions again.
    deleted_up_to: BTreeMap<ElementPlace, Bytes>,
}

impl Cleaning {
    /// Adds the collections deleted since the last freeze. The next checkpoint writes their notes.
    pub(crate) fn note(&mut self, places: Vec<ElementPlace>) {
        self.noted.extend(places);
    }

    /// The bytes of the copies whose sources are deleted with the checkpoint under way.
    pub(super) fn replaced_bytes<'c>(&self, copies: impl Iterator<Item = &'c PendingCopy>) -> u64 {
        let deleted = LazyCell::new(|| BTreeSet::from_iter(&self.noted));
        let replacing = copies.filter(|copy| copy.replaces(|place| deleted.contains(place)));
        replacing.map(|copy| copy.disk_bytes as u64).sum()
    }

    /// The checkpoint with the notes is durable, so their cleanup may begin.
    pub(crate) fn burials_are_durable(&mut self) {
        self.durable.append(&mut self.noted);
    }

    /// Loads a note from the disk.
    pub(crate) fn load(&mut self, name: &[u8]) -> Option<()> {
        self.durable.push(parse_name(name)?);
        Some(())
    }
}

/// The name of a place's note.
pub(crate) fn name(place: ElementPlace) -> [u8; 12] {
    let [s0, s1] = place.slot.to_be_bytes();
    let [a, b, c, d, e, f, g, h] = place.incarnation.0.to_be_bytes();
    [NOTE, s0, s1, place.db.0, a, b, c, d, e, f, g, h]
}

fn parse_name(name: &[u8]) -> Option<ElementPlace> {
    let &[NOTE, s0, s1, db, a, b, c, d, e, f, g, h] = name else {
        return None;
    };
    Some(ElementPlace {
        slot: u16::from_be_bytes([s0, s1]),
        db: PhysicalDb(db),
        incarnation: Incarnation(u64::from_be_bytes([a, b, c, d, e, f, g, h])),
    })
}

/// Deletes some records of deleted collections. It runs on any thread, while the data set stays in use.
pub struct Cleanup {
    region: RegionId,
    places: Vec<ElementPlace>,
    deleted_up_to: BTreeMap<ElementPlace, Bytes>,
    /// Whether the records are to be counted, for `maxdisk`.
    counts_bytes: bool,
    flushed_at: Box<FlushIndexes>,
    /// Whether `places` has all deleted collections that are noted on disk when it runs.
    has_all: bool,
    /// The engine key from which the records of flat values are to be deleted.
    purge_from: Option<Bytes>,
}

/// The result of a [`Cleanup`], for [`Dataset::cleanup_done`].
pub struct CleanupDone {
    finished: Vec<ElementPlace>,
    deleted_up_to: BTreeMap<ElementPlace, Bytes>,
    usage: Option<Box<DiskUsage>>,
    /// The state after its slice of the purge, if it had one.
    purged: Option<FlatRecords>,
}

impl Cleanup {
    /// Deletes a bounded number of records by one ingestion. Deletes nothing while the kv engine is congested: checkpoints come first.
    pub fn run(&self, engine: &dyn Engine) -> Result<CleanupDone> {
        let (mut deleted, mut finished) = (Vec::new(), Vec::new());
        let mut deleted_up_to = self.deleted_up_to.clone();
        let mut usage = DiskUsage::read(engine, self.region, self.counts_bytes)?.map(Box::new);
        if engine.is_congested() {
            return Ok(CleanupDone {
                finished,
                deleted_up_to,
                usage,
                purged: None,
            });
        }
        if let Some(usage) = &mut usage {
            usage.count_slice(engine, &self.flushed_at)?;
        }
        let mut read_bytes = 0;
        'run: for &place in &self.places {
            let start = deleted_up_to
                .remove(&place)
                .unwrap_or_else(|| Bytes::copy_from_slice(&place.prefix()));
            for pair in engine.scan(&start, &place.end_of_all()) {
                let (key, value) = pair?;
                if let Some(usage) = &mut usage {
                    usage.subtract(&key, &value, &self.flushed_at);
                    let evicted = &mut usage.evicted_element_bytes;
                    *evicted = evicted.saturating_sub(size_of_record(&key, &value));
                }
                // The key would keep its whole block in memory, with the values.
                deleted.push((Bytes::copy_from_slice(&key), None));
                read_bytes += size_of_record(&key, &value);
                if deleted.len() >= RECORDS_PER_RUN || read_bytes >= BYTES_PER_RUN {
                    deleted_up_to.insert(place, Bytes::copy_from_slice(&key));
                    break 'run;
                }
            }
            finished.push(place);
        }
        if let Some(usage) = &mut usage
            && self.has_all
            && finished.len() == self.places.len()
        {
            usage.evicted_element_bytes = 0;
        }
        let purged = self
            .purge_from
            .as_ref()
            .map(|from| purge(engine, from, &mut deleted))
            .transpose()?;
        let notes = finished
            .iter()
            .map(|&place| (keys::system_record(self.region, &name(place)), None));
        // The system's keys come before all data.
        let mut records: Vec<(Bytes, Option<Bytes>)> = notes.chain(deleted).collect();
        records.extend(usage.as_ref().map(|usage| usage.record(self.region)));
        records.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        engine.ingest(&mut records.into_iter())?;
        Ok(CleanupDone {
            finished,
            deleted_up_to,
            usage,
            purged,
        })
    }
}

/// Adds the deletions of flat records from the engine key `from` on. Returns the state after them.
fn purge(
    engine: &dyn Engine,
    from: &[u8],
    deleted: &mut Vec<(Bytes, Option<Bytes>)>,
) -> Result<FlatRecords> {
    let mut read_bytes = 0;
    for (nth, pair) in engine
        .scan(from, &keys::data_records(0, SLOT_COUNT).1)
        .enumerate()
    {
        let (key, value) = pair?;
        if nth >= RECORDS_PER_RUN || read_bytes >= BYTES_PER_RUN {
            return Ok(FlatRecords::Purging(Bytes::copy_from_slice(&key)));
        }
        read_bytes += size_of_record(&key, &value);
        if RecordKey::of_key(&key).is_some() && !Stored::may_be_large(&value) {
            deleted.extend(detached::key_of_string(&key, &value).map(|key| (key, None)));
            deleted.push((Bytes::copy_from_slice(&key), None));
        }
    }
    Ok(FlatRecords::Omitted)
}

impl Dataset {
    /// The next cleanup to run. `None` if there is nothing to delete or to count, or while a cleanup is under way.
    pub fn next_cleanup(&mut self) -> Option<Cleanup> {
        let purge_from = match &self.flat_records {
            FlatRecords::Purging(from) => Some(from.clone()),
            _ => None,
        };
        let has_work =
            !self.cleaning.durable.is_empty() || self.is_counting_disk() || purge_from.is_some();
        if self.cleaning.running || !has_work {
            return None;
        }
        self.cleaning.running = true;
        let places = self.cleaning.durable.iter().take(PLACES_PER_RUN);
        let mut places: Vec<ElementPlace> = places.copied().collect();
        places.sort_unstable();
        Some(Cleanup {
            region: self.region,
            purge_from,
            has_all: places.len() == self.cleaning.durable.len() + self.cleaning.noted.len(),
            places,
            deleted_up_to: std::mem::take(&mut self.cleaning.deleted_up_to),
            counts_bytes: self.limits().maxdisk_bytes > 0,
            flushed_at: Box::new(self.saved_flush_indexes()),
        })
    }

    /// Notes the result of a cleanup. Returns true if it has deleted the last of the dead records.
    pub fn cleanup_done(&mut self, done: CleanupDone) -> bool {
        self.cleaning.running = false;
        self.cleaning.deleted_up_to = done.deleted_up_to;
        let finished = done.finished;
        self.cleaning
            .durable
            .retain(|place| finished.binary_search(place).is_err());
        self.disk.usage = done.usage;
        self.note_disk_usage();
        let has_purged = done.purged == Some(FlatRecords::Omitted);
        // The keys may have been lost or reset meanwhile.
        if let (FlatRecords::Purging(_), Some(purged)) = (&self.flat_records, done.purged) {
            self.flat_records = purged;
        }
        has_purged || (!finished.is_empty() && self.cleaning.durable.is_empty())
    }

    /// The number of deleted large collections whose records are not all deleted yet.
    pub fn cleanups_pending(&self) -> usize {
        let buried = self.databases.iter().map(|database| database.dead.len());
        buried.sum::<usize>() + self.cleaning.noted.len() + self.cleaning.durable.len()
    }
}
