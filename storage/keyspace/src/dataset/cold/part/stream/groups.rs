//! Reads the groups of a stream, their consumers and their pending entries: see [`crate::types::stream::group_records`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use bytes::Bytes;
use storage::{Error, Result, random};

use super::{Gathered, GroupNeed, StreamPart, give_up_if};
use crate::dataset::cold::part::effort::{Effort, FEW};
use crate::dataset::cold::part::reader::ElementReader;
use crate::types::stream::group_records::{ConsumerRecord, GroupRecord, PendingRecord, Seniority};
use crate::types::stream::{References, Stream, StreamId, StreamShape};

const ALL: RangeInclusive<StreamId> = StreamId::MIN..=StreamId::MAX;

/// About one in this many changes of a pending entry tightens the bounds in its group's record, which takes a scan.
const CHANGES_PER_TIGHTENING: u64 = 128;

/// Pending entries, read one by one.
pub(super) type PendingScan<'d> = Box<dyn Iterator<Item = Result<ReadPending>> + 'd>;

/// A pending entry that was read.
pub(super) struct ReadPending {
    pub(super) id: StreamId,
    /// `None` if it is released.
    pub(super) consumer: Option<Bytes>,
    pub(super) delivered_ms: u64,
    seniority: Seniority,
    record: (Bytes, Bytes),
}

fn damaged() -> Error {
    Error::corrupt("stream", "the records of a group are damaged")
}

impl ReadPending {
    fn of(kind: u32, (key, value): (Bytes, Bytes)) -> Result<Self> {
        let (id, pending) = (
            StreamShape::id_in(&key)?,
            PendingRecord::decode(kind, &value).ok_or_else(damaged)?,
        );
        Ok(Self {
            id,
            consumer: pending.consumer.map(|name| value.slice_ref(name)),
            delivered_ms: pending.delivered_ms,
            seniority: pending.seniority(id),
            record: (key, value),
        })
    }

    fn find(reader: &ElementReader<'_>, group: &GroupRecord, id: StreamId) -> Result<Option<Self>> {
        for &kind in group
            .pending_kinds()
            .iter()
            .filter(|_| (group.counts.first..=group.counts.last).contains(&id))
        {
            if let Some(pair) = reader.find(&group.pending_key(kind, id))? {
                return Self::of(kind, pair).map(Some);
            }
        }
        Ok(None)
    }

    /// As for XPENDING and XAUTOCLAIM, for which a released entry is idle enough for any minimum.
    pub(super) fn is_idle(&self, min_idle_ms: u64, now_ms: u64) -> bool {
        self.consumer.is_none() || now_ms.saturating_sub(self.delivered_ms) >= min_idle_ms
    }
}

impl<'d> ElementReader<'d> {
    /// A group's pending entries within `ids`, from one end.
    pub(super) fn pending(
        &self,
        group: &GroupRecord,
        ids: RangeInclusive<StreamId>,
        backwards: bool,
    ) -> PendingScan<'d> {
        let (first, last) = (
            group.counts.first.max(*ids.start()),
            group.counts.last.min(*ids.end()),
        );
        let of_kind = |&kind| {
            let records = self.walk(
                &group.pending_key(kind, first),
                &group.pending_key(kind, last),
                backwards,
            );
            records
                .map(move |pair| ReadPending::of(kind, pair?))
                .peekable()
        };
        let mut kinds: Vec<_> = group
            .pending_kinds()
            .iter()
            .filter(|_| first <= last)
            .map(of_kind)
            .collect();
        Box::new(std::iter::from_fn(move || {
            // An error has no id, and comes first.
            let distance = |it: &ReadPending| {
                u128::from_be_bytes(it.id.to_bytes()).abs_diff(if backwards {
                    u128::MAX
                } else {
                    0
                })
            };
            let next = kinds
                .iter_mut()
                .filter_map(|kind| Some((kind.peek()?.as_ref().ok().map(distance), kind)));
            next.min_by_key(|(distance, _)| *distance)?.1.next()
        }))
    }

    /// The oldest pending entries that come after `last`, as many as a part may hold.
    fn oldest_after(
        &self,
        group: &GroupRecord,
        last: Option<Seniority>,
    ) -> Result<BTreeSet<Seniority>> {
        let mut oldest = BTreeSet::new();
        for pending in self.pending(group, ALL, false) {
            oldest.extend(Some(pending?.seniority).filter(|&it| Some(it) > last));
            if oldest.len() > Effort::WITHOUT_ROOM.members {
                oldest.pop_last();
            }
        }
        Ok(oldest)
    }
}

