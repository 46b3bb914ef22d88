//! A private data set: transactions run on it in place of a Region's data, and only their changed records reach the Region.
//!
//! The Region's keys must not change meanwhile. The private data set begins with no key in memory, and has the Region for its disk
//! (`held`). So every handler runs unchanged: a small value comes in at its first use, and a large collection is a cold one, of which a
//! command reads only a part. At the end, the changes are exported as those of moving slots are. They form a [`ChangeSet`].
//!
//! Nothing here is durable. A private data set that is dropped has had no effect.

pub(super) mod held;

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use self::held::HeldRecords;
use crate::Result;
use crate::dataset::Dataset;
use crate::dataset::checkpoint::write_set::Departures;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::sharded::export::Export;
use crate::dataset::txn::{ChangeSet, MISSED};
use crate::engine::Reader;
use crate::ids::{DB_COUNT, DbIndex, LogIndex};
use crate::proto::shard::SlotRange;
use crate::shard::{Shard, Slots};

/// The applied index of a new private data set. The incarnations below it are for the Region's collections.
const FIRST_INDEX: LogIndex = LogIndex(1 << 32);

/// A private data set, and what is needed to find its changes.
pub struct PrivateDataset {
    dataset: Arc<RwLock<Dataset>>,
    held: Arc<HeldRecords>,
    departures: Arc<Mutex<Departures>>,
}

impl PrivateDataset {
    /// A private data set with the keys, scripts and functions of `region`.
    pub fn over(region: &Arc<RwLock<Dataset>>) -> Result<Self> {
        let departures = Arc::new(Mutex::new(Departures::of(Slots::of(&[SlotRange::ALL]))));
        let held = Arc::new(HeldRecords::new(region, &departures));
        let region = region.read();
        let mut dataset = region.scratch()?;
        dataset.engine = Arc::clone(&held) as Arc<dyn Reader>;
        dataset.shard = Arc::new(Shard::new(region.region));
        dataset.applied.applied_index = FIRST_INDEX.get();
        dataset.applied.now_ms = region.now_ms();
        dataset.recent.begin(FIRST_INDEX);
        dataset.programs = region.programs.clone();
        dataset.mapping = unswapped();
        for db in (0..DB_COUNT).map(DbIndex) {
            let theirs = region.database(region.physical(db));
            let own = dataset.database_mut(PhysicalDb(db.get()));
            (own.counts, own.expiring) = (theirs.counts.clone(), theirs.expiring);
        }
        dataset.note_departures(Some(&departures));
        dataset.record_events(true);
        dataset.record_fields(true);
        Ok(Self {
            dataset: Arc::new(RwLock::new(dataset)),
            held,
            departures,
        })
    }

    /// The data set, on which entries are executed. Their indexes follow its applied index.
    pub fn dataset(&self) -> &Arc<RwLock<Dataset>> {
        &self.dataset
    }

    /// The changes of all entries. `None` if no change set can hold them: a flush, SWAPDB, or millions of records.
    ///
    /// Changes of users, functions and loaded scripts are not noticed. The caller keeps such commands away. It also passes on
    /// the events that it has taken from the data set, as it does to keep them in order with the messages of a script.
    pub fn into_changes(self) -> Result<Option<ChangeSet>> {
        let dataset = &mut *self.dataset.write();
        let is_flushed = dataset.flush_indexes().iter().any(|at| *at > FIRST_INDEX);
        if is_flushed || dataset.mapping != unswapped() {
            return Ok(None);
        }
        let mut export = Export::of_changes(self.departures, self.held.known_keys());
        let Some(exported) = export.next_chunk(|| &*dataset, usize::MAX, usize::MAX)? else {
            return Ok(None);
        };
        let mut events = dataset.take_events();
        // They are for the node that serves the client.
        events.retain(|event| event.kind != MISSED);
        let scripts = dataset.programs.cached();
        Ok(Some(ChangeSet {
            keys: exported.keys,
            events,
            watched: dataset.recent.all_after(FIRST_INDEX),
            scripts: self.held.unknown_scripts(scripts),
            counted: dataset.counters.changes,
        }))
    }
}

/// Each logical database is the physical one of its number.
fn unswapped<const N: usize>() -> [PhysicalDb; N] {
    std::array::from_fn(|number| PhysicalDb(number as u8))
}
