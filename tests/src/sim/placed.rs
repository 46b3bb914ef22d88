//! The methods that tests call on a placed cluster, whose nodes come and go.

use std::rc::Rc;

use ops::sharding::placement::{NodeHealth, NodeInfo};
use storage::ids::{FIRST_REGION, RegionId, StoreId, Term};
use storage::proto::command::Request;
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Map, MoveReplica, Placement};
use storage::shard::slot_of;

use super::World;
use super::client::key_name;
use super::node::End;
use super::scene::Scene;
use super::{Client, Options, Outcome};

/// The settings of a placed cluster.
#[derive(Clone, Copy, Debug)]
pub struct Placing {
    /// `shard-replicas` at first.
    pub replicas: u32,
    /// The number of zones, which nodes are assigned to in turn. 0 means no zones.
    pub zones: u64,
    /// `shard-replace-after`.
    pub replace_after_ms: u64,
    /// `root-voters`.
    pub root_voters: usize,
}

impl Placing {
    /// A responsive node, as the balancer sees it.
    pub(super) fn node(self, store: StoreId) -> NodeInfo {
        let zone = store.get().checked_rem(self.zones);
        NodeInfo {
            zone: zone.map(|it| it.to_string()).unwrap_or_default(),
            health: NodeHealth::Up,
            is_standby: false,
        }
    }
}

impl World {
    /// Like [`Self::with_keys`], but the Regions are placed once the cluster is sharded. This world takes no consistent cuts.
    pub fn placed(options: Options, placing: Placing) -> Self {
        Self::bootstrap(Scene::new(options.for_sharding(), Some(placing)))
    }

    /// Starts a new node, which asks to be added.
    pub(super) fn add_store(&self) {
        self.scene.start(self.scene.add_node(Vec::new()));
        self.scene.summary.borrow_mut().joined += 1;
    }

    /// Permanently stops the nodes whose removal is complete, as an operator would.
    pub(super) fn retire_removed(&self) {
        let Some(leader) = self.leader_of(FIRST_REGION.get()).map(|id| self.store(id)) else {
            return;
        };
        // Otherwise the members may be newer than the map.
        let has_executed_all = leader.inspect(FIRST_REGION, |it| {
            it.peer().applied() == it.peer().storage().last_index()
        });
        let (members, root) = (leader.root_members(), leader.root());
        for id in self.scene.ids() {
            if has_executed_all == Some(true)
                && id < members.next_store
                && members.excludes(id)
                && !root.map().leaving.contains(&id.get())
            {
                self.scene.remove_node(id);
                self.scene.summary.borrow_mut().removed += 1;
            }
        }
    }

    /// Cuts a node's power, and waits until the map has moved all its replicas away. The node returns when the cluster comes to rest.
    pub fn lose(&self, store: u64) {
        self.crash(store);
        // Report the node as unreachable, as its broken links would. Otherwise an observer is missed only at its turn.
        for other in self.scene.running() {
            other.with_router(FIRST_REGION, |router| {
                router.report_unreachable(StoreId(store))
            });
        }
        let has_replica = |it: &Placement| it.replica_of(StoreId(store)).is_some();
        let witness = Rc::clone(&self.scene.running()[0]);
        let mut looked_at = None;
        self.wait_for("a Store is replaced", || {
            let root = witness.root();
            looked_at.replace(root.map().revision) != Some(root.map().revision)
                && !root.map().placements.values().any(has_replica)
        });
    }

    /// Cuts the power of all voters of the Root. They lose every unsynced write.
    pub fn cut_power_of_voters(&self) {
        let members = self.scene.running()[0].root_members();
        for voter in members.list.iter().filter(|it| it.voter) {
            self.scene.end(voter.store, &End::AllUnsyncedLost);
        }
    }

    /// Logs an entry in the Root that changes nothing. After a change the balancer would propose a shard command, which syncs the log.
    pub fn log_in_the_root(&self) {
        let entry = Request::default();
        let logged = self.complete(async move |store| store.log_in(FIRST_REGION, entry).await);
        assert!(logged.is_ok(), "the entry is logged");
    }

