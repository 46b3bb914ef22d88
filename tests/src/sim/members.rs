//! Membership changes: new nodes, promotions, removals and joint changes. Also the final checks of the members.

use raftstore::Members;
use storage::proto::command::{MemberAction, MemberStep, MembershipChange, Request};
use storage::proto::store::StoreAddress;

use super::World;

/// The request for a change of members.
pub(super) fn change_request(steps: &[(MemberAction, u64)]) -> Request {
    let step = |&(action, id): &(MemberAction, u64)| MemberStep {
        replica_id: 0,
        action: action.into(),
        store: Some(StoreAddress {
            store_id: id,
            host: format!("store-{id}"),
            port: 6379,
            bus_port: 16379,
            ..StoreAddress::default()
        }),
    };
    let steps = steps.iter().map(step).collect();
    Request {
        membership: Some(Box::new(MembershipChange {
            steps,
            ..MembershipChange::default()
        })),
        ..Request::default()
    }
}

impl World {
    /// The ids of all nodes, members or not.
    pub fn stores(&self) -> Vec<u64> {
        self.scene.ids().iter().map(|store| store.get()).collect()
    }

    /// Starts a joining node with an empty disk, and returns its id. It is not a member yet.
    pub fn spawn(&self) -> u64 {
        let id = self.scene.add_node(Vec::new()).get();
        self.restart(id);
        id
    }

    /// Asks `store` for a change of members, without waiting.
    pub fn change(&self, store: u64, steps: &[(MemberAction, u64)]) {
        tracing::info!(target: "sim", "{store} is asked for {steps:?}");
        self.propose_and_forget(store, change_request(steps));
    }

    /// Repeats the request until `done` is true. A change is refused while another one is under way, and by a leader that does not yet
    /// know which members respond.
    ///
    /// # Panics
    /// When it is not done in time.
    pub fn change_until(
        &self,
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
        self.try_root(store, |it| Members::clone(it.peer().members()))
    }

    /// The members of the newest configuration that any running node has.
    pub(super) fn newest_members(&self) -> Members {
        let known = self.stores().into_iter().filter_map(|it| self.members(it));
        known
            .max_by_key(|members| (members.conf_ver, members.list.len()))
            .unwrap_or_default()
    }

    /// The nodes of the newest configuration.
    pub(super) fn member_ids(&self) -> Vec<u64> {
        let members = self.newest_members();
        members.list.iter().map(|it| it.store.get()).collect()
    }

    /// Removes the members that have lost their disk.
    pub(super) fn remove_lost(&self) {
        for _ in 0..100 {
            let mut members = self.member_ids().into_iter();
            let Some(lost) = members.find(|it| self.with_node(*it, |node| node.is_lost)) else {
                return;
            };
            let leader = self.elect();
            self.change(leader, &[(MemberAction::Remove, lost)]);
            self.run_ms(200);
        }
        panic!(
            "a node that has lost its disk cannot be removed:\n{}",
            self.describe()
        );
    }

    /// Waits until no change is under way and every learner has been promoted.
    pub(super) fn settle_members(&self) {
        self.run_until(
            60_000,
            "every member votes, and knows all others",
            |world| {
                let newest = world.newest_members();
                let same = |store: &u64| world.members(*store).as_ref() == Some(&newest);
                !newest.is_joint
                    && newest.list.iter().all(|member| member.voter)
                    && world.member_ids().iter().all(same)
            },
        );
    }
}
