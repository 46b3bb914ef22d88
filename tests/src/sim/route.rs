//! The route to a Region as both worlds show it to the server's [`RequestSender`].

use std::sync::Arc;
use std::time::Duration;

use machine::Outstanding;
use node::route::Remote;
use node::route::sender::{RequestSender, Route};
use raftstore::Leadership;
use storage::ids::{RegionId, StoreId};
use storage::proto::command::RaftCmdResponse;
use transport::ForwardError;

use super::Sabotage;
use super::node::Running;

/// `election-hold-ms`: how long a request waits for a leader, and for its outcome.
pub(super) const HOLD: Duration = Duration::from_secs(2);

pub(super) type Sender = RequestSender<'static, SimRoute>;

#[derive(Clone)]
pub(super) enum SimRoute {
    /// With its leader at the moment of the lookup. A simulated attempt begins in that same moment.
    Replica(Leadership, Arc<Outstanding>),
    Remote(Arc<Remote>),
}

impl SimRoute {
    pub(super) fn of(replica: &Running) -> Self {
        let outstanding = Arc::clone(replica.machine.outstanding());
        Self::Replica(replica.peer.status().leadership(), outstanding)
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

    fn outstanding(&self) -> &Arc<Outstanding> {
        match self {
            Self::Replica(_, outstanding) => outstanding,
            Self::Remote(remote) => remote.outstanding(),
        }
    }

    fn remote(&self) -> Option<&Arc<Remote>> {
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
