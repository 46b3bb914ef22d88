//! The results of [speculative executions](super::speculation), kept until their entries take them.
//!
//! An entry takes a speculative result only if the command's inputs are unchanged: its sources, limits, level and seed. The entry installs
//! the result in constant time, and repeats the command's events and changes. Without a result, the entry executes the command itself. Both
//! ways give the same values and replies.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use storage::Result;
use storage::ids::DbIndex;
use storage::level::Level;

use crate::dataset::Dataset;
use crate::dataset::checkpoint::copies::CopySnapshot;
use crate::dataset::memory::entry::Entry;
use crate::dataset::txn::Txn;
use crate::dataset::watch::{Happened, Watch};
use crate::types::Limits;
use crate::types::stream::Trimmed;

/// A speculative result, and the inputs that it depends on. Its creator holds it, and withdraws it by dropping it.
pub struct SpeculativeResult {
    pub(crate) command: Vec<Bytes>,
    /// The database of the sources. `None` without sources: the result is then also valid after a SELECT in its transaction.
    pub(crate) db: Option<DbIndex>,
    pub(crate) limits: Limits,
    pub(crate) level: Level,
    /// The bytes that the command reserved. The entry reserves them too, as a replica without the result does.
    pub(crate) reserved_bytes: usize,
    /// The seed before and after the command, if it has drawn random numbers.
    pub(crate) seeds: Option<(u64, u64)>,
    pub(crate) sources: Watch,
    pub(crate) outcome: Mutex<Option<SpeculativeEffect>>,
}

/// The effect of a speculatively executed command on its target.
pub struct SpeculativeEffect {
    pub(crate) target: Box<[u8]>,
    /// `None`: the target is deleted.
    pub(crate) entry: Option<Entry>,
    /// The records of a collection that is too large to be written under the lock.
    pub(crate) records: Option<Arc<CopySnapshot>>,
    pub(crate) changes: Vec<Happened>,
    /// Whether the command deleted the target and created a new one.
    pub(crate) is_new: bool,
    /// All events except `new`.
    pub(crate) events: Vec<&'static str>,
    /// See [`Trimmed::dropped_claims`].
    pub(crate) trimmed: Trimmed,
    pub(crate) reply: Bytes,
}

/// The speculative results for requests on their way through the log.
#[derive(Default)]
pub(crate) struct SpeculativeResults(Mutex<Vec<Weak<SpeculativeResult>>>);

impl SpeculativeResults {
    pub(crate) fn add(&self, speculative_result: SpeculativeResult) -> Arc<SpeculativeResult> {
        let speculative_result = Arc::new(speculative_result);
        let mut speculative_results = self.0.lock();
        speculative_results.retain(|speculative_result| speculative_result.strong_count() > 0);
        speculative_results.push(Arc::downgrade(&speculative_result));
        speculative_result
    }
}

impl SpeculativeResult {
    /// Whether the result is valid only in an entry with the seed of the speculative execution.
    pub fn needs_seed(&self) -> bool {
        self.seeds.is_some()
    }

    /// Whether an entry has taken the result.
    pub fn was_used(&self) -> bool {
        self.outcome.lock().is_none()
    }
}

impl Dataset {
    /// Whether any speculative result waits for its entry.
    pub fn has_speculations(&self) -> bool {
        self.speculative_results
            .0
            .lock()
            .iter()
            .any(|it| it.strong_count() > 0)
    }

    /// Whether the sources of a speculative result are unchanged.
    pub fn is_current(&self, speculative_result: &SpeculativeResult) -> bool {
        self.unchanged_up_to(&speculative_result.sources).is_some()
    }
}

impl Txn<'_> {
    /// Takes a speculative result that is valid in this entry, and for whose command `is_wanted` is true. No key changes yet.
    pub fn take_speculative_result(
        &mut self,
        is_wanted: impl Fn(&[Bytes]) -> bool,
    ) -> Option<SpeculativeEffect> {
        let seed = *self.seed_mut();
        let dataset = self.dataset();
        let take = |speculative_result: Arc<SpeculativeResult>| {
            let holds = (speculative_result.level, &speculative_result.limits)
                == (self.level(), self.limits())
                && speculative_result.db.is_none_or(|db| db == self.db())
                && speculative_result
                    .seeds
                    .is_none_or(|(before, _)| before == seed)
                && self.has_room_for(speculative_result.reserved_bytes)
                && dataset.is_current(&speculative_result)
                && !speculative_result.sources.has_expired(self.now_ms())
                // The speculative execution has not seen the expired keys that an import source does.
                && (self.expiry_ms() == self.now_ms() || self.suspends_expiry())
                && is_wanted(&speculative_result.command);
            Some((
                speculative_result.outcome.lock().take_if(|_| holds)?,
                speculative_result.seeds,
                speculative_result.reserved_bytes,
            ))
        };
        let speculative_results = &dataset.speculative_results.0;
        let (outcome, seeds, reserved_bytes) = speculative_results
            .lock()
            .iter()
            .filter_map(Weak::upgrade)
            .find_map(take)?;
        self.reserve(reserved_bytes);
        if let Some((_, after)) = seeds {
            *self.seed_mut() = after;
        }
        Some(outcome)
    }
}

impl SpeculativeEffect {
    /// Applies the command's effect to the target, and returns the command's reply.
    pub fn install(self, txn: &mut Txn<'_>) -> Result<Bytes> {
        let key = &self.target;
        let is_set = self.entry.is_some();
        let existed = txn.install(key, self.entry, self.records)?;
        if existed || is_set {
            let db = txn.dataset().physical(txn.db());
            let at = txn.dataset().hasher.position(key);
            if self.is_new || !existed {
                txn.note_new(db, key);
            }
            if self.changes.is_empty() {
                txn.note_quiet_change(db, at);
            }
            for happened in self.changes {
                if existed || happened != Happened::Deleted {
                    txn.note_change(db, at, key, happened);
                }
            }
            for kind in self.events {
                txn.notify(kind, key);
            }
        }
        (txn.trimmed().dropped_claims).extend(self.trimmed.dropped_claims);
        Ok(self.reply)
    }
}
