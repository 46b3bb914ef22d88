//! The Regions of this node, and which of them has each slot.
//!
//! The slot owners are only a hint: a Region refuses slots that it does not own. The hints come from this node's replicas and from such
//! refusals, so a node whose replicas lag still finds the right Region.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::proto::command::Request;
use storage::proto::shard::{Map, Owner, SlotRange};
use storage::shard::{Owners, Shard};
use tokio::sync::watch;

use super::remote::RemoteRegion;
use super::{Regions, Target};
use crate::region::{Region, Root};

/// The routing table: local replicas, placed Regions and slot owners.
#[derive(Default)]
pub(super) struct RegionTable {
    /// Ascending, so the Root is the first.
    regions: ArcSwap<Vec<Arc<Region>>>,
    /// All placed Regions, whether or not this node has a replica.
    remotes: ArcSwap<BTreeMap<RegionId, Arc<RemoteRegion>>>,
    owners: ArcSwap<Owners>,
    /// Signals when a Region comes, goes, executes a shard command or changes its leader. Its lock serializes changes of the table.
    changes: watch::Sender<()>,
    /// Whether a question of [`Regions::refresh_slots`] is under way.
    is_refreshing: AtomicBool,
}

impl Regions {
    /// The Region whose log holds the cluster-wide state: members, level, map and catalog.
    #[inline]
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Whether the cluster is sharded, as far as this node knows.
    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.root.is_sharded()
    }

    /// A Region, if this node has it.
    pub fn get(&self, id: RegionId) -> Option<Arc<Region>> {
        let regions = self.table.regions.load();
        regions
            .binary_search_by_key(&id, |region| region.id())
            .ok()
            .map(|at| Arc::clone(&regions[at]))
    }

    /// A placed Region, as any node knows it.
    pub fn remote(&self, id: RegionId) -> Option<Arc<RemoteRegion>> {
        self.table.remotes.load().get(&id).cloned()
    }

    /// Whether the cluster places its Regions on chosen nodes, as far as this node knows.
    pub fn is_placed(&self) -> bool {
        self.is_sharded() && self.root.shard().map().is_placed()
    }

    /// All Regions of this node, the Root first.
    pub fn each(&self) -> Vec<Arc<Region>> {
        Vec::clone(&self.table.regions.load())
    }

    /// Whether a Region of this node passes `test`. Where there is only the Root, it costs no more than the test.
    #[inline]
    pub fn any(&self, test: impl Fn(&Region) -> bool) -> bool {
        match self.is_sharded() {
            false => test(&self.root),
            true => self.table.regions.load().iter().any(|region| test(region)),
        }
    }

    /// The route to the Region that is thought to serve a slot.
    pub fn of(&self, slot: Slot) -> Option<Target> {
        self.target(RegionId(self.table.owners.load().of(slot).region))
    }

    /// The Region for which another node has made a request.
    pub fn named_by(&self, request: &Request) -> Option<Arc<Region>> {
        match request.region {
            0 => Some(Arc::clone(&self.root)),
            id => self.get(RegionId(id)),
        }
    }

    /// The newest known owners of all slots.
    pub fn owners(&self) -> Arc<Owners> {
        self.table.owners.load_full()
    }

    /// Signals when a Region comes, goes, or changes its [`Region::shard`] or its leader.
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.table.changes.subscribe()
    }

    /// Wakes the [subscribers](Self::subscribe).
    pub(super) fn note_change(&self) {
        self.table.changes.send_replace(());
    }

    /// Adds a replica to this node's table, and follows its slots and its leader.
    pub fn add(&self, region: Arc<Region>) {
        self.change_regions(|regions| {
            regions.insert(
                regions.partition_point(|it| it.id() < region.id()),
                Arc::clone(&region),
            )
        });
        let (regions, mut changes) = (self.clone(), region.subscribe_shard());
        self.follow_shard(&region.shard());
        region.spawn(self.clone().follow_leaders(Arc::clone(&region)));
        region.spawn(async move {
            while changes.changed().await.is_ok() {
                let shard = Arc::clone(&changes.borrow_and_update());
                regions.follow_shard(&shard);
                regions.note_change();
            }
        });
    }

    fn follow_shard(&self, shard: &Shard) {
        self.learn(shard.owners().ranges());
        if shard.region() == FIRST_REGION {
            self.follow_placement(shard.map());
        }
    }

    fn follow_placement(&self, map: &Map) {
        let (mut ended, mut listed) =
            (BTreeMap::clone(&self.table.remotes.load()), BTreeMap::new());
        for (id, placement) in &map.placements {
            let id = RegionId(*id);
            let remote = ended.remove(&id).unwrap_or_else(|| {
                Arc::new(RemoteRegion::new(
                    id,
                    self.store.id,
                    self.store.random(),
                    self.root.events(),
                ))
            });
            remote.follow(placement, self.store.id);
            listed.insert(id, remote);
        }
        self.table.remotes.store(Arc::new(listed));
        ended.values().for_each(|remote| remote.end());
    }

    /// Removes a replica from this node's table. Its tasks end, and requests for it are routed anew.
    pub fn remove(&self, id: RegionId) -> Option<Arc<Region>> {
        let region = self.get(id)?;
        self.change_regions(|regions| regions.retain(|it| it.id() != id));
        region.end();
        Some(region)
    }

    /// Runs `work` for every replica of this node, also for later ones, until it is done or the replica is removed.
    pub async fn for_each_region<F: Future>(&self, work: impl Fn(Arc<Region>) -> F) -> ! {
        let until_ended = |region: Arc<Region>| Arc::clone(&region).until_ended(work(region));
        self.for_each(|| self.each(), until_ended).await
    }

    /// Runs `work` for every placed Region, also for later ones.
    pub async fn for_each_remote<F: Future>(&self, work: impl Fn(Arc<RemoteRegion>) -> F) -> ! {
        let all = || self.table.remotes.load().values().cloned().collect();
        self.for_each(all, work).await
    }

    async fn for_each<T, F: Future>(
        &self,
        all: impl Fn() -> Vec<Arc<T>>,
        work: impl Fn(Arc<T>) -> F,
    ) -> ! {
        let (mut changes, mut running) = (self.subscribe(), FuturesUnordered::new());
        // By address, because a node may get a Region again. The weak pointer keeps the address from being used again.
        let mut begun = BTreeMap::<usize, Weak<T>>::new();
        loop {
            begun.retain(|_, it| it.strong_count() > 0);
            for it in all() {
                if begun
                    .insert(Arc::as_ptr(&it).addr(), Arc::downgrade(&it))
                    .is_none()
                {
                    running.push(work(it));
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(_) = running.next() => {}
            }
        }
    }

    /// Asks the leader of a Region for its slots, in the background. A node that redirects its clients gets no refusals to learn from.
    pub fn refresh_slots(&self, target: Target) {
        self.find_leader(&target);
        if let Target::Replica(region) = target
            && self.is_sharded()
            && !self.table.is_refreshing.swap(true, Ordering::Relaxed)
        {
            let regions = self.clone();
            tokio::spawn(async move {
                regions.ask_leader(&region).await;
                regions.table.is_refreshing.store(false, Ordering::Relaxed);
            });
        }
    }

    /// Asks each new leader for its slots. After a restart, this finds the owners long before the log does.
    async fn follow_leaders(self, region: Arc<Region>) {
        let (mut leaders, mut has_led) = (region.subscribe_leader(), region.leads());
        while leaders.changed().await.is_ok() {
            if std::mem::replace(&mut has_led, region.leads()) {
                self.shares.note_loss(&region, &[SlotRange::ALL]);
            }
            self.note_change();
            if region.is_placed() && region.leads() {
                self.announce(&region);
            } else if region.is_sharded() {
                // A leader that is frozen must not hold up the announcement of the next one.
                let (regions, region) = (self.clone(), Arc::clone(&region));
                tokio::spawn(async move { regions.ask_leader(&region).await });
            }
        }
    }

    /// Sends a request without commands. A refusal lists the owners that the leader knows.
    async fn ask_leader(&self, region: &Region) {
        let request = Request {
            region: region.id().get(),
            slots: self.owners().slots_of(region.id()).ranges(),
            names_all_slots: true,
            ..Request::default()
        };
        if let Some((transport, leader)) = self.store.transport().zip(region.leader())
            && leader != self.store.id
            && let Ok(response) = transport.forward(leader, request).await
        {
            self.learn(&response.elsewhere.unwrap_or_default().owners);
        }
    }

    /// Adopts the reported owners that are newer than the known ones.
    pub(super) fn learn(&self, reported: &[Owner]) {
        if self.table.owners.load().lacks(reported) {
            self.table.changes.send_modify(|()| {
                let before = self.owners();
                let mut owners = Owners::clone(&before);
                owners.learn(reported);
                for region in self.each().iter().filter(|it| it.leads()) {
                    let id = region.id();
                    let lost = before.slots_of(id).without(&owners.slots_of(id));
                    if !lost.is_empty() {
                        self.shares.note_loss(region, &lost.ranges());
                    }
                }
                self.table.owners.store(Arc::new(owners));
            });
        }
    }

    fn change_regions(&self, change: impl FnOnce(&mut Vec<Arc<Region>>)) {
        self.table.changes.send_modify(|()| {
            let mut regions = self.each();
            change(&mut regions);
            self.table.regions.store(Arc::new(regions));
        });
    }
}
