//! A standby site: the nodes' work for its points, and the methods with which tests switch to it and promote it.
//!
//! The nodes agree on a promotion without the server's round of Paxos, and memory-only sites are left to the process tests.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use ops::standby::plan;
use ops::standby::points::{Points, order, point_of};
use ops::standby::replicas::{self, ReplicaFacts, Waits};
use raftstore::Status;
use storage::engine::Durability;
use storage::ids::{FIRST_REGION, StoreId};
use storage::peer_storage::promote::promote_node;
use storage::proto::command::MemberAction;
use storage::proto::standby::{Mark, Point, Promotion, Report, StandbyState};
use storage::proto::store::StoreAddress;

use super::node::End;
use super::route::HOLD;
use super::store::Store;
use super::{Sabotage, World};

const PROMOTED_ID: [u8; 16] = [8; 16];

impl Store {
    /// The work of the Root's leader.
    pub(super) async fn announce_points(self: Rc<Self>) {
        let (mut points, mut newest) = (Points::default(), None);
        loop {
            self.scene.rest_ms(20..200).await;
            let members = self.root_members();
            if !self.leads(FIRST_REGION) || !members.has_standby() || members.is_switching() {
                (points, newest) = Default::default();
                continue;
            }
            if let Some(Some(cutting)) = self.scene.tasks.timeout(HOLD, self.cut()).await {
                self.scene.check_cut(&cutting);
                points.add(point_of(&cutting, self.now().wall_ms));
            }
            for store in members.at_site(true).map(|it| it.store) {
                let (primary, point) = (members.sites.primary.clone(), newest.clone());
                let answer = self.call(store, async move |it| it.take_notice(primary, point).await);
                points.note(store, answer.await.ok());
            }
            newest = points.take_complete().or(newest);
        }
    }

    async fn take_notice(self: Rc<Self>, primary: String, point: Option<Point>) -> Report {
        let members = self.root_members();
        let is_meant = members.sites.primary == primary && members.is_standby(self.id);
        if let Some(point) = point.filter(|_| is_meant) {
            if self.breaks(Sabotage::AdvanceBeforeStoringPoint) {
                let points = vec![point.clone()];
                self.node().hold.follow(&StandbyState {
                    points,
                    ..StandbyState::default()
                });
                self.spawn(async |store| store.store_point(point, 500).await);
            } else {
                self.store_point(point, 5).await;
            }
        }
        self.standby_report()
    }

    async fn store_point(&self, point: Point, write_ms: u64) {
        self.scene.rest_ms(write_ms..2 * write_ms).await;
        let node = &mut *self.node();
        if Some(order(&point)) > node.standby.points.last().map(order) {
            replicas::add_point(&mut node.standby, point);
            if !self.breaks(Sabotage::AdvanceBeforeStoringPoint) {
                node.hold.follow(&node.standby);
            }
        }
    }

    /// The work of a node that has a point.
    pub(super) async fn follow_points(self: Rc<Self>) {
        let mut waits = Waits::default();
        loop {
            self.scene.rest_ms(50..150).await;
            let (statuses, members) = (self.statuses(), self.root_members());
            let node = &mut *self.node();
            let now = self.scene.began + Duration::from_nanos(self.scene.tasks.time_ns());
            waits.excuse_overdue(&node.hold, &statuses, now);
            if !members.is_standby(self.id)
                && statuses[0].applied_index >= statuses[0].commit_index
                && !replicas::settled_primary(&members, &statuses).is_empty()
            {
                node.standby = StandbyState::default();
                node.hold.follow(&node.standby);
            }
        }
    }

    /// The Root's comes first.
    fn statuses(&self) -> Vec<Status> {
        let replicas = self.replicas.borrow();
        replicas.values().map(|it| it.peer().status()).collect()
    }

    fn standby_report(&self) -> Report {
        let (statuses, is_sharded) = (self.statuses(), self.root().is_sharded());
        let (hold, mut points) = {
            let node = self.node();
            (node.hold.clone(), node.standby.points.clone())
        };
        let facts = ReplicaFacts {
            has_keys: true,
            goes_back: is_sharded || hold.is_on(),
            syncs: self.scene.options.durability == Durability::Synced
                && !self.breaks(Sabotage::CompleteUnsyncedCut),
        };
        if !is_sharded {
            let root = self.machine(FIRST_REGION).expect("the Root");
            let dataset = root.dataset().read();
            let (index, term) = (
                dataset.apply_state().applied_index,
                dataset.apply_state().applied_term,
            );
            points.push(Point {
                marks: [(FIRST_REGION.get(), Mark { index, term })].into(),
                ..Point::default()
            });
        }
        let report = |it: &Status| {
            (
                it.region.get(),
                replicas::report(it, self.id, &hold, &facts),
            )
        };
        Report {
            replicas: statuses.iter().map(report).collect(),
            points,
            next_store_id: statuses[0].members.next_store.get(),
            ..Report::default()
        }
    }
}

impl World {
    /// Lets this many nodes join as the standby site, one by one.
    pub fn add_standby_site(&self, nodes: usize) {
        for _ in 0..nodes {
            let id = self.scene.add_node(Vec::new());
            self.with_node(id.get(), |node| node.site = "west");
            self.scene.start(id);
            self.wait_for("a standby node has joined", || {
                self.newest_members()
                    .get(id)
                    .is_some_and(|it| it.has_joined())
            });
        }
    }

    /// The members at the standby site, or at the primary one.
    pub fn site(&self, is_standby: bool) -> Vec<u64> {
        let members = self.newest_members();
        members
            .at_site(is_standby)
            .map(|it| it.store.get())
            .collect()
    }

