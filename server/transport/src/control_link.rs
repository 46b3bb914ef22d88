//! Heartbeats and votes: a second Raft connection, on which they never wait behind entries. Its pings measure the network.
//!
//! Raft tolerates the reordering. Nodes of earlier releases reject this connection, so it is opened on demand. While it does not answer,
//! its messages take the raft link.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};

use os::link_health::LinkHealth;
use storage::proto::command::RaftMessage;
use storage::proto::raft::MessageType;

use crate::auth::LinkPurpose;
use crate::connection::{Connection, LinkError};
use crate::link::{self, LinkDriver, RemoteNode, TransportContext};
use crate::options::TransportOptions;
use crate::raft_link::RaftLink;

/// The sending side.
pub(crate) struct ControlLink {
    remote: Arc<RemoteNode>,
    messages: Arc<RaftLink>,
    started: Once,
}

impl ControlLink {
    pub(crate) fn new(remote: &Arc<RemoteNode>, options: &TransportOptions) -> Self {
        Self {
            remote: Arc::clone(remote),
            messages: Arc::new(RaftLink::new(remote.store, LinkPurpose::Control, options)),
            started: Once::new(),
        }
    }

    /// The state of the link. The first call opens it.
    pub(crate) fn health(self: &Arc<Self>, context: &Arc<TransportContext>) -> LinkHealth {
        self.started.call_once(|| {
            let (remote, driver) = (Arc::clone(&self.remote), Arc::clone(self));
            context
                .tasks
                .spawn(link::keep(Arc::clone(context), remote, driver));
        });
        match self.remote.round_trips.health(&context.options) {
            LinkHealth::Up { .. } if !self.remote.connected.load(Ordering::Relaxed) => {
                LinkHealth::Down
            }
            health => health,
        }
    }

    /// The queue for a message, if this link is to carry it.
    pub(crate) fn queue_for(
        &self,
        message: &RaftMessage,
        options: &TransportOptions,
    ) -> Option<&Arc<RaftLink>> {
        (is_control(message) && self.remote.round_trips.is_answering(options))
            .then_some(&self.messages)
    }
}

fn is_control(message: &RaftMessage) -> bool {
    message.message.as_ref().is_some_and(|inner| {
        matches!(
            inner.msg_type(),
            MessageType::MsgHeartbeat
                | MessageType::MsgHeartbeatResponse
                | MessageType::MsgRequestPreVote
                | MessageType::MsgRequestPreVoteResponse
                | MessageType::MsgRequestVote
                | MessageType::MsgRequestVoteResponse
        )
    })
}

impl LinkDriver for ControlLink {
    const PURPOSE: LinkPurpose = LinkPurpose::Control;

    async fn drive(&self, context: &TransportContext, connection: &mut Connection) -> LinkError {
        connection.measure(Arc::clone(&self.remote.round_trips));
        self.messages.drive(context, connection).await
    }

    /// Raft is not told, because no entry is lost.
    fn down(&self, _: &TransportContext) {
        self.messages.discard();
    }

    fn closed(&self) {
        self.messages.closed();
    }
}
