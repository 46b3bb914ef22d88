//! The implementation of `raft::Storage`, through which raft reads the log.

use raft::eraftpb::{Entry, Snapshot};
use raft::util::{NO_LIMIT, entry_approximate_size};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::{PeerStorage, entry, is_stub, read_optional};
use crate::engine::{Engine, Reader};
use crate::ids::{LogIndex, RegionId, Term};
use crate::proto::store::RaftLocalState;
use crate::{Error, Result, keys};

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

impl PeerStorage {
    /// The entries `low <= index < high`, up to `max_bytes` but at least one. All of them must be in the log.
    pub fn read_entries(
        &self,
        low: LogIndex,
        high: LogIndex,
        max_bytes: u64,
    ) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        if low >= high {
            return Ok(entries);
        }
        let mut bytes = 0;
        let mut fits = |entry: &Entry| {
            bytes += entry_approximate_size(entry) as u64;
            bytes <= max_bytes
        };
        let cached = self.cache.first_index().unwrap_or(high).clamp(low, high);
        if low < cached {
            let mut next = low;
            for entry in stored_entries(&*self.engines.raft, self.region_id, low, cached) {
                let entry = entry?;
                if !fits(&entry) && !entries.is_empty() {
                    return Ok(entries);
                }
                entries.push(entry);
                next = next.next();
            }
            if next != cached {
                return Err(Error::corrupt("log", format!("entry {next} is missing")));
            }
        }
        for entry in self
            .cache
            .from(cached)
            .take_while(|entry| entry.index < high.get())
        {
            if !fits(entry) && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    /// The term of the entry at `index`, or of the truncated one; `None` when the log does not reach there.
    pub(super) fn term_of(&self, index: LogIndex) -> Result<Option<Term>> {
        if index == self.truncated_index {
            return Ok(Some(self.truncated_term));
        }
        if index == self.last_index {
            return Ok(Some(self.last_term));
        }
        if index < self.truncated_index || index > self.last_index {
            return Ok(None);
        }
        if let Some(term) = self.cache.term(index) {
            return Ok(Some(term));
        }
        let value = self
            .engines
            .raft
            .get(&keys::log_entry(self.region_id, index))?
            .ok_or_else(|| Error::corrupt("log", format!("entry {index} is missing")))?;
        entry::term(index, value).map(Some)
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
        let max_bytes = max_size.into().unwrap_or(NO_LIMIT);
        let entries = self
            .read_entries(LogIndex(low), LogIndex(high), max_bytes)
            .map_err(storage_error)?;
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
        match self.term_of(LogIndex(index)).map_err(storage_error)? {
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

fn storage_error(error: Error) -> raft::Error {
    StorageError::Other(Box::new(error)).into()
}
