//! All databases of a Region. Clients name *logical* databases, and records belong to *physical* ones.

mod indexes;

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use storage::ids::{ALL_DB_COUNT, DB_COUNT, DbIndex, LogIndex, SLOT_COUNT};
use storage::{Error, Result};

use super::database::{Database, Garbage};
use crate::dataset::checkpoint::write_set::WriteSet;
use crate::dataset::format::record::{PhysicalDb, put_varint, take_varint};

/// The number of client databases. There are as many staging databases.
const HALF: usize = DB_COUNT as usize;

const FORMAT: u8 = 1;

/// The databases, with their write sets and search indexes.
pub struct Databases {
    /// The physical database of each logical one.
    pub(crate) mapping: [PhysicalDb; ALL_DB_COUNT as usize],
    /// By physical number.
    all: [Database; ALL_DB_COUNT as usize],
    garbage: Vec<Garbage>,
    most_fields: usize,
    /// The memory of the definitions and aliases of each physical database.
    definition_bytes: [usize; ALL_DB_COUNT as usize],
    /// The definitions of indexes have changed since the last freeze.
    has_new_indexes: bool,
    /// See [`Self::leak_when_dropped`].
    leaks: AtomicBool,
}

impl Drop for Databases {
    fn drop(&mut self) {
        if *self.leaks.get_mut() {
            std::mem::forget(std::mem::take(&mut self.all));
        }
    }
}

impl Databases {
    pub(crate) fn new() -> Self {
        Self {
            mapping: std::array::from_fn(|number| PhysicalDb(number as u8)),
            all: Default::default(),
            garbage: Vec::new(),
            most_fields: 0,
            definition_bytes: Default::default(),
            has_new_indexes: false,
            leaks: AtomicBool::new(false),
        }
    }

    /// Leaves the memory of the keys to the system, because the process is about to end. Freeing millions of keys takes seconds.
    pub fn leak_when_dropped(&self) {
        self.leaks.store(true, Ordering::Relaxed);
    }

