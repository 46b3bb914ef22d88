//! `open`: reads and checks the state that an earlier process left, and finishes interrupted work.

use std::sync::Arc;

use parking_lot::Mutex;
use prost::Message as _;
use raft::eraftpb::{ConfState, HardState};
use raft::util::entry_approximate_size;

use super::cache::LogCache;
use super::install::{SnapshotInstall, delete_entries_after, raised};
use super::marks::Marks;
use super::read::stored_entries;
use super::sizes::LogSizes;
use super::stubs::Stubs;
use super::terms::LogTerms;
use super::{PeerStorage, PeerStorageOptions, forget_log, local_state_of, read_required};
use crate::engine::{Durability, Engines, WriteBatch};
use crate::error::ADVICE;
use crate::ids::{LogIndex, RegionId, Term};
use crate::level::Level;
use crate::proto::store::{PeerState, RaftApplyState, RaftLocalState, Region, RegionLocalState};
use crate::snapshot::{self, ReceivedSnapshot};
use crate::{Error, Result, keys};

impl PeerStorage {
    /// Opens the Region `region_id` of a bootstrapped node.
    ///
    /// Finishes an interrupted snapshot installation, and removes snapshot files that nothing refers to. A power cut in a weaker fsync mode
    /// may leave a log that ends before the checkpoint. The log then restarts at the checkpoint; if entries are synced, this is damage
    /// instead. Reads the tail after the checkpoint once, to check it. Fails with [`Error::Corrupt`] if the invariants do not hold.
    pub fn open(
        engines: Engines,
        region_id: RegionId,
        options: PeerStorageOptions,
    ) -> Result<Self> {
        let region = finish_installation(&engines, region_id, &options)?;
        snapshot::clean(&options.snapshot_dir, region_id)?;
        let apply_state = apply_state(&engines, region_id)?;
        let checkpoint = (
            LogIndex(apply_state.applied_index),
            Term(apply_state.applied_term),
        );
        let mut state = local_state(&engines, region_id)?;
        let found = Marks::of(&state);
        if state.last_index < apply_state.applied_index {
            if options.durability == Durability::Synced && !found.indicate_a_loss(options.boot) {
                return Err(lost_entries(&state, checkpoint.0));
            }
            state = restart_log(&engines, region_id, &state, checkpoint)?;
        }
        let mut hard_state = HardState::from(state.hard_state.unwrap_or_default());
        // The commit index is written with the next batch only, so it may lag; everything in a checkpoint is committed.
        hard_state.commit = hard_state.commit.max(apply_state.applied_index);
        let term = Term(hard_state.term);
        let marks = found.reopened(options.boot, options.durability, term);
        let mut storage = Self {
            conf_state: ConfState::from(apply_state.conf_state.unwrap_or_default()),
            configured_index: LogIndex(0),
            region_id,
            bootstrap: super::bootstrap_state::read(&engines, &region)?,
            engines,
            options,
            region,
            hard_state,
            marks,
            is_marked: marks == found,
            truncated_index: LogIndex(state.truncated_index),
            truncated_term: Term(state.truncated_term),
            checkpoint_index: checkpoint.0,
            applied_index: checkpoint.0,
            opened_level: Level(apply_state.level),
            last_index: LogIndex(state.last_index),
            last_term: Term(state.last_term),
            staged: Default::default(),
            truncation: Default::default(),
            in_flight: None,
            installation: None,
            cache: LogCache::default(),
            terms: LogTerms::ending_at(LogIndex(state.truncated_index), Term(state.truncated_term)),
            fetches: Mutex::default(),
            stubs: Stubs::after(checkpoint.0, apply_state.is_partial),
            share: Default::default(),
            sizes: LogSizes::after(checkpoint.0.max(LogIndex(state.truncated_index))),
            snapshots: Mutex::default(),
            received: None,
            useless_files: Vec::new(),
            expected: Vec::new(),
        };
        storage
            .positions(storage.commit_index())
            .check()
            .map_err(|violation| Error::corrupt("Raft state", violation))?;
        storage.read_tail()?;
        forget_log(&*storage.engines.raft, region_id, storage.truncated_index);
        Ok(storage)
    }

    /// Reads the entries after the checkpoint into the cache: they must be there, in order, and end with the last term.
    fn read_tail(&mut self) -> Result<()> {
        let mut next = self.checkpoint_index.max(self.truncated_index).next();
        let mut term = Term(0);
        let engines = self.engines.clone();
        (self.terms).read_up_to(&*engines.raft, self.region_id, self.checkpoint_index)?;
        for entry in stored_entries(&*engines.raft, self.region_id, next, self.last_index.next()) {
            let entry = entry?;
            if Term(entry.term) < term {
                return Err(Error::corrupt(
                    "log",
                    format!("the term decreases at entry {next}"),
                ));
            }
            term = Term(entry.term);
            self.terms.append(next, term);
            self.stubs.note(&entry);
            self.sizes
                .append(next, entry_approximate_size(&entry) as u64);
            self.cache.append(std::slice::from_ref(&entry));
            next = next.next();
        }
        if next != self.last_index.next() {
            return Err(Error::corrupt(
                "log",
                format!("entry {next} is missing, the last is {}", self.last_index),
            ));
        }
        if term != Term(0) && term != self.last_term {
            return Err(Error::corrupt(
                "log",
                format!("the last entry has term {term}, not {}", self.last_term),
            ));
        }
        Ok(())
    }
}

