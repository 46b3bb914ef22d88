//! The state that routing reads. The server and the simulation each implement both traits. No method waits or does I/O.

use std::sync::Arc;
use std::time::Duration;

use raftstore::{Leadership, Status};
use state_machine::{Call, PendingRequests};
use storage::ids::{RegionId, StoreId};
use storage::proto::command::RaftCmdResponse;
use storage::proto::shard::Owner;
use storage::shard::Owners;

use crate::route::RemoteRegion;

/// The node that a client is connected to.
pub trait NodeView {
    /// How it reaches a Region.
    type Route: Route;

    /// Its id.
    fn id(&self) -> StoreId;

    /// Its monotonic clock.
    fn now_ns(&self) -> u64;

    /// `election-hold-ms`: how long a request waits for a leader, and for its outcome.
    fn election_hold(&self) -> Duration;

    /// Whether it was removed from the cluster.
    fn was_removed(&self) -> bool;

    /// The Region of each slot, as far as it knows. The pointer changes with every update.
    fn owners(&self) -> Arc<Owners>;

    /// Updates the owners with those of a Region's refusal.
    fn learn(&self, owners: &[Owner]);

    /// The route to a Region. `None` if the Region has ended, or the node does not know it yet.
    fn route(&self, region: RegionId) -> Option<Self::Route>;

    /// The present status of a route's replica. `None` if the route is remote.
    fn status(&self, route: &Self::Route) -> Option<Status>;

    /// Whether the cluster is sharded, as far as it knows.
    fn is_sharded(&self) -> bool {
        false
    }

    /// Whether its clients may send cross-Region transactions.
    fn may_cross_regions(&self) -> bool {
        false
    }

    /// Whether a script of one slot must run as a cross-Region transaction, because it may use other keys.
    fn may_stray(&self, _script: Call<'_>) -> bool {
        false
    }

    /// Whether a script in an entry is likely enough to be undone that the rest of its pipeline should wait for its reply.
    fn may_be_undone(&self, _script: Call<'_>) -> bool {
        false
    }

    /// Notes how a script has ended in an entry.
    fn note_script_run(&self, _script: Call<'_>, _was_undone: bool) {}

    /// Raises the newest batch of cross-Region transactions that it knows to be decided, and returns it.
    fn learn_batch(&self, batch: u64) -> u64 {
        batch
    }

    /// Whether a Region has ended, or has another route than this one by now.
    fn is_outdated(&self, route: &Self::Route) -> bool {
        let now = self.route(route.region());
        now.is_none_or(|now| !Arc::ptr_eq(now.pending_requests(), route.pending_requests()))
    }
}

/// A node's route to a Region: its own replica, or else a [`RemoteRegion`].
pub trait Route: Clone {
    /// The Region.
    fn region(&self) -> RegionId;

    /// The node that leads it, if one is known.
    fn leader(&self) -> Option<StoreId>;

    /// The leader with its term and epoch. It may lag a moment behind [`Self::leader`].
    fn leadership(&self) -> Leadership;

    /// The requests that were forwarded on this route. Each route has its own table.
    fn pending_requests(&self) -> &Arc<PendingRequests>;

    /// `None` if the route is a replica.
    fn remote(&self) -> Option<&Arc<RemoteRegion>>;

    /// Whether the route is a replica that has lost its keys.
    fn is_witness(&self) -> bool {
        false
    }

    /// Records a response, so that later requests and messages are ordered after its entry.
    fn note_answer(&self, response: &RaftCmdResponse);
}
