//! RAFT.RECOVER REGION: a Region with seats has lost its majority for good, and an heir gets its slots.
//!
//! The Store that is asked finds the best replica, and ends the Region's move at the other end. One entry of the Root decides. The Store of
//! that replica then makes the heir (`transfer::heir`), and the balancer gives it its other seats. If the Store that is asked goes before
//! that entry, the command can be sent again.

use std::time::Duration;

use futures_util::future::join_all;
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::level::HEIRS;
use storage::proto::remote::Remains;
use storage::proto::remote::question::About;
use storage::proto::shard::step::Action;
use storage::proto::shard::{Decision, Empty, Move, Recovery};
use storage::shard::{Shard, Slots, survivor};
use tokio::time::timeout;

use crate::os::logging::list;
use crate::services::Shared;
use commands::error::{CommandError, CommandResult};

/// For a replica to read the end of its log.
const PATIENCE: Duration = Duration::from_secs(10);

/// A Region without a majority.
pub(super) struct Loss {
    region: RegionId,
    /// The Stores with seats that do not answer.
    silent: Vec<u64>,
    /// The replica with the newest log.
    best: Option<(StoreId, Remains)>,
}

/// The slots of a lost Region.
struct Damage {
    /// The best replica has their keys as of its last entry.
    behind: Slots,
    /// No replica has their keys.
    empty: Slots,
    /// How its listed move ends.
    decision: Option<Decision>,
}

impl Loss {
    /// An error if there is nothing to recover.
    pub(super) async fn of(shared: &Shared, region: RegionId) -> CommandResult<Self> {
        shared
            .regions
            .require(HEIRS, "recoveries of one Region")
            .await?;
        shared.regions.catch_up_in(shared.regions.root()).await?;
        Self::look(shared, region)
            .await
            .map_err(|why| CommandError::reply(format!("ERR {why}")))
    }

    async fn look(shared: &Shared, region: RegionId) -> Result<Self, String> {
        let root = shared.regions.root().shard();
        let placement = root.map().placement(region).ok_or_else(|| {
            format!("no Region {region} is placed on some of the nodes. RAFT.SHARD STATUS lists the Regions")
        })?;
        let ask = async |store| (store, remains(shared, store, region).await);
        let (mut silent, mut replicas) = (Vec::new(), Vec::new());
        for (store, remains) in join_all(placement.stores().map(ask)).await {
            let seat = placement.seat_of(store).map(|seat| seat.id);
            match remains.filter(|it| Some(it.seat) == seat) {
                Some(Remains {
                    leader: leader @ 1..,
                    ..
                }) => {
                    return Err(format!(
                        "node {leader} leads Region {region}, so no majority is lost"
                    ));
                }
                Some(remains) => replicas.push((store, remains)),
                None if placement.taken().any(|it| it == store) && shared.store.reaches(store) => {
                    return Err(format!(
                        "node {store} runs, but its copy of Region {region} is not ready. Wait, and read its log. Stop it to give that copy up"
                    ));
                }
                None => silent.push(store.get()),
            }
        }
        silent.sort_unstable();
        let best = replicas
            .iter()
            .max_by_key(|(_, it)| (it.last_term, it.last_index))
            .cloned();
        let voters = best.as_ref().map_or(&[][..], |(_, it)| &it.voters);
        let answering = replicas
            .iter()
            .filter(|(it, _)| voters.contains(&it.get()))
            .count();
        if answering > voters.len() / 2 {
            return Err(format!(
                "{answering} of the {} voters of Region {region} answer, which is a majority: it elects a leader by itself",
                voters.len()
            ));
        }
        Ok(Self {
            region,
            silent,
            best,
        })
    }

    /// What a recovery would come to.
    pub(super) async fn outlook(&self, shared: &Shared) -> CommandResult<String> {
        let (region, silent) = (self.region, list(&self.silent));
        let left = match &self.best {
            Some((store, it)) => format!(
                "Node {store} has its log up to index {} (term {}).",
                it.last_index, it.last_term
            ),
            None => "No node that answers has a copy.".to_owned(),
        };
        Ok(format!(
            "Region {region} has no majority without the nodes {silent}. Nothing is lost yet.\n\
             {left}\n\
             To go on means that {}.\n\
             Before that:\n\
             - If any of the nodes {silent} can be started again with its data, start it instead.\n\
             - Make sure that none of them runs. They could serve the old Region to their own clients, and those writes would be lost too.\n\
             Then: RAFT.RECOVER REGION {region} LOSE-WRITES. A new Region gets the slots. Remove the lost nodes with RAFT.NODE REMOVE.\n",
            self.damage(shared, false).await?
        ))
    }

