//! Parts of lists. Nodes have no index on disk, so each part is found by a scan from an end.

mod ends;
mod inside;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use storage::{Error, Result};

use super::effort::{Effort, FEW};
use super::reader::{ElementReader, PartElements, index_range};
use super::selection::{Focus, Selection};
use crate::dataset::format::record::Stored;
use crate::dataset::memory::collection::LargeValue;
use crate::types::listpack::ListpackRef;
use crate::types::{AbsentRun, End, Kind, ListEnds, QuickList, Size};

impl ElementReader<'_> {
    /// The part of a list that a command needs. `None` if that takes more than `effort`.
    pub(super) fn of_list(
        &self,
        stored: &Stored,
        focus: &Focus,
        effort: Effort,
    ) -> Result<Option<LargeValue>> {
        let meta = stored.meta()?;
        let Some(ends) = ListEnds::of(meta) else {
            return Ok(None);
        };
        // If the record has no size, it gets none either. So any upper bound will do.
        let (len, size) = (
            ends.len,
            stored.size().unwrap_or(Size::new(usize::MAX / 2, ends.len)),
        );
        let mut part = ListPart {
            reader: *self,
            focus,
            effort,
            ends,
            size,
            nodes: BTreeMap::new(),
            bytes: 0,
        };
        let is_inside =
            |&(from, to): &(usize, usize)| !effort.is_quick() && from.min(len - to) > FEW;
        let inside = match focus.selection {
            Selection::Find(ref search) => Some(part.read_matches(search)),
            Selection::Replace(index) => Some(part.read_replaced(index)),
            Selection::KeepRange { start, stop } if !effort.is_quick() => {
                Some(part.read_cuts(index_range(start, stop, len)))
            }
            Selection::Range { start, stop } => index_range(start, stop, len)
                .filter(is_inside)
                .map(|(from, to)| part.read_range(from..to)),
            _ => None,
        };
        let is_at_ends = inside.is_none();
        if !inside.unwrap_or_else(|| part.read_ends())? {
            return Ok(None);
        }
        let part = part.into_elements().into_part(Kind::List, meta)?;
        Ok(part.filter(|part| !is_at_ends || focus.selection.keeps_large(part, &focus.limits)))
    }
}

/// A place between two nodes, by what comes before it.
#[derive(Clone, Copy, Default)]
struct ListOffset {
    elements: usize,
    size: Size,
}

/// A node that was read.
#[derive(Clone)]
struct ListNode {
    id: u64,
    record: Bytes,
    start: ListOffset,
    end: ListOffset,
}

impl ListNode {
    /// The node that a scan from an end meets at `offset`, which moves past it.
    fn next((key, record): (Bytes, Bytes), from: End, offset: &mut ListOffset) -> Result<Self> {
        let (near, elements, size) = (
            *offset,
            ListpackRef::new(&record).len(),
            Size::new(record.len(), 1),
        );
        *offset = match from {
            End::Head => ListOffset {
                elements: near.elements + elements,
                size: near.size + size,
            },
            End::Tail => {
                let too_many =
                    || Error::corrupt("list", "it has more elements than its record says");
                ListOffset {
                    elements: near.elements.checked_sub(elements).ok_or_else(too_many)?,
                    size: near.size - size,
                }
            }
        };
        let (start, end) = if from == End::Head {
            (near, *offset)
        } else {
            (*offset, near)
        };
        Ok(Self {
            id: QuickList::node_id(&key)?,
            record,
            start,
            end,
        })
    }

    fn indexes(&self) -> Range<usize> {
        self.start.elements..self.end.elements
    }
}

/// A part of a list, being gathered.
struct ListPart<'d> {
    reader: ElementReader<'d>,
    focus: &'d Focus,
    effort: Effort,
    ends: ListEnds,
    size: Size,
    nodes: BTreeMap<u64, ListNode>,
    /// The bytes that scans have kept.
    bytes: usize,
}

impl<'d> ListPart<'d> {
    /// The id of the node at an end, and the offset of that end.
    fn end(&self, end: End) -> (u64, ListOffset) {
        match end {
            End::Head => (u64::from_be_bytes(self.ends.first), ListOffset::default()),
            End::Tail => (
                u64::from_be_bytes(self.ends.last),
                ListOffset {
                    elements: self.ends.len,
                    size: self.size,
                },
            ),
        }
    }

    fn node_at(&self, end: End) -> Result<ListNode> {
        let (id, mut offset) = self.end(end);
        ListNode::next(self.reader.element(&id.to_be_bytes())?, end, &mut offset)
    }

    /// The nodes in the order in which they are met from an end: all, or those from `first` on.
    fn walk(
        &self,
        from: End,
        first: Option<&ListNode>,
    ) -> impl Iterator<Item = Result<ListNode>> + use<'d> {
        let (id, mut offset) = match (first, from) {
            (None, _) => self.end(from),
            (Some(node), End::Head) => (node.id, node.start),
            (Some(node), End::Tail) => (node.id, node.end),
        };
        let records = match from {
            End::Head => self.reader.walk(&id.to_be_bytes(), &self.ends.last, false),
            End::Tail => self.reader.walk(&self.ends.first, &id.to_be_bytes(), true),
        };
        records.map(move |pair| ListNode::next(pair?, from, &mut offset))
    }

    fn keep(&mut self, node: ListNode) {
        self.bytes += node.record.len();
        self.nodes.insert(node.id, node);
    }

    fn into_elements(self) -> PartElements {
        let ((mut id, mut offset), (last, tail)) = (self.end(End::Head), self.end(End::Tail));
        let mut part = PartElements::default();
        let run = |ids, from: ListOffset, to: ListOffset| {
            (to.elements > from.elements).then(|| AbsentRun {
                ids,
                elements: to.elements - from.elements,
                size: to.size - from.size,
            })
        };
        for node in self.nodes.into_values() {
            part.missing
                .runs
                .extend(run(id..node.id, offset, node.start));
            part.records
                .insert(Bytes::copy_from_slice(&node.id.to_be_bytes()), node.record);
            (id, offset) = (node.id + 1, node.end);
        }
        part.missing.runs.extend(run(id..last + 1, offset, tail));
        part
    }
}
