//! The two ways in which a node reaches a Region.

use std::sync::Arc;

use raftstore::Leadership;
use state_machine::PendingRequests;
use storage::ids::{RegionId, StoreId, Term};
use storage::proto::command::RaftCmdResponse;

use super::Regions;
use super::remote::RemoteRegion;
use super::sender::{NodeView, Route};
use crate::region::Region;
use crate::region::failure::{AGAIN, Failure};

/// This node's route to a Region.
#[derive(Clone)]
pub enum Target {
    /// Through the local replica, which follows the log.
    Replica(Arc<Region>),
    /// Through other nodes: this node has no replica, or its replica is joining, is leaving, or has lost its keys.
    Remote(Arc<RemoteRegion>),
}

impl Target {
    /// The Region.
    pub fn id(&self) -> RegionId {
        match self {
            Self::Replica(region) => region.id(),
            Self::Remote(remote) => remote.id(),
        }
    }

    /// The local replica, if the route uses it.
    #[inline]
    pub fn replica(&self) -> Option<&Arc<Region>> {
        match self {
            Self::Replica(region) => Some(region),
            Self::Remote(_) => None,
        }
    }

    /// Like [`Self::replica`], unless that is a witness which another node leads. Its scripts and its catalog may be out of date.
    pub(super) fn current_replica(&self) -> Option<&Arc<Region>> {
        self.replica().filter(|it| !it.is_witness() || it.leads())
    }

    /// The node of the leader, if one is known.
    #[inline]
    pub fn leader(&self) -> Option<StoreId> {
        match self {
            Self::Replica(region) => region.leader(),
            Self::Remote(remote) => remote.leadership().leader,
        }
    }

    /// The leader with its term and epoch.
    pub fn leadership(&self) -> Leadership {
        match self {
            Self::Replica(region) => region.leadership(),
            Self::Remote(remote) => remote.leadership(),
        }
    }

    /// Ready when the known leader differs from `leader`.
    pub async fn until_other_leader(&self, leader: Option<StoreId>) {
        match self {
            Self::Replica(region) => {
                // If the Peer has stopped, there is nothing to wait for.
                let _ = region
                    .subscribe_leader()
                    .wait_for(|now| *now != leader)
                    .await;
            }
            Self::Remote(remote) => remote.until(|known| known.leader != leader).await,
        }
    }

    /// Ready when another node is known to lead. The link to a frozen or cut-off `leader` breaks only seconds later.
    pub(super) async fn until_successor(&self, leader: StoreId) {
        let is_other = |now: &Option<StoreId>| now.is_some_and(|it| it != leader);
        match self {
            Self::Replica(region) => {
                let has_stopped = region.subscribe_leader().wait_for(is_other).await.is_err();
                if has_stopped {
                    std::future::pending().await
                }
            }
            Self::Remote(remote) => remote.until(|known| is_other(&known.leader)).await,
        }
    }

    /// Awaits the response of `leader` to a question that changes nothing. If a successor appears first, the caller must try again.
    pub async fn answer_of<T, E: Into<Failure>>(
        &self,
        leader: StoreId,
        asked: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            answer = asked => answer.map_err(Into::into),
            () = self.until_successor(leader) => Err(AGAIN),
        }
    }

    /// Ready when the `leader` of `term` has a successor. For a remote Region, that may be the same node in a later term.
    pub(super) async fn until_replaced(&self, leader: StoreId, term: Term) {
        match self {
            Self::Replica(_) => self.until_successor(leader).await,
            Self::Remote(remote) => remote.until(|known| known.term > term).await,
        }
    }
}

impl Route for Target {
    fn region(&self) -> RegionId {
        self.id()
    }

    fn leader(&self) -> Option<StoreId> {
        Self::leader(self)
    }

    fn leadership(&self) -> Leadership {
        Self::leadership(self)
    }

    fn pending_requests(&self) -> &Arc<PendingRequests> {
        match self {
            Self::Replica(region) => region.pending_requests(),
            Self::Remote(remote) => remote.pending_requests(),
        }
    }

    fn remote(&self) -> Option<&Arc<RemoteRegion>> {
        match self {
            Self::Replica(_) => None,
            Self::Remote(remote) => Some(remote),
        }
    }

    fn is_witness(&self) -> bool {
        self.replica().is_some_and(|it| it.is_witness())
    }

    fn note_answer(&self, response: &RaftCmdResponse) {
        match self {
            Self::Replica(region) => region.note_answer(response),
            Self::Remote(remote) => remote.note_answer(response),
        }
    }
}

impl Regions {
    /// The route to a Region. `None` if it has ended, or this node does not know it yet.
    pub fn target(&self, id: RegionId) -> Option<Target> {
        match (self.get(id), self.remote(id)) {
            // A witness executes no writes, so only a feed can bring their invalidations.
            (Some(region), Some(remote))
                if (remote.is_taken_here() && !region.is_witness()) || region.leads() =>
            {
                Some(Target::Replica(region))
            }
            (_, Some(remote)) => Some(Target::Remote(remote)),
            (region, None) => region.map(Target::Replica),
        }
    }

    /// This node's replica of a Region, if the route uses it.
    pub fn replica(&self, id: RegionId) -> Option<Arc<Region>> {
        self.target(id)?.replica().cloned()
    }

    /// The routes to all Regions that this node knows, the Root first.
    pub fn targets(&self) -> Vec<Target> {
        let root = self.root.shard();
        root.map()
            .region_ids()
            .filter_map(|id| self.target(id))
            .collect()
    }

    /// Runs `work` with the route to a Region, and again if the route changes. [`Failure::Elsewhere`] if there is no route.
    pub(super) async fn with_target<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        id: RegionId,
        work: impl Fn(Target) -> F,
    ) -> Result<T, Failure> {
        loop {
            let target = self.target(id).ok_or(Failure::Elsewhere)?;
            match work(target.clone()).await {
                Err(Failure::Elsewhere) if self.is_outdated(&target) => {}
                outcome => return outcome,
            }
        }
    }
}
