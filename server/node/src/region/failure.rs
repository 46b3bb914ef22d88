//! The only place where an error of the Raft core or of forwarding becomes a reply.
//!
//! Client libraries resend a command on TRYAGAIN, LOADING, CLUSTERDOWN, READONLY, MASTERDOWN and NOREPLICAS. So a command that may have
//! been appended must never get one of these errors: it could run twice.

use std::time::Duration;

use base::process::version::BELOW_FLOOR;
use bytes::{Bytes, BytesMut};
use commands::budget::{self, TOO_LARGE_TO_LOAD};
use commands::error::CommandError;
use raftstore::HELD_TOO_LONG;
use resp::{Protocol, Writer};
use state_machine::framing;
use storage::ids::StoreId;
use storage::proto::command::Lack;
use transport::ForwardError;

use super::eviction::large_values::TOO_LARGE_TO_CACHE;

/// Why a batch got no replies from the Region that it was sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Nothing was appended: it may be sent again, to `leader` if one is named.
    TryAgain {
        /// The leader, as far as the refusing node knows.
        leader: Option<StoreId>,
    },
    /// Nothing was executed: the Region does not serve all slots now, or does not exist any more. It is to be routed anew.
    Elsewhere,
    /// Nothing was appended, and sending it again at once will not help.
    Refused(Refusal),
    /// It may have been executed, or may yet be.
    Unknown,
}

/// Nothing was appended: another try may reach a leader.
pub const AGAIN: Failure = Failure::TryAgain { leader: None };

impl Failure {
    /// The refusal of a write whose users were not confirmed. No client sees it: the client's node confirms them, and sends the write again.
    pub(crate) fn unconfirmed_users() -> Self {
        Self::Refused(Refusal::Remote("the users may have changed".to_owned()))
    }

    /// Whether nothing of a request has run, and its other parts may succeed without the refused one.
    pub fn may_be_for_one_part(&self) -> bool {
        matches!(self, Self::Refused(refusal) if !matches!(refusal, Refusal::NoLeader(_)))
    }

    /// Whether the failed batch may run again in the same Region: it was not executed, or it only reads.
    pub fn may_run_again(&self, reads_only: bool) -> bool {
        match self {
            Self::TryAgain { .. } => true,
            Self::Unknown => reads_only,
            Self::Refused(_) | Self::Elsewhere => false,
        }
    }
}

const TOO_LARGE_TO_CROSS: &str = "ERR the transaction changes too much for one write across Regions, and was not executed. Give its keys \
    one hash tag, or raise command-max-memory";

const NEED_NOT_CROSS: &str =
    "ERR the command exceeds a limit of transactions across Regions, and was not executed";

pub(super) const INDEXES_ARE_FULL: &str = "OOM command not allowed when search indexes take half of 'maxmemory'. Raise it, delete keys, or drop an index";

/// The error for a write that would add more to the search indexes than fits.
pub(super) const TOO_LARGE_TO_INDEX: &str = "OOM command not allowed because its values may take more memory in the search indexes than 'maxmemory' or 'command-max-memory' allows. Shorten them, or index them in fewer fields or indexes";

/// Refusals that are final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No leader was found in time.
    NoLeader(Duration),
    /// This node was removed from the cluster.
    NoMember,
    /// See [`BELOW_FLOOR`].
    BelowFloor,
    /// The disk is nearly full.
    DiskFull,
    /// Memory is full at the leader, and nothing may be deleted.
    OutOfMemory,
    /// The data exceeds `maxdisk`, and nothing may be evicted.
    AboveMaxdisk,
    /// The search indexes take too much memory.
    IndexesAreFull,
    /// One command would add too much to them.
    TooLargeToIndex,
    /// One value would displace nearly all other keys of the cache.
    TooLargeToCache,
    /// This node's memory is older than the reads accept.
    TooStale(Duration),
    /// A request of this many bytes fits no log entry.
    TooLong(usize),
    /// This node is stopping.
    Stopping,
    /// This node lags too far behind to route commands in a sharded cluster.
    CatchingUp,
    /// Too many commands are waiting.
    Busy,
    /// A sharded cluster does not allow it: see [`state_machine::Reach`].
    Sharded(&'static str),
    /// A command needs whole collections that do not fit into the leader's memory.
    TooLargeToLoad,
    /// A cross-Region transaction has not released a slot in time.
    Held,
    /// A cross-Region transaction changes more than one write may.
    TooLargeToCross,
    /// A cross-Region transaction exceeds a limit, but may run without the coordinator. Its node does that.
    NeedNotCross,
    /// The other node gave this reason.
    Remote(String),
}

