//! A private data set: cross-Region transactions run on it in place of the Regions' data, and only their changed records reach the Regions.
//!
//! It begins with no key in memory, and has the held slots for its disk. So every handler runs unchanged: a small value comes in at its
//! first use, and a large collection is a cold one, of which a command reads only a part. At the end, the changes are exported as those
//! of moving slots are. They form a [`ChangeSet`] for each Region.
//!
//! Nothing here is durable. A private data set that is dropped has had no effect.
//!
//! | file | what it holds |
//! |---|---|
//! | `held` | the disk: turns pages into records |
//! | `source` | asks the Regions for pages, and notes the slots that are not held |
//! | `answer` | a Region's answers |

mod answer;
mod held;
pub(super) mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use storage::engine::Reader;
use storage::ids::{DB_COUNT, DbIndex, FIRST_REGION, LogIndex, RegionId, Slot};
use storage::proto::changes::SlotRecords;
use storage::proto::command::ScriptReads;
use storage::proto::remote::HeldQuery;
use storage::proto::remote::held_query::Of;
use storage::proto::shard::{ChangeEvent, ChangeSet, Empty, SlotRange};
use storage::shard::{Shard, Slots, slot_of};
use storage::{Error, Result, level};

use self::held::HeldRecords;
use self::source::{HeldSource, Missing, MissingSlots};
use crate::dataset::changes::encoding::RESET;
use crate::dataset::checkpoint::write_set::Departures;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::memory::counts::SlotCounts;
use crate::dataset::sharded::export::{Export, database_of};
use crate::dataset::txn::LoadedKeys;
use crate::dataset::{Dataset, Digest, KeyEvent, watch};

/// Further uses of keys in one run do not count for eviction.
const MOST_USES: usize = 16_384;

/// The most keys that are listed as read.
const MOST_READS: usize = 1024;

/// A private data set, and what is needed to find its changes.
pub struct PrivateDataset {
    dataset: Arc<RwLock<Dataset>>,
    held: Arc<HeldRecords>,
    departures: Arc<Mutex<Departures>>,
    /// The scripts that EVAL had cached before.
    known_scripts: BTreeSet<Digest>,
}

/// All that the entries of a private data set have changed.
#[derive(Default)]
pub struct PrivateChanges {
    /// The change set of each Region that has one. They name no batch yet.
    pub change_sets: BTreeMap<RegionId, ChangeSet>,
    /// The scripts that were run for the first time.
    pub scripts: Vec<Bytes>,
    /// The lookups that found their key, and those that did not.
    pub lookups: (u64, u64),
}

/// What a private data set notes beside its changes.
pub(super) struct Notes {
    missing: Arc<MissingSlots>,
    /// See [`ChangeSet::used`].
    used: Mutex<Vec<u64>>,
    /// The keys that scripts have read. `None` if nobody asks, or they are too many.
    read: Mutex<Option<BTreeSet<Bytes>>>,
    /// The values that its entries have loaded from the Regions.
    pub(super) loaded: LoadedKeys,
    /// See [`ChangeSet::captured`].
    pub(super) captured: Vec<SlotRecords>,
}

impl Notes {
    #[cold]
    pub(super) fn note_use(&self, db: PhysicalDb, at: Position) {
        let mut used = self.used.lock();
        if used.len() < MOST_USES {
            used.push(watch::encode_key(DbIndex(db.0), at));
        }
    }
}

impl Dataset {
    /// In a private data set: the notes of the slots that it misses.
    #[inline]
    pub fn missing_slots(&self) -> Option<&Arc<MissingSlots>> {
        self.private.as_ref().map(|it| &it.missing)
    }

    /// In a private data set: notes keys that a script reads.
    #[inline]
    pub fn note_script_reads<'k, K: Iterator<Item = &'k [u8]>>(
        &self,
        keys: impl FnOnce() -> Option<K>,
    ) {
        if let Some(notes) = &self.private {
            let mut read = notes.read.lock();
            if let Some((read, keys)) = read.as_mut().zip(keys()) {
                read.extend(keys.map(Bytes::copy_from_slice));
            }
            read.take_if(|it| it.len() > MOST_READS);
        }
    }

