//! Parts of streams: what they know of the nodes that they lack.

use std::collections::BTreeSet;

use super::node::Node;
use super::{StreamId, StreamLog, StreamShape};
use crate::types::{Discard, Edit, Size};

/// The nodes that a part of a stream lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AbsentNodes {
    /// Their number, if the command needs it.
    pub(crate) count: usize,
    /// Entries in them whose existence the command checks.
    pub(crate) entries: BTreeSet<StreamId>,
    pub(crate) trimmed: Option<TrimmedRun>,
}

/// Consecutive nodes after the first, which the command's trim removes for certain. No group refers to them, or that does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrimmedRun {
    pub(crate) first: StreamId,
    pub(crate) last: StreamId,
    pub(crate) entries: usize,
    /// The number of their records of deleted entries.
    pub(crate) deletions: usize,
    pub(crate) size: Size,
}

/// What the reader of a part must know about a node.
pub(crate) struct NodeSummary {
    /// The last id, whether that entry is deleted or not.
    pub(crate) last: StreamId,
    /// Each entry, with the length of its fields and values.
    pub(crate) entries: Vec<(StreamId, usize)>,
    pub(crate) size: Size,
}

impl NodeSummary {
    /// Reads a node's record, without the entries that have a record of their deletion.
    pub(crate) fn of(first: StreamId, record: &[u8], deleted: &[StreamId]) -> Self {
        let mut node = Node::from_bytes(first, record.to_vec());
        if !deleted.is_empty() {
            node.delete(|id| Some(deleted.contains(&id)));
        }
        let entries = node.entries().map(|entry| {
            (
                entry.id,
                entry
                    .fields()
                    .map(|(name, value)| name.len() + value.len())
                    .sum(),
            )
        });
        Self {
            last: node.last(),
            entries: entries.collect(),
            size: Size::new(node.size_bytes(), 1),
        }
    }
}

impl StreamLog {
    /// Removes the [`TrimmedRun`] of a part, and returns the number of its entries.
    pub(super) fn discard_trimmed(&mut self, edit: &mut Edit<'_>) -> usize {
        let Some(run) = self.part.as_mut().and_then(|absent| absent.trimmed.take()) else {
            return 0;
        };
        let kinds = [
            (StreamShape::node_key as fn(_) -> _, run.size.nodes as usize),
            (StreamShape::deletion_key, run.deletions),
        ];
        for (key, records) in kinds {
            let keys = key(run.first)..[key(run.last), vec![0]].concat();
            edit.discard(Discard {
                keys,
                only: None,
                records,
            });
        }
        self.len -= run.entries;
        run.entries
    }
}
