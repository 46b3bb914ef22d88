//! Builds the first data of a Region that RAFT.RECOVER has created, from this node's replica of the lost Region.
//!
//! It works on a copy. So the replica stays whole until the recovered Region's Peer is made, and after a crash the work starts again.

use std::sync::Arc;

use anyhow::ensure;
use bytes::Bytes;
use node::services::Shared;
use node::store::StopMode;
use prost::Message;
use raft::eraftpb::EntryType;
use storage::engine::{Engine, Engines};
use storage::ids::{LogIndex, RegionId};
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::peer_storage::read::stored_entries;
use storage::peer_storage::{is_stub, recover};
use storage::proto::command::{RaftCmdRequest, RequestHeader};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, Owner, RecoverySource};
use storage::shard::Owners;

use super::offline::Offline;

/// The keys of one purge. They are in memory together.
const PURGE_KEYS: u32 = 1 << 16;

/// This node's replica of the lost Region. Its Peer is stopped.
pub struct SurvivingReplica {
    /// Its log and its data.
    pub engines: Engines,
    /// The end of its log.
    pub last_index: LogIndex,
}

/// Fills the empty engine `kv`. Without a replica, the recovered Region has only the catalog.
pub fn make(
    shared: &Shared,
    (recovered, recovery_source): (RegionId, &RecoverySource),
    replica: Option<SurvivingReplica>,
    kv: &Arc<dyn Engine>,
) -> anyhow::Result<()> {
    let (lost, root) = (RegionId(recovery_source.region), shared.regions.root());
    let (settings, now_ms) = (shared.store.config.snapshot(), shared.store.time.now_ms());
    if let Some(replica) = &replica {
        let is_wanted = || *shared.store.stop.borrow() == StopMode::No;
        recover::copy_checkpoint(&*replica.engines.kv, &**kv, is_wanted)?;
    }
    let hash_seed = root.hash_seed()?.as_ref().try_into()?;
    let data = Offline::open(lost, Arc::clone(kv), hash_seed, settings.maxmemory_bytes)?
        .with_users(&settings, &shared.registry)?;
    if let Some(replica) = &replica {
        execute_log(&data, lost, replica)?;
    }
    if data.machine.memory_only().is_witness() {
        let header = RequestHeader {
            now_ms,
            ..RequestHeader::default()
        };
        let reset = RaftCmdRequest {
            header: Some(header),
            resets: true,
            ..RaftCmdRequest::default()
        };
        data.apply(&reset.encode_to_vec().into(), false)?;
    }
    data.apply_shard_command(
        end_of_move(&data, recovered, &recovery_source.owners),
        now_ms,
    )?;
    // Purges leftover keys: the recovered Region may own their slots, and they are only a part of those slots' keys.
    while data.apply_shard_command(Action::Purge(PURGE_KEYS), now_ms)? {}
    let whole = root.memory().whole_catalog();
    let lacking = data.read().lacking_of(&whole);
    data.apply_shard_command(Action::Catalog(lacking), now_ms)?;
    let index = data.index().next();
    {
        let mut dataset = data.machine.change();
        let mut txn = dataset.begin(index, FIRST_TERM, now_ms, 0);
        txn.become_recovered(recovered, &recovery_source.owners);
        txn.report_lost_changes()?;
    }
    data.checkpoint()?;
    drop(data);
    Ok(recover::rename(&**kv, lost, recovered)?)
}

/// Executes the whole log. All entries count as committed, because no other replica is left to contradict.
fn execute_log(data: &Offline, lost: RegionId, replica: &SurvivingReplica) -> anyhow::Result<()> {
    let (first, last) = (data.index().next(), replica.last_index.max(data.index()));
    for entry in stored_entries(&*replica.engines.raft, lost, first, last.next()) {
        let entry = entry?;
        let is_command = entry.get_entry_type() == EntryType::EntryNormal;
        if is_stub(&entry) {
            let index = data.index().next();
            (data.machine).skip(&mut data.machine.change(), index, FIRST_TERM, None)?;
        } else {
            data.apply(&if is_command { entry.data } else { Bytes::new() }, false)?;
        }
    }
    let next = data.index().next();
    ensure!(
        data.index() == last,
        "entry {next} of Region {lost} is missing"
    );
    Ok(())
}

/// The shard command that ends the replica's open move, if any. Keys in the recovered Region's slots are kept, unless they are incomplete.
fn end_of_move(data: &Offline, recovered: RegionId, reported: &[Owner]) -> Action {
    let mut owners = Owners::default();
    owners.learn(reported);
    let shard = data.machine.shard();
    let plan = shard
        .open()
        .and_then(|open| open.plan.clone())
        .unwrap_or_default();
    Action::Release(Decision {
        id: plan.id,
        is_committed: shard.has_arrived() && owners.slots_of(recovered).has_all(&plan.slots),
        at_ms: 0,
    })
}
