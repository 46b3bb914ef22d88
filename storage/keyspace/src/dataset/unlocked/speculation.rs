//! Speculative execution: long writes run ahead of their entries, without the lock.
//!
//! The command runs on a read snapshot, before its entry is executed. The entry can then take the result, a [`SpeculativeResult`].
//!
//! Such a command changes one key, its *target*. It must not depend on the entry's time: see [`Txn::set_delivery_ms`].

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::Result;
use storage::ids::{DbIndex, LogIndex, Term};

use super::read_snapshot::ReadSnapshot;
use super::speculative_results::{SpeculativeEffect, SpeculativeResult, SpeculativeResults};
use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::PendingCopy;
use crate::dataset::memory::entry::{Entry, Flat};
use crate::dataset::txn::Txn;
use crate::dataset::watch::{self, Watch};
use crate::types::stream::Trimmed;
use crate::types::{Encoding, Kind, Limits};

/// The key that a command changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKey<'k> {
    /// The command sets or deletes this key, whatever its old value.
    Overwritten(&'k [u8]),
    /// The command changes the value of this key, which is among its sources.
    Edited(&'k [u8]),
}

/// A command that is about to be executed speculatively.
pub struct Speculation {
    read_snapshot: ReadSnapshot,
    db: DbIndex,
    target: Box<[u8]>,
    sources: Watch,
    speculative_results: Arc<SpeculativeResults>,
}

impl Dataset {
    /// Prepares the speculative execution of a command that reads the keys `sources`. `None` if that is not possible now.
    pub fn speculation(
        &mut self,
        db: DbIndex,
        sources: &[&[u8]],
        target: TargetKey<'_>,
    ) -> Result<Option<Speculation>> {
        let Some(mut read_snapshot) = self.read_snapshot(db, sources)? else {
            return Ok(None);
        };
        let scratch = &mut read_snapshot.dataset;
        let (TargetKey::Overwritten(key) | TargetKey::Edited(key)) = target;
        let (physical, at) = (self.physical(db), self.hasher.position(key));
        let database = scratch.database_mut(physical);
        match (target, database.find(at, key).map(Entry::collected)) {
            // With a placeholder to overwrite, the command produces all its changes and events.
            (TargetKey::Overwritten(_), None) => database.create_flat(at, key, PLACEHOLDER, 0),
            (TargetKey::Edited(_), Some(Some((place, _)))) => {
                if !self.may_be_source(place) {
                    return Ok(None);
                }
                // The result's records are changes on top of the target's current records.
                database.write_set.copies.insert(PendingCopy {
                    source: self.share_elements(place),
                    place,
                    disk_bytes: 0,
                });
            }
            _ => {}
        }
        // An expired source counts as present. The result is not used then, because only the entry can remove that key.
        let check = |key: &&[u8]| watch::watched(db, key, self.resident(db, key));
        let watched = sources.iter().map(check);
        let mut watch = None;
        let since = LogIndex(self.applied.applied_index);
        self.watch(watched.collect(), since, &mut watch);
        let watch = watch.inspect(Watch::include_quiet_changes);
        Ok(watch.map(|sources| Speculation {
            read_snapshot,
            db,
            target: key.into(),
            sources,
            speculative_results: Arc::clone(&self.speculative_results),
        }))
    }
}

const PLACEHOLDER: Flat<'static> = Flat {
    value: b"",
    kind: Kind::String,
    encoding: Encoding::Raw,
    expire_at_ms: None,
};

impl Speculation {
    /// Runs the command with `execute`, which returns the reply, and registers the result. `command` must hold every input of the reply
    /// besides the data. Returns `None` if `execute` does, or if the command changed nothing, or any key but its target.
    pub fn run(
        mut self,
        command: Vec<Bytes>,
        limits: Limits,
        seed: u64,
        execute: impl FnOnce(&mut Txn<'_>) -> Result<Option<Bytes>>,
    ) -> Result<Option<Arc<SpeculativeResult>>> {
        let scratch = &mut self.read_snapshot.dataset;
        scratch.observers.record_events(true);
        let index = LogIndex(scratch.applied.applied_index).next();
        let mut txn = scratch.begin(index, Term(0), 0, seed);
        txn.select(self.db);
        txn.set_limits(limits);
        txn.set_touching(false);
        let reply = execute(&mut txn)?;
        let (limits, level, next_seed) = (*txn.limits(), txn.level(), *txn.seed_mut());
        let reserved_bytes = txn.reserved_bytes();
        let trimmed = std::mem::take(txn.trimmed());
        drop(txn);
        let Some(outcome) = reply.and_then(|reply| self.outcome(reply, trimmed)) else {
            return Ok(None);
        };
        Ok(Some(self.speculative_results.add(SpeculativeResult {
            command,
            db: (!self.sources.keys().is_empty()).then_some(self.db),
            limits,
            level,
            reserved_bytes,
            seeds: (next_seed != seed).then_some((seed, next_seed)),
            sources: self.sources,
            outcome: Mutex::new(Some(outcome)),
        })))
    }

    fn outcome(&mut self, reply: Bytes, trimmed: Trimmed) -> Option<SpeculativeEffect> {
        let scratch = &mut self.read_snapshot.dataset;
        let at = scratch.hasher.position(&self.target);
        let changes = scratch.watches.recent.only_of(self.db, at)?;
        // A quiet change does not name its key, so the command must have only one source.
        let is_quiet_edit = scratch.counters.quiet_changes > 0 && self.sources.keys().len() == 1;
        if changes.is_empty() && !is_quiet_edit {
            return None;
        }
        let physical = scratch.physical(self.db);
        let entry = scratch.database_mut(physical).take(at, &self.target);
        let collected = entry.as_ref().and_then(Entry::collected);
        // A string is written at once: the write set shares its chunks.
        let records = collected
            .filter(|(_, object)| object.kind() != Kind::String)
            .filter(|(_, object)| object.work(usize::MAX) >= scratch.work.preload_from_elements)
            .map(|(place, _)| scratch.snapshot_elements(place));
        if let Some(records) = &records {
            records.sort();
        }
        let events = scratch.observers.take_events();
        let events = events.into_iter().map(|event| event.kind);
        let (new, events): (Vec<_>, _) = events.partition(|kind| *kind == "new");
        Some(SpeculativeEffect {
            target: self.target.clone(),
            entry,
            records,
            changes,
            is_new: !new.is_empty(),
            events,
            trimmed,
            reply,
        })
    }
}