    /// Lets time pass until every running node has applied the Root's log as far as the most advanced node has now.
    pub fn until_all_have_executed_the_root(&self) {
        let applied = || {
            let stores = self.scene.running().into_iter();
            stores.filter_map(|store| store.inspect(FIRST_REGION, |it| it.peer().applied()))
        };
        let (newest, begun) = (applied().max(), self.age());
        self.wait_for("all have executed the Root", || applied().min() >= newest);
        assert_eq!((self.age() - begun).as_secs(), 0, "a Store has lagged");
    }

    /// The Region that has a register. The Root, if no node runs that could tell.
    pub fn region_of(&self, key: u8) -> u64 {
        let slot = slot_of(key_name(key).as_bytes());
        let running = self.scene.running();
        (running.first()).map_or(FIRST_REGION.get(), |it| it.root().owners().of(slot).region)
    }

    /// The nodes that have a replica of a Region.
    pub fn stores_with(&self, region: u64) -> Vec<u64> {
        let mut stores = self.scene.running();
        stores.retain(|it| it.machine(RegionId(region)).is_some());
        stores.iter().map(|it| it.id.get()).collect()
    }

    /// Moves a replica from `from` to `to` in the map, as the balancer would. Waits until the Root has executed that.
    pub fn move_replica(&self, region: u64, from: u64, to: u64) {
        let action = Action::MoveReplica(MoveReplica {
            region,
            from,
            to,
            ..MoveReplica::default()
        });
        // The command takes effect only once the Region's previous change is complete.
        self.complete(async move |store| {
            loop {
                let revision = store.root().map().revision;
                match store
                    .propose_shard_command_once(FIRST_REGION, action.clone(), revision)
                    .await
                {
                    Some(outcome) if outcome.took_effect => return,
                    _ => store.scene.until_next_poll().await,
                }
            }
        });
    }

    /// Makes the node `to` the leader of a Region.
    pub fn hand_over(&self, region: u64, to: u64) {
        self.store(self.leader_of(region).expect("a leader"))
            .with_router(RegionId(region), |router| {
                router.transfer_leader(StoreId(to))
            });
        self.wait_for("a transfer", || self.leader_of(region) == Some(to));
    }

    /// Pauses `stores` for `ms` and runs `meanwhile`, which must take less than that. Then lets the remaining time pass.
    pub fn freeze(&self, stores: &[u64], ms: u64, meanwhile: impl FnOnce()) {
        let end_ns = self.scene.tasks.time_ns() + ms * 1_000_000;
        stores.iter().for_each(|store| self.pause(*store, ms));
        meanwhile();
        let left_ns = end_ns.checked_sub(self.scene.tasks.time_ns());
        self.run_ms(left_ns.expect("they still stand still") / 1_000_000);
    }

    /// Whether a Region's leader has its lease.
    pub fn has_leader_lease(&self, region: u64) -> bool {
        self.leader_of(region)
            .is_some_and(|it| self.store(it).has_lease(RegionId(region)))
    }

    /// The term of a Region's leader.
    pub fn term_of(&self, region: u64) -> Option<Term> {
        self.store(self.leader_of(region)?)
            .inspect(RegionId(region), |it| it.peer().term())
    }

    /// The Root's leader, as this node knows it.
    pub fn leader_at(&self, store: u64) -> Option<u64> {
        let known = self
            .store(store)
            .inspect(FIRST_REGION, |it| it.peer().leader_store());
        known.flatten().map(StoreId::get)
    }

    /// The map, as this node has executed it.
    pub fn map_at(&self, store: u64) -> Map {
        self.store(store).root().map().clone()
    }

    /// GET of a register, by a client of this node.
    pub fn read_at(&self, store: u64, key: u8) -> Outcome {
        self.complete_at(&self.store(store), async move |store| {
            store.perform(key, Client::Read).await
        })
    }
}
