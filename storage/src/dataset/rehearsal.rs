//! Long writes that are executed ahead, without the lock.
//!
//! A *rehearsal* runs the command on an excerpt, before its entry is executed. The entry then only installs the result, in constant time, and
//! repeats the command's events and changes. That is allowed if nothing differs that the command depends on: its sources, limits, level and
//! seed. Otherwise, and where nobody has rehearsed it, the entry executes the command itself. Both ways give the same values and replies.
//!
//! A rehearsed command changes one key, its *target*. It must not depend on the entry's time: see [`Txn::set_delivery_ms`].

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::Dataset;
use super::copies::{PendingCopy, Snapshot};
use super::entry::{Entry, Flat};
use super::excerpt::Excerpt;
use super::offers::Offers;
use super::patterns::{Lookups, Matches};
use super::txn::Txn;
use super::watch::{self, Happened, Watch};
use crate::Result;
use crate::ids::{DbIndex, LogIndex, Term};
use crate::level::Level;
use crate::types::{Encoding, Kind, Limits};

/// The key that a command changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target<'k> {
    /// It sets or deletes this key, whatever is there.
    Overwritten(&'k [u8]),
    /// It changes the value of this key, which is among its sources.
    Edited(&'k [u8]),
}

/// A command that is about to be rehearsed.
pub struct Rehearsal {
    excerpt: Excerpt,
    db: DbIndex,
    target: Box<[u8]>,
    sources: Watch,
    offers: Arc<Offers<Rehearsed>>,
}

/// The result of a rehearsal, and all that it depends on. Dropping it withdraws it.
pub struct Rehearsed {
    command: Bytes,
    db: DbIndex,
    limits: Limits,
    level: Level,
    /// Before and after the command, if it has drawn numbers.
    seeds: Option<(u64, u64)>,
    sources: Watch,
    matches: Option<Arc<Matches>>,
    outcome: Mutex<Option<Outcome>>,
}

/// What a command has done.
struct Outcome {
    target: Box<[u8]>,
    /// `None`: the target is deleted.
    entry: Option<Entry>,
    /// Of a collection that is too large to be written under the lock.
    records: Option<Arc<Snapshot>>,
    changes: Vec<Happened>,
    /// It has deleted the target and made a new one.
    is_new: bool,
    /// All but `new`.
    events: Vec<&'static str>,
    reply: Bytes,
}

impl Dataset {
    /// Begins a rehearsal of a command that reads the keys `sources`. `None` if there can be none now. `lookups` must see expired keys, so
    /// its time is 0.
    pub fn rehearsal(
        &mut self,
        db: DbIndex,
        sources: &[&[u8]],
        lookups: Option<Lookups>,
        target: Target<'_>,
    ) -> Result<Option<Rehearsal>> {
        let Some(mut excerpt) = self.excerpt(db, sources, lookups)? else {
            return Ok(None);
        };
        let scratch = &mut excerpt.dataset;
        let (Target::Overwritten(key) | Target::Edited(key)) = target;
        let (physical, at) = (self.physical(db), self.hasher.position(key));
        let database = scratch.database_mut(physical);
        match (target, database.find(at, key).map(Entry::collected)) {
            // With something to overwrite, the command shows all its changes and events.
            (Target::Overwritten(_), None) => database.create_flat(at, key, PLACEHOLDER, 0),
            (Target::Edited(_), Some(Some((place, _)))) => {
                if !self.may_be_source(place) {
                    return Ok(None);
                }
                // The records of the result are the changes on top of these.
                database.write_set.copies.insert(PendingCopy {
                    source: self.share_elements(place),
                    place,
                    disk_bytes: 0,
                });
            }
            _ => {}
        }
        // An expired source counts as present. The result is not used then, because only the entry can remove that key.
        let look = |key: &&[u8]| watch::watched(db, key, self.resident(db, key));
        let watched = sources.iter().map(look);
        let mut watch = None;
        let since = LogIndex(self.applied.applied_index);
        self.watch(watched.collect(), since, &mut watch);
        let watch = watch.inspect(Watch::include_quiet_changes);
        Ok(watch.map(|sources| Rehearsal {
            excerpt,
            db,
            target: key.into(),
            sources,
            offers: Arc::clone(&self.rehearsed),
        }))
    }

    /// Whether the result of any rehearsal waits for its entry.
    pub fn has_rehearsals(&self) -> bool {
        self.rehearsed.find_map(|_| Some(())).is_some()
    }

    /// Whether the sources of a rehearsal are still as they were.
    pub fn is_current(&self, rehearsed: &Rehearsed) -> bool {
        let matches = rehearsed.matches.as_ref();
        self.unchanged_up_to(&rehearsed.sources).is_some()
            && matches.is_none_or(|it| it.are_current(self))
    }
}

impl Rehearsed {
    /// Whether the result holds only in an entry with the seed of the rehearsal.
    pub fn needs_seed(&self) -> bool {
        self.seeds.is_some()
    }

    /// Whether an entry has taken the result.
    pub fn was_used(&self) -> bool {
        self.outcome.lock().is_none()
    }

    /// Whether something that it has read has expired at `now_ms`.
    fn has_expired(&self, now_ms: u64) -> bool {
        let matches = self.matches.as_ref();
        self.sources.has_expired(now_ms) || matches.is_some_and(|it| it.has_expired(now_ms))
    }
}

const PLACEHOLDER: Flat<'static> = Flat {
    value: b"",
    kind: Kind::String,
    encoding: Encoding::Raw,
    expire_at_ms: None,
};

