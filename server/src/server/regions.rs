//! Manages the Regions that the Root's map lists for this node: creates them, opens them at a start, ends them and deletes them.
//! [`storage::peer_storage::life`] makes each step safe against a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use base::process::folders;
use keyspace::dataset::FlushedRecords;
use node::region::Region;
use node::services::Shared;
use ops::cluster::identity;
use ops::transfer::recovered_region;
use os::allocator;
use os::logging::Recurring;
use parking_lot::Mutex;
use raftstore::{RegionThreads, region_span};
use state_machine::PendingRequests;
use storage::engine::{Engine, Engines};
use storage::ids::{FIRST_REGION, RegionId};
use storage::peer_storage::life::{self, Life, LifeRecord};
use storage::peer_storage::{bootstrap, vacant};
use storage::proto::shard::{Map, RecoverySource};
use storage::proto::store as pb;
use storage::snapshot;

use super::open::{KvEngines, Opener, first_dataset, open_dataset, open_storage};

/// The time between two attempts while an operation fails, as on a full disk, or while an ended Region is still in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

static FAILED: Recurring = Recurring::new();

/// Manages this node's Regions other than the Root. Clones share the state, which is empty once the node has stopped.
#[derive(Clone)]
pub(super) struct RegionManager(Arc<Mutex<Option<ManagedRegions>>>);

struct ManagedRegions {
    shared: Arc<Shared>,
    opener: Opener,
    kv: KvEngines,
    raft: Arc<dyn Engine>,
    /// The life record of each Region, as on disk.
    lives: BTreeMap<RegionId, LifeRecord>,
    running: BTreeMap<RegionId, RegionThreads>,
    /// The open kv engines. An ended Region's engine stays until its last user has dropped it.
    engines: BTreeMap<RegionId, Arc<dyn Engine>>,
}

impl RegionManager {
    /// Opens the Regions that the data directory has besides the Root, whose engines are `root`.
    pub(super) fn open(
        shared: &Arc<Shared>,
        opener: Opener,
        kv: KvEngines,
        root: Engines,
    ) -> anyhow::Result<Self> {
        let mut kept = ManagedRegions {
            shared: Arc::clone(shared),
            opener,
            kv,
            raft: Arc::clone(&root.raft),
            lives: life::read(root.raft.as_ref())?,
            running: BTreeMap::new(),
            engines: BTreeMap::new(),
        };
        let dir = shared.store.config.load().dir.clone();
        let listed = folders::listed(&dir)?;
        // The journal has brought back entries that had only been dropped from memory.
        for (&id, _) in kept.lives.iter().filter(|(_, it)| it.life == Life::Ended) {
            match life::delete_log(root.raft.as_ref(), id) {
                // The next start tries again.
                Err(storage::Error::Full) => {}
                deleted => deleted?,
            }
        }
        // Until the node has taken part in the cluster, its initial members may change. So its Peers begin anew.
        let is_admitted = !vacant::is_new_initial_member(&root)?;
        for id in listed {
            let record = kept.lives.get(&id);
            let replica_id = record.map_or(0, |it| it.replica_id);
            let opened = match record.map(|it| it.life) {
                Some(Life::Begun | Life::Ended) => continue,
                Some(Life::Made) if is_admitted => kept.start(id, replica_id, None),
                // It comes from a backup.
                Some(Life::Made) | None => {
                    let first = restored_descriptor(shared, &root, id)?;
                    let own = first
                        .peers
                        .iter()
                        .find(|it| it.store_id == shared.store.id.get());
                    kept.start(id, own.map_or(0, |peer| peer.replica_id), Some(first))
                }
            };
            opened.with_context(|| format!("cannot open Region {id}"))?;
        }
        Ok(Self(Arc::new(Mutex::new(Some(kept)))))
    }

