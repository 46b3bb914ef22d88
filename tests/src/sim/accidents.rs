//! Disks that are rolled back, and second clusters on empty disks.
//!
//! The world has no table files, secrets or addresses. A node whose files are damaged does not start, so here it is a node without its disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rand::seq::SliceRandom as _;
use storage::engine::Durability;
use storage::engine::memory::MemoryEngine;
use storage::ids::{RegionId, StoreId};

use super::World;

/// A copy of a node's disk.
pub struct DiskImage {
    pub(super) kv: BTreeMap<RegionId, Arc<MemoryEngine>>,
    pub(super) raft: Arc<MemoryEngine>,
    pub(super) birth: u64,
    /// The files of received snapshots, with their contents. An installation that was under way needs its file.
    pub(super) snapshots: Vec<(PathBuf, Vec<u8>)>,
}

impl World {
    /// Stops the node if it runs, and copies its disk.
    pub fn copy_disk(&self, store: u64) -> DiskImage {
        self.fail(store);
        let files = fs::read_dir(self.scene.snapshots.path().join(store.to_string()));
        let paths = files.into_iter().flatten().flatten().map(|it| it.path());
        let snapshots = paths.map(|path| (path.clone(), fs::read(path).expect("a file")));
        self.with_node(store, |node| node.copy_disk(snapshots.collect()))
    }

    /// Stops the node if it runs, and gives it this disk.
    pub fn roll_back(&self, store: u64, image: DiskImage) {
        self.fail(store);
        tracing::info!(target: "sim", "the disk of {store} is replaced by a copy");
        for (path, contents) in &image.snapshots {
            fs::write(path, contents).expect("its directory stays");
        }
        self.with_node(store, |node| node.insert_disk(image));
    }

    /// Restarts these nodes with empty disks, and orders them to bootstrap a new cluster. The checks of the log ignore that cluster.
    pub fn start_over(&self, stores: &[u64]) {
        for &store in stores {
            self.wipe(store);
            self.with_node(store, |node| node.is_foreign = true);
        }
        stores.iter().for_each(|store| self.restart(*store));
        self.init(stores[0]);
    }

    /// RAFT.CLUSTER INIT on a node that runs.
    pub fn init(&self, store: u64) {
        self.root(store, |it| it.peer().bootstrap_gate().order());
    }

    /// Rolls a follower back at a time when that is detectable, because the other nodes have all writes.
    pub(super) fn roll_back_follower(&self, images: &mut BTreeMap<u64, DiskImage>) {
        let Some((store, image)) = images.pop_first() else {
            return;
        };
        self.rest();
        self.kill(store);
        self.run_ms(2_000);
        self.elect();
        self.roll_back(store, image);
        self.restart_repeatedly(store);
        self.rest();
        self.scene.network.borrow_mut().faults = self.scene.options.faults;
        self.start_load();
    }

    /// A majority starts on empty disks while the other nodes are down. Then all nodes run, and at last the disks are found again.
    pub(super) fn run_second_cluster(&self) {
        let mut stores = self.stores();
        stores.shuffle(&mut self.scene.rng.borrow_mut());
        let (lost, survivors) = stores.split_at(stores.len() / 2 + 1);
        // A survivor that has never heard of a commit is not protected. With observers, the survivors may have the Root's quorum.
        let has_observers = self.newest_members().list.iter().any(|it| !it.voter);
        if has_observers
            || survivors
                .iter()
                .any(|store| self.identity(*store).is_none())
        {
            return;
        }
        self.heal();
        survivors.iter().for_each(|store| self.kill(*store));
        let images: Vec<_> = lost.iter().map(|store| self.copy_disk(*store)).collect();
        self.run_ms(1_000);
        self.start_over(lost);
        // Each leader may fail before it has committed anything. The term rises beyond that of the survivors in some runs.
        for _ in 0..self.scene.any(0..6) {
            self.run_until(30_000, "a leader", |world| world.leader().is_some());
            let leader = self.leader().expect("it was just elected");
            self.restart_repeatedly(leader);
        }
        self.run_until(30_000, "the second cluster has an identity", |world| {
            lost.iter().all(|store| world.identity(*store).is_some())
        });
        survivors
            .iter()
            .for_each(|store| self.restart_repeatedly(*store));
        self.run_ms(3_000);
        for &survivor in survivors {
            let leader = self.root(survivor, |it| it.peer().status().leader);
            assert_eq!(leader, None, "the survivor {survivor} has a leader");
        }
        for (&store, image) in lost.iter().zip(images) {
            self.roll_back(store, image);
        }
        self.run_ms(1_000);
        lost.iter().for_each(|store| self.restart(*store));
    }

    /// Cuts the power. If that could lose an acknowledged write, only kills the process.
    pub(super) fn fail(&self, store: u64) {
        match self.may_lose_power(store) {
            true => self.crash(store),
            false => self.kill(store),
        }
    }

    /// Whether the replicas that may have lost their log's tail stay fewer than a majority if this node joins them.
    pub(super) fn may_lose_power(&self, store: u64) -> bool {
        let (scene, ids) = (&self.scene, self.scene.ids());
        let lacks = |id: &&StoreId| id.get() == store || scene.may_lack_tail(**id);
        let copies = if scene.placing.is_some() {
            3
        } else {
            ids.len()
        };
        scene.options.loses_power
            && (scene.options.durability == Durability::Synced
                || ids.iter().filter(lacks).count() <= (copies - 1) / 2)
    }

    /// Leaves the node running.
    fn restart_repeatedly(&self, store: u64) {
        for _ in 0..self.scene.any(1..4) {
            self.fail(store);
            self.restart(store);
            let ms = self.scene.any(0..300);
            self.run_ms(ms);
        }
    }
}
