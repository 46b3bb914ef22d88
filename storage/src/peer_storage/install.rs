//! Installs a received snapshot.
//!
//! Two engines must change together, so the steps are ordered. After a crash, the next start ([`super::open`]) repeats steps 2 to 5:
//!
//! 1. kv: RegionLocalState := Applying, with the snapshot's metadata, which names the file. From here on the old state is
//!    given up, and the file must stay.
//! 2. raft: RaftLocalState begins and ends at the snapshot's index; entries above it are deleted.
//! 3. kv: one ingestion with RaftApplyState, the snapshot's records, and a deletion of each old record that is not among
//!    them. It is atomic: readers of the engine see the old records or the new.
//! 4. kv: RegionLocalState := Normal, with the snapshot's Region. Only after the file was read to its end and found good.
//! 5. the file is removed, and the engine may drop the old entries.
//!
//! Step 2 is an ordinary staged write. The others are two [`InstallStep`]s, which the owner runs on another thread. No checkpoint may be
//! running from the first to the end of the second: its records are older than the snapshot's and would win. The state in memory
//! describes the old log until all steps are done.

use std::cmp::Ordering;
use std::iter::Peekable;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use raft::Ready;
use raft::eraftpb::HardState;

use super::sizes::LogSizes;
use super::stubs::Stubs;
use super::terms::LogTerms;
use super::{PeerStorage, local_state_of};
use crate::engine::{Durability, Engine, Scan, WriteBatch};
use crate::ids::{LogIndex, RegionId};
use crate::proto::store::{PeerState, RaftLocalState, Region, RegionLocalState};
use crate::snapshot::{ReceivedSnapshot, RecordFilter, RecordFormat, SnapshotRecords, ValueSink};
use crate::{Error, Result, keys};

/// How far an installation has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Step 1 is next.
    Accepted,
    /// Step 2 is next.
    Marked,
    /// Step 2 is staged. Step 3 follows when it is written.
    LogReset,
    /// The disk has the snapshot.
    Replaced,
}

/// The installation that is under way.
pub(super) struct Installation {
    install: Arc<SnapshotInstall>,
    hard_state: HardState,
    stage: Stage,
    is_step_running: bool,
}

/// A part of the kv engine's half of an installation. Run it on any thread, and pass the result to [`PeerStorage::on_install_step`].
pub struct InstallStep {
    install: Arc<SnapshotInstall>,
    is_last: bool,
}

impl InstallStep {
    /// Whether this step replaces the records. The Region's memory must be opened again afterwards.
    pub fn is_last(&self) -> bool {
        self.is_last
    }

    /// After the last step of a snapshot from memory: the values with which the Region's memory must be opened.
    pub fn take_values(&self) -> Option<Box<dyn ValueSink>> {
        self.install.file.take_values()
    }

    /// Writes to the kv engine, which may take minutes.
    pub fn run(&self) -> Result<()> {
        let install = &self.install;
        // The old records are deleted only after the new ones are written.
        install.kv.check_room(install.file.size_bytes()?)?;
        match self.is_last {
            false => install.mark_applying(),
            true => install.replace(),
        }
    }
}

impl PeerStorage {
    /// The state to store, if an installation has reset the stored log.
    pub(super) fn reset_state(&self) -> Option<RaftLocalState> {
        let installation = self.installation.as_ref()?;
        let file = &installation.install.file;
        let at = (file.index(), file.term());
        (installation.stage >= Stage::LogReset)
            .then(|| local_state_of(&installation.hard_state, at, at, self.marks))
    }

    /// Reports the end of an [`InstallStep`]. After [`Error::Full`], the next `save_ready_state` hands the step out again. Any other error
    /// is fatal.
    pub fn on_install_step(&mut self, result: Result<()>) -> Result<()> {
        if let Some(installation) = &mut self.installation {
            installation.is_step_running = false;
            result?;
            installation.stage = match installation.stage {
                Stage::Accepted => Stage::Marked,
                _ => Stage::Replaced,
            };
        }
        Ok(())
    }

    /// Advances the installation of the snapshot in `ready`. Continues with the snapshot's index when it has ended, and otherwise breaks
    /// with the step to run, if one is due.
    pub(super) fn install_snapshot(
        &mut self,
        ready: &Ready,
    ) -> Result<ControlFlow<Option<InstallStep>, LogIndex>> {
        let is_written = self.is_written();
        let installation = match self.installation.take() {
            Some(installation) => installation,
            None => self.begin_installation(ready)?,
        };
        if installation.stage == Stage::Replaced {
            return Ok(ControlFlow::Continue(self.end_installation(installation)));
        }
        let installation = self.installation.insert(installation);
        if installation.stage == Stage::Marked {
            installation.stage = Stage::LogReset;
            let (batch, index) = (&mut self.staged.batch, installation.install.file.index());
            delete_entries_after(batch, self.region_id, index, self.last_index);
            self.stage_state(true);
            return Ok(ControlFlow::Break(None));
        }
        let is_due = is_written && !installation.is_step_running;
        installation.is_step_running |= is_due;
        Ok(ControlFlow::Break(is_due.then(|| InstallStep {
            install: Arc::clone(&installation.install),
            is_last: installation.stage == Stage::LogReset,
        })))
    }

