//! Errors of the layers below the commands. They never become a reply: each stops the process, except [`Error::Full`], which makes the node
//! read-only until there is room, [`Error::NoKeys`] and [`Error::Abandoned`].

use std::io;

/// Advice for the operator about files that cannot be trusted any more. It ends an error message.
pub const ADVICE: &str = "in a cluster, replace this node (send RAFT.NODE REMOVE with its id to another node, then start it with an empty data \
    directory and --join); restore a single node from its backup";

/// Advice for the operator about a Raft log that lacks acknowledged writes. It follows [`ADVICE`].
pub const ACCEPT_LOSS: &str = "To continue as a single node without the lost writes, start once with --accept-data-loss yes, and without \
    cluster-secret, cluster-peers and join";

/// I/O failed, or stored data is damaged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The operating system refused.
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
    /// The LSM engine failed.
    #[error("engine error: {0}")]
    Engine(String),
    /// Bytes on disk or from a peer do not decode, or contradict an invariant.
    #[error("corrupt {what}: {detail}")]
    Corrupt {
        /// The record or structure.
        what: &'static str,
        /// What was found, for the operator.
        detail: String,
    },
    /// The disk has no room left.
    #[error("no space left on the disk")]
    Full,
    /// A checkpoint that was to be copied is partial. Nothing is damaged.
    #[error(
        "this node has lost its keys, and waits for a snapshot: try again, or ask another node"
    )]
    NoKeys,
    /// A snapshot from memory cannot be completed. Nothing is damaged, and the next one may succeed.
    #[error("{0}")]
    Abandoned(&'static str),
    /// The directory belongs to another node or cluster.
    #[error("{0}")]
    Foreign(String),
    /// A newer TinyKV wrote this; this one does not know how to read it.
    #[error("{what} has format {found}, this version reads up to {known}: upgrade tinykv-server")]
    Format {
        /// What was read.
        what: &'static str,
        /// Its format number.
        found: u32,
        /// The newest format that this version knows.
        known: u32,
    },
}

impl Error {
    /// [`Error::Full`] if the disk or the quota is used up, and otherwise [`Error::Io`].
    pub(crate) fn full_or_io(error: io::Error) -> Self {
        match is_full(&error) {
            true => Self::Full,
            false => Self::Io(error),
        }
    }

    /// Shorthand for [`Error::Corrupt`].
    pub fn corrupt(what: &'static str, detail: impl Into<String>) -> Self {
        Self::Corrupt {
            what,
            detail: detail.into(),
        }
    }
}

/// Whether the disk or the quota is used up.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The result of everything in this crate that touches an engine.
pub type Result<T, E = Error> = std::result::Result<T, E>;
