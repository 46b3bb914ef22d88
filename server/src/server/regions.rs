//! Keeps the Regions that the Root's map lists on this Store: makes them, opens them at a start, ends them and deletes them.
//! [`storage::peer_storage::life`] makes each step safe against a crash.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use storage::dataset::Obsolete;
use storage::engine::{Engine, Engines};
use storage::ids::{FIRST_REGION, RegionId, StoreId};
use storage::peer_storage::life::{self, Life};
use storage::peer_storage::{bootstrap, vacant};
use storage::proto::store as pb;
use storage::snapshot;

use super::open::{KvEngines, Opener, first_dataset, open_dataset, open_storage};
use crate::cluster::{folders, identity};
use crate::machine::Outstanding;
use crate::os::allocator;
use crate::os::logging::Recurring;
use crate::raftstore::{Members, RegionThreads, region_span};
use crate::region::Region;
use crate::services::Shared;

/// Between two attempts while a step fails, as on a full disk, or while an ended Region is still in use.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

static FAILED: Recurring = Recurring::new();

/// See the module's page. Clones share it. It is empty once the Store has stopped.
#[derive(Clone)]
pub(super) struct Keeper(Arc<Mutex<Option<Kept>>>);

struct Kept {
    shared: Arc<Shared>,
    opener: Opener,
    kv: KvEngines,
    raft: Arc<dyn Engine>,
    /// As on disk.
    lives: BTreeMap<RegionId, Life>,
    running: BTreeMap<RegionId, RegionThreads>,
    /// The kv engines that are open. That of an ended Region stays until its last user has let go.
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
            .find(|(id, life)| **life == Life::Made && !listed.contains(id))
        {
            anyhow::bail!(
                "{} is missing, which holds Region {id}. Bring it back, or replace this node: send RAFT.NODE REMOVE {} to another one, \
                 and start this one with an empty dir and --join host:port",
                folders::of_region(&dir, id).display(),
                shared.store.id
            );
        }
        // Until then it may be given other founders, and none of its Peers takes part.
        let is_admitted = !vacant::is_new_founder(&root)?;
        for id in listed {
            let opened = match kept.lives.get(&id) {
                Some(Life::Begun | Life::Ended) => continue,
                Some(Life::Made) if is_admitted => kept.start(id, None),
                // It comes from a backup.
                Some(Life::Made) | None => kept.start(
                    id,
                    Some(pb::Region {
                        id: id.get(),
                        ..bootstrap::region(&root, FIRST_REGION)?
                    }),
                ),
            };
            opened.with_context(|| format!("cannot open Region {id}"))?;
        }
        Ok(Self(Arc::new(Mutex::new(Some(kept)))))
    }

    /// Follows the map for as long as it is polled.
    pub(super) async fn follow_map(self, shared: Arc<Shared>) {
        let (mut changes, mut followed) = (shared.regions.root().subscribe_shard(), (0, 0));
        loop {
            let shard = Arc::clone(&changes.borrow_and_update());
            let regions = (shard.map().last_region, shard.map().regions.len());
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
    /// Does what the map asks for. False if something is left to do.
    fn adjust(&mut self) -> bool {
        let (shard, mut is_done) = (self.shared.regions.root().shard(), true);
        let map = shard.map();
        // A Region with a greater id is not over: the Root has yet to replay the entry that lists it.
        let is_over = |id: &RegionId| {
            id.get() <= map.last_region && map.region_ids().all(|listed| listed != *id)
        };
        for id in self
            .lives
            .keys()
            .copied()
            .filter(is_over)
            .collect::<Vec<_>>()
        {
            is_done &= self.end(id).unwrap_or_else(|error| {
                FAILED.warn(
                    "cannot delete a Region, and tries again. Check the disk",
                    format!("Region {id}: {error:#}"),
                );
                false
            });
        }
        for listed in &map.regions {
            if let Err(error) = self.make(listed) {
                FAILED.warn(
                    "cannot make a Region, and tries again. Check the disk",
                    format!("Region {}: {error:#}", listed.id),
                );
                is_done = false;
            }
        }
        is_done
    }

    fn make(&mut self, listed: &pb::Region) -> anyhow::Result<()> {
        let id = RegionId(listed.id);
        match self.lives.get(&id) {
            Some(Life::Made) if !self.running.contains_key(&id) => return self.start(id, None),
            Some(Life::Made | Life::Ended) => return Ok(()),
            Some(Life::Begun) | None => {}
        }
        life::begin(self.raft.as_ref(), id)?;
        self.lives.insert(id, Life::Begun);
        folders::remove(&self.shared.store.config.load().dir, id)?;
        let members = self.shared.regions.root().status().members;
        self.start(
            id,
            Some(first_descriptor(listed, self.shared.store.id, &members)),
        )?;
        tracing::info!("this node has Region {id} from now on");
        Ok(())
    }

    /// Opens a Region, and lets it serve. With `first`, its Peer is new and begins with that descriptor.
    fn start(&mut self, id: RegionId, first: Option<pb::Region>) -> anyhow::Result<()> {
        let _named = region_span(id).entered();
        let (store, regions) = (&self.shared.store, &self.shared.regions);
        let (settings, obsolete) = (store.config.snapshot(), Obsolete::default());
        folders::make(&settings.dir, id)?;
        let planned = regions.root().shard().map().regions_per_node as usize
            * regions.root().status().members.list.len();
        let kv = self.kv.open(&settings, id, planned, &obsolete)?;
        let engines = Engines {
            kv,
            raft: Arc::clone(&self.raft),
        };
        if let Some(first) = first {
            life::make(&engines, &first)?;
            self.lives.insert(id, Life::Made);
        }
        let storage = open_storage(id, &engines, &settings)?;
        let open = open_dataset(id, &engines, &settings, &obsolete);
        let outstanding = Outstanding::of(store.id, identity::random_u64()?);
        let machine = regions
            .root()
            .machine()
            .beside(first_dataset(&open, &settings, false)?, outstanding)?;
        let threads = self.opener.start_peer(&settings, storage, &machine, open)?;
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

    /// Ends a Region, and deletes what is left of it. False while its engine is in use.
    fn end(&mut self, id: RegionId) -> anyhow::Result<bool> {
        if let Some(threads) = self.running.remove(&id) {
            let mut ended = self.shared.store.stats.ended_regions.lock();
            if let Some(region) = self.shared.regions.remove(id) {
                region.begin_to_stop();
                ended.add_counts(&region.memory().stats());
            }
            drop(ended);
            self.opener.links.remove(id);
            threads.stop();
            tracing::info!("Region {id} has ended");
        }
        if self.lives.get(&id) != Some(&Life::Ended) {
            life::end(self.raft.as_ref(), id)?;
            self.lives.insert(id, Life::Ended);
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
        // The folder goes last, so it tells whether anything is left.
        if folders::of_region(&dir, id).exists() {
            life::delete_log(self.raft.as_ref(), id)?;
            snapshot::clean(&identity::snapshot_dir(&dir), id)?;
            folders::remove(&dir, id)?;
            allocator::ask_all();
        }
        Ok(true)
    }
}

/// What a new Peer begins with: the founders, if its Store is one of them. Any other knows no members, and gets a snapshot.
fn first_descriptor(listed: &pb::Region, own: StoreId, root: &Members) -> pb::Region {
    let mut first = listed.clone();
    let was_member = |peer: &pb::Peer| StoreId(peer.store_id) < root.next_store;
    if matches!(&root.list[..], [only] if only.store == own) && first.peers.iter().all(was_member) {
        // After RAFT.RECOVER the log may list a Region whose other founders are lost.
        first.peers = vec![pb::Peer {
            id: own.get(),
            store_id: own.get(),
        }];
    } else if first.peers.iter().all(|peer| peer.store_id != own.get()) {
        (first.peers, first.epoch) = (Vec::new(), None);
    }
    first
}
