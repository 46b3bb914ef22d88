//! Parts of streams below [`storage::level::BACKLOGS`]. A script is refused where these give up, so they must read exactly the nodes that
//! older members read.

use std::ops::RangeInclusive;

use bytes::Bytes;
use storage::Result;

use super::messages::MessageReader;
use crate::dataset::cold::part::effort::PART_MAX_NODES;
use crate::dataset::cold::part::reader::{ElementReader, PartElements, PartRecords};
use crate::dataset::cold::part::selection::{Focus, Selection};
use crate::types::Missing;
use crate::types::stream::{Keep, StreamId, StreamShape};

impl ElementReader<'_> {
    /// The nodes of a stream that a command needs, and the records of their deleted entries. `None` if they are too many.
    pub(crate) fn of_stream_below_level(
        &self,
        meta: &[u8],
        focus: &Focus,
    ) -> Result<Option<PartElements>> {
        let Some(shape) = &StreamShape::of(meta) else {
            return Ok(None);
        };
        let mut part = OlderPart {
            reader: self,
            shape,
            records: PartRecords::new(),
            deleted: &[],
            room_bytes: focus.most_bytes,
        };
        let selection = match &focus.selection {
            Selection::Message {
                producer,
                name,
                entries,
            } => {
                MessageReader {
                    reader: self,
                    shape,
                    records: &mut part.records,
                }
                .message(producer, name)?;
                entries
            }
            selection => selection,
        };
        if let Selection::Delete(ids) = selection {
            part.deleted = ids;
        }
        let found = match selection {
            Selection::Entries {
                ids,
                count,
                backwards,
                ..
            } => part.entries(ids, *count, *backwards)?,
            Selection::Delete(ids) => part.ends()? && part.around(ids)?,
            Selection::KeepEntries { keep, limit } => {
                part.ends()? && part.trimmed(*keep, *limit)?
            }
            Selection::Add(_) => part.tail()?,
            _ => true,
        };
        Ok(found.then_some(PartElements {
            records: part.records,
            missing: Missing::default(),
        }))
    }
}

/// A part of a stream, being gathered.
struct OlderPart<'n, 'd> {
    reader: &'n ElementReader<'d>,
    shape: &'n StreamShape,
    records: PartRecords,
    /// Entries that are about to be deleted. Nodes without such an entry remain, and determine the stream's new ends.
    deleted: &'n [StreamId],
    /// The bytes left for nodes. At 0, no further node is read.
    room_bytes: usize,
}

