//! A Region's part in transactions across Regions. `node::route::coordinator` has the protocol; this is the state that its entries change.
//!
//! A *participant* holds slots for one *batch* of transactions at a time. The *coordinator* is the Region of slot 0. It decides each batch,
//! and keeps the change sets until their Regions have applied them. Its decisions move with that slot.
//!
//! The upper half of a batch's id is a *generation*, which a leader of the coordinator begins by an entry. So ids ascend under any leader.
//! Every step may arrive late, or twice.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Slots;
use super::slot_of;
use crate::ids::{RegionId, Slot, Term};
use crate::proto::command::commit_step::Step;
use crate::proto::command::{Commit, Request};
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{BatchPart, ChangeSet, CommitRecord, SlotRange};

/// The Region that serves this slot is the coordinator.
pub const COORDINATOR_SLOT: Slot = Slot(0);

/// The bits of an id that count the batches of one generation.
const NUMBER_BITS: u32 = 32;

/// How many batches a Region remembers the changed slots of. Older ones count as changes of all slots.
const REMEMBERED_BATCHES: usize = 16;

/// The slots that a Region holds for a batch. Their keys do not change until the release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldSlots {
    /// The batch, and the id that the Region had when it granted the hold. RAFT.RECOVER gives it another.
    pub part: BatchPart,
    /// The slots.
    pub slots: Slots,
}

impl HeldSlots {
    /// Whether a request must wait for the release.
    pub fn blocks(&self, request: &Request) -> bool {
        if let Some(step) = step_of(request) {
            return matches!(step, Step::Hold(hold) if hold.batch != self.part.batch);
        }
        match request
            .shard_command
            .as_ref()
            .and_then(|it| it.action.as_ref())
        {
            // After these, the keys may change in other ways than by requests for their slots.
            Some(Action::Hold(_) | Action::Settle(_) | Action::Follow(_)) => true,
            Some(Action::Catalog(catalog)) => catalog.copy != 0,
            _ => request.names_all_slots || self.slots.has_any(&request.slots),
        }
    }
}

/// The step that a request carries, if any.
#[inline]
pub fn step_of(request: &Request) -> Option<&Step> {
    request.commit_step.as_ref()?.step.as_ref()
}

/// Whether two batches have one generation.
pub fn are_of_one_generation(one: u64, other: u64) -> bool {
    one >> NUMBER_BITS == other >> NUMBER_BITS
}

/// A Region's state as a participant, and as the coordinator.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CommitState {
    held: Option<Arc<HeldSlots>>,
    /// The keys were lost during the hold. It still blocks clients, but its batch may neither read nor change anything here.
    is_void: bool,
    /// No batch up to this one gets a hold any more.
    last_released: u64,
    /// The slots that the newest batches have changed. Not saved.
    changed: VecDeque<(u64, Arc<Slots>)>,
    /// `changed` has all batches after this one.
    changed_after: u64,
    last_decided: u64,
    /// The term of the leader that has begun the present generation; 0 if it can commit nothing more.
    term: u64,
    unreleased: Vec<Arc<ChangeSet>>,
}

impl CommitState {
    /// Restores the state from its record in a checkpoint.
    pub fn of(record: CommitRecord) -> Self {
        let slots = Slots::of(&record.held_slots);
        Self {
            held: record.hold.map(|part| Arc::new(HeldSlots { part, slots })),
            is_void: record.is_void,
            last_released: record.last_released,
            changed: VecDeque::new(),
            changed_after: record.last_released,
            last_decided: record.last_decided,
            term: record.term,
            unreleased: record.unreleased.into_iter().map(Arc::new).collect(),
        }
    }

    /// The record that a checkpoint stores.
    pub fn record(&self) -> CommitRecord {
        CommitRecord {
            hold: self.held.as_ref().map(|it| it.part),
            held_slots: self
                .held
                .as_ref()
                .map_or_else(Vec::new, |it| it.slots.ranges()),
            is_void: self.is_void,
            term: self.term,
            ..self.handed_over(&[SlotRange::ALL])
        }
    }

    /// The present hold.
    #[inline]
    pub fn held(&self) -> Option<&Arc<HeldSlots>> {
        self.held.as_ref()
    }

    /// Whether the keys were lost during the present hold.
    pub fn is_void(&self) -> bool {
        self.is_void
    }

    /// Executes a Reset, which has deleted all keys. The coordinator keeps its decisions, because other Regions still depend on them.
    pub fn reset(&mut self) {
        self.is_void = self.held.is_some();
    }

    /// Whether a slot is held.
    #[inline]
    pub fn holds(&self, slot: Slot) -> bool {
        self.held.as_ref().is_some_and(|it| it.slots.has(slot))
    }

    /// The batch whose release a request must wait for, if any.
    #[inline]
    pub fn blocker_of(&self, request: &Request) -> Option<u64> {
        let held = self.held.as_ref().filter(|it| it.blocks(request));
        held.map(|it| it.part.batch)
    }

    /// The last batch that was released here. It and all earlier batches are decided.
    pub fn last_released(&self) -> u64 {
        self.last_released
    }

