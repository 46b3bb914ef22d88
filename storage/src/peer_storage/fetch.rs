//! Reads old entries for a lagging follower, without blocking Raft.
//!
//! When Raft asks for entries that are no longer in memory, it gets "temporarily unavailable", and the request becomes a [`FetchTask`].
//! The owner runs the task, offers the result with [`PeerStorage::offer_fetched`], and lets Raft send again. Only applied entries leave
//! the cache, so no later write can change what a task has read.

use std::sync::Arc;

use raft::eraftpb::Entry;

use super::PeerStorage;
use super::read::{first_that_fit, stored_entries};
use crate::engine::Engine;
use crate::ids::{LogIndex, RegionId};
use crate::{Error, Result};

/// The entries `low <= index < high`, up to `max_bytes` but at least one.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryRange {
    pub(super) low: LogIndex,
    pub(super) high: LogIndex,
    pub(super) max_bytes: u64,
}

/// The reads of old entries. A follower waits for its read, so there are about as many as there are lagging followers.
#[derive(Default)]
pub(super) struct Fetches {
    wanted: Vec<EntryRange>,
    /// The first index of each read that is wanted or running.
    pending: Vec<LogIndex>,
    offered: Vec<Entry>,
}

impl Fetches {
    /// Returns the entries if they are on offer. Otherwise asks for a read, unless the same one is pending.
    pub(super) fn get_or_request(&mut self, range: EntryRange) -> Option<Vec<Entry>> {
        if self.offered.first().map(|it| LogIndex(it.index)) == Some(range.low) {
            let wanted = |entry: &&Entry| entry.index < range.high.get();
            let entries = self.offered.iter().take_while(wanted).cloned();
            return Some(
                entries
                    .take_while(first_that_fit(range.max_bytes))
                    .collect(),
            );
        }
        if !self.pending.contains(&range.low) {
            self.pending.push(range.low);
            self.wanted.push(range);
        }
        None
    }
}

/// A read of the Raft engine.
pub struct FetchTask {
    raft: Arc<dyn Engine>,
    region: RegionId,
    range: EntryRange,
}

/// The result of a [`FetchTask`].
pub struct FetchedEntries {
    first: LogIndex,
    entries: Result<Vec<Entry>>,
}

impl FetchedEntries {
    /// The index of the first entry.
    pub fn first_index(&self) -> LogIndex {
        self.first
    }
}

impl FetchTask {
    pub(super) fn run(self) -> FetchedEntries {
        let range = self.range;
        let mut fits = first_that_fit(range.max_bytes);
        let entries = stored_entries(&*self.raft, self.region, range.low, range.high)
            .take_while(|entry| entry.as_ref().map_or(true, &mut fits));
        FetchedEntries {
            first: range.low,
            entries: entries.collect(),
        }
    }
}

impl PeerStorage {
    pub(super) fn fetch_needed(&mut self) -> Option<FetchTask> {
        let range = self.fetches.get_mut().wanted.pop()?;
        Some(FetchTask {
            raft: Arc::clone(&self.engines.raft),
            region: self.region_id,
            range,
        })
    }

    /// Serves these entries to Raft until [`Self::withdraw_fetched`]. An error is fatal.
    pub fn offer_fetched(&mut self, fetched: FetchedEntries) -> Result<()> {
        let FetchedEntries { first, entries } = fetched;
        let fetches = self.fetches.get_mut();
        fetches.pending.retain(|low| *low != first);
        // The engine may have dropped the entries during the read.
        if first <= self.truncated_index {
            return Ok(());
        }
        fetches.offered = entries?;
        match fetches.offered.is_empty() {
            true => Err(Error::corrupt("log", format!("entry {first} is missing"))),
            false => Ok(()),
        }
    }

    /// Frees the entries of [`Self::offer_fetched`].
    pub fn withdraw_fetched(&mut self) {
        self.fetches.get_mut().offered = Vec::new();
    }
}
