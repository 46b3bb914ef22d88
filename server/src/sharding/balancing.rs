//! What the Root's leader does for sharding: it puts the balancer's tasks into the log, and passes on a catalog that a Region lacks.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::ids::{FIRST_REGION, SLOT_COUNT, Slot};
use storage::proto::shard::step::Action;
use storage::proto::shard::{Empty, SlotRange};
use storage::proto::store::{self, Peer, RegionEpoch, StoreAddress};
use storage::shard::Shard;
use tokio::time::{sleep, timeout};

use super::balancer::{self, Task};
use super::{LOOK_INTERVAL, leaders, until_sharded};
use crate::raftstore::Member;
use crate::region::Region;
use crate::region::outcome::Failure;
use crate::services::Shared;
use crate::store::unreadable;

/// The size of a move, unless one slot is larger. Its keys exist twice for a while, and an abort wastes it.
const BATCH_BYTES: u64 = 64 << 20;
/// A move has this many keys or this many slots, whatever the average says: one large value, or deleted keys on disk, distort that.
const LEAST_KEYS: u64 = 1000;
const LEAST_SLOTS: usize = 64;
/// With `maxmemory`, a move takes at most one part in this many of it.
const MEMORY_PARTS: u64 = 32;
/// Regions end this long after the last move, so that no request is on its way to them, and all Stores have seen them emptied.
const GRACE: Duration = Duration::from_millis(500);
/// The cluster counts as balanced after this time even if its leaders are not spread: a Store may be down.
const LEADERS_PATIENCE: Duration = Duration::from_secs(5);

/// Runs as long as the Store.
pub(super) async fn run(shared: &Arc<Shared>) -> Infallible {
    let (root, mut changes) = (shared.regions.root(), shared.regions.subscribe());
    // The revision and the number of Regions at which nothing was left to do.
    let (mut at_rest, mut last_busy) = (None, Instant::now());
    loop {
        until_sharded(shared).await;
        let is_quiet = timeout(LOOK_INTERVAL, changes.changed()).await.is_err();
        let shard = root.shard();
        if !root.leads() || shard.map().is_balanced || !shard.map().moves.is_empty() {
            last_busy = Instant::now();
        }
        if !root.leads() {
            continue;
        }
        if is_quiet {
            repair_catalogs(shared).await;
        }
        let regions = balancer::wanted_regions(
            &shard,
            root.status().voters,
            shared.store.config.load().regions_per_node,
        );
        if at_rest == Some((shard.map().revision, regions)) {
            continue;
        }
        match next_task(shared, &shard, regions).await {
            Some(task) => {
                if let Err(failure) = carry_out(shared, &shard, task, last_busy.elapsed()).await {
                    tracing::debug!("the balancer tries again: {failure:?}");
                }
            }
            None if shard.map().is_balanced
                && shared.store.time.now_ms()
                    > shard.map().rest_until_ms + GRACE.as_millis() as u64 =>
            {
                at_rest = Some((shard.map().revision, regions));
            }
            None => {}
        }
    }
}

/// The Store that has changed the catalog may have died before it passed it on.
async fn repair_catalogs(shared: &Shared) {
    let (root, mut behind) = (shared.regions.root(), shared.regions.each());
    behind.retain(|it| {
        it.leader().is_some()
            && (it.shard().catalog() < root.shard().catalog() || it.level() < root.level())
    });
    if !behind.is_empty()
        && let Err(failure) = shared.regions.send_catalog(&behind).await
    {
        tracing::debug!("a Region still lacks the catalog: {failure:?}");
    }
}

/// On another thread, because it waits for the lock of a source.
async fn next_task(shared: &Arc<Shared>, shard: &Arc<Shard>, regions: usize) -> Option<Task> {
    let (shared, shard) = (Arc::clone(shared), Arc::clone(shard));
    let decide = move || {
        let bytes = match shared.store.config.load().maxmemory_bytes / MEMORY_PARTS {
            0 => BATCH_BYTES,
            part => part.min(BATCH_BYTES),
        };
        let batch = |source, slots: &[Slot]| {
            shared
                .regions
                .get(source)
                .map_or(0, |source| fitting(&source, slots, bytes))
        };
        balancer::next_step(&shard, regions, shared.store.time.now_ms(), batch)
    };
    tokio::task::spawn_blocking(decide).await.ok()?
}

/// How many of these slots fit into `bytes`, if their keys are as large as the Region's average.
fn fitting(source: &Region, slots: &[Slot], bytes: u64) -> usize {
    let dataset = source.memory();
    let on_disk = if dataset.has_cold_keys() {
        source.disk_bytes().0
    } else {
        0
    };
    let key_bytes =
        dataset.data_bytes().max(on_disk) / dataset.count_keys_in(&[SlotRange::ALL]).max(1);
    let mut keys = 0;
    let fits = |(nth, slot): &(usize, &Slot)| {
        let is_tiny = keys == 0 || (keys < LEAST_KEYS && *nth < LEAST_SLOTS);
        keys += dataset.count_keys_in(&[SlotRange::of(**slot)]);
        is_tiny || keys * key_bytes <= bytes
    };
    slots.iter().enumerate().take_while(fits).count()
}

/// `idle` is the time since the last move.
async fn carry_out(
    shared: &Shared,
    shard: &Shard,
    task: Task,
    idle: Duration,
) -> Result<(), Failure> {
    let (regions, map) = (&shared.regions, shard.map());
    let (action, news) = match task {
        Task::AddRegion => (Action::AddRegion(founded(regions.root())), None),
        Task::Plan(_) if regions.any(Region::is_low_on_disk) => return Ok(()),
        Task::Plan(plan) => {
            if map.failures.contains_key(&plan.source) {
                sleep(LOOK_INTERVAL).await;
            }
            (Action::Plan(plan), None)
        }
        Task::RemoveRegion(_) if idle < GRACE && !map.is_balanced => return Ok(()),
        Task::RemoveRegion(id) => {
            regions
                .inherit_scripts(&*regions.get(id).ok_or(Failure::Elsewhere)?)
                .await?;
            (Action::RemoveRegion(id.get()), None)
        }
        Task::Settle if !map.is_wanted => (
            Action::Settle(Empty {}),
            Some("all slots are in one Region again: sharding is off"),
        ),
        Task::Settle if idle < LEADERS_PATIENCE && !leaders::are_spread(shared) => return Ok(()),
        Task::Settle => (Action::Settle(Empty {}), Some("the slots are balanced")),
    };
    let outcome = regions.step_at(FIRST_REGION, action, map.revision).await?;
    match news {
        _ if !outcome.has_counted => sleep(LOOK_INTERVAL).await,
        Some(news) => tracing::info!("{news}"),
        None => {}
    }
    Ok(())
}

/// A new Region, with the Root's voters.
fn founded(root: &Region) -> store::Region {
    let members = root.status().members;
    let voters = || members.list.iter().filter(|member| member.voter);
    let address = |member: &Member| StoreAddress {
        store_id: member.store.get(),
        host: member.host.clone(),
        port: member.port.into(),
        bus_port: member.bus_port.into(),
        tls_port: member.tls_port.into(),
    };
    store::Region {
        end_slot: SLOT_COUNT.into(),
        epoch: Some(RegionEpoch {
            conf_ver: 1,
            version: 1,
        }),
        peers: voters()
            .map(|member| Peer {
                id: member.store.get(),
                store_id: member.store.get(),
            })
            .collect(),
        hash_seed: root.hash_seed().unwrap_or_else(unreadable),
        stores: voters()
            .filter(|member| !member.host.is_empty())
            .map(address)
            .collect(),
        ..store::Region::default()
    }
}
