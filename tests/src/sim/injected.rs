//! The [`Sabotage`]s that change a message, or an entry just before a replica executes it.

use prost::Message;
use raft::eraftpb::EntryType;
use raftstore::CommittedEntry;
use state_machine::{Machine, framing};
use storage::ids::RegionId;
use storage::peer_storage::is_stub;
use storage::proto::command::RaftMessage;
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Commit, CommitStep, RaftCmdRequest, Request};
use storage::proto::raft::MessageType;
use storage::proto::shard::shard_command::Action;
use storage::shard::commit::step_of;

use super::Sabotage;
use super::changes::STRAYING_SCRIPT;
use super::clients::UNDONE_SCRIPT;
use super::store::Store;

impl Store {
    /// Makes the entry do what a replica with the world's bug would do.
    pub(super) fn inject(&self, region: RegionId, committed: &mut CommittedEntry) {
        let (sabotage, stored) = (self.scene.options.sabotage, &mut committed.entry);
        if sabotage == Sabotage::IgnoreStubs && is_stub(stored) {
            stored.context.clear();
        }
        let is_broken = sabotage != Sabotage::None || self.node().forgets;
        if !is_broken || stored.get_entry_type() != EntryType::EntryNormal || stored.data.is_empty()
        {
            return;
        }
        let machine = &self.machine(region).expect("it executes the entry");
        let mut entry = RaftCmdRequest::decode(stored.data.clone()).expect("an entry");
        let may_forget = !entry.requests.is_empty() && committed.callbacks.is_empty();
        if (may_forget && std::mem::take(&mut self.node().forgets))
            || (entry.resets && sabotage == Sabotage::SkipReset)
        {
            return stored.data.clear();
        }
        let header = entry.header.get_or_insert_default();
        match sabotage {
            Sabotage::ApplyAtRandom => header.seed ^= self.id.get(),
            Sabotage::KeepTimeAtReset if entry.resets && !self.leads(region) => {
                header.now_ms = machine.dataset().read().now_ms();
            }
            _ => {}
        }
        match entry.resets {
            true => break_reset(&mut entry, machine, sabotage),
            false => {
                let further: Vec<_> = (entry.requests.iter_mut())
                    .filter_map(|it| break_request(it, machine, sabotage))
                    .collect();
                entry.requests.extend(further);
            }
        }
        if !committed.callbacks.is_empty() {
            (committed.callbacks).resize_with(entry.requests.len(), || Box::new(drop));
        }
        stored.data = entry.encode_to_vec().into();
    }
}

/// Changes what a witness says about itself, or which replica a message is for.
pub(super) fn break_message(envelope: &mut RaftMessage, sabotage: Sabotage) {
    let is_report = envelope
        .message
        .as_ref()
        .is_some_and(|it| it.msg_type == MessageType::MsgHeartbeatResponse as i32);
    match (sabotage, &mut envelope.log_end) {
        (Sabotage::ElectWitness, _) if !is_report => envelope.is_witness = false,
        (Sabotage::IgnoreEndOfWitness, Some(end)) if is_report => end.last_index = 0,
        (Sabotage::IgnoreReplicaIds, _) => envelope.to_peer.get_or_insert_default().replica_id = 0,
        _ => {}
    }
}

fn break_reset(reset: &mut RaftCmdRequest, machine: &Machine, sabotage: Sabotage) {
    let shard = machine.shard();
    match sabotage {
        Sabotage::AbortHeldMoveAtReset => {
            let abort = |id| node::route::shard_request(shard.region(), Action::Abort(id), 0);
            reset
                .requests
                .extend(shard.incoming().map(|it| abort(it.id)));
        }
        Sabotage::ForgetUnreleasedAtReset => {
            let step = Step::Commit(Commit {
                released: machine
                    .commits()
                    .unreleased()
                    .iter()
                    .filter_map(|it| it.part)
                    .collect(),
                ..Commit::default()
            });
            reset.requests.push(Request {
                commit_step: Some(Box::new(CommitStep { step: Some(step) })),
                ..Request::default()
            });
        }
        Sabotage::DropFunctionsAtReset => reset
            .definitions
            .iter_mut()
            .for_each(|it| it.programs.clear()),
        _ => {}
    }
}

/// Changes a request, or returns a further one for the end of its entry.
fn break_request(request: &mut Request, machine: &Machine, sabotage: Sabotage) -> Option<Request> {
    let (is_witness, has_reset) = (
        machine.memory_only().is_witness(),
        machine.memory_only().status().resets > 0,
    );
    let action = request
        .shard_command
        .as_mut()
        .and_then(|it| it.action.as_mut());
    match (sabotage, action) {
        (Sabotage::SkipCommitAtWitness, Some(Action::Commit(_))) if is_witness => {
            *request = Request::default()
        }
        (Sabotage::SkipCatalogAtWitness, None) if is_witness && !request.commands.is_empty() => {
            *request = Request::default();
        }
        (Sabotage::IgnoreLostChunks, Some(Action::Chunk(chunk))) if has_reset => {
            chunk.keys.clear();
            chunk.total_keys = chunk.total_keys.map(|_| 0);
        }
        (Sabotage::IgnoreWatermarks, Some(Action::DeliverChanges(batch))) => {
            // No batch of this source has arrived before.
            batch.source = u64::MAX - machine.dataset().read().apply_state().applied_index;
            batch.after = None;
        }
        (Sabotage::KeepUndoneRecords, _) if request.region != 0 => {
            let args = framing::iter(&request.commands).next()?.ok()?;
            let is_undone = args.get(1) == Some(&STRAYING_SCRIPT.as_bytes())
                && machine.dataset().read().accepts(request);
            return is_undone.then(|| command(machine, request.db, &[b"INCRBY", args[4], b"0"]));
        }
        (Sabotage::KeepWatchesAtReset, _) if has_reset => {
            request.transaction.as_mut()?.watched.clear()
        }
        (Sabotage::ApplyVoidChanges, _) if machine.commits().is_void() => {
            let Step::Release(changes) = step_of(request)? else {
                return None;
            };
            // The odd logs are strings.
            let is_string =
                |key: &[u8]| key.starts_with(b"log:") && key.last().is_some_and(|it| it % 2 == 1);
            let moved = changes.keys.iter().find(|it| is_string(&it.key))?;
            return Some(command(
                machine,
                moved.db,
                &[b"SET", &moved.key, moved.payload.as_ref()?],
            ));
        }
        (Sabotage::UndoWithoutValues, _) if request.region != 0 => {
            let args = framing::iter(&request.commands).next()?.ok()?;
            let is_undone = args.get(1) == Some(&UNDONE_SCRIPT.as_bytes());
            return is_undone.then(|| command(machine, request.db, &[b"DEL", args[4]]));
        }
        _ => {}
    }
    None
}

/// A request that names no slots, and so passes every check.
fn command(machine: &Machine, db: u32, args: &[&[u8]]) -> Request {
    let commands = framing::of([args]);
    Request {
        db,
        commands,
        region: machine.shard().region().get(),
        ..Request::default()
    }
}
