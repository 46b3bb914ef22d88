//! With `memory-only`, flat values and *ordinary* collections (up to 1 MB) get no records. A *fill* writes them when a save or a stop needs all
//! records.
//!
//! Larger collections keep their records, because copies, uploads and long reads work on them. A collection gets records when it outgrows
//! the limit, and loses them when it is written at half that size. Its [place](ElementPlace::has_records) says which is the case.
//!
//! A checkpoint that lacks values is *partial*, and says so in its RaftApplyState. Each replica goes through these states by itself. No
//! command sees a difference.
//!
//! ```text
//!  All ──► Stale ──► Frozen ──► Purging ──► Omitted ──► Filling ──► All
//!           the first partial   cleanups delete         a walk writes
//!           checkpoint          the old flat records    each value
//! ```
//!
//! The old records are deleted before new ones are written. So a full checkpoint is an ordinary one, with nothing hidden in it.

use bytes::Bytes;
use storage::ids::{ALL_DB_COUNT, LogIndex};
use storage::keys;

use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, PhysicalDb, RecordKey};
use crate::dataset::memory::capture::CaptureLinks;
use crate::dataset::memory::slots::visit_some;

/// One step of a fill writes about this much. It holds the lock for under a millisecond.
const STEP_BYTES: usize = 512 << 10;

/// Which flat values have records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum FlatRecords {
    /// All of them.
    #[default]
    All,
    /// None is written. The disk still has the old ones, and counts as full.
    Stale,
    /// The first partial checkpoint is under way.
    Frozen,
    /// The old records before this engine key are deleted.
    Purging(Bytes),
    /// None.
    Omitted,
    /// Those that the walk has passed.
    Filling {
        /// The keys that it has passed.
        keys: u64,
    },
    /// The values themselves are lost: see [`Dataset::lose_keys`].
    Lost,
}

impl Dataset {
    /// Whether flat values are only in memory, and no fill has begun.
    pub fn omits_values(&self) -> bool {
        use FlatRecords::{Frozen, Omitted, Purging, Stale};
        matches!(self.flat_records, Stale | Frozen | Purging(_) | Omitted)
    }

    /// Whether the next checkpoint is a full one.
    pub fn has_all_records(&self) -> bool {
        self.flat_records == FlatRecords::All
    }

    /// The keys that a fill has passed, and all keys. `None` without a fill.
    pub fn fill_progress(&self) -> Option<(u64, u64)> {
        let FlatRecords::Filling { keys } = self.flat_records else {
            return None;
        };
        let all: u64 = self.databases.iter().map(|it| it.counts.total()).sum();
        Some((keys.min(all), all))
    }

    /// Takes one step towards omitting flat values, or towards having all records. Returns false if nothing can be done now. Checkpoints
    /// and cleanups take the other steps. `limit_bytes` is the size of the write set at which writers wait for a checkpoint.
    pub fn step_records(&mut self, may_omit: bool, limit_bytes: usize) -> bool {
        let may_omit = may_omit && self.limits().maxdisk_bytes == 0;
        match self.flat_records {
            FlatRecords::All | FlatRecords::Filling { .. } if may_omit && !self.has_cold_keys() => {
                self.omit_values(FlatRecords::Stale);
            }
            FlatRecords::Omitted if !may_omit => {
                self.flat_records = FlatRecords::Filling { keys: 0 };
                for database in self.databases.iter_mut() {
                    database.flat_since = LogIndex(self.applied.applied_index);
                    // Values that have records may be dropped from memory.
                    database.captures = CaptureLinks::default();
                }
            }
            FlatRecords::Filling { keys } if !self.awaits_checkpoint(limit_bytes) => {
                self.flat_records = match self.fill_some(STEP_BYTES.min(limit_bytes / 4)) {
                    0 => FlatRecords::All,
                    more => FlatRecords::Filling { keys: keys + more },
                };
            }
            _ => return false,
        }
        true
    }

    /// Stops writing the records of values, and enters `state`.
    pub(in crate::dataset) fn omit_values(&mut self, state: FlatRecords) {
        self.flat_records = state;
        for database in self.databases.iter_mut() {
            (database.omitted_from, database.flat_since) = (Some(0), LogIndex(u64::MAX));
        }
    }

    /// Writes the elements of the collection at `key` if it has no records, and may no longer do without. Call it before the key's own
    /// record is written.
    #[inline]
    pub(in crate::dataset) fn record_elements(&mut self, db: PhysicalDb, at: Position, key: &[u8]) {
        let database = self.databases.of_mut(db);
        let omitted = database.find(at, key).and_then(|entry| entry.collected());
        let Some((place, object)) = omitted.filter(|(place, _)| !place.has_records()) else {
            return;
        };
        if !(database.omits(at) && object.is_ordinary()) {
            self.write_omitted(place.with_records(true), at, key);
        }
    }

    /// Writes the elements of the collection at `key`, which has had no records, to `place`.
    #[cold]
    pub(in crate::dataset) fn write_omitted(
        &mut self,
        place: ElementPlace,
        at: Position,
        key: &[u8],
    ) {
        let database = self.databases.of_mut(place.db);
        // With records, it may leave memory.
        database.detach_from_savepoint(at, key);
        database.edit(at, key, |entry, write_set, _| {
            entry.set_place(place);
            if let Some((_, object)) = entry.collected() {
                object.write_to(write_set, &self.hasher, place);
            }
        });
    }

    /// Whether [`Self::step_records`] needs a checkpoint, even without a new entry. A fill leaves half of the write set to the writers.
    pub fn awaits_checkpoint(&self, limit_bytes: usize) -> bool {
        match self.flat_records {
            FlatRecords::All => self.applied.is_partial,
            FlatRecords::Stale => true,
            FlatRecords::Filling { .. } => self.databases.write_set_bytes() > limit_bytes / 2,
            _ => false,
        }
    }

    /// Called when a checkpoint begins.
    pub(super) fn mark_if_partial(&mut self) {
        self.applied.is_partial = !self.has_all_records();
        if self.flat_records == FlatRecords::Stale {
            self.flat_records = FlatRecords::Frozen;
        }
    }

    /// Called when a checkpoint is durable.
    pub(super) fn begin_purge(&mut self) {
        if self.flat_records == FlatRecords::Frozen {
            self.flat_records = FlatRecords::Purging(keys::data_records(0, 0).0);
        }
    }

    /// Writes the next values. Returns how many keys it has passed: 0 when none is left.
    fn fill_some(&mut self, step_bytes: usize) -> u64 {
        let index = LogIndex(self.applied.applied_index);
        for db in (0..ALL_DB_COUNT).map(PhysicalDb) {
            let Some(from) = self
                .database(db)
                .omitted_from
                .and_then(Position::from_cursor)
            else {
                continue;
            };
            let level = self.level();
            let mut passed = Vec::new();
            let next = visit_some(self.database(db).slots(), from, step_bytes, |at, entry| {
                passed.push((at, entry.key().to_vec()));
            });
            self.database_mut(db).omitted_from = next.map(Position::cursor);
            for (at, key) in &passed {
                self.record_elements(db, *at, key);
                // Without `of_key`, search indexes do not take this for a change.
                let mut record_key = RecordKey::new(&self.hasher, db, *at, key);
                record_key.of_key = None;
                let database = self.databases.of_mut(db);
                database.write_back(&record_key, key, (index, level), false);
            }
            if !passed.is_empty() {
                return passed.len() as u64;
            }
        }
        0
    }
}
