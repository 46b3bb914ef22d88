//! Reads the entries that XREADGROUP and XAUTOCLAIM deliver.
//!
//! A delivery stops at `command-max-memory`. An entry's reply is longer than its fields and values, so a part that counts only these holds
//! all that is delivered.

use super::{Gathered, GroupNeed, StreamPart, give_up_if};
use crate::types::Limits;
use crate::types::stream::StreamId;
use crate::types::stream::group_records::GroupRecord;

/// The entries of a delivery so far.
struct Delivered<'l> {
    ids: Vec<StreamId>,
    bytes: usize,
    count: usize,
    limits: &'l Limits,
}

impl Delivered<'_> {
    fn add(&mut self, id: StreamId, bytes: usize) {
        self.ids.push(id);
        self.bytes += bytes;
    }

    fn is_full(&self) -> bool {
        self.ids.len() >= self.count
            || self.limits.delivery_bytes(self.ids.len(), self.bytes)
                > self.limits.command_max_bytes
    }
}

impl<'d> StreamPart<'d> {
    fn begin_delivery(&self, count: usize) -> Delivered<'d> {
        Delivered {
            ids: Vec::new(),
            bytes: 0,
            count,
            limits: &self.focus.limits,
        }
    }

    fn delivery_ms(&self) -> u64 {
        self.focus.delivery_ms.unwrap_or(self.now_ms)
    }

    pub(super) fn read_new(&mut self, group: &mut GroupRecord, count: usize) -> Gathered {
        let (after, mut delivered) = (group.last_id, self.begin_delivery(count));
        if after >= self.shape.last_id {
            return Ok(());
        }
        let mut nodes = self.nodes_from(after)?;
        while !delivered.is_full()
            && let Some(node) = nodes.next().transpose()?
        {
            let new = node.summary.entries.iter().filter(|(id, _)| *id > after);
            new.take(count - delivered.ids.len())
                .for_each(|&(id, bytes)| delivered.add(id, bytes));
            if node.summary.last > after {
                self.keep(&node)?;
            }
        }
        if self.focus.changes && !delivered.ids.is_empty() {
            // The count of the entries that the group has read depends on the first id.
            self.read_first_entry()?;
            self.read_changed(group, &delivered.ids)?;
        }
        Ok(())
    }

    pub(super) fn read_history(
        &mut self,
        group: &GroupRecord,
        consumer: &[u8],
        after: StreamId,
        count: usize,
    ) -> Gathered {
        let Some(from) = after.next() else {
            return Ok(());
        };
        let (mut own, mut delivered) = (
            self.pending_of(group, consumer, from..=StreamId::MAX)?,
            self.begin_delivery(count),
        );
        while !delivered.is_full()
            && let Some(pending) = own.next().transpose()?
        {
            self.keep_pending(group, &pending)?;
            let entry = self.find_entry(pending.id)?;
            entry.iter().try_for_each(|(node, _)| self.keep(node))?;
            delivered.add(pending.id, entry.map_or(0, |(_, bytes)| bytes));
        }
        Ok(())
    }

    pub(super) fn read_claimable(
        &mut self,
        group: &mut GroupRecord,
        min_idle_ms: u64,
        count: usize,
    ) -> Gathered {
        let is_idle =
            |delivered_ms: u64, now_ms: u64| now_ms.saturating_sub(delivered_ms) >= min_idle_ms;
        // An age is one more than the time of the delivery.
        if !is_idle(group.counts.oldest.saturating_sub(1), self.delivery_ms()) {
            return Ok(());
        }
        let mut delivered = self.begin_delivery(count);
        for (nth, pending) in self.oldest_first(group).enumerate() {
            let pending = pending?;
            if nth == 0 {
                group.counts.oldest = pending.delivered_ms;
            }
            if delivered.is_full() || !is_idle(pending.delivered_ms, self.delivery_ms()) {
                break;
            }
            give_up_if(nth >= self.effort.steps)?;
            let entry = self.find_entry(pending.id)?;
            if entry.is_some() || nth < GroupNeed::OLDEST_HELD {
                self.keep_pending(group, &pending)?;
            }
            if let Some((node, bytes)) = entry {
                self.keep(&node)?;
                delivered.add(pending.id, bytes);
            }
        }
        Ok(())
    }

    pub(super) fn read_auto_claimed(
        &mut self,
        group: &mut GroupRecord,
        start: StreamId,
        min_idle_ms: u64,
        count: usize,
        just_id: bool,
    ) -> Gathered {
        let (checks, mut delivered) = (
            self.focus.limits.most_claim_checks(count),
            self.begin_delivery(count),
        );
        for (nth, pending) in self
            .reader
            .pending(group, start..=StreamId::MAX, false)
            .enumerate()
        {
            let pending = pending?;
            // The first one that is not checked gives the cursor.
            self.keep_pending(group, &pending)?;
            if nth == checks || delivered.is_full() {
                break;
            }
            give_up_if(nth >= self.effort.steps)?;
            let Some((node, bytes)) = self.find_entry(pending.id)? else {
                delivered.add(pending.id, 0);
                continue;
            };
            self.found.missing.nodes.entries.insert(pending.id);
            match pending.is_idle(min_idle_ms, self.delivery_ms()) {
                false => {}
                true if just_id => delivered.add(pending.id, 0),
                true => {
                    self.keep(&node)?;
                    delivered.add(pending.id, bytes);
                }
            }
        }
        Ok(self.tighten_sometimes(group, delivered.ids.into_iter())?)
    }
}