impl OlderPart<'_, '_> {
    fn walk(
        &self,
        ids: RangeInclusive<StreamId>,
        backwards: bool,
    ) -> impl Iterator<Item = Result<(Bytes, Bytes)>> + use<'_> {
        let (start, end) = ids.into_inner();
        let (from, to) = (StreamShape::node_key(start), StreamShape::node_key(end));
        self.reader.walk(&from, &to, backwards)
    }

    /// Reads nodes until `is_enough` returns true for a node's first id and bytes. Returns false if the nodes are too many.
    fn take(
        &mut self,
        ids: RangeInclusive<StreamId>,
        backwards: bool,
        mut is_enough: impl FnMut(StreamId, &[u8]) -> bool,
    ) -> Result<bool> {
        let mut taken: Vec<(StreamId, Bytes, Bytes)> = Vec::new();
        let (mut done, mut room_bytes) = (false, self.room_bytes);
        for pair in self.walk(ids, backwards) {
            if taken.len() >= PART_MAX_NODES || room_bytes == 0 {
                return Ok(false);
            }
            let (key, value) = pair?;
            let first = StreamShape::first_of(&key)?;
            done = is_enough(first, &value);
            room_bytes = room_bytes.saturating_sub(value.len());
            taken.push((first, key, value));
            if done {
                break;
            }
        }
        self.room_bytes = room_bytes;
        if backwards {
            taken.reverse();
        }
        if let (Some((first, ..)), Some((last, _, bytes))) = (taken.first(), taken.last()) {
            self.take_deletions(*first, *last, bytes)?;
        }
        let nodes = taken.into_iter().map(|(_, key, value)| (key, value));
        self.records.extend(nodes);
        Ok(done || self.records.len() < PART_MAX_NODES)
    }

    /// Reads the records of individually deleted entries in the nodes from `first` to `last`.
    fn take_deletions(&mut self, first: StreamId, last: StreamId, last_node: &[u8]) -> Result<()> {
        if self.shape.max_deleted_id < first {
            return Ok(());
        }
        let end = StreamShape::last_in(last, last_node);
        let (from, to) = (
            StreamShape::deletion_key(first),
            StreamShape::deletion_key(end),
        );
        for pair in self.reader.walk(&from, &to, false) {
            let (key, value) = pair?;
            self.records.insert(key, value);
        }
        Ok(())
    }

    /// Reads the node that begins at `first`, which must exist.
    fn node(&mut self, first: StreamId) -> Result<()> {
        self.add_node(first, self.reader.element(&StreamShape::node_key(first))?)
    }

    fn add_node(&mut self, first: StreamId, (key, value): (Bytes, Bytes)) -> Result<()> {
        self.take_deletions(first, first, &value)?;
        self.records.insert(key, value);
        Ok(())
    }

    /// Reads the last node, to which entries are added. Old records do not name the first node, so for them it is read too.
    fn tail(&mut self) -> Result<bool> {
        match (self.shape.first, self.shape.last) {
            (Some(_), Some(last)) => self.node(last).map(|()| true),
            _ => self.ends(),
        }
    }

    /// Reads the nodes that will be first and last after the command, and all nodes outside these two.
    fn ends(&mut self) -> Result<bool> {
        if let (true, Some(first), Some(last)) =
            (self.deleted.is_empty(), self.shape.first, self.shape.last)
        {
            self.node(first)?;
            self.node(last)?;
            return Ok(true);
        }
        let deleted = self.deleted;
        let mut after = StreamId::MAX;
        let last = self.take(StreamId::MIN..=StreamId::MAX, true, |first, _| {
            let stays = !deleted.iter().any(|id| (first..=after).contains(id));
            after = first;
            stays
        })?;
        let first = self.shape.first.unwrap_or(StreamId::MIN);
        let head = self.take(first..=StreamId::MAX, false, |first, bytes| {
            let ids = first..=StreamShape::last_in(first, bytes);
            !deleted.iter().any(|id| ids.contains(id))
        })?;
        Ok(last && head)
    }

    /// The record of the node that an id is in, or would be. `None` before the first node.
    fn node_of(&self, id: StreamId) -> Result<Option<(Bytes, Bytes)>> {
        match (self.shape.first, self.shape.last) {
            (Some(first), _) if id < first => Ok(None),
            // Most readers follow the end. A read by key skips most of the engine's tables, but a scan opens all.
            (_, Some(last)) if id >= last => {
                self.reader.element(&StreamShape::node_key(last)).map(Some)
            }
            _ => self.walk(StreamId::MIN..=id, true).next().transpose(),
        }
    }

    /// Reads the nodes that hold `count` entries within `ids`, from one end.
    fn entries(
        &mut self,
        ids: &RangeInclusive<StreamId>,
        count: usize,
        backwards: bool,
    ) -> Result<bool> {
        let (&start, &end) = (ids.start(), ids.end());
        if start > end || count == 0 || start > self.shape.last_id {
            return Ok(true);
        }
        let mut found = 0;
        // Entries with a deletion record are not counted exactly. More nodes are read to make up for all entries that may be missing.
        let mut count_in = |first: StreamId, bytes: &[u8], shape: &StreamShape| {
            found += shape.live_at_least(first, bytes, start..=end);
            found >= count
        };
        let shape = self.shape;
        if backwards {
            return self.take(StreamId::MIN..=end, true, |first, bytes| {
                count_in(first, bytes, shape) || first <= start
            });
        }
        let mut from = shape.first.unwrap_or(StreamId::MIN);
        if let Some((key, node)) = self.node_of(start)? {
            let first = StreamShape::first_of(&key)?;
            let is_enough = count_in(first, &node, shape) || shape.last == Some(first);
            self.add_node(first, (key, node))?;
            match first.next() {
                Some(next) if !is_enough => from = next,
                _ => return Ok(true),
            }
        }
        self.take(from..=end, false, |first, bytes| {
            count_in(first, bytes, shape)
        })
    }

    /// Reads the nodes that hold these ids.
    fn around(&mut self, ids: &[StreamId]) -> Result<bool> {
        for &id in ids {
            if !self.take(StreamId::MIN..=id, true, |_, _| true)? {
                return Ok(false);
            }
        }
        Ok(self.records.len() < PART_MAX_NODES)
    }

    /// The nodes that are trimmed, and one more.
    fn trimmed(&mut self, keep: Keep, limit: usize) -> Result<bool> {
        let first = self.shape.first.unwrap_or(StreamId::MIN);
        let most = if limit == 0 { usize::MAX } else { limit };
        // The command may add an entry first.
        let excess = match keep {
            Keep::Last(kept) => (self.shape.len + 1).saturating_sub(kept),
            Keep::From(_) => usize::MAX,
        };
        if excess == 0 {
            return Ok(true);
        }
        let excess = excess.min(most);
        let (mut live, mut spare) = (0, 0);
        let shape = self.shape;
        self.take(first..=StreamId::MAX, false, |first, bytes| {
            let stays = live > excess || matches!(keep, Keep::From(id) if first >= id);
            spare += usize::from(stays);
            live += shape.live_at_least(first, bytes, StreamId::MIN..=StreamId::MAX);
            spare > 1
        })
    }
}
