//! Counts the memory that the commands of an entry reserve before they write.
//!
//! Changed data cannot leave memory before its entry ends. So an atomic unit (a command, a script or a transaction) may reserve only
//! `command-max-memory`. The figures are estimates from arguments and data, so all replicas count the same.

use std::collections::BTreeMap;

use storage::ids::DbIndex;

use super::Txn;

/// The bytes that are reserved so far.
#[derive(Default)]
pub(super) struct Reserved {
    by_entry: usize,
    by_unit: usize,
    /// The bytes of the current atomic unit's replies: see [`Txn::count_reply`].
    replies_of_unit: usize,
    /// The same for its reads: see [`Txn::count_read`].
    reads_of_unit: usize,
    /// The reservations of [`Txn::reserve_in`], by database and the hash of the key.
    in_values: BTreeMap<(DbIndex, u32), InValue>,
    /// The number of the current atomic unit.
    unit: usize,
}

#[derive(Default)]
struct InValue {
    by_entry: usize,
    by_unit: usize,
    unit: usize,
}

impl Txn<'_> {
    /// Begins an atomic unit, which may reserve the whole limit.
    #[inline]
    pub fn begin_atomic_unit(&mut self) {
        self.reserved.by_unit = 0;
        self.reserved.replies_of_unit = 0;
        self.reserved.reads_of_unit = 0;
        self.reserved.unit += 1;
    }

    /// The bytes that this entry has reserved.
    #[inline]
    pub fn reserved_bytes(&self) -> usize {
        self.reserved.by_entry
    }

    /// The bytes that the current atomic unit may still reserve.
    #[inline]
    pub fn room_bytes(&self) -> usize {
        self.limits
            .command_max_bytes
            .saturating_sub(self.reserved.by_unit)
    }

    /// Whether the current atomic unit may reserve `bytes` more.
    pub(in crate::dataset) fn has_room_for(&self, bytes: usize) -> bool {
        self.reserved.by_unit.saturating_add(bytes) <= self.limits.command_max_bytes
    }

    /// Reserves `bytes`. Returns false, and reserves nothing, if the atomic unit would exceed its limit.
    #[inline]
    pub fn reserve(&mut self, bytes: usize) -> bool {
        self.add_reserved(bytes, bytes)
    }

    /// Like [`Self::reserve`], for scattered changes of the value at `key`. Together they reserve at most `most_bytes`.
    pub fn reserve_in(&mut self, key: &[u8], bytes: usize, most_bytes: usize) -> bool {
        let (name, unit) = ((self.db, self.position(key).hash), self.reserved.unit);
        let room = self.room_bytes();
        let value = self.reserved.in_values.entry(name).or_default();
        if value.unit != unit {
            (value.unit, value.by_unit) = (unit, 0);
        }
        let [by_unit, by_entry] =
            [value.by_unit, value.by_entry].map(|sum| bytes.min(most_bytes.saturating_sub(sum)));
        if by_unit <= room {
            value.by_unit += by_unit;
            value.by_entry += by_entry;
        }
        self.add_reserved(by_unit, by_entry)
    }

    /// Counts `bytes` only for the entry, because the atomic unit may need far less. This never causes a refusal.
    pub fn count_for_entry(&mut self, bytes: usize) {
        self.add_reserved(0, bytes);
    }

    /// Counts a reply that is the same on all replicas.
    #[inline]
    pub fn count_reply(&mut self, bytes: usize) {
        self.reserved.replies_of_unit += bytes;
        self.reserved.by_entry += bytes;
    }

    /// The bytes of the replies that [`Self::count_reply`] has counted in the current atomic unit.
    #[inline]
    pub fn replied_bytes(&self) -> usize {
        self.reserved.replies_of_unit
    }

    /// Counts the reply of a read that all replicas have executed. Reads have a limit of their own.
    #[inline]
    pub fn count_read(&mut self, bytes: usize) {
        self.reserved.reads_of_unit += bytes;
        self.reserved.by_entry += bytes;
    }

    /// The bytes of the replies that [`Self::count_read`] has counted in the current atomic unit.
    #[inline]
    pub fn read_bytes(&self) -> usize {
        self.reserved.reads_of_unit
    }

    #[inline]
    fn add_reserved(&mut self, by_unit: usize, by_entry: usize) -> bool {
        let fits = self.has_room_for(by_unit);
        if fits {
            self.reserved.by_unit = self.reserved.by_unit.saturating_add(by_unit);
            self.reserved.by_entry = self.reserved.by_entry.saturating_add(by_entry);
        }
        fits
    }
}
