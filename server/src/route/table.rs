//! The Regions of this Store, and which of them has each slot.
//!
//! The owners are a hint: a Region refuses what is not its own. They come from this Store's replicas, and from such refusals, so a Store
//! whose replicas lag still finds the way.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwap;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use storage::ids::{RegionId, Slot};
use storage::proto::command::Request;
use storage::proto::shard::Owner;
use storage::shard::Owners;
use tokio::sync::watch;

use super::Regions;
use crate::region::Region;

/// See the module's page.
#[derive(Default)]
pub(super) struct Table {
    /// Ascending, so the Root is the first.
    regions: ArcSwap<Vec<Arc<Region>>>,
    owners: ArcSwap<Owners>,
    /// Tells when a Region comes, goes or executes a step. Its lock lets one thread at a time change the table.
    changes: watch::Sender<()>,
    /// See [`Regions::doubt`].
    is_doubting: AtomicBool,
}

impl Regions {
    /// The Region whose log holds what concerns the whole cluster: members, level, map and catalog.
    #[inline]
    pub fn root(&self) -> &Arc<Region> {
        &self.root
    }

    /// Whether the cluster is sharded, as far as this Store knows.
    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.root.is_sharded()
    }

    /// A Region, if this Store has it.
    pub fn get(&self, id: RegionId) -> Option<Arc<Region>> {
        let regions = self.table.regions.load();
        regions
            .binary_search_by_key(&id, |region| region.id())
            .ok()
            .map(|at| Arc::clone(&regions[at]))
    }

    /// All Regions of this Store, the Root first.
    pub fn each(&self) -> Vec<Arc<Region>> {
        Vec::clone(&self.table.regions.load())
    }

    /// Whether a Region of this Store passes `test`. Where there is only the Root, it costs no more than the test.
    #[inline]
    pub fn any(&self, test: impl Fn(&Region) -> bool) -> bool {
        match self.is_sharded() {
            false => test(&self.root),
            true => self.table.regions.load().iter().any(|region| test(region)),
        }
    }

    /// The Region that is thought to serve a slot, if this Store has it.
    pub fn of(&self, slot: Slot) -> Option<Arc<Region>> {
        self.get(RegionId(self.table.owners.load().of(slot).region))
    }

    /// The Region for which another Store has made a request.
    pub fn named_by(&self, request: &Request) -> Option<Arc<Region>> {
        match request.region {
            0 => Some(Arc::clone(&self.root)),
            id => self.get(RegionId(id)),
        }
    }

    /// The newest that this Store knows of all slots.
    pub fn owners(&self) -> Arc<Owners> {
        self.table.owners.load_full()
    }

    /// Tells when a Region comes, goes, or changes its [`Region::shard`].
    pub fn subscribe(&self) -> watch::Receiver<()> {
        self.table.changes.subscribe()
    }

    /// This Store has another Region.
    pub fn add(&self, region: Arc<Region>) {
        self.change_regions(|regions| {
            regions.insert(
                regions.partition_point(|it| it.id() < region.id()),
                Arc::clone(&region),
            )
        });
        let (regions, mut changes) = (self.clone(), region.subscribe_shard());
        self.learn(region.shard().owners().ranges());
        self.store.background.spawn(
            Arc::clone(&region).until_ended(self.clone().ask_each_leader(Arc::clone(&region))),
        );
        self.store.background.spawn(region.until_ended(async move {
            while changes.changed().await.is_ok() {
                let shard = Arc::clone(&changes.borrow_and_update());
                regions.learn(shard.owners().ranges());
                regions.table.changes.send_replace(());
            }
        }));
    }

    /// This Store has a Region no more. Its tasks end, and requests for it are routed anew.
    pub fn remove(&self, id: RegionId) -> Option<Arc<Region>> {
        let region = self.get(id)?;
        self.change_regions(|regions| regions.retain(|it| it.id() != id));
        region.end();
        Some(region)
    }

    /// Runs `work` for every Region, also for later ones, until it is done or its Region is removed.
    pub async fn for_each_region<F: Future>(&self, work: impl Fn(Arc<Region>) -> F) -> Infallible {
        let (mut changes, mut begun, mut running) =
            (self.subscribe(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            for region in self.each() {
                if begun.insert(region.id()) {
                    running.push(Arc::clone(&region).until_ended(work(region)));
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(_) = running.next() => {}
            }
        }
    }

    /// Asks the leader of a Region for its slots, in the background. A Store that redirects its clients gets no refusals to learn from.
    pub fn doubt(&self, region: Arc<Region>) {
        if self.is_sharded() && !self.table.is_doubting.swap(true, Ordering::Relaxed) {
            let regions = self.clone();
            tokio::spawn(async move {
                regions.ask_leader(&region).await;
                regions.table.is_doubting.store(false, Ordering::Relaxed);
            });
        }
    }

    /// After a restart, this tells where the slots are long before the log does.
    async fn ask_each_leader(self, region: Arc<Region>) {
        let mut leaders = region.subscribe_leader();
        while leaders.changed().await.is_ok() {
            if region.is_sharded() {
                self.ask_leader(&region).await;
            }
        }
    }

    /// Sends a request without commands. Its refusal tells all that the leader knows.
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

    /// Takes over what is newer.
    pub(super) fn learn(&self, told: &[Owner]) {
        if self.table.owners.load().lacks(told) {
            self.table.changes.send_modify(|()| {
                let mut owners = Owners::clone(&self.table.owners.load());
                owners.learn(told);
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
