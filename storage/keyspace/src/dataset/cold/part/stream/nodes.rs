//! Reads the nodes of a stream.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::rc::Rc;

use bytes::Bytes;
use storage::Result;

use super::{Gathered, StreamPart, give_up_if};
use crate::dataset::cold::part::effort::are_too_scattered;
use crate::dataset::cold::part::reader::ElementReader;
use crate::types::stream::{Keep, NodeSummary, References, StreamId, StreamShape, TrimmedRun};

const ALL: RangeInclusive<StreamId> = StreamId::MIN..=StreamId::MAX;

/// A node that was read.
pub(super) struct StreamNode {
    first: StreamId,
    pub(super) summary: NodeSummary,
    /// Its own record, and those of its deleted entries.
    pub(super) records: Vec<(Bytes, Bytes)>,
}

impl StreamNode {
    fn read(
        reader: &ElementReader<'_>,
        max_deleted_id: StreamId,
        (key, record): (Bytes, Bytes),
    ) -> Result<Rc<Self>> {
        let first = StreamShape::first_of(&key)?;
        let (mut summary, mut records) = (NodeSummary::of(first, &record, &[]), Vec::new());
        // The deletion of a node's only entry removes the node.
        if max_deleted_id >= first && summary.entries.len() > 1 {
            let [from, to] = [first, summary.last].map(StreamShape::deletion_key);
            records = reader.walk(&from, &to, false).collect::<Result<_>>()?;
        }
        if !records.is_empty() {
            let deleted: Vec<_> = records
                .iter()
                .map(|(key, _)| StreamShape::id_in(key))
                .collect::<Result<_>>()?;
            summary = NodeSummary::of(first, &record, &deleted);
        }
        records.push((key, record));
        Ok(Rc::new(Self {
            first,
            summary,
            records,
        }))
    }

    fn ids(&self) -> impl Iterator<Item = StreamId> {
        self.summary.entries.iter().map(|&(id, _)| id)
    }
}

