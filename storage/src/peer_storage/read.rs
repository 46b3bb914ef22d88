//! The implementation of `raft::Storage`, through which raft reads the log. It answers from memory, and never waits for the disk.

use raft::eraftpb::{Entry, Snapshot};
use raft::util::{NO_LIMIT, entry_approximate_size};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::fetch::EntryRange;
use super::{PeerStorage, entry, is_stub, read_optional};
use crate::engine::{Engine, Reader};
use crate::ids::{LogIndex, RegionId, Term};
use crate::proto::store::RaftLocalState;
use crate::{Result, keys};

/// The entries `low <= index < high` in the raft engine, up to the first one that is missing.
pub fn stored_entries(
    engine: &dyn Reader,
    region: RegionId,
    low: LogIndex,
    high: LogIndex,
) -> impl Iterator<Item = Result<Entry>> {
    let pairs = engine.scan(
        &keys::log_entry(region, low),
        &keys::log_entry(region, high),
    );
    pairs
        .zip((low.get()..).map(LogIndex))
        .map_while(move |(pair, index)| match pair {
            Ok((key, value)) => (keys::parse_log_entry(region, &key) == Some(index))
                .then(|| entry::decode(index, value)),
            Err(error) => Some(Err(error)),
        })
}

/// Whether the log in the raft engine is truncated at `index` or later, or is deleted. A reader other than the Peer asks this after
/// [`stored_entries`]: up to there, the engine may show entries that were never committed.
pub fn is_truncated(engine: &dyn Engine, region: RegionId, index: LogIndex) -> Result<bool> {
    let state: Option<RaftLocalState> =
        read_optional(engine, &keys::raft_state(region), "RaftLocalState")?;
    Ok(state.is_none_or(|it| it.truncated_index >= index.get()))
}

/// Returns a filter that accepts entries until they exceed `max_bytes`. It always accepts the first one.
pub(super) fn first_that_fit(max_bytes: u64) -> impl FnMut(&Entry) -> bool {
    let mut bytes = 0;
    move |entry| {
        let is_first = bytes == 0;
        bytes += entry_approximate_size(entry) as u64;
        is_first || bytes <= max_bytes
    }
}

impl PeerStorage {
    /// The term of the entry at `index`, or of the truncated one; `None` when the log does not reach there.
    pub(super) fn term_of(&self, index: LogIndex) -> Option<Term> {
        let is_in_log = (self.truncated_index..=self.last_index).contains(&index);
        self.terms.get(index).filter(|_| is_in_log)
    }
}

impl Storage for PeerStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.hard_state.clone(),
            self.conf_state.clone(),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        // Raft reads asynchronously only to send. Its other reads are of entries that this replica has yet to execute.
        let needs_data = context.can_async() && !self.lacks_keys();
        if low <= self.truncated_index.get() || (needs_data && low < self.first_available().get()) {
            return Err(StorageError::Compacted.into());
        }
        assert!(
            high <= self.last_index.next().get(),
            "Region {}: entries up to {high} were asked for, the last is {}",
            self.region_id,
            self.last_index
        );
        let (low, high) = (LogIndex(low), LogIndex(high));
        let max_bytes = max_size.into().unwrap_or(NO_LIMIT);
        let first_cached = self.cache.first_index().unwrap_or(high).min(high);
        let entries = if low < first_cached {
            assert!(
                context.can_async(),
                "Region {}: entry {low} is not in memory, although only those up to {} are applied",
                self.region_id,
                self.applied_index
            );
            let fetched = self.fetches.lock().get_or_request(EntryRange {
                low,
                high: first_cached,
                max_bytes,
            });
            fetched.ok_or(StorageError::LogTemporarilyUnavailable)?
        } else {
            let cached = self.cache.from(low);
            let mut fits = first_that_fit(max_bytes);
            let wanted = cached.take_while(|entry| entry.index < high.get() && fits(entry));
            wanted.cloned().collect::<Vec<_>>()
        };
        // An earlier process may have left stubs before the checkpoint.
        match needs_data && entries.iter().any(is_stub) {
            true => Err(StorageError::Compacted.into()),
            false => Ok(entries),
        }
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.truncated_index.get() {
            return Err(StorageError::Compacted.into());
        }
        match self.term_of(LogIndex(index)) {
            Some(term) => Ok(term.get()),
            None => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(PeerStorage::first_index(self).get())
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(PeerStorage::last_index(self).get())
    }

    fn snapshot(&self, request_index: u64, _: u64) -> raft::Result<Snapshot> {
        match self.serve_snapshot(LogIndex(request_index)) {
            Some(metadata) => Ok(Snapshot {
                metadata: Some(metadata).into(),
                ..Default::default()
            }),
            None => Err(StorageError::SnapshotTemporarilyUnavailable.into()),
        }
    }
}
