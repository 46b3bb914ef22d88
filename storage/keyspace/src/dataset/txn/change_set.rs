//! A participant's steps in a cross-Region transaction: it holds slots, and writes the changes that a
//! [private data set](crate::dataset::PrivateDataset) has made to their keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::Result;
use storage::proto::shard::{ChangeSet, SlotRange};
use storage::shard::commit::CommitState;

use super::Txn;
use crate::dataset::memory::access;
use crate::dataset::sharded::export::{database_of, malformed};
use crate::dataset::watch::observers::Changed;
use crate::dataset::watch::{self, Happened};

/// The name of an event, as events have it. There are about a hundred names, and each is leaked once.
fn event_kind(name: &str) -> &'static str {
    static KINDS: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    let mut kinds = KINDS.lock();
    let kind = kinds
        .get(name)
        .copied()
        .unwrap_or_else(|| name.to_owned().leak());
    kinds.insert(kind);
    kind
}

impl Txn<'_> {
    /// The Region's part in cross-Region transactions, for the coordinator's steps.
    pub fn commits(&mut self) -> &mut CommitState {
        Arc::make_mut(&mut self.dataset.commits)
    }

    /// Holds slots for a batch. False if the batch is over, or clients may not write here by the rules of a sharded cluster.
    pub fn hold_slots(&mut self, batch: u64, slots: &[SlotRange]) -> bool {
        let region = self.dataset.shard.region();
        self.dataset.shard.is_sharded()
            && self.dataset.primary.is_none()
            && self.commits().hold(batch, region, slots)
    }

    /// Ends a hold, and applies its change set unless the keys were lost. False if there is no such hold.
    pub fn release_slots(&mut self, changes: &ChangeSet) -> Result<bool> {
        let has_keys = self.dataset.has_held_keys();
        let counts = self.commits().release(changes);
        if counts {
            self.advance_time(changes.at_ms);
        }
        if counts && has_keys {
            self.apply_changes(changes)?;
        }
        Ok(counts)
    }

    /// Applies a change set. Its keys must be as they were when its private data set read them.
    pub fn apply_changes(&mut self, changes: &ChangeSet) -> Result<()> {
        self.write_back_now();
        self.cached_part = None;
        for moved in &changes.keys {
            let to = self.destination(moved)?;
            let entry = self.dataset.database(to.db).find(to.at, to.key);
            let frequency = entry.map(|it| it.access().frequency(self.now_ms));
            self.write_moved(to, moved)?;
            if let Some(entry) = self.dataset.database(to.db).find(to.at, to.key) {
                entry.access().pretend(self.now_ms, None, frequency);
            }
            self.note_quiet_change(to.db, to.at);
            let observers = self.observers();
            observers.note_changed(|| Changed::Key(to.key.into()));
            if changes.all_written {
                let db = self.logical(to.db);
                let watches = &mut self.dataset.watches;
                watches.note_change(self.index, db, to.at, Happened::Written);
            }
        }
        for change in &changes.watched {
            let (db, at, happened) =
                watch::decode_change(*change).ok_or_else(|| malformed("no such change"))?;
            let watches = &mut self.dataset.watches;
            watches.note_change(self.index, db, at, happened);
        }
        for (nth, (db, at, _)) in (0..).zip(
            changes
                .used
                .iter()
                .filter(|_| self.dataset.counts_lookups())
                .filter_map(|it| watch::decode_change(*it)),
        ) {
            let db = self.dataset.physical(db);
            self.dataset.note_use(db, at);
            // Rarely, this is another key with the same hash.
            if let Some(entry) = self
                .dataset
                .database(db)
                .slot(at.slot)
                .and_then(|it| it.find(at.hash, |_| true))
            {
                entry.access().touch(
                    self.now_ms,
                    access::chance(at.hash.wrapping_add(nth), self.index),
                );
            }
        }
        for event in &changes.events {
            self.dataset.counters.expired_keys += u64::from(event.kind == "expired");
            let observers = self.observers();
            if observers.records_events() {
                let db = database_of(event.db)?;
                observers.note_event(event_kind(&event.kind), db, &event.key);
                observers.name_fields(db, event.fields.iter().map(|it| it.to_vec()));
            }
        }
        self.dataset.counters.changes += changes.counted;
        self.send_captured(&changes.captured)
    }
}
