//! Sends shard commands to their Regions, from any node.

use std::sync::Arc;

use prost::Message;
use storage::ids::RegionId;
use storage::proto::command::{RaftCmdResponse, Request};
use storage::proto::remote::SlotBatch;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, ShardCommand, ShardCommandResult, SlotRange};
use storage::proto::store::Primary;
use storage::shard::Slots;

use super::{Regions, RouteResult, Target};
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure, Refusal};
use crate::rpc::remote::{fit_slots, get_link};

/// The most leaders that may be lost while a shard command is on its way.
const MOST_TRIES: usize = 4;

/// The request for a shard command. The balancer's commands take effect only at this `revision` of the map.
pub fn shard_request(region: RegionId, action: Action, revision: u64) -> Request {
    Request {
        region: region.get(),
        shard_command: Some(Box::new(ShardCommand {
            action: Some(action),
            revision,
        })),
        takes_long: true,
        ..Request::default()
    }
}

impl Regions {
    /// Puts a shard command into the log of a Region. [`Failure::Elsewhere`] if this node knows no such Region.
    pub async fn propose_shard_command(
        &self,
        region: RegionId,
        action: Action,
    ) -> Result<ShardCommandResult, Failure> {
        self.propose_at_revision(region, action, 0).await
    }

    /// Logs a shard command that may safely run twice, also through a change of leader.
    pub async fn propose_idempotent(
        &self,
        region: RegionId,
        action: Action,
    ) -> Result<ShardCommandResult, Failure> {
        let response = self
            .send_idempotent(region, shard_request(region, action, 0))
            .await?;
        self.result_of(response)
    }

    /// Logs a request that may safely run twice. Resends it if its outcome is unknown, or its leader has a successor.
    pub(super) async fn send_idempotent(&self, region: RegionId, request: Request) -> RouteResult {
        for _ in 0..MOST_TRIES {
            let replaced = async {
                let target = self.target(region)?;
                target.until_successor(target.leader()?).await;
                Some(())
            };
            tokio::select! {
                biased;
                Some(()) = replaced => {}
                outcome = self.send_internal(region, request.clone()) => match outcome {
                    Err(Failure::Unknown) => {}
                    outcome => return outcome,
                },
            }
        }
        Err(AGAIN)
    }

    /// Logs a shard command that takes effect only at this revision of the map.
    pub async fn propose_at_revision(
        &self,
        region: RegionId,
        action: Action,
        revision: u64,
    ) -> Result<ShardCommandResult, Failure> {
        let request = shard_request(region, action, revision);
        self.result_of(self.send_internal(region, request).await?)
    }

    pub(super) fn result_of(
        &self,
        response: RaftCmdResponse,
    ) -> Result<ShardCommandResult, Failure> {
        if let Some(refusal) = &response.elsewhere {
            self.learn(&refusal.owners);
            return Err(Failure::Elsewhere);
        }
        let outcome = ShardCommandResult::decode(response.replies).map_err(|error| {
            Failure::Refused(Refusal::Remote(format!("its reply is malformed: {error}")))
        })?;
        if let Some(state) = &outcome.state {
            self.learn(&state.owners);
        }
        Ok(outcome)
    }

    /// The first slots of a batch, as many as fit one move out of `source`. At least one.
    pub async fn fitting(
        &self,
        source: RegionId,
        batch: &SlotBatch,
    ) -> Result<Vec<SlotRange>, Failure> {
        let fit = |target| async move {
            if let Target::Replica(region) = target {
                return self.fit(region, batch.clone()).await;
            }
            let asked = self.ask_leader_of(&target, fit_slots, batch.clone());
            Ok(asked.await?.slots)
        };
        self.with_target(source, fit).await
    }

    /// The [link](Region::link) of any Region, as this node's replica or the leader has it.
    pub async fn link_of(&self, region: RegionId) -> Result<Option<Primary>, Failure> {
        let ask = |target| async move {
            if let Target::Replica(region) = target {
                return Ok(region.link());
            }
            let link = self.ask_leader_of(&target, get_link, Empty {}).await?;
            Ok(link.primary)
        };
        self.with_target(region, ask).await
    }

    /// Puts a replication entry into the log of a Region, from any node.
    pub async fn log_in(&self, region: RegionId, request: Request) -> RouteResult {
        self.send_internal(region, request).await
    }

    /// The first slots of a batch that fit one move. Runs on another thread, because it waits for the lock.
    pub(super) async fn fit(
        &self,
        source: Arc<Region>,
        batch: SlotBatch,
    ) -> Result<Vec<SlotRange>, Failure> {
        let fit = move || {
            let slots = Slots::of(&batch.slots);
            let fitting = slots
                .iter()
                .take(source.fitting(&slots, batch.bytes).max(1));
            fitting.map(SlotRange::of).collect::<Slots>().ranges()
        };
        tokio::task::spawn_blocking(fit).await.map_err(|_| AGAIN)
    }
}
