//! Encodes a stream as records, and rebuilds it from them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use storage::{Error, Result};

use super::group::{Consumer, Group, Pending};
use super::group_records::{ConsumerRecord, GroupRecord, PendingRecord, Seniority};
use super::id::StreamId;
use super::idmp::{self, IdmpHead};
use super::node::Node;
use super::{DELETED_MAX, NAMED_BYTES, PENDING_BYTES, StreamLog};
use crate::types::blocks::{btree_leaf, btree_leaf_bytes};
use crate::types::edit::Edit;
use crate::types::kind::Encoding;
use crate::types::{Block, Elements, KeySpan, Large, Missing, Size, digest, split_key};

/// The first four bytes of the keys of groups, consumers, pending entries, deleted entries; keys of nodes begin with a zero byte.
pub(super) const GROUP: u32 = 1 << 24;
pub(super) const CONSUMER: u32 = 2 << 24;
pub(super) const PENDING: u32 = 3 << 24;
pub(super) const DELETED: u32 = 4 << 24;
/// The key prefixes of the records of [`idmp`].
pub(super) const PRODUCER: u32 = 5 << 24;
pub(super) const MESSAGE: u32 = 6 << 24;
pub(super) const INDEX: u32 = 7 << 24;
/// The key prefix of pending entries that are not [plain](super::Pending::is_plain). Their value begins with the turn and the released flag.
pub(super) const PENDING_IN_TURN: u32 = 8 << 24;
/// The key prefixes of the indexes of pending entries.
pub(super) const BY_CONSUMER: u32 = 9 << 24;
pub(super) const BY_AGE: u32 = 10 << 24;

/// Bytes of an id.
const ID_BYTES: usize = 16;
/// Bytes of the first ids of the last and of the first node, near the end of the stream's own record. Only an [`IdmpHead`] may follow.
const END_NODES_BYTES: usize = 2 * ID_BYTES;

/// In place of a number that is not known.
pub(super) const UNKNOWN: u64 = u64::MAX;

fn node_key(first: StreamId) -> (u32, [u8; 13]) {
    let [a, b, c, rest @ ..] = first.to_bytes();
    (u32::from_be_bytes([0, a, b, c]), rest)
}

pub(super) fn put_node(node: &Node, edit: &mut Edit<'_>) {
    let (hash, rest) = node_key(node.first());
    edit.put(hash, &rest, &[node.listpack().bytes()]);
}

pub(super) fn delete_node(first: StreamId, edit: &mut Edit<'_>) {
    let (hash, rest) = node_key(first);
    edit.delete(hash, &rest);
}

/// Records the deletion of an entry that its node's record still has.
pub(super) fn put_deleted(id: StreamId, edit: &mut Edit<'_>) {
    edit.put(DELETED, &id.to_bytes(), &[]);
}

pub(super) fn delete_deleted(id: StreamId, edit: &mut Edit<'_>) {
    edit.delete(DELETED, &id.to_bytes());
}

pub(super) fn number(input: &mut &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*input.split_off(..8)?.first_chunk()?))
}

pub(super) fn id(input: &mut &[u8]) -> Option<StreamId> {
    Some(StreamId::from_bytes(*input.split_off(..16)?.first_chunk()?))
}

/// The summary of a stream's nodes in its own record.
pub(crate) struct StreamShape {
    pub(crate) len: usize,
    pub(crate) last_id: StreamId,
    pub(crate) max_deleted_id: StreamId,
    /// The first ids of the first and of the last node, if they are known.
    pub(crate) first: Option<StreamId>,
    pub(crate) last: Option<StreamId>,
    pub(crate) idmp: IdmpHead,
}

impl StreamShape {
    pub(crate) fn of(meta: &[u8]) -> Option<Self> {
        let (log, len, mut ends) = StreamLog::load_meta(meta)?;
        let last = id(&mut ends);
        Some(Self {
            last,
            len,
            last_id: log.last_id,
            max_deleted_id: log.max_deleted_id,
            first: id(&mut ends),
            idmp: log.idmp.head,
        })
    }

    /// The least memory that a record takes once it is loaded.
    pub(crate) fn memory_bytes_of(key: &[u8], value: &[u8]) -> usize {
        match key.first().map(|kind| u32::from(*kind) << 24) {
            Some(0) => value.len(),
            Some(PENDING | PENDING_IN_TURN) => PENDING_BYTES,
            _ => 0,
        }
    }

