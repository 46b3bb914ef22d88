//! A participant's answers to the reads of a private data set. Nothing in them is specific to the replica or the Region.

use std::ops::ControlFlow;

use bytes::Bytes;
use storage::Result;
use storage::ids::{DB_COUNT, DbIndex, Slot};
use storage::proto::remote::held_query::Of;
use storage::proto::remote::{
    ElementSpan, HeldPage, HeldQuery, KeySpan, RankQuery, RawRecord, SlotCount,
};
use storage::proto::shard::MovedKey;
use storage::shard::{Slots, slot_of};

use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::relocate;
use crate::dataset::cold::layers::{Layers, RecordOrder};
use crate::dataset::cold::walk::{self, Range, WalkedKey};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{ElementPlace, Incarnation, PhysicalDb, RecordKey, order};
use crate::dataset::memory::entry::Entry;
use crate::dataset::sharded::export::{self, database_of, malformed};
use crate::types::{Kind, SortedSet};

/// The place of every collection's elements in queries and pages.
pub(super) const COMMON_PLACE: ElementPlace = ElementPlace {
    slot: 0,
    db: PhysicalDb(0),
    incarnation: Incarnation(0),
};

/// A larger value is not copied for a guess.
const MOST_GUESSED_BYTES: usize = 16 << 10;

/// The slot that a query reads. `None` for the counts.
pub(super) fn slot_of_query(query: &HeldQuery) -> Option<Slot> {
    match query.of.as_ref()? {
        Of::Key(key) | Of::Elements(ElementSpan { key, .. }) | Of::Rank(RankQuery { key, .. }) => {
            Some(slot_of(key))
        }
        Of::Keys(span) => Position::from_cursor(span.first).map(|at| Slot(at.slot)),
        Of::Counts(_) => None,
    }
}

impl Dataset {
    /// Reads slots that are held for a batch. `None` if this replica does not have that hold yet, or has lost the keys.
    pub fn read_held(&self, batch: u64, query: &HeldQuery) -> Result<Option<HeldPage>> {
        let held = self.commits.held().filter(|it| {
            it.part.batch == batch && slot_of_query(query).is_none_or(|slot| it.slots.has(slot))
        });
        held.filter(|_| self.has_held_keys())
            .map(|held| self.read_page(query, &held.slots))
            .transpose()
    }

    /// The present value of a key that is not held, if it is small and in memory.
    pub fn guess(&self, db: DbIndex, key: &[u8]) -> Option<MovedKey> {
        let (db, at) = (self.physical(db), self.hasher.position(key));
        let entry = self.database(db).find(at, key)?;
        let is_small = entry.collected().is_none() && entry.bytes().len() <= MOST_GUESSED_BYTES;
        Some(is_small.then(|| export::read(self, db, at, key))?.ok()?.0)
    }

    /// Answers a query. The counts are those of `slots`.
    pub fn read_page(&self, query: &HeldQuery, slots: &Slots) -> Result<HeldPage> {
        let (db, mut page) = (self.physical(database_of(query.db)?), HeldPage::default());
        match query
            .of
            .as_ref()
            .ok_or_else(|| malformed("an empty query"))?
        {
            Of::Key(key) => page
                .keys
                .push(export::read(self, db, self.hasher.position(key), key)?.0),
            Of::Keys(span) => page.keys = self.keys_of(db, span)?,
            Of::Elements(span) => page.records = self.elements_of(db, span)?,
            Of::Rank(query) => page = self.rank_in_memory(db, query).unwrap_or_default(),
            Of::Counts(_) => page.counts = self.counts_of(slots),
        }
        Ok(page)
    }

