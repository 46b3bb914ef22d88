//! Reaches a Region without a replica of it.
//!
//! Requests go to the leader, as from a follower. A follower learns the following from its log; this node asks the replicas instead:
//!
//! | information | source | if the node that is asked fails |
//! |---|---|---|
//! | the leader | a new leader announces itself. After a refusal, all replicas are asked | the others answer |
//! | the outcome of a write whose leader does not answer | all replicas keep the response (`state_machine::request::kept_replies`) | the others answer |
//! | whether a watched key has changed | a remote watch at one replica (`route::watch`) | EXEC answers null |
//! | messages, key events and invalidations | a feed from the leader (`services::feeds`) | the next leader goes on |
//!
//! An idle node asks nothing. `state` holds this node's knowledge of the Region, and `answer` is the replicas' side.

mod answer;
mod state;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use state_machine::Outcome;
use storage::ids::{LogIndex, RegionId, StoreId};
use storage::proto::remote::outcome_reply::Is;
use storage::proto::remote::{self as pb, LeaderInfo, LeaderQuery, OutcomeQuery};
use tokio::time::{sleep, timeout};

use super::{Regions, Target};
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure};
use crate::rpc::Rpc;
use crate::rpc::remote::{announce_leader, get_leader, get_outcome};

pub use state::RemoteRegion;

/// The delay between two queries for an outcome to a node that does not respond.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout for asking a leader about its disks. A slower leader may be frozen.
const LEADER_QUERY_TIMEOUT: Duration = Duration::from_millis(250);

fn leader_info_of(region: &Region) -> LeaderInfo {
    let known = region.leadership();
    LeaderInfo {
        leader: known.leader.map_or(0, StoreId::get),
        term: known.term.get(),
        epoch: Some(known.epoch),
        executed: region.events().executed().get(),
        is_low_on_disk: region.is_low_on_disk(),
    }
}

impl Regions {
    /// Asks the leader, and waits through an election. The question may be answered twice.
    pub(super) async fn ask_leader_of<Q, R: prost::Message + Default>(
        &self,
        target: &Target,
        question: fn(RegionId, Q) -> Rpc<R>,
        query: Q,
    ) -> Result<R, Failure> {
        let question = &question(target.id(), query);
        let attempt = |leader: Option<StoreId>| async move {
            let leader = leader.ok_or(AGAIN)?;
            let asked = question.call(&self.store, leader);
            target.answer_of(leader, asked).await
        };
        self.retry_at_leader(target, attempt).await
    }

    /// Returns an index that covers every write acknowledged in a Region. Its leader is known afterwards. With `syncs`, all replicas are
    /// asked to sync their logs up to that index.
    pub async fn confirm(
        &self,
        remote: &Arc<RemoteRegion>,
        syncs: bool,
    ) -> Result<LogIndex, Failure> {
        let (target, confirms) = (Target::Remote(Arc::clone(remote)), true);
        let query = LeaderQuery { confirms, syncs };
        let leader_info = self.ask_leader_of(&target, get_leader, query).await?;
        remote.learn(&leader_info);
        Ok(LogIndex(leader_info.executed))
    }

    /// Whether a Region's disks are too full to take slots. Without placement, all Regions share the disks. False if no leader responds.
    pub async fn lacks_room_for_slots(&self, id: RegionId) -> bool {
        let Some(target) = self.target(id).filter(|_| self.remote(id).is_some()) else {
            return self.any(Region::is_low_on_disk);
        };
        match target.leader() {
            Some(leader) if leader != self.store.id => {
                let question = get_leader(id, LeaderQuery::default());
                let answer =
                    timeout(LEADER_QUERY_TIMEOUT, question.call(&self.store, leader)).await;
                matches!(answer, Ok(Ok(leader_info)) if leader_info.is_low_on_disk)
            }
            _ => target
                .replica()
                .is_some_and(|region| region.is_low_on_disk()),
        }
    }

    /// Asks all replicas for the leader, in the background. Does nothing if the route is a local replica.
    pub fn find_leader(&self, target: &Target) {
        let Target::Remote(remote) = target else {
            return;
        };
        for store in remote.placement().stores() {
            if store != self.store.id && remote.asked.lock().insert(store) {
                let (own, remote) = (Arc::clone(&self.store), Arc::clone(remote));
                self.store.background.spawn(async move {
                    let question = get_leader(remote.id, LeaderQuery::default());
                    if let Ok(leader_info) = question.call(&own, store).await {
                        remote.learn(&leader_info);
                    }
                    remote.asked.lock().remove(&store);
                });
            }
        }
    }

    /// Tells all nodes that this one leads a Region. Otherwise they would go on sending requests to a leader that is frozen.
    pub(super) fn announce(&self, region: &Region) {
        let (id, leader_info) = (region.id(), leader_info_of(region));
        for store in self.store.others() {
            let own = Arc::clone(&self.store);
            // A node that misses the announcement asks later.
            let notify = async move { announce_leader(id, leader_info).call(&own, store).await };
            self.store.background.spawn(notify);
        }
    }

    /// Asks the replicas for a request's outcome. Waits until one is certain, or all report that they never will be.
    pub(super) async fn ask_for_outcome(
        &self,
        remote: &RemoteRegion,
        outcome: OutcomeQuery,
    ) -> Outcome {
        let question = &get_outcome(remote.id, outcome);
        let ask = |store| async move {
            loop {
                match question.call(&self.store, store).await {
                    Ok(pb::OutcomeReply { is: Some(is) }) => return is,
                    Ok(_) => {}
                    Err(_)
                        if self.was_removed() || remote.placement().replica_of(store).is_none() =>
                    {
                        return Is::Unknown(Default::default());
                    }
                    Err(_) => sleep(RETRY_INTERVAL).await,
                }
            }
        };
        let placement = remote.placement();
        let others = placement.stores().filter(|store| *store != self.store.id);
        let mut answers: FuturesUnordered<_> = others.map(ask).collect();
        loop {
            tokio::select! {
                answer = answers.next() => match answer {
                    Some(Is::Executed(response)) => return Outcome::Executed(response),
                    Some(Is::Lost(_)) => return Outcome::Lost,
                    Some(Is::Unknown(_)) => {}
                    None => return Outcome::Unknown,
                },
                () = remote.ended() => return Outcome::Unknown,
            }
        }
    }
}