    fn begin_installation(&mut self, ready: &Ready) -> Result<Installation> {
        let metadata = ready.snapshot().get_metadata();
        let is_named = |file: &ReceivedSnapshot| {
            (file.index().get(), file.term().get()) == (metadata.index, metadata.term)
        };
        let file = self.received.take().filter(is_named).ok_or_else(|| {
            let detail = format!(
                "raft accepted one at {} that was not received",
                metadata.index
            );
            Error::corrupt("snapshot", detail)
        })?;
        assert!(
            file.index() >= self.applied_index,
            "Region {}: a snapshot at {} is older than the applied index {}",
            self.region_id,
            metadata.index,
            self.applied_index
        );
        self.cancel_snapshot();
        Ok(Installation {
            hard_state: raised(ready.hs().unwrap_or(&self.hard_state), &file),
            install: Arc::new(SnapshotInstall {
                kv: Arc::clone(&self.engines.kv),
                region_id: self.region_id,
                old_region: self.region.clone(),
                file,
                format: self.options.record_format,
            }),
            stage: Stage::Accepted,
            is_step_running: false,
        })
    }

    /// Makes the state in memory describe the new log, and returns the snapshot's index.
    fn end_installation(&mut self, installation: Installation) -> LogIndex {
        let file = &installation.install.file;
        let (index, term) = (file.index(), file.term());
        self.hard_state = installation.hard_state;
        self.region = file.region();
        self.conf_state = file.metadata().take_conf_state();
        (self.truncated_index, self.truncated_term) = (index, term);
        (self.checkpoint_index, self.applied_index) = (index, index);
        (self.last_index, self.last_term) = (index, term);
        self.cache.clear();
        self.terms = LogTerms::ending_at(index, term);
        self.stubs = Stubs::after(index, !file.has_keys());
        self.sizes = LogSizes::after(index);
        self.staged.truncated = Some(index);
        index
    }
}

/// Deletes the entries after `index`, up to `last`.
pub(super) fn delete_entries_after(
    batch: &mut WriteBatch,
    region: RegionId,
    index: LogIndex,
    last: LogIndex,
) {
    for stale in index.get() + 1..=last.get() {
        batch.delete(keys::log_entry(region, LogIndex(stale)));
    }
}

/// The HardState after the installation: its term is at least the snapshot's, and a new term clears the vote. Its commit index is the
/// snapshot's: the same Ready may commit later entries, but they are not in the log yet.
pub(super) fn raised(hard_state: &HardState, file: &ReceivedSnapshot) -> HardState {
    let mut raised = hard_state.clone();
    if raised.term < file.term().get() {
        raised.term = file.term().get();
        raised.vote = 0;
    }
    raised.commit = file.index().get();
    raised
}

/// Everything that the kv engine's steps need.
pub(super) struct SnapshotInstall {
    pub(super) kv: Arc<dyn Engine>,
    pub(super) region_id: RegionId,
    pub(super) old_region: Region,
    pub(super) file: ReceivedSnapshot,
    pub(super) format: RecordFormat,
}

impl SnapshotInstall {
    /// Steps 3 and 4, and the removal of the file.
    pub(super) fn replace(&self) -> Result<()> {
        self.replace_records()?;
        self.put_region_state(RegionLocalState::normal(self.file.region()))?;
        self.file.discard();
        Ok(())
    }

    fn mark_applying(&self) -> Result<()> {
        self.put_region_state(RegionLocalState {
            state: PeerState::Applying.into(),
            region: Some(self.old_region.clone()),
            snapshot: Some(self.file.metadata().into()),
        })
    }

    fn replace_records(&self) -> Result<()> {
        let [_, new] = crate::snapshot::ranges(&self.file.region())?;
        let [system, old] = crate::snapshot::ranges(&self.old_region)?;
        let view = self.kv.view();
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
        self.kv.try_ingest(&mut head.chain(records))
    }

    fn put_region_state(&self, state: RegionLocalState) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.put(keys::region_state(self.region_id), state.encode_to_vec());
        self.kv.write(batch, Durability::Synced)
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
