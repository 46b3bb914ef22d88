//! The durable record of the cluster's initial members. `raftstore::peer::membership::bootstrap` explains its purpose.

use prost::Message;

use super::{PeerStorage, read_optional};
use crate::engine::Engines;
use crate::ids::FIRST_REGION;
use crate::proto::store::{BootstrapState, Region, StoreBirth, StoreIdent};
use crate::{Result, keys};

impl BootstrapState {
    /// The state of a new node. One of several initial members must be admitted first. A node that is alone is admitted at once, and so is
    /// a node that joins and gets its vote from the log.
    pub(super) fn first(ident: &StoreIdent, region: &Region) -> Self {
        Self {
            admitted: region.peers.len() <= 1,
            births: vec![StoreBirth {
                store_id: ident.store_id,
                birth: ident.birth,
            }],
            ..Self::default()
        }
    }

    /// The birth of a node, if it is known.
    pub fn birth_of(&self, store_id: u64) -> Option<u64> {
        let known = self.births.iter().find(|known| known.store_id == store_id);
        known.map(|known| known.birth)
    }
}

impl PeerStorage {
    /// The bootstrap state as last saved.
    pub fn bootstrap_state(&self) -> &BootstrapState {
        &self.bootstrap
    }

    /// Stages the bootstrap state for a synced write.
    pub fn save_bootstrap_state(&mut self, state: BootstrapState) {
        let staged = &mut self.staged;
        staged
            .batch
            .put(keys::bootstrap_state(), state.encode_to_vec());
        staged.must_sync = true;
        self.bootstrap = state;
    }
}

/// The persisted bootstrap state. A node created by an earlier version has no such record: it is admitted, as are all members it knows.
pub(super) fn read(engines: &Engines, region: &Region) -> Result<BootstrapState> {
    // Only the Root has a bootstrap state.
    let Some(state) = persisted(engines)?.filter(|_| region.id == FIRST_REGION.get()) else {
        let births = region.peers.iter().map(|peer| StoreBirth {
            store_id: peer.store_id,
            birth: 0,
        });
        return Ok(BootstrapState {
            admitted: true,
            births: births.collect(),
            ..BootstrapState::default()
        });
    };
    Ok(state)
}

pub(super) fn persisted(engines: &Engines) -> Result<Option<BootstrapState>> {
    read_optional(&*engines.raft, &keys::bootstrap_state(), "FoundingState")
}