impl Refusal {
    /// The refusal of a write that needs room.
    #[inline]
    pub fn of_lack(lack: Lack) -> Option<Self> {
        match lack {
            Lack::Memory => Some(Self::OutOfMemory),
            Lack::Maxdisk => Some(Self::AboveMaxdisk),
            Lack::Disk => Some(Self::DiskFull),
            Lack::Nothing | Lack::Replicas => None,
        }
    }

    /// Most reasons travel between nodes as text.
    fn of_reason(reason: String) -> Self {
        match reason.as_str() {
            TOO_LARGE_TO_LOAD => Self::TooLargeToLoad,
            TOO_LARGE_TO_CROSS => Self::TooLargeToCross,
            NEED_NOT_CROSS => Self::NeedNotCross,
            HELD_TOO_LONG => Self::Held,
            INDEXES_ARE_FULL => Self::IndexesAreFull,
            TOO_LARGE_TO_INDEX => Self::TooLargeToIndex,
            TOO_LARGE_TO_CACHE => Self::TooLargeToCache,
            _ if reason == CommandError::ABOVE_MAXDISK.to_string() => Self::AboveMaxdisk,
            _ => Self::Remote(reason),
        }
    }

    /// Whether memory or disk space is short. Commands that need none may still run by themselves.
    pub fn is_for_lack_of_room(&self) -> bool {
        matches!(
            self,
            Self::OutOfMemory
                | Self::AboveMaxdisk
                | Self::DiskFull
                | Self::IndexesAreFull
                | Self::TooLargeToIndex
                | Self::TooLargeToCache
                | Self::TooLargeToLoad
        )
    }
}

impl From<raftstore::Error> for Failure {
    fn from(error: raftstore::Error) -> Self {
        use raftstore::Error;
        match error {
            Error::NotLeader { leader } => Self::TryAgain { leader },
            Error::EpochNotMatch | Error::RegionNotFound | Error::ProposalDropped | Error::Busy => {
                Self::TryAgain { leader: None }
            }
            Error::StaleCommand => Self::Unknown,
            Error::Elsewhere => Self::Elsewhere,
            Error::Full => Self::Refused(Refusal::DiskFull),
            Error::TooLong(bytes) => Self::Refused(Refusal::TooLong(bytes)),
            Error::Stopped => Self::Refused(Refusal::Stopping),
            Error::Refused { reason } => Self::Refused(Refusal::of_reason(reason)),
        }
    }
}

impl From<Failure> for CommandError {
    fn from(failure: Failure) -> Self {
        Self::reply(text(&failure))
    }
}

impl From<ForwardError> for Failure {
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::NotLeader { leader } => Self::TryAgain { leader },
            ForwardError::NotSent | ForwardError::Busy => Self::TryAgain { leader: None },
            ForwardError::Unknown => Self::Unknown,
            ForwardError::Full => Self::Refused(Refusal::DiskFull),
            ForwardError::OutOfMemory => Self::Refused(Refusal::OutOfMemory),
            ForwardError::Refused { reason } => Self::Refused(Refusal::of_reason(reason)),
        }
    }
}

/// Converts a failure for the node that forwarded the request.
impl From<Failure> for ForwardError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::TryAgain { leader } => Self::NotLeader { leader },
            Failure::Unknown => Self::Unknown,
            Failure::Elsewhere => Self::Busy,
            Failure::Refused(refusal) => refusal.into(),
        }
    }
}

/// Converts a final refusal for the node that forwarded the request.
impl From<Refusal> for ForwardError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::DiskFull => Self::Full,
            Refusal::OutOfMemory => Self::OutOfMemory,
            Refusal::Remote(reason) => Self::Refused { reason },
            Refusal::TooLargeToLoad => Self::Refused {
                reason: TOO_LARGE_TO_LOAD.to_owned(),
            },
            Refusal::Busy => Self::Busy,
            Refusal::Held => Self::Refused {
                reason: HELD_TOO_LONG.to_owned(),
            },
            other => Self::Refused {
                reason: text(&Failure::Refused(other)),
            },
        }
    }
}

/// Converts an error of the Raft core for the node that forwarded the request.
pub fn to_forward_error(error: raftstore::Error) -> ForwardError {
    use raftstore::Error;
    match error {
        Error::NotLeader { leader } => ForwardError::NotLeader { leader },
        Error::EpochNotMatch | Error::RegionNotFound | Error::ProposalDropped => {
            ForwardError::NotLeader { leader: None }
        }
        Error::Busy | Error::Elsewhere => ForwardError::Busy,
        Error::StaleCommand => ForwardError::Unknown,
        Error::Full => ForwardError::Full,
        Error::TooLong(bytes) => Refusal::TooLong(bytes).into(),
        Error::Stopped => ForwardError::NotLeader { leader: None },
        Error::Refused { reason } => ForwardError::Refused { reason },
    }
}

