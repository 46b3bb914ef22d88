//! The values without records that have changed since a savepoint. With `memory-only`, the undo log has no records to restore for them.
//!
//! A large collection is edited in place, and only [the way back](super::former) is kept. A value that is deleted or replaced is kept
//! itself, which copies nothing. A small flat value is copied.

use std::sync::Arc;

use hashbrown::HashTable;
use smallvec::SmallVec;
use storage::Result;

use super::entry::Entry;
use super::former::{FormerCollection, not_kept};
use crate::dataset::format::position::Position;
use crate::types::{KeyHasher, RecordChanges};

/// Room for more values than this is freed, instead of being kept for the next savepoint.
const KEPT_ROOM: usize = 256;

/// A key with its position.
pub(crate) type PlacedKey = (Position, SmallVec<u8, 32>);

/// The kept values of one database.
#[derive(Default)]
pub(crate) struct KeptValues {
    values: Vec<KeptValue>,
    /// The hash of each collection's holder, and its position in `values`.
    index: HashTable<(u64, usize)>,
}

/// The way back to one key's value at the savepoint: `base`, with the edits since `former` undone.
pub(crate) struct KeptValue {
    pub(crate) key: PlacedKey,
    /// The key that has the collection now, if that is another one.
    renamed_to: Option<Box<PlacedKey>>,
    /// `None` while a key has the collection.
    base: Option<Entry>,
    former: Option<FormerCollection>,
}

impl KeptValues {
    /// The number of the kept collection that this key has, as long as its edits must be noted.
    #[inline]
    pub(crate) fn find(&self, at: Position, key: &[u8]) -> Option<usize> {
        let has_it = |(_, nth): &(u64, usize)| {
            let value = self.values.get(*nth);
            value.is_some_and(|it| it.is_open() && *it.holder().1 == *key)
        };
        self.index.find(table_hash(at), has_it).map(|(_, nth)| *nth)
    }

    pub(crate) fn get_mut(&mut self, nth: usize) -> Option<&mut KeptValue> {
        self.values.get_mut(nth)
    }

    /// Keeps a value that has not changed since the savepoint, and returns its number.
    pub(crate) fn add(&mut self, at: Position, entry: &mut Entry) -> usize {
        let (former, nth) = (FormerCollection::of(entry), self.values.len());
        if former.is_some() {
            self.index_at(at, nth);
        }
        self.values.push(KeptValue {
            key: (at, SmallVec::from(entry.key())),
            renamed_to: None,
            base: former.is_none().then(|| entry.share()).flatten(),
            former,
        });
        nth
    }

    /// Undoes [`KeptValue::detach`] for a collection that is about to be edited after all, for example under a new name. Otherwise the edit
    /// would copy it. Returns its number, if it is kept.
    #[inline]
    pub(crate) fn attach(&mut self, at: Position, entry: &Entry) -> Option<usize> {
        let (_, object) = entry.shared()?;
        let nth = self.values.iter().rposition(|it| {
            let base = it.base.as_ref().and_then(Entry::shared);
            base.is_some_and(|(_, kept)| Arc::ptr_eq(kept, object))
        })?;
        let value = self.values.get_mut(nth)?;
        value.base = None;
        value.renamed_to = Some(Box::new((at, SmallVec::from(entry.key()))));
        self.index_at(at, nth);
        Some(nth)
    }

    fn index_at(&mut self, at: Position, nth: usize) {
        let hash = table_hash(at);
        self.index.insert_unique(hash, (hash, nth), |it| it.0);
    }

    /// Forgets all values.
    #[inline]
    pub(crate) fn clear(&mut self) {
        if self.values.capacity() > KEPT_ROOM {
            *self = Self::default();
        }
        self.values.clear();
        self.index.clear();
    }

    /// Takes all values.
    pub(crate) fn take(&mut self) -> Vec<KeptValue> {
        std::mem::take(self).values
    }
}

/// The table uses both ends of a hash.
fn table_hash(at: Position) -> u64 {
    u64::from(at.hash) << 32 | u64::from(at.hash)
}

impl KeptValue {
    /// The key that has had the value last.
    pub(crate) fn holder(&self) -> &PlacedKey {
        self.renamed_to.as_deref().unwrap_or(&self.key)
    }

    fn is_open(&self) -> bool {
        self.base.is_none() && self.former.as_ref().is_some_and(|it| !it.records.is_whole)
    }

    /// The former records, as long as edits of the holder must add to them.
    pub(crate) fn open_records(&mut self) -> Option<&mut RecordChanges> {
        let is_open = self.is_open();
        Some(&mut self.former.as_mut().filter(|_| is_open)?.records)
    }

    /// Keeps the collection of `entry`, because its key is about to lose it.
    pub(crate) fn detach(&mut self, entry: &mut Entry) {
        if self.is_open() {
            self.base = entry.share();
        }
    }

    /// The entry as it was at the savepoint. Call [`Self::detach`] first.
    pub(crate) fn into_entry(self, hasher: &KeyHasher) -> Result<Entry> {
        let (_, key) = &self.key;
        match self.former {
            Some(former) => former.into_entry(key, hasher, || self.base?.take_collected()),
            None => self.base.ok_or_else(|| not_kept(key)),
        }
    }
}
