//! Streams: entries by ascending id, and groups of consumers that read them.
//!
//! Each node of entries, each group, each consumer and each pending entry has a record. The first four bytes of a record's key give its
//! kind. For a node they are 0 and the start of its first id. For the other kinds the first byte is 1, 2 or 3. An individually deleted
//! entry gets a record too (4). So its node need not be rewritten until many of the node's entries are deleted. The kinds 5 to 7 are those
//! of `idmp`. A pending entry that is released, or has a turn, is of kind 8 instead of 3. The kinds 9 and 10 index the pending
//! entries: see `group_records`.

mod consumers;
mod follow;
mod group;
pub(crate) mod group_records;
mod id;
mod idmp;
mod lag;
mod load;
mod node;
mod part;
pub(crate) mod rdb;
mod span;
mod trim;
mod whole;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub use group::{Consumer, Group, Pending};
pub use id::StreamId;
pub(crate) use idmp::{Idmp, SWEPT};
pub use idmp::{IdmpWindow, Remembered};
pub(crate) use load::StreamShape;
pub use node::Entry;
pub(crate) use part::{AbsentNodes, NodeSummary, TrimmedRun};
use storage::level::{Level, NEWER_PAYLOADS};
pub use trim::{References, Trimmed};

use super::codec::{Dialect, Sink};
use super::edit::Edit;
use super::kind::Encoding;
use super::table::TableOrder;
use super::{Collection, DigestFn, Large, Layout, Parts, ValueDigest};
use node::{DeletionMark, Node};

/// Bytes that a pending entry takes: twice in its group and once in its consumer, in nodes of trees that are two thirds full.
const PENDING_BYTES: usize = 190;
/// Bytes that a consumer or a group takes besides its name.
const NAMED_BYTES: usize = 160;

/// A node is rewritten when more than this many of its entries have been deleted since its last write. Small in tests, so it happens.
const DELETED_MAX: usize = if cfg!(test) { 2 } else { 16 };
/// A smaller node is written again at once.
const NODE_SMALL_BYTES: usize = if cfg!(test) { 32 } else { 512 };
/// Bytes that it takes to remember an entry that was deleted.
const DELETED_BYTES: usize = 32;

/// A stream.
#[derive(Default)]
pub struct Stream(Box<StreamLog>);

/// A stream to read, and the time in milliseconds by which it has forgotten messages.
#[derive(Clone, Copy)]
pub struct StreamRef<'a>(&'a StreamLog, u64);

/// The entries and groups of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamLog {
    /// By first id.
    nodes: BTreeMap<StreamId, Node>,
    len: usize,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
    groups: BTreeMap<Arc<[u8]>, Group>,
    groups_made: u64,
    idmp: Idmp,
    /// Bytes allocated, without the pending entries.
    bytes: usize,
    /// The length of all nodes.
    node_bytes: usize,
    /// The pending entries of all groups.
    pending: usize,
    /// The group that was changed last, whose record is still to be put.
    unwritten_group: Option<Arc<[u8]>>,
    /// What a part knows of the nodes that it lacks.
    part: Option<Box<AbsentNodes>>,
    /// The first id of the node that was changed last, whose record is still to be put: entries are often added, or deleted, one
    /// after the other.
    unwritten: Option<StreamId>,
    /// By the first ids of their nodes, the entries that have records of their deletion.
    deleted: BTreeMap<StreamId, Vec<StreamId>>,
    /// Of a part: the first ids of the first and the last node, where they are only on disk.
    absent: [Option<StreamId>; 2],
}

/// The id that XADD requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdRequest {
    /// `*`: the present millisecond, or the next id.
    Auto,
    /// `ms-*`: this millisecond, the next number.
    AutoSeq(u64),
    /// Exactly this one.
    Exact(StreamId),
}

/// What trimming keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// The last entries, up to this number.
    Last(usize),
    /// Entries from this id on.
    From(StreamId),
}

impl Keep {
    /// Whether all entries of the first node are removed, in a stream with `len` entries.
    fn drops_node(self, len: usize, node: &Node) -> bool {
        match self {
            Self::Last(kept) => len - node.live() >= kept,
            Self::From(id) => node.last() < id,
        }
    }

