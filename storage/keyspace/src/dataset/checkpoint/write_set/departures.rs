//! Tracks which records of moving slots change while they are copied, for [`crate::dataset::sharded::export`].
//!
//! The export reads the changed records when it sends them. A collection without records (`memory-only`) leaves them here instead.

use std::collections::BTreeMap;

use bytes::Bytes;
use storage::ids::Slot;
use storage::shard::Slots;

use crate::dataset::format::record::{ElementPlace, ElementsPrefix, RecordKey};

/// Beyond this many changes, tracking stops and the move is aborted. Writers are throttled long before.
const MOST_CHANGES: usize = 2 << 20;

/// Beyond this many bytes of records, a collection that changes is sent whole again.
const MOST_HELD_BYTES: usize = 32 << 20;

type EngineKey = Vec<u8>;

/// What has changed of a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyChange {
    Expiry,
    Value,
}

/// The changes that the target has not got yet.
pub(crate) struct Departures {
    slots: Slots,
    keys: BTreeMap<EngineKey, KeyChange>,
    /// The large collections whose copy has begun. Their elements may lie in any slot.
    collections: BTreeMap<ElementsPrefix, DepartingCollection>,
    /// The number of changed elements in all these collections.
    elements: usize,
    /// The bytes of the records that they hold.
    held_bytes: usize,
    is_lost: bool,
    /// How often a record was changed.
    pub(crate) writes: u64,
}

struct DepartingCollection {
    /// The engine key of the key's own record.
    key: EngineKey,
    /// The changed elements. If the collection has no records, with their records, and `None` for a deletion.
    changed: BTreeMap<EngineKey, Option<Bytes>>,
}

fn size(record: Option<&Bytes>) -> usize {
    record.map_or(0, Bytes::len)
}

impl Departures {
    pub(crate) fn of(slots: Slots) -> Self {
        Self {
            slots,
            keys: BTreeMap::new(),
            collections: BTreeMap::new(),
            elements: 0,
            held_bytes: 0,
            is_lost: false,
            writes: 0,
        }
    }

    /// Notes that a record has changed. `held` returns it, if it is that of an element and exists nowhere else.
    #[cold]
    pub(super) fn note(
        &mut self,
        record: &RecordKey<'_>,
        change: KeyChange,
        held: impl FnOnce() -> Option<Bytes>,
    ) {
        self.writes += 1;
        self.is_lost |= self.len() >= MOST_CHANGES;
        match record.elements_prefix() {
            _ if self.is_lost => {}
            Some(prefix) => self.note_element(*prefix, record, held),
            None if self.slots.has(Slot(record.position.slot)) => {
                let noted = self.keys.entry(record.to_vec()).or_insert(change);
                *noted = change.max(*noted);
            }
            None => {}
        }
    }

    fn note_element(
        &mut self,
        mut prefix: ElementsPrefix,
        record: &RecordKey<'_>,
        held: impl FnOnce() -> Option<Bytes>,
    ) {
        // A collection's expiry records use the odd incarnation that follows its own.
        let [.., last] = &mut prefix;
        *last &= !1;
        let Some(collection) = self.collections.get_mut(&prefix) else {
            return;
        };
        if collection.changed.is_empty() {
            self.keys.insert(collection.key.clone(), KeyChange::Value);
        }
        let held = held();
        let held_bytes = size(held.as_ref());
        self.held_bytes += held_bytes;
        match collection.changed.insert(record.to_vec(), held) {
            Some(older) => self.held_bytes -= size(older.as_ref()),
            None => self.elements += 1,
        }
        if held_bytes > 0 && self.held_bytes > MOST_HELD_BYTES {
            self.forget(&prefix);
        }
    }

    /// The number of changed records.
    pub(crate) fn len(&self) -> usize {
        self.keys.len() + self.elements
    }

    /// Whether there were too many changes to track.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Takes the next changed key after `last`, wrapping around, so that a busy key cannot starve the others.
    pub(crate) fn take_key_after(&mut self, last: &[u8]) -> Option<(EngineKey, KeyChange)> {
        let after = self.keys.range([last, &[0]].concat()..).next();
        let next = after.or(self.keys.first_key_value())?.0.clone();
        self.keys.remove_entry(&next)
    }

    /// Whether the changes at `place` are noted for this key.
    pub(crate) fn follows(&self, place: ElementPlace, key: &[u8]) -> bool {
        self.collections
            .get(&place.prefix())
            .is_some_and(|it| it.key == key)
    }

    /// Starts to track the changes at `place`, for this key alone.
    pub(crate) fn follow(&mut self, place: ElementPlace, key: EngineKey) {
        self.unfollow(place);
        self.collections.insert(
            place.prefix(),
            DepartingCollection {
                key,
                changed: BTreeMap::new(),
            },
        );
    }

    pub(crate) fn unfollow(&mut self, place: ElementPlace) {
        self.forget(&place.prefix());
    }

    fn forget(&mut self, prefix: &ElementsPrefix) {
        if let Some(DepartingCollection { changed, .. }) = self.collections.remove(prefix) {
            self.elements -= changed.len();
            self.held_bytes -= changed.values().flatten().map(Bytes::len).sum::<usize>();
        }
    }

    /// Takes a changed element of the collection at `place`, with its record if that is held here.
    pub(crate) fn take_element(
        &mut self,
        place: ElementPlace,
    ) -> Option<(EngineKey, Option<Bytes>)> {
        let collection = self.collections.get_mut(&place.prefix())?;
        let (key, record) = collection.changed.pop_first()?;
        self.elements -= 1;
        self.held_bytes -= size(record.as_ref());
        Some((key, record))
    }

    /// Queues the collection's key again if changed elements are left.
    pub(crate) fn keep_rest(&mut self, place: ElementPlace) {
        let unfinished = self
            .collections
            .get(&place.prefix())
            .filter(|it| !it.changed.is_empty());
        self.keys
            .extend(unfinished.map(|it| (it.key.clone(), KeyChange::Value)));
    }
}
