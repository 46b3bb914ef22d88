//! Executes shard commands. [`storage::shard`] decides whether a command takes effect; this module applies it to the data.

use std::sync::Arc;

use storage::Result;
use storage::ids::{RegionId, StoreId};
use storage::level::{Level, SHARDED_MEMORY_ONLY};
use storage::proto::shard::shard_command::Action;
use storage::proto::shard::{Decision, MoveChunk, Owner, ShardCommand};
use storage::shard::commit::COORDINATOR_SLOT;
use storage::shard::{Shard, Slots};

use super::Txn;
use crate::dataset::watch::observers::Changed;

impl Txn<'_> {
    /// Executes a shard command. Returns false if it is stale, or has nothing to do.
    pub fn apply_shard_command(&mut self, command: &ShardCommand) -> Result<bool> {
        // Earlier commands of this entry may have changed a collection that is about to be held.
        self.write_back_now();
        self.cached_part = None;
        let (before, now_ms) = (Arc::clone(&self.dataset.shard), self.now_ms);
        let counts = match &command.action {
            None => false,
            // The server stores the script itself, because it knows the script's digest.
            Some(Action::GetState(_) | Action::Script(_)) => true,
            // The link to the primary may still write to these slots, or hold a part of a copy.
            Some(Action::Begin(plan))
                if self.dataset.primary.is_some() && before.catalog() < plan.catalog =>
            {
                false
            }
            Some(Action::Begin(plan)) => self.shard().begin(plan),
            Some(Action::Hold(id)) => self.shard().hold(*id),
            Some(Action::Commit(id)) => self.shard().commit(*id),
            Some(Action::Abort(id)) => self.shard().abort(*id),
            Some(Action::Expect(plan)) => {
                let is_empty = self.dataset.count_keys_in(&plan.slots) == 0;
                let is_open = (is_empty || self.ignores_keys()) && self.shard().expect(plan);
                is_open && is_empty
            }
            Some(Action::Chunk(chunk)) => self.take_chunk(chunk)?,
            Some(Action::Release(decision)) => self.release(decision),
            Some(Action::Purge(keys)) => self.purge(*keys as usize)?,
            Some(Action::Catalog(catalog)) => {
                self.raise_level(Level(catalog.level))?;
                let counts = self.dataset.adopt_catalog(catalog)?;
                if self.dataset.shard.catalog() != before.catalog() {
                    self.take_part_in_copy(catalog.copy);
                }
                counts
            }
            Some(Action::AddChangeRule(rule)) => self.add_change_rule(rule)?,
            Some(Action::DeleteChangeRule(rule)) => self.delete_change_rule(rule),
            Some(Action::RestartChanges(_)) => {
                self.restart_changes()?;
                self.dataset.changes.has_rules()
            }
            Some(Action::TakeChanges(take)) => {
                self.dataset.changes.drop_delivered(take);
                true
            }
            Some(Action::DeliverChanges(batch)) => self.deliver(batch)?,
            Some(Action::TurnOn(_)) if self.dataset.primary.is_some() => false,
            // A handover is under way, and nothing would lift its fences afterwards.
            Some(Action::Follow(_))
                if self
                    .dataset
                    .primary()
                    .is_some_and(|it| it.handover.is_some()) =>
            {
                false
            }
            Some(action) => self.shard().change_map(action, command.revision, now_ms),
        };
        if counts && matches!(command.action, Some(Action::Follow(_))) {
            self.take_part_in_copy(self.dataset.shard.map().copy());
        }
        if before.open().is_some() && self.dataset.shard.open().is_none() {
            self.end_move(&before);
        }
        if before.is_sharded() && !self.dataset.shard.is_sharded() {
            self.deliver_own()?;
        }
        Ok(counts)
    }

    /// Removes all nodes from the map, because the data goes to another cluster.
    pub fn forget_stores(&mut self) {
        self.shard().forget_stores();
        self.commits().forget_term();
    }

    /// Gives the Regions of restored data their initial members (`initial_members`), and this number of `replicas` from now on.
    pub fn place(&mut self, replicas: u32, initial_members: impl Fn(usize) -> Vec<StoreId>) {
        self.shard().place(replicas, initial_members);
    }

    /// Hands the data to the recovered Region `recovered`. This Region must have no open move, and no keys of slots that it does not own.
    pub fn become_recovered(&mut self, recovered: RegionId, owners: &[Owner]) {
        self.shard().become_recovered(recovered, owners);
        self.commits().forget_term();
        // The Root has counted them for the lost Region.
        self.dataset.applied.resets = 0;
    }

    pub(super) fn shard(&mut self) -> &mut Shard {
        Arc::make_mut(&mut self.dataset.shard)
    }

    /// Whether a check of the keys decides only the reply to a shard command, and not its effect. A witness then reaches the same state as
    /// the other replicas. The mover aborts a move after a negative reply.
    fn ignores_keys(&self) -> bool {
        self.level() >= SHARDED_MEMORY_ONLY
    }

    /// Applies one chunk of a move. After the last chunk the target holds the slots. Returns false unless it has as many keys as the source,
    /// and its rules for change streams.
    fn take_chunk(&mut self, chunk: &MoveChunk) -> Result<bool> {
        let shard = Arc::clone(&self.dataset.shard);
        let (Some(plan), Some(open)) = (
            shard.incoming().filter(|plan| plan.id == chunk.id),
            shard.open(),
        ) else {
            return Ok(false);
        };
        let must_hold = chunk.total_keys.is_some() && self.ignores_keys();
        let is_next = chunk.number == open.chunks
            && Level(chunk.level) <= self.level()
            && !self.dataset.is_witness();
        if open.is_held || !(is_next || must_hold) {
            // A duplicate gets the same result as before.
            let is_duplicate = chunk.number < open.chunks;
            return Ok(is_duplicate && (chunk.total_keys.is_none() || shard.has_arrived()));
        }
        if is_next {
            chunk.keys.iter().try_for_each(|key| self.arrive(key))?;
            self.shard().count_chunk();
        }
        if let Some(record) = &chunk.commits {
            self.commits().take_over(record);
        }
        let Some(keys) = chunk.total_keys else {
            return Ok(true);
        };
        let (handover, known) = (
            chunk.streams.as_deref(),
            self.dataset.catalog.settings().version,
        );
        let is_complete = is_next
            && keys == self.dataset.count_keys_in(&plan.slots)
            && handover.is_none_or(|it| it.newest_rule <= known);
        if let Some(handover) = handover.filter(|_| is_complete) {
            (self.dataset.changes).take_over(&Slots::of(&plan.slots), handover);
        }
        if is_complete || must_hold {
            self.shard().hold(plan.id);
            self.shard().set_lacks_keys(!is_complete);
        }
        Ok(is_complete)
    }

    fn release(&mut self, decision: &Decision) -> bool {
        let counts = self.shard().release(decision);
        if counts {
            self.advance_time(decision.at_ms);
        }
        counts
    }

    /// Takes the time of another Region if it is later, because keys that had expired there must not come back.
    pub(super) fn advance_time(&mut self, at_ms: u64) {
        self.now_ms = self.now_ms.max(at_ms);
        (self.expiry_ms, self.dataset.applied.now_ms) = (self.now_ms, self.now_ms);
    }

    /// A flush cannot spare the keys of a move, so it ends the move.
    pub(super) fn abort_move_for_flush(&mut self) {
        if self.dataset.shard.open().is_some() {
            let before = Arc::clone(&self.dataset.shard);
            self.shard().abort_for_flush();
            self.end_move(&before);
        }
    }

    /// Cleans up after the move that was open in `before` is committed or aborted.
    fn end_move(&mut self, before: &Shard) {
        if !self.dataset.shard.slots().has(COORDINATOR_SLOT) {
            self.commits().resign();
        }
        let dataset = &mut *self.dataset;
        dataset.note_departures(None);
        let arrived = std::mem::take(&mut dataset.moving).arrived;
        if dataset.shard.last_commit() == before.last_commit() {
            return;
        }
        if let Some(plan) = before.outgoing() {
            let changed = || Changed::Slots(Slots::of(&plan.slots));
            dataset.observers.note_changed(changed);
        }
        if let Some(plan) = before.incoming() {
            let slots = Slots::of(&plan.slots);
            dataset.watches.note_arrival(self.index, &slots);
            // A cache, and a store without a limit, keep all keys in memory.
            if dataset.capacity.process_limit_bytes() == 0 {
                dataset.residency.promotions.extend(arrived);
            }
            self.follow_source(before, plan.source);
        }
    }
}