    /// Counts the [`PrivateChanges::lookups`] of a committed run.
    pub fn count_lookups(&self, (hits, misses): (u64, u64)) {
        self.counters.add_lookups(hits, misses);
    }
}

impl PrivateDataset {
    /// The applied index of a new private data set. The incarnations below it are for the Regions' collections.
    pub const FIRST_INDEX: LogIndex = LogIndex(1 << 32);

    /// A private data set with the keys of `source`, and with the scripts, functions, pause and change rules of the `coordinator`.
    pub fn new(coordinator: &RwLock<Dataset>, source: HeldSource) -> Result<Self> {
        let mut dataset = {
            let coordinator = coordinator.read();
            let mut dataset = coordinator.scratch()?;
            dataset.catalog.programs = coordinator.programs().shared();
            dataset.catalog.pause = coordinator.catalog.pause;
            dataset.changes.rules = Arc::clone(&coordinator.changes.rules);
            dataset
        };
        dataset.shard = Arc::new(Shard::new(FIRST_REGION));
        dataset.private = Some(Box::new(Notes {
            missing: Arc::clone(&source.missing),
            used: Mutex::default(),
            read: Mutex::default(),
            loaded: LoadedKeys::default(),
            captured: Vec::new(),
        }));
        dataset.applied.applied_index = Self::FIRST_INDEX.get();
        dataset.watches.recent.begin(Self::FIRST_INDEX);
        dataset.databases.mapping = std::array::from_fn(|number| PhysicalDb(number as u8));
        count_keys(&mut dataset, &source)?;
        let departures = Arc::new(Mutex::new(Departures::of(Slots::of(&[SlotRange::ALL]))));
        let held = Arc::new(HeldRecords::new(
            source,
            dataset.hasher.clone(),
            &departures,
        ));
        dataset.engine = Arc::clone(&held) as Arc<dyn Reader>;
        for db in (0..DB_COUNT).map(PhysicalDb) {
            dataset.database_mut(db).blessed.held = Some((db, Arc::clone(&held.blessings)));
        }
        dataset.note_departures(Some(&departures));
        dataset.observers.record_events(true);
        dataset.observers.record_fields(true);
        Ok(Self {
            known_scripts: dataset
                .programs()
                .cached()
                .map(|(digest, _)| *digest)
                .collect(),
            dataset: Arc::new(RwLock::new(dataset)),
            held,
            departures,
        })
    }

    /// The data set, on which entries are executed. Their indexes follow its applied index. They must not flush or swap databases, nor
    /// change users, functions or loaded scripts: no change set could hold that.
    pub fn dataset(&self) -> &Arc<RwLock<Dataset>> {
        &self.dataset
    }

    /// Sets whether the next reads of scripts are listed. Returns the list so far, if it is complete.
    pub fn list_script_reads(&self, is_wanted: bool) -> Option<ScriptReads> {
        let dataset = self.dataset.read();
        let listed = std::mem::replace(
            &mut *dataset.private.as_ref()?.read.lock(),
            is_wanted.then(BTreeSet::new),
        );
        listed.map(|it| ScriptReads {
            keys: Vec::from_iter(it),
        })
    }

    /// A number that rises with each change of a record.
    pub fn writes(&self) -> u64 {
        self.departures.lock().writes
    }

    /// What was used without a hold since the last call. An error if a Region has not answered.
    pub fn take_missing(&self) -> Result<Missing> {
        let source = &self.held.source;
        source.check()?;
        Ok(std::mem::take(&mut source.missing.noted.lock()))
    }