/// The scans of a group's pending entries.
impl<'d> StreamPart<'d> {
    /// Those that a range of an index names.
    fn indexed(&self, group: GroupRecord, [from, to]: [Vec<u8>; 2]) -> PendingScan<'d> {
        let reader = self.reader;
        let found = reader.walk(&from, &to, false);
        Box::new(found.map(move |pair| {
            ReadPending::find(&reader, &group, StreamShape::id_in(&pair?.0)?)?.ok_or_else(damaged)
        }))
    }

    /// Those of one consumer within `ids`. The part gets the consumer.
    pub(super) fn pending_of(
        &mut self,
        group: &GroupRecord,
        name: &[u8],
        ids: RangeInclusive<StreamId>,
    ) -> Result<PendingScan<'d>> {
        let consumer = self.read_consumer(group, name)?.filter(|it| it.pending > 0);
        let name = Some(Bytes::copy_from_slice(name));
        Ok(match consumer {
            None => Box::new(std::iter::empty()),
            Some(consumer) if group.is_indexed() => {
                let keys = [group.counts.first.max(*ids.start()), *ids.end()]
                    .map(|id| group.key_by_consumer(consumer.number, id));
                Box::new(self.indexed(*group, keys).take(consumer.pending))
            }
            Some(_) => Box::new(
                self.reader
                    .pending(group, ids, false)
                    .filter(move |it| it.as_ref().map_or(true, |it| it.consumer == name)),
            ),
        })
    }

    /// All, in the order in which XREADGROUP claims them.
    pub(super) fn oldest_first(&self, &group: &GroupRecord) -> PendingScan<'d> {
        if group.is_indexed() {
            return self.indexed(group, group.keys_by_age());
        }
        let (reader, mut oldest, mut last) = (self.reader, BTreeSet::new(), None);
        Box::new((0..group.counts.pending).map(move |_| {
            if oldest.is_empty() {
                oldest = reader.oldest_after(&group, last)?;
            }
            last = oldest.pop_first();
            let (.., id) = last.ok_or_else(damaged)?;
            ReadPending::find(&reader, &group, id)?.ok_or_else(damaged)
        }))
    }
}

