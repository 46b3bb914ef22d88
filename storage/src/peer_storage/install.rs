//! Installs a received snapshot.
//!
//! Two engines must change together, so the steps are ordered and each can be repeated. After a crash, the next start ([`super::open`])
//! runs all of them again:
//!
//! 1. kv: RegionLocalState := Applying, with the snapshot's metadata, which names the file. From here on the old state is
//!    given up, and the file must stay.
//! 2. raft: RaftLocalState begins and ends at the snapshot's index; entries above it are deleted.
//! 3. kv: one ingestion with RaftApplyState, the snapshot's records, and a deletion of each old record that is not among
//!    them. It is atomic: readers of the engine see the old records or the new.
//! 4. kv: RegionLocalState := Normal, with the snapshot's Region. Only after the file was read to its end and found good.
//! 5. the file is removed, and the engine may drop the old entries.
//!
//! No checkpoint may be running meanwhile: its records are older than the snapshot's and would win. For the same reason, the Region may have
//! no write in flight.

use std::cmp::Ordering;
use std::iter::Peekable;

use bytes::Bytes;
use prost::Message;
use raft::Ready;
use raft::eraftpb::HardState;

use super::marks::Marks;
use super::sizes::LogSizes;
use super::stubs::Stubs;
use super::{PeerStorage, forget_log, local_state_of};
use crate::engine::{Durability, Engines, Scan, WriteBatch};
use crate::ids::{LogIndex, RegionId, Term};
use crate::proto::store::{PeerState, Region, RegionLocalState};
use crate::snapshot::{ReceivedSnapshot, RecordFilter, RecordFormat, SnapshotRecords};
use crate::{Error, Result, keys};

impl PeerStorage {
    /// Installs the snapshot of `ready` from the received file and returns its index.
    pub(super) fn install_snapshot(&mut self, ready: &Ready) -> Result<LogIndex> {
        let metadata = ready.snapshot().get_metadata();
        assert!(
            self.is_written(),
            "Region {}: an older write would undo the installation of a snapshot",
            self.region_id
        );
        let file = self
            .received
            .clone()
            .filter(|file| {
                (file.index().get(), file.term().get()) == (metadata.index, metadata.term)
            })
            .ok_or_else(|| {
                Error::corrupt(
                    "snapshot",
                    format!(
                        "raft accepted one at {} that was not received",
                        metadata.index
                    ),
                )
            })?;
        assert!(
            file.index() >= self.applied_index,
            "Region {}: a snapshot at {} is older than the applied index {}",
            self.region_id,
            metadata.index,
            self.applied_index
        );
        // The old records are deleted only after the new ones are written.
        self.engines.kv.check_room(file.size_bytes()?)?;
        self.is_installing = true;
        let hard_state = ready.hs().unwrap_or(&self.hard_state);
        let installation = Installation {
            engines: &self.engines,
            region_id: self.region_id,
            old_region: &self.region,
            file: &file,
            hard_state: &raised(hard_state, &file),
            stored_last_index: self.last_index,
            marks: self.marks,
            format: self.options.record_format,
        };
        installation.run()?;
        self.hard_state = installation.hard_state.clone();
        (self.is_marked, self.is_installing) = (true, false);
        self.region = file.region();
        self.conf_state = file.metadata().take_conf_state();
        self.truncated_index = file.index();
        self.truncated_term = file.term();
        self.checkpoint_index = file.index();
        self.applied_index = file.index();
        self.last_index = file.index();
        self.last_term = file.term();
        self.cache.clear();
        self.stubs = Stubs::after(file.index(), file.apply_state().is_partial);
        self.sizes = LogSizes::after(file.index());
        self.received = None;
        self.release_snapshot();
        let index = file.index();
        file.discard();
        Ok(index)
    }
}

/// The HardState after the installation: its commit index and term are at least the snapshot's. A new term clears the vote.
pub(super) fn raised(hard_state: &HardState, file: &ReceivedSnapshot) -> HardState {
    let mut raised = hard_state.clone();
    if raised.term < file.term().get() {
        raised.term = file.term().get();
        raised.vote = 0;
    }
    raised.commit = raised.commit.max(file.index().get());
    raised
}