    /// The changes of all entries, with their `events`. `None` if they take more than `most_bytes`, or are millions of records.
    pub fn into_changes(
        self,
        events: Vec<KeyEvent>,
        most_bytes: usize,
    ) -> Result<Option<PrivateChanges>> {
        let (dataset, source) = (self.dataset.read(), &self.held.source);
        let mut export = Export::of_changes(self.departures, self.held.known_keys());
        export.packs = dataset.level() >= level::PACKED_ELEMENTS;
        let exported = export.next_chunk(|| &*dataset, most_bytes, usize::MAX)?;
        let Some(exported) = exported.filter(|it| it.is_complete) else {
            return Ok(None);
        };
        source.check()?;
        let (mut sets, watched) = (
            ChangeSets {
                source,
                by_region: BTreeMap::new(),
            },
            dataset.watches.recent.all_after(Self::FIRST_INDEX),
        );
        for moved in exported.keys {
            sets.of(slot_of(&moved.key))?.keys.push(moved);
        }
        for change in watched.iter().flatten() {
            let (_, at, _) = watch::decode_change(*change)
                .ok_or_else(|| Error::corrupt("change set", "a database has changed"))?;
            sets.of(Slot(at.slot))?.watched.push(*change);
        }
        for key in dataset
            .private
            .iter()
            .flat_map(|it| std::mem::take(&mut *it.used.lock()))
        {
            if let Some((_, at, _)) = watch::decode_change(key) {
                sets.of(Slot(at.slot))?.used.push(key);
            }
        }
        for records in dataset.private.iter().flat_map(|it| &it.captured) {
            let captured = &mut sets.of(Slot(records.slot as u16))?.captured;
            // An overflow gives each slot a `reset`, and one for the Region is enough.
            let is_repeated = |it: &SlotRecords| it.rule == records.rule && it.records == RESET;
            if records.records != RESET || !captured.last().is_some_and(is_repeated) {
                captured.push(records.clone());
            }
        }
        for event in events {
            let set = sets.of(slot_of(&event.key))?;
            set.counted += u64::from(!matches!(
                event.kind,
                "new" | "overwritten" | "type_changed"
            ));
            set.events.push(ChangeEvent {
                kind: event.kind.to_owned(),
                db: event.db.get().into(),
                key: event.key.into(),
                fields: event.fields.into_iter().map(Bytes::from).collect(),
            });
        }
        let mut change_sets = sets.by_region;
        change_sets
            .values_mut()
            .for_each(|it| it.all_written = watched.is_none());
        let new = dataset
            .programs()
            .cached()
            .filter(|(digest, _)| !self.known_scripts.contains(*digest));
        Ok(Some(PrivateChanges {
            change_sets,
            scripts: new.map(|(_, source)| source.clone()).collect(),
            lookups: dataset.counters.hits_and_misses(),
        }))
    }
}

/// Sorts changes by their Regions.
struct ChangeSets<'s> {
    source: &'s HeldSource,
    by_region: BTreeMap<RegionId, ChangeSet>,
}

impl ChangeSets<'_> {
    fn of(&mut self, slot: Slot) -> Result<&mut ChangeSet> {
        match self.source.held.has(slot) {
            true => Ok(self
                .by_region
                .entry(self.source.region_of(slot))
                .or_default()),
            false => Err(Error::corrupt(
                "change set",
                format!("slot {slot} is not held"),
            )),
        }
    }
}

/// Sets the numbers of keys. Only commands about all keys use them, so they are read only if all slots are held.
fn count_keys(dataset: &mut Dataset, source: &HeldSource) -> Result<()> {
    for database in dataset.databases.iter_mut().take(DB_COUNT.into()) {
        // No data command reads this number. It only must not fall below 0.
        database.expiring = u64::MAX / 2;
        if !source.has_all() {
            database.counts = SlotCounts::unknown();
        }
    }
    let owners = source.owners.ranges().iter().filter(|_| source.has_all());
    let query = HeldQuery {
        db: 0,
        of: Some(Of::Counts(Empty {})),
    };
    for region in owners
        .map(|it| RegionId(it.region))
        .collect::<BTreeSet<_>>()
    {
        for count in source.read_in(region, &query)?.counts {
            let database = dataset.database_mut(PhysicalDb(database_of(count.db)?.get()));
            database.counts.add_many(count.slot as u16, count.keys);
        }
    }
    Ok(())
}
