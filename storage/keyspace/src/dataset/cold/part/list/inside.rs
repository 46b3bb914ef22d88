//! Finds nodes inside a list, by position or by value. A scan keeps only these and their neighbours.

use std::collections::VecDeque;
use std::ops::Range;

use storage::Result;

use super::{ListNode, ListPart};
use crate::dataset::cold::part::reader::index_range;
use crate::dataset::cold::part::selection::ListSearch;
use crate::types::listpack::ListpackRef;
use crate::types::{End, List, QuickList};

/// Removing a range merges up to two nodes on one side of it. The node after these bounds the id of a new one.
const MERGED_NEIGHBOURS: usize = 3;
/// A split and a new node fit between ids that are this far apart.
const ROOMY_IDS: u64 = 4;
/// A renumbering begins less than this many nodes from the one that the command has found.
const RENUMBERING_SLACK: usize = 8;

/// What a command does with a node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeRole {
    Used,
    Stays,
    Dropped,
}

/// What a scan keeps besides the nodes that are used.
struct Surroundings {
    /// The nodes on each side of those.
    neighbours: usize,
    /// The bytes of staying nodes that are still needed. Then the list either cannot become flat, or the part has all that stays.
    staying_bytes: usize,
}

/// Each of these returns false if the part would take too much effort.
impl ListPart<'_> {
    /// Reads the nodes with these indexes.
    pub(super) fn read_range(&mut self, indexes: Range<usize>) -> Result<bool> {
        self.read_indexes(
            indexes,
            &mut Surroundings {
                neighbours: 0,
                staying_bytes: 0,
            },
        )
    }

    /// Reads the nodes for LSET.
    pub(super) fn read_replaced(&mut self, index: i64) -> Result<bool> {
        let Some((at, end)) = index_range(index, index, self.ends.len) else {
            return Ok(true);
        };
        Ok(
            self.read_indexes(at..end, &mut self.surroundings(MERGED_NEIGHBOURS))?
                && self.read_renumbered(at)?,
        )
    }

    /// Reads the nodes for LPOS, LREM or LINSERT.
    pub(super) fn read_matches(&mut self, search: &ListSearch) -> Result<bool> {
        let (mut matches, mut within, mut last) = (search.matches, search.within, None);
        let is_read = self.scan(search.from, &mut self.surroundings(1), |node| {
            let mut found = 0;
            if matches > 0 && within > 0 {
                found = ListpackRef::new(&node.record)
                    .iter()
                    .filter(|item| item.is(&search.element))
                    .count();
            }
            (matches, within) = (
                matches.saturating_sub(found),
                within.saturating_sub(node.indexes().len()),
            );
            let mut role = NodeRole::Stays;
            if found > 0 {
                (role, last) = (NodeRole::Used, Some(node.start.elements));
            }
            (role, matches == 0 || within == 0)
        })?;
        match last {
            Some(index) if is_read && search.inserts => self.read_renumbered(index),
            _ => Ok(is_read),
        }
    }

    /// Reads the nodes in which LTRIM cuts, from the ends that are nearest.
    pub(super) fn read_cuts(&mut self, kept: Option<(usize, usize)>) -> Result<bool> {
        let Some((from, to)) = kept else {
            return Ok(true);
        };
        let (len, last, mut surroundings) =
            (self.ends.len, to - 1, self.surroundings(MERGED_NEIGHBOURS));
        // The longest of the three stretches is not read.
        let longest = from.max(to - from).max(len - to);
        let scans = match longest {
            _ if longest == len - to => [Some((End::Head, last)), None],
            _ if longest == from => [None, Some((End::Tail, from))],
            _ => [
                Some((End::Head, from)),
                (to < len).then_some((End::Tail, last)),
            ],
        };
        for (end, goal) in scans.into_iter().flatten() {
            let is_read = self.scan(end, &mut surroundings, |node| {
                let role = match node.indexes() {
                    own if own.contains(&from) || own.contains(&last) => NodeRole::Used,
                    own if (from..to).contains(&own.start) => NodeRole::Stays,
                    _ => NodeRole::Dropped,
                };
                (role, node.indexes().contains(&goal))
            })?;
            if !is_read {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn surroundings(&self, neighbours: usize) -> Surroundings {
        match self.focus.changes {
            true => Surroundings {
                neighbours,
                staying_bytes: List::most_flat_bytes(&self.focus.limits),
            },
            false => Surroundings {
                neighbours: 0,
                staying_bytes: 0,
            },
        }
    }

    fn read_indexes(
        &mut self,
        indexes: Range<usize>,
        surroundings: &mut Surroundings,
    ) -> Result<bool> {
        let (from, goal) = match indexes.end <= self.ends.len - indexes.start {
            true => (End::Head, indexes.end - 1),
            false => (End::Tail, indexes.start),
        };
        self.scan(from, surroundings, |node| {
            let own = node.indexes();
            let is_used = own.start < indexes.end && indexes.start < own.end;
            (
                if is_used {
                    NodeRole::Used
                } else {
                    NodeRole::Stays
                },
                own.contains(&goal),
            )
        })
    }

    /// Scans from an end. `judge` tells the role of each node, and whether it is the last one that may be used.
    fn scan(
        &mut self,
        from: End,
        surroundings: &mut Surroundings,
        mut judge: impl FnMut(&ListNode) -> (NodeRole, bool),
    ) -> Result<bool> {
        let Surroundings {
            neighbours,
            staying_bytes,
        } = surroundings;
        let (mut behind, mut ahead, mut used, mut is_done) = (VecDeque::new(), 0, 0, false);
        for (passed, node) in self.walk(from, None).enumerate() {
            if self.effort.ends_after(passed) || self.effort.is_full(used, self.bytes, self.focus) {
                return Ok(false);
            }
            let node = node?;
            let (role, is_last) = judge(&node);
            if role == NodeRole::Used {
                behind.drain(..).chain([node]).for_each(|it| self.keep(it));
                (ahead, used) = (*neighbours, used + 1);
            } else if ahead > 0 || (role == NodeRole::Stays && *staying_bytes > 0) {
                if role == NodeRole::Stays {
                    *staying_bytes =
                        staying_bytes.saturating_sub(QuickList::entry_bytes_in(&node.record));
                }
                ahead = ahead.saturating_sub(1);
                self.keep(node);
            } else {
                behind.push_front(node);
                behind.truncate(*neighbours);
            }
            is_done |= is_last;
            if is_done && ahead == 0 && (*staying_bytes == 0 || role == NodeRole::Dropped) {
                break;
            }
        }
        Ok(true)
    }

    /// Reads the nodes that get new ids if there is no free one for a new node near `index`. Their number doubles as in the renumbering.
    fn read_renumbered(&mut self, index: usize) -> Result<bool> {
        let is_roomy = self.nodes.keys().is_sorted_by(|a, b| *b - *a >= ROOMY_IDS);
        let Some(middle) = self
            .nodes
            .values()
            .find(|it| it.indexes().contains(&index))
            .filter(|_| !is_roomy)
            .cloned()
        else {
            return Ok(true);
        };
        let mut reach = 2 * RENUMBERING_SLACK;
        loop {
            let side = |from| {
                self.walk(from, Some(&middle))
                    .take(reach + RENUMBERING_SLACK)
                    .collect::<Result<Vec<_>>>()
            };
            let (before, after) = (side(End::Tail)?, side(End::Head)?);
            // Beyond an end of the list, all ids are free.
            let covered = before
                .get(reach - RENUMBERING_SLACK)
                .zip(after.get(reach - RENUMBERING_SLACK));
            if covered.is_none_or(|(low, high)| QuickList::has_ids_for(2 * reach, high.id - low.id))
            {
                before.into_iter().chain(after).for_each(|it| self.keep(it));
                return Ok(true);
            }
            reach *= 2;
        }
    }
}