impl<'d> StreamPart<'d> {
    /// The nodes that begin within `ids`, from one end. The node at an end of the stream is read by its key. That is mostly enough, and
    /// skips most of the engine's tables, while a scan opens all.
    fn walk(
        &self,
        ids: RangeInclusive<StreamId>,
        backwards: bool,
    ) -> impl Iterator<Item = Result<Rc<StreamNode>>> + use<'d> {
        let (reader, deleted) = (self.reader, self.shape.max_deleted_id);
        let ends = self.shape.first.zip(self.shape.last);
        let range = ends
            .map(|(first, last)| (first.max(*ids.start()), last.min(*ids.end())))
            .filter(|(from, to)| from <= to);
        let (near, rest) = match range {
            Some((from, to)) if backwards && Some(to) == self.shape.last => {
                (Some(to), Some(from).zip(to.previous()))
            }
            Some((from, to)) if !backwards && Some(from) == self.shape.first => {
                (Some(from), from.next().zip(Some(to)))
            }
            _ => (None, range),
        };
        let known = near.and_then(|first| self.nodes.get(&first)).cloned();
        let near = near
            .filter(|_| known.is_none())
            .into_iter()
            .map(move |first| reader.element(&StreamShape::node_key(first)));
        let rest = rest.into_iter().flat_map(move |(from, to)| {
            reader.walk(
                &StreamShape::node_key(from),
                &StreamShape::node_key(to),
                backwards,
            )
        });
        known.into_iter().map(Ok).chain(
            near.chain(rest)
                .map(move |pair| StreamNode::read(&reader, deleted, pair?)),
        )
    }

    /// The nodes that may hold entries from `id` on.
    pub(super) fn nodes_from(
        &mut self,
        id: StreamId,
    ) -> Result<impl Iterator<Item = Result<Rc<StreamNode>>> + use<'d>> {
        let later = id.next().map(|next| self.walk(next..=StreamId::MAX, false));
        Ok(self
            .node_of(id)?
            .into_iter()
            .map(Ok)
            .chain(later.into_iter().flatten()))
    }

    /// The node that an id is in, or would be.
    fn node_of(&mut self, id: StreamId) -> Result<Option<Rc<StreamNode>>> {
        let mut known = self
            .nodes
            .range(..=id)
            .next_back()
            .map(|(_, node)| node)
            .into_iter()
            .chain(&self.last_read);
        if let Some(node) = known.find(|node| (node.first..=node.summary.last).contains(&id)) {
            return Ok(Some(Rc::clone(node)));
        }
        // A long entry begins a node.
        let is_inside = self.shape.first <= Some(id) && Some(id) < self.shape.last;
        self.last_read = match is_inside
            .then(|| self.reader.find(&StreamShape::node_key(id)))
            .transpose()?
            .flatten()
        {
            Some(pair) => Some(StreamNode::read(
                &self.reader,
                self.shape.max_deleted_id,
                pair,
            )?),
            None => self.walk(StreamId::MIN..=id, true).next().transpose()?,
        };
        Ok(self.last_read.clone())
    }

    /// The node of an entry that exists, and the length of the entry's fields and values.
    pub(super) fn find_entry(&mut self, id: StreamId) -> Result<Option<(Rc<StreamNode>, usize)>> {
        Ok(self.node_of(id)?.and_then(|node| {
            let &(_, bytes) = node.summary.entries.iter().find(|it| it.0 == id)?;
            Some((node, bytes))
        }))
    }

    pub(super) fn keep(&mut self, node: &Rc<StreamNode>) -> Gathered {
        if self.nodes.insert(node.first, Rc::clone(node)).is_none() {
            self.node_bytes +=
                node.summary.size.bytes as usize + size_of_val(&node.summary.entries[..]);
        }
        let (nodes, bytes) = (self.nodes.len(), self.node_bytes);
        give_up_if(self.effort.ends_after(nodes) || are_too_scattered(nodes, bytes, self.focus))
    }

    /// Reads the end nodes if the stream's record is so old that it does not name them.
    pub(super) fn find_ends(&mut self) -> Result<()> {
        if self.shape.first.is_some() || self.node_count.is_some() {
            return Ok(());
        }
        let [from, to] = [StreamId::MIN, StreamId::MAX].map(StreamShape::node_key);
        for pair in [false, true]
            .into_iter()
            .filter_map(|backwards| self.reader.walk(&from, &to, backwards).next())
        {
            let node = StreamNode::read(&self.reader, self.shape.max_deleted_id, pair?)?;
            self.shape.first.get_or_insert(node.first);
            self.shape.last = Some(node.first);
            self.nodes.insert(node.first, node);
        }
        Ok(())
    }

    /// Counts the nodes if the stream's record lacks its size.
    pub(super) fn count_nodes(&mut self) -> Gathered {
        if self.node_count.is_none() {
            let mut count = 0;
            for node in self.walk(ALL, false) {
                node?;
                count += 1;
                give_up_if(self.effort.ends_after(count))?;
            }
            self.node_count = Some(count);
        }
        Ok(())
    }

    pub(super) fn read_tail(&mut self) -> Gathered {
        self.walk(ALL, true)
            .take(1)
            .try_for_each(|node| self.keep(&node?))
    }

    pub(super) fn read_first_entry(&mut self) -> Gathered {
        self.read_entries(&ALL, 1, usize::MAX, false)
    }

    /// Reads the nodes that hold `count` entries within `ids`, from one end.
    pub(super) fn read_entries(
        &mut self,
        ids: &RangeInclusive<StreamId>,
        mut count: usize,
        mut missing_bytes: usize,
        backwards: bool,
    ) -> Gathered {
        let (&start, &end) = (ids.start(), ids.end());
        if start > end || count == 0 || start > self.shape.last_id {
            return Ok(());
        }
        let nodes: Box<dyn Iterator<Item = _>> = match backwards {
            true => Box::new(self.walk(StreamId::MIN..=end, true)),
            false => Box::new(self.nodes_from(start)?),
        };
        let mut bytes = 0;
        for (nth, node) in nodes.enumerate() {
            give_up_if(self.effort.is_full(nth, bytes, self.focus))?;
            let node = node?;
            self.keep(&node)?;
            bytes += node.summary.size.bytes as usize;
            for (_, entry_bytes) in node
                .summary
                .entries
                .iter()
                .filter(|(id, _)| ids.contains(id))
            {
                count = count.saturating_sub(1);
                missing_bytes = missing_bytes.saturating_sub(*entry_bytes);
            }
            let is_last = if backwards {
                node.first <= start
            } else {
                node.summary.last >= end
            };
            if count == 0 || missing_bytes == 0 || is_last {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn read_ids(&mut self, ids: &[StreamId]) -> Gathered {
        for &id in ids {
            if let Some((node, _)) = self.find_entry(id)? {
                self.keep(&node)?;
            }
        }
        Ok(())
    }

    pub(super) fn read_deletions_after(&mut self, id: StreamId) -> Gathered {
        // An earlier XSETID may have put the greatest deleted id before some deletions of its node.
        let [from, to] = [id, StreamId::MAX].map(StreamShape::deletion_key);
        for pair in self.reader.walk(&from, &to, false) {
            self.node_of(StreamShape::id_in(&pair?.0)?)?
                .iter()
                .try_for_each(|node| self.keep(node))?;
        }
        Ok(())
    }

    /// Reads the nodes of entries that are deleted, and those that may become the ends of the stream.
    pub(super) fn read_deleted(&mut self, ids: &[StreamId]) -> Gathered {
        self.read_ids(ids)?;
        let ids = BTreeSet::from_iter(ids);
        for (end, backwards) in [(self.shape.first, false), (self.shape.last, true)] {
            if !end.is_some_and(|first| self.nodes.contains_key(&first)) {
                continue;
            }
            for node in self.walk(ALL, backwards) {
                let node = node?;
                self.keep(&node)?;
                if node.ids().any(|id| !ids.contains(&id)) {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Reads the nodes that a trim may change, and the next one. Those that go for certain are only counted. The command may add an entry
    /// first, so the stream's length is known only to within one.
    pub(super) fn read_trimmed(
        &mut self,
        keep: Keep,
        limit: usize,
        references: References,
    ) -> Gathered {
        self.read_tail()?;
        self.read_first_entry()?;
        if !self.focus.changes && !self.effort.is_quick() {
            // That is enough to see whether there is anything to trim.
            return Ok(());
        }
        let groups = if references == References::Keep {
            Vec::new()
        } else {
            self.read_groups()?
        };
        if let Some(added) = self.shape.last_id.next() {
            self.read_references(&groups, added..=StreamId::MAX)?;
        }
        let is_acked = references == References::Acked;
        let read_by_all = self
            .groups
            .values()
            .filter(|_| is_acked)
            .map(|it| it.last_id)
            .min()
            .unwrap_or(StreamId::MAX);
        let (mut len, mut is_certain, mut goes_on) = (self.shape.len, true, true);
        let (mut held, mut held_bytes, mut one_stays, mut passed) = (0, 0, false, None);
        let mut end = StreamId::MAX;
        for (nth, node) in self.walk(ALL, false).enumerate() {
            give_up_if(
                self.effort.ends_after(nth) || self.effort.is_full(held, held_bytes, self.focus),
            )?;
            let node = node?;
            let (live, last) = (node.summary.entries.len(), node.summary.last);
            if !goes_on {
                self.keep(&node)?;
                end = node.ids().next().unwrap_or(node.first);
                return Ok(self.read_stale_references(&groups, references, end)?);
            }
            let pending = self.references(&groups, node.first..=last)?;
            let removed = node
                .ids()
                .filter(|id| !is_acked || (*id <= read_by_all && !pending.contains(id)))
                .count();
            let (may_go, must_go) = match keep {
                Keep::Last(kept) => (len + 1 - live >= kept, len - live > kept),
                Keep::From(id) => (last < id, last < id),
            };
            // The command may add an entry first.
            let stays_too_long = self.focus.limits.stream_trims_past_pending
                && matches!(keep, Keep::Last(kept) if len + 1 - removed > kept);
            let may_go = may_go || stays_too_long;
            goes_on = may_go
                && node.first <= read_by_all
                && (limit == 0 || self.shape.len - len + live <= limit);
            is_certain &= goes_on && must_go && last <= read_by_all && pending.is_empty();
            len -= removed;
            let is_known = self.nodes.contains_key(&node.first);
            if is_certain && !is_known {
                self.add_trimmed(&node);
                continue;
            }
            if removed == 0 && one_stays && goes_on && (must_go || stays_too_long) && !is_known {
                passed = Some(node);
                continue;
            }
            one_stays |= removed < live;
            self.keep(&node)?;
            if !pending.is_empty() {
                self.read_references(&groups, node.first..=last)?;
            }
            (held, held_bytes) = (
                held + 1,
                held_bytes
                    + node.summary.size.bytes as usize
                    + self.focus.limits.delivery_bytes(pending.len(), 0),
            );
            if !may_go && matches!(keep, Keep::Last(_)) {
                // Some of its entries stay.
                end = last;
                break;
            }
        }
        // Of the nodes that stay unchanged, this one may become the last.
        if let Some(node) = passed {
            self.keep(&node)?;
            self.read_references(&groups, node.first..=node.summary.last)?;
        }
        Ok(self.read_stale_references(&groups, references, end)?)
    }

    fn add_trimmed(&mut self, node: &StreamNode) {
        let run = self
            .found
            .missing
            .nodes
            .trimmed
            .get_or_insert_with(|| TrimmedRun {
                first: node.first,
                ..TrimmedRun::default()
            });
        run.last = node.summary.last;
        run.entries += node.summary.entries.len();
        run.deletions += node.records.len() - 1;
        run.size = run.size + node.summary.size;
    }
}
