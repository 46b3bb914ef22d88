//! The keys of one database that BLESS protects from eviction.
//!
//! A blessing belongs to the key, not to its value: it survives an overwrite, and ends with a deletion. All blessings stay in memory, so
//! eviction needs no disk read, and BLESS SCAN visits no other key. Checkpoints write a system record for each of them.
//!
//! | name | value |
//! |---|---|
//! | `y` db:u8 digest of the key | the database's `flushed_at` as varint, the key |
//!
//! A flush deletes no record, as with [labels](super::labels).

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::ids::LogIndex;

use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, put_varint, take_varint};
use crate::types::KeyHasher;

/// The first byte of the name of a record.
pub(crate) const BLESSED: u8 = b'y';

/// The memory of a key besides its name.
const KEY_BYTES: usize = 56;

/// A key, in the order of SCAN.
type PlacedKey = (Position, Box<[u8]>);

/// The blessed keys that a private data set has read from the Regions, and has not deleted since.
pub(crate) type HeldBlessings = Arc<Mutex<BTreeSet<(PhysicalDb, Box<[u8]>)>>>;

#[derive(Default)]
pub(crate) struct BlessedKeys {
    keys: BTreeSet<PlacedKey>,
    /// In a private data set: this database, and further keys.
    pub(crate) held: Option<(PhysicalDb, HeldBlessings)>,
    /// The keys whose records are out of date.
    changed: BTreeSet<PlacedKey>,
    /// Behind a savepoint: each changed key, with whether it was blessed before.
    undo: Option<Vec<(PlacedKey, bool)>>,
    /// A key is being deleted only to get a new value.
    pub(crate) survives_deletion: bool,
    bytes: usize,
}

impl BlessedKeys {
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no key can be blessed.
    #[inline]
    pub(crate) fn is_unused(&self) -> bool {
        self.keys.is_empty() && self.held.is_none()
    }

    /// Whether a key is blessed. It may have expired.
    pub(crate) fn has(&self, at: Position, key: &[u8]) -> bool {
        let mut alike = self.starting_at(at).take_while(|it| it.0 == at);
        alike.any(|it| *it.1 == *key)
            || (self.held.as_ref())
                .is_some_and(|(db, held)| held.lock().contains(&(*db, key.into())))
    }

    /// The keys from a position on.
    pub(crate) fn starting_at(&self, at: Position) -> impl Iterator<Item = &PlacedKey> {
        self.keys.range((at, Box::default())..)
    }

    /// Blesses a key, or ends its blessing.
    #[inline]
    pub(crate) fn set(&mut self, at: Position, key: &[u8], is_blessed: bool) {
        if is_blessed || !self.is_unused() {
            self.change(at, key, is_blessed);
        }
    }

    /// Notes that a key is deleted.
    #[inline]
    pub(crate) fn forget(&mut self, at: Position, key: &[u8]) {
        if !self.survives_deletion {
            self.set(at, key, false);
        }
    }

    #[inline(never)]
    fn change(&mut self, at: Position, key: &[u8], is_blessed: bool) {
        if self.has(at, key) == is_blessed {
            return;
        }
        let placed: PlacedKey = (at, key.into());
        if let Some(undo) = &mut self.undo {
            undo.push((placed.clone(), !is_blessed));
        }
        self.changed.insert(placed.clone());
        if is_blessed {
            self.insert(placed);
        } else if self.keys.remove(&placed) {
            self.bytes -= KEY_BYTES + key.len();
        } else if let Some((db, held)) = &self.held {
            held.lock().remove(&(*db, placed.1));
        }
    }

    fn insert(&mut self, placed: PlacedKey) {
        self.bytes += KEY_BYTES + placed.1.len();
        self.keys.insert(placed);
    }

    pub(crate) fn set_savepoint(&mut self) {
        self.undo = Some(Vec::new());
    }

    pub(crate) fn release_savepoint(&mut self) {
        self.undo = None;
    }

    /// Undoes the changes since the savepoint. Call it after the keys are back, because that deletes each of them first.
    pub(crate) fn roll_back(&mut self) {
        for ((at, key), was_blessed) in self.undo.take().into_iter().flatten().rev() {
            self.change(at, &key, was_blessed);
        }
    }

    /// Gives `put` the records that have changed since the last call.
    pub(crate) fn take_changed(
        &mut self,
        hasher: &KeyHasher,
        (db, flushed_at): (PhysicalDb, LogIndex),
        put: &mut impl FnMut(&[u8], Option<Bytes>),
    ) {
        for placed in std::mem::take(&mut self.changed) {
            let value = self.keys.contains(&placed).then(|| {
                let mut value = Vec::new();
                put_varint(&mut value, flushed_at.get());
                value.extend_from_slice(&placed.1);
                value.into()
            });
            put(
                &[&[BLESSED, db.0][..], &hasher.digest(&placed.1)].concat(),
                value,
            );
        }
    }

    /// Loads a record, unless the database's last flush hides it. `None` if it does not decode.
    pub(crate) fn load(
        &mut self,
        hasher: &KeyHasher,
        flushed_at: LogIndex,
        mut value: &[u8],
    ) -> Option<()> {
        if take_varint(&mut value)? >= flushed_at.get() {
            self.insert((hasher.position(value), value.into()));
        }
        Some(())
    }
}
