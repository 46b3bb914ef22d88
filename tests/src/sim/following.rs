//! Makes the members and leaders of Regions follow the Root's map. [`follow_root`] and [`leaders`] decide. New nodes ask to be added.

use std::rc::Rc;

use node::route::shard_request;
use ops::cluster::follow_root::{self, MembershipAction};
use ops::sharding::leaders;
use raftstore::Status;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::command::{MemberAction, Request};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Empty, Leaving};

use super::members::change_request;
use super::store::Store;

/// A failed leadership transfer costs the lease, so the next transfer waits this long.
const TRANSFER_PAUSE_NS: u64 = 300_000_000;

impl Store {
    /// The duties of a Region's leader. Runs as long as the replica exists.
    pub(super) async fn lead(self: Rc<Self>, region: RegionId) -> Option<()> {
        let mut next_transfer_ns = 0;
        loop {
            self.scene.until_next_poll().await;
            if !self.leads(region) {
                continue;
            }
            let (status, root) = (self.inspect(region, |it| it.peer().status())?, self.root());
            let (map, now_ns) = (root.map(), self.now().monotonic_ns);
            let may_hand_over = || map.is_wanted && !map.is_paused && map.is_free(region);
            if let Some(step) = self.next_for_members(&status) {
                self.take(&status, step).await;
            } else if let Some(to) = leaders::named_successor(map, &status)
                && may_hand_over()
                && now_ns >= next_transfer_ns
            {
                self.with_router(region, |router| router.transfer_leader(to));
                next_transfer_ns = now_ns + TRANSFER_PAUSE_NS;
            }
            if map.placement(region).is_some() {
                self.send_catalog(region).await;
            }
        }
    }

    fn next_for_members(&self, status: &Status) -> Option<MembershipAction> {
        follow_root::next_step(&self.root(), status, |region| self.members(region))
    }

    /// Carries out an action, if it is still right once this node has caught up. Unlike the server, it gives up a removal at once.
    async fn take(self: &Rc<Self>, status: &Status, step: MembershipAction) -> Option<()> {
        let region = status.region;
        if let (FIRST_REGION, MembershipAction::Remove(_)) = (region, step) {
            for other in self.regions().split_off(1) {
                if self.inspect(other, |it| it.replica_id)? == 0 {
                    self.barrier(other).await.ok()?;
                    self.save(other).await?;
                }
            }
        }
        self.barrier(FIRST_REGION).await.ok()?;
        self.next_for_members(status).filter(|it| *it == step)?;
        tracing::info!(target: "sim", "{} leads Region {region}: {step:?}", self.id);
        let change = |change| follow_root::change_request(status, &self.root_members(), change);
        let request = match step {
            MembershipAction::Add(store, replica_id) => {
                change((MemberAction::AddLearner, store, replica_id))
            }
            MembershipAction::Remove(store) => change((MemberAction::Remove, store, 0)),
            MembershipAction::FollowSites => change((MemberAction::SetSites, self.id, 0)),
            MembershipAction::ReplicaAdded(replica_id) => {
                return self.report(status, Action::ReplicaAdded(replica_id)).await;
            }
            MembershipAction::ReplicaRemoved(replica_id) => {
                return self
                    .report(status, Action::ReplicaRemoved(replica_id))
                    .await;
            }
            MembershipAction::HandOver(to) => {
                return self.with_router(region, |router| router.transfer_leader(to));
            }
            MembershipAction::Finish(store) | MembershipAction::GiveUp(store) => {
                let over = Leaving {
                    store: store.get(),
                    is_over: true,
                };
                shard_request(FIRST_REGION, Action::Leaving(over), 0)
            }
        };
        self.propose(region, request).await.ok().map(drop)
    }

    /// Reports a change of members to the Root, once the change is synced and in a checkpoint.
    async fn report(self: &Rc<Self>, status: &Status, news: Action) -> Option<()> {
        let inspect = Request {
            made_for: Some(Box::new(status.leadership().made_for(true))),
            ..shard_request(status.region, Action::GetState(Empty {}), 0)
        };
        self.propose(status.region, inspect).await.ok()?;
        self.save(status.region).await?;
        self.propose_shard_command(FIRST_REGION, news, 0)
            .await
            .map(drop)
    }

    /// A node that knows no members asks any other node to add it, until its first snapshot arrives.
    pub(super) async fn join(self: Rc<Self>) {
        let mut request = change_request(&[(MemberAction::AddLearner, self.id.get())]);
        self.node()
            .site
            .clone_into(&mut request.membership.get_or_insert_default().site);
        while self.root_members().list.is_empty() {
            let (ids, request) = (self.scene.ids(), request.clone());
            let other = ids[self.scene.any(0..ids.len() as u64) as usize];
            let add = async move |other: Rc<Self>| other.log_in(FIRST_REGION, request).await;
            // The arrival of the snapshot shows whether the request has worked.
            let _ = self.call(other, add).await;
            self.scene.rest_ms(50..150).await;
        }
    }
}
