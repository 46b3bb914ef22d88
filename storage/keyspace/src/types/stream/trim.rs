//! Removes entries with regard to the groups that refer to them.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::id::StreamId;
use super::{Keep, Stream, StreamRef};
use crate::types::edit::Edit;

/// What the removal of an entry does about the groups that refer to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// KEEPREF: it stays pending.
    #[default]
    Keep,
    /// DELREF: it is pending no more.
    Delete,
    /// ACKED: it is removed only if every group has read and acknowledged it.
    Acked,
}

/// What [`Stream::trim_referenced`] has removed, or a claim after a trim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trimmed {
    /// The number of entries.
    pub len: usize,
    /// The ids that are no longer pending.
    pub were_pending: Vec<StreamId>,
    /// The removed entries that came after one that stays.
    pub out_of_order: Vec<StreamId>,
    /// By key, the ids of deleted entries that XREADGROUP with CLAIM has dropped from the pending entries.
    pub dropped_claims: Vec<(Box<[u8]>, Vec<StreamId>)>,
}

impl Stream {
    /// The most ids that [`Self::drop_stale_references`] removes at a time. Later trims remove the rest.
    pub(crate) const MAX_STALE_REFERENCES: usize = 10_000;

    /// Removes the oldest entries one by one, as far as `references` allows. With a `limit`, it stops before a node that could exceed it.
    ///
    /// Before Redis 8.12, it ends in the first node that a plain trim would keep, even if it has kept too much so far. `is_thorough` lifts that.
    pub fn trim_referenced(
        &mut self,
        keep: Keep,
        references: References,
        limit: usize,
        is_thorough: bool,
        edit: &mut Edit<'_>,
    ) -> Trimmed {
        let (mut trimmed, mut one_stays) = (Trimmed::default(), false);
        trimmed.len = self.0.discard_trimmed(edit);
        let is_acked = references == References::Acked;
        let read_by_all = self.as_ref().read_by_all();
        let mut from = Some(StreamId::MIN);
        while let Some((&first, node)) = from.and_then(|from| self.0.nodes.range(from..).next()) {
            let (len, live) = (self.0.len, node.live());
            if (limit > 0 && trimmed.len + live > limit) || (is_acked && first > read_by_all) {
                break;
            }
            let goes_on = keep.drops_node(len, node);
            let mut ids = Vec::new();
            for id in node.entries().map(|entry| entry.id) {
                if keep.is_reached(len - ids.len(), id) {
                    break;
                } else if is_acked && self.as_ref().is_referenced(id) {
                    one_stays = true;
                } else {
                    ids.push(id);
                    trimmed.out_of_order.extend(one_stays.then_some(id));
                }
            }
            self.0.len -= ids.len();
            if ids.len() == live {
                self.0.remove_node(first, edit);
            } else if !ids.is_empty() {
                self.0.change_node(first, edit, |node| {
                    node.delete(|id| Some(ids.binary_search(&id).is_ok()));
                });
            }
            trimmed.len += ids.len();
            if references == References::Delete {
                ids.retain(|&id| self.drop_references(id, edit));
                trimmed.were_pending.append(&mut ids);
            }
            let is_too_long = matches!(keep, Keep::Last(kept) if self.0.len > kept);
            from = first
                .next()
                .filter(|_| goes_on || (is_thorough && is_too_long));
        }
        trimmed
    }

    /// Completes a trim with DELREF: removes the pending ids in the trimmed range whose entries were deleted earlier. The range ends at
    /// the first remaining entry, and MINID also ends it. A MAXLEN that has removed no entry has no range.
    pub fn drop_stale_references(
        &mut self,
        keep: Keep,
        trimmed: &mut Trimmed,
        edit: &mut Edit<'_>,
    ) {
        // Only the first node counts, because a part may not have the second one.
        let first = self.0.nodes.first_key_value();
        let first = first.map(|(&id, node)| node.entries().next().map_or(id, |entry| entry.id));
        let end = match keep {
            Keep::From(id) => Bound::Excluded(first.map_or(id, |first| first.min(id))),
            Keep::Last(_) if trimmed.len == 0 => return,
            Keep::Last(_) => first.map_or(Bound::Unbounded, Bound::Excluded),
        };
        let stale = self.0.groups.values().flat_map(|group| {
            let pending = group.pending.range((Bound::Unbounded, end));
            pending.map(|(&id, _)| id).take(Self::MAX_STALE_REFERENCES)
        });
        let stale = BTreeSet::from_iter(stale);
        for id in stale.into_iter().take(Self::MAX_STALE_REFERENCES) {
            self.drop_references(id, edit);
            trimmed.were_pending.push(id);
        }
    }
}

impl StreamRef<'_> {
    /// The last id that all groups have read.
    fn read_by_all(self) -> StreamId {
        let places = self.groups().map(|(_, group)| group.last_id);
        places.min().unwrap_or(StreamId::MAX)
    }

    /// Whether a group has not read this id yet, or has not acknowledged it.
    pub fn is_referenced(self, id: StreamId) -> bool {
        let mut groups = self.groups();
        groups.any(|(_, group)| group.last_id < id || group.pending.contains_key(&id))
    }
}
