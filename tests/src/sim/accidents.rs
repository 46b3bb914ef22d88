//! Disks that are rolled back, and second clusters on empty disks.
//!
//! The world has no table files, secrets or addresses. A node whose files are damaged does not start, so here it is a node without its disk.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use storage::engine::memory::MemoryEngine;
use storage::ids::{RegionId, StoreId};

use super::network::NetworkFaults;
use super::world::World;

/// A copy of a node's disk.
pub struct DiskImage {
    pub(super) kv: BTreeMap<RegionId, Arc<MemoryEngine>>,
    pub(super) raft: Arc<MemoryEngine>,
    pub(super) birth: u64,
    /// The files of received snapshots, with their contents. An installation that was under way needs its file.
    pub(super) snapshots: Vec<(PathBuf, Vec<u8>)>,
}

impl World {
    /// Crashes the node if it runs, and copies its disk.
    pub fn copy_disk(&mut self, store: u64) -> DiskImage {
        self.crash_if_up(store);
        let files = fs::read_dir(self.snapshots.path().join(store.to_string()));
        let paths = files.into_iter().flatten().flatten().map(|it| it.path());
        let snapshots = paths.map(|path| (path.clone(), fs::read(path).expect("a file")));
        self.node(store).copy_disk(snapshots.collect())
    }

    /// Crashes the node if it runs, and gives it this disk.
    pub fn roll_back(&mut self, store: u64, image: DiskImage) {
        self.crash_if_up(store);
        tracing::info!(target: "sim", "the disk of {store} is replaced by a copy");
        for (path, contents) in &image.snapshots {
            fs::write(path, contents).expect("its directory stays");
        }
        self.node(store).insert_disk(image);
    }

    /// Restarts these nodes with empty disks, and orders them to bootstrap a new cluster. The checks of the log ignore that cluster.
    pub fn start_over(&mut self, stores: &[u64]) {
        for &store in stores {
            self.wipe(store);
            self.node(store).is_foreign = true;
            self.node(store).fuse.clear();
        }
        stores.iter().for_each(|store| self.restart(*store));
        self.init(stores[0]);
    }

    /// RAFT.CLUSTER INIT on a node that runs.
    pub fn init(&mut self, store: u64) {
        let running = self.node(store).running.as_ref().expect("it runs");
        running.peer().bootstrap_gate().order();
    }

    /// Rolls a follower back at a time when that is detectable, because the other nodes have all writes.
    pub(super) fn roll_back_follower(&mut self, images: &mut BTreeMap<u64, DiskImage>) {
        let Some((store, image)) = images.pop_first() else {
            return;
        };
        self.converge();
        self.crash(store);
        self.run_ms(2_000);
        self.elect();
        self.roll_back(store, image);
        self.restart_repeatedly(store);
        self.converge();
        self.network.faults = NetworkFaults::LOSSY;
    }

    /// A majority starts on empty disks while the other nodes are down. Then all nodes run, and at last the disks are found again.
    pub(super) fn run_second_cluster(&mut self) {
        let mut stores = self.stores();
        stores.shuffle(&mut self.rng);
        let (lost, survivors) = stores.split_at(stores.len() / 2 + 1);
        // A survivor that has never heard of a commit is not protected.
        if survivors
            .iter()
            .any(|store| self.identity(*store).is_none())
        {
            return;
        }
        self.heal();
        survivors.iter().for_each(|store| self.crash(*store));
        let images: Vec<_> = lost.iter().map(|store| self.copy_disk(*store)).collect();
        self.run_ms(1_000);
        self.start_over(lost);
        // Each leader may fail before it has committed anything. The term rises beyond that of the survivors in some runs.
        for _ in 0..self.rng.random_range(0..6) {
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
            let seed = self.options.seed;
            let running = self.nodes[&StoreId(survivor)].running.as_ref();
            let leader = running.expect("it runs").peer().status().leader;
            assert_eq!(
                leader, None,
                "seed {seed}: the survivor {survivor} has a leader"
            );
        }
        for (&store, image) in lost.iter().zip(images) {
            self.roll_back(store, image);
        }
        self.run_ms(1_000);
        lost.iter().for_each(|store| self.restart(*store));
    }

    fn crash_if_up(&mut self, store: u64) {
        if self.is_up(store) {
            self.crash(store);
        }
    }

    /// Leaves the node running.
    fn restart_repeatedly(&mut self, store: u64) {
        for _ in 0..self.rng.random_range(1..4) {
            self.crash_if_up(store);
            self.restart(store);
            let ms = self.rng.random_range(0..300);
            self.run_ms(ms);
        }
    }
}
