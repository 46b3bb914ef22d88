//! Waiting for this node's memory and disk, for commands that read all of it.

use std::time::Duration;

use commands::error::{CommandError, CommandResult};
use keyspace::dataset::Dataset;
use node::region::failure::Failure;
use node::route::Target;
use node::services::Shared;
use storage::ids::{RegionId, SLOT_COUNT, Slot};
use tokio::time::{Instant, sleep};

/// Time between two checks whether slots have arrived in their new Region.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Waits until the kv engines have everything that is in memory now. A Region that has ended meanwhile had no data.
pub(super) async fn checkpoint(shared: &Shared) -> CommandResult {
    let regions = shared.regions.each();
    let begun: Vec<_> = regions
        .iter()
        .map(|region| (region, region.checkpoint()))
        .collect();
    for (region, pending) in begun {
        if let Err(error) = pending.await
            && !region.has_ended()
        {
            return Err(CommandError::reply(format!("ERR {error}")));
        }
    }
    Ok(())
}

/// The memory of all Regions, at a moment when each slot is in exactly one.
pub(super) struct Whole<'d>(Vec<&'d Dataset>);

impl Whole<'_> {
    /// Runs `read` under the locks of all Regions, once they have everything that was acknowledged.
    pub(super) async fn read<T>(
        shared: &Shared,
        read: impl Fn(&Whole<'_>) -> CommandResult<T>,
    ) -> CommandResult<T> {
        if shared.regions.is_placed() {
            return Err(CommandError::reply(
                "ERR with shard-replicas a node has only some Regions. RAFT.DIGEST with the id of a Region returns its digest",
            ));
        }
        let deadline = Instant::now() + shared.store.election_hold();
        loop {
            shared.regions.catch_up().await?;
            {
                let regions = shared.regions.each();
                let locked: Vec<_> = regions.iter().map(|region| region.memory()).collect();
                let whole = Whole(locked.iter().map(|dataset| &**dataset).collect());
                if !shared.regions.is_sharded()
                    || (0..SLOT_COUNT).all(|slot| whole.owners(Slot(slot)).count() == 1)
                {
                    return read(&whole);
                }
            }
            if Instant::now() >= deadline {
                return Err(CommandError::reply(
                    "TRYAGAIN Some slots are moving between two Regions, or this node still lacks a Region",
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs `read` on one Region of this node, once it has all acknowledged writes.
    pub(super) async fn read_region<T>(
        shared: &Shared,
        id: i64,
        read: impl Fn(&Whole<'_>) -> CommandResult<T>,
    ) -> CommandResult<T> {
        let target = u64::try_from(id)
            .ok()
            .and_then(|id| shared.regions.target(RegionId(id)));
        let Some(Target::Replica(region)) = target else {
            return Err(CommandError::reply(format!(
                "ERR this node has no Region {id}. RAFT.SHARD STATUS lists the Regions and their nodes"
            )));
        };
        shared.regions.catch_up_in(&region).await?;
        read(&Whole(vec![&region.memory()]))
    }

    /// Runs `read` on the Region of a slot, once it has all acknowledged writes.
    pub(super) async fn read_slot<T>(
        shared: &Shared,
        slot: Slot,
        read: impl Fn(&Dataset) -> CommandResult<T>,
    ) -> CommandResult<T> {
        if !shared.regions.is_placed() {
            return Self::read(shared, |whole| read(whole.of(slot))).await;
        }
        let Some(Target::Replica(region)) = shared.regions.of(slot) else {
            return Err(CommandError::reply(format!(
                "ERR this node lacks the Region of slot {slot}. Ask one that RAFT.SHARD STATUS lists for it"
            )));
        };
        shared.regions.catch_up_in(&region).await?;
        let dataset = region.memory();
        match dataset.shard().slots().has(slot) {
            true => read(&dataset),
            false => Err(Failure::Elsewhere.into()),
        }
    }

    fn owners(&self, slot: Slot) -> impl Iterator<Item = &Dataset> {
        self.0
            .iter()
            .copied()
            .filter(move |dataset| dataset.shard().slots().has(slot))
    }

    /// The memory that has a slot.
    fn of(&self, slot: Slot) -> &Dataset {
        self.owners(slot)
            .next()
            .expect("each slot is in one Region")
    }

    /// The digest of all data. It is a sum over keys, so it does not depend on where they lie.
    pub(super) fn digest(&self) -> CommandResult<u64> {
        self.0
            .iter()
            .try_fold(0u64, |sum, dataset| Ok(sum.wrapping_add(dataset.digest()?)))
    }

    /// The sum of the applied indexes.
    pub(super) fn applied_entries(&self) -> u64 {
        self.0
            .iter()
            .map(|dataset| dataset.apply_state().applied_index)
            .sum()
    }
}