    /// Whether the entry `id` stays, in a stream with `len` entries.
    fn is_reached(self, len: usize, id: StreamId) -> bool {
        match self {
            Self::Last(kept) => len <= kept,
            Self::From(from) => id >= from,
        }
    }
}

impl Stream {
    /// A view for reading.
    #[inline]
    pub fn as_ref(&self) -> StreamRef<'_> {
        self.0.view()
    }

    /// Adds an entry and returns its id. `None` if that id would not be greater than the last one.
    pub fn add(
        &mut self,
        request: IdRequest,
        fields: &[[&[u8]; 2]],
        edit: &mut Edit<'_>,
    ) -> Option<StreamId> {
        let log = &mut *self.0;
        assert!(
            log.absent[1].is_none(),
            "a part to which entries are added has the last node"
        );
        let last = log.last_id;
        let id = match request {
            IdRequest::Auto if edit.now_ms() > last.ms => StreamId {
                ms: edit.now_ms(),
                seq: 0,
            },
            IdRequest::Auto => last.next()?,
            IdRequest::AutoSeq(ms) if ms == last.ms => StreamId {
                ms,
                seq: last.seq.checked_add(1)?,
            },
            IdRequest::AutoSeq(ms) => StreamId { ms, seq: 0 },
            IdRequest::Exact(id) => id,
        };
        if id <= last {
            return None;
        }
        let limits = edit.limits();
        let size = fields.as_flattened().iter().map(|bytes| bytes.len()).sum();
        let (max_bytes, max_entries) =
            (limits.stream_node_max_bytes, limits.stream_node_max_entries);
        let full = |node: &Node| node.is_full_for(size, max_bytes, max_entries);
        let tail = log.nodes.last_key_value();
        let first = match tail.filter(|(_, node)| !full(node)) {
            Some((&first, _)) => first,
            None => {
                if let Some(mut tail) = log.nodes.last_entry() {
                    let before = tail.get().capacity();
                    tail.get_mut().shrink_to_fit();
                    log.bytes = log.bytes + tail.get().capacity() - before;
                }
                let names = fields.iter().map(|[name, _]| *name);
                let node = Node::new(id, names);
                edit.save_former(|former| load::delete_node(id, former));
                log.insert_node(node);
                id
            }
        };
        log.change_node(first, edit, |node| node.append(id, fields));
        log.len += 1;
        log.last_id = id;
        log.entries_added += 1;
        Some(id)
    }

    /// Removes the oldest entries, and returns their number. With `whole_nodes` it removes only whole nodes, and at most `limit` entries
    /// (0: any number), as Redis does.
    pub fn trim(
        &mut self,
        keep: Keep,
        whole_nodes: bool,
        limit: usize,
        edit: &mut Edit<'_>,
    ) -> usize {
        let log = &mut *self.0;
        let mut removed = log.discard_trimmed(edit);
        while let Some((&first, node)) = log.nodes.first_key_value() {
            let live = node.live();
            let done = matches!(keep, Keep::Last(kept) if log.len <= kept);
            if done || (limit > 0 && removed + live > limit) {
                break;
            }
            if keep.drops_node(log.len, node) {
                log.remove_node(first, edit);
                log.len -= live;
                removed += live;
                continue;
            }
            let stays =
                matches!(keep, Keep::From(id) if node.entries().all(|entry| entry.id >= id));
            if whole_nodes || stays {
                break;
            }
            let (mut len, mut deleted) = (log.len, 0);
            log.change_node(first, edit, |node| {
                deleted = node.delete(|id| {
                    let goes = !keep.is_reached(len, id);
                    len -= usize::from(goes);
                    goes.then_some(true)
                });
            });
            if deleted == live && edit.limits().stream_drops_empty_nodes {
                log.remove_node(first, edit);
            }
            log.len -= deleted;
            removed += deleted;
            break;
        }
        removed
    }

    /// Removes an entry. True if it was there.
    pub fn delete(&mut self, id: StreamId, edit: &mut Edit<'_>) -> bool {
        let log = &mut *self.0;
        let Some((&first, node)) = log.nodes.range(..=id).next_back() else {
            return false;
        };
        let Some(mark) = node.mark_of(id) else {
            return false;
        };
        if node.live() == 1 {
            log.remove_node(first, edit);
        } else if edit.former().is_some() || log.is_to_be_written(first, node) {
            log.change_node(first, edit, |node| node.delete_marked(&[mark]));
        } else {
            log.delete_alone(first, id, mark, edit);
        }
        log.len -= 1;
        log.max_deleted_id = log.max_deleted_id.max(id);
        true
    }

    /// Sets the last id (XSETID), and the other values that are given.
    pub fn set_id(
        &mut self,
        last_id: StreamId,
        entries_added: Option<u64>,
        max_deleted_id: Option<StreamId>,
        edit: &mut Edit<'_>,
    ) {
        let log = &mut *self.0;
        log.last_id = last_id;
        log.entries_added = entries_added.unwrap_or(log.entries_added);
        if let Some(id) = max_deleted_id
            && id < std::mem::replace(&mut log.max_deleted_id, id)
        {
            // The reader of a part looks for no records of deletions in the nodes after that id.
            for first in Vec::from_iter(log.deleted.range(id..).map(|(&first, _)| first)) {
                log.change_node(first, edit, |_| ());
            }
        }
        edit.changed();
    }
}

