//! The shard commands at both ends of a move. Each returns whether it took effect.
//!
//! One entry of the source decides: `commit`, which takes effect only while the slots are held. `abort` ends an uncommitted move, or keeps
//! the move from beginning. So after `abort`, the source's owners show the final decision.

use super::Shard;
use crate::proto::shard::{Decision, Move, OpenMove};

impl Shard {
    /// The open move, if this Region is its source.
    pub fn outgoing(&self) -> Option<&Move> {
        self.plan().filter(|plan| plan.source == self.region.get())
    }

    /// The open move, if this Region is its target.
    pub fn incoming(&self) -> Option<&Move> {
        self.plan().filter(|plan| plan.target == self.region.get())
    }

    /// Whether the open move waits for its decision.
    pub fn is_held(&self) -> bool {
        self.open().is_some_and(|open| open.is_held)
    }

    /// Whether this Region is the target of the open move, and has all its keys.
    pub fn has_arrived(&self) -> bool {
        self.incoming().is_some() && self.open().is_some_and(|it| it.is_held && !it.lacks_keys)
    }

    /// Whether a move has begun here, or can no longer begin.
    pub fn has_begun(&self, plan: &Move) -> bool {
        plan.id <= self.state.last_move
    }

    fn plan(&self) -> Option<&Move> {
        self.open()?.plan.as_ref()
    }

    /// The open move, if it has this id.
    fn plan_of(&self, id: u64) -> Option<&Move> {
        self.plan().filter(|plan| plan.id == id)
    }

    /// Begins a move at its source. Takes effect only once, so that only one node ever sends chunks of a move.
    pub fn begin(&mut self, plan: &Move) -> bool {
        plan.source == self.region.get() && self.owned.has_all(&plan.slots) && self.enter(plan)
    }

    /// Begins a move at its target. The mover aborts it unless the slots are empty here.
    pub fn expect(&mut self, plan: &Move) -> bool {
        self.incoming() == Some(plan)
            || (plan.target == self.region.get()
                && (self.is_root() || self.catalog() >= plan.catalog)
                && self.enter(plan))
    }

    fn enter(&mut self, plan: &Move) -> bool {
        let counts = self.is_sharded() && self.open().is_none() && plan.id > self.state.last_move;
        if counts {
            self.state.last_move = plan.id;
            self.state.open = Some(OpenMove {
                plan: Some(plan.clone()),
                ..OpenMove::default()
            });
        }
        counts
    }

    /// Counts one more chunk of the open move, if there is one.
    pub fn count_chunk(&mut self) {
        if let Some(open) = &mut self.state.open {
            open.chunks += 1;
        }
    }

    /// Holds the slots: neither end serves them until the decision.
    pub fn hold(&mut self, id: u64) -> bool {
        let is_open = self.plan_of(id).is_some();
        if let Some(open) = self.state.open.as_mut().filter(|_| is_open) {
            open.is_held = true;
            self.derive_slots();
        }
        is_open
    }

    /// Notes whether the target of the open move lacks some of its keys.
    pub fn set_lacks_keys(&mut self, lacks_keys: bool) {
        if let Some(open) = &mut self.state.open {
            open.lacks_keys = lacks_keys;
        }
    }

    /// Executes a Reset, which has deleted all keys. It aborts the open move, unless the source may already have committed it.
    pub fn reset(&mut self, now_ms: u64) {
        if self.map.revision > 0 {
            // A witness may have noted another time at a change of the members.
            self.map.since_ms = now_ms;
        }
        let is_decided_elsewhere = self.incoming().is_some() && self.is_held();
        match self.state.open.take() {
            Some(open) if is_decided_elsewhere => {
                self.state.open = Some(OpenMove {
                    chunks: 0,
                    lacks_keys: true,
                    ..open
                });
            }
            _ => self.derive_slots(),
        }
    }

    /// Gives the slots to the target, if they are still held.
    pub fn commit(&mut self, id: u64) -> bool {
        let Some(plan) = self.plan_of(id).filter(|_| self.is_held()).cloned() else {
            return false;
        };
        self.owners.commit(&plan);
        (self.state.open, self.state.last_commit) = (None, id);
        self.derive_slots();
        true
    }

    /// Cancels the move `id`, and prevents it from starting later. Returns whether it was open.
    pub fn abort(&mut self, id: u64) -> bool {
        self.state.last_move = self.state.last_move.max(id);
        let is_open = self.plan_of(id).is_some();
        if is_open {
            self.state.open = None;
            self.derive_slots();
        }
        is_open
    }

    /// The target learns the decision.
    pub fn release(&mut self, decision: &Decision) -> bool {
        match decision.is_committed {
            true => self.commit(decision.id),
            false => self.abort(decision.id),
        }
    }

    /// Aborts the open move, because a flush has deleted keys that the move has copied.
    pub fn abort_for_flush(&mut self) {
        assert!(
            !self.is_held(),
            "Region {}: a flush during a hold",
            self.region
        );
        self.state.open = None;
    }
}
