//! Consumer groups: the entries that consumers have read, and the ones not yet acknowledged.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::group_records::{GroupCounts, GroupState, Seniority};
use super::id::StreamId;
use crate::types::edit::Edit;

/// A group of consumers. In a part of a stream it holds only the consumers and pending entries that the command needs.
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
    pub(super) by_age: BTreeSet<Seniority>,
    /// How many of `pending` are released.
    pub(super) released: usize,
    /// `None` until its first change at [`storage::level::BACKLOGS`].
    pub(super) state: Option<GroupState>,
    /// What a part lacks.
    pub(super) absent: GroupCounts,
    /// The consumer that was changed last, whose record is still to be put.
    pub(super) unwritten: Option<Arc<[u8]>>,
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

    /// The number of pending entries.
    pub fn pending_len(&self) -> usize {
        self.pending.len() + self.absent.pending
    }

    /// The number of released entries.
    pub fn released_len(&self) -> usize {
        self.released + self.absent.released
    }

    /// The number of consumers.
    pub fn consumers_len(&self) -> usize {
        self.consumers.len() + self.absent.consumers
    }

    /// The counts for its record.
    pub(super) fn counts(&self) -> GroupCounts {
        let absent = Some(&self.absent).filter(|it| it.pending > 0);
        let ends = [
            self.pending.first_key_value(),
            self.pending.last_key_value(),
        ];
        let ids = ends
            .into_iter()
            .flatten()
            .map(|(&id, _)| id)
            .chain(absent.into_iter().flat_map(|it| [it.first, it.last]));
        let ages = self
            .by_age
            .first()
            .map(|it| it.0)
            .into_iter()
            .chain(absent.map(|it| it.oldest));
        GroupCounts {
            pending: self.pending_len(),
            released: self.released_len(),
            consumers: self.consumers_len(),
            first: ids.clone().min().unwrap_or_default(),
            last: ids.max().unwrap_or_default(),
            oldest: ages.min().unwrap_or(0),
        }
    }

    /// Turns the counts of a part's records into those of what it lacks. Returns the pending entries that it lacks.
    pub(super) fn count_absent(&mut self) -> Option<usize> {
        if self.state.is_some() {
            let absent = &mut self.absent;
            absent.pending = absent.pending.checked_sub(self.pending.len())?;
            absent.released = absent.released.checked_sub(self.released)?;
            absent.consumers = absent.consumers.checked_sub(self.consumers.len())?;
            for consumer in self.consumers.values_mut() {
                consumer.absent = consumer.absent.checked_sub(consumer.pending.len())?;
            }
        }
        Some(self.absent.pending)
    }

    /// Gives a whole group its state. The caller writes the records.
    pub(super) fn begin_counting(&mut self, is_indexed: bool) {
        for (number, consumer) in (1..).zip(self.consumers.values_mut()) {
            consumer.number = number;
        }
        self.state = Some(GroupState {
            is_indexed,
            is_unsaved: false,
            consumers_made: self.consumers.len() as u64,
            newest: self.by_age.last().copied().unwrap_or_default(),
            last_turn: self
                .by_age
                .iter()
                .map(|&(_, turn, _)| turn)
                .max()
                .unwrap_or(0),
        });
    }

    /// Notes that a consumer changes. Its record is put later, because many of its entries often change in a row.
    pub(super) fn change_consumer(&mut self, name: &[u8], edit: &mut Edit<'_>) {
        if self.unwritten.as_deref() != Some(name) {
            self.write_consumer(edit);
            self.unwritten = self
                .consumers
                .get_key_value(name)
                .map(|(name, _)| Arc::clone(name));
        }
    }

    /// Puts the record that [`Self::change_consumer`] has deferred.
    pub(super) fn write_consumer(&mut self, edit: &mut Edit<'_>) {
        if let Some(name) = self.unwritten.take()
            && let Some(consumer) = self.consumers.get(&name)
        {
            self.put_consumer(&name, consumer, edit);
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
        self.released += usize::from(pending.is_released);
        self.pending.insert(id, pending);
    }

    pub(super) fn remove(&mut self, id: StreamId) -> Option<Pending> {
        let gone = self.pending.remove(&id)?;
        if let Some(owner) = self.owner(&gone) {
            owner.pending.remove(&id);
        }
        self.by_age.remove(&(gone.age(), gone.turn, id));
        self.released -= usize::from(gone.is_released);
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

    /// A turn that puts an entry after all others of its age. With a state, that needs no other entry.
    fn next_turn(&mut self, id: StreamId, pending: &Pending) -> u64 {
        let Some(state) = &mut self.state else {
            return self.last_turn(id, pending);
        };
        let (age, turn, last) = state.newest;
        let turn = match pending.age().cmp(&age) {
            Ordering::Greater => 0,
            Ordering::Equal => turn + u64::from(last > id),
            Ordering::Less => state.last_turn + 1,
        };
        state.newest = state.newest.max((pending.age(), turn, id));
        state.last_turn = state.last_turn.max(turn);
        turn
    }

    /// Sets a pending entry with its records, after the others of its age. True if it is new.
    pub(super) fn set(&mut self, id: StreamId, mut pending: Pending, edit: &mut Edit<'_>) -> bool {
        let is_new = !self.take(id, edit);
        if edit.limits().stream_has_turns {
            pending.turn = self.next_turn(id, &pending);
        }
        if is_new && self.pending_len() == edit.limits().most_unindexed_pending() {
            self.begin_indexing(edit);
        }
        self.change_consumer(&pending.consumer, edit);
        self.put_pending(id, &pending, edit);
        self.insert(id, pending);
        is_new
    }

    fn begin_indexing(&mut self, edit: &mut Edit<'_>) {
        let Some(state) = self.state.as_mut().filter(|state| !state.is_indexed) else {
            return;
        };
        assert_eq!(
            self.absent.pending, 0,
            "a part holds the pending entries that it indexes"
        );
        state.is_indexed = true;
        for (&id, pending) in &self.pending {
            self.put_indexes(id, pending, edit);
        }
    }

    /// Removes a pending entry with its records. True if it was there.
    pub(super) fn take(&mut self, id: StreamId, edit: &mut Edit<'_>) -> bool {
        let Some(gone) = self.remove(id) else {
            return false;
        };
        edit.save_former(|former| self.put_pending(id, &gone, former));
        self.change_consumer(&gone.consumer, edit);
        self.delete_pending(id, &gone, edit);
        true
    }

    /// A group without pending entries needs no indexes, and no turns.
    pub(super) fn reset_if_empty(&mut self) {
        if self.pending_len() == 0
            && let Some(state) = &mut self.state
        {
            *state = GroupState {
                consumers_made: state.consumers_made,
                ..GroupState::default()
            };
        }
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
    pub(super) fn age(&self) -> u64 {
        Self::age_of(self.delivered_ms, self.is_released)
    }

    pub(super) fn age_of(delivered_ms: u64, is_released: bool) -> u64 {
        delivered_ms.saturating_add(u64::from(!is_released))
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
    /// Names it in the indexes of its group.
    pub(super) number: u64,
    /// How many of its pending entries a part lacks.
    pub(super) absent: usize,
}

impl Consumer {
    /// The number of its pending entries.
    pub fn pending_len(&self) -> usize {
        self.pending.len() + self.absent
    }
}
