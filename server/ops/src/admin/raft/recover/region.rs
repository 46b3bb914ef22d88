//! RAFT.RECOVER REGION: a placed Region has lost its majority for good, and a new, recovered Region gets its slots.
//!
//! The node that gets the command finds the best replica, and ends the Region's move at the other end. One entry of the Root decides. The
//! node with that replica then builds the recovered Region (`transfer::recovered_region`), and the balancer adds the other
//! replicas. If the first node fails before that entry, the command can be sent again.
//!
//! If the other end of the move is lost too, the same entry recovers it. Otherwise it could return, and disagree with the decision.

use std::fmt::Write;

use commands::error::{CommandError, CommandResult};
use node::services::Shared;
use os::logging::list;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, Empty, Lost, Move, Recovery};
use storage::shard::{Shard, Slots, survivor};

use super::IN_PART;
use super::loss::LostRegion;

/// The recovery of one lost Region.
pub(super) struct RegionRecovery<'a> {
    shared: &'a Shared,
    /// The Region that was named, and perhaps the other end of its move.
    losses: Vec<LostRegion>,
    /// Its listed move.
    plan: Option<Move>,
}

impl<'a> RegionRecovery<'a> {
    /// An error if there is nothing to recover.
    pub(super) async fn of(shared: &'a Shared, region: RegionId) -> CommandResult<Self> {
        let regions = &shared.regions;

        regions.catch_up_in(regions.root()).await?;
        let loss = LostRegion::of(shared, region).await;
        let mut losses = vec![loss.map_err(|why| CommandError::reply(format!("ERR {why}")))?];
        let plan = regions.root().shard().move_of(region).cloned();
        if let Some(plan) = &plan {
            let other = if plan.source == region.get() {
                plan.target
            } else {
                plan.source
            };
            losses.extend(LostRegion::of(shared, RegionId(other)).await);
        }
        Ok(Self {
            shared,
            losses,
            plan,
        })
    }

    /// Describes the effect of the recovery.
    pub(super) async fn dry_run(&self) -> CommandResult<String> {
        let mut text = String::new();
        for LostRegion {
            region,
            silent,
            best,
        } in &self.losses
        {
            let left = match best {
                Some((store, it)) => format!(
                    "Node {store} has its log up to index {} (term {})",
                    it.last_index, it.last_term
                ),
                None => "No node that answers has a copy".to_owned(),
            };
            let _ = writeln!(
                text,
                "Region {region} has no majority without the nodes {}. {left}.",
                list(silent)
            );
        }
        if self.losses.len() > 1 {
            text += "Slots were moving between these Regions, so they are recovered together.\n";
        }
        Ok(format!(
            "{text}While those nodes may return, nothing is lost. Recovering now means that {}.\n\
             {IN_PART}Before that:\n\
             - If any of these nodes can be started again with its data, start it instead.\n\
             - Make sure that none of them runs. They could serve the old Region to their own clients, and those writes would be \
             lost too.\n\
             Then: RAFT.RECOVER REGION {} LOSE-WRITES. A new Region gets the slots. Remove the lost nodes with RAFT.NODE REMOVE.\n",
            self.damage(self.decision().await?),
            self.losses[0].region
        ))
    }

    /// Runs the recovery. Returns a description of what is lost.
    pub(super) async fn carry_out(&self) -> CommandResult<String> {
        let decision = self.end_move().await?;
        let damage = self.damage(decision);
        let lost = |loss: &LostRegion| {
            let best = loss.best.as_ref();
            Lost {
                region: loss.region.get(),
                store: best.map_or(self.shared.store.id, |(store, _)| *store).get(),
                replica_id: best.map_or(0, |(_, replica_state)| replica_state.replica_id),
            }
        };
        let recovery = Recovery {
            lost: self.losses.iter().map(lost).collect(),
            decision,
        };
        let outcome = self
            .shared
            .regions
            .propose_shard_command(FIRST_REGION, Action::Recover(recovery))
            .await?;
        let map = outcome.state.and_then(|state| state.map);
        let map = map
            .filter(|_| outcome.took_effect)
            .ok_or(CommandError::reply(
                "ERR the cluster has changed meanwhile, and nothing was done. Try again",
            ))?;
        let recovered_regions = std::iter::zip(
            map.last_region + 1 - self.losses.len() as u64..,
            &self.losses,
        );
        let recovered_regions = recovered_regions.map(|(recovered, loss)| {
            format!(
                "Region {recovered} takes the place of Region {}",
                loss.region
            )
        });
        Ok(format!(
            "{}: {damage}",
            recovered_regions.collect::<Vec<_>>().join(", and ")
        ))
    }

