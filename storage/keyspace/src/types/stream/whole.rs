//! Builds a stream from an RDB value, node by node and group by group.

use super::group::Group;
use super::id::StreamId;
use super::node::Node;
use super::{NAMED_BYTES, Stream, StreamLog};
use crate::types::Large;
use crate::types::edit::Edit;

impl StreamLog {
    /// Adds a node after the others. `None` if the bytes are not a valid node, or its ids are not greater than the earlier ones. Its counts
    /// must be right, unless they are counted `anew`.
    pub(crate) fn push_node(&mut self, first: StreamId, bytes: Vec<u8>, anew: bool) -> Option<()> {
        let before = self.nodes.last_key_value().map(|(_, node)| node.last());
        if before.is_some_and(|before| first <= before) {
            return None;
        }
        let node = match anew {
            true => Node::recounted(first, bytes)?,
            false => Node::checked(first, bytes)?,
        };
        self.len += node.live();

        self.last_id = node.last();
        self.insert_node(node);
        Some(())
    }

    /// Sets the state besides the nodes, after all nodes are added. `None` if the entries contradict it.
    pub(crate) fn set_head(
        &mut self,
        len: usize,
        last_id: StreamId,
        max_deleted_id: StreamId,
        entries_added: u64,
    ) -> Option<()> {
        if self.len != len || last_id < self.last_id || entries_added < len as u64 {
            return None;
        }
        self.last_id = last_id;
        self.max_deleted_id = max_deleted_id;
        self.entries_added = entries_added;
        Some(())
    }

    /// Adds a group. `None` if there is one of this name.
    pub(crate) fn push_group(&mut self, name: &[u8], mut group: Group) -> Option<()> {
        if self.groups.contains_key(name) {
            return None;
        }
        self.groups_made += 1;
        group.number = self.groups_made;
        self.bytes += name.len() + NAMED_BYTES;
        self.pending += group.pending.len();
        for consumer in group.consumers.keys() {
            self.bytes += consumer.len() + NAMED_BYTES;
        }
        self.groups.insert(name.into(), group);
        Some(())
    }
}

impl Stream {
    /// Fills a new stream with the contents of `log`.
    pub(crate) fn set_whole(&mut self, log: &StreamLog, edit: &mut Edit<'_>) {
        *self.0 = log.clone();
        self.0.forget_all_deleted();
        self.0.idmp.settle_window(edit.limits());
        for group in self
            .0
            .groups
            .values_mut()
            .filter(|_| edit.limits().serves_backlogs)
        {
            group.begin_counting(group.pending.len() > edit.limits().most_unindexed_pending());
        }
        self.0.write_all(edit);
        edit.changed();
    }
}