impl StreamLog {
    /// A view for reading.
    pub fn view(&self) -> StreamRef<'_> {
        StreamRef(self, 0)
    }

    /// Adds a node in memory. The caller counts its entries.
    fn insert_node(&mut self, node: Node) {
        self.bytes += node.capacity();
        self.node_bytes += node.size_bytes();
        self.nodes.insert(node.first(), node);
    }

    /// Removes a node in memory. The caller counts its entries.
    fn take_node(&mut self, first: StreamId) -> Option<Node> {
        let node = self.nodes.remove(&first)?;
        self.bytes -= node.capacity();
        self.node_bytes -= node.size_bytes();
        Some(node)
    }

    /// Changes a node in memory. False if there is no such node.
    fn change_in_memory(&mut self, first: StreamId, change: impl FnOnce(&mut Node)) -> bool {
        let Some(node) = self.nodes.get_mut(&first) else {
            return false;
        };
        let (capacity, bytes) = (node.capacity(), node.size_bytes());
        change(node);
        self.bytes = self.bytes + node.capacity() - capacity;
        self.node_bytes = self.node_bytes + node.size_bytes() - bytes;
        true
    }

    /// Changes a node. Its record is put later.
    fn change_node(
        &mut self,
        first: StreamId,
        edit: &mut Edit<'_>,
        change: impl FnOnce(&mut Node),
    ) {
        self.save_node(first, edit);
        if self.change_in_memory(first, change) {
            edit.changed();
            if self.unwritten != Some(first) {
                self.write_unwritten(edit);
                self.unwritten = Some(first);
            }
        }
    }

    #[inline]
    fn save_node(&self, first: StreamId, edit: &mut Edit<'_>) {
        edit.save_former(|former| {
            if let Some(node) = self.nodes.get(&first) {
                load::put_node(node, former);
            }
        });
    }

    /// Whether deleting an entry of this node rewrites the node.
    fn is_to_be_written(&self, first: StreamId, node: &Node) -> bool {
        let deleted = self.deleted.get(&first).map_or(0, Vec::len);
        self.unwritten == Some(first)
            || deleted >= DELETED_MAX
            || node.size_bytes() < NODE_SMALL_BYTES
    }

    /// Deletes an entry, and puts a record of that instead of the node's.
    fn delete_alone(
        &mut self,
        first: StreamId,
        id: StreamId,
        mark: DeletionMark,
        edit: &mut Edit<'_>,
    ) {
        if self.change_in_memory(first, |node| node.delete_marked(&[mark])) {
            self.note_deleted(first, id);
            load::put_deleted(id, edit);
        }
    }

    fn note_deleted(&mut self, first: StreamId, id: StreamId) {
        self.deleted.entry(first).or_default().push(id);
        self.bytes += DELETED_BYTES;
    }

    /// Forgets all deletion records, because all nodes are being written under a new incarnation.
    fn forget_all_deleted(&mut self) {
        let deleted: usize = self.deleted.values().map(Vec::len).sum();
        self.bytes -= deleted * DELETED_BYTES;
        self.deleted.clear();
    }

    /// Removes a node's deletion records, because the node was rewritten or is gone.
    fn forget_deleted(&mut self, first: StreamId, edit: &mut Edit<'_>) {
        for id in self.deleted.remove(&first).unwrap_or_default() {
            self.bytes -= DELETED_BYTES;
            load::delete_deleted(id, edit);
        }
    }

    fn remove_node(&mut self, first: StreamId, edit: &mut Edit<'_>) {
        self.save_node(first, edit);
        if let Some(node) = self.take_node(first) {
            if self.unwritten == Some(first) {
                self.unwritten = None;
                load::put_node(&node, edit);
            }
            load::delete_node(first, edit);
            self.forget_deleted(first, edit);
        }
    }
}

