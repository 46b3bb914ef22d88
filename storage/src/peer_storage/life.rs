//! The life of a Region besides the Root on one Store.
//!
//! The Root's map says which Regions exist, but a start replays it from an older checkpoint. So the raft engine has a record for each
//! Region that the Store ever had. A Peer that was made a second time would have forgotten its votes.
//!
//! | record | the Region's kv engine | after a crash |
//! |---|---|---|
//! | none | is missing, or comes from a backup | |
//! | [`Life::Begun`] | is being made | it is deleted, and made anew |
//! | [`Life::Made`] | is in use | it is opened |
//! | [`Life::Ended`] | is being deleted, or gone | the rest is deleted |

use std::collections::BTreeMap;

use super::bootstrap::first_states;
use crate::engine::{Durability, Engine, Engines, WriteBatch};
use crate::ids::{LogIndex, RegionId};
use crate::proto::store::Region;
use crate::{Error, Result, keys};

/// Entries that one write deletes. The other Regions' appends wait for it.
const ENTRIES_PER_BATCH: usize = 1024;

/// See the module's page. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// Its Peer has never run.
    Begun = 1,
    /// Its Peer may have voted.
    Made = 2,
    /// Its Peer never runs again.
    Ended = 3,
}

/// The records of all Regions.
pub fn read(raft: &dyn Engine) -> Result<BTreeMap<RegionId, Life>> {
    let [start, end] = [0, u64::MAX].map(|id| keys::region_life(RegionId(id)));
    let records = raft.scan(&start, &end).map(|pair| {
        let (key, value) = pair?;
        let id = key.last_chunk().map(|id| RegionId(u64::from_be_bytes(*id)));
        let life = [Life::Begun, Life::Made, Life::Ended]
            .into_iter()
            .find(|life| *value == [*life as u8]);
        id.zip(life)
            .ok_or_else(|| Error::corrupt("Region", "its record has an unknown form"))
    });
    records.collect()
}

/// Call it before the Region's kv engine is created.
pub fn begin(raft: &dyn Engine, id: RegionId) -> Result<()> {
    note(raft, id, Life::Begun, WriteBatch::new())
}

/// Writes the first records of a Peer, as [`super::PeerStorage::bootstrap`] does for the Root. Restored data stays.
pub fn make(engines: &Engines, region: &Region) -> Result<()> {
    let (raft, kv) = first_states(engines, region)?;
    engines.kv.write(kv, Durability::Synced)?;
    note(engines.raft.as_ref(), RegionId(region.id), Life::Made, raft)
}

/// Call it when the Peer has stopped, and before any of its data is deleted.
pub fn end(raft: &dyn Engine, id: RegionId) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.delete(keys::raft_state(id));
    note(raft, id, Life::Ended, batch)
}

/// Deletes what is left of an ended Region's log.
pub fn delete_log(raft: &dyn Engine, id: RegionId) -> Result<()> {
    let [start, end] = [0, u64::MAX].map(|index| keys::log_entry(id, LogIndex(index)));
    let mut next = start.clone();
    loop {
        let mut batch = WriteBatch::new();
        for pair in raft.scan(&next, &end).take(ENTRIES_PER_BATCH) {
            next = pair?.0;
            batch.delete(next.clone());
        }
        if batch.is_empty() {
            // An empty range ends the note of what was compacted.
            raft.forget(&start, &start);
            return Ok(());
        }
        raft.write(batch, Durability::Synced)?;
    }
}

fn note(raft: &dyn Engine, id: RegionId, life: Life, mut batch: WriteBatch) -> Result<()> {
    batch.put(keys::region_life(id), vec![life as u8]);
    raft.write(batch, Durability::Synced)
}
