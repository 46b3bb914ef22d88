//! The records of consumer groups.
//!
//! | record | key after its kind | value |
//! |---|---|---|
//! | group | its name | its number, last id and entries read; then its [`GroupState`] and [`GroupCounts`] |
//! | consumer | the group's number, its name | when it was seen and active; then its number, and its count of pending entries |
//! | pending entry | the group's number, the id | turn and release, unless it is plain; delivery time and count, the consumer's name |
//! | index by consumer | the group's number, the consumer's number, the id | nothing |
//! | index by age | the group's number, age, turn, the id | the consumer's number, or 0 |
//!
//! A group that was last written below [`storage::level::BACKLOGS`] lacks what follows "then", and the reader of a part counts that. Only
//! that reader needs the indexes, and only a group with many pending entries has them.

use std::sync::Arc;

use smallvec::SmallVec;

use super::group::{Consumer, Group, Pending};
use super::id::StreamId;
use super::load::{
    BY_AGE, BY_CONSUMER, CONSUMER, GROUP, PENDING, PENDING_IN_TURN, UNKNOWN, id, number,
};
use crate::types::edit::{Discard, Edit, ValueTest};

/// The age, turn and id of a pending entry, by which XREADGROUP claims them in order.
pub(crate) type Seniority = (u64, u64, StreamId);

/// What a group must know to change a pending entry without reading the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupState {
    pub(crate) is_indexed: bool,
    /// The reader of a part has counted it. The records on disk lack the counts until the group changes.
    pub(super) is_unsaved: bool,
    pub(super) consumers_made: u64,
    /// No pending entry comes after this, and none has a greater turn than `last_turn`.
    pub(super) newest: Seniority,
    pub(super) last_turn: u64,
}

/// Counts of a group's consumers and pending entries, or of those that a part lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupCounts {
    pub(crate) pending: usize,
    pub(super) released: usize,
    pub(super) consumers: usize,
    /// Bounds of their ids and ages, so that scans pass few deleted records. They need not be tight, nor equal on all replicas.
    pub(crate) first: StreamId,
    pub(crate) last: StreamId,
    pub(crate) oldest: u64,
}

/// The value of a group's record.
#[derive(Clone, Copy)]
pub(crate) struct GroupRecord {
    pub(super) number: u64,
    pub(crate) last_id: StreamId,
    pub(super) entries_read: Option<u64>,
    pub(crate) state: Option<GroupState>,
    pub(crate) counts: GroupCounts,
}

/// The value of a consumer's record.
pub(crate) struct ConsumerRecord {
    pub(super) seen_ms: u64,
    pub(super) active_ms: Option<u64>,
    pub(crate) number: u64,
    pub(crate) pending: usize,
}

/// The value of a pending entry's record.
pub(crate) struct PendingRecord<'a> {
    /// `None` if the entry is released.
    pub(crate) consumer: Option<&'a [u8]>,
    pub(crate) delivered_ms: u64,
    count: u64,
    turn: u64,
}

/// A number that may not be known.
fn known(number: u64) -> Option<u64> {
    Some(number).filter(|&number| number != UNKNOWN)
}

fn count(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(number(input)?).ok()
}

/// The rest of a key: numbers, and then a name or an id.
fn rest(numbers: &[u64], end: &[u8]) -> SmallVec<u8, 64> {
    let mut rest = SmallVec::new();
    for number in numbers {
        rest.extend_from_slice_copy(&number.to_be_bytes());
    }
    rest.extend_from_slice_copy(end);
    rest
}

fn key(kind: u32, numbers: &[u64], end: &[u8]) -> Vec<u8> {
    [&kind.to_be_bytes()[..], &rest(numbers, end)].concat()
}

pub(super) fn kind_of(pending: &Pending) -> u32 {
    match pending.is_plain() {
        true => PENDING,
        false => PENDING_IN_TURN,
    }
}