    /// The number of entries in a record.
    pub(crate) fn entries_in(key: &[u8], value: &[u8]) -> usize {
        match key.first() {
            Some(0) => Node::from_bytes(StreamId::MIN, value.to_vec()).live(),
            _ => 0,
        }
    }

    /// The key of the node with this first id.
    pub(crate) fn node_key(first: StreamId) -> Vec<u8> {
        let (high, rest) = node_key(first);
        [&high.to_be_bytes()[..], &rest].concat()
    }

    /// The key of the record of this entry's deletion.
    pub(crate) fn deletion_key(id: StreamId) -> Vec<u8> {
        [&DELETED.to_be_bytes()[..], &id.to_bytes()].concat()
    }

    /// The first id of the node with this key.
    pub(crate) fn first_of(key: &[u8]) -> Result<StreamId> {
        let id = key.get(1..).and_then(|id| id.first_chunk());
        id.map(|id| StreamId::from_bytes(*id))
            .ok_or_else(|| Error::corrupt("node of a stream", format!("key {key:02x?}")))
    }

    /// The id at the end of a key.
    pub(crate) fn id_in(key: &[u8]) -> Result<StreamId> {
        let id = key.last_chunk().copied().map(StreamId::from_bytes);
        id.ok_or_else(|| Error::corrupt("stream", format!("key {key:02x?}")))
    }

    /// The last id in a node, whether that entry is deleted or not.
    pub(crate) fn last_in(first: StreamId, bytes: &[u8]) -> StreamId {
        Node::from_bytes(first, bytes.to_vec()).last()
    }

    /// A lower bound on a node's live entries within a range of ids. The node's record may not show recent deletions.
    pub(crate) fn live_at_least(
        &self,
        first: StreamId,
        bytes: &[u8],
        ids: RangeInclusive<StreamId>,
    ) -> usize {
        let node = Node::from_bytes(first, bytes.to_vec());
        let found = node
            .entries()
            .filter(|entry| ids.contains(&entry.id))
            .count();
        let unknown = if self.max_deleted_id < first {
            0
        } else {
            DELETED_MAX
        };
        found.saturating_sub(unknown)
    }
}

/// Names of groups by their numbers.
pub(super) type GroupNames = BTreeMap<u64, Box<[u8]>>;

impl StreamLog {
    /// Builds a stream from these records. Also returns the number of entries that its own record states.
    fn gather(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: Option<&Missing>,
    ) -> Result<(Self, usize)> {
        let corrupt = |what: &[u8]| Error::corrupt("stream", format!("{what:02x?}"));
        let (mut log, len, _) = Self::load_meta(meta).ok_or_else(|| corrupt(meta))?;
        log.part = missing.map(|missing| Box::new(missing.nodes.clone()));
        let mut numbers = GroupNames::new();
        for element in elements {
            let (key, value) = element?;
            let (kind, rest) = split_key(&key)?;
            log.load_record(&mut numbers, kind, rest, &value)
                .ok_or_else(|| corrupt(&key))?;
        }
        Ok((log, len))
    }

    /// The stream without its nodes, their number of entries, and the first ids of the last and the first node.
    pub(super) fn load_meta(meta: &[u8]) -> Option<(Self, usize, &[u8])> {
        let mut input = meta;
        let len = usize::try_from(number(&mut input)?).ok()?;
        let mut log = Self {
            last_id: id(&mut input)?,
            max_deleted_id: id(&mut input)?,
            entries_added: number(&mut input)?,
            groups_made: number(&mut input)?,
            ..Self::default()
        };
        if let Some(ends) = input.len().checked_sub(idmp::HEAD_BYTES) {
            log.idmp.head = IdmpHead::read(input.split_off(ends..)?)?;
        }
        matches!(input.len(), 0 | ID_BYTES | END_NODES_BYTES).then_some((log, len, input))
    }

