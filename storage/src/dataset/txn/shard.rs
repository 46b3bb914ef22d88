//! Executes shard commands. [`crate::shard`] decides whether a command takes effect; this module applies it to the data.

use std::sync::Arc;

use super::Txn;
use crate::Result;
use crate::dataset::watch::changed::Changed;
use crate::ids::{RegionId, StoreId};
use crate::level::Level;
use crate::proto::shard::step::Action;
use crate::proto::shard::{Decision, Owner, Piece, Step};
use crate::shard::{Shard, Slots};

impl Txn<'_> {
    /// Executes a shard command. Returns false if it is stale, or has nothing to do.
    pub fn step(&mut self, step: &Step) -> Result<bool> {
        // Earlier commands of this entry may have changed a collection that is about to be held.
        self.write_back_now();
        self.cached_part = None;
        let (before, now_ms) = (Arc::clone(&self.dataset.shard), self.now_ms);
        let counts = match &step.action {
            None => false,
            // The server stores the script itself, because it knows the script's digest.
            Some(Action::Look(_) | Action::Script(_)) => true,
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
                self.dataset.count_keys_in(&plan.slots) == 0 && self.shard().expect(plan)
            }
            Some(Action::Piece(piece)) => self.take_piece(piece)?,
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
            Some(action) => self.shard().change_map(action, step.revision, now_ms),
        };
        if counts && matches!(step.action, Some(Action::Follow(_))) {
            self.take_part_in_copy(self.dataset.shard.map().copy());
        }
        if before.open().is_some() && self.dataset.shard.open().is_none() {
            self.end_move(&before);
        }
        Ok(counts)
    }

    /// Removes all nodes from the map, because the data goes to another cluster.
    pub fn forget_stores(&mut self) {
        self.shard().forget_stores();
    }

    /// Gives the Regions of restored data their initial members (`founders`), and this number of `replicas` from now on.
    pub fn place(&mut self, replicas: u32, founders: impl Fn(usize) -> Vec<StoreId>) {
        self.shard().place(replicas, founders);
    }

    /// Hands the data to the recovered Region `heir`. This Region must have no open move, and no keys of slots that it does not own.
    pub fn bequeath(&mut self, heir: RegionId, owners: &[Owner]) {
        self.shard().bequeath(heir, owners);
    }

    pub(super) fn shard(&mut self) -> &mut Shard {
        Arc::make_mut(&mut self.dataset.shard)
    }

    /// Applies one chunk of a move. After the last chunk the target holds the slots, if it has as many keys as the source.
    fn take_piece(&mut self, piece: &Piece) -> Result<bool> {
        let shard = Arc::clone(&self.dataset.shard);
        let (Some(plan), Some(open)) = (
            shard.incoming().filter(|plan| plan.id == piece.id),
            shard.open(),
        ) else {
            return Ok(false);
        };
        if piece.number < open.pieces {
            // The chunk is a duplicate, and gets the same result as before.
            return Ok(piece.total_keys.is_none() || open.is_held);
        }
        if piece.number > open.pieces || open.is_held || Level(piece.level) > self.level() {
            return Ok(false);
        }
        piece.keys.iter().try_for_each(|key| self.arrive(key))?;
        self.shard().count_piece();
        Ok(piece.total_keys.is_none_or(|keys| {
            keys == self.dataset.count_keys_in(&plan.slots) && self.shard().hold(plan.id)
        }))
    }

    fn release(&mut self, decision: &Decision) -> bool {
        let counts = self.shard().release(decision);
        if counts {
            // Keys that had expired at the source must not come back.
            self.now_ms = self.now_ms.max(decision.at_ms);
            (self.expiry_ms, self.dataset.applied.now_ms) = (self.now_ms, self.now_ms);
        }
        counts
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
        let dataset = &mut *self.dataset;
        dataset.note_departures(None);
        let arrived = std::mem::take(&mut dataset.moving).arrived;
        if dataset.shard.last_commit() == before.last_commit() {
            return;
        }
        if let Some(plan) = before.outgoing() {
            dataset.note_changed(|| Changed::Slots(Slots::of(&plan.slots)));
        }
        if let Some(plan) = before.incoming() {
            dataset.note_arrival(self.index, &Slots::of(&plan.slots));
            // A cache, and a store without a limit, keep all keys in memory.
            if dataset.process_limit_bytes() == 0 {
                dataset.promotions.extend(arrived);
            }
        }
    }
}
