//! Parts of lists. A part holds some nodes, and counts the elements between them. So its indexes are those of the whole list.
//!
//! A part also holds the neighbours of each node that its command changes, because they may be merged with it or become an end.

use std::ops::Range;

use storage::Result;

use super::{EMPTY_BYTES, MIN_GAP, QuickList, id_of};
use crate::types::{Discard, Edit, End, Size};

/// Consecutive nodes that a part lacks.
#[derive(Clone)]
pub(crate) struct AbsentRun {
    /// No other node has one of these ids. At an end of the list, the range ends with that end's node.
    pub(crate) ids: Range<u64>,
    pub(crate) elements: usize,
    pub(crate) size: Size,
}

/// What the reader of a part must know about nodes.
impl QuickList {
    /// The id of the node with this key.
    pub(crate) fn node_id(key: &[u8]) -> Result<u64> {
        id_of(key)
    }

    /// The bytes of the entries in a node's record.
    pub(crate) fn entry_bytes_in(node: &[u8]) -> usize {
        node.len().saturating_sub(EMPTY_BYTES)
    }

    /// Whether a renumbering of `nodes` nodes finds enough room, if it covers at least this many ids.
    pub(crate) fn has_ids_for(nodes: usize, ids: u64) -> bool {
        ids / (nodes as u64 + 2) >= MIN_GAP
    }
}

impl QuickList {
    /// Whether some nodes are absent.
    #[inline]
    pub(in crate::types) fn is_part(&self) -> bool {
        !self.absent.is_empty()
    }

    /// The number of absent elements.
    pub(in crate::types) fn absent(&self) -> usize {
        self.absent.iter().map(|run| run.elements).sum()
    }

    /// The id of the node at an end, if it is absent.
    #[inline]
    pub(super) fn absent_end(&self, end: End) -> Option<u64> {
        match end {
            End::Head => Some(self.absent.first()?.ids.start)
                .filter(|&id| self.nodes.front().is_none_or(|node| id < node.id)),
            End::Tail => Some(self.absent.last()?.ids.end - 1)
                .filter(|&id| self.nodes.back().is_none_or(|node| id > node.id)),
        }
    }

    /// The indexes of the elements of each absent run.
    pub(in crate::types) fn absent_indexes(&self) -> impl Iterator<Item = Range<usize>> {
        let (mut passed, mut index) = (0, 0);
        self.absent.iter().map(move |run| {
            let before = self.nodes.partition_point(|node| node.id < run.ids.start);
            let counts = self
                .counts
                .range(std::mem::replace(&mut passed, before)..before);
            index += counts.map(|&count| usize::from(count)).sum::<usize>() + run.elements;
            index - run.elements..index
        })
    }

    /// The number of elements before `index` that the part holds.
    #[cold]
    pub(super) fn index_here(&self, index: usize) -> usize {
        index
            - self
                .absent_indexes()
                .map(|run| (run.start..run.end.min(index)).len())
                .sum::<usize>()
    }

    /// Removes the absent elements with these indexes, and returns their number.
    #[cold]
    pub(super) fn discard_runs(&mut self, indexes: Range<usize>, edit: &mut Edit<'_>) -> usize {
        let first = self
            .absent_indexes()
            .filter(|run| run.start < indexes.start)
            .count();
        let end = self
            .absent_indexes()
            .filter(|run| run.end <= indexes.end)
            .count();
        let mut elements = 0;
        for run in self.absent.drain(first..end.max(first)) {
            elements += run.elements;
            edit.discard(Discard {
                keys: run.ids.start.to_be_bytes().into()..run.ids.end.to_be_bytes().into(),
                only: None,
                records: run.size.nodes as usize,
            });
        }
        self.len -= elements;
        elements
    }
}
