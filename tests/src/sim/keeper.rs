//! Creates and deletes a node's replicas to match the Root's map. The map, [`life`] and [`first_descriptor`] decide.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use node::route::sender::NodeView;
use raftstore::{RaftRouter, first_descriptor};
use storage::engine::Engine;
use storage::ids::{FIRST_REGION, RegionId};
use storage::peer_storage::life::{self, Life, LifeRecord};
use storage::proto::shard::{Map, Reason};
use storage::proto::store::Region;
use tokio::sync::watch;

use super::Sabotage;
use super::coordinator::SimNode;
use super::process::StoreProcess;
use super::replica::Running;
use super::store::Store;

/// A process's state for managing its replicas.
#[derive(Default)]
pub(super) struct Kept {
    /// The last revision of the map that the process has followed.
    followed: Option<u64>,
    /// A replica's tasks end when its sender is dropped. They must not continue with the node's next replica of that Region.
    alive: BTreeMap<RegionId, watch::Sender<()>>,
}

impl Store {
    pub(super) fn open_all(self: &Rc<Self>) -> storage::Result<()> {
        let (time_ns, sabotage) = (self.scene.tasks.time_ns(), self.scene.options.sabotage);
        self.node().bootstrap(time_ns, sabotage)?;
        self.open(FIRST_REGION, 0)?;
        let raft = Arc::clone(&self.node().raft);
        for (region, record) in life::read(&*raft)? {
            if record.life != Life::Made {
                continue;
            }
            if self.breaks(Sabotage::MakePeerTwice) {
                life::delete_log(&*raft, region)?;
                life::begin(&*raft, region, record.replica_id)?;
            } else {
                self.open(region, record.replica_id)?;
            }
        }
        Ok(())
    }

    fn open(self: &Rc<Self>, region: RegionId, replica_id: u64) -> storage::Result<()> {
        let root = self.machine(FIRST_REGION);
        let root = root.filter(|_| !self.breaks(Sabotage::IgnoreModeOfRoot));
        let running = Running::open(self, region, replica_id, root)?;
        let (scene, machine, worker) = (
            &self.scene,
            running.machine.clone(),
            Rc::clone(&running.worker),
        );
        self.learn(machine.shard().owners().ranges());
        self.replicas.borrow_mut().insert(region, running);
        let alive = watch::Sender::new(());
        let (ended, own) = ([(); 2].map(|()| alive.subscribe()), Rc::clone(&worker));
        let [of_worker, of_jobs] = ended;
        self.spawn_on_disk(async |store| {
            until_ended(of_worker, store.work(own))
                .await
                .unwrap_or(Ok(()))
        });
        self.spawn_on_disk(async |store| {
            until_ended(of_jobs, store.run_jobs(worker))
                .await
                .unwrap_or(Ok(()))
        });
        self.spawn(|store| until_ended(alive.subscribe(), store.serve_due(region)));
        let follow = |store: Rc<Self>| async move {
            store
                .coordinator
                .follow(&SimNode(Rc::clone(&store)), &machine)
                .await
        };
        if scene.options.may_shard {
            self.spawn(|store| until_ended(alive.subscribe(), store.move_out_of(region)));
            self.spawn(|store| until_ended(alive.subscribe(), follow(store)));
        }
        if scene.placing.is_some() || (scene.options.may_shard && scene.options.loses_disk) {
            self.spawn(|store| until_ended(alive.subscribe(), store.lead(region)));
        }
        if scene.options.has_changes {
            self.spawn(|store| until_ended(alive.subscribe(), store.relay_changes(region)));
        }
        if scene.cache.is_some() {
            self.spawn(|store| until_ended(alive.subscribe(), store.keep_room(region)));
        }
        self.kept.borrow_mut().alive.insert(region, alive);
        self.wake();
        Ok(())
    }

