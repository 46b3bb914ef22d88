//! What a node does between the request to stop and its end.

use std::sync::Arc;
use std::time::Duration;

use base::process::bootstrap::stop_signal;
use base::process::supervisor;
use futures_util::future::join_all;
use node::region::Region;
use node::services::{Shared, clients};
use node::store::StopMode;
use raftstore::{Role, region_span};
use state_machine::KeyState;
use storage::ids::StoreId;
use tracing::Instrument;

/// How long a stopping node waits for its last checkpoint; the log has everything anyway.
const LAST_CHECKPOINT: Duration = Duration::from_secs(10);

/// How long a stopping leader waits for a successor.
const HAND_OVER: Duration = Duration::from_secs(1);

/// The time between two reports while the keys are saved.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The time between two checks whether another node has the keys.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long a stopping node waits for a Region's lock to prepare a quick exit. Without the lock, the exit only takes longer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);

/// Saving is given up after this many reports that found the disk full.
const MOST_REPORTS_WITHOUT_ROOM: u32 = 5;

/// Waits for a signal or SHUTDOWN. With `memory-only` it then saves the keys, while the node serves on.
pub(super) async fn until_requested(shared: &Shared) -> anyhow::Result<StopMode> {
    let mut stop = shared.store.stop.subscribe();
    let how = tokio::select! {
        signal = stop_signal() => {
            let signal = signal?;
            tracing::info!("{signal} received");
            if shared.imports.progress().is_some() {
                tracing::warn!("the import is not complete");
            }
            StopMode::Checkpoint
        }
        changed = stop.wait_for(|stop| *stop != StopMode::No) => changed.map_or(StopMode::Now, |stop| *stop),
    };
    let settings = shared.store.config.snapshot();
    if how != StopMode::Restart {
        supervisor::stopping(&settings);
    }
    shared
        .regions
        .each()
        .iter()
        .for_each(|region| region.begin_to_stop());
    // A standby node has its keys and its whole log on disk.
    if how == StopMode::Now || !settings.memory_only || shared.standby.hold.is_on() {
        return Ok(how);
    }
    let mut regions = shared.regions.each().to_vec();
    regions.retain(|region| !region.is_witness());
    if regions.is_empty() {
        return Ok(how);
    }
    Ok(tokio::select! {
        () = save_keys(shared, &regions) => how,
        () = report_saving(shared) => StopMode::Now,
        never = supervisor::report_progress(&settings, || Some(progress(shared))) => never,
        _ = stop.wait_for(|stop| *stop == StopMode::Now) => StopMode::Now,
    })
}

/// Writes the keys of these replicas to disk, if they fit.
async fn save_keys(shared: &Shared, regions: &[Arc<Region>]) {
    // A save would abandon the snapshot from memory that the other nodes wait for.
    until_copied(shared).await;
    if let Err(reason) = shared.regions.check_room_for_keys() {
        return tracing::warn!(
            "{reason}. This node stops without them, and gets them from another node when it starts again"
        );
    }
    let saves = regions.iter().map(|region| {
        Arc::clone(region).until_ended(async {
            // They must stay saved until the process ends.
            std::mem::forget(region.save_keys().await);
            // If it fails, the last checkpoint warns.
            let _ = region.checkpoint().await;
        })
    });
    join_all(saves).await;
    if shared.regions.memory_only().keys == KeyState::Disk {
        tracing::info!("all keys are saved");
    }
    until_copied(shared).await;
}

async fn until_copied(shared: &Shared) {
    while shared.regions.any(has_only_copy) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether this node leads, and all voters that answer wait for its snapshot. Without it they would go on empty.
fn has_only_copy(region: &Region) -> bool {
    let status = region.status();
    status.successor().is_none()
        && status
            .peers
            .iter()
            .any(|it| it.voter && it.active && it.snapshot)
}

fn progress(shared: &Shared) -> String {
    let percent = match shared.regions.memory_only().keys {
        KeyState::Saving { percent } => percent.min(99),
        KeyState::Disk | KeyState::Memory if shared.regions.any(has_only_copy) => {
            return "sending the keys to another node before the stop".to_owned();
        }
        KeyState::Disk => 99,
        KeyState::Memory | KeyState::Lost => 0,
    };
    format!("saving the keys before the stop: {percent} % done")
}

/// Logs the progress. Returns if the disk stays full.
async fn report_saving(shared: &Shared) {
    let mut without_room = 0;
    while without_room < MOST_REPORTS_WITHOUT_ROOM {
        tracing::info!("{}. SHUTDOWN NOSAVE skips it", progress(shared));
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        without_room += u32::from(shared.store.reserve.headroom_bytes() == 0);
    }
    tracing::error!(
        "the disk has no room for the keys, so this node stops without them. Free space before you stop another node"
    );
}

/// Hands over the leaderships, and takes the last checkpoints.
pub(super) async fn finish(shared: &Shared, how: StopMode) {
    let (regions, root) = (shared.regions.each(), shared.regions.root());
    // The other nodes report a stopping node as down, and do not ask it to drain.
    if shared.store.config.load().sentinel_port != 0 && successor(root).is_some() {
        clients::drain(shared, shared.store.id).await;
    }
    join_all(
        regions
            .iter()
            .map(|region| hand_over(shared, region).instrument(region_span(region.id()))),
    )
    .await;
    // A standby node may write no checkpoint beyond its point.
    if how != StopMode::Now && !shared.standby.hold.is_on() {
        join_all(
            regions
                .iter()
                .map(|region| last_checkpoint(region).instrument(region_span(region.id()))),
        )
        .await;
    }
    for dataset in regions.iter().filter_map(|it| it.try_memory(LOCK_TIMEOUT)) {
        dataset.databases().leak_when_dropped();
    }
    shared.store.stop.send_replace(StopMode::Now);
    if how != StopMode::Now {
        // Redisson reconnects to the old master until its next poll. After a quick restart, this node would forward its writes again.
        shared.write_hold.until_over().await;
    }
}

/// The node that takes over, if this one leads.
fn successor(region: &Region) -> Option<StoreId> {
    let status = region.status();
    status.successor().filter(|_| status.role == Role::Leader)
}

/// A leader lets another voter take over before it stops, so that nobody has to wait for an election.
async fn hand_over(shared: &Shared, region: &Region) {
    let Some(to) = successor(region) else {
        return;
    };
    let mut leaders = region.subscribe_leader();
    region.transfer_leader(to);
    let other = leaders.wait_for(|leader| leader.is_some_and(|leader| leader != shared.store.id));
    match tokio::time::timeout(HAND_OVER, other).await {
        Ok(Ok(_)) => tracing::info!("node {to} leads from now on"),
        _ => tracing::warn!("no other node has taken over: there will be an election"),
    }
}

/// Makes the next start short. Whatever it misses is in the log.
async fn last_checkpoint(region: &Arc<Region>) {
    match tokio::time::timeout(LAST_CHECKPOINT, region.checkpoint()).await {
        Ok(Ok(index)) => {
            tracing::info!("everything up to log index {index} is in the last checkpoint")
        }
        _ => tracing::warn!(
            "stopping without a final checkpoint: the next start replays more of the log"
        ),
    }
    let _ = tokio::time::timeout(LAST_CHECKPOINT, region.save_graphs(true)).await;
}