impl<'a> StreamRef<'a> {
    /// Number of entries.
    pub fn len(self) -> usize {
        self.0.len
    }

    /// True without entries.
    pub fn is_empty(self) -> bool {
        self.0.len == 0
    }

    /// Number of nodes.
    pub fn nodes(self) -> usize {
        self.0.nodes.len() + self.0.part.as_ref().map_or(0, |absent| absent.count)
    }

    /// The last id that was given, to an entry that may be gone.
    pub fn last_id(self) -> StreamId {
        self.0.last_id
    }

    /// The greatest id that was deleted individually, not by trimming.
    pub fn max_deleted_id(self) -> StreamId {
        self.0.max_deleted_id
    }

    /// How many entries were ever added.
    pub fn entries_added(self) -> u64 {
        self.0.entries_added
    }

    /// The id of the first entry; [`StreamId::MIN`] without entries.
    pub fn first_id(self) -> StreamId {
        let first = self.entries(StreamId::MIN..=StreamId::MAX).next();
        first.map_or(StreamId::MIN, |entry| entry.id)
    }

    /// The id of the last entry that is there; `None` without entries.
    pub fn last_entry_id(self) -> Option<StreamId> {
        let mut entries = self.entries_back(StreamId::MIN..=StreamId::MAX);
        entries.next().map(|entry| entry.id)
    }

    /// The last id in the last node, whether that entry is deleted or not.
    pub fn last_stored_id(self) -> Option<StreamId> {
        self.0.nodes.values().next_back().map(Node::last)
    }

    /// The nodes that may hold ids from `start` to `end`.
    fn nodes_between(
        self,
        start: StreamId,
        end: StreamId,
    ) -> impl DoubleEndedIterator<Item = &'a Node> {
        let from = self.0.nodes.range(..=start).next_back();
        let from = from.map_or(StreamId::MIN, |(&first, _)| first);
        // A range that ends before it begins has no nodes.
        let nodes = (start <= end).then(|| self.0.nodes.range(from..=end));
        nodes.into_iter().flatten().map(|(_, node)| node)
    }

    /// The entries with these ids, in order.
    pub fn entries(self, ids: RangeInclusive<StreamId>) -> impl Iterator<Item = Entry<'a>> {
        let (start, end) = ids.into_inner();
        self.nodes_between(start, end)
            .flat_map(Node::entries)
            .skip_while(move |entry| entry.id < start)
            .take_while(move |entry| entry.id <= end)
    }

    /// The entries with these ids, in opposite order.
    pub fn entries_back(self, ids: RangeInclusive<StreamId>) -> impl Iterator<Item = Entry<'a>> {
        let (start, end) = ids.into_inner();
        self.nodes_between(start, end)
            .rev()
            .flat_map(|node| {
                let entries: Vec<Entry<'a>> = node.entries().collect();
                entries.into_iter().rev()
            })
            .skip_while(move |entry| entry.id > end)
            .take_while(move |entry| entry.id >= start)
    }

    /// The entry of this id.
    pub fn entry(self, id: StreamId) -> Option<Entry<'a>> {
        self.entries(id..=id).next()
    }

    /// Whether the entry of this id exists. A part may know that without holding the entry.
    pub fn has(self, id: StreamId) -> bool {
        self.0
            .part
            .as_ref()
            .is_some_and(|absent| absent.entries.contains(&id))
            || self.entry(id).is_some()
    }

    /// A group by its name.
    pub fn group(self, name: &[u8]) -> Option<&'a Group> {
        self.0.groups.get(name)
    }

    /// All groups with their names, ordered by name.
    pub fn groups(self) -> impl ExactSizeIterator<Item = (&'a [u8], &'a Group)> {
        self.0.groups.iter().map(|(name, group)| (&name[..], group))
    }
}

