//! Membership changes: new nodes, promotions, removals and joint changes. Also the final checks of the members.

use raftstore::{Members, Proposal};
use storage::ids::StoreId;
use storage::proto::command::{MemberAction, MemberStep, MembershipChange, Request};
use storage::proto::store::StoreAddress;

use super::node::Node;
use super::world::World;

impl World {
    /// The ids of all nodes, members or not.
    pub fn stores(&self) -> Vec<u64> {
        self.nodes.keys().map(|store| store.get()).collect()
    }

    /// Starts a joining node with an empty disk, and returns its id. It is not a member yet.
    pub fn spawn(&mut self) -> u64 {
        let id = self
            .nodes
            .keys()
            .next_back()
            .map_or(1, |last| last.get() + 1);
        let (store, retention) = (StoreId(id), self.options.log_retention_bytes);
        let durability = self.options.durability;
        let node = Node::new(store, Vec::new(), retention, durability, &mut self.rng);
        self.nodes.insert(store, node);
        self.set_memory_only(id, self.options.memory_only);
        self.restart(id);
        id
    }

    /// Asks `store` for a change of members, without waiting.
    pub fn change(&mut self, store: u64, steps: &[(MemberAction, u64)]) {
        tracing::info!(target: "sim", "{store} is asked for {steps:?}");
        let step = |&(action, id): &(MemberAction, u64)| MemberStep {
            replica_id: 0,
            action: action.into(),
            store: Some(StoreAddress {
                store_id: id,
                host: format!("store-{id}"),
                port: 6379,
                bus_port: 16379,
                tls_port: 0,
                announced: None,
            }),
        };
        let request = Request {
            membership: Some(Box::new(MembershipChange {
                steps: steps.iter().map(step).collect(),
            })),
            ..Request::default()
        };
        let proposal = Proposal {
            header: None,
            request,
            // A caller that wants to wait polls the members.
            callback: Box::new(|_| {}),
        };
        self.with_router(StoreId(store), |it| it.propose(proposal));
        self.settle(StoreId(store));
    }

    /// Repeats the request until `done` is true. A change is refused while another one is under way, and by a leader that does not yet
    /// know which members respond.
    ///
    /// # Panics
    /// When it is not done in time.
    pub fn change_until(
        &mut self,
        leader: u64,
        steps: &[(MemberAction, u64)],
        done: impl Fn(&Self) -> bool,
    ) {
        for _ in 0..100 {
            if done(self) {
                return;
            }
            self.change(leader, steps);
            self.run_ms(100);
        }
        panic!("{steps:?} is not done:\n{}", self.describe());
    }

    /// The voters as this node knows them. Empty while it is down.
    pub fn voters(&self, store: u64) -> Vec<u64> {
        let members = self.members(store).unwrap_or_default();
        let voters = members.list.iter().filter(|member| member.voter);
        voters.map(|member| member.store.get()).collect()
    }

    /// The members as this node knows them; `None` while it is down.
    pub fn members(&self, store: u64) -> Option<Members> {
        let running = self.nodes[&StoreId(store)].running.as_ref()?;
        Some(Members::clone(running.peer().members()))
    }

    /// The members of the newest configuration that any running node has.
    pub(super) fn newest_members(&self) -> Members {
        let known = self
            .nodes
            .keys()
            .filter_map(|store| self.members(store.get()));
        known
            .max_by_key(|members| (members.conf_ver, members.list.len()))
            .unwrap_or_default()
    }

    /// The nodes of the newest configuration.
    pub(super) fn member_nodes(&self) -> Vec<&Node> {
        let members = self.newest_members();
        let nodes = self.nodes.values();
        nodes
            .filter(|node| members.get(node.store).is_some())
            .collect()
    }

    /// Removes the members that have lost their disk.
    pub(super) fn remove_lost(&mut self) {
        for _ in 0..100 {
            let members = self.member_nodes();
            let lost = members.iter().find(|node| node.is_lost);
            let Some(lost) = lost.map(|node| node.store.get()) else {
                return;
            };
            let leader = self.elect();
            self.change(leader, &[(MemberAction::Remove, lost)]);
            self.run_ms(200);
        }
        panic!(
            "seed {}: a Store that has lost its disk cannot be removed:\n{}",
            self.options.seed,
            self.describe()
        );
    }

    /// Waits until no change is under way and every learner has been promoted.
    pub(super) fn settle_members(&mut self) {
        self.run_until(
            60_000,
            "every member votes, and knows all others",
            |world| {
                let newest = world.newest_members();
                let same = |node: &&Node| world.members(node.store.get()).as_ref() == Some(&newest);
                !newest.is_joint
                    && newest.list.iter().all(|member| member.voter)
                    && world.member_nodes().iter().all(same)
            },
        );
    }
}