    /// Loads a record. Nodes must come first, then groups, and then consumers, pending entries and deleted entries.
    pub(super) fn load_record(
        &mut self,
        numbers: &mut GroupNames,
        kind: u32,
        rest: &[u8],
        value: &[u8],
    ) -> Option<()> {
        let is_part = self.part.is_some();
        match kind {
            GROUP => {
                let record = GroupRecord::decode(value)?;
                let group = Group {
                    number: record.number,
                    state: record.state,
                    absent: if is_part {
                        record.counts
                    } else {
                        Default::default()
                    },
                    ..Group::new(record.last_id, record.entries_read)
                };
                self.bytes += rest.len() + NAMED_BYTES;
                numbers.insert(group.number, rest.into());
                self.groups.insert(rest.into(), group);
            }
            CONSUMER => {
                let (group, name) = self.group_of(numbers, rest)?;
                let record = ConsumerRecord::decode(value)?;
                let consumer = Consumer {
                    seen_ms: record.seen_ms,
                    active_ms: record.active_ms,
                    number: record.number,
                    absent: if is_part { record.pending } else { 0 },
                    ..Consumer::default()
                };
                group.consumers.insert(name.into(), consumer);
                self.bytes += name.len() + NAMED_BYTES;
            }
            PENDING | PENDING_IN_TURN => {
                let (group, mut rest) = self.group_of(numbers, rest)?;
                let pending = PendingRecord::decode(kind, value)?.in_group(group)?;
                group.insert(id(&mut rest)?, pending);
                self.pending += 1;
            }
            BY_CONSUMER | BY_AGE => {}
            PRODUCER | MESSAGE | INDEX => self.idmp.set_record(kind, rest, Some(value))?,
            DELETED => {
                let mut rest = rest;
                let id = id(&mut rest)?;
                let (&first, node) = self.nodes.range(..=id).next_back()?;
                let mark = node.mark_of(id)?;
                self.change_in_memory(first, |node| node.delete_marked(&[mark]));
                self.len -= 1;
                self.note_deleted(first, id);
            }
            _ => {
                let [zero, a, b, c] = kind.to_be_bytes();
                let first = StreamId::from_bytes(*[&[a, b, c][..], rest].concat().first_chunk()?);
                let node = Node::from_bytes(first, value.to_vec());
                self.len += node.live();
                self.insert_node(node);
                return (zero == 0 && rest.len() == 13).then_some(());
            }
        }
        Some(())
    }

    /// The group whose number is at the start, and what follows.
    fn group_of<'r>(
        &mut self,
        numbers: &GroupNames,
        rest: &'r [u8],
    ) -> Option<(&mut Group, &'r [u8])> {
        let (number, rest) = rest.split_first_chunk()?;
        let name = numbers.get(&u64::from_be_bytes(*number))?;
        Some((self.groups.get_mut(&name[..])?, rest))
    }
}

impl Large for StreamLog {
    const ENCODING: Encoding = Encoding::Stream;

    fn len(&self) -> usize {
        self.len
    }

    fn memory_bytes(&self) -> usize {
        // Nodes of the tree are two thirds full or better. The first leaf of each tree is most of a small stream, whatever it holds.
        let used_group_bytes = btree_leaf_bytes::<StreamId, Pending>()
            + btree_leaf_bytes::<Arc<[u8]>, Consumer>()
            + btree_leaf_bytes::<Seniority, ()>()
            + btree_leaf_bytes::<StreamId, ()>();
        size_of::<Self>()
            + self.nodes.len().min(1) * btree_leaf_bytes::<StreamId, Node>()
            + self.groups.len().min(1) * btree_leaf_bytes::<Arc<[u8]>, Group>()
            + self.groups.len().min(self.pending) * used_group_bytes
            + self.bytes
            + self.pending * PENDING_BYTES
            + self.idmp.bytes
            + self.nodes.len() * size_of::<Node>() * 3 / 2
    }

    fn size(&self) -> Option<Size> {
        let trimmed = self
            .part
            .as_ref()
            .and_then(|absent| absent.trimmed.as_ref());
        let here = Size::new(
            self.node_bytes + self.pending * PENDING_BYTES,
            self.nodes.len(),
        );
        Some(trimmed.map_or(here, |run| here + run.size))
    }

