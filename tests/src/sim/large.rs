//! Placed clusters of hundreds of nodes, with the server's default timing.
//!
//! Every node executes every entry of the Root, so sharding 1,000 nodes entry by entry would take hours. The balancer therefore
//! runs on one map first, and the nodes start on disks that hold its result. They count as admitted, the first nine vote, and node 1
//! campaigns first.

use std::sync::Arc;
use std::time::Duration;

use ops::sharding::{balancer, placement};
use prost::Message;
use raftstore::first_descriptor;
use raftstore::{Member, Members, Status};
use storage::engine::{Durability, Engines, WriteBatch};
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, StoreId};
use storage::keys;
use storage::peer_storage::life;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, ShardState};
use storage::proto::store::{BootstrapState, RaftApplyState, RegionLocalState};
use storage::shard::Shard;

use super::World;
use super::balancing::action_of;
use super::meter::timed;
use super::node::{Node, Timing};
use super::placed::Placing;
use super::scene::Scene;
use super::{Options, Sabotage};

/// The server's defaults.
const TIMING: Timing = Timing {
    tick_ms: 10,
    heartbeat_ticks: 5,
    loyalty_ticks: 25,
    election_ticks: 50,
};

const PLACING: Placing = Placing {
    replicas: 3,
    zones: 0,
    replace_after_ms: 100,
    root_voters: 9,
};

/// After the last write, leaders compare their replicas once more, and wait before they go idle.
const UNTIL_REST_MS: u64 = 3_500;

/// The name of the system record that holds a [`ShardState`].
const SHARD_RECORD: &[u8] = b"m";

/// The fully balanced map, with one Region for each node and three replicas of each Region.
pub struct Layout {
    /// The number of balancer decisions that led to this map.
    pub decisions: u32,
    /// The CPU time of those decisions.
    pub cpu: Duration,
    root: Shard,
    members: Arc<Members>,
}

impl Layout {
    /// Turns sharding on, and executes the balancer's tasks until it has none. Every move succeeds at once.
    pub fn plan(stores: u64) -> Self {
        let ids = || (1..=stores).map(StoreId);
        let status = Status {
            members: Arc::new(Members {
                list: ids().map(voter).collect(),
                ..Members::default()
            }),
            ..Status::default()
        };
        let mut layout = Self {
            decisions: 0,
            cpu: Duration::ZERO,
            root: Shard::new(FIRST_REGION),
            members: Arc::clone(&status.members),
        };
        layout.execute(&Action::TurnOn(1));
        layout.execute(&Action::Replicas(PLACING.replicas));
        let nodes = ids().map(|id| (id, PLACING.node(id))).collect();
        let regions = balancer::wanted_regions(&layout.root, stores as usize, 0);
        loop {
            let (task, cpu) = timed(|| placement::next_step(&layout.root, &nodes, regions, 0));
            (layout.decisions, layout.cpu) = (layout.decisions + 1, layout.cpu + cpu);
            let Some(task) = task else {
                return layout;
            };
            layout.execute(&action_of(task, &status, SLOT_COUNT.into()));
        }
    }

    fn execute(&mut self, action: &Action) {
        let root = &mut self.root;
        assert!(
            root.change_map(action, root.map().revision, 0),
            "{action:?} counts"
        );
        if let Some(plan) = root.map().moves.first().cloned() {
            assert!(
                root.begin(&plan) && root.hold(plan.id) && root.commit(plan.id),
                "the Root gives its slots away"
            );
            self.execute(&Action::Finish(Decision {
                id: plan.id,
                is_committed: true,
                at_ms: 0,
            }));
        }
    }