impl GroupRecord {
    pub(crate) fn decode(mut value: &[u8]) -> Option<Self> {
        let input = &mut value;
        let mut record = Self {
            number: number(input)?,
            last_id: id(input)?,
            entries_read: known(number(input)?),
            state: None,
            counts: GroupCounts {
                last: StreamId::MAX,
                ..GroupCounts::default()
            },
        };
        if let Some(&flags) = input.split_off_first() {
            let (newest, first, last) = (id(input)?, id(input)?, id(input)?);
            record.state = Some(GroupState {
                is_indexed: flags & 1 != 0,
                is_unsaved: flags & 2 != 0,
                consumers_made: number(input)?,
                newest: (number(input)?, number(input)?, newest),
                last_turn: number(input)?,
            });
            record.counts = GroupCounts {
                pending: count(input)?,
                released: count(input)?,
                consumers: count(input)?,
                first,
                last,
                oldest: number(input)?,
            };
        }
        Some(record)
    }

    pub(crate) fn encode(&self) -> SmallVec<u8, 256> {
        let mut out = SmallVec::from(&self.number.to_le_bytes());
        out.extend_from_slice_copy(&self.last_id.to_bytes());
        out.extend_from_slice_copy(&self.entries_read.unwrap_or(UNKNOWN).to_le_bytes());
        if let Some(state) = &self.state {
            let (counts, (age, turn, newest)) = (&self.counts, state.newest);
            out.push(u8::from(state.is_indexed) | u8::from(state.is_unsaved) << 1);
            out.extend_from_slice_copy(
                [newest, counts.first, counts.last]
                    .map(StreamId::to_bytes)
                    .as_flattened(),
            );
            let [pending, released, consumers] =
                [counts.pending, counts.released, counts.consumers].map(|it| it as u64);
            let numbers = [
                state.consumers_made,
                age,
                turn,
                state.last_turn,
                pending,
                released,
                consumers,
                counts.oldest,
            ];
            out.extend_from_slice_copy(numbers.map(u64::to_le_bytes).as_flattened());
        }
        out
    }

    /// Gives an older record its counts, but without pending entries.
    pub(crate) fn begin_counting(&mut self, consumers: usize) {
        self.state = Some(GroupState {
            is_unsaved: true,
            consumers_made: consumers as u64,
            ..GroupState::default()
        });
        self.counts.consumers = consumers;
    }

    /// Adds a pending entry to those counts.
    pub(crate) fn count(&mut self, seniority @ (_, turn, id): Seniority, is_released: bool) {
        let state = self.state.get_or_insert_default();
        state.newest = state.newest.max(seniority);
        state.last_turn = state.last_turn.max(turn);
        let counts = &mut self.counts;
        (counts.first, counts.last) = match counts.pending {
            0 => (id, id),
            _ => (counts.first.min(id), counts.last.max(id)),
        };
        counts.pending += 1;
        counts.released += usize::from(is_released);
    }

    pub(crate) fn is_indexed(&self) -> bool {
        self.state.is_some_and(|state| state.is_indexed)
    }

    /// The kinds of records that its pending entries may have.
    pub(crate) fn pending_kinds(&self) -> &'static [u32] {
        match self.state {
            Some(_) if self.counts.pending == 0 => &[],
            Some(state) if state.last_turn == 0 && self.counts.released == 0 => &[PENDING],
            _ => &[PENDING, PENDING_IN_TURN],
        }
    }

    /// The key of a group. With an empty name, it is the start of the keys of all groups.
    pub(crate) fn key(name: &[u8]) -> Vec<u8> {
        key(GROUP, &[], name)
    }

    /// The key of a consumer. With an empty name, it is the start of the keys of all its consumers.
    pub(crate) fn consumer_key(&self, name: &[u8]) -> Vec<u8> {
        key(CONSUMER, &[self.number], name)
    }

    pub(crate) fn pending_key(&self, kind: u32, id: StreamId) -> Vec<u8> {
        key(kind, &[self.number], &id.to_bytes())
    }

    pub(crate) fn key_by_consumer(&self, consumer: u64, id: StreamId) -> Vec<u8> {
        key(BY_CONSUMER, &[self.number, consumer], &id.to_bytes())
    }

    /// Bounds of the keys of its index by age.
    pub(crate) fn keys_by_age(&self) -> [Vec<u8>; 2] {
        [
            key(BY_AGE, &[self.number, self.counts.oldest], &[]),
            key(BY_AGE, &[self.number + 1], &[]),
        ]
    }
}

