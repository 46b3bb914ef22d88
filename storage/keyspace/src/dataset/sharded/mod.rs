//! A sharded Region counts only the keys of the slots that it owns. See [`storage::shard`].

pub(super) mod export;

use std::collections::BTreeSet;
use std::sync::Arc;

use storage::ids::{ALL_DB_COUNT, LogIndex, Slot};
use storage::proto::command::Request;
use storage::proto::shard::SlotRange;
use storage::shard::commit::CommitState;
use storage::shard::{Shard, Slots, slot_of};

use super::Dataset;
use super::cold::DiskPosition;
use super::format::record::PhysicalDb;
use super::memory::database::Database;
use super::memory::entry::Entry;

/// One replica's notes about keys that move in or out. No command's result depends on them.
#[derive(Default)]
pub(super) struct Moving {
    /// Large collections that have arrived. They can be loaded only when their move is committed.
    pub(super) arrived: BTreeSet<(PhysicalDb, Box<[u8]>)>,
    /// The slot of the last purge has no key before this place.
    pub(super) purged: DiskPosition,
    /// The index of the entry that ran the last purge.
    pub(super) purged_at: LogIndex,
}

/// The number and size of keys in memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resident {
    /// The number of keys.
    pub keys: u64,
    /// The bytes that they take in memory.
    pub bytes: u64,
}

impl Resident {
    fn of(keys: u64, allocated_bytes: u64) -> Self {
        Self {
            keys,
            bytes: allocated_bytes + keys * size_of::<Entry>() as u64,
        }
    }
}

impl std::iter::Sum for Resident {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, it| Self {
            keys: sum.keys + it.keys,
            bytes: sum.bytes + it.bytes,
        })
    }
}

impl Dataset {
    /// The Region's sharding state, as of the last entry executed.
    #[inline]
    pub fn shard(&self) -> &Arc<Shard> {
        &self.shard
    }

    /// The Region's part in cross-Region transactions, as of the last entry executed.
    #[inline]
    pub fn commits(&self) -> &Arc<CommitState> {
        &self.commits
    }

    /// Whether a request may write here now: the Region serves its slots, and holds none of them for a transaction.
    #[inline]
    pub fn accepts(&self, request: &Request) -> bool {
        self.shard.accepts(request) && self.commits.blocker_of(request).is_none()
    }

    /// Whether the held slots still have the keys that they had when the hold began.
    pub(super) fn has_held_keys(&self) -> bool {
        !self.commits.is_void() && !self.is_witness()
    }

    /// Whether expiry and eviction may remove the keys of a slot.
    #[inline]
    pub(super) fn may_remove_from(&self, slot: Slot) -> bool {
        self.shard.serves(slot) && !self.commits.holds(slot)
    }

    /// Whether expiry and eviction may remove a key.
    #[inline]
    pub fn may_remove(&self, key: &[u8]) -> bool {
        !self.shard.is_sharded() || self.may_remove_from(slot_of(key))
    }

    #[inline]
    pub(super) fn owns(&self, slot: u16) -> bool {
        self.shard.slots().has(Slot(slot))
    }

    /// The Region's own slots that have keys, in order.
    pub(super) fn owned_slots(&self, db: PhysicalDb, from: u16) -> impl Iterator<Item = u16> {
        let used = self.databases.used_slots(db, from);
        used.filter(|slot| self.owns(*slot))
    }

    /// The number of a database's keys in the Region's own slots.
    pub(super) fn count_owned(&self, database: &Database) -> u64 {
        if !self.shard.is_sharded() || database.counts.total() == 0 {
            return database.counts.total();
        }
        self.shard
            .slots()
            .iter()
            .map(|slot| u64::from(database.counts.of(slot.get())))
            .sum()
    }

    /// The number of keys in these slots, in all databases, whichever Region owns the slots.
    pub fn count_keys_in(&self, ranges: &[SlotRange]) -> u64 {
        let count = |database: &Database| {
            let slots = ranges.iter().flat_map(|range| range.slots());
            slots
                .map(|slot| u64::from(database.counts.of(slot.get())))
                .sum::<u64>()
        };
        self.databases
            .iter()
            .filter(|database| database.counts.total() > 0)
            .map(count)
            .sum()
    }

    /// The keys that are in memory, and their bytes there.
    pub fn resident_in_all(&self) -> Resident {
        let of =
            |database: &Database| Resident::of(database.resident, database.entry_bytes() as u64);
        self.databases.iter().map(of).sum()
    }

    /// The keys of one slot that are in memory. Their bytes are estimated from at most `sample` keys of each database.
    pub fn resident_in(&self, slot: Slot, sample: usize) -> Resident {
        let tables = self
            .databases
            .iter()
            .filter_map(|database| database.slot(slot.get()));
        let estimates = tables.filter(|table| !table.is_empty()).map(|table| {
            let bytes: usize = table.iter().take(sample).map(Entry::allocated_bytes).sum();
            let keys = table.len() as u64;
            Resident::of(keys, bytes as u64 * keys / keys.min(sample as u64))
        });
        estimates.sum()
    }

    /// The last entry that has purged keys in this process; 0 before the first purge.
    pub fn last_purge(&self) -> LogIndex {
        self.moving.purged_at
    }

    /// Whether keys wait for a purge: their slots have moved away, or their move to this Region was aborted.
    pub fn has_leftovers(&self) -> bool {
        self.shard.is_sharded() && self.leftover_slots().next().is_some()
    }

    /// The slots whose keys wait for a purge, by database.
    pub(super) fn leftover_slots(&self) -> impl Iterator<Item = (PhysicalDb, u16)> {
        let expected = Slots::of(self.shard.incoming().map_or(&[], |plan| &plan.slots));
        let used = (0..ALL_DB_COUNT)
            .map(PhysicalDb)
            .flat_map(|db| self.databases.used_slots(db, 0).map(move |slot| (db, slot)));
        used.filter(move |&(_, slot)| !self.owns(slot) && !expected.has(Slot(slot)))
    }
}
