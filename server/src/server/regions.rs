//! Manages the Regions that the Root's map lists for this node: creates them, opens them at a start, ends them and deletes them.
//! [`storage::peer_storage::life`] makes each step safe against a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use base::os::allocator;
use base::os::logging::Recurring;
use machine::Outstanding;
use node::region::Region;
use node::services::Shared;
use ops::cluster::{folders, identity};
use ops::transfer::heir;
use parking_lot::Mutex;
use raftstore::{RegionThreads, region_span};
use storage::dataset::Obsolete;
use storage::engine::{Engine, Engines};
use storage::ids::{FIRST_REGION, RegionId};
use storage::peer_storage::life::{self, Life, Record};
use storage::peer_storage::{bootstrap, vacant};
use storage::proto::shard::{Legacy, Map};
use storage::proto::store as pb;
use storage::snapshot;

use super::open::{KvEngines, Opener, first_dataset, open_dataset, open_storage};

/// The time between two attempts while an operation fails, as on a full disk, or while an ended Region is still in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

static FAILED: Recurring = Recurring::new();

/// Manages this node's Regions other than the Root. Clones share the state, which is empty once the node has stopped.
#[derive(Clone)]
pub(super) struct Keeper(Arc<Mutex<Option<Kept>>>);

struct Kept {
    shared: Arc<Shared>,
    opener: Opener,
    kv: KvEngines,
    raft: Arc<dyn Engine>,
    /// The life record of each Region, as on disk.
    lives: BTreeMap<RegionId, Record>,
    running: BTreeMap<RegionId, RegionThreads>,
    /// The open kv engines. An ended Region's engine stays until its last user has dropped it.
    engines: BTreeMap<RegionId, Arc<dyn Engine>>,
}