impl Rehearsal {
    /// Lets `execute` run the command and return its reply, and offers the result. `command` must tell all that the reply depends on
    /// besides the data. `None` if `execute` gives none, or the command has changed anything but its target, or nothing.
    pub fn run(
        mut self,
        command: Bytes,
        limits: Limits,
        seed: u64,
        execute: impl FnOnce(&mut Txn<'_>) -> Result<Option<Bytes>>,
    ) -> Result<Option<Arc<Rehearsed>>> {
        let scratch = &mut self.excerpt.dataset;
        scratch.record_events(true);
        let index = LogIndex(scratch.applied.applied_index).next();
        let mut txn = scratch.begin(index, Term(0), 0, seed);
        txn.select(self.db);
        txn.set_limits(limits);
        txn.set_touching(false);
        let reply = execute(&mut txn)?;
        let (limits, level, next_seed) = (*txn.limits(), txn.level(), *txn.seed_mut());
        drop(txn);
        let Some(outcome) = reply.and_then(|reply| self.outcome(reply)) else {
            return Ok(None);
        };
        Ok(Some(self.offers.add(Rehearsed {
            command,
            db: self.db,
            limits,
            level,
            seeds: (next_seed != seed).then_some((seed, next_seed)),
            sources: self.sources,
            matches: self.excerpt.dataset.own_matches.take(),
            outcome: Mutex::new(Some(outcome)),
        })))
    }

    fn outcome(&mut self, reply: Bytes) -> Option<Outcome> {
        let scratch = &mut self.excerpt.dataset;
        let at = scratch.hasher.position(&self.target);
        let changes = scratch.recent.only_of(self.db, at)?;
        // A quiet change does not tell its key, so there must be only one.
        let is_quiet_edit = scratch.counters.quiet_changes > 0 && self.sources.keys().len() == 1;
        if changes.is_empty() && !is_quiet_edit {
            return None;
        }
        let physical = scratch.physical(self.db);
        let entry = scratch.database_mut(physical).take(at, &self.target);
        let collected = entry.as_ref().and_then(Entry::collected);
        let records = collected
            .filter(|(_, object)| object.len() as u64 >= scratch.preload_from_elements)
            .map(|(place, _)| scratch.snapshot_elements(place));
        if let Some(records) = &records {
            records.sort();
        }
        let events = scratch.take_events().into_iter().map(|event| event.kind);
        let (new, events): (Vec<_>, _) = events.partition(|kind| *kind == "new");
        Some(Outcome {
            target: self.target.clone(),
            entry,
            records,
            changes,
            is_new: !new.is_empty(),
            events,
            reply,
        })
    }
}

impl Txn<'_> {
    /// Installs the result of a rehearsal of `command`, and returns its reply. `None`, and nothing has changed, if there is none that
    /// holds.
    pub fn replay(&mut self, command: impl Fn(&[u8]) -> bool) -> Result<Option<Bytes>> {
        let seed = *self.seed_mut();
        let here = (self.db(), self.level(), self.limits());
        let dataset = self.dataset();
        let found = dataset.rehearsed.find_map(|offer| {
            let holds = (offer.db, offer.level, &offer.limits) == here
                && command(&offer.command)
                && offer.seeds.is_none_or(|(before, _)| before == seed)
                && dataset.is_current(offer)
                && !offer.has_expired(self.now_ms());
            Some((offer.outcome.lock().take_if(|_| holds)?, offer.seeds))
        });
        let Some((outcome, seeds)) = found else {
            return Ok(None);
        };
        if let Some((_, after)) = seeds {
            *self.seed_mut() = after;
        }
        let key = &outcome.target;
        let is_set = outcome.entry.is_some();
        let existed = self.install(key, outcome.entry, outcome.records)?;
        if existed || is_set {
            let db = self.dataset().physical(self.db());
            let at = self.dataset().hasher.position(key);
            if outcome.is_new || !existed {
                self.note_new(db, key);
            }
            if outcome.changes.is_empty() {
                self.note_quiet_change(db, at);
            }
            for happened in outcome.changes {
                if existed || happened != Happened::Deleted {
                    self.note_change(db, at, key, happened);
                }
            }
            for kind in outcome.events {
                self.notify(kind, key);
            }
        }
        Ok(Some(outcome.reply))
    }
}