/// The failure's error reply, once for each command of a batch. Both protocols encode an error alike.
pub fn replies(failure: &Failure, commands: usize) -> Bytes {
    let (text, mut replies) = (text(failure), BytesMut::new());
    let mut out = Writer::new(&mut replies, Protocol::Resp2);
    for _ in 0..commands {
        out.error(&text);
    }
    replies.freeze()
}

/// The text of the error reply for a failure.
pub fn text(failure: &Failure) -> String {
    match failure {
        Failure::TryAgain { .. } => "TRYAGAIN The leader changed while the command waited; it was not executed".to_owned(),
        Failure::Elsewhere => "TRYAGAIN A slot of the command has been moving for too long, or its Region does not answer; it was not executed".to_owned(),
        Failure::Refused(Refusal::Sharded(text)) => (*text).to_owned(),
        Failure::Refused(Refusal::NoLeader(held)) => format!(
            "CLUSTERDOWN The cluster has had no leader for {} ms; the command was not executed",
            held.as_millis()
        ),
        Failure::Refused(Refusal::NoMember) => {
            "CLUSTERDOWN This node is no longer a member of the cluster: it was removed. Connect to another node".to_owned()
        }
        Failure::Refused(Refusal::BelowFloor) => format!("LOADING {}", BELOW_FLOOR.join(" ")),
        Failure::Refused(Refusal::DiskFull) => CommandError::DISK_FULL.to_string(),
        Failure::Refused(Refusal::OutOfMemory) => CommandError::OUT_OF_MEMORY.to_string(),
        Failure::Refused(Refusal::AboveMaxdisk) => CommandError::ABOVE_MAXDISK.to_string(),
        Failure::Refused(Refusal::IndexesAreFull) => INDEXES_ARE_FULL.to_owned(),
        Failure::Refused(Refusal::TooLargeToIndex) => TOO_LARGE_TO_INDEX.to_owned(),
        Failure::Refused(Refusal::TooLargeToCache) => TOO_LARGE_TO_CACHE.to_owned(),
        Failure::Refused(Refusal::TooStale(bound)) => format!(
            "MASTERDOWN This node could not confirm in time that its data is at most {} ms out of date",
            bound.as_millis()
        ),
        Failure::Refused(Refusal::TooLong(bytes)) => format!(
            "ERR the command is too long: {bytes} bytes, and the limit for one write is {}. Send the data in several commands",
            framing::MAX_BYTES
        ),
        Failure::Refused(Refusal::Stopping) => "CLUSTERDOWN This node is shutting down; the command was not executed".to_owned(),
        Failure::Refused(Refusal::CatchingUp) => "TRYAGAIN This node is still catching up with the cluster; the command was not executed".to_owned(),
        Failure::Refused(Refusal::Busy) => "TRYAGAIN Too many commands are waiting; this one was not executed".to_owned(),
        Failure::Refused(Refusal::Held) => "TRYAGAIN A transaction across Regions holds a slot of the command for too long; it was not executed".to_owned(),
        Failure::Refused(Refusal::TooLargeToCross) => TOO_LARGE_TO_CROSS.to_owned(),
        Failure::Refused(Refusal::NeedNotCross) => NEED_NOT_CROSS.to_owned(),
        Failure::Refused(Refusal::TooLargeToLoad) => budget::too_large_to_load().to_string(),
        Failure::Refused(Refusal::Remote(reason)) => format!("ERR the leader refused: {reason}"),
        Failure::Unknown => "UNCERTAIN the command may or may not have been executed: the leader was lost before it \
                             answered. Read before you send it again"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Failure, Refusal, replies};
    use raftstore::Error;
    use std::time::Duration;
    use transport::ForwardError;

    /// Client libraries send a command again when an error begins with one of these.
    const RESENT: [&str; 6] = [
        "TRYAGAIN",
        "LOADING",
        "CLUSTERDOWN",
        "READONLY",
        "MASTERDOWN",
        "NOREPLICAS",
    ];

    fn text(failure: &Failure) -> String {
        String::from_utf8(replies(failure, 1).to_vec()).expect("ASCII")
    }

    #[test]
    fn an_unknown_outcome_is_never_resent() {
        for failure in [
            Failure::from(Error::StaleCommand),
            Failure::from(ForwardError::Unknown),
        ] {
            assert_eq!(failure, Failure::Unknown);
            let text = text(&failure);
            assert!(RESENT.iter().all(|code| !text.contains(code)), "{text}");
        }
    }

    #[test]
    fn every_command_of_a_batch_is_answered() {
        let failure = Failure::Refused(Refusal::NoLeader(Duration::from_secs(2)));
        let bytes = replies(&failure, 3);
        assert_eq!(bytes.iter().filter(|byte| **byte == b'-').count(), 3);
    }
}