    /// Writes the Root to a node's disk, and the Regions of which the node has a replica.
    fn write(&self, node: &mut Node) -> storage::Result<()> {
        node.bootstrap(0, Sabotage::None)?;
        let root = node.engines(FIRST_REGION, Sabotage::None);
        let admitted = BootstrapState {
            admitted: true,
            ..BootstrapState::default()
        };
        let mut batch = WriteBatch::new();
        batch.put(keys::bootstrap_state(), admitted.encode_to_vec());
        root.raft.write(batch, Durability::Synced)?;
        write_state(&root, FIRST_REGION, &self.root.to_state())?;
        write_observers(&root)?;
        for listed in &self.root.map().regions {
            let region = RegionId(listed.id);
            if let Some(replica_id) = self.root.map().replica_id(region, node.store) {
                let engines = node.engines(region, Sabotage::None);
                let first = first_descriptor(listed, node.store, replica_id, &self.members);
                life::make(&engines, &first, replica_id)?;
                write_state(&engines, region, &self.state_of(region))?;
            }
        }
        Ok(())
    }

    /// The state of a Region that has received its slots and the catalog.
    fn state_of(&self, region: RegionId) -> ShardState {
        let mut owners = self.root.owners().ranges().to_vec();
        owners.retain(|it| it.region == region.get());
        let last_move = owners.iter().map(|it| it.version).max().unwrap_or(0);
        ShardState {
            is_sharded: true,
            owners,
            last_move,
            last_commit: last_move,
            catalog: self.root.catalog(),
            ..ShardState::default()
        }
    }
}

impl World {
    /// Starts all nodes of a layout, and waits until each Region has the leader that the map names. Then it writes some keys.
    pub fn laid_out(layout: &Layout) -> Self {
        let options = Options {
            stores: layout.members.list.len() as u64,
            ..Options::new(0)
        };
        let mut scene = Scene::new(options.for_sharding(), Some(PLACING));
        scene.poll_ms = 50..100;
        for id in scene.ids() {
            let node = scene.node(id);
            let mut node = node.borrow_mut();
            node.timing = TIMING;
            if id == StoreId(1) {
                node.timing.election_ticks = TIMING.loyalty_ticks;
            }
            layout.write(&mut node).expect("the disks work");
        }
        let world = Self::start(scene);
        assert!(
            *world.scene.running()[0].root() == layout.root,
            "the Root has the layout"
        );
        world.until_rest();
        world.write_fixed_keys();
        world
    }

    /// Lets time pass until idle leaders send fewer heartbeats.
    pub fn let_leaders_rest(&self) {
        self.run_ms(UNTIL_REST_MS);
    }
}

fn voter(store: StoreId) -> Member {
    Member {
        store,
        host: String::new(),
        port: 0,
        tls_port: 0,
        announced: None,
        bus_port: 0,
        voter: true,
        observer: false,
        replica_id: 0,
    }
}

/// Turns all initial members but the first few into observers.
fn write_observers(root: &Engines) -> storage::Result<()> {
    let keys = [
        keys::apply_state(FIRST_REGION),
        keys::region_state(FIRST_REGION),
    ];
    let [applied, local] =
        [root.kv.get(&keys[0])?, root.kv.get(&keys[1])?].map(Option::unwrap_or_default);
    let mut applied = RaftApplyState::decode(applied).expect("an apply state");
    let mut local = RegionLocalState::decode(local).expect("a Region");
    let conf = applied.conf_state.as_mut().expect("voters");
    conf.learners = conf
        .voters
        .split_off(conf.voters.len().min(PLACING.root_voters));
    local
        .region
        .as_mut()
        .expect("a Region")
        .observers
        .clone_from(&conf.learners);
    let mut batch = WriteBatch::new();
    for (key, value) in keys
        .into_iter()
        .zip([applied.encode_to_vec(), local.encode_to_vec()])
    {
        batch.put(key, value);
    }
    root.kv.write(batch, Durability::Synced)
}

fn write_state(engines: &Engines, region: RegionId, state: &ShardState) -> storage::Result<()> {
    let mut batch = WriteBatch::new();
    batch.put(
        keys::system_record(region, SHARD_RECORD),
        state.encode_to_vec(),
    );
    engines.kv.write(batch, Durability::Synced)
}
