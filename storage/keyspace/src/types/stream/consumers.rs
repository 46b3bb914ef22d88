//! The changes that commands make to a stream's groups.

use std::sync::Arc;

use super::group::{Consumer, Group, Pending};
use super::id::StreamId;
use super::load::GROUP;
use super::{NAMED_BYTES, Stream, StreamLog};
use crate::types::edit::Edit;

impl StreamLog {
    /// A group that is about to change. Its record is put later.
    fn change_group(&mut self, name: &[u8], edit: &mut Edit<'_>) -> Option<&mut Group> {
        if self.unwritten_group.as_deref() != Some(name) {
            self.write_group(edit);
            self.unwritten_group = Some(Arc::clone(self.groups.get_key_value(name)?.0));
        }
        let group = self.groups.get_mut(name)?;
        edit.save_former(|former| group.put(name, former));
        if group.state.is_none() && edit.limits().serves_backlogs {
            edit.save_former(|former| group.put_consumers(former));
            // Indexing many entries at once could take more memory than the node has.
            group.begin_counting(false);
            group.put_consumers(edit);
        } else if group
            .state
            .as_mut()
            .is_some_and(|state| std::mem::take(&mut state.is_unsaved))
        {
            group.put_consumers(edit);
        }
        edit.changed();
        Some(group)
    }

    /// Puts the records that [`Self::change_group`] has deferred.
    pub(super) fn write_group(&mut self, edit: &mut Edit<'_>) {
        if let Some(name) = self.unwritten_group.take()
            && let Some(group) = self.groups.get_mut(&name)
        {
            group.write_consumer(edit);
            group.put(&name, edit);
        }
    }
}

impl Stream {
    /// Adds a group. False if there is one of this name.
    pub fn create_group(
        &mut self,
        name: &[u8],
        last_id: StreamId,
        entries_read: Option<u64>,
        edit: &mut Edit<'_>,
    ) -> bool {
        let log = &mut *self.0;
        if log
            .push_group(name, Group::new(last_id, entries_read))
            .is_none()
        {
            return false;
        }
        edit.save_former(|former| former.delete(GROUP, name));
        log.change_group(name, edit).is_some()
    }

    /// Removes a group with all that it has. True if it was there.
    pub fn destroy_group(&mut self, name: &[u8], edit: &mut Edit<'_>) -> bool {
        let log = &mut *self.0;
        log.write_group(edit);
        let Some(group) = log.groups.remove(name) else {
            return false;
        };
        edit.save_former(|former| group.write_all(name, former));
        group.delete(name, edit);
        let names = group
            .consumers
            .keys()
            .map(|it| it.len())
            .chain([name.len()]);
        log.bytes -= names.map(|len| len + NAMED_BYTES).sum::<usize>();
        log.pending -= group.pending_len();
        true
    }

    /// Sets how far a group has read.
    pub fn set_group(
        &mut self,
        name: &[u8],
        last_id: StreamId,
        entries_read: Option<u64>,
        edit: &mut Edit<'_>,
    ) {
        if let Some(group) = self.0.change_group(name, edit) {
            (group.last_id, group.entries_read) = (last_id, entries_read);
        }
    }

    /// Lowers each group's count of entries read that exceeds the count of entries added.
    pub fn clamp_entries_read(&mut self, edit: &mut Edit<'_>) {
        let added = Some(self.0.entries_added);
        let groups = self.0.groups.iter();
        let too_high = groups.filter(|(_, group)| group.entries_read > added);
        for name in Vec::from_iter(too_high.map(|(name, _)| Arc::clone(name))) {
            if let Some(group) = self.0.change_group(&name, edit) {
                group.entries_read = added;
            }
        }
    }

    /// Notes that a consumer was seen at `seen_ms`, and perhaps got something then. True if the consumer is new.
    pub fn see_consumer(
        &mut self,
        name: &[u8],
        consumer: &[u8],
        seen_ms: u64,
        active: bool,
        edit: &mut Edit<'_>,
    ) -> bool {
        let Some(group) = self.0.change_group(name, edit) else {
            return false;
        };
        group.save_consumer(consumer, edit);
        let is_new = !group.consumers.contains_key(consumer);
        if is_new {
            let mut new = Consumer::default();
            if let Some(state) = &mut group.state {
                state.consumers_made += 1;
                new.number = state.consumers_made;
            }
            group.consumers.insert(consumer.into(), new);
        }
        group.change_consumer(consumer, edit);
        if let Some(known) = group.consumers.get_mut(consumer) {
            known.seen_ms = seen_ms;
            if active {
                known.active_ms = Some(seen_ms);
            }
        }
        if is_new {
            self.0.bytes += consumer.len() + NAMED_BYTES;
        }
        is_new
    }

    /// Removes a consumer and its pending entries. Returns their number, or `None` if there is no such consumer.
    pub fn delete_consumer(
        &mut self,
        name: &[u8],
        consumer: &[u8],
        edit: &mut Edit<'_>,
    ) -> Option<usize> {
        let count = self
            .0
            .groups
            .get(name)?
            .consumers
            .get(consumer)?
            .pending_len();
        let group = self.0.change_group(name, edit)?;
        group.save_consumer(consumer, edit);
        for id in std::mem::take(&mut group.consumers.get_mut(consumer)?.pending) {
            group.take(id, edit);
        }
        group.write_consumer(edit);
        let gone = group.consumers.remove(consumer)?;
        group.delete_consumer(consumer, &gone, edit);
        group.absent.pending -= gone.absent;
        group.reset_if_empty();
        self.0.bytes -= consumer.len() + NAMED_BYTES;
        self.0.pending -= count;
        Some(count)
    }

    /// Records that an entry was delivered to a consumer of the group, replacing any previous owner.
    pub fn set_pending(
        &mut self,
        name: &[u8],
        id: StreamId,
        consumer: &[u8],
        delivered_ms: u64,
        count: u64,
        edit: &mut Edit<'_>,
    ) {
        if let Some(group) = self.0.change_group(name, edit)
            && let Some((owner, _)) = group.consumers.get_key_value(consumer)
        {
            let pending = Pending::of(Arc::clone(owner), delivered_ms, count);
            self.0.pending += usize::from(group.set(id, pending, edit));
        }
    }

    /// Makes an entry pending for no consumer, replacing any previous owner.
    pub fn release(&mut self, name: &[u8], id: StreamId, count: u64, edit: &mut Edit<'_>) {
        if let Some(group) = self.0.change_group(name, edit) {
            self.0.pending += usize::from(group.set(id, Pending::released(count), edit));
        }
    }

    /// Removes a pending entry. True if it was there.
    pub fn remove_pending(&mut self, name: &[u8], id: StreamId, edit: &mut Edit<'_>) -> bool {
        let is_there = self
            .0
            .groups
            .get(name)
            .is_some_and(|group| group.pending.contains_key(&id));
        if is_there && let Some(group) = self.0.change_group(name, edit) {
            group.take(id, edit);
            group.reset_if_empty();
            self.0.pending -= 1;
        }
        is_there
    }

    /// Removes a pending entry from all groups. True if one had it.
    pub fn drop_references(&mut self, id: StreamId, edit: &mut Edit<'_>) -> bool {
        let groups = self
            .0
            .groups
            .iter()
            .filter(|(_, group)| group.pending.contains_key(&id));
        let names: Vec<_> = groups.map(|(name, _)| Arc::clone(name)).collect();
        for name in &names {
            self.remove_pending(name, id, edit);
        }
        !names.is_empty()
    }
}
