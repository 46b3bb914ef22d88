//! Tracks which records of moving slots change while they are copied, for [`crate::dataset::sharded::export`].

use std::collections::{BTreeMap, BTreeSet};

use storage::ids::Slot;
use storage::shard::Slots;

use crate::dataset::format::record::{ElementPlace, ElementsPrefix, RecordKey};

/// Beyond this many changes, tracking stops and the move is aborted. Writers are throttled long before.
const MOST_CHANGES: usize = 2 << 20;

type EngineKey = Vec<u8>;

/// The changes that the target has not got yet.
pub(crate) struct Departures {
    slots: Slots,
    keys: BTreeSet<EngineKey>,
    /// The large collections whose copy has begun. Their elements may lie in any slot.
    collections: BTreeMap<ElementsPrefix, DepartingCollection>,
    /// The number of changed elements in all these collections.
    elements: usize,
    is_lost: bool,
    /// How often a record was changed.
    pub(crate) writes: u64,
}

struct DepartingCollection {
    /// The engine key of the key's own record.
    key: EngineKey,
    changed: BTreeSet<EngineKey>,
}

impl Departures {
    pub(crate) fn of(slots: Slots) -> Self {
        Self {
            slots,
            keys: BTreeSet::new(),
            collections: BTreeMap::new(),
            elements: 0,
            is_lost: false,
            writes: 0,
        }
    }

    /// Notes that a record has changed.
    #[cold]
    pub(super) fn note(&mut self, record: &RecordKey<'_>) {
        self.writes += 1;
        self.is_lost |= self.len() >= MOST_CHANGES;
        match record.elements_prefix() {
            _ if self.is_lost => {}
            Some(prefix) => self.note_element(*prefix, record),
            None if self.slots.has(Slot(record.position.slot)) => {
                self.keys.insert(record.to_vec());
            }
            None => {}
        }
    }

    fn note_element(&mut self, mut prefix: ElementsPrefix, record: &RecordKey<'_>) {
        // A collection's expiry records use the odd incarnation that follows its own.
        let [.., last] = &mut prefix;
        *last &= !1;
        if let Some(collection) = self.collections.get_mut(&prefix) {
            if collection.changed.is_empty() {
                self.keys.insert(collection.key.clone());
            }
            self.elements += usize::from(collection.changed.insert(record.to_vec()));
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
    pub(crate) fn take_key_after(&mut self, last: &[u8]) -> Option<EngineKey> {
        let after = self.keys.range([last, &[0]].concat()..).next();
        let next = after.or(self.keys.first())?.clone();
        self.keys.take(&next)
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
                changed: BTreeSet::new(),
            },
        );
    }

    pub(crate) fn unfollow(&mut self, place: ElementPlace) {
        self.elements -= self
            .collections
            .remove(&place.prefix())
            .map_or(0, |it| it.changed.len());
    }

    /// Takes a changed element of the collection at `place`.
    pub(crate) fn take_element(&mut self, place: ElementPlace) -> Option<EngineKey> {
        let element = self
            .collections
            .get_mut(&place.prefix())?
            .changed
            .pop_first()?;
        self.elements -= 1;
        Some(element)
    }

    /// Queues the collection's key again if changed elements are left.
    pub(crate) fn keep_rest(&mut self, place: ElementPlace) {
        let unfinished = self
            .collections
            .get(&place.prefix())
            .filter(|it| !it.changed.is_empty());
        self.keys.extend(unfinished.map(|it| it.key.clone()));
    }
}
