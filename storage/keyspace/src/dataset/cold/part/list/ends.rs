//! Reads the consecutive nodes at the ends of a list.

use storage::Result;

use super::ListPart;
use crate::dataset::cold::part::effort::PART_MAX_NODES;
use crate::dataset::cold::part::reader::index_range;
use crate::dataset::cold::part::selection::Selection;
use crate::dataset::memory::collection::{IsCollected, LargeValue};
use crate::types::listpack::ListpackRef;
use crate::types::{End, JOINED_MAX_BYTES, Limits, List};

/// Extra nodes read beyond those that lose elements. They give the list's new ends, and the nodes that may be merged afterwards.
const SPARE_NODES: usize = 2;

/// Up to this many elements, the end node alone is tried first. A node rarely has more.
const ONE_NODE_ELEMENTS: usize = 16;

impl ListPart<'_> {
    /// Reads the nodes that the command reaches from the ends. False if they are too many.
    pub(super) fn read_ends(&mut self) -> Result<bool> {
        let reach = ListReach::of(&self.focus.selection, self.ends.len, &self.focus.limits);
        let elements: usize = [reach.head, reach.tail]
            .iter()
            .flatten()
            .map(|reach| reach.elements)
            .sum();
        // A node has at least one element, and about a dozen if they have a usual length.
        let may_fit = elements <= PART_MAX_NODES * 64 || !self.effort.is_quick();
        Ok(may_fit && self.run(reach.head, End::Head)? && self.run(reach.tail, End::Tail)?)
    }

    /// Reads the nodes within `reach` of one end. False if they are too many.
    fn run(&mut self, reach: Option<EndReach>, end: End) -> Result<bool> {
        let Some(reach) = reach else {
            return Ok(true);
        };
        if reach.may_be_one_node() {
            let node = self.node_at(end)?;
            if reach.is_within(&node.record, end == End::Tail) {
                self.nodes.insert(node.id, node);
                return Ok(true);
            }
        }
        let (mut elements, mut spare, mut left_bytes) = (0, 0, 0);
        for (nodes, node) in self.walk(end, None).enumerate() {
            if self.effort.is_full(nodes, self.bytes, self.focus) {
                return Ok(false);
            }
            let node = node?;
            if elements >= reach.elements {
                left_bytes += node.record.len();
            }
            elements += node.indexes().len();
            self.keep(node);
            if elements >= reach.elements && spare >= reach.spare && left_bytes >= reach.left_bytes
            {
                break;
            }
            spare += usize::from(elements > reach.elements);
        }
        Ok(true)
    }
}

/// How far a command reaches into a list from one end.
#[derive(Clone, Copy, Default)]
struct EndReach {
    elements: usize,
    /// Further nodes.
    spare: usize,
    /// Bytes of nodes to read beyond the elements, to prove that the list stays large without these elements.
    left_bytes: usize,
}

impl EndReach {
    /// Whether it pays to try the end node alone first.
    fn may_be_one_node(self) -> bool {
        self.left_bytes == 0 && self.elements <= ONE_NODE_ELEMENTS
    }

    /// Whether the end node is enough: it has all the elements, and its remainder will not be merged with another node.
    fn is_within(self, node: &[u8], backwards: bool) -> bool {
        let node = ListpackRef::new(node);
        let Some(left) = node.len().checked_sub(self.elements) else {
            return false;
        };
        if self.spare == 0 {
            return true;
        }
        let cut = node
            .iter_at(if backwards { left } else { self.elements })
            .offset();
        let rest = if backwards {
            cut
        } else {
            node.bytes().len() - cut
        };
        left > 0 && rest > JOINED_MAX_BYTES
    }
}

/// A command's reach at both ends. `None` for an end that it does not read: the list's own record names the node there.
#[derive(Default)]
struct ListReach {
    head: Option<EndReach>,
    tail: Option<EndReach>,
}

impl ListReach {
    fn of(selection: &Selection, len: usize, limits: &Limits) -> Self {
        let read = |elements| {
            Some(EndReach {
                elements,
                ..EndReach::default()
            })
        };
        let (head, tail) = match *selection {
            Selection::Add(End::Head) => (read(0), None),
            Selection::Add(End::Tail) => (None, read(0)),
            Selection::Range { start, stop } => match index_range(start, stop, len) {
                None => (None, None),
                Some((from, to)) if to <= len - from => (read(to), None),
                Some((from, _)) => (None, read(len - from)),
            },
            _ => {
                let (head, tail) = selection.taken(len);
                let left_bytes = List::bytes_to_stay_large(len - head - tail, limits);
                let taken = |elements, left_bytes| EndReach {
                    elements,
                    spare: SPARE_NODES,
                    left_bytes,
                };
                // Trimming merges the first nodes where they fit, even if it removes nothing from them.
                let joins = matches!(selection, Selection::KeepRange { .. });
                let at_head = (head > 0 || joins).then(|| taken(head, left_bytes));
                let left_bytes = if at_head.is_some() { 0 } else { left_bytes };
                (at_head, (tail > 0).then(|| taken(tail, left_bytes)))
            }
        };
        Self { head, tail }
    }
}

impl Selection {
    /// How many elements the command removes from the head of a list of `len` elements, and how many from its tail.
    fn taken(&self, len: usize) -> (usize, usize) {
        match *self {
            Self::Take {
                head,
                tail,
                min_len,
            } => {
                // The part of a list that is too short is that of a pop at either end.
                let (head, tail) = if len < min_len { (1, 1) } else { (head, tail) };
                let head = head.min(len);
                (head, tail.min(len - head))
            }
            Self::KeepRange { start, stop } => match index_range(start, stop, len) {
                None => (len, 0),
                Some((from, to)) => (from, len - to),
            },
            _ => (0, 0),
        }
    }

    /// Whether `part` is enough for a command that removes elements. It is not if the list would become flat.
    pub(super) fn keeps_large(&self, part: &LargeValue, limits: &Limits) -> bool {
        match (self, List::large(part)) {
            (Self::Take { .. } | Self::KeepRange { .. }, Some(list)) => {
                let (head, tail) = self.taken(list.len());
                List::stays_large(list, head, tail, limits)
            }
            _ => true,
        }
    }
}