impl ConsumerRecord {
    pub(crate) fn encode(&self) -> [[u8; 8]; 4] {
        [
            self.seen_ms,
            self.active_ms.unwrap_or(UNKNOWN),
            self.number,
            self.pending as u64,
        ]
        .map(u64::to_le_bytes)
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<Self> {
        let input = &mut value;
        Some(Self {
            seen_ms: number(input)?,
            active_ms: known(number(input)?),
            number: number(input).unwrap_or(0),
            pending: count(input).unwrap_or(0),
        })
    }
}

impl<'a> PendingRecord<'a> {
    pub(crate) fn decode(kind: u32, mut value: &'a [u8]) -> Option<Self> {
        let (turn, is_released) = match kind {
            PENDING => (0, false),
            _ => (number(&mut value)?, *value.split_off_first()? != 0),
        };
        let (delivered_ms, count) = (number(&mut value)?, number(&mut value)?);
        Some(Self {
            consumer: (!is_released).then_some(value),
            delivered_ms,
            count,
            turn,
        })
    }

    pub(crate) fn seniority(&self, id: StreamId) -> Seniority {
        (
            Pending::age_of(self.delivered_ms, self.consumer.is_none()),
            self.turn,
            id,
        )
    }

    /// `None` if the group lacks its consumer.
    pub(super) fn in_group(&self, group: &Group) -> Option<Pending> {
        let pending = match self.consumer {
            Some(name) => Pending::of(
                Arc::clone(group.consumers.get_key_value(name)?.0),
                self.delivered_ms,
                self.count,
            ),
            None => Pending::released(self.count),
        };
        Some(Pending {
            turn: self.turn,
            ..pending
        })
    }
}

impl Group {
    pub(super) fn write_all(&self, name: &[u8], edit: &mut Edit<'_>) {
        self.put(name, edit);
        self.put_consumers(edit);
        for (&id, pending) in &self.pending {
            self.put_pending(id, pending, edit);
        }
    }

    pub(super) fn put(&self, name: &[u8], edit: &mut Edit<'_>) {
        let Self {
            number,
            last_id,
            entries_read,
            state,
            ..
        } = *self;
        let record = GroupRecord {
            number,
            last_id,
            entries_read,
            state,
            counts: self.counts(),
        };
        edit.put(GROUP, name, &[&record.encode()]);
    }

    pub(super) fn put_consumers(&self, edit: &mut Edit<'_>) {
        for (name, consumer) in &self.consumers {
            self.put_consumer(name, consumer, edit);
        }
    }

    pub(super) fn put_consumer(&self, name: &[u8], consumer: &Consumer, edit: &mut Edit<'_>) {
        let record = ConsumerRecord {
            seen_ms: consumer.seen_ms,
            active_ms: consumer.active_ms,
            number: consumer.number,
            pending: consumer.pending_len(),
        };
        let all @ [times @ .., _, _] = &record.encode();
        let value = if self.state.is_some() {
            &all[..]
        } else {
            times
        };
        edit.put(
            CONSUMER,
            &rest(&[self.number], name),
            &[value.as_flattened()],
        );
    }

    /// Saves a consumer that is about to be added, changed or removed.
    pub(super) fn save_consumer(&self, name: &[u8], edit: &mut Edit<'_>) {
        edit.save_former(|former| match self.consumers.get(name) {
            Some(consumer) => self.put_consumer(name, consumer, former),
            None => former.delete(CONSUMER, &rest(&[self.number], name)),
        });
    }