impl Keeper {
    /// Opens the Regions that the data directory has besides the Root, whose engines are `root`.
    pub(super) fn open(
        shared: &Arc<Shared>,
        opener: Opener,
        kv: KvEngines,
        root: Engines,
    ) -> anyhow::Result<Self> {
        let mut kept = Kept {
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
        if let Some((&id, _)) = kept
            .lives
            .iter()
            .find(|(id, record)| record.life == Life::Made && !listed.contains(id))
        {
            anyhow::bail!(
                "{} is missing, which holds Region {id}. Bring it back, or replace this node: send RAFT.NODE REMOVE {} to another one, \
                 and start this one with an empty dir and --join host:port",
                folders::of_region(&dir, id).display(),
                shared.store.id
            );
        }
        // Until it is admitted, the node may be given other initial members, and none of its Peers takes part.
        let is_admitted = !vacant::is_new_founder(&root)?;
        for id in listed {
            let record = kept.lives.get(&id);
            let seat = record.map_or(0, |it| it.seat);
            let opened = match record.map(|it| it.life) {
                Some(Life::Begun | Life::Ended) => continue,
                Some(Life::Made) if is_admitted => kept.start(id, seat, None),
                // It comes from a backup.
                Some(Life::Made) | None => {
                    let first = restored_descriptor(shared, &root, id)?;
                    let own = first
                        .peers
                        .iter()
                        .find(|it| it.store_id == shared.store.id.get());
                    kept.start(id, own.map_or(0, |peer| peer.seat), Some(first))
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
            let seats: usize = map.placements.values().map(|it| it.seats.len()).sum();
            let regions = (map.last_region, map.regions.len(), map.last_seat, seats);
            if regions == followed {
                if changes.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let keeper = self.clone();
            let adjusted = tokio::task::spawn_blocking(move || {
                keeper.0.lock().as_mut().is_none_or(Kept::adjust)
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

impl Kept {
    /// Creates and ends Regions as the map asks. Returns false if work is left.
    fn adjust(&mut self) -> bool {
        let (shard, mut is_done) = (self.shared.regions.root().shard(), true);
        let map = shard.map();
        let mut over = self.lives.clone();
        over.retain(|id, record| map.is_over(*id, record.seat));
        for listed in &map.regions {
            // The lost Region ends only after the recovered Region is created.
            if let Some(legacy) = self.due_legacy(map, listed) {
                over.remove(&RegionId(legacy.region));
                is_done = false;
            }
        }
        // Keep the Regions that could not be deleted completely.
        over.retain(|id, record| {
            !self.end(*id, record.seat).unwrap_or_else(|error| {
                FAILED.warn(
                    "cannot delete a Region, and tries again. Check the disk",
                    format!("Region {id}: {error:#}"),
                );
                false
            })
        });
        for listed in &map.regions {
            let id = RegionId(listed.id);
            if let Some(seat) = map.seat_id(id, self.shared.store.id)
                && !over.contains_key(&id)
                && let Err(error) = self.make(listed, seat, self.due_legacy(map, listed))
            {
                FAILED.warn(
                    "cannot make a Region, and tries again. Check the disk",
                    format!("Region {}: {error:#}", listed.id),
                );
                is_done = false;
            }
        }
        is_done && over.is_empty()
    }

    /// The recovery source of a Region that this node has yet to bootstrap.
    fn due_legacy<'m>(&self, map: &'m Map, listed: &pb::Region) -> Option<&'m Legacy> {
        let (id, founder) = (RegionId(listed.id), listed.peers.first()?);
        let is_due = map.seat_id(id, self.shared.store.id) == Some(founder.seat)
            && life::is_due(self.lives.get(&id).copied(), founder.seat);
        map.placement(id)?.legacy.as_ref().filter(|_| is_due)
    }

    fn make(
        &mut self,
        listed: &pb::Region,
        seat: u64,
        legacy: Option<&Legacy>,
    ) -> anyhow::Result<()> {
        let id = RegionId(listed.id);
        match self.lives.get(&id).copied() {
            Some(Record {
                life: Life::Made,
                seat,
            }) if !self.running.contains_key(&id) => {
                return self.start(id, seat, None);
            }
            record if !life::is_due(record, seat) => return Ok(()),
            _ => {}
        }
        self.lives
            .insert(id, life::begin(self.raft.as_ref(), id, seat)?);
        folders::remove(&self.shared.store.config.load().dir, id)?;
        if let Some(legacy) = legacy {
            self.inherit(id, legacy)?;
        }
        let members = self.shared.regions.root().members();
        self.start(
            id,
            seat,
            Some(raftstore::first_descriptor(
                listed,
                self.shared.store.id,
                seat,
                &members,
            )),
        )?;
        tracing::info!("this node has Region {id} from now on");
        Ok(())
    }

    /// Fills the folder of a recovered Region.
    fn inherit(&mut self, id: RegionId, legacy: &Legacy) -> anyhow::Result<()> {
        let _named = region_span(id).entered();
        let (lost, settings) = (RegionId(legacy.region), self.shared.store.config.snapshot());
        let mut replica = None;
        if legacy.seat > 0 {
            if self.running.contains_key(&lost) {
                tracing::info!("copying what is left of Region {lost}");
            }
            self.halt(lost);
            let kv = self.engines.get(&lost).context("its data is not there")?;
            let engines = Engines {
                kv: Arc::clone(kv),
                raft: Arc::clone(&self.raft),
            };
            replica = Some(heir::Replica {
                last_index: open_storage(lost, &engines, &settings)?.last_index(),
                engines,
            });
        }
        folders::make(&settings.dir, id)?;
        let kv = self.kv.open(&settings, id, 0, &Obsolete::default())?;
        heir::make(&self.shared, (id, legacy), replica, &kv)
    }

    /// Opens a Region, and lets it serve. With `first`, its Peer is new and begins with that descriptor.
    fn start(&mut self, id: RegionId, seat: u64, first: Option<pb::Region>) -> anyhow::Result<()> {
        let _named = region_span(id).entered();
        let (store, regions) = (&self.shared.store, &self.shared.regions);
        let (settings, obsolete) = (store.config.snapshot(), Obsolete::default());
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
            self.lives.insert(id, life::make(&engines, &first, seat)?);
        }
        let storage = open_storage(id, &engines, &settings)?;
        let open = open_dataset(id, &engines, &settings, &obsolete);
        let outstanding = Outstanding::of(store.id, identity::random_u64()?);
        let machine = regions.root().machine().beside(
            first_dataset(&open, &settings, false)?,
            outstanding,
            seat > 0,
        )?;
        let threads = self
            .opener
            .start_peer(&settings, (storage, seat), &machine, open)?;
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
            let mut ended = self.shared.store.stats.ended_regions.lock();
            if let Some(region) = self.shared.regions.remove(id) {
                region.begin_to_stop();
                ended.add_counts(&region.memory().stats());
            }
            drop(ended);
            self.opener.links.remove(id);
            threads.stop();
            match self.shared.regions.root().shard().map().has(id) {
                true => tracing::info!("this node has Region {id} no more"),
                false => tracing::info!("Region {id} has ended"),
            }
        }
    }

    /// Ends this node's replica of a Region, and deletes its remains. Returns false while its engine is in use.
    fn end(&mut self, id: RegionId, seat: u64) -> anyhow::Result<bool> {
        self.halt(id);
        if self.lives.get(&id).is_none_or(|it| it.life != Life::Ended) {
            self.lives
                .insert(id, life::end(self.raft.as_ref(), id, seat)?);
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
