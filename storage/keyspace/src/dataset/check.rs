//! Digests that are equal on all correct replicas at the same applied index.
//!
//! A full comparison takes long, so each check covers some slots: their keys, types, expiries and flat values. It skips the elements of
//! large collections. A difference there shows in the replies to writes, which have a running digest ([`Dataset::note_reply`]).

use std::ops::ControlFlow;

use storage::ids::{DbIndex, LogIndex, SLOT_COUNT};
use storage::level::BOUNDED_UPKEEP;
use storage::proto::command::StateCheck;
use storage::{Error, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Dataset;
use super::cold::walk::{self, Range};
use super::format::position::Position;

/// A check stops after this many keys. In memory they take under a millisecond. Before [`BOUNDED_UPKEEP`] it finishes their last slot.
const KEYS: usize = 512;
/// From that level on, it also stops after this many bytes of keys and flat values.
const BYTES: usize = 256 << 10;
/// A large collection counts this much: on disk, its key shares a block with elements, which may be long. Not all replicas know its size.
const COLLECTION_BYTES: usize = 16 << 10;

/// Where a check begins. The default is before all keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CheckCursor {
    /// The slot.
    pub slot: u16,
    /// The first logical database in that slot.
    pub db: u8,
    /// The first hash in that database.
    pub hash: u32,
}

impl From<StateCheck> for CheckCursor {
    fn from(check: StateCheck) -> Self {
        Self {
            slot: check.from_slot.try_into().unwrap_or(0),
            db: check.from_db.try_into().unwrap_or(0),
            hash: check.from_hash,
        }
    }
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The index of the entry at which the check ran.
    pub index: LogIndex,
    /// The digest of the checked slots, and of all replies to writes.
    pub digest: u64,
    /// Where the next check begins; the default after the last key.
    pub next: CheckCursor,
}

impl Dataset {
    /// Adds a write's reply to the digest of all replies. Errors are left out: they change nothing, and their texts may differ between
    /// versions.
    pub fn note_reply(&mut self, reply: &[u8]) {
        self.applied.reply_digest = xxh3_64_with_seed(reply, self.applied.reply_digest);
    }

    /// Digests some keys from `from` on, as of the current entry.
    pub fn check(&mut self, from: CheckCursor) -> Result<Checked> {
        let (mut digest, is_bounded) = (self.applied.reply_digest, self.level() >= BOUNDED_UPKEEP);
        let (mut keys, mut bytes, mut buffer) = (0, 0, Vec::new());
        let mut next = from;
        'slots: while keys < KEYS && next.slot < SLOT_COUNT {
            let used = |&db| self.databases.used_slots(db, next.slot).next();
            let Some(slot) = self.databases.mapping.iter().filter_map(used).min() else {
                next.slot = SLOT_COUNT;
                break;
            };
            next = CheckCursor {
                slot: slot + 1,
                db: 0,
                hash: 0,
            };
            for (db, &physical) in (0..).zip(&self.databases.mapping) {
                if (slot, db) < (from.slot, from.db)
                    || self.databases.used_slots(physical, slot).next() != Some(slot)
                {
                    continue;
                }
                let resumes = (slot, db) == (from.slot, from.db);
                let hash = if resumes { from.hash } else { 0 };
                let range = Range::of_names(physical, Position { slot, hash }, u32::MAX);
                let flow = walk::walk_slot(self, range, |hash, group| {
                    if is_bounded && (keys >= KEYS || bytes >= BYTES) {
                        next = CheckCursor { slot, db, hash };
                        return ControlFlow::Break(());
                    }
                    for found in group {
                        (keys, bytes) = (keys + 1, bytes + found.flat_bytes());
                        if !found.object.encoding().is_flat() {
                            bytes += COLLECTION_BYTES;
                        }
                        digest =
                            digest.wrapping_add(walk::outline(DbIndex(db), found, &mut buffer));
                    }
                    ControlFlow::Continue(())
                })?;
                if flow.is_break() {
                    break 'slots;
                }
            }
        }
        if next.slot >= SLOT_COUNT {
            next = CheckCursor::default();
        }
        let checked = Checked {
            index: LogIndex(self.applied.applied_index),
            digest,
            next,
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
