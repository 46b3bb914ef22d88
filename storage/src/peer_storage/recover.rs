//! Recovery from a permanently lost majority: turns one node's data into a cluster of its own, or one replica's data into a new Region.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use raft::eraftpb::{Entry, EntryType};

use super::open::{apply_state, restart_missing_log};
use super::read::stored_entries;
use super::{PeerStorage, PeerStorageOptions, bootstrap_state, entry, read_required};
use crate::engine::{Durability, Engine, Engines, WriteBatch};
use crate::ids::{LogIndex, RegionId, StoreId};
use crate::proto::command::{RaftCmdRequest, Request};
use crate::proto::raft::ConfState;
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{Empty, ShardCommand};
use crate::proto::store::{
    BootstrapState, Peer, RaftApplyState, RaftLocalState, Region, RegionLocalState, StoreIdent,
};
use crate::{Error, Result, keys};

/// Makes this node the only voter of a cluster with a new id, with its current data and log. The whole log will be committed, because no
/// other member is left to contradict it. Safe to repeat after a crash, with any new id.
///
/// With `supersedes`, the node records the id of its former cluster, whose other members must then yield to it.
///
/// Membership changes in the log's tail concern nodes that are gone, so they become empty entries. Assigned ids are never reused.
pub fn recover(
    engines: &Engines,
    region_id: RegionId,
    options: PeerStorageOptions,
    cluster_id: &[u8; 16],
    supersedes: bool,
) -> Result<()> {
    let former: StoreIdent = read_required(&*engines.kv, &keys::store_ident(), "StoreIdent")?;
    restart_missing_log(engines, region_id)?;
    let batches = left_alone(engines, region_id, options, StoreId(former.store_id))?;
    change_cluster(engines, batches, cluster_id, supersedes)
}

/// Writes the Root's batches, and with them the id of this node's new cluster.
pub(super) fn change_cluster(
    engines: &Engines,
    batches: (WriteBatch, WriteBatch),
    cluster_id: &[u8],
    supersedes: bool,
) -> Result<()> {
    let former: StoreIdent = read_required(&*engines.kv, &keys::store_ident(), "StoreIdent")?;
    let mut former_cluster_ids = former_cluster_ids(engines)?;
    // A repeated promotion finds its own id.
    if supersedes && former.cluster_id != cluster_id {
        former_cluster_ids.push(former.cluster_id.clone());
    }
    let ident = StoreIdent {
        cluster_id: cluster_id.to_vec().into(),
        ..former
    };
    let bootstrap = BootstrapState {
        former_cluster_ids,
        ..BootstrapState::first(&ident, &Region::default())
    };
    PeerStorage::write_first(engines, batches, &ident, &bootstrap)
}

/// The ids of the clusters that this node's cluster has superseded with [`recover`].
fn former_cluster_ids(engines: &Engines) -> Result<Vec<Bytes>> {
    let state = bootstrap_state::persisted(engines)?;
    Ok(state.unwrap_or_default().former_cluster_ids)
}

/// Like [`recover`], for a Region other than the Root. Such a Region has no cluster id.
pub fn recover_non_root(
    engines: &Engines,
    region_id: RegionId,
    options: PeerStorageOptions,
    store: StoreId,
) -> Result<()> {
    let (raft, kv) = left_alone(engines, region_id, options, store)?;
    engines.raft.write(raft, Durability::Synced)?;
    engines.kv.write(kv, Durability::Synced)
}

