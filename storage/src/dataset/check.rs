//! Digests that are equal on all correct replicas at the same applied index.
//!
//! A full comparison takes long, so each check covers some slots: their keys, types, expiries and flat values. It skips the elements of
//! large collections. A difference there shows in the replies to writes, which have a running digest ([`Dataset::note_reply`]).

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Dataset;
use super::cold::walk::{self, Range};
use super::format::position::Position;
use crate::ids::{DbIndex, LogIndex, SLOT_COUNT};
use crate::{Error, Result};

/// A check stops at the end of the slot in which it reaches this many keys. In memory they take under a millisecond.
const KEYS: usize = 512;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The index of the entry at which the check ran.
    pub index: LogIndex,
    /// The digest of the checked slots, and of all replies to writes.
    pub digest: u64,
    /// The first slot that was not checked; 0 after the last slot.
    pub next_slot: u16,
}

impl Dataset {
    /// Adds a write's reply to the digest of all replies. Errors are left out: they change nothing, and their texts may differ between
    /// versions.
    pub fn note_reply(&mut self, reply: &[u8]) {
        self.applied.reply_digest = xxh3_64_with_seed(reply, self.applied.reply_digest);
    }

    /// Digests some slots from `from_slot` on, as of the current entry.
    pub fn check(&mut self, from_slot: u16) -> Result<Checked> {
        let mut digest = self.applied.reply_digest;
        let (mut keys, mut bytes) = (0, Vec::new());
        let mut next_slot = from_slot;
        while keys < KEYS && next_slot < SLOT_COUNT {
            let used = |&db| self.used_slots(db, next_slot).next();
            let Some(slot) = self.mapping.iter().filter_map(used).min() else {
                next_slot = SLOT_COUNT;
                break;
            };
            next_slot = slot + 1;
            for (db, &physical) in (0..).map(DbIndex).zip(&self.mapping) {
                if self.used_slots(physical, slot).next() != Some(slot) {
                    continue;
                }
                let range = Range::of_names(physical, Position { slot, hash: 0 }, u32::MAX);
                walk::for_each(self, range, |found| {
                    keys += 1;
                    digest = digest.wrapping_add(walk::outline(db, &found, &mut bytes));
                })?;
            }
        }
        let checked = Checked {
            index: LogIndex(self.applied.applied_index),
            digest,
            next_slot: if next_slot < SLOT_COUNT { next_slot } else { 0 },
        };
        self.checked = Some(checked);
        Ok(checked)
    }

    /// The newest check of this replica.
    pub fn checked(&self) -> Option<Checked> {
        self.checked
    }

    /// Compares this replica's check at `index` with a majority's `digest`. Returns a fatal error if they differ.
    pub fn judge(&self, index: LogIndex, digest: u64) -> Result<()> {
        match self.checked {
            Some(checked) if checked.index == index && checked.digest != digest => {
                Err(Error::corrupt(
                    "replica",
                    format!(
                        "the data of this node differs from that of a majority at log index {index}: digest {:016x}, theirs is \
                         {digest:016x}. Keep its directory for a report, and replace it: RAFT.NODE REMOVE its id on another \
                         node, then start it with --join and an empty dir",
                        checked.digest
                    ),
                ))
            }
            _ => Ok(()),
        }
    }
}