    /// Follows the map for as long as it is polled.
    pub(super) async fn follow_map(self, shared: Arc<Shared>) {
        let (mut changes, mut followed) =
            (shared.regions.root().subscribe_shard(), Default::default());
        loop {
            let shard = Arc::clone(&changes.borrow_and_update());
            let map = shard.map();
            let replicas: usize = map.placements.values().map(|it| it.replicas.len()).sum();
            let regions = (
                map.last_region,
                map.regions.len(),
                map.last_replica_id,
                replicas,
            );
            if regions == followed {
                if changes.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let region_manager = self.clone();
            let adjusted = tokio::task::spawn_blocking(move || {
                region_manager
                    .0
                    .lock()
                    .as_mut()
                    .is_none_or(ManagedRegions::adjust)
            });
            match adjusted.await {
                Ok(true) => followed = regions,
                _ => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Stops these Regions, and then the store thread. Stop the Root first.
    pub(super) fn stop(self) {
        if let Some(kept) = self.0.lock().take() {
            kept.running.into_values().for_each(RegionThreads::stop);
            kept.opener.thread.stop();
        }
    }
}

impl ManagedRegions {
    /// Creates and ends Regions as the map asks. Returns false if work is left.
    fn adjust(&mut self) -> bool {
        // Until then, the map lists the replicas of the cluster that a promotion has replaced.
        let status = self.shared.regions.root().status();
        if status.members.list.is_empty() || status.applied_index < status.members.promoted_at {
            return false;
        }
        let (shard, mut is_done) = (self.shared.regions.root().shard(), true);
        let map = shard.map();
        let mut over = self.lives.clone();
        over.retain(|id, record| {
            // A promotion to the newest point would bring the Region back.
            let is_needed = map.has_ended(*id) && self.shared.standby.hold.limit(*id).is_some();
            is_done &= !is_needed;
            map.is_over(*id, record.replica_id) && !is_needed
        });
        for listed in &map.regions {
            // The lost Region ends only after the recovered Region is created.
            if let Some(recovery_source) = self.due_recovery_source(map, listed) {
                over.remove(&RegionId(recovery_source.region));
                is_done = false;
            }
        }
        // Keep the Regions that could not be deleted completely.
        over.retain(|id, record| {
            !self.end(*id, record.replica_id).unwrap_or_else(|error| {
                FAILED.warn(
                    "cannot delete a Region, retrying. Check the disk",
                    format!("Region {id}: {error:#}"),
                );
                false
            })
        });
        for listed in &map.regions {
            let id = RegionId(listed.id);
            if let Some(replica_id) = map.replica_id(id, self.shared.store.id)
                && !over.contains_key(&id)
                && let Err(error) =
                    self.make(listed, replica_id, self.due_recovery_source(map, listed))
            {
                FAILED.warn(
                    "cannot create a Region, retrying. Check the disk",
                    format!("Region {}: {error:#}", listed.id),
                );
                is_done = false;
            }
        }
        is_done && over.is_empty()
    }

    /// The recovery source of a Region that this node has yet to bootstrap.
    fn due_recovery_source<'m>(
        &self,
        map: &'m Map,
        listed: &pb::Region,
    ) -> Option<&'m RecoverySource> {
        let (id, initial_member) = (RegionId(listed.id), listed.peers.first()?);
        let is_due = map.replica_id(id, self.shared.store.id) == Some(initial_member.replica_id)
            && life::is_due(self.lives.get(&id).copied(), initial_member.replica_id);
        map.placement(id)?
            .recovery_source
            .as_ref()
            .filter(|_| is_due)
    }

    fn make(
        &mut self,
        listed: &pb::Region,
        replica_id: u64,
        recovery_source: Option<&RecoverySource>,
    ) -> anyhow::Result<()> {
        let id = RegionId(listed.id);
        match self.lives.get(&id).copied() {
            Some(LifeRecord {
                life: Life::Made,
                replica_id,
            }) if !self.running.contains_key(&id) => {
                return self.start(id, replica_id, None);
            }
            record if !life::is_due(record, replica_id) => return Ok(()),
            _ => {}
        }
        self.lives
            .insert(id, life::begin(self.raft.as_ref(), id, replica_id)?);
        folders::remove(&self.shared.store.config.load().dir, id)?;
        if let Some(recovery_source) = recovery_source {
            self.inherit(id, recovery_source)?;
        }
        let members = self.shared.regions.root().members();
        self.start(
            id,
            replica_id,
            Some(raftstore::first_descriptor(
                listed,
                self.shared.store.id,
                replica_id,
                &members,
            )),
        )?;
        tracing::info!("this node now has a replica of Region {id}");
        Ok(())
    }

    /// Fills the folder of a recovered Region.
    fn inherit(&mut self, id: RegionId, recovery_source: &RecoverySource) -> anyhow::Result<()> {
        let _named = region_span(id).entered();
        let (lost, settings) = (
            RegionId(recovery_source.region),
            self.shared.store.config.snapshot(),
        );
        let mut replica = None;
        if recovery_source.replica_id > 0 {
            if let Some(region) = self.shared.regions.get(lost) {
                tracing::info!("copying what is left of Region {lost}");
                // The copy is made from the disk, so `memory-only` must save the keys first.
                tokio::runtime::Handle::current().block_on(async {
                    std::mem::forget(region.save_keys().await);
                    region.checkpoint().await
                })?;
            }
            self.halt(lost);
            let kv = self.engines.get(&lost).context("its data is missing")?;
            let engines = Engines {
                kv: Arc::clone(kv),
                raft: Arc::clone(&self.raft),
            };
            replica = Some(recovered_region::SurvivingReplica {
                last_index: open_storage(lost, &engines, &settings)?.last_index(),
                engines,
            });
        }
        folders::make(&settings.dir, id)?;
        let kv = self.kv.open(&settings, id, 0, &FlushedRecords::default())?;
        recovered_region::make(&self.shared, (id, recovery_source), replica, &kv)
    }

    /// Opens a Region, and lets it serve. With `first`, its Peer is new and begins with that descriptor.
    fn start(
        &mut self,
        id: RegionId,
        replica_id: u64,
        first: Option<pb::Region>,
    ) -> anyhow::Result<()> {
        let _named = region_span(id).entered();
        let (store, regions) = (&self.shared.store, &self.shared.regions);
        let (settings, obsolete) = (store.config.snapshot(), FlushedRecords::default());
        folders::make(&settings.dir, id)?;
        let root = regions.root().shard();
        let copies = match root.map().replicas {
            0 => regions.root().members().list.len(),
            replicas => replicas as usize,
        };
        let planned = root.map().regions_per_node as usize * copies;
        let kv = self.kv.open(&settings, id, planned, &obsolete)?;
        let engines = Engines {
            kv,
            raft: Arc::clone(&self.raft),
        };
        if let Some(first) = first {
            self.lives
                .insert(id, life::make(&engines, &first, replica_id)?);
        }
        let storage = open_storage(id, &engines, &settings)?;
        let open = open_dataset(id, &engines, &settings, &obsolete);
        let pending_requests = PendingRequests::of(store.id, identity::random_u64()?);
        let machine = regions.root().machine().beside(
            first_dataset(&open, &settings, false)?,
            pending_requests,
            replica_id > 0,
        )?;
        let threads = self
            .opener
            .start_peer(&settings, (storage, replica_id), &machine, open)?;
        self.engines.insert(id, Arc::clone(&engines.kv));
        regions.add(Region::start(
            store,
            threads.router().clone(),
            machine,
            engines,
        ));
        self.running.insert(id, threads);
        Ok(())
    }

    /// Stops this node's replica of a Region, if it runs.
    fn halt(&mut self, id: RegionId) {
        if let Some(threads) = self.running.remove(&id) {
            let mut ended = self.shared.store.counters.ended_regions.lock();
            if let Some(region) = self.shared.regions.remove(id) {
                region.begin_to_stop();
                ended.add_counts(&region.memory().stats());
            }
            drop(ended);
            self.opener.links.remove(id);
            threads.stop();
            match self.shared.regions.root().shard().map().has(id) {
                true => tracing::info!("this node no longer has a replica of Region {id}"),
                false => tracing::info!("Region {id} was removed"),
            }
        }
    }

    /// Ends this node's replica of a Region, and deletes its remains. Returns false while its engine is in use.
    fn end(&mut self, id: RegionId, replica_id: u64) -> anyhow::Result<bool> {
        self.halt(id);
        if self.lives.get(&id).is_none_or(|it| it.life != Life::Ended) {
            self.lives
                .insert(id, life::end(self.raft.as_ref(), id, replica_id)?);
        }
        if self
            .engines
            .get(&id)
            .is_some_and(|engine| Arc::strong_count(engine) > 1)
        {
            return Ok(false);
        }
        self.engines.remove(&id);
        let dir = self.shared.store.config.load().dir.clone();
        // The folder is deleted last, so it shows whether anything is left.
        if folders::of_region(&dir, id).exists() {
            life::delete_log(self.raft.as_ref(), id)?;
            snapshot::clean(&identity::snapshot_dir(&dir), id)?;
            folders::remove(&dir, id)?;
            allocator::ask_all();
        }
        Ok(true)
    }
}

/// The first descriptor of a restored Region's Peer: its own initial members if it is placed, otherwise the Root's.
fn restored_descriptor(
    shared: &Shared,
    root: &Engines,
    id: RegionId,
) -> storage::Result<pb::Region> {
    let shard = shared.regions.root().shard();
    let listed = shard.map().regions.iter().find(|it| it.id == id.get());
    match listed.filter(|_| shard.map().placement(id).is_some()) {
        Some(listed) => Ok(listed.clone()),
        None => Ok(pb::Region {
            id: id.get(),
            ..bootstrap::region(root, FIRST_REGION)?
        }),
    }
}