impl StreamPart<'_> {
    /// Reads a group, and returns the key of its record.
    pub(super) fn read_group(&mut self, name: &[u8]) -> Result<Option<Vec<u8>>> {
        let key = GroupRecord::key(name);
        match self.groups.contains_key(&key) {
            true => Ok(Some(key)),
            false => self
                .reader
                .find(&key)?
                .map(|pair| self.keep_group(pair))
                .transpose(),
        }
    }

    /// Reads all groups, and returns the keys of their records.
    pub(super) fn read_groups(&mut self) -> Result<Vec<Vec<u8>>> {
        self.reader
            .with_prefix(&GroupRecord::key(&[]))
            .map(|pair| self.keep_group(pair?))
            .collect()
    }

    fn keep_group(&mut self, (key, value): (Bytes, Bytes)) -> Result<Vec<u8>> {
        if !self.groups.contains_key(&key[..]) {
            let mut group = GroupRecord::decode(&value).ok_or_else(damaged)?;
            if group.state.is_none() {
                self.count_group(&mut group)?;
            }
            self.groups.insert(key.to_vec(), group);
        }
        Ok(key.into())
    }

    /// Gives an older group and its consumers the counts that their records lack. Keeps no pending entry.
    fn count_group(&mut self, group: &mut GroupRecord) -> Result<()> {
        let mut counts: BTreeMap<_, _> = self
            .read_consumers(group)?
            .into_iter()
            .map(|name| (name, 0))
            .collect();
        let all = self.reader.pending(group, ALL, false);
        group.begin_counting(counts.len());
        for pending in all {
            let ReadPending {
                consumer,
                seniority,
                ..
            } = pending?;
            group.count(seniority, consumer.is_none());
            if let Some(name) = consumer {
                *counts.get_mut(&name).ok_or_else(damaged)? += 1;
            }
        }
        for (number, (name, pending)) in (1..).zip(counts) {
            let mut consumer = self.read_consumer(group, &name)?.ok_or_else(damaged)?;
            (consumer.number, consumer.pending) = (number, pending);
            self.found.records.insert(
                group.consumer_key(&name).into(),
                consumer.encode().concat().into(),
            );
        }
        Ok(())
    }

    fn read_consumer(
        &mut self,
        group: &GroupRecord,
        name: &[u8],
    ) -> Result<Option<ConsumerRecord>> {
        let (key, records) = (group.consumer_key(name), &mut self.found.records);
        if !records.contains_key(&key[..]) {
            records.extend(self.reader.find(&key)?);
        }
        records
            .get(&key[..])
            .map(|value| ConsumerRecord::decode(value).ok_or_else(damaged))
            .transpose()
    }

    /// Reads all consumers of a group, and returns their names.
    fn read_consumers(&mut self, group: &GroupRecord) -> Result<Vec<Bytes>> {
        let (prefix, mut names) = (group.consumer_key(&[]), Vec::new());
        for pair in self.reader.with_prefix(&prefix) {
            let (key, value) = pair?;
            names.push(key.slice(prefix.len()..));
            self.found.records.entry(key).or_insert(value);
        }
        Ok(names)
    }

    /// Adds a pending entry, and its consumer.
    pub(super) fn keep_pending(
        &mut self,
        group: &GroupRecord,
        pending: &ReadPending,
    ) -> Result<()> {
        if let Some(name) = &pending.consumer {
            self.read_consumer(group, name)?;
        }
        self.found.records.extend([pending.record.clone()]);
        Ok(())
    }

    pub(super) fn keep_all(
        &mut self,
        group: &GroupRecord,
        mut all: impl Iterator<Item = Result<ReadPending>>,
    ) -> Result<()> {
        all.try_for_each(|pending| self.keep_pending(group, &pending?))
    }

    /// The ids within `ids` that are pending in the groups with these keys.
    pub(super) fn references(
        &self,
        groups: &[Vec<u8>],
        ids: RangeInclusive<StreamId>,
    ) -> Result<BTreeSet<StreamId>> {
        let groups = groups.iter().filter_map(|key| self.groups.get(key));
        groups
            .flat_map(|group| self.reader.pending(group, ids.clone(), false))
            .map(|pending| Ok(pending?.id))
            .collect()
    }

    /// Keeps those pending entries.
    pub(super) fn read_references(
        &mut self,
        groups: &[Vec<u8>],
        ids: RangeInclusive<StreamId>,
    ) -> Result<()> {
        for key in groups {
            let group = *self.groups.get(key).ok_or_else(damaged)?;
            self.keep_all(&group, self.reader.pending(&group, ids.clone(), false))?;
        }
        Ok(())
    }

    /// Adds the pending entries up to `end` that [`Stream::drop_stale_references`] may remove. The part already has those of the entries
    /// that are trimmed. This never gives up: older members do not read them, and must agree on which scripts are rejected.
    pub(super) fn read_stale_references(
        &mut self,
        groups: &[Vec<u8>],
        references: References,
        end: StreamId,
    ) -> Result<()> {
        for key in groups.iter().filter(|_| references == References::Delete) {
            let mut group = *self.groups.get(key).ok_or_else(damaged)?;
            let mut left = Stream::MAX_STALE_REFERENCES;
            for (nth, pending) in self.reader.pending(&group, ALL, false).enumerate() {
                let pending = pending?;
                if nth == 0 {
                    // So the next trim does not scan the records that earlier trims have deleted.
                    group.counts.first = pending.id;
                }
                if left == 0 || pending.id > end {
                    break;
                }
                left -= usize::from(!self.found.records.contains_key(&pending.record.0));
                self.keep_pending(&group, &pending)?;
            }
            *self.groups.get_mut(key).ok_or_else(damaged)? = group;
        }
        Ok(())
    }

    /// Reads what a command needs of the group with this key.
    pub(super) fn add_of_group(&mut self, key: &[u8], need: &GroupNeed) -> Gathered {
        let mut record = *self.groups.get(key).ok_or_else(damaged)?;
        let group = &mut record;
        match *need {
            GroupNeed::Counts => {}
            GroupNeed::Consumer(ref name) => _ = self.read_consumer(group, name)?,
            GroupNeed::DeletedConsumer(ref name) => {
                // Without them, the part discards them in a pass over all pending entries.
                let most = (group.counts.pending / FEW).min(Effort::QUICK.steps);
                if self
                    .read_consumer(group, name)?
                    .is_some_and(|it| it.pending <= most)
                {
                    let own = self.pending_of(group, name, ALL)?;
                    self.keep_all(group, own)?;
                }
            }
            GroupNeed::Consumers(count) => {
                for name in self.read_consumers(group)?.iter().filter(|_| count > 0) {
                    let own = self.pending_of(group, name, ALL)?;
                    self.list(group, own, 0, count)?;
                }
            }
            GroupNeed::Pending(ref ids) => self.read_changed(group, ids)?,
            GroupNeed::PendingEnds => {
                for backwards in [false, true] {
                    self.keep_all(group, self.reader.pending(group, ALL, backwards).take(1))?;
                }
            }
            GroupNeed::Listed {
                ref ids,
                ref consumer,
                min_idle_ms,
                count,
            } => {
                let all = match consumer {
                    Some(name) => self.pending_of(group, name, ids.clone())?,
                    None => self.reader.pending(group, ids.clone(), false),
                };
                self.list(group, all, min_idle_ms, count)?;
            }
            GroupNeed::New(count) => self.read_new(group, count)?,
            GroupNeed::History {
                ref consumer,
                after,
                count,
            } => self.read_history(group, consumer, after, count)?,
            GroupNeed::Claimable { min_idle_ms, count } => {
                self.read_claimable(group, min_idle_ms, count)?
            }
            GroupNeed::AutoClaimed {
                start,
                min_idle_ms,
                count,
                just_id,
            } => self.read_auto_claimed(group, start, min_idle_ms, count, just_id)?,
        }
        *self.groups.get_mut(key).ok_or_else(damaged)? = record;
        Ok(())
    }

    /// Keeps the first `count` that are idle.
    fn list(
        &mut self,
        group: &GroupRecord,
        mut all: PendingScan<'_>,
        min_idle_ms: u64,
        count: usize,
    ) -> Gathered {
        let (mut kept, mut passed) = (0, 0);
        while kept < count
            && let Some(pending) = all.next().transpose()?
        {
            give_up_if(kept >= self.effort.members || passed >= self.effort.steps)?;
            passed += 1;
            if pending.is_idle(min_idle_ms, self.now_ms) {
                self.keep_pending(group, &pending)?;
                kept += 1;
            }
        }
        Ok(())
    }

    /// Reads what it takes to add or remove the pending entries with these ids.
    pub(super) fn read_changed(&mut self, group: &mut GroupRecord, ids: &[StreamId]) -> Result<()> {
        let may_get_indexes = !group.is_indexed()
            && group
                .counts
                .pending
                .abs_diff(self.focus.limits.most_unindexed_pending())
                <= ids.len();
        if may_get_indexes {
            return self.keep_all(group, self.reader.pending(group, ALL, false));
        }
        let reader = self.reader;
        self.keep_all(
            group,
            ids.iter()
                .filter_map(|&id| ReadPending::find(&reader, group, id).transpose()),
        )?;
        self.tighten_sometimes(group, ids.iter().copied())
    }

    /// Moves the bounds in a group's record past the pending entries that are gone, if one of the changed ids draws that lot.
    pub(super) fn tighten_sometimes(
        &self,
        group: &mut GroupRecord,
        mut ids: impl Iterator<Item = StreamId>,
    ) -> Result<()> {
        if !self.focus.changes
            || !ids.any(|id| {
                random::next(&mut (id.ms ^ id.seq.rotate_left(32)))
                    .is_multiple_of(CHANGES_PER_TIGHTENING)
            })
        {
            return Ok(());
        }
        if let Some(first) = self.reader.pending(group, ALL, false).next() {
            group.counts.first = first?.id;
        }
        if group.is_indexed()
            && let Some(oldest) = self.oldest_first(group).next()
        {
            group.counts.oldest = oldest?.seniority.0;
        }
        Ok(())
    }
}
