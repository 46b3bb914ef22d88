//! The [`Sabotage`]s of a sharded `memory-only` cluster that change an entry just before a replica executes it.

use bytes::BytesMut;
use prost::Message;
use raft::eraftpb::EntryType;
use raftstore::CommittedEntry;
use state_machine::{Machine, framing};
use storage::proto::command::commit_step::Step;
use storage::proto::command::{Commit, CommitStep, RaftCmdRequest, Request};
use storage::proto::shard::shard_command::Action;
use storage::shard::commit::step_of;

use super::clients::UNDONE_SCRIPT;
use crate::sim::Sabotage;

/// Makes the entry do what a replica with this bug would do.
pub(super) fn inject(committed: &mut CommittedEntry, machine: &Machine, sabotage: Sabotage) {
    let stored = &mut committed.entry;
    if sabotage == Sabotage::None
        || stored.get_entry_type() != EntryType::EntryNormal
        || stored.data.is_empty()
    {
        return;
    }
    let mut entry = RaftCmdRequest::decode(stored.data.clone()).expect("an entry");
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
    let mut commands = BytesMut::new();
    framing::push(&mut commands, args);
    Request {
        db,
        commands: commands.freeze(),
        region: machine.shard().region().get(),
        ..Request::default()
    }
}