impl Collection for Stream {
    const LAYOUT: Layout = Layout::Nodes;
    type Large = StreamLog;
    type Ref<'a> = StreamRef<'a>;
    type Decoded = Box<StreamLog>;

    fn from_flat(_: Encoding, _: Vec<u8>) -> Self {
        Self::default()
    }

    fn from_large(large: Box<StreamLog>) -> Self {
        Self(large)
    }

    fn into_parts(self) -> Parts<StreamLog> {
        Parts::Large(self.0)
    }

    fn flat_ref(_: Encoding, _: &[u8]) -> StreamRef<'_> {
        static EMPTY: std::sync::LazyLock<StreamLog> = std::sync::LazyLock::new(StreamLog::default);
        EMPTY.view()
    }

    fn large_ref(large: &StreamLog) -> StreamRef<'_> {
        large.view()
    }

    fn seen(stream: Self::Ref<'_>, now_ms: u64, _: TableOrder) -> Self::Ref<'_> {
        StreamRef(stream.0, now_ms)
    }

    /// A stream may have no entries.
    fn is_vacant(&self) -> bool {
        false
    }

    fn element_count(stream: StreamRef<'_>) -> usize {
        stream.len()
    }

    fn element_bytes(_: StreamRef<'_>) -> usize {
        0
    }

    /// Covers the counters, the entries in their order, the groups, and the remembered messages. Consumers without an entry are left out:
    /// whether Redis creates one depends on its version. So are times, which a payload does not hold exactly.
    fn value_digest(stream: StreamRef<'_>, hash: DigestFn) -> ValueDigest {
        let of_id = |id: StreamId| hash(&[&id.ms.to_le_bytes(), &id.seq.to_le_bytes()]);
        let (last, deleted) = (of_id(stream.last_id()), of_id(stream.max_deleted_id()));
        let mut all = hash(&[&last, &deleted, &stream.entries_added().to_le_bytes()]);
        for entry in stream.entries(StreamId::MIN..=StreamId::MAX) {
            all = hash(&[&all, &of_id(entry.id)]);
            for (name, value) in entry.fields() {
                all = hash(&[&all, &name.to_vec(), &value.to_vec()]);
            }
        }
        for (name, group) in stream.groups() {
            let read = group.entries_read.map(u64::to_le_bytes);
            let mut own = hash(&[&of_id(group.last_id), read.as_slice().as_flattened()]);
            for (&id, pending) in &group.pending {
                let count = pending.count.to_le_bytes();
                own = hash(&[&own, &of_id(id), &pending.consumer, &count]);
                if pending.is_released {
                    own = hash(&[&own]);
                }
            }
            all = hash(&[&all, name, &own]);
        }
        let window = stream.window();
        let counters = [stream.messages_added(), stream.duplicates()];
        if (window, counters) != Default::default() {
            let numbers = [[window.duration_s, window.max_size], counters];
            for number in numbers.as_flattened() {
                all = hash(&[&all, &number.to_le_bytes()]);
            }
        }
        for (producer, messages) in stream.producers() {
            for (name, id) in messages {
                all = hash(&[&all, producer, name, &of_id(id)]);
            }
        }
        all
    }

    fn write_rdb(stream: StreamRef<'_>, dialect: Dialect, out: &mut dyn Sink) -> u16 {
        rdb::write(out, stream, dialect)
    }

    fn read_rdb(code: u8, input: &mut &[u8], level: Level) -> Option<Box<StreamLog>> {
        let is_read = rdb::is_one(code) && (code < rdb::STREAM_4 || level >= NEWER_PAYLOADS);
        is_read.then(|| rdb::read_at(code, input, level).map(Box::new))?
    }
}

#[cfg(test)]
mod tests;