    /// Decides the move, and notifies the end that still runs.
    async fn end_move(&self) -> CommandResult<Option<Decision>> {
        let Some(plan) = &self.plan else {
            return Ok(None);
        };
        self.state_after(plan.source, Action::Abort(plan.id))
            .await?;
        let decision = self.decision().await?;
        self.state_after(plan.target, Action::Release(decision.unwrap_or_default()))
            .await?;
        Ok(decision)
    }

    /// How the move would end now.
    async fn decision(&self) -> CommandResult<Option<Decision>> {
        let Some(plan) = &self.plan else {
            return Ok(None);
        };
        let source = self
            .state_after(plan.source, Action::GetState(Empty {}))
            .await?;
        let target = self
            .state_after(plan.target, Action::GetState(Empty {}))
            .await?;
        Ok(Some(Decision {
            id: plan.id,
            is_committed: survivor::is_committed(plan, &source, &target),
            at_ms: self.shared.store.time.now_ms(),
        }))
    }

    /// The state of a Region after a shard command. A lost Region executes none: its state is that of its best replica.
    async fn state_after(&self, region: u64, command: Action) -> CommandResult<Shard> {
        let region = RegionId(region);
        if let Some(loss) = self.losses.iter().find(|it| it.region == region) {
            return Ok(loss.shard());
        }
        let outcome = self
            .shared
            .regions
            .propose_idempotent(region, command)
            .await?;
        Ok(Shard::of(region, outcome.state.unwrap_or_default()))
    }

    /// Which slots lose what, in words.
    fn damage(&self, decision: Option<Decision>) -> String {
        let root = self.shared.regions.root().shard();
        let moved = self
            .plan
            .as_ref()
            .filter(|_| decision.is_some_and(|it| it.is_committed));
        // Also slots that have just left: a lost source may have aborted their move, and taken more writes.
        let mut all = Slots::of(moved.map_or(&[], |plan| &plan.slots));
        let mut empty = Slots::default();
        for loss in &self.losses {
            let mut slots = root.owners().slots_of(loss.region);
            all = all.with(&slots);
            match moved {
                Some(plan) if plan.target == loss.region.get() => {
                    slots = slots.with(&Slots::of(&plan.slots))
                }
                Some(plan) => slots = slots.without(&Slots::of(&plan.slots)),
                None => {}
            }
            if loss.best.as_ref().is_some_and(|(_, it)| it.is_witness) {
                empty = empty.with(&slots);
            }
            let replica = loss.shard();
            let arrived = replica
                .incoming()
                .filter(|it| replica.has_arrived() && slots.has_all(&it.slots));
            let kept = replica
                .slots()
                .with(&Slots::of(arrived.map_or(&[], |plan| &plan.slots)));
            empty = empty.with(&slots.without(&kept));
        }
        let behind = all.without(&empty);
        match (behind.is_empty(), empty.is_empty()) {
            (true, true) => "nothing is lost, because it has no slots".to_owned(),
            (false, true) => format!("the slots {behind} may lose their last writes"),
            (true, false) => format!("the slots {empty} lose all their keys"),
            (false, false) => format!(
                "the slots {behind} may lose their last writes, and the slots {empty} lose all their keys"
            ),
        }
    }
}
