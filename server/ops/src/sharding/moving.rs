//! What the leader of a Region does for sharding: it carries out the Region's moves, and deletes what they leave behind.

use std::sync::Arc;
use std::time::{Duration, Instant};

use node::region::Region;
use node::services::Shared;
use node::store::unreadable;
use raftstore::clock::monotonic_ns;
use storage::ids::RegionId;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Move, ShardCommandResult};
use storage::shard::Slots;
use tokio::time::{sleep, timeout};

use super::mover::{CHUNK_BYTES, Mover, PURGE_KEYS};
use super::pace::{MovePace, PAUSE};
use super::{POLL_INTERVAL, until_sharded};

/// Time between two tries of a shard command.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Time between two checks of the target's disks. A check may take a round trip.
const DISKS_INTERVAL: Duration = Duration::from_millis(20);

/// Runs as long as the Region.
pub(super) async fn run(shared: &Shared, region: Arc<Region>) {
    let (mut changes, mut leaders, mut last_move) =
        (shared.regions.subscribe(), region.subscribe_leader(), 0);
    let mut pace = MovePace::default();
    loop {
        until_sharded(shared).await;
        let plan = planned(shared, &region, last_move).filter(|_| region.leads());
        // Clients may be waiting for a move that the last leader began. A new move waits until the last move's keys are purged.
        let is_urgent = plan
            .as_ref()
            .is_some_and(|plan| region.shard().has_begun(plan));
        if region.leads() && !is_urgent && has_leftovers(&region, &mut pace).await {
            purge(shared, &region, pace).await;
            continue;
        }
        pace = MovePace::default();
        if let Some(plan) = plan {
            last_move = plan.id;
            carry_out(shared, &region, plan).await;
        } else {
            tokio::select! {
                _ = changes.changed() => {}
                Ok(()) = leaders.changed() => {}
            }
        }
    }
}

/// The move out of a Region. The Region's replica or the Root's may know of it first.
fn planned(shared: &Shared, region: &Region, last_move: u64) -> Option<Move> {
    let (own, root) = (region.shard(), shared.regions.root().shard());
    let mut plans = own.outgoing().into_iter().chain(&root.map().moves);
    plans
        .find(|plan| plan.source == region.id().get() && plan.id > last_move)
        .cloned()
}

/// On another thread: a long entry of one Region must not hold up the moves of the others.
async fn has_leftovers(region: &Arc<Region>, pace: &mut MovePace) -> bool {
    let region = Arc::clone(region);
    let check = move || {
        let dataset = region.memory();
        (dataset.has_leftovers(), dataset.uses())
    };
    let (has_leftovers, uses) = tokio::task::spawn_blocking(check).await.unwrap_or_default();
    pace.note(uses, monotonic_ns());
    has_leftovers
}

async fn purge(shared: &Shared, region: &Region, pace: MovePace) {
    let mut keys = PURGE_KEYS;
    if let Some(most) = pace.limit() {
        keys = keys.min(most);
        sleep(PAUSE).await;
    }
    let purged = shared
        .regions
        .propose_shard_command(region.id(), Action::Purge(keys))
        .await;
    if !purged.is_ok_and(|outcome| outcome.took_effect) {
        sleep(POLL_INTERVAL).await;
    }
}

async fn carry_out(shared: &Shared, source: &Arc<Region>, plan: Move) {
    let (mut mover, begun) = (Mover::new(plan.clone(), CHUNK_BYTES), Instant::now());
    let mut checked_disks = begun;
    while let Some((moved_on, command)) = next_step(mover, source).await {
        mover = moved_on;
        let Some((region, action)) = command.filter(|_| !is_finished(shared, &plan)) else {
            log_move(&plan, &mover, begun.elapsed());
            break;
        };
        source.set_progress(Some(mover.progress()));
        let time_limit = mover.timeout(monotonic_ns()).unwrap_or(Duration::MAX);
        let outcome = timeout(time_limit, send(shared, region, action))
            .await
            .ok()
            .flatten();
        mover.answer(outcome.as_ref(), monotonic_ns());
        if mover.may_give_up() && checked_disks.elapsed() >= DISKS_INTERVAL {
            checked_disks = Instant::now();
            if shared
                .regions
                .lacks_room_for_slots(RegionId(plan.target))
                .await
            {
                mover.give_up("disks are nearly full");
            }
        }
        if shared.regions.root().shard().map().is_paused {
            mover.give_up("RAFT.SHARD PAUSE");
        } else if mover.reads_keys() && mover.record_limit().is_some() {
            sleep(PAUSE).await;
        }
    }
    source.set_progress(None);
}

/// `None` if the runtime is about to stop.
async fn next_step(
    mut mover: Mover,
    source: &Arc<Region>,
) -> Option<(Mover, Option<(RegionId, Action)>)> {
    let (source, reads_keys) = (Arc::clone(source), mover.reads_keys());
    let next = move || {
        let command = mover.next_step(source.machine()).unwrap_or_else(unreadable);
        (mover, command)
    };
    match reads_keys {
        true => tokio::task::spawn_blocking(next).await.ok(),
        false => Some(next()),
    }
}

async fn send(shared: &Shared, region: RegionId, action: Action) -> Option<ShardCommandResult> {
    let regions = &shared.regions;
    if let Action::Expect(plan) = &action
        && let Some(target) = regions.target(region)
        && target.replica().is_none_or(|it| {
            it.shard().catalog() < plan.catalog || it.level() < regions.root().level()
        })
    {
        // If this fails, the shard command has no effect.
        let _ = regions.send_catalog(&[target]).await;
    }
    let outcome = regions.propose_shard_command(region, action).await;
    if let Err(failure) = &outcome {
        tracing::debug!("retrying a step of a slot move in Region {region}: {failure:?}");
        sleep(RETRY_INTERVAL).await;
    }
    outcome.ok()
}

/// Whether the Root knows that the move has ended, perhaps from another node.
fn is_finished(shared: &Shared, plan: &Move) -> bool {
    let root = shared.regions.root().shard();
    root.map().last_move >= plan.id && root.map().moves.iter().all(|listed| listed.id != plan.id)
}

fn log_move(plan: &Move, mover: &Mover, took: Duration) {
    let (id, source, target) = (plan.id, plan.source, plan.target);
    let (slots, keys) = (Slots::of(&plan.slots), mover.progress().keys);
    match mover.failure() {
        None => tracing::info!(
            "move {id}: slots {slots} went from Region {source} to {target}, with {keys} keys, in {took:.0?}"
        ),
        Some(why) => tracing::info!(
            "move {id} of slots {slots} from Region {source} to {target} was aborted: {why}"
        ),
    }
}