    /// Waits until every standby node has every Region, and in a sharded cluster a point that includes them.
    pub fn until_standby_is_ready(&self) {
        let is_ready = |id: u64| {
            let Some(store) = self.scene.store(StoreId(id)) else {
                return false;
            };
            let (root, report) = (store.root(), store.standby_report());
            let has = |region: storage::ids::RegionId| {
                store
                    .members(region)
                    .is_some_and(|it| it.get(store.id).is_some_and(|it| it.has_joined()))
                    && report
                        .points
                        .last()
                        .is_some_and(|it| it.marks.contains_key(&region.get()))
            };
            !root.is_sharded() || (root.map().is_balanced && root.map().region_ids().all(has))
        };
        let site = self.site(true);
        self.wait_for("the standby site is ready", || {
            site.iter().all(|id| is_ready(*id)) && self.plan(&site).is_ok()
        });
    }

    /// Logs the entry that exchanges the sites.
    pub fn begin_switchover(&self) {
        let standby = self.site(true);
        while self.site(true) == standby {
            let leader = self.elect();
            let status = self.root(leader, |it| it.peer().status());
            if status.members.is_standby(StoreId(standby[0])) {
                let mut request = status.change_request(MemberAction::SetSites, StoreId(leader), 0);
                request.membership.get_or_insert_default().sites =
                    Some(status.members.switched_sites());
                self.propose_and_forget(leader, request);
            }
            self.run_ms(20);
        }
    }

    /// Whether all votes are at the primary site, and no node there has a point.
    pub fn has_switched(&self) -> bool {
        let members = self.newest_members();
        self.scene.running().iter().all(|store| {
            replicas::settled_primary(&members, &store.statuses()) == members.sites.primary
                && store.root_members().sites == members.sites
                && (members.is_standby(store.id) || !store.node().hold.is_on())
        })
    }

    /// Promotes the nodes `site` after the loss of all others. Their power may fail meanwhile. Returns false if they need no promotion,
    /// because a switchover has already given them all Regions.
    ///
    /// # Panics
    /// If the site cannot go back to the newest point that one of its nodes has stored, or if it executes a later entry again.
    pub fn promote(&self, site: &[u64]) -> bool {
        let scene = &self.scene;
        scene.has_load.set(false);
        for lost in self.stores().into_iter().filter(|it| !site.contains(it)) {
            scene.remove_node(StoreId(lost));
        }
        self.repair();
        site.iter().for_each(|id| self.slow_disk(*id, 1));
        self.run_ms(3_000);
        let stores = scene.running();
        if stores[0].statuses().iter().all(|it| it.leader.is_some()) {
            return false;
        }
        let mut promotion = (self.plan(site)).unwrap_or_else(|it| {
            panic!("the standby site cannot be promoted to its point: {it:?}")
        });
        let address = |id: &u64| StoreAddress {
            store_id: *id,
            ..StoreAddress::default()
        };
        promotion.stores = site.iter().map(address).collect();
        (promotion.cluster_id, promotion.site) =
            (PROMOTED_ID.to_vec().into(), "promoted".to_owned());

        site.iter().for_each(|id| self.kill(*id));
        // Messages of the old cluster would be turned away.
        self.run_ms(3_000);
        self.accept_loss_of_writes();
        let lost =
            (scene.record.borrow_mut()).go_back_to(promotion.point.as_ref().expect("a point"));
        for &id in site {
            match promotion.emptied.contains(&id) {
                true => self.wipe(id),
                false => self.promote_through_power_cuts(id, &promotion),
            }
            self.with_node(id, |node| {
                (node.cluster_id, node.standby) = (PROMOTED_ID, StandbyState::default());
                // An emptied node keeps its id.
                node.is_lost = false;
            });
        }
        self.restart_all();
        self.elect();
        self.come_to_rest();
        for (place, data) in lost {
            assert!(
                scene.record.borrow().data_at(place) != Some(data),
                "an entry after the point is back: {place:?}"
            );
        }
        true
    }

    /// The promotion to the newest point that one of these nodes has stored, or else their reports.
    fn plan(&self, site: &[u64]) -> Result<Promotion, Vec<(StoreId, Report)>> {
        let reports = Vec::from_iter(
            site.iter()
                .map(|id| (StoreId(*id), self.store(*id).standby_report())),
        );
        let stored = reports
            .iter()
            .flat_map(|(_, it)| &it.points)
            .map(order)
            .max();
        plan::choose(&reports)
            .filter(|it| it.point.as_ref().map(order) >= stored)
            .ok_or(reports)
    }

    fn promote_through_power_cuts(&self, id: u64, promotion: &Promotion) {
        let (scene, node) = (&self.scene, self.scene.node(StoreId(id)));
        let node: &RefCell<_> = &node;
        loop {
            node.borrow().fuse.set(scene.any(0..24));
            let engines = |region| node.borrow_mut().engines(region, Sabotage::None);
            let options = node
                .borrow()
                .storage_options(scene.snapshots.path(), Sabotage::None);
            let remove = |region| {
                node.borrow_mut().kv.remove(&region);
                Ok(())
            };
            let result: storage::Result<()> = promote_node(
                (&engines(FIRST_REGION), &options),
                promotion,
                |it| Ok(engines(it)),
                remove,
            );
            let has_failed = node.borrow().fuse.has_burnt();
            assert!(
                result.is_ok() || has_failed,
                "{id} cannot be promoted: {result:?}"
            );
            node.borrow_mut().end(
                if has_failed {
                    &End::PowerFailed
                } else {
                    &End::Killed
                },
                &mut scene.rng.borrow_mut(),
            );
            if result.is_ok() {
                return;
            }
        }
    }

    /// A number that depends only on the seed.
    pub fn any(&self, below: u64) -> u64 {
        self.scene.any(0..below)
    }
}
