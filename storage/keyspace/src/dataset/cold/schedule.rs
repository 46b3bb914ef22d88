//! The earliest expiries of cold keys, so that these keys are removed on time.
//!
//! A key is scheduled when it leaves memory, when it is written while it is cold, and when the [sweep](super::sweep) reads it. An item of
//! the schedule is only a hint: it stays when its key is deleted, loaded or changed. So the leader checks the key's newest record when
//! the item is due.
//!
//! The schedule has a bounded size. The items that do not fit are left to the sweep.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use storage::Result;
use storage::proto::command::ExpiredKey;

use super::DiskPosition;
use super::walk::{self, Range};
use crate::dataset::Dataset;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, Stored};
use crate::dataset::memory::entry::Entry;
use crate::dataset::object::is_expired;

/// The schedules of a node have one item for this many bytes of `maxmemory`. An item takes about 32 bytes.
const MAXMEMORY_BYTES_PER_ITEM: u64 = 2048;
/// The bounds of the capacity of one Region's schedule.
const MIN_ITEMS: u64 = 4096;
const MAX_ITEMS: u64 = 4 << 20;

/// An item that is this late is left to the sweep, which is faster if very many keys have expired. A follower checks no items.
const OVERDUE_MS: u64 = 10_000;
/// The most overdue items that one call leaves to the sweep.
const OVERDUE_AT_ONCE: usize = 16 << 10;
/// The most items that one call checks. Each needs a seek, under the shared lock.
const CHECKED_AT_ONCE: usize = 32;

/// An expired key is checked again after this time, because its removal may be rejected, or may leave some expired fields.
const RECHECK_MS: u64 = 25;

/// The sweep looks this far ahead for keys to schedule. In that time it reads more than a million keys.
const LOOKAHEAD_MS: u64 = 600_000;

/// Times at which a cold key or one of its fields may expire, with the positions of the keys.
#[derive(Default)]
pub(super) struct Schedule(Mutex<BTreeSet<(u64, DiskPosition)>>);

impl Schedule {
    /// Removes the first item, if its time is before `before_ms`.
    fn pop_before(&self, before_ms: u64) -> Option<(u64, DiskPosition)> {
        let mut items = self.0.lock();
        items.first().filter(|(at_ms, _)| *at_ms < before_ms)?;
        items.pop_first()
    }
}

/// When a key or its first field expires.
pub(super) fn first_expiry_ms(stored: &Stored) -> Option<u64> {
    let (of_field, _) = stored.field_expiries_ms();
    stored.expire_at_ms.into_iter().chain(of_field).min()
}

/// When a key in memory, or its first field, expires.
pub(super) fn first_expiry_of_entry_ms(entry: &Entry) -> Option<u64> {
    let of_field = entry.next_field_expiry_ms();
    entry.expire_at_ms().into_iter().chain(of_field).min()
}

impl Dataset {
    fn schedule_capacity(&self) -> usize {
        let items = self.capacity.equal_share_bytes() / MAXMEMORY_BYTES_PER_ITEM;
        items.clamp(MIN_ITEMS, MAX_ITEMS) as usize
    }

    /// Notes when a cold key, or its first field, expires.
    pub(crate) fn schedule_expiry(&self, db: PhysicalDb, at: Position, at_ms: Option<u64>) {
        let Some(at_ms) = at_ms else {
            return;
        };
        let (capacity, mut items) = (
            self.schedule_capacity(),
            self.cold_expiries.schedule.0.lock(),
        );
        items.insert((at_ms, DiskPosition::of(db, at)));
        let overdue_ms = self.now_ms().saturating_sub(OVERDUE_MS);
        while items.len() > capacity
            && let Some((at_ms, place)) = match items.first() {
                Some((first_ms, _)) if *first_ms < overdue_ms => items.pop_first(),
                _ => items.pop_last(),
            }
        {
            self.cold_expiries.note(place.slot, Some(at_ms));
        }
    }

    /// Has a key that is expired at `now_ms` checked again soon.
    pub(super) fn schedule_recheck(&self, db: PhysicalDb, at: Position, now_ms: u64) {
        self.schedule_expiry(db, at, Some(now_ms.saturating_add(RECHECK_MS)));
    }

    /// The time before which the sweep looks for expiries: those that have passed, and the next ones for which the schedule has room.
    pub(super) fn sweep_horizon_ms(&self, now_ms: u64) -> u64 {
        let items = self.cold_expiries.schedule.0.lock();
        let full_at_ms = match items.last() {
            Some((last_ms, _)) if items.len() >= self.schedule_capacity() => *last_ms,
            _ => u64::MAX,
        };
        full_at_ms.clamp(now_ms, now_ms.saturating_add(LOOKAHEAD_MS))
    }

    /// Checks a few cold keys that were scheduled to expire before `now_ms`. Returns those that have expired, and the hashes with expired
    /// fields. Returns `None` if no check is due.
    pub fn expired_on_schedule(&self, now_ms: u64) -> Result<Option<Vec<ExpiredKey>>> {
        let (now_ms, schedule) = (self.removal_time_ms(now_ms), &self.cold_expiries.schedule);
        let overdue = std::iter::from_fn(|| schedule.pop_before(now_ms.saturating_sub(OVERDUE_MS)));
        for (at_ms, place) in overdue.take(OVERDUE_AT_ONCE) {
            self.cold_expiries.note(place.slot, Some(at_ms));
        }
        let mut found = None;
        for (_, place) in std::iter::from_fn(|| schedule.pop_before(now_ms)).take(CHECKED_AT_ONCE) {
            self.check_scheduled(place, now_ms, found.get_or_insert_default())?;
        }
        Ok(found)
    }

    /// Adds the expired cold keys at a position to `found`, and schedules the next check of each key that has an expiry.
    fn check_scheduled(
        &self,
        place: DiskPosition,
        now_ms: u64,
        found: &mut Vec<ExpiredKey>,
    ) -> Result<()> {
        let (db, at) = (PhysicalDb(place.db), place.position());
        let range = Range::of_names(db, at, at.hash).without_strings();
        walk::for_each(self, range, |walked| {
            let Some(stored) = walked.object.stored() else {
                return;
            };
            let first_ms = first_expiry_ms(stored);
            if !is_expired(first_ms, now_ms) {
                self.schedule_expiry(db, at, first_ms);
            } else if let Some(expired) = self.expired_key((db, at), &walked.key, stored, now_ms) {
                self.schedule_recheck(db, at, now_ms);
                found.push(expired);
            } else {
                // Its slot is moving, which may take long.
                self.cold_expiries.note(at.slot, first_ms);
            }
        })
    }
}
