//! How much may be read for one part.

use super::selection::Focus;

/// The most nodes in a quick part. Reading them takes a few milliseconds.
pub(super) const PART_MAX_NODES: usize = 1024;
/// Any other part may have more nodes, until they take this much.
const PART_MAX_BYTES: usize = 32 << 20;
/// A part for this many elements is never too large, however long they are.
pub(super) const FEW: usize = 16;

/// The most work for one part. A command that needs more loads the whole collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    /// The most members in the part.
    pub(crate) members: usize,
    /// The most members that are counted or skipped.
    pub(crate) steps: usize,
    /// The most bytes of the members in the part. A write has several copies of them.
    pub(crate) member_bytes: usize,
    /// Whether a long span may be counted by the members outside it. Older versions give up there.
    pub(crate) counts_outside: bool,
    /// Whether a search includes its [edge spans](super::Search::edge_spans). False only to decide whether older members get a part.
    pub(crate) searches_edges: bool,
}

impl Effort {
    /// For a collection that could be loaded without the lock instead. This much work takes a few milliseconds.
    pub(crate) const QUICK: Self = Self {
        members: 4096,
        steps: 16 << 10,
        member_bytes: 8 << 20,
        counts_outside: true,
        searches_edges: true,
    };

    /// For a collection that does not fit into memory. It passes any number of records, and only its memory is bounded.
    pub(crate) const WITHOUT_ROOM: Self = Self {
        members: 64 << 10,
        steps: usize::MAX,
        ..Self::QUICK
    };

    pub(crate) fn is_quick(self) -> bool {
        self.steps < usize::MAX
    }

    /// Whether a scan must give up after this many nodes.
    pub(super) fn ends_after(self, nodes: usize) -> bool {
        self.is_quick() && nodes >= PART_MAX_NODES
    }

    /// Whether a part with these nodes takes no further one.
    pub(super) fn is_full(self, nodes: usize, bytes: usize, focus: &Focus) -> bool {
        match self.is_quick() {
            true => bytes >= focus.most_bytes || nodes >= PART_MAX_NODES,
            false => {
                (nodes > 2 * FEW && bytes >= focus.most_bytes)
                    || (nodes >= PART_MAX_NODES && bytes >= PART_MAX_BYTES)
            }
        }
    }
}

/// Whether a stream's entries lie in too many nodes for a part, which holds the whole node of each. A delivery of neighbouring entries ends
/// before that, and a selection that [is bounded](super::Selection::is_bounded_in) has fewer nodes.
pub(super) fn are_too_scattered(nodes: usize, bytes: usize, focus: &Focus) -> bool {
    let most_bytes = focus.most_bytes.min(focus.limits.command_max_bytes / 2);
    nodes > 4 * PART_MAX_NODES && bytes > most_bytes.max(PART_MAX_BYTES)
}