/// The writes that make a node the only member, for the raft engine and for the kv engine.
fn left_alone(
    engines: &Engines,
    region_id: RegionId,
    options: PeerStorageOptions,
    StoreId(store): StoreId,
) -> Result<(WriteBatch, WriteBatch)> {
    let storage = PeerStorage::open(engines.clone(), region_id, options)?;
    if storage.checkpoint_index() == LogIndex(0) {
        return Err(Error::corrupt(
            "Region",
            "this node never received any data: there is nothing to recover",
        ));
    }
    let mut raft = WriteBatch::new();
    let (start, end) = (storage.checkpoint_index(), storage.last_index());
    for found in stored_entries(&*engines.raft, region_id, start.next(), end.next()) {
        let mut found = found?;
        if found.get_entry_type() != EntryType::EntryNormal {
            found.set_entry_type(EntryType::EntryNormal);
            found.data.clear();
            found.context.clear();
            let key = keys::log_entry(region_id, LogIndex(found.index));
            raft.put(key, entry::encode(&found)?);
        }
    }
    let state = read_required(
        &*engines.raft,
        &keys::raft_state(region_id),
        "RaftLocalState",
    )?;
    append_restart(region_id, state, None, &mut raft)?;

    let mut region = storage.region().clone();
    region.next_store_id = region
        .peers
        .iter()
        .map(|peer| peer.store_id + 1)
        .fold(region.next_store_id, u64::max);
    let own = region.peers.iter().find(|peer| peer.store_id == store);
    region.peers = vec![Peer {
        replica_id: own.map_or(0, |peer| peer.replica_id),
        id: store,
        store_id: store,
    }];
    region.stores.retain(|other| other.store_id == store);
    region.observers.clear();
    region.sites = None;
    region.epoch.get_or_insert_default().conf_ver += 1;
    let state = RegionLocalState::normal(region);
    let applied = RaftApplyState {
        conf_state: Some(ConfState {
            voters: vec![store],
            ..ConfState::default()
        }),
        ..apply_state(engines, region_id)?
    };
    let mut kv = WriteBatch::new();
    kv.put(keys::region_state(region_id), state.encode_to_vec());
    kv.put(keys::apply_state(region_id), applied.encode_to_vec());
    Ok((raft, kv))
}

/// Ends the log of this `state` with the entry that tells change streams of the lost writes. Without rules it does nothing, as in older
/// versions. The entry executes `first` before that.
pub(super) fn append_restart(
    region_id: RegionId,
    mut state: RaftLocalState,
    first: Option<Action>,
    raft: &mut WriteBatch,
) -> Result<()> {
    state.last_index += 1;
    let request = |action| Request {
        region: region_id.get(),
        shard_command: Some(Box::new(ShardCommand {
            action: Some(action),
            revision: 0,
        })),
        ..Request::default()
    };
    let actions = first.into_iter().chain([Action::RestartChanges(Empty {})]);
    let data = RaftCmdRequest {
        requests: actions.map(request).collect(),
        ..RaftCmdRequest::default()
    };
    let restart = Entry {
        index: state.last_index,
        term: state.last_term,
        data: data.encode_to_vec().into(),
        ..Entry::default()
    };
    raft.put(
        keys::log_entry(region_id, LogIndex(restart.index)),
        entry::encode(&restart)?,
    );
    raft.put(keys::raft_state(region_id), state.encode_to_vec());
    Ok(())
}

/// Copies a Region's checkpoint into an empty kv engine, and stops if `is_wanted` returns false. Fails at once without room on the disk.
pub fn copy_checkpoint(
    from: &dyn Engine,
    to: &dyn Engine,
    is_wanted: impl Fn() -> bool,
) -> Result<()> {
    to.check_room(from.disk_bytes())?;
    let view = from.view();
    let records = view.scan(&[keys::LOCAL], &[keys::DATA + 1]);
    to.try_ingest(&mut records.map(|pair| match is_wanted() {
        true => pair.map(|(key, value)| (key, Some(value))),
        false => Err(Error::Engine("the copy was interrupted".to_owned())),
    }))
}

/// Reassigns the checkpoint in a kv engine to the recovered Region `recovered`. [`super::life::make`] then treats it as restored data.
pub fn rename(kv: &dyn Engine, region: RegionId, recovered: RegionId) -> Result<()> {
    let mut batch = WriteBatch::new();
    let (start, end) = keys::system_records(region);
    for pair in kv.scan(&start, &end) {
        let (key, value) = pair?;
        let name = key.get(start.len()..).unwrap_or_default();
        batch.put(keys::system_record(recovered, name), value);
        batch.delete(key);
    }
    let applied = kv.get(&keys::apply_state(region))?;
    let applied = applied.ok_or_else(|| Error::corrupt("RaftApplyState", "it is missing"))?;
    batch.put(keys::apply_state(recovered), applied);
    batch.delete(keys::apply_state(region));
    batch.delete(keys::region_state(region));
    batch.delete(keys::disk_usage(region));
    let records: BTreeMap<_, _> = batch.into_ops().into_iter().collect();
    kv.ingest(&mut records.into_iter())
}
