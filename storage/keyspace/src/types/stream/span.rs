//! Finds the records of a stream in memory by their keys. See [`crate::types::Large::write_span`].

use super::load::{
    BY_AGE, BY_CONSUMER, CONSUMER, DELETED, GROUP, INDEX, MESSAGE, PENDING, PENDING_IN_TURN,
    PRODUCER, put_node,
};
use super::{StreamId, StreamLog};
use crate::types::{Edit, KeySpan};

/// Whether the span may have records of one of these kinds.
fn reaches(span: KeySpan<'_>, kinds: &[u32]) -> bool {
    let hashes = span.hashes();
    kinds
        .iter()
        .any(|kind| (hashes.first..=hashes.last).contains(kind))
}

/// The id at the end of the span's only key.
fn only_id(span: KeySpan<'_>) -> Option<StreamId> {
    Some(StreamId::from_bytes(*span.only_key()?.last_chunk()?))
}

impl StreamLog {
    pub(super) fn write_nodes_in(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        // The key of a node is a zero byte and its first id.
        let ids = span.prefixes::<17>().map(|key| match key {
            [0, id @ ..] => Some(StreamId::from_bytes(id)),
            _ => None,
        });
        if let [Some(first), last] = ids {
            let nodes = self.nodes.range(first..=last.unwrap_or(StreamId::MAX));
            span.pick(nodes).for_each(|(_, node)| put_node(node, edit));
        }
        // In memory, a deletion is part of its node.
        if let Some(id) = only_id(span).filter(|_| reaches(span, &[DELETED]))
            && let Some((_, node)) = self.nodes.range(..=id).next_back()
        {
            put_node(node, edit);
        }
    }

    /// Puts the records of groups and producers.
    pub(super) fn write_readers_in(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        let ids = only_id(span).map_or(StreamId::MIN..=StreamId::MAX, |id| id..=id);
        for (name, group) in &self.groups {
            if reaches(span, &[GROUP]) {
                group.put(name, edit);
            }
            if reaches(span, &[CONSUMER]) {
                group.put_consumers(edit);
            }
            if reaches(span, &[PENDING, PENDING_IN_TURN, BY_CONSUMER, BY_AGE]) {
                for (&id, pending) in group.pending.range(ids.clone()) {
                    group.put_pending(id, pending, edit);
                }
            }
        }
        if reaches(span, &[PRODUCER, MESSAGE, INDEX]) {
            self.idmp.write_all(edit);
        }
    }
}
