//! The life cycle, on one node, of a Region other than the Root.
//!
//! The Root's map lists the Regions, but a start replays the map from an older checkpoint. So the raft engine has a record for each Region
//! that the node ever had. A Peer that was created a second time would have forgotten its votes. So a node gets a Region again only with a
//! new replica id, which the record also holds.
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

/// The stage of a Peer's life cycle. The numbers are stored on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// Its Peer has never run.
    Begun = 1,
    /// Its Peer may have voted.
    Made = 2,
    /// Its Peer never runs again.
    Ended = 3,
}

/// The life cycle record of a node's newest Peer of a Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LifeRecord {
    /// The Peer's stage.
    pub life: Life,
    /// The Peer's replica id; 0 unless the Region is placed.
    pub replica_id: u64,
}

impl LifeRecord {
    /// One byte, then the replica id unless that is 0.
    fn encode(self) -> Vec<u8> {
        let replica_id = (self.replica_id > 0).then_some(self.replica_id.to_be_bytes());
        std::iter::once(self.life as u8)
            .chain(replica_id.into_iter().flatten())
            .collect()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (code, replica_id) = value.split_first()?;
        let lives = [Life::Begun, Life::Made, Life::Ended];
        Some(Self {
            life: lives.into_iter().find(|life| *life as u8 == *code)?,
            replica_id: match replica_id {
                [] => 0,
                replica_id => u64::from_be_bytes(replica_id.try_into().ok()?),
            },
        })
    }
}

/// Whether the Peer with this replica id must still be created, given the node's record of its Region.
pub fn is_due(record: Option<LifeRecord>, replica_id: u64) -> bool {
    record.is_none_or(|it| match it.life {
        Life::Begun => it.replica_id <= replica_id,
        Life::Made => false,
        Life::Ended => it.replica_id < replica_id,
    })
}

/// The records of all Regions.
pub fn read(raft: &dyn Engine) -> Result<BTreeMap<RegionId, LifeRecord>> {
    let [start, end] = [0, u64::MAX].map(|id| keys::region_life(RegionId(id)));
    let records = raft.scan(&start, &end).map(|pair| {
        let (key, value) = pair?;
        let id = key.last_chunk().map(|id| RegionId(u64::from_be_bytes(*id)));
        id.zip(LifeRecord::decode(&value))
            .ok_or_else(|| Error::corrupt("Region", "its record has an unknown form"))
    });
    records.collect()
}

/// Call it before the Region's kv engine is created.
pub fn begin(raft: &dyn Engine, id: RegionId, replica_id: u64) -> Result<LifeRecord> {
    note(raft, id, Life::Begun, replica_id, WriteBatch::new())
}

/// Writes the first records of a Peer, as [`super::PeerStorage::bootstrap`] does for the Root. Restored data stays.
pub fn make(engines: &Engines, region: &Region, replica_id: u64) -> Result<LifeRecord> {
    let (raft, kv) = first_states(engines, region)?;
    engines.kv.write(kv, Durability::Synced)?;
    note(
        engines.raft.as_ref(),
        RegionId(region.id),
        Life::Made,
        replica_id,
        raft,
    )
}

/// Call it when the Peer has stopped, and before any of its data is deleted.
pub fn end(raft: &dyn Engine, id: RegionId, replica_id: u64) -> Result<LifeRecord> {
    let mut batch = WriteBatch::new();
    batch.delete(keys::raft_state(id));
    note(raft, id, Life::Ended, replica_id, batch)
}

/// Deletes the record of an ended Peer, whose data is gone. That is safe only in a new cluster, where it has never voted.
pub fn forget(raft: &dyn Engine, id: RegionId) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.delete(keys::region_life(id));
    raft.write(batch, Durability::Synced)
}

/// Deletes what is left of an ended Region's log.
pub fn delete_log(raft: &dyn Engine, id: RegionId) -> Result<()> {
    let [start, end] = [0, u64::MAX].map(|index| keys::log_entry(id, LogIndex(index)));
    // An empty range cancels the forgotten one, in which the engine would drop the deletions too.
    raft.forget(&start, &start);
    let mut next = start.clone();
    loop {
        let mut batch = WriteBatch::new();
        for pair in raft.scan(&next, &end).take(ENTRIES_PER_BATCH) {
            next = pair?.0;
            batch.delete(next.clone());
        }
        if batch.is_empty() {
            return Ok(());
        }
        raft.write(batch, Durability::Synced)?;
    }
}

fn note(
    raft: &dyn Engine,
    id: RegionId,
    life: Life,
    replica_id: u64,
    mut batch: WriteBatch,
) -> Result<LifeRecord> {
    let record = LifeRecord { life, replica_id };
    batch.put(keys::region_life(id), record.encode());
    raft.write(batch, Durability::Synced)?;
    Ok(record)
}
