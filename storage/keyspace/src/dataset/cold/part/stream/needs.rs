//! How a command says what it needs of a stream and its groups.

use std::ops::RangeInclusive;

use crate::dataset::cold::part::selection::Selection;
use crate::dataset::format::record::Stored;
use crate::types::stream::{Keep, References, StreamId};

/// A delivery, listing or deletion of this many entries is quick.
pub(crate) const QUICK_COUNT: usize = 256;

/// Something that a command needs of a stream.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamNeed {
    /// Entries, as for a command that has nothing to do with groups.
    Entries(Selection),
    /// The entries with these ids.
    Ids(Vec<StreamId>),
    /// The first entries, which are trimmed with regard to the groups. The command may add one entry first.
    Trim {
        /// Which entries stay.
        keep: Keep,
        /// The most entries to remove. 0 means no limit.
        limit: usize,
        /// What becomes of pending entries.
        references: References,
    },
    /// The nodes after this id that have records of deleted entries.
    DeletionsAfter(StreamId),
    /// All messages that it remembers.
    Messages,
    /// The number of its nodes.
    NodeCount,
    /// Something of one group.
    Group(Box<[u8]>, GroupNeed),
    /// The same of each group.
    Groups(GroupNeed),
}

/// Something that a command needs of a consumer group. Its position and its counts always come along.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupNeed {
    /// Nothing more. That is enough to destroy it.
    Counts,
    /// One consumer.
    Consumer(Box<[u8]>),
    /// A consumer that is deleted.
    DeletedConsumer(Box<[u8]>),
    /// All consumers, each with this many of its first pending entries.
    Consumers(usize),
    /// The pending entries with these ids. The command may add or remove them.
    Pending(Vec<StreamId>),
    /// The first and the last pending entry.
    PendingEnds,
    /// The pending entries that XPENDING lists.
    Listed {
        /// The range of their ids.
        ids: RangeInclusive<StreamId>,
        /// Their consumer, if it matters.
        consumer: Option<Box<[u8]>>,
        /// How long they must have been idle.
        min_idle_ms: u64,
        /// The most that are listed.
        count: usize,
    },
    /// This many of the entries that the group has not delivered.
    New(usize),
    /// A consumer's pending entries, with their contents.
    History {
        /// The consumer.
        consumer: Box<[u8]>,
        /// They come after this id.
        after: StreamId,
        /// The most that are delivered.
        count: usize,
    },
    /// The oldest pending entries that still exist, with their contents.
    Claimable {
        /// How long they must have been idle.
        min_idle_ms: u64,
        /// The most that are claimed.
        count: usize,
    },
    /// The pending entries that XAUTOCLAIM checks, with the contents of those that it claims.
    AutoClaimed {
        /// Where it begins.
        start: StreamId,
        /// How long they must have been idle.
        min_idle_ms: u64,
        /// Its COUNT.
        count: usize,
        /// Whether it needs no contents.
        just_id: bool,
    },
}

impl GroupNeed {
    /// For [`Self::Claimable`], a part also holds the idle entries that no longer exist, among this many oldest ones. XREADGROUP
    /// drops those, so changing the figure needs a new level.
    pub const OLDEST_HELD: usize = 10_000;
}

impl StreamNeed {
    /// The first or the last `count` entries.
    pub fn at_end(count: usize, backwards: bool) -> Self {
        Self::Entries(Selection::Entries {
            ids: StreamId::MIN..=StreamId::MAX,
            count,
            enough_bytes: usize::MAX,
            backwards,
        })
    }

    /// See [`Selection::is_bounded_in`].
    pub(crate) fn is_bounded_in(&self, stored: &Stored) -> bool {
        use GroupNeed::{AutoClaimed, Claimable, Consumers, History, Listed, New};
        match self {
            Self::Entries(selection) => selection.is_bounded_in(stored),
            Self::Ids(ids) => ids.len() <= QUICK_COUNT,
            Self::Messages | Self::NodeCount => true,
            Self::DeletionsAfter(_) | Self::Trim { .. } => false,
            Self::Group(_, need) | Self::Groups(need) => match *need {
                Consumers(count)
                | New(count)
                | Listed { count, .. }
                | History { count, .. }
                | Claimable { count, .. }
                | AutoClaimed { count, .. } => count <= QUICK_COUNT,
                _ => true,
            },
        }
    }
}