    fn keys_of(&self, db: PhysicalDb, span: &KeySpan) -> Result<Vec<MovedKey>> {
        let from = Position::from_cursor(span.first).ok_or_else(|| malformed("no such slot"))?;
        let mut found = Vec::new();
        let range = Range::of_names(db, from, span.last as u32).without_strings();
        let _ = walk::walk_slot(self, range, |hash, group| {
            found.extend(group.drain(..).map(|it| (Position { hash, ..from }, it)));
            match found.len() >= span.most as usize {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        found
            .iter()
            .map(|(at, WalkedKey { key, object })| {
                Ok(
                    match span.omits_strings
                        && object.kind() == Kind::String
                        && object.encoding().is_flat()
                    {
                        true => export::moved(export::named(self, db, key), object, &[]),
                        false => export::read(self, db, *at, key)?.0,
                    },
                )
            })
            .collect()
    }

    /// The elements of a collection, and their order records.
    fn elements_of(&self, db: PhysicalDb, span: &ElementSpan) -> Result<Vec<RawRecord>> {
        let (kind, place) = self
            .collection_at(db, &span.key)?
            .ok_or_else(|| malformed("no such collection"))?;
        let entry = self
            .database(db)
            .find(self.hasher.position(&span.key), &span.key);
        let omitted = entry
            .and_then(Entry::collected)
            .filter(|_| !place.has_records());
        let place = place.with_records(true);
        let start = relocate(&span.start, COMMON_PLACE, place);
        let layers = self.layers(place.db).of_collection(place);
        if span.end.is_empty() {
            let value = match omitted {
                Some((_, object)) => object.record(&self.hasher, place, &start)?,
                None => RecordKey::of_element(&start).map_or(Ok(None), |key| layers.get(&key))?,
            };
            return Ok(Vec::from_iter(value.map(|value| RawRecord {
                key: span.start.clone(),
                value,
            })));
        }
        let (middle, end) = (place.end(), relocate(&span.end, COMMON_PLACE, place));
        let built = omitted.map(|(_, object)| {
            let most = span.most as usize;
            object.records_in(&self.hasher, place, &start..&end, span.backwards, most)
        });
        let layers = built.as_ref().map_or(layers, |it| Layers::only(it));
        let (start, middle, end) = (&start[..], &middle[..], &end[..]);
        let order = match kind {
            Kind::ZSet => (place, RecordOrder::Score),
            _ => (place.expiries(), RecordOrder::Key),
        };
        let mut halves = [
            ((place, RecordOrder::Key), (start, end.min(middle))),
            (order, (start.max(middle), end)),
        ];
        if span.backwards {
            halves.reverse();
        }
        let records = halves
            .into_iter()
            .flat_map(|((place, by), range)| layers.range(place, by, range, span.backwards));
        let common = |(key, value): (Bytes, _)| RawRecord {
            key: relocate(&key, place, COMMON_PLACE).into(),
            value,
        };
        records
            .take(span.most as usize)
            .map(|it| it.map(common))
            .collect()
    }

    /// The records on disk have no ranks, but the tree in memory has.
    fn rank_in_memory(&self, db: PhysicalDb, query: &RankQuery) -> Option<HeldPage> {
        let entry = self
            .database(db)
            .find(self.hasher.position(&query.key), &query.key)?;
        let (set, mut page) = (
            entry.collected()?.1.read::<SortedSet>()?,
            HeldPage::default(),
        );
        match order::split_place(&query.place) {
            Some((score, _)) if score.is_nan() => page.rank = Some(set.len() as u64),
            Some((score, name)) => page.rank = Some(set.count_before(score, name) as u64),
            None => {
                let (member, score) = set
                    .range(set.len().min(query.rank as usize)..set.len())
                    .next()?;
                page.place = Some(order::place_near(score, &member.to_vec()).to_vec().into());
            }
        }
        Some(page)
    }

    fn collection_at(&self, db: PhysicalDb, key: &[u8]) -> Result<Option<(Kind, ElementPlace)>> {
        let at = self.hasher.position(key);
        if let Some(entry) = self.database(db).find(at, key) {
            return Ok(entry.collected().map(|(place, _)| (entry.kind(), place)));
        }
        let stored = self
            .read_cold(db, at, key)?
            .filter(|it| !it.encoding.is_flat());
        stored
            .map(|it| Ok((it.kind, it.elements(db, at.slot)?.0)))
            .transpose()
    }

    fn counts_of(&self, slots: &Slots) -> Vec<SlotCount> {
        let mut found = Vec::new();
        for db in (0..DB_COUNT).map(DbIndex) {
            let physical = self.physical(db);
            let used = self
                .databases
                .used_slots(physical, 0)
                .filter(|slot| slots.has(Slot(*slot)));
            found.extend(used.map(|slot| SlotCount {
                db: db.get().into(),
                slot: slot.into(),
                keys: self.database(physical).counts.of(slot),
            }));
        }
        found
    }
}
