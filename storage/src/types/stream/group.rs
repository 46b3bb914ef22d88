//! Consumer groups: the entries that consumers have read, and the ones not yet acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::id::StreamId;
use super::{Entry, NAMED_BYTES, PENDING_BYTES, Stream, StreamRef, load};
use crate::types::edit::Edit;

/// A group of consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Distinguishes its records from those of other groups.
    pub(super) number: u64,
    /// The last entry that was delivered.
    pub last_id: StreamId,
    /// How many entries were ever delivered, if that is known.
    pub entries_read: Option<u64>,
    /// The entries that were delivered and not acknowledged.
    pub pending: BTreeMap<StreamId, Pending>,
    /// By name.
    pub consumers: BTreeMap<Arc<[u8]>, Consumer>,
    /// The pending entries in the order in which XREADGROUP claims them: by [`Pending::age`], turn and id.
    pub(super) by_age: BTreeSet<(u64, u64, StreamId)>,
}

impl Group {
    /// A group without consumers.
    pub(crate) fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self {
            last_id,
            entries_read,
            ..Self::default()
        }
    }

    /// The pending entries: first the released ones, in order of release, then the others in order of delivery.
    fn oldest_first(&self) -> impl Iterator<Item = (StreamId, &Pending)> {
        let ids = self.by_age.iter();
        ids.filter_map(|&(.., id)| Some((id, self.pending.get(&id)?)))
    }

    /// The pending entries, oldest first, that were delivered at least `min_idle_ms` before `now_ms`. Some may be deleted from the stream.
    pub fn idle(
        &self,
        min_idle_ms: u64,
        now_ms: u64,
    ) -> impl Iterator<Item = (StreamId, &Pending)> {
        let oldest = self.oldest_first();
        oldest.take_while(move |(_, it)| now_ms.saturating_sub(it.delivered_ms) >= min_idle_ms)
    }

    /// The ids of the released entries, in order of release.
    pub fn released(&self) -> impl Iterator<Item = StreamId> {
        let released = self.by_age.range(..(1, 0, StreamId::MIN));
        released.map(|&(.., id)| id)
    }

    /// Adds an entry that is not pending yet. Its consumer is in the group, unless it is released.
    pub(super) fn insert(&mut self, id: StreamId, pending: Pending) {
        if let Some(owner) = self.owner(&pending) {
            owner.pending.insert(id);
        }
        self.by_age.insert((pending.age(), pending.turn, id));
        self.pending.insert(id, pending);
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<Pending> {
        let gone = self.pending.remove(&id)?;
        if let Some(owner) = self.owner(&gone) {
            owner.pending.remove(&id);
        }
        self.by_age.remove(&(gone.age(), gone.turn, id));
        Some(gone)
    }

    fn owner(&mut self, pending: &Pending) -> Option<&mut Consumer> {
        let owner = self.consumers.get_mut(&pending.consumer);
        owner.filter(|_| !pending.is_released)
    }

    /// The least turn that puts an entry after all others of its age.
    pub(super) fn last_turn(&self, id: StreamId, pending: &Pending) -> u64 {
        let age = pending.age();
        let mut others = self.by_age.range(..=(age, u64::MAX, StreamId::MAX));
        match others.next_back() {
            Some(&(of, turn, last)) if of == age => turn + u64::from(last > id),
            _ => 0,
        }
    }

    /// Sets a pending entry with its record, after the others of its age. True if it is new.
    fn set(&mut self, id: StreamId, mut pending: Pending, edit: &mut Edit<'_>) -> bool {
        let before = self.remove(id);
        if edit.limits().stream_has_turns {
            pending.turn = self.last_turn(id, &pending);
        }
        if let Some(before) = before
            .as_ref()
            .filter(|it| it.is_plain() != pending.is_plain())
        {
            load::delete_pending(self.number, id, before, edit);
        }
        load::put_pending(self.number, id, &pending, before.is_none(), edit);
        self.insert(id, pending);
        before.is_none()
    }

    /// Removes a pending entry with its record. True if it was there.
    fn acknowledge(&mut self, id: StreamId, edit: &mut Edit<'_>) -> bool {
        let gone = self.remove(id);
        gone.inspect(|gone| load::delete_pending(self.number, id, gone, edit))
            .is_some()
    }
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that got it last. Empty if it is released.
    pub consumer: Arc<[u8]>,
    /// When it was delivered, in milliseconds of Unix time. 0 if it is released.
    pub delivered_ms: u64,
    /// How often it was delivered.
    pub count: u64,
    /// XNACK has taken it from its consumer.
    pub is_released: bool,
    /// The entry's turn: it orders entries of the same age where their ids give the wrong order. Mostly 0.
    pub(super) turn: u64,
}

impl Pending {
    pub(super) fn of(consumer: Arc<[u8]>, delivered_ms: u64, count: u64) -> Self {
        Self {
            consumer,
            delivered_ms,
            count,
            is_released: false,
            turn: 0,
        }
    }

