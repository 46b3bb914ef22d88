//! A node without a replica asks the replicas for the leader, and for the outcome of a write.

use std::rc::Rc;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::route::RemoteRegion;
use node::route::sender::Route;
use state_machine::Outcome;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId, Term};
use storage::proto::remote::{LeaderInfo, OutcomeQuery};

use super::Sabotage;
use super::route::SimRoute;
use super::store::Store;

impl Store {
    pub(super) fn remote(&self, region: RegionId) -> Arc<RemoteRegion> {
        let mut remotes = self.remotes.borrow_mut();
        Arc::clone(remotes.entry(region).or_insert_with(|| {
            let (root, seed) = (self.machine(FIRST_REGION), self.scene.any(0..u64::MAX));
            Arc::new(RemoteRegion::new(
                region,
                self.id,
                seed,
                root.expect("the Root").events(),
            ))
        }))
    }

    /// The other nodes that the map gives a replica of a Region.
    fn other_replicas(&self, region: RegionId) -> Vec<StoreId> {
        let root = self.root();
        let placement = root.map().placement(region).into_iter();
        let stores = placement.flat_map(|it| it.stores());
        stores.filter(|it| *it != self.id).collect()
    }

    fn leader_info(&self, region: RegionId) -> Option<LeaderInfo> {
        self.inspect(region, |it| {
            let known = it.peer().status().leadership();
            LeaderInfo {
                leader: known.leader.map_or(0, StoreId::get),
                term: known.term.get(),
                epoch: Some(known.epoch),
                executed: it.peer().applied().get(),
                is_low_on_disk: false,
            }
        })
    }

    fn learn_leader(&self, region: RegionId, leader_info: &LeaderInfo) {
        self.remote(region).learn(leader_info);
        self.changed.notify_waiters();
    }

    /// Asks all replicas for the leader, in the background. A node with a replica needs no help.
    pub(super) fn find_leader(&self, route: &SimRoute) {
        let (Some(own), Some(remote)) = (self.scene.store(self.id), route.remote()) else {
            return;
        };
        let region = remote.id();
        for other in self.other_replicas(region) {
            if self.asked_for_leader.borrow_mut().insert((region, other)) {
                own.spawn(async move |own| {
                    let asked = own.call(other, async move |other| other.leader_info(region));
                    if let Ok(Some(leader_info)) = asked.await {
                        own.learn_leader(region, &leader_info);
                    }
                    own.asked_for_leader.borrow_mut().remove(&(region, other));
                });
            }
        }
    }

    /// Announces a new leader. To keep large worlds fast, only nodes that have used the Region without a replica are notified.
    pub(super) fn announce(self: &Rc<Self>, region: RegionId) {
        let has_used = |it: &Rc<Self>| it.remotes.borrow().contains_key(&region);
        let leader_info = self.leader_info(region).expect("it leads");
        for other in self.scene.running().into_iter().filter(has_used) {
            let (to, learn) = (other.id, async move |other: Rc<Self>| {
                other.learn_leader(region, &leader_info)
            });
            self.spawn(async move |store| store.call(to, learn).await);
        }
    }

    /// Asks for the outcome of a request. Waits until one replica is certain, or all report that they never will be.
    pub(super) async fn ask_for_outcome(
        &self,
        region: RegionId,
        question: OutcomeQuery,
    ) -> Outcome {
        let origin = question.origin.expect("a forwarded request");
        let answer = async move |other: Rc<Self>| {
            if question.is_dismissed {
                other.barrier(region).await.ok()?;
            }
            let machine = other.machine(region)?;
            let is_over =
                question.is_dismissed || machine.pending_requests().has_passed(Term(origin.term));
            let since = match other.breaks(Sabotage::CallSkippedLost) {
                true => LogIndex(u64::MAX),
                false => LogIndex(question.since),
            };
            machine.kept_replies().outcome(&origin, since, is_over)
        };
        let ask = async |other| {
            while self.other_replicas(region).contains(&other) {
                match self.call(other, answer).await {
                    Ok(Some(outcome)) => return outcome,
                    Ok(None) | Err(_) => self.scene.rest_ms(5..30).await,
                }
            }
            Outcome::Unknown
        };
        let mut answers: FuturesUnordered<_> =
            self.other_replicas(region).into_iter().map(ask).collect();
        while let Some(outcome) = answers.next().await {
            if outcome != Outcome::Unknown {
                self.scene.summary.borrow_mut().remote_outcomes += 1;
                return outcome;
            }
        }
        Outcome::Unknown
    }
}
