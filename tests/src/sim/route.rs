//! The route to a Region that the world gives to the server's [`RequestSender`].

use std::sync::Arc;
use std::time::Duration;

use node::route::RemoteRegion;
use node::route::sender::{RequestSender, Route};
use raftstore::Leadership;
use state_machine::PendingRequests;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::RaftCmdResponse;
use transport::ForwardError;

use super::Sabotage;
use super::replica::Running;

/// `election-hold-ms`: how long a request waits for a leader, and for its outcome.
pub(super) const HOLD: Duration = Duration::from_secs(2);

pub(super) type Sender = RequestSender<'static, SimRoute>;

#[derive(Clone)]
pub(super) enum SimRoute {
    /// A local replica, with its leader at the time of the lookup. A simulated attempt begins at that same time.
    Replica(Leadership, Arc<PendingRequests>),
    Remote(Arc<RemoteRegion>),
}

impl SimRoute {
    pub(super) fn of(replica: &Running) -> Self {
        let pending_requests = Arc::clone(replica.machine.pending_requests());
        Self::Replica(replica.peer().status().leadership(), pending_requests)
    }
}

impl Route for SimRoute {
    fn region(&self) -> RegionId {
        self.leadership().region
    }

    fn leader(&self) -> Option<StoreId> {
        self.leadership().leader
    }

    fn leadership(&self) -> Leadership {
        match self {
            Self::Replica(known, _) => *known,
            Self::Remote(remote) => remote.leadership(),
        }
    }

    fn pending_requests(&self) -> &Arc<PendingRequests> {
        match self {
            Self::Replica(_, pending_requests) => pending_requests,
            Self::Remote(remote) => remote.pending_requests(),
        }
    }

    fn remote(&self) -> Option<&Arc<RemoteRegion>> {
        match self {
            Self::Replica(..) => None,
            Self::Remote(remote) => Some(remote),
        }
    }

    fn note_answer(&self, response: &RaftCmdResponse) {
        self.remote().inspect(|remote| remote.note_answer(response));
    }
}

/// The error that a link reports. With [`Sabotage::SendTwice`] it claims that an unanswered request was never sent.
pub(super) fn reported(error: ForwardError, sabotage: Sabotage) -> ForwardError {
    match (error, sabotage) {
        (ForwardError::Unknown, Sabotage::SendTwice) => ForwardError::NotSent,
        (error, _) => error,
    }
}