    pub(super) fn released(count: u64) -> Self {
        Self {
            is_released: true,
            ..Self::of(Arc::default(), 0, count)
        }
    }

    /// Smaller for older entries. Released ones are the oldest.
    fn age(&self) -> u64 {
        self.delivered_ms
            .saturating_add(u64::from(!self.is_released))
    }

    /// Whether the record of kind 3 can hold it, which all versions read.
    pub(super) fn is_plain(&self) -> bool {
        !self.is_released && self.turn == 0
    }
}

/// A consumer of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    /// When it last asked, in milliseconds of Unix time.
    pub seen_ms: u64,
    /// When it last got something; `None`: never.
    pub active_ms: Option<u64>,
    /// The entries that were delivered to it and not acknowledged.
    pub pending: BTreeSet<StreamId>,
}

impl<'a> StreamRef<'a> {
    /// The entries that XREADGROUP CLAIM takes, in order: the [idle](Group::idle) ones that still exist.
    pub fn claimable(
        self,
        group: &'a Group,
        min_idle_ms: u64,
        now_ms: u64,
    ) -> impl Iterator<Item = (Entry<'a>, &'a Pending)> {
        let idle = group.idle(min_idle_ms, now_ms);
        idle.filter_map(move |(id, pending)| Some((self.entry(id)?, pending)))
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
        if log.groups.contains_key(name) {
            return false;
        }
        log.groups_made += 1;
        log.bytes += name.len() + NAMED_BYTES;
        let group = Group {
            number: log.groups_made,
            last_id,
            entries_read,
            ..Group::default()
        };
        load::put_group(name, &group, edit);
        log.groups.insert(name.into(), group);
        true
    }

    /// Removes a group with all that it has. True if it was there.
    pub fn destroy_group(&mut self, name: &[u8], edit: &mut Edit<'_>) -> bool {
        let Some(group) = self.0.groups.remove(name) else {
            return false;
        };
        for consumer in group.consumers.keys() {
            self.0.bytes -= consumer.len() + NAMED_BYTES;
            load::delete_consumer(group.number, consumer, edit);
        }
        for (&id, pending) in &group.pending {
            load::delete_pending(group.number, id, pending, edit);
        }
        self.0.bytes -= name.len() + NAMED_BYTES + group.pending.len() * PENDING_BYTES;
        load::delete_group(name, edit);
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
        if let Some(group) = self.0.groups.get_mut(name) {
            (group.last_id, group.entries_read) = (last_id, entries_read);
            load::put_group(name, group, edit);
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
        let Some(group) = self.0.groups.get_mut(name) else {
            return false;
        };
        let is_new = !group.consumers.contains_key(consumer);
        if is_new {
            self.0.bytes += consumer.len() + NAMED_BYTES;
            group.consumers.insert(consumer.into(), Consumer::default());
        }
        if let Some(known) = group.consumers.get_mut(consumer) {
            known.seen_ms = seen_ms;
            if active {
                known.active_ms = Some(seen_ms);
            }
            load::put_consumer(group.number, consumer, known, edit);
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
        let group = self.0.groups.get_mut(name)?;
        let gone = group.consumers.remove(consumer)?;
        for &id in &gone.pending {
            group.acknowledge(id, edit);
        }
        self.0.bytes -= consumer.len() + NAMED_BYTES + gone.pending.len() * PENDING_BYTES;
        load::delete_consumer(group.number, consumer, edit);
        Some(gone.pending.len())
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
        let Some(group) = self.0.groups.get_mut(name) else {
            return;
        };
        let Some((owner, _)) = group.consumers.get_key_value(consumer) else {
            return;
        };
        let pending = Pending::of(Arc::clone(owner), delivered_ms, count);
        self.0.bytes += usize::from(group.set(id, pending, edit)) * PENDING_BYTES;
    }

    /// Makes an entry pending for no consumer, replacing any previous owner.
    pub fn release(&mut self, name: &[u8], id: StreamId, count: u64, edit: &mut Edit<'_>) {
        if let Some(group) = self.0.groups.get_mut(name) {
            let is_new = group.set(id, Pending::released(count), edit);
            self.0.bytes += usize::from(is_new) * PENDING_BYTES;
        }
    }

    /// Removes a pending entry. True if it was there.
    pub fn remove_pending(&mut self, name: &[u8], id: StreamId, edit: &mut Edit<'_>) -> bool {
        let group = self.0.groups.get_mut(name);
        let was_there = group.is_some_and(|group| group.acknowledge(id, edit));
        self.0.bytes -= usize::from(was_there) * PENDING_BYTES;
        was_there
    }

    /// Removes a pending entry from all groups. True if one had it.
    pub fn drop_references(&mut self, id: StreamId, edit: &mut Edit<'_>) -> bool {
        let groups = self.0.groups.values_mut();
        let dropped: usize = groups.map(|it| usize::from(it.acknowledge(id, edit))).sum();
        self.0.bytes -= dropped * PENDING_BYTES;
        dropped > 0
    }
}
