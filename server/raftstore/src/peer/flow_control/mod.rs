//! Flow control: decides when a write becomes an entry, and when an entry is sent to a follower.
//!
//! | stage | limit | beyond it | file |
//! |---|---|---|---|
//! | proposals in the inbox | [`MAX_WAITING_PROPOSAL_BYTES`] | they are rejected as `Busy`, and their connections retry | this one |
//! | uncommitted entries | a few per round trip | proposals wait, and share the next entry | `pacing` |
//! | growth of the log, while a member catches up | what that member can take | proposals wait | `throttle` |
//! | bytes of uncommitted entries | [`MAX_UNCOMMITTED_BYTES`] | Raft drops proposals, and their connections retry | this one |
//! | bytes in flight to a follower | its window | nothing is read or sent for that follower | `window` |
//! | entries that a follower has not applied | what its memory and its disk can take | it closes its window | `receiver` |
//! | appends to a follower that commits do not need | one per interval | they are merged | `batching` |
//!
//! Each stage pushes back on the one before it, so nothing is read or sent twice unless a connection breaks. `large` keeps a long transfer
//! from causing an election.

mod batching;
pub(crate) mod large;
mod pacing;
mod receiver;
mod throttle;
pub(crate) mod window;

use batching::{AFTER_READ_NS, Batching};
use large::InFlightLargeEntry;
use pacing::Pacing;
use receiver::Receiver;
use throttle::Throttle;

/// The most messages from other nodes that may wait in a Region's inbox. Further ones are dropped, and Raft sends them again.
pub(crate) const MAX_WAITING_RAFT_MESSAGES: usize = 16 << 10;

/// The most bytes of proposals that may wait in a Region's inbox.
pub(crate) const MAX_WAITING_PROPOSAL_BYTES: usize = 256 << 20;

/// The size limit of a coalesced entry. Further requests go into the next entry. This keeps the exclusive lock short during apply.
pub(crate) const MAX_ENTRY_BYTES: usize = 256 << 10;

/// The most bytes of uncommitted entries on a leader.
pub(crate) const MAX_UNCOMMITTED_BYTES: u64 = 256 << 20;

/// Bytes of entries in one append. A larger entry travels alone.
pub(crate) const MAX_APPEND_BYTES: u64 = 1 << 20;

/// Bytes of committed entries that one Ready hands to the apply worker.
pub(crate) const MAX_COMMITTED_BYTES: u64 = 4 << 20;

/// A Peer's state of flow control, in any role.
#[derive(Default)]
pub(crate) struct FlowControl {
    throttle: Throttle,
    receiver: Receiver,
    /// Until then this Peer does not agree to batches.
    has_readers_until_ns: u64,
}

impl FlowControl {
    /// Called when the role, the term or the leader has changed.
    pub(crate) fn on_leader_change(&mut self) {
        self.has_readers_until_ns = 0;
    }

    /// Notes that a read waits for this Peer.
    pub(crate) fn on_read(&mut self, now_ns: u64) {
        self.has_readers_until_ns = now_ns + AFTER_READ_NS;
    }
}

/// A leader's state of flow control. The window of each follower is in its [`FollowerState`](crate::peer::followers::FollowerState).
#[derive(Default)]
pub(crate) struct LeaderFlow {
    pacing: Pacing,
    /// The end of the log when all windows were last filled.
    offered_index: u64,
    batching: Batching,
    large: InFlightLargeEntry,
}

impl LeaderFlow {
    /// When the next entry or batch is due.
    pub(crate) fn due_ns(&self) -> Option<u64> {
        let batch_ns = self.batching.due_ns();
        self.pacing.due_ns.into_iter().chain(batch_ns).min()
    }
}