    /// Puts the records of a pending entry, which has none yet.
    pub(super) fn put_pending(&self, id: StreamId, pending: &Pending, edit: &mut Edit<'_>) {
        let value = [
            &pending.turn.to_le_bytes()[..],
            &[pending.is_released.into()],
            &pending.delivered_ms.to_le_bytes(),
            &pending.count.to_le_bytes(),
            &pending.consumer,
        ];
        let [_, _, plain @ ..] = &value;
        let value = if pending.is_plain() {
            &plain[..]
        } else {
            &value
        };
        edit.put_element(
            kind_of(pending),
            &rest(&[self.number], &id.to_bytes()),
            value,
            true,
        );
        self.put_indexes(id, pending, edit);
    }

    pub(super) fn put_indexes(&self, id: StreamId, pending: &Pending, edit: &mut Edit<'_>) {
        self.index_records(id, pending, |kind, rest, value| {
            edit.put_element(kind, rest, &[value], true)
        });
    }

    pub(super) fn delete_pending(&self, id: StreamId, pending: &Pending, edit: &mut Edit<'_>) {
        edit.delete(kind_of(pending), &rest(&[self.number], &id.to_bytes()));
        self.index_records(id, pending, |kind, rest, _| edit.delete(kind, rest));
    }

    /// Calls `visit` with the kind, the rest of the key and the value of each index record of a pending entry.
    fn index_records(
        &self,
        id: StreamId,
        pending: &Pending,
        mut visit: impl FnMut(u32, &[u8], &[u8]),
    ) {
        if !self.state.is_some_and(|state| state.is_indexed) {
            return;
        }
        let owner = self
            .consumers
            .get(&pending.consumer)
            .filter(|_| !pending.is_released);
        let (owner, id) = (owner.map_or(0, |owner| owner.number), id.to_bytes());
        visit(
            BY_AGE,
            &rest(&[self.number, pending.age(), pending.turn], &id),
            &owner.to_le_bytes(),
        );
        if !pending.is_released {
            visit(BY_CONSUMER, &rest(&[self.number, owner], &id), &[]);
        }
    }

    /// Deletes the record of a consumer, and those of its pending entries that a part lacks.
    pub(super) fn delete_consumer(&self, name: &[u8], consumer: &Consumer, edit: &mut Edit<'_>) {
        edit.delete(CONSUMER, &rest(&[self.number], name));
        let (number, records) = (consumer.number, consumer.absent);
        if records == 0 {
            return;
        }
        for (kind, records) in [(PENDING, records), (PENDING_IN_TURN, 0)] {
            let name = name.to_vec();
            let is_its = move |value: &[u8]| {
                PendingRecord::decode(kind, value).is_some_and(|it| it.consumer == Some(&name))
            };
            self.discard(kind, Some(Arc::new(is_its)), records, edit);
        }
        self.discard(
            BY_AGE,
            Some(Arc::new(move |value| value == number.to_le_bytes())),
            records,
            edit,
        );
        let [start, end] = [number, number + 1].map(|it| key(BY_CONSUMER, &[self.number, it], &[]));
        edit.discard(Discard {
            keys: start..end,
            only: None,
            records,
        });
    }

    /// Deletes all its records.
    pub(super) fn delete(&self, name: &[u8], edit: &mut Edit<'_>) {
        edit.delete(GROUP, name);
        for name in self.consumers.keys() {
            edit.delete(CONSUMER, &rest(&[self.number], name));
        }
        for (&id, pending) in &self.pending {
            self.delete_pending(id, pending, edit);
        }
        let GroupCounts {
            pending, consumers, ..
        } = self.absent;
        if pending + consumers > 0 {
            for (kind, records) in [
                (CONSUMER, consumers),
                (PENDING, pending),
                (PENDING_IN_TURN, 0),
                (BY_CONSUMER, pending),
                (BY_AGE, pending),
            ] {
                self.discard(kind, None, records, edit);
            }
        }
    }

    fn discard(&self, kind: u32, only: Option<ValueTest>, records: usize, edit: &mut Edit<'_>) {
        let keys = key(kind, &[self.number], &[])..key(kind, &[self.number + 1], &[]);
        edit.discard(Discard {
            keys,
            only,
            records,
        });
    }
}