/// Everything that the steps need.
pub(super) struct Installation<'a> {
    pub(super) engines: &'a Engines,
    pub(super) region_id: RegionId,
    pub(super) old_region: &'a Region,
    pub(super) file: &'a ReceivedSnapshot,
    pub(super) hard_state: &'a HardState,
    pub(super) stored_last_index: LogIndex,
    pub(super) marks: Marks,
    pub(super) format: RecordFormat,
}

impl Installation<'_> {
    /// Steps 1 to 4 and the second half of 5; the caller removes the file.
    pub(super) fn run(&self) -> Result<()> {
        self.mark_applying()?;
        self.reset_log()?;
        self.replace_records()?;
        self.mark_normal()?;
        forget_log(&*self.engines.raft, self.region_id, self.file.index());
        Ok(())
    }

    fn mark_applying(&self) -> Result<()> {
        self.put_region_state(RegionLocalState {
            state: PeerState::Applying.into(),
            region: Some(self.old_region.clone()),
            snapshot: Some(self.file.metadata().into()),
        })
    }

    fn reset_log(&self) -> Result<()> {
        let at: (LogIndex, Term) = (self.file.index(), self.file.term());
        let mut batch = WriteBatch::new();
        for stale in at.0.get() + 1..=self.stored_last_index.get() {
            batch.delete(keys::log_entry(self.region_id, LogIndex(stale)));
        }
        batch.put(
            keys::raft_state(self.region_id),
            local_state_of(self.hard_state, at, at, self.marks).encode_to_vec(),
        );
        self.engines.raft.write(batch, Durability::Synced)
    }

    fn replace_records(&self) -> Result<()> {
        let [_, new] = crate::snapshot::ranges(&self.file.region())?;
        let [system, old] = crate::snapshot::ranges(self.old_region)?;
        let view = self.engines.kv.view();
        // The smallest range that covers both: a Region's slots before and after always overlap.
        let data = (old.0.min(new.0), old.1.max(new.1));
        let old_records: Scan<'_> = Box::new(
            view.scan(&system.0, &system.1)
                .chain(view.scan(&data.0, &data.1)),
        );
        let mut replacement = SnapshotMerge {
            old: old_records.peekable(),
            new: self.file.records()?,
            next: None,
            is_live: (self.format.live_records)(self.region_id),
        };
        let applied = Bytes::from(self.file.apply_state().encode_to_vec());
        let head = std::iter::once(Ok((keys::apply_state(self.region_id), Some(applied))));
        let records = std::iter::from_fn(|| replacement.step().transpose());
        self.engines.kv.try_ingest(&mut head.chain(records))
    }

    fn mark_normal(&self) -> Result<()> {
        self.put_region_state(RegionLocalState::normal(self.file.region()))
    }

    fn put_region_state(&self, state: RegionLocalState) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.put(keys::region_state(self.region_id), state.encode_to_vec());
        self.engines.kv.write(batch, Durability::Synced)
    }
}

/// Merges the old keys and the new records, both ascending: a new record replaces, an old key without one is deleted.
struct SnapshotMerge<'a> {
    old: Peekable<Scan<'a>>,
    new: SnapshotRecords,
    /// The record read ahead; `Some(None)` at the end.
    next: Option<Option<(Bytes, Bytes)>>,
    is_live: RecordFilter,
}

impl SnapshotMerge<'_> {
    /// Skips the records that a flush hides. A compaction drops those without a trace, so they could not cover an old record for long.
    fn next_live(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        while let Some((key, value)) = self.new.next_record()? {
            if (self.is_live)(&key, &value)? {
                return Ok(Some((key, value)));
            }
        }
        Ok(None)
    }

    fn step(&mut self) -> Result<Option<(Bytes, Option<Bytes>)>> {
        let new = match self.next.take() {
            Some(new) => new,
            None => self.next_live()?,
        };
        let order = match (self.old.peek(), &new) {
            (None, _) => Ordering::Greater,
            (Some(Ok((old, _))), Some((new, _))) => old.cmp(new),
            (Some(_), _) => Ordering::Less,
        };
        if order == Ordering::Greater {
            return Ok(new.map(|(key, value)| (key, Some(value))));
        }
        let old = self.old.next().transpose()?;
        if order == Ordering::Equal {
            return Ok(new.map(|(key, value)| (key, Some(value))));
        }
        self.next = Some(new);
        Ok(old.map(|(key, _)| (key, None)))
    }
}
