//! A node without a replica asks the replicas for the leader, and for the outcome of a write.

use std::rc::Rc;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use machine::Verdict;
use node::route::Remote;
use node::route::sender::Route;
use storage::ids::{FIRST_REGION, LogIndex, RegionId, StoreId, Term};
use storage::proto::remote::{Outcome, Sight};

use super::store::Store;
use crate::sim::route::SimRoute;

impl Store {
    pub(super) fn remote(&self, region: RegionId) -> Arc<Remote> {
        let mut remotes = self.remotes.borrow_mut();
        Arc::clone(remotes.entry(region).or_insert_with(|| {
            let (root, seed) = (self.machine(FIRST_REGION), self.scene.any(0..u64::MAX));
            Arc::new(Remote::new(
                region,
                self.id,
                seed,
                root.expect("the Root").notices(),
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

    fn sight(&self, region: RegionId) -> Option<Sight> {
        self.look(region, |it| {
            let known = it.peer.status().leadership();
            Sight {
                leader: known.leader.map_or(0, StoreId::get),
                term: known.term.get(),
                epoch: Some(known.epoch),
                executed: it.peer.applied().get(),
                is_low_on_disk: false,
            }
        })
    }

    fn learn_leader(&self, region: RegionId, sight: &Sight) {
        self.remote(region).learn(sight);
        self.changed.notify_waiters();
    }

    /// Asks all replicas for the leader, in the background. A node with a replica needs no help.
    pub(super) fn look_for_leader(&self, route: &SimRoute) {
        let (Some(own), Some(remote)) = (self.scene.store(self.id), route.remote()) else {
            return;
        };
        let region = remote.id();
        for other in self.other_replicas(region) {
            if self.asked_for_leader.borrow_mut().insert((region, other)) {
                own.spawn(async move |own| {
                    let asked = own.call(other, async move |other| other.sight(region));
                    if let Ok(Some(sight)) = asked.await {
                        own.learn_leader(region, &sight);
                    }
                    own.asked_for_leader.borrow_mut().remove(&(region, other));
                });
            }
        }
    }

    /// A new leader announces itself. To keep large worlds quick, only to the nodes that have used its Region without a replica.
    pub(super) fn announce(self: &Rc<Self>, region: RegionId) {
        let has_used = |it: &Rc<Self>| it.remotes.borrow().contains_key(&region);
        let sight = self.sight(region).expect("it leads");
        for other in self.scene.running().into_iter().filter(has_used) {
            let (to, learn) = (other.id, async move |other: Rc<Self>| {
                other.learn_leader(region, &sight)
            });
            self.spawn(async move |store| store.call(to, learn).await);
        }
    }

    /// The outcome of a request. It takes until one replica is certain, or all say that they never will be.
    pub(super) async fn ask_for_verdict(&self, region: RegionId, question: Outcome) -> Verdict {
        let origin = question.origin.expect("a forwarded request");
        let answer = async move |other: Rc<Self>| {
            if question.is_dismissed {
                other.barrier(region).await.ok()?;
            }
            let machine = other.machine(region)?;
            let is_over =
                question.is_dismissed || machine.outstanding().has_passed(Term(origin.term));
            machine
                .kept_replies()
                .verdict(&origin, LogIndex(question.since), is_over)
        };
        let ask = async |other| {
            while self.other_replicas(region).contains(&other) {
                match self.call(other, answer).await {
                    Ok(Some(verdict)) => return verdict,
                    Ok(None) | Err(_) => self.scene.rest_ms(5..30).await,
                }
            }
            Verdict::Unknown
        };
        let mut answers: FuturesUnordered<_> =
            self.other_replicas(region).into_iter().map(ask).collect();
        while let Some(verdict) = answers.next().await {
            if verdict != Verdict::Unknown {
                self.scene.summary.borrow_mut().verdicts += 1;
                return verdict;
            }
        }
        Verdict::Unknown
    }
}
