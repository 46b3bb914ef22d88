//! Runs a batch in a sharded cluster: one command goes to the Region of its slot, and a pipeline is [divided](super::split).

use std::borrow::Cow;
use std::sync::Arc;

use base::session::Reads;
use bytes::Bytes;
use commands::error::CommandError;
use futures_util::future::{join_all, try_join_all};
use smallvec::SmallVec;
use state_machine::{Call, Reach};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Slot};
use storage::proto::command::RaftCmdResponse;
use storage::shard::{Slots, slot_of};
use tokio::time::timeout;

use super::driver::{Sender, may_publish};
use super::sender::{self, Destination, LONGEST_HOLD, NodeView, Purpose, SlotRetry};
use super::split::{BatchSplit, RegionBatch, SplitAction};
use super::{Regions, RouteResult, Target, catalog, is_of_some_commands, routed_command};
use crate::region::batch::{CommandBatch, response_of};
use crate::region::failure::{Failure, Refusal};
use crate::region::replica::Replica;
use crate::region::{IndexReservation, Region};

/// A list with one item for each Region of a pipeline.
type Few<T> = SmallVec<T, 4>;

impl Regions {
    /// The Region in which a command can run as it is. `None` if it has to go through [`Self::run`].
    #[inline]
    pub fn of_call(&self, call: Call<'_>) -> Option<Cow<'_, Arc<Region>>> {
        match self.is_sharded() {
            false => Some(Cow::Borrowed(&self.root)),
            true => self.of_sharded_call(call).map(Cow::Owned),
        }
    }

    fn of_sharded_call(&self, call: Call<'_>) -> Option<Arc<Region>> {
        if call.runs_script() && self.may_stray(call) {
            return None;
        }
        let region = match Reach::of(call).slot().ok()? {
            Some(slot) => match self.of(slot)? {
                Target::Replica(region) => region,
                Target::Remote(_) => return None,
            },
            None => Arc::clone(&self.root),
        };
        let lacks_script = catalog::digests_of(call).any(|it| !self.has_script(&region, it));
        (!lacks_script).then_some(region)
    }

    /// The error for a command that a sharded cluster does not allow inside a transaction.
    pub fn check_atomic(&self, call: Call<'_>) -> Result<(), &'static str> {
        match Reach::of(call).atomic() {
            Reach::Across(_) if self.may_cross_regions() => Ok(()),
            reach => reach.slot().map(drop),
        }
    }

    /// Whether a script runs as a cross-Region transaction in a sharded cluster.
    pub fn crosses_regions(&self, script: Call<'_>) -> bool {
        self.may_stray(script)
            || (matches!(Reach::of(script), Reach::Across(_)) && self.may_cross_regions())
    }

    /// Whether this node leads the Region of a command, and has no room there. Any other leader decides for itself.
    #[inline]
    pub fn is_full_for(&self, call: Call<'_>) -> bool {
        let is_remote = || match Reach::of(call) {
            Reach::Slot(slot) => matches!(self.of(slot), Some(Target::Remote(_))),
            reach => matches!(reach, Reach::Across(_)),
        };
        self.any(Region::is_full)
            && self
                .of_call(call)
                .map_or_else(|| !is_remote(), |region| region.is_full())
    }

    /// Fails with the error for a write, if a Region is [full](Region::is_full).
    #[cold]
    pub fn refuse_if_full(&self) -> Result<(), CommandError> {
        let full = self.each().into_iter().find(|region| region.is_full());
        let refusal = full.and_then(|region| Refusal::of_lack(region.lack()));
        refusal.map_or(Ok(()), |it| Err(Failure::Refused(it).into()))
    }

    /// Whether this node knows of a move of a slot that is not over.
    pub fn is_moving(&self, slot: Slot) -> bool {
        self.any(|region| {
            let shard = region.shard();
            let mut plans = shard
                .map()
                .moves
                .iter()
                .chain(shard.outgoing())
                .chain(shard.incoming());
            plans.any(|plan| Slots::of(&plan.slots).has(slot))
        })
    }

    /// Tries a batch of one script or probe as a read, if `may_run` accepts this node's replica. It needs no leader. `None` if it
    /// has to go through [`Self::run`].
    pub async fn try_as_read(
        &self,
        batch: &CommandBatch,
        may_run: fn(&Region) -> bool,
    ) -> Option<Bytes> {
        let mut retry = SlotRetry::new(self);
        loop {
            let (mut region, mut batch) = (FIRST_REGION, batch.clone());
            if let Destination::Slot(slot) = self.destination_of(&batch).ok()? {
                region = routed_command::region_of(slot, &retry.owners);
                sender::address(&mut batch.request, region, slot);
            }
            match self.try_as_read_in(region, &batch, may_run).await {
                Err(Failure::Elsewhere) => Box::pin(self.wait_for_slots(&mut retry)).await.ok()?,
                outcome => return outcome.ok()?,
            }
        }
    }

    /// [`Self::try_as_read`] in one Region.
    async fn try_as_read_in(
        &self,
        region: RegionId,
        batch: &CommandBatch,
        may_run: fn(&Region) -> bool,
    ) -> Result<Option<Bytes>, Failure> {
        let target = self.route(region).ok_or(Failure::Elsewhere)?;
        let Some(region) = target.replica().filter(|it| may_run(it)) else {
            return Ok(None);
        };
        if self.is_sharded() {
            self.bring_scripts(&target, &batch.request).await?;
        }
        Ok(region.try_as_read(batch, None).await?)
    }

    /// After a refusal: waits until another attempt is worthwhile. An error when the request has waited long enough.
    pub(super) async fn wait_for_slots(&self, retry: &mut SlotRetry) -> Result<(), Failure> {
        self.wait_for_owners(retry.refused(self)?).await;
        retry.resume(self);
        Ok(())
    }

    /// After a refusal that has reached this node before the sharding itself: waits until its Root has caught up. A node that has just
    /// joined is at feature level 0 until then, and would reject keys of several slots.
    pub(super) async fn catch_up_with_sharding(&self) -> Result<(), Failure> {
        let limit = self.election_hold() + LONGEST_HOLD;
        let caught_up = timeout(limit, self.catch_up_in(&self.root)).await;
        caught_up.unwrap_or(Err(Failure::Refused(Refusal::CatchingUp)))
    }

    /// Where a request with one command or transaction goes.
    pub(super) fn destination_of(&self, batch: &CommandBatch) -> Result<Destination, Failure> {
        match self.is_sharded() {
            true => routed_command::slot_of_only(batch, self).map(Destination::Slot),
            false => Ok(Destination::Unsharded),
        }
    }

    /// Sends a batch of writes to one leader, which executes or refuses it as a whole. [`Failure::Elsewhere`] if it has several slots.
    pub(super) async fn forward_whole(&self, batch: &CommandBatch) -> RouteResult {
        let to = match self.is_sharded() {
            true => Destination::Slot(Some(self.only_slot(batch).ok_or(Failure::Elsewhere)?)),
            false => Destination::Region(FIRST_REGION),
        };
        let purpose = Purpose::Commands(Reads::Leader);
        let mut sender = Sender::new(Cow::Borrowed(batch), purpose, to, self);
        let response = self.send_commands(&mut sender, Reads::Leader).await?;
        match state_machine::is_undone(&response.replies) && self.is_sharded() {
            true => Err(Failure::Elsewhere),
            false => Ok(response),
        }
    }

    /// The slot of all keys that a batch uses or watches. `None` also if a script or a message may need another one.
    fn only_slot(&self, batch: &CommandBatch) -> Option<Slot> {
        let mut only = None;
        let mut is_other = |slot| *only.get_or_insert(slot) != slot;
        // An undone script must be all that has run.
        let may_leave = |call: Call<'_>| {
            call.runs_script()
                && (!batch.is_one_script() || self.may_stray(call) || self.may_be_undone(call))
        };
        let has_several = Call::any(&batch.request, |call| match Reach::of(call) {
            Reach::Slot(slot) => is_other(slot) || may_leave(call),
            _ => true,
        }) || batch.request.transaction.as_ref().is_some_and(|it| {
            !it.published.is_empty()
                || !it.further_watches.is_empty()
                || it.watched.iter().any(|it| is_other(slot_of(&it.key)))
        });
        only.filter(|_| !has_several)
    }

    /// Runs a batch in a cluster that is not sharded, as far as this node knows.
    pub(super) async fn run_unsharded(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        match self
            .send(batch, Destination::Region(FIRST_REGION), reads)
            .await
        {
            // The leader knows that the cluster is sharded.
            Err(Failure::Elsewhere) => Box::pin(self.run_sharded(batch, reads)).await,
            answer => answer,
        }
    }

    pub(super) async fn run_sharded(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        let slot = match routed_command::only(batch, self).map(|command| command.reach) {
            Some(Reach::Slot(slot)) => Some(slot),
            Some(Reach::Anywhere) => None,
            Some(Reach::Refused(text)) => return Err(Failure::Refused(Refusal::Sharded(text))),
            _ => return Box::pin(self.run_divided(batch, reads, false)).await,
        };
        let answer = match self.try_write_here(batch, slot) {
            Some(write) => self.if_final(write.await),
            None => None,
        };
        let response = match answer {
            Some(answer) => answer?,
            None => Box::pin(self.send(batch, Destination::Slot(slot), reads)).await?,
        };
        if state_machine::is_undone(&response.replies) && self.may_cross_regions() {
            routed_command::note_script_runs(&batch.request.commands, true, self);
            return Box::pin(self.run_divided(batch, reads, batch.properties.follows_links)).await;
        }
        Ok(response)
    }

    /// Proposes a plain write, if this node leads the Region of its slot and [takes it at once](Region::can_write_at_once).
    fn try_write_here(
        &self,
        batch: &CommandBatch,
        slot: Option<Slot>,
    ) -> Option<impl Future<Output = raftstore::Result<RaftCmdResponse>> + use<>> {
        if batch.reads_only() || batch.properties.finds_scripts || may_publish(batch) {
            return None;
        }
        let target = self.of(slot?)?;
        let (region, mut batch) = (target.replica().filter(|it| it.leads())?, batch.clone());
        sender::address(&mut batch.request, region.id(), slot);
        let is_taken = region.can_write_at_once(&batch);
        is_taken.then(|| region.write_at_once(batch))
    }

    /// With `crosses`, the first command goes straight to the coordinator.
    async fn run_divided(&self, batch: &CommandBatch, reads: Reads, crosses: bool) -> RouteResult {
        // Clients of Redis Cluster expect an order only within a slot. Stale reads may show each Region at another time anyway.
        let is_stale = matches!(reads, Reads::Stale(_)) && batch.reads_only();
        let is_ordered =
            self.store.config.load().ordered_pipelines && !self.store.cluster_enabled && !is_stale;
        let mut split = BatchSplit::new(batch, is_ordered, self);
        if crosses {
            split.cross_first();
        }
        // Reads after a write of their pipeline see it, as if they were in its entry.
        let reads = match reads {
            Reads::Stale(_) if !batch.reads_only() => Reads::Here,
            reads => reads,
        };
        // Scripts and transactions must be prepared, and a second attempt must wait for a leader.
        let mut may_go_at_once = !may_publish(batch);
        loop {
            let (part, answer) = match split.next(self) {
                SplitAction::Done(response) => return Ok(response),
                SplitAction::WaitForOwners(delay) => {
                    Box::pin(self.wait_for_owners(delay)).await;
                    continue;
                }
                SplitAction::Parts(mut parts) => {
                    parts
                        .iter_mut()
                        .for_each(|it| it.begin(|region| self.committed_in(region)));
                    if std::mem::take(&mut may_go_at_once)
                        && let Some(regions) = self.all_can_write_at_once(&parts)
                    {
                        self.write_parts_at_once(&mut split, parts, regions).await;
                    } else {
                        let run = parts.iter().map(async |part| {
                            match self.read_exceeding_script(part).await {
                                Some(replies) => Ok(response_of(replies)),
                                None => self.run_part(&part.batch, reads).await,
                            }
                        });
                        for (part, answer) in parts.iter().zip(join_all(run).await) {
                            split.answer(&part.items, answer);
                        }
                    }
                    continue;
                }
                SplitAction::Everywhere(cover, part) => {
                    let answer = Box::pin(self.run_broadcast(cover, &part.batch, reads)).await;
                    (part, answer)
                }
                SplitAction::Catalog(part) => {
                    let answer = Box::pin(self.change_catalog(&part.batch)).await;
                    (part, answer)
                }
            };
            match answer {
                Ok(_) => split.answer(&part.items, answer),
                Err(failure) => split.give_up(&failure),
            }
        }
    }

    /// The newest entry of a Region that this node knows to be committed.
    fn committed_in(&self, region: RegionId) -> Option<LogIndex> {
        Some(match self.target(region)? {
            Target::Replica(region) => region.events().begun(),
            Target::Remote(remote) => remote.executed(),
        })
    }

    /// Tries a script that took too long for the coordinator as a long read, which has no limit. A remote Region's leader does that itself.
    async fn read_exceeding_script(&self, part: &RegionBatch) -> Option<Bytes> {
        if !part.has_exceeded || !part.batch.is_one_script() {
            return None;
        }
        let read = self.try_as_read_in(part.region, &part.batch, |_| true);
        Box::pin(read).await.ok()?
    }

    /// The Region of each part, if all of them [take theirs at once](Region::can_write_at_once).
    fn all_can_write_at_once(&self, parts: &[RegionBatch]) -> Option<Few<Arc<Region>>> {
        let of = |part: &RegionBatch| {
            self.get(part.region).filter(|region| {
                !part.batch.request.crosses_regions && region.can_write_at_once(&part.batch)
            })
        };
        parts.iter().map(of).collect()
    }

    /// Tries each part once, without a copy and without a future of its own. The split retries the parts that had no effect.
    async fn write_parts_at_once(
        &self,
        split: &mut BatchSplit,
        parts: Vec<RegionBatch>,
        regions: Few<Arc<Region>>,
    ) {
        let mut under_way: Few<_> = std::iter::zip(parts, regions)
            .map(|(part, region)| (part.items, region.write_at_once(part.batch)))
            .collect();
        while let Some((items, outcome)) = under_way.pop() {
            if let Some(answer) = self.if_final(outcome.await) {
                split.answer(&items, answer);
            }
        }
    }

    /// Runs a batch in the Region that it names.
    pub(super) async fn run_part(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        if batch.request.crosses_regions
            && !batch.reads_only()
            && self.any(|it| it.machine().has_index_memory())
        {
            return Box::pin(self.run_beside_indexes(batch.clone(), reads)).await;
        }
        self.send_part(batch, reads).await
    }

    /// Runs a write across Regions after the admission of indexes. No Region's leader sees its commands, so this node's replicas judge it.
    async fn run_beside_indexes(&self, mut batch: CommandBatch, reads: Reads) -> RouteResult {
        let reservation = match self.admit_to_indexes(&mut batch).await {
            Err(Failure::Refused(refusal)) if is_of_some_commands(&refusal, &batch) => {
                return Ok(response_of(self.run_each(&batch).await));
            }
            admitted => admitted?,
        };
        let answer = self.send_part(&batch, reads).await;
        if reservation.is_some() && answer.is_ok() {
            // The reservation must last until this node's replicas have the keys. The write has succeeded in any case.
            self.until_released().await;
            let _ = self.catch_up().await;
        }
        answer
    }

    async fn admit_to_indexes(
        &self,
        batch: &mut CommandBatch,
    ) -> Result<Option<IndexReservation>, Failure> {
        let (root, regions): (&Arc<Region>, _) = (&self.root, self.each());
        let mut reservation = root
            .reserve_index_room(batch.properties, &batch.request)
            .await?;
        if let Some(reservation) = &mut reservation {
            reservation.set_regions(&regions);
        }
        // The Regions wait side by side. Each may mark the request for its scripts.
        let delaying = regions
            .iter()
            .filter(|it| reservation.is_some() || it.indexes_may_delay());
        let admit = async |region: &Arc<Region>| {
            let mut request = batch.request.clone();
            region
                .admit_to_indexes(&mut request)
                .await
                .map(|()| request.lack)
        };
        let lacks = try_join_all(delaying.map(admit)).await?;
        batch.request.lack = lacks.into_iter().fold(batch.request.lack, i32::max);
        Ok(reservation)
    }

    async fn send_part(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        let request = &batch.request;
        let answer = self
            .send(
                batch,
                Destination::Region(RegionId(request.region).max(FIRST_REGION)),
                reads,
            )
            .await;
        if request.crosses_regions && request.client != 0 && !batch.reads_only() {
            // A tracking client gets the invalidations of its own writes with their replies.
            Box::pin(self.until_released()).await;
        }
        answer
    }
}