    fn meta(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.len as u64).to_le_bytes());
        out.extend_from_slice(&self.last_id.to_bytes());
        out.extend_from_slice(&self.max_deleted_id.to_bytes());
        out.extend_from_slice(&self.entries_added.to_le_bytes());
        out.extend_from_slice(&self.groups_made.to_le_bytes());
        let [first, last] = self.absent;
        let first = first.or_else(|| self.nodes.keys().next().copied());
        let last = last.or_else(|| self.nodes.keys().next_back().copied());
        for end in [last, first].into_iter().flatten() {
            out.extend_from_slice(&end.to_bytes());
        }
        self.idmp.head.write(out);
    }

    fn load_part(
        meta: &[u8],
        elements: &mut Elements<'_>,
        missing: &Missing,
    ) -> Result<Option<Self>> {
        let (mut log, len) = Self::gather(meta, elements, Some(missing))?;
        for group in log.groups.values_mut() {
            log.pending += group.count_absent().ok_or_else(|| {
                Error::corrupt("stream", "a group has more than its record counts")
            })?;
        }
        log.len = len;
        let ends = StreamShape::of(meta).map_or([None; 2], |shape| [shape.first, shape.last]);
        log.absent = ends.map(|end| end.filter(|first| !log.nodes.contains_key(first)));
        Ok(Some(log))
    }

    fn load(meta: &[u8], elements: &mut Elements<'_>) -> Result<Self> {
        match Self::gather(meta, elements, None)? {
            (log, len) if log.len == len => Ok(log),
            _ => Err(Error::corrupt("stream", format!("{meta:02x?}"))),
        }
    }

    fn set_record(&mut self, key: &[u8], record: Option<&[u8]>) -> Result<()> {
        let (kind, rest) = split_key(key)?;
        let changed = match kind {
            GROUP => self.set_group_record(rest, record),
            CONSUMER => self.set_consumer_record(rest, record),
            PENDING | PENDING_IN_TURN => self.set_pending_record(kind, rest, record),
            PRODUCER | MESSAGE | INDEX => self.idmp.set_record(kind, rest, record),
            DELETED => self.set_deleted_record(rest, record),
            BY_CONSUMER | BY_AGE => Some(()),
            _ => self.set_node_record(kind, rest, StreamShape::first_of(key)?, record),
        };
        changed.ok_or_else(|| Error::corrupt("stream", format!("record {key:02x?}")))
    }

    fn finish(&mut self, meta: &[u8]) -> Result<()> {
        let reported = Self::load_meta(meta).filter(|(_, len, _)| *len == self.len);
        let (head, ..) =
            reported.ok_or_else(|| Error::corrupt("stream", format!("{meta:02x?}")))?;
        self.last_id = head.last_id;
        self.max_deleted_id = head.max_deleted_id;
        self.entries_added = head.entries_added;
        self.groups_made = head.groups_made;
        self.idmp.head = head.idmp.head;
        Ok(())
    }

    fn write_all(&self, edit: &mut Edit<'_>) {
        for node in self.nodes.values() {
            put_node(node, edit);
        }
        for (name, group) in &self.groups {
            group.write_all(name, edit);
        }
        self.idmp.write_all(edit);
    }

    fn write_span(&self, span: KeySpan<'_>, edit: &mut Edit<'_>) {
        self.write_nodes_in(span, edit);
        self.write_readers_in(span, edit);
    }

    fn write_unwritten(&mut self, edit: &mut Edit<'_>) {
        self.write_group(edit);
        let Some(first) = self.unwritten.take() else {
            return;
        };
        if let Some(node) = self.nodes.get(&first) {
            put_node(node, edit);
        }
        self.forget_deleted(first, edit);
    }

    fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        self.nodes.values().for_each(|node| visit(node.block()));
        let leaves = [btree_leaf(&self.nodes), btree_leaf(&self.groups)];
        leaves.into_iter().flatten().for_each(visit);
    }

    fn digest(&self) -> u64 {
        let mut bytes = Vec::new();
        self.meta(&mut bytes);
        for node in self.nodes.values() {
            bytes.extend_from_slice(&node.first().to_bytes());
            bytes.extend_from_slice(node.listpack().bytes());
        }
        for (name, group) in &self.groups {
            bytes.extend_from_slice(name);
            bytes.extend_from_slice(&group.last_id.to_bytes());
            bytes.extend_from_slice(&group.entries_read.unwrap_or(UNKNOWN).to_le_bytes());
            for (name, consumer) in &group.consumers {
                bytes.extend_from_slice(name);
                bytes.extend_from_slice(&consumer.seen_ms.to_le_bytes());
                bytes.extend_from_slice(&consumer.active_ms.unwrap_or(UNKNOWN).to_le_bytes());
            }
            for (id, pending) in &group.pending {
                bytes.extend_from_slice(&id.to_bytes());
                bytes.extend_from_slice(&pending.consumer);
                bytes.extend_from_slice(&pending.delivered_ms.to_le_bytes());
                bytes.extend_from_slice(&pending.count.to_le_bytes());
                if !pending.is_plain() {
                    bytes.extend_from_slice(&pending.turn.to_le_bytes());
                    bytes.push(pending.is_released.into());
                }
            }
        }
        self.idmp.write_contents(&mut bytes);
        digest(&bytes)
    }
}
