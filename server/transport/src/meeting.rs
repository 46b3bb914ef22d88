//! A meeting: a short connection on which two nodes that know the secret tell each other about their clusters.
//!
//! Unlike the other purposes, it succeeds whatever the ids of the nodes and of their clusters are. So two clusters that reject each other's
//! links can still find out which of them must stop.

use bytes::{Buf, BufMut};
use storage::ids::StoreId;
use tokio::time::timeout;

use crate::auth::LinkPurpose;
use crate::frame::FrameKind;
use crate::handshake::{HandshakeError, read_frame, write_frame};
use crate::link::{self, DialError, RemoteNode, TransportContext};
use crate::socket::LinkSocket;

/// The length of an encoded [`ClusterStanding`].
pub(crate) const STANDING_BYTES: usize = 16 + 8 + 8 + 1;

/// What a node tells about its cluster in a meeting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterStanding {
    /// The id that the cluster uses in handshakes.
    pub cluster_id: [u8; 16],
    /// Its settled identity, if it has one.
    pub identity: Option<u64>,
    /// The member that the node takes the other side for, if any.
    pub expected_member: Option<StoreId>,
    /// Whether the node knows a leader, so that the cluster has a quorum.
    pub has_leader: bool,
}

impl ClusterStanding {
    fn encode(self) -> [u8; STANDING_BYTES] {
        let mut bytes = [0; STANDING_BYTES];
        let mut out = &mut bytes[..];
        out.put_slice(&self.cluster_id);
        out.put_u64_le(self.identity.unwrap_or(0));
        out.put_u64_le(self.expected_member.map_or(0, StoreId::get));
        out.put_u8(self.has_leader.into());
        bytes
    }

    fn decode(bytes: &[u8; STANDING_BYTES]) -> Self {
        let (mut rest, mut cluster_id) = (&bytes[..], [0; 16]);
        rest.copy_to_slice(&mut cluster_id);
        let mut number = || Some(rest.get_u64_le()).filter(|number| *number != 0);
        Self {
            cluster_id,
            identity: number(),
            expected_member: number().map(StoreId),
            has_leader: rest.get_u8() != 0,
        }
    }
}

/// The dialer's side. Returns the standing of the node at the current address of `remote`.
pub(crate) async fn request(
    context: &TransportContext,
    remote: &RemoteNode,
    own: ClusterStanding,
) -> Result<ClusterStanding, DialError> {
    let (mut socket, _) =
        link::open(context, remote, &remote.address(), LinkPurpose::Meeting).await?;
    let exchange = async {
        write_frame(&mut socket, FrameKind::Standing, &own.encode()).await?;
        read_frame(&mut socket, FrameKind::Standing).await
    };
    let theirs = timeout(context.options.handshake_timeout, exchange).await;
    let theirs = theirs.unwrap_or(Err(HandshakeError::TimedOut))?;
    Ok(ClusterStanding::decode(&theirs))
}

/// The acceptor's side, after the handshake with node `from`.
pub(crate) async fn serve(
    context: &TransportContext,
    mut socket: LinkSocket,
    from: StoreId,
) -> Result<(), HandshakeError> {
    let exchange = async {
        let theirs = ClusterStanding::decode(&read_frame(&mut socket, FrameKind::Standing).await?);
        let own = context.handler.on_meeting(from, theirs);
        Ok(write_frame(&mut socket, FrameKind::Standing, &own.encode()).await?)
    };
    let served = timeout(context.options.handshake_timeout, exchange).await;
    served.unwrap_or(Err(HandshakeError::TimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standing_round_trips() {
        let full = ClusterStanding {
            cluster_id: [7; 16],
            identity: Some(1 << 60),
            expected_member: Some(StoreId(3)),
            has_leader: true,
        };
        for standing in [full, ClusterStanding::default()] {
            assert_eq!(ClusterStanding::decode(&standing.encode()), standing);
        }
    }
}