    /// The last batch that was decided here.
    pub fn last_decided(&self) -> u64 {
        self.last_decided
    }

    /// The committed change sets that their Regions may not have yet.
    pub fn unreleased(&self) -> &[Arc<ChangeSet>] {
        &self.unreleased
    }

    /// The `newer_batch` of the response to a request whose reads have just run.
    #[inline]
    pub fn newer_batch(&self, request: &Request) -> u64 {
        let known = request.known_batch;
        let is_newer =
            |(batch, slots): &(u64, Arc<Slots>)| *batch > known && slots.has_any(&request.slots);
        match known > 0 && (self.changed_after > known || self.changed.iter().any(is_newer)) {
            true => self.last_released,
            false => 0,
        }
    }

    /// Adds slots to the hold of a batch. The caller has checked that the Region serves them.
    pub fn hold(&mut self, batch: u64, region: RegionId, slots: &[SlotRange]) -> bool {
        let part = BatchPart {
            batch,
            region: region.get(),
        };
        let has_other_hold = self.held.as_ref().is_some_and(|it| it.part != part);
        if batch <= self.last_released || has_other_hold || self.is_void {
            return false;
        }
        let held = Arc::make_mut(self.held.get_or_insert_with(|| {
            Arc::new(HeldSlots {
                part,
                slots: Slots::default(),
            })
        }));
        slots.iter().for_each(|range| held.slots.insert(*range));
        true
    }

    /// Ends a hold. Returns whether the change set is to be applied. Without the hold it was applied before, or is empty.
    pub fn release(&mut self, changes: &ChangeSet) -> bool {
        let part = changes.part.unwrap_or_default();
        self.last_released = self.last_released.max(part.batch);
        let Some(held) = self.held.take_if(|it| it.part == part) else {
            return false;
        };
        self.is_void = false;
        let slots = changes
            .keys
            .iter()
            .map(|it| SlotRange::of(slot_of(&it.key)));
        let slots: Vec<_> = slots.collect();
        // Only after RAFT.RECOVER, from a log that ends within the batch. The changes may not fit its keys.
        if !held.slots.has_all(&slots) {
            return false;
        }
        if !slots.is_empty() {
            self.changed
                .push_back((part.batch, Arc::new(Slots::of(&slots))));
        }
        if self.changed.len() > REMEMBERED_BATCHES
            && let Some((oldest, _)) = self.changed.pop_front()
        {
            self.changed_after = self.changed_after.max(oldest);
        }
        true
    }

    /// Begins a generation above `floor`, for the leader of `term`. That aborts all undecided batches.
    pub fn begin(&mut self, floor: u64, term: Term) {
        self.last_decided = ((self.last_decided.max(floor) >> NUMBER_BITS) + 1) << NUMBER_BITS;
        self.term = term.get();
    }

    /// Commits a batch, unless it was aborted. Forgets the released change sets in any case.
    pub fn commit(&mut self, commit: &Commit, term: Term) -> bool {
        self.unreleased
            .retain(|it| it.part.is_none_or(|part| !commit.released.contains(&part)));
        let counts = self.may_commit(commit.batch, term);
        if counts {
            self.last_decided = commit.batch;
            self.unreleased
                .extend(commit.change_sets.iter().cloned().map(Arc::new));
        }
        counts
    }

    /// Aborts a batch whose leader is gone. True if the participant is to release its slots unchanged. Otherwise the batch still runs, or
    /// its change set is on its way.
    pub fn abort(&mut self, part: BatchPart, term: Term) -> bool {
        if self.may_commit(part.batch, term) {
            return false;
        }
        self.last_decided = self.last_decided.max(part.batch);
        self.unreleased.iter().all(|it| it.part != Some(part))
    }

    fn may_commit(&self, batch: u64, term: Term) -> bool {
        batch > self.last_decided
            && are_of_one_generation(batch, self.last_decided)
            && term.get() == self.term
    }

    /// The state that moves with these slots.
    pub fn handed_over(&self, slots: &[SlotRange]) -> CommitRecord {
        let mut record = CommitRecord {
            last_released: self.last_released,
            ..CommitRecord::default()
        };
        if Slots::of(slots).has(COORDINATOR_SLOT) {
            record.last_decided = self.last_decided;
            record.unreleased = self
                .unreleased
                .iter()
                .map(|it| ChangeSet::clone(it))
                .collect();
        }
        record
    }

    /// Takes the state that a move brings.
    pub fn take_over(&mut self, record: &CommitRecord) {
        self.last_released = self.last_released.max(record.last_released);
        self.changed_after = self.changed_after.max(record.last_released);
        if record.last_decided > 0 {
            (self.last_decided, self.term) = (record.last_decided, 0);
            self.unreleased = record.unreleased.iter().cloned().map(Arc::new).collect();
        }
    }

    /// Drops the decisions, because another Region has them.
    pub fn resign(&mut self) {
        (self.last_decided, self.term, self.unreleased) = (0, 0, Vec::new());
    }

    /// Ends the generation, because the data goes on with a new log, whose terms begin again.
    pub fn forget_term(&mut self) {
        self.term = 0;
    }
}