    /// Deletes the replicas whose Region has ended or that were moved away, and creates the replicas that are due.
    pub(super) fn follow_map(self: &Rc<Self>) -> storage::Result<()> {
        let (root, sabotage) = (self.root(), self.scene.options.sabotage);
        let map = root.map();
        // Until then, the map lists the replicas of the cluster that a promotion has replaced.
        let is_replaced = self.inspect(FIRST_REGION, |it| {
            it.executed() < it.peer().members().promoted_at
        });
        if is_replaced == Some(true)
            || self.kept.borrow_mut().followed.replace(map.revision) == Some(map.revision)
        {
            return Ok(());
        }
        let raft = self.node().engines(FIRST_REGION, sabotage).raft;
        for (region, record) in life::read(&*raft)? {
            if map.has_ended(region) && self.node().hold.limit(region).is_some() {
                self.kept.borrow_mut().followed = None;
            } else if map.is_over(region, record.replica_id) {
                self.delete(&*raft, map, region, record)?;
            }
        }
        let records = life::read(&*raft)?;
        for listed in &map.regions {
            let region = RegionId(listed.id);
            let record = records.get(&region).copied();
            if let Some(replica_id) = map.replica_id(region, self.id)
                && life::is_due(record, replica_id)
            {
                self.make(&*raft, listed, replica_id)?;
                self.count_replica(map, region, record);
            }
        }
        Ok(())
    }

    fn make(
        self: &Rc<Self>,
        raft: &dyn Engine,
        listed: &Region,
        replica_id: u64,
    ) -> storage::Result<()> {
        let (region, id) = (RegionId(listed.id), self.id);
        tracing::info!(target: "sim", "{id} makes Region {region}, with seat {replica_id}");
        life::begin(raft, region, replica_id)?;
        self.node().kv.remove(&region);
        let first = first_descriptor(listed, id, replica_id, &self.root_members());
        let engines = self.node().engines(region, self.scene.options.sabotage);
        life::make(&engines, &first, replica_id)?;
        self.open(region, replica_id)
    }

    /// Deletes a replica, or the remains of one after a crash.
    fn delete(
        self: &Rc<Self>,
        raft: &dyn Engine,
        map: &Map,
        region: RegionId,
        LifeRecord { life, replica_id }: LifeRecord,
    ) -> storage::Result<()> {
        if let Some(machine) = self.machine(region) {
            tracing::info!(target: "sim", "{} deletes Region {region}, with seat {replica_id}", self.id);
            if map.has(region) {
                self.scene.check_deletion(region, self.id, replica_id);
            }
            self.with_router(region, RaftRouter::stop);
            self.replicas.borrow_mut().remove(&region);
            self.kept.borrow_mut().alive.remove(&region);
            self.with_process(StoreProcess::flush)?;
            machine.pending_requests().forget();
            self.handle_output();
        }
        if life != Life::Ended {
            life::end(raft, region, replica_id)?;
        }
        if self.node().kv.contains_key(&region) {
            life::delete_log(raft, region)?;
            self.node().kv.remove(&region);
        }
        Ok(())
    }

    /// Counts a new replica that is not an initial member. `before` is the node's previous record of the Region.
    fn count_replica(&self, map: &Map, region: RegionId, before: Option<LifeRecord>) {
        let replica_id = map.placement(region).and_then(|it| it.replica_of(self.id));
        let is_empty = self.members(region).is_some_and(|it| it.list.is_empty());
        if let Some(replica_id) = replica_id.filter(|_| is_empty) {
            let mut summary = self.scene.summary.borrow_mut();
            summary.replicas += 1;
            summary.replacements += u64::from(replica_id.reason() == Reason::Lost);
            summary.returns += u64::from(before.is_some_and(|it| it.life == Life::Ended));
        }
    }
}

async fn until_ended<T>(
    mut alive: watch::Receiver<()>,
    duty: impl Future<Output = T>,
) -> Option<T> {
    tokio::select! {
        biased;
        _ = alive.changed() => None,
        done = duty => Some(done),
    }
}
