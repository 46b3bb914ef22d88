//! Why a request was not executed. Turned into a reply in exactly one place, `region::failure`.

use storage::ids::StoreId;

/// Errors of the Raft core. All but [`Error::StaleCommand`] promise that the request will never be executed, so it may be sent again.
/// Either it is in no log, or committed entries have taken its place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// This Peer does not lead; `leader` does, if known.
    #[error("this node is not the leader")]
    NotLeader {
        /// The node of the leader that this Peer knows.
        leader: Option<StoreId>,
    },
    /// The request was made for another membership or another range of the Region.
    #[error("the Region's epoch has changed")]
    EpochNotMatch,
    /// The request names a Region that has no Peer here.
    #[error("no such Region on this node")]
    RegionNotFound,
    /// The Region does not serve all slots of the request now.
    #[error("a slot has moved, or is moving")]
    Elsewhere,
    /// The entry was appended, but this Peer then stopped leading. It has not learned which entry was committed at that index.
    #[error("the outcome is unknown: leadership was lost after the entry was appended")]
    StaleCommand,
    /// Raft dropped the proposal before appending it.
    #[error("the proposal was dropped before it was appended")]
    ProposalDropped,
    /// A named limit of waiting work is reached.
    #[error("too much work is waiting")]
    Busy,
    /// The disk is nearly full: writes are refused until there is room.
    #[error("no space left on the disk")]
    Full,
    /// The request has this many bytes, which is too large for a log entry.
    #[error("the request is too long: {0} bytes")]
    TooLong(usize),
    /// The request is not allowed now: a membership change, or a command that some members cannot execute.
    #[error("{reason}")]
    Refused {
        /// Why, and what to do.
        reason: String,
    },
    /// The Peer is stopped, or being destroyed.
    #[error("the node is stopping")]
    Stopped,
}

/// The result of a proposal or a read.
pub type Result<T> = std::result::Result<T, Error>;
