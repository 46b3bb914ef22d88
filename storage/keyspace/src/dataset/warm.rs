//! Prefetches the memory of several keys, and of elements of large collections, at once.
//!
//! A lookup waits for memory several times in a row: slot, segment, hashes, place, entry ([`LookupStage`]). From a hundred thousand keys on, these
//! waits are nearly all its time. The waits of different keys are independent. So prefetching the slots of all keys of a pipelined batch,
//! then their segments, and so on, overlaps the waits. Elements of large collections are prefetched likewise.

use smallvec::SmallVec;
use storage::random;

use super::format::position::Position;
use super::format::record::{ElementPlace, RecordKey};
use super::memory::collection::LargeValue;
use super::memory::database::Database;
use super::memory::entry::Entry;
use crate::cpu_cache::{self, WARM_KEYS};
use crate::types::table::LookupStage;
use crate::types::{KeyHasher, Kind, Layout, Set, SortedSet};

/// The key of a command that is about to run, and the arguments after the key.
pub type Ahead<'k> = (&'k [u8], &'k [&'k [u8]]);

/// Which element each command in a series pops from a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Taken {
    /// A member of a set, drawn at random.
    Drawn,
    /// The first member of a sorted set.
    First,
    /// The last member of a sorted set.
    Last,
}

/// An element that a command is about to look for.
struct Element<'a> {
    object: &'a LargeValue,
    place: ElementPlace,
    hash: u32,
    bytes: &'a [u8],
}

impl Database {
    /// Prefetches the memory that up to [`WARM_KEYS`] commands will read. With `writes`, also their records in the write set. Calls `found`
    /// with each key and its position. Changes nothing.
    pub(super) fn warm<'k>(
        &self,
        hasher: &KeyHasher,
        commands: impl IntoIterator<Item = Ahead<'k>>,
        writes: bool,
        mut found: impl FnMut(&'k [u8], Position),
    ) {
        let mut positions: SmallVec<_, WARM_KEYS> = SmallVec::new();
        let mut last = None;
        for (key, args) in commands.into_iter().take(WARM_KEYS) {
            let position = match last {
                Some((same, position)) if same == key => position,
                _ => hasher.position(key),
            };
            last = Some((key, position));
            found(key, position);
            positions.push((position, args));
            if let Some(slot) = self.slot(position.slot) {
                cpu_cache::object(slot);
            }
            if writes {
                self.write_set.warm_place(position.hash);
            }
        }
        let mut at: SmallVec<_, WARM_KEYS> = SmallVec::new();
        let slots = positions
            .iter()
            .map(|&(position, args)| self.slot(position.slot).map(|slot| (slot, position, args)));
        at.extend(slots.flatten());
        for step in LookupStage::TO_HASHES {
            at.iter().for_each(|&(slot, position, _)| {
                slot.warm_cache(step, position.hash, Entry::warm_cache)
            });
        }
        if writes {
            positions
                .iter()
                .for_each(|(at, _)| self.write_set.warm_record(at.hash));
        }
        let mut places: SmallVec<_, WARM_KEYS> = SmallVec::new();
        for &(slot, position, args) in &at {
            if let Some(place) = slot.probable(position.hash) {
                place.warm_cache();
                places.push((place, args));
            }
        }
        let mut entries: SmallVec<_, WARM_KEYS> = SmallVec::new();
        for (place, args) in places {
            if let Some(entry) = place.entry() {
                entry.warm_cache();
                entries.push((entry, args));
            }
        }
        let mut elements: SmallVec<_, WARM_KEYS> = SmallVec::new();
        for (entry, args) in entries {
            if let Some((place, object)) = entry.collected()
                && let Some(bytes) = element_of(object, args)
            {
                elements.push(Element {
                    object,
                    place,
                    hash: hasher.hash(bytes),
                    bytes,
                });
            }
        }
        if !elements.is_empty() {
            self.warm_elements(hasher, &elements, writes);
        }
    }

    /// Prefetches the elements that the next `commands` commands, at most [`WARM_KEYS`], will pop from the collection at `key`. `seed` is
    /// the current state of [`super::Txn::random`].
    pub(super) fn warm_taken(
        &self,
        hasher: &KeyHasher,
        (at, key): (Position, &[u8]),
        taken: Taken,
        commands: usize,
        mut seed: u64,
    ) {
        let entry = self.find(at, key);
        let Some((place, object)) = entry.and_then(Entry::collected) else {
            return;
        };
        let element = |(hash, bytes)| Element {
            object,
            place,
            hash,
            bytes,
        };
        let mut elements: SmallVec<Element<'_>, WARM_KEYS> = SmallVec::new();
        match taken {
            Taken::Drawn => {
                let Some(set) = object.read::<Set>() else {
                    return;
                };
                let seeds = (0..commands).map(|_| random::next(&mut seed));
                let seeds: SmallVec<u64, WARM_KEYS> = seeds.collect();
                elements.extend(set.drawn_ahead(&seeds).map(element));
                self.warm_records(hasher, &elements);
            }
            Taken::First | Taken::Last => {
                let Some(set) = object.read::<SortedSet>() else {
                    return;
                };
                let ranks = match taken {
                    Taken::Last => set.len().saturating_sub(commands)..set.len(),
                    _ => 0..commands,
                };
                let hashed = |bytes| (hasher.hash(bytes), bytes);
                elements.extend(set.members_ahead(ranks).map(hashed).map(element));
                self.warm_elements(hasher, &elements, true);
            }
        }
    }

    /// Prefetches the memory that lookups of these elements read. With `writes`, also their records in the write set.
    #[inline(never)]
    fn warm_elements(&self, hasher: &KeyHasher, elements: &[Element<'_>], writes: bool) {
        for element in elements {
            element.object.warm_object();
        }
        for step in LookupStage::TO_HASHES
            .into_iter()
            .chain(LookupStage::TO_ENTRY)
        {
            for element in elements {
                element.object.warm_cache(step, element.hash);
            }
        }
        if writes {
            self.warm_records(hasher, elements);
        }
    }

    /// Prefetches the elements' records in the write set, if there are any.
    fn warm_records(&self, hasher: &KeyHasher, elements: &[Element<'_>]) {
        let hash_of = |element: &Element<'_>| {
            let key = RecordKey::element(hasher, element.place, element.hash, element.bytes);
            key.position.hash
        };
        self.write_set.warm(elements.iter().map(hash_of));
    }
}

/// The argument that is nearly always the member or field that a command looks for. Prefetching a wrong one does no harm.
fn element_of<'k>(object: &LargeValue, args: &'k [&'k [u8]]) -> Option<&'k [u8]> {
    match object.kind().layout() {
        // The member follows its score.
        Layout::Members if object.kind() == Kind::ZSet => args.last().copied(),
        Layout::Members => args.first().copied(),
        Layout::Nodes | Layout::Chunks | Layout::Blocks | Layout::Pages => None,
    }
}
