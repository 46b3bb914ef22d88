//! Reads a long part of a collection for one reader, without the lock. Used where the whole collection does not fit into memory.

use bytes::Bytes;
use storage::Result;
use storage::ids::DbIndex;

use super::part::{ELEMENT_BYTES, Effort, Focus, LongSelection, walked};
use super::snapshot::CollectionSnapshot;
use crate::dataset::Dataset;
use crate::dataset::format::record::{LONG_KEY_BYTES, PhysicalDb, Stored};
use crate::dataset::object::{ReadValue, is_expired};
use crate::types::Kind;

/// A fetched part takes `maxmemory` divided by this, at most.
const FETCHED_PARTS: u64 = 8;

/// A large cold collection that a command needed but did not read.
#[derive(Clone, Debug, PartialEq)]
pub struct UnreadKey {
    /// The logical database.
    pub db: DbIndex,
    /// The key.
    pub key: Box<[u8]>,
    /// The part that the command needs. Set if only that part is fetched, because the whole collection would take too much memory.
    pub selection: Option<LongSelection>,
}

/// A part to be fetched, with a snapshot of its collection.
pub struct Fetch {
    collection: CollectionSnapshot,
    selection: LongSelection,
    effort: Effort,
}

/// A part of a collection as it was at one moment. Only the reader that asked for it can see it.
pub struct Fetched {
    db: PhysicalDb,
    key: Box<[u8]>,
    selection: LongSelection,
    pub(crate) found: ReadValue,
}

impl Fetch {
    /// Reads the part, and returns it with the bytes of its elements. `None` if the whole collection must be loaded instead.
    pub fn read(self) -> Result<Option<(Fetched, u64)>> {
        let stored = &self.collection.stored;
        let (meta, reader) = (stored.meta()?, self.collection.reader());
        let found = match &self.selection {
            LongSelection::Ranks(selection) => reader.of_ranks(meta, selection, self.effort)?,
            &LongSelection::Walk { cursor, count } if count <= self.effort.members => {
                match u32::try_from(cursor) {
                    Ok(from) => Some(walked(reader.elements_from(from), count)?),
                    Err(_) => None,
                }
            }
            LongSelection::Walk { .. } => None,
        };
        let Some(mut found) = found else {
            return Ok(None);
        };
        let bytes = |(key, value): (&Bytes, &Bytes)| (key.len() + value.len()) as u64;
        let bytes = found.records.iter().map(bytes).sum();
        if stored.kind == Kind::ZSet {
            // The reader changes nothing, so the scores of the other members do not matter.
            found.missing.scores.get_or_insert_default();
        }
        let Some(part) = found.into_part(stored.kind, meta)? else {
            return Ok(None);
        };
        let fetched = Fetched {
            db: self.collection.place.db,
            key: self.collection.key,
            selection: self.selection,
            found: ReadValue {
                stored: self.collection.stored,
                object: Some(part),
            },
        };
        Ok(Some((fetched, bytes)))
    }
}

impl Fetched {
    /// Whether this is the part that a lookup of `key` with `focus` needs.
    pub(crate) fn is_for(&self, db: PhysicalDb, key: &[u8], focus: Option<&Focus>) -> bool {
        let selection = focus.and_then(|focus| focus.long_selection(&self.found.stored));
        (self.db, &*self.key) == (db, key) && selection.as_ref() == Some(&self.selection)
    }

    /// Whether the collection is still as it was, according to its newest record.
    pub(crate) fn is_as(&self, newest: &Stored) -> bool {
        self.found.stored.is_unchanged(newest)
    }
}

impl Dataset {
    /// Prepares the fetch for `unread`. `None` if the key is gone, is in memory by now, or must be loaded whole.
    pub fn fetch(&self, unread: &UnreadKey) -> Result<Option<Fetch>> {
        let (db, key) = (self.physical(unread.db), &unread.key);
        let at = self.hasher.position(key);
        let Some(selection) = unread.selection.clone() else {
            return Ok(None);
        };
        let Some(stored) = self.read_if_cold(db, at, key)? else {
            return Ok(None);
        };
        if is_expired(stored.expire_at_ms, self.now_ms()) || !self.has_many(&stored)? {
            return Ok(None);
        }
        let share = self.limits().maxmemory_bytes / FETCHED_PARTS / ELEMENT_BYTES;
        let members = Effort::WITHOUT_ROOM.members.max(share as usize);
        Ok(Some(Fetch {
            collection: self.collection_snapshot(db, at.slot, key, stored)?,
            selection,
            effort: Effort {
                members,
                member_bytes: members * LONG_KEY_BYTES,
                ..Effort::WITHOUT_ROOM
            },
        }))
    }
}
