//! FLUSHALL and FLUSHDB in a sharded cluster: every slot is flushed exactly once. No I/O happens here, so the simulation drives it too.
//!
//! A Region can only flush all its slots. So the flush stops all moves first, and a Region flushes only if it has exactly the slots that
//! are left for it.
//!
//! The Root's entry also drops the search indexes. If there are any, it comes last: a flush that ends early leaves no keys without their index.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::spread::Join;
use resp::Writer;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{ShardCommandResult, SlotRange};
use storage::shard::Slots;

use super::broadcast::{by_region, whole};
use super::sender::{NodeView, SlotRetry};
use super::split::write_joined;
use super::{RouteResult, replies};
use crate::region::batch::CommandBatch;
use crate::region::failure::{self, Failure};

/// No move is planned for this many milliseconds after a flush begins.
const REST_MS: u64 = 1_000;

/// What is to be done next for a flush.
pub enum FlushAction {
    /// Put this shard command into the Region's log, and pass its result to [`Flush::answer_shard_command`]. It may be applied twice.
    ShardCommand(RegionId, Box<Action>),
    /// Run these batches side by side, and pass each answer to [`Flush::answer_part`].
    Parts(Vec<CommandBatch>),
    /// A Region has refused its part. Wait until the owners of the slots change, but no longer than this.
    WaitForOwners(Duration),
    /// The flush has this reply.
    Done(Bytes),
}

enum Phase {
    /// The balancer must be told to plan no moves.
    Rest,
    /// These moves are still to be aborted: their source and their id.
    Abort(VecDeque<(RegionId, u64)>),
    /// The Regions have answered their parts.
    Flushed,
    /// One of them has other slots than expected.
    Refused,
    Failed(Failure),
}

/// One flush on its way through the Regions.
pub struct Flush<'s> {
    batch: &'s CommandBatch,
    phase: Phase,
    /// The slots that are not flushed yet.
    left: Slots,
    retry: SlotRetry,
    replies: Vec<Bytes>,
    /// The Root is still to be flushed, after all others and even if it has no slots.
    ends_in_root: bool,
}

impl<'s> Flush<'s> {
    /// The flush that is the only command of this batch.
    pub fn new(batch: &'s CommandBatch, node: &impl NodeView) -> Self {
        Self {
            batch,
            phase: Phase::Rest,
            left: Slots::of(&[SlotRange::ALL]),
            retry: SlotRetry::new(node),
            replies: Vec::new(),
            ends_in_root: false,
        }
    }

    /// Flushes the Root last, and only if all other Regions have succeeded.
    pub(super) fn end_in_root(&mut self) {
        self.ends_in_root = true;
    }

    /// What is to be done next. Everything that the last call asked for must be answered.
    pub fn next(&mut self, node: &impl NodeView) -> FlushAction {
        self.retry.resume(node);
        let next = match &mut self.phase {
            Phase::Rest => Ok(FlushAction::ShardCommand(
                FIRST_REGION,
                Box::new(Action::RestMs(REST_MS)),
            )),
            Phase::Abort(moves) => match moves.pop_front() {
                Some((source, id)) => Ok(FlushAction::ShardCommand(
                    source,
                    Box::new(Action::Abort(id)),
                )),
                None => self.parts(node),
            },
            Phase::Flushed
                if self.ends_in_root && self.replies.iter().any(|it| replies::is_error(it)) =>
            {
                Ok(self.done())
            }
            Phase::Flushed if !self.ends_in_root && self.left.is_empty() => Ok(self.done()),
            Phase::Flushed => self.parts(node),
            Phase::Refused => {
                self.phase = Phase::Rest;
                self.retry.refused(node).map(FlushAction::WaitForOwners)
            }
            Phase::Failed(failure) => Err(failure.clone()),
        };
        next.unwrap_or_else(|failure| {
            self.replies.push(error_of(&failure));
            self.done()
        })
    }

    /// Takes the result of a shard command.
    pub fn answer_shard_command(&mut self, result: Result<ShardCommandResult, Failure>) {
        match (result, &self.phase) {
            (Err(failure), _) => self.phase = Phase::Failed(failure),
            (Ok(rest), Phase::Rest) => {
                let moves = rest.state.and_then(|it| it.map).unwrap_or_default().moves;
                let moves = moves.iter().map(|plan| (RegionId(plan.source), plan.id));
                self.phase = Phase::Abort(moves.collect());
            }
            (Ok(_), _) => {}
        }
    }

    /// Takes a Region's answer. The slots of a part that was refused are flushed later.
    pub fn answer_part(&mut self, part: &CommandBatch, answer: RouteResult) {
        self.replies.push(match answer {
            Err(Failure::Elsewhere) => {
                self.phase = Phase::Refused;
                return;
            }
            Err(failure) => error_of(&failure),
            Ok(response) => response.replies,
        });
        self.ends_in_root &= part.request.region != FIRST_REGION.get();
        for range in &part.request.slots {
            self.left.remove(*range);
        }
    }

    fn parts(&mut self, node: &impl NodeView) -> Result<FlushAction, Failure> {
        (self.phase, self.retry.owners) = (Phase::Flushed, node.owners());
        let owners = &self.retry.owners;
        let part = |(region, left): (RegionId, Slots)| match owners.slots_of(region) == left {
            true => Ok(whole(self.batch, region, owners)),
            // A move has given this Region slots that are flushed already.
            false => Err(Failure::Elsewhere),
        };
        let mut regions = by_region(owners, &self.left);
        if self.ends_in_root {
            let of_root = regions.remove(&FIRST_REGION).unwrap_or_default();
            if regions.is_empty() {
                regions.insert(FIRST_REGION, of_root);
            }
        }
        let parts = regions.into_iter().map(part);
        parts.collect::<Result<_, _>>().map(FlushAction::Parts)
    }

    fn done(&self) -> FlushAction {
        let mut reply = BytesMut::new();
        let out = &mut Writer::new(
            &mut reply,
            state_machine::protocol(self.batch.request.protocol),
        );
        write_joined(
            Join::Pairs,
            true,
            self.replies.iter().map(|it| &it[..]),
            out,
        );
        FlushAction::Done(reply.freeze())
    }
}

fn error_of(failure: &Failure) -> Bytes {
    format!("-{}\r\n", failure::text(failure)).into()
}