    /// All databases, by physical number.
    #[inline]
    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Database> {
        self.all.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Database> {
        self.all.iter_mut()
    }

    /// Exchanges two logical databases.
    pub(crate) fn swap(&mut self, a: DbIndex, b: DbIndex) {
        self.mapping.swap(a.get().into(), b.get().into());
    }

    /// Deletes all keys of a database, in the entry at `index`.
    pub(crate) fn flush(&mut self, db: PhysicalDb, index: LogIndex) {
        let garbage = self.of_mut(db).flush(index);
        self.garbage.push(garbage);
    }

    /// Frees the contents of a database that was set aside, on another thread.
    pub(crate) fn discard(&mut self, mut database: Database) {
        self.garbage.push(database.flush(database.flushed_at));
    }

    /// The objects of flushed databases and old indexes that wait for [`Self::take_garbage`].
    pub(crate) fn garbage_objects(&self) -> u64 {
        self.garbage.iter().map(Garbage::objects).sum()
    }

    #[inline]
    pub(crate) fn physical(&self, db: DbIndex) -> PhysicalDb {
        #[expect(
            clippy::indexing_slicing,
            reason = "a DbIndex out of range is a caller's mistake that must not pass"
        )]
        self.mapping[usize::from(db.get())]
    }

    /// The logical database that a physical one is now.
    pub(crate) fn logical(&self, db: PhysicalDb) -> Option<DbIndex> {
        let logical = self.mapping.iter().position(|&physical| physical == db)?;
        Some(DbIndex(logical as u8))
    }

    /// The index of each physical database's last flush.
    pub(crate) fn flush_indexes(&self) -> [LogIndex; ALL_DB_COUNT as usize] {
        self.all.each_ref().map(|it| it.flushed_at)
    }

    #[inline]
    pub(crate) fn of(&self, db: PhysicalDb) -> &Database {
        #[expect(
            clippy::indexing_slicing,
            reason = "physical numbers come from the mapping and are checked when read"
        )]
        &self.all[usize::from(db.0)]
    }

    #[inline]
    pub(crate) fn of_mut(&mut self, db: PhysicalDb) -> &mut Database {
        #[expect(
            clippy::indexing_slicing,
            reason = "physical numbers come from the mapping and are checked when read"
        )]
        &mut self.all[usize::from(db.0)]
    }

    /// Takes flushed databases and removed large values. The caller drops them on another thread, where that delays no client.
    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        let mut garbage = std::mem::take(&mut self.garbage);
        for database in &mut self.all {
            let discarded = std::mem::take(&mut database.discarded);
            if !discarded.is_empty() {
                garbage.push(Garbage::of(discarded));
            }
        }
        garbage
    }

    pub(crate) fn write_sets(&self) -> impl Iterator<Item = &WriteSet> {
        self.all.iter().map(|database| &database.write_set)
    }

    /// Bytes of the records that changed since the last freeze.
    pub fn write_set_bytes(&self) -> usize {
        let sets = self.write_sets();
        sets.map(|set| set.size_bytes() + set.copies.backlog_bytes())
            .sum()
    }

    /// Number of the records that changed since the last freeze.
    pub fn write_set_records(&self) -> usize {
        self.write_sets().map(WriteSet::len).sum()
    }

    /// Whether the next checkpoint has a large collection to copy. Its source holds memory and old files until then.
    pub fn has_pending_copy(&self) -> bool {
        self.write_sets().any(|set| set.copies.iter().len() > 0)
    }

    /// Whether a cold key has an expiry. Fields of hashes are not counted.
    pub fn has_expiring_cold_keys(&self) -> bool {
        self.all.iter().any(|it| it.expiring > it.expiry.keys())
    }

    /// The slots that have keys, in order.
    pub(crate) fn used_slots(&self, db: PhysicalDb, from: u16) -> impl Iterator<Item = u16> {
        let counts = &self.of(db).counts;
        let next = move |slot: u16| {
            (slot < SLOT_COUNT)
                .then(|| counts.next_used(slot))
                .flatten()
        };
        std::iter::successors(next(from), move |&slot| next(slot + 1))
    }

    /// Their system record.
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![FORMAT];
        // Older versions know no staging databases, and refuse a record that has them.
        let is_used = |database: &Database| database.flushed_at.get() > 0 || database.expiring > 0;
        let has_staged = self.all.iter().skip(HALF).any(is_used)
            || self
                .mapping
                .iter()
                .take(HALF)
                .any(|physical| physical.0 >= DB_COUNT);
        let halves = self.mapping.chunks(HALF).zip(self.all.chunks(HALF));
        for (mapping, databases) in halves.take(1 + usize::from(has_staged)) {
            bytes.extend(mapping.iter().map(|physical| physical.0));
            for database in databases {
                put_varint(&mut bytes, database.flushed_at.get());
                put_varint(&mut bytes, database.expiring);
            }
        }
        bytes.into()
    }

    /// Loads what [`Self::encode`] has returned.
    pub(crate) fn load(&mut self, value: &[u8]) -> Result<()> {
        let corrupt = || Error::corrupt("data set state", format!("{value:02x?}"));
        let (&format, mut input) = value.split_first().ok_or_else(corrupt)?;
        if format != FORMAT {
            return Err(Error::Format {
                what: "data set state",
                found: format.into(),
                known: FORMAT.into(),
            });
        }
        for (mapping, databases) in self.mapping.chunks_mut(HALF).zip(self.all.chunks_mut(HALF)) {
            for physical in mapping {
                let number = input.split_off_first().filter(|it| **it < ALL_DB_COUNT);
                *physical = PhysicalDb(*number.ok_or_else(corrupt)?);
            }
            for database in databases {
                database.flushed_at = LogIndex(take_varint(&mut input).ok_or_else(corrupt)?);
                database.expiring = take_varint(&mut input).ok_or_else(corrupt)?;
            }
            if input.is_empty() {
                return Ok(());
            }
        }
        Err(corrupt())
    }
}
