//! The promotion of a standby site on one node: ends each log at the promotion's point, and gives each Region its new members.
//!
//! All replicas that reach the point append the same entry after it. A replica that is behind keeps its committed entries, and gets the
//! rest from the new leader. It does not campaign until then, so every leader has the point. Each step is safe to repeat after a crash.

use prost::Message;
use raft::Storage;

use super::open::apply_state;
use super::recover::{append_restart, change_cluster};
use super::{PeerStorage, PeerStorageOptions, life, read_required};
use crate::engine::{Durability, Engines, WriteBatch};
use crate::ids::{FIRST_REGION, LogIndex, RegionId};
use crate::proto::raft::ConfState;
use crate::proto::shard::placed_replica::State;
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{PlacedReplica, Placement, Placements};
use crate::proto::standby::{Mark, PromotedRegion, Promotion};
use crate::proto::store::{Peer, RaftApplyState, RaftLocalState, Region, RegionLocalState, Sites};
use crate::{Error, Result, keys, snapshot};

impl Promotion {
    /// Whether a node keeps its replica of a Region.
    pub fn keeps(&self, region: RegionId, store: u64) -> bool {
        let mut peers = self
            .regions
            .get(&region.get())
            .into_iter()
            .flat_map(|it| &it.peers);
        peers.any(|it| it.store_id == store) && !self.emptied.contains(&store)
    }

    fn placements(&self) -> Placements {
        let placement = |region: &PromotedRegion| {
            let replica = |peer: &Peer| PlacedReplica {
                id: peer.replica_id,
                store: peer.store_id,
                state: match region.voters.contains(&peer.id) {
                    true => State::Taken.into(),
                    false => State::Joining.into(),
                },
                ..PlacedReplica::default()
            };
            Placement {
                replicas: region.peers.iter().map(replica).collect(),
                ..Placement::default()
            }
        };
        let placed =
            (self.regions.iter()).filter(|(_, it)| it.peers.iter().any(|it| it.replica_id > 0));
        Placements {
            by_region: placed.map(|(id, it)| (*id, placement(it))).collect(),
        }
    }
}

/// Promotes a node that keeps its data. `root` are the Root's engines, `open` opens those of another Region, and `remove` deletes its data.
pub fn promote_node<E: From<Error>>(
    (root, options): (&Engines, &PeerStorageOptions),
    promotion: &Promotion,
    mut open: impl FnMut(RegionId) -> Result<Engines, E>,
    mut remove: impl FnMut(RegionId) -> Result<(), E>,
) -> Result<(), E> {
    let ident = PeerStorage::any_ident(root)?;
    let own = ident
        .ok_or_else(|| Error::Foreign("the data directory is empty".to_owned()))?
        .store_id;
    let raft = root.raft.as_ref();
    for (id, record) in life::read(raft)? {
        if promotion.keeps(id, own) {
            promote(&open(id)?, id, options.clone(), promotion)?;
        } else {
            // The new cluster may give its ids to other Regions and replicas.
            life::end(raft, id, record.replica_id)?;
            life::delete_log(raft, id)?;
            snapshot::clean(&options.snapshot_dir, id)?;
            remove(id)?;
            life::forget(raft, id)?;
        }
    }
    // The Root comes last, because it gives the node its new cluster id.
    Ok(promote(root, FIRST_REGION, options.clone(), promotion)?)
}

fn promote(
    engines: &Engines,
    id: RegionId,
    options: PeerStorageOptions,
    promotion: &Promotion,
) -> Result<()> {
    let mark = (promotion.point.as_ref()).and_then(|it| it.marks.get(&id.get()));
    let (mark, members) = (mark.zip(promotion.regions.get(&id.get())))
        .ok_or_else(|| Error::corrupt("promotion", format!("it lacks Region {id}")))?;
    let storage = PeerStorage::open(engines.clone(), id, options)?;
    if storage.checkpoint_index().get() > mark.index {
        return Err(Error::Foreign(format!(
            "this node has gone past the moment to which its site was promoted, in Region {id}. Start it with an empty dir, and --join \
             host:port of a promoted node"
        )));
    }
    let first = (id == FIRST_REGION).then(|| Action::Promote(promotion.placements()));
    let raft = ended_log(engines, &storage, *mark, first)?;

    let mut region = Region {
        peers: members.peers.clone(),
        stores: promotion.stores.clone(),
        next_store_id: promotion.next_store_id,
        observers: Vec::new(),
        sites: (id == FIRST_REGION).then(|| Sites {
            primary: promotion.site.clone(),
            ..Sites::default()
        }),
        promoted_at: mark.index + 1,
        ..storage.region().clone()
    };
    (region.stores).retain(|store| members.peers.iter().any(|it| it.store_id == store.store_id));
    region.epoch.get_or_insert_default().conf_ver = members.conf_ver;
    let ids = members.peers.iter().map(|it| it.id);
    let applied = RaftApplyState {
        conf_state: Some(ConfState {
            voters: members.voters.clone(),
            learners: ids.filter(|id| !members.voters.contains(id)).collect(),
            ..ConfState::default()
        }),
        ..apply_state(engines, id)?
    };
    let mut kv = WriteBatch::new();
    kv.put(
        keys::region_state(id),
        RegionLocalState::normal(region).encode_to_vec(),
    );
    kv.put(keys::apply_state(id), applied.encode_to_vec());
    if id == FIRST_REGION {
        return change_cluster(engines, (raft, kv), &promotion.cluster_id, true);
    }
    engines.raft.write(raft, Durability::Synced)?;
    engines.kv.write(kv, Durability::Synced)
}

/// The writes that end a log at `mark`, or at its last committed entry if it does not reach there.
fn ended_log(
    engines: &Engines,
    storage: &PeerStorage,
    mark: Mark,
    first: Option<Action>,
) -> Result<WriteBatch> {
    let id = storage.region_id();
    let mut state: RaftLocalState =
        read_required(&*engines.raft, &keys::raft_state(id), "RaftLocalState")?;
    let term_of = |index| storage.term(index).ok();
    let reaches = term_of(mark.index) == Some(mark.term);
    let hard_state = state.hard_state.get_or_insert_default();
    let end = match reaches {
        true => mark.index,
        false => (hard_state.commit.min(mark.index - 1)).max(storage.checkpoint_index().get()),
    };
    hard_state.commit = end;
    let mut raft = WriteBatch::new();
    for index in end + 1 + u64::from(reaches)..=state.last_index {
        raft.delete(keys::log_entry(id, LogIndex(index)));
    }
    let state = RaftLocalState {
        last_index: end,
        last_term: term_of(end)
            .ok_or_else(|| Error::corrupt("Raft log", format!("it lacks entry {end}")))?,
        // What this replica has acknowledged to the former cluster no longer matters.
        forgotten_term: 0,
        is_damaged: false,
        ..state
    };
    match reaches {
        true => append_restart(id, state, first, &mut raft)?,
        false => raft.put(keys::raft_state(id), state.encode_to_vec()),
    }
    Ok(raft)
}