/// Finishes an interrupted snapshot installation, if any, and returns the Region.
fn finish_installation(
    engines: &Engines,
    region_id: RegionId,
    options: &PeerStorageOptions,
) -> Result<Region> {
    let key = keys::region_state(region_id);
    let state: RegionLocalState = read_required(&*engines.kv, &key, "RegionLocalState")?;
    let region = state
        .region
        .clone()
        .ok_or_else(|| Error::corrupt("RegionLocalState", "it has no Region"))?;
    match state.state() {
        PeerState::Normal => return Ok(region),
        PeerState::Tombstone => {
            return Err(Error::corrupt(
                "RegionLocalState",
                format!("Region {region_id} was removed from this node"),
            ));
        }
        PeerState::Applying => {}
    }
    let metadata = state.snapshot.ok_or_else(|| {
        Error::corrupt(
            "RegionLocalState",
            "it is marked as installing a snapshot, but names none",
        )
    })?;
    let (index, term) = (LogIndex(metadata.index), Term(metadata.term));
    let path = ReceivedSnapshot::path_of(&options.snapshot_dir, region_id, index, term);
    tracing::info!("finishing the installation of the snapshot at index {index}, term {term}");
    let file = ReceivedSnapshot::open(&path)?;
    let local = local_state(engines, region_id)?;
    let hard_state = HardState::from(local.hard_state.unwrap_or_default());
    let (hard_state, at) = (raised(&hard_state, &file), (index, term));
    let mut batch = WriteBatch::new();
    delete_entries_after(&mut batch, region_id, index, LogIndex(local.last_index));
    batch.put(
        keys::raft_state(region_id),
        local_state_of(&hard_state, at, at, Marks::of(&local)).encode_to_vec(),
    );
    engines.raft.write(batch, Durability::Synced)?;
    let install = SnapshotInstall {
        kv: Arc::clone(&engines.kv),
        region_id,
        old_region: region,
        file,
        format: options.record_format,
    };
    install.replace()?;
    Ok(install.file.region())
}

/// The error for entries that were applied, and so were synced, but are missing. Votes may be lost with them.
fn lost_entries(state: &RaftLocalState, checkpoint: LogIndex) -> Error {
    Error::corrupt(
        "log",
        format!(
            "it ends at index {}, before the checkpoint at {checkpoint}, though every entry was synced. If this node ran with an \
             appendfsync other than always until now, start it once with that value. Otherwise the node cannot run with these \
             files: {ADVICE}",
            state.last_index
        ),
    )
}

/// Gives the Region a log that begins and ends at its checkpoint, if the raft engine has lost the Region's whole state.
pub(super) fn restart_missing_log(engines: &Engines, region_id: RegionId) -> Result<()> {
    if engines.raft.get(&keys::raft_state(region_id))?.is_none() {
        let state = apply_state(engines, region_id)?;
        let checkpoint = (LogIndex(state.applied_index), Term(state.applied_term));
        restart_log(engines, region_id, &RaftLocalState::default(), checkpoint)?;
    }
    Ok(())
}

/// Resets the log to begin and end at the checkpoint, because its tail is lost.
fn restart_log(
    engines: &Engines,
    region_id: RegionId,
    state: &RaftLocalState,
    checkpoint: (LogIndex, Term),
) -> Result<RaftLocalState> {
    tracing::warn!(
        "the log ends at index {}, before the checkpoint at {}: unsynced entries were lost, so the log restarts at the checkpoint",
        state.last_index,
        checkpoint.0
    );
    let mut hard_state = HardState::from(state.hard_state.unwrap_or_default());
    if hard_state.term < checkpoint.1.get() {
        hard_state.term = checkpoint.1.get();
        hard_state.vote = 0;
    }
    hard_state.commit = checkpoint.0.get();
    let mut batch = WriteBatch::new();
    batch.put(
        keys::raft_state(region_id),
        local_state_of(&hard_state, checkpoint, checkpoint, Marks::of(state)).encode_to_vec(),
    );
    engines.raft.write(batch, Durability::Synced)?;
    local_state(engines, region_id)
}

pub(super) fn apply_state(engines: &Engines, region_id: RegionId) -> Result<RaftApplyState> {
    let key = keys::apply_state(region_id);
    read_required(&*engines.kv, &key, "RaftApplyState")
}

pub(super) fn local_state(engines: &Engines, region_id: RegionId) -> Result<RaftLocalState> {
    let key = keys::raft_state(region_id);
    read_required(&*engines.raft, &key, "RaftLocalState")
}