    /// Does it. Answers what is lost.
    pub(super) async fn recover(&self, shared: &Shared) -> CommandResult<String> {
        let damage = self.damage(shared, true).await?;
        let (store, seat) = self
            .best
            .as_ref()
            .map_or((shared.store.id, 0), |(store, it)| (*store, it.seat));
        let recovery = Recovery {
            region: self.region.get(),
            store: store.get(),
            seat,
            decision: damage.decision,
        };
        let outcome = shared
            .regions
            .step(FIRST_REGION, Action::Recover(recovery))
            .await?;
        let map = outcome.state.and_then(|state| state.map);
        let heir = map
            .filter(|_| outcome.has_counted)
            .ok_or(CommandError::reply(
                "ERR the cluster has changed meanwhile, and nothing was done. Try again",
            ))?;
        Ok(format!(
            "Region {} takes the place of Region {}: {damage}",
            heir.last_region, self.region
        ))
    }

    /// With `decides`, the other end of its move learns the decision.
    async fn damage(&self, shared: &Shared, decides: bool) -> CommandResult<Damage> {
        let (root, own) = (shared.regions.root().shard(), self.shard());
        let (mut slots, mut kept) = (root.owners().slots_of(self.region), own.slots().clone());
        let mut decision = None;
        if let Some(plan) = root.move_of(self.region) {
            let ended = self.end_move(shared, plan, decides).await?;
            for range in plan.slots.iter().filter(|_| ended.is_committed) {
                match plan.target == self.region.get() {
                    true => slots.insert(*range),
                    false => slots.remove(*range),
                }
            }
            decision = Some(ended);
        }
        let arrived = own
            .incoming()
            .filter(|it| own.is_held() && slots.has_all(&it.slots));
        arrived
            .iter()
            .flat_map(|it| &it.slots)
            .for_each(|range| kept.insert(*range));
        let empty = slots.without(&kept);
        Ok(Damage {
            behind: slots.without(&empty),
            empty,
            decision,
        })
    }

    async fn end_move(
        &self,
        shared: &Shared,
        plan: &Move,
        decides: bool,
    ) -> CommandResult<Decision> {
        let is_source = plan.source == self.region.get();
        let other = RegionId(if is_source { plan.target } else { plan.source });
        let lost_too = Self::look(shared, other).await.ok();
        let (theirs, at_ms) = match &lost_too {
            Some(loss) => (loss.shard(), 0),
            None => {
                let step = match decides && !is_source {
                    true => Action::Abort(plan.id),
                    false => Action::Look(Empty {}),
                };
                let outcome = shared.regions.step_surely(other, step).await?;
                (
                    Shard::of(other, outcome.state.unwrap_or_default()),
                    outcome.at_ms,
                )
            }
        };
        let own = self.shard();
        let (source, target) = if is_source {
            (&own, &theirs)
        } else {
            (&theirs, &own)
        };
        let decision = Decision {
            id: plan.id,
            is_committed: survivor::is_committed(plan, source, target),
            at_ms,
        };
        if decides && is_source && lost_too.is_none() {
            shared
                .regions
                .step_surely(other, Action::Release(decision))
                .await?;
        }
        Ok(decision)
    }

    /// As the best replica has it.
    fn shard(&self) -> Shard {
        let state = self.best.as_ref().and_then(|(_, it)| it.state.clone());
        state.map_or_else(|| Shard::new(self.region), |it| Shard::of(self.region, it))
    }
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { behind, empty, .. } = self;
        match (behind.is_empty(), empty.is_empty()) {
            (true, true) => write!(f, "nothing is lost, because it has no slots"),
            (false, true) => write!(f, "the slots {behind} may lose their last writes"),
            (true, false) => write!(f, "the slots {empty} lose all their keys"),
            (false, false) => write!(
                f,
                "the slots {behind} may lose their last writes, and the slots {empty} lose all their keys"
            ),
        }
    }
}

async fn remains(shared: &Shared, store: StoreId, region: RegionId) -> Option<Remains> {
    if store == shared.store.id {
        return shared.regions.get(region)?.remains().await;
    }
    let asked = shared.regions.ask(store, region, About::Remains(Empty {}));
    timeout(PATIENCE, asked).await.ok()?.ok()
}
