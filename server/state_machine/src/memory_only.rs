//! `memory-only` in the state machine: what a witness executes, the Reset, and the state that the Peer and the apply worker share.
//!
//! The Peer decides whether data may be left off the disk. Its log stores whole entries before it forbids that, and stubs only while the
//! data set omits values. So the full checkpoint that follows a fill has no stub after it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use keyspace::dataset::{Capture, Checkpoint, CheckpointDone, Dataset, RECORD_FORMAT};
use parking_lot::{Mutex, RwLock};
use storage::ids::{LogIndex, Term};
use storage::proto::command::RaftCmdRequest;
use storage::snapshot::{Backlog, CHUNK_BYTES, SnapshotSource, ValueSource, ValueStep};
use tokio::sync::watch;

use crate::{Machine, definitions};

/// Where a replica has its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeyState {
    /// On disk too, as without `memory-only`.
    #[default]
    Disk,
    /// Only in memory.
    Memory,
    /// In memory, and a fill writes them to disk.
    Saving {
        /// How far it has come.
        percent: u64,
    },
    /// Nowhere: the replica is a witness.
    Lost,
}

impl KeyState {
    /// The name that INFO prints.
    pub fn name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::Memory => "memory",
            Self::Saving { .. } => "saving",
            Self::Lost => "lost",
        }
    }
}

/// A replica's state of `memory-only`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryOnlyStatus {
    /// The log has turned the mode on.
    pub is_on: bool,
    /// It has done so at some time.
    pub was_on: bool,
    /// Where the keys are.
    pub keys: KeyState,
    /// The last durable checkpoint, or the one under way, lacks values.
    pub is_checkpoint_partial: bool,
    /// How often the Region has begun empty, because a majority had lost its keys.
    pub resets: u64,
    /// The logical time of the last of these.
    pub reset_ms: u64,
}

impl MemoryOnlyStatus {
    /// Where a crash would find the keys. After a fill, they are on disk only when the next checkpoint is durable.
    pub fn durable_keys(self) -> KeyState {
        match self.keys {
            KeyState::Disk if self.is_checkpoint_partial => KeyState::Saving { percent: 99 },
            keys => keys,
        }
    }

    fn update(&mut self, dataset: &Dataset) {
        let applied = dataset.apply_state();
        *self = Self {
            is_on: dataset.is_memory_only(),
            was_on: applied.is_memory_only.is_some(),
            keys: match dataset.fill_progress() {
                Some((done, all)) => KeyState::Saving {
                    percent: done * 100 / all.max(1),
                },
                None if dataset.is_witness() => KeyState::Lost,
                None if dataset.omits_values() => KeyState::Memory,
                None => KeyState::Disk,
            },
            // The apply state describes the last checkpoint that has begun.
            is_checkpoint_partial: applied.is_partial
                || (self.is_checkpoint_partial && dataset.is_checkpointing()),
            resets: applied.resets,
            reset_ms: applied.reset_ms,
        };
    }
}

/// The state that needs no lock of the Region.
#[derive(Default)]
pub struct MemoryOnly {
    status: Mutex<MemoryOnlyStatus>,
    is_witness: AtomicBool,
    may_omit: AtomicBool,
    guards: AtomicUsize,
    awaited_index: AtomicU64,
    snapshot: Mutex<SnapshotOrder>,
    /// How many snapshots in a row were abandoned because of their backlog.
    overflows: Arc<AtomicUsize>,
    stops_writers: AtomicBool,
    resets: watch::Sender<u64>,
    /// In any other Region, the state of this node's Root.
    root: Option<Arc<Self>>,
}

/// How the Peer gets a snapshot from memory from the apply worker.
#[derive(Default)]
enum SnapshotOrder {
    #[default]
    None,
    /// The Peer wants one from this index on.
    Wanted(LogIndex),
    /// The worker has begun one.
    Ready(Box<SnapshotSource>),
}

/// When writes have outrun this many snapshots in a row, they wait for the next one. A single one may have met a stalled receiver.
const MOST_OVERFLOWS: usize = 2;

/// A capture, with the memory that it reads.
struct CapturedValues {
    dataset: Arc<RwLock<Dataset>>,
    capture: Capture,
    overflows: Arc<AtomicUsize>,
}

impl ValueSource for CapturedValues {
    fn read(&self) -> storage::Result<ValueStep> {
        let step = self.dataset.read().read_capture(&self.capture)?;
        if matches!(step, ValueStep::Done(_)) {
            self.overflows.store(0, SeqCst);
        }
        Ok(step)
    }

    fn percent(&self) -> u8 {
        self.capture.percent()
    }

    fn backlog(&self) -> Backlog {
        match self.overflows.load(SeqCst) >= MOST_OVERFLOWS {
            true => Backlog::Critical,
            false => self.capture.backlog(),
        }
    }
}

impl Drop for CapturedValues {
    fn drop(&mut self) {
        match self.capture.has_overflowed() {
            true => _ = self.overflows.fetch_add(1, SeqCst),
            false => self.overflows.store(0, SeqCst),
        }
    }
}

/// Makes a replica write all keys to disk, and keep them there until this is dropped.
pub struct SaveGuard(Arc<MemoryOnly>);

impl Drop for SaveGuard {
    fn drop(&mut self) {
        self.0.guards.fetch_sub(1, SeqCst);
    }
}

impl MemoryOnly {
    /// The state of another Region of the node whose Root has this one.
    pub(crate) fn beside(self: &Arc<Self>, dataset: &Dataset) -> Self {
        let state = Self {
            root: Some(Arc::clone(self)),
            ..Self::default()
        };
        state.note(dataset);
        state
    }

    /// False if this Region must not use the mode, because the Root does not. Only the Root hears from all nodes.
    pub fn is_allowed_by_root(&self) -> bool {
        self.root.as_ref().is_none_or(|root| root.status().is_on)
    }

    /// The state as of the last entry, or of the last step of a fill.
    pub fn status(&self) -> MemoryOnlyStatus {
        *self.status.lock()
    }

    /// Follows [`MemoryOnlyStatus::resets`].
    pub fn subscribe_resets(&self) -> watch::Receiver<u64> {
        self.resets.subscribe()
    }

    /// Whether the memory has lost its keys. Check it after a read that no lease covers.
    #[inline]
    pub fn is_witness(&self) -> bool {
        self.is_witness.load(SeqCst)
    }

    /// Asks for all keys on disk. [`Self::is_saved`] tells when a checkpoint would be full.
    pub fn save(self: &Arc<Self>) -> SaveGuard {
        self.guards.fetch_add(1, SeqCst);
        SaveGuard(Arc::clone(self))
    }

    /// Whether a [`SaveGuard`] exists.
    pub fn must_save(&self) -> bool {
        self.guards.load(SeqCst) > 0
    }

    /// Whether the log stores whole entries, and all keys have records. With a [`SaveGuard`], that lasts.
    pub fn is_saved(&self) -> bool {
        !self.may_omit.load(SeqCst) && self.status().keys == KeyState::Disk
    }

    /// Records the Peer's decision. Returns true if it has changed.
    pub fn allow_omitting(&self, is_allowed: bool) -> bool {
        self.may_omit.swap(is_allowed, SeqCst) != is_allowed
    }

    /// Notes that a snapshot needs a checkpoint that reaches `index`.
    pub fn await_checkpoint(&self, index: LogIndex) {
        self.awaited_index.store(index.get(), SeqCst);
    }

    /// Whether writes come in bursts that no throttle catches in time, so that they must wait for the next snapshot from memory.
    pub fn is_outrun(&self) -> bool {
        self.overflows.load(SeqCst) >= MOST_OVERFLOWS
    }

    /// Whether the leader's writes wait for a snapshot from memory.
    pub fn stops_writers(&self) -> bool {
        self.stops_writers.load(SeqCst)
    }

    /// Records the Peer's decision on [`Self::stops_writers`].
    pub fn set_stops_writers(&self, stops: bool) {
        self.stops_writers.store(stops, SeqCst);
    }

    /// Passes the snapshot from memory that the apply worker has begun, if any, to `use_it`. That returns the index from which on the Peer
    /// wants a further one. Returns true if the worker has to be woken for it.
    pub fn order_snapshot(
        &self,
        use_it: impl FnOnce(Option<SnapshotSource>) -> Option<LogIndex>,
    ) -> bool {
        let mut order = self.snapshot.lock();
        let (source, was_wanted) = match std::mem::take(&mut *order) {
            SnapshotOrder::Ready(source) => (Some(*source), false),
            other => (None, matches!(other, SnapshotOrder::Wanted(_))),
        };
        let wanted = use_it(source);
        *order = wanted.map_or(SnapshotOrder::None, SnapshotOrder::Wanted);
        wanted.is_some() && !was_wanted
    }

    /// Whether the Peer wants a snapshot from memory that could begin now.
    fn is_snapshot_due(&self, dataset: &Dataset) -> bool {
        let applied = LogIndex(dataset.apply_state().applied_index);
        dataset.may_capture()
            && matches!(*self.snapshot.lock(), SnapshotOrder::Wanted(least) if least <= applied)
    }

    pub(crate) fn note(&self, dataset: &Dataset) {
        self.is_witness.store(dataset.is_witness(), SeqCst);
        self.status.lock().update(dataset);
        let resets = dataset.apply_state().resets;
        (self.resets).send_if_modified(|known| std::mem::replace(known, resets) != resets);
    }
}

impl Machine {
    /// The state of `memory-only`.
    #[inline]
    pub fn memory_only(&self) -> &Arc<MemoryOnly> {
        &self.memory_only
    }

    /// Takes one step towards the Peer's decision: see [`Dataset::step_records`]. Returns false if there was none to take.
    pub fn step_records(&self, checkpoint_bytes: usize) -> bool {
        let shared = &self.memory_only;
        match (shared.status().keys, shared.may_omit.load(SeqCst)) {
            (KeyState::Disk, false) | (KeyState::Memory, true) | (KeyState::Lost, _) => {
                return false;
            }
            _ => {}
        }
        let mut dataset = self.change();
        // Under this lock, a new guard either prevents the step or sees its result.
        let mut status = shared.status.lock();
        let may_omit =
            shared.may_omit.load(SeqCst) && (dataset.omits_values() || !shared.must_save());
        let limit_bytes = dataset.checkpoint_bytes(checkpoint_bytes);
        let has_stepped = dataset.step_records(may_omit, limit_bytes);
        status.update(&dataset);
        has_stepped
    }

    /// Whether a fill or a snapshot waits for a checkpoint. `limit_bytes` is the size of the write set at which one is due anyway.
    pub fn awaits_checkpoint(&self, dataset: &Dataset, limit_bytes: usize) -> bool {
        let unsaved = dataset.checkpoint_index().next().get()..=dataset.apply_state().applied_index;
        dataset.awaits_checkpoint(limit_bytes)
            || unsaved.contains(&self.memory_only.awaited_index.load(SeqCst))
            || self.memory_only.is_snapshot_due(dataset)
    }

    /// [`Dataset::freeze`], which also begins the snapshot from memory that the Peer wants. `limit_bytes` is the size of the write set at
    /// which a checkpoint is due.
    pub fn freeze(&self, dataset: &mut Dataset, limit_bytes: usize) -> Option<Checkpoint> {
        let checkpoint = dataset.freeze();
        if self.memory_only.is_snapshot_due(dataset)
            && let Some(capture) = dataset.capture(CHUNK_BYTES.min(limit_bytes / 4))
        {
            let values = Arc::new(CapturedValues {
                dataset: Arc::clone(&self.dataset),
                capture,
                overflows: Arc::clone(&self.memory_only.overflows),
            });
            let (state, region) = (dataset.apply_state().clone(), dataset.region());
            let source = SnapshotSource::from_memory(values, state, region, RECORD_FORMAT);
            *self.memory_only.snapshot.lock() = SnapshotOrder::Ready(Box::new(source));
        }
        checkpoint
    }

    /// [`Dataset::checkpoint_done`], which also updates [`MemoryOnly::status`].
    pub fn checkpoint_done(&self, dataset: &mut Dataset, done: CheckpointDone) -> bool {
        let has_flushed = dataset.checkpoint_done(done);
        self.memory_only.note(dataset);
        has_flushed
    }

    /// Passes over a stub, or over an entry that a witness cannot execute. It executes only the parts that a Reset keeps.
    #[cold]
    pub fn skip(
        &self,
        dataset: &mut Dataset,
        index: LogIndex,
        term: Term,
        entry: Option<&RaftCmdRequest>,
    ) -> storage::Result<()> {
        let stub = RaftCmdRequest::default();
        let entry = entry.unwrap_or(&stub);
        // The entry may hold requests that this node has forwarded.
        self.pending_requests.forget();
        let kept = definitions::for_witnesses(entry, dataset.level())?;
        let has_changed = !dataset.is_witness() || !kept.requests.is_empty();
        dataset.lose_keys();
        self.execute(dataset, index, term, &kept, None)?;
        dataset.forget_changes();
        entry
            .memory_only
            .inspect(|is_on| self.set_memory_only(dataset, *is_on));
        if has_changed {
            return self.note_replaced(dataset);
        }
        // Nodes without a replica must not conclude that the entry had no request, message or change.
        self.kept_replies.begin_after(dataset);
        if self.events.history().is_some() {
            self.events.skip_to(dataset);
        }
        Ok(())
    }

    #[cold]
    pub(crate) fn set_memory_only(&self, dataset: &mut Dataset, is_on: bool) {
        dataset.set_memory_only(is_on);
        self.memory_only.note(dataset);
        match is_on {
            _ if !dataset.shard().is_root() => {}
            true => tracing::info!("memory-only is on, because all nodes ask for it"),
            false => tracing::info!(
                "memory-only is off, because a node runs without it: all keys are written to disk"
            ),
        }
    }

    /// Executes a Reset.
    #[cold]
    pub(crate) fn reset(
        &self,
        dataset: &mut Dataset,
        index: LogIndex,
        term: Term,
        entry: &RaftCmdRequest,
    ) -> storage::Result<()> {
        let kept = match entry.definitions.is_some() || dataset.shard().is_sharded() {
            true => "Members, users, settings, functions and search indexes",
            false => "Members, users and settings",
        };
        let shard = dataset.shard();
        let loss = match shard.is_sharded() {
            true => format!(
                "the keys of Region {} are lost, because a majority of its replicas has lost its memory. Its {} slots go on empty",
                shard.region(),
                shard.slots().len()
            ),
            false => "all keys are lost, because a majority of the nodes has lost its memory. The cluster goes on empty".to_owned(),
        };
        tracing::warn!(
            "{loss}, from log index {index}. {kept} are kept. The logs of the nodes show which ones had crashed or were away"
        );
        let now_ms = entry.header.as_ref().map_or(0, |it| it.now_ms);
        dataset.reset(index, now_ms, entry.definitions.as_deref())?;
        self.execute(dataset, index, term, entry, None)?;
        dataset.forget_changes();
        self.note_cold(dataset);
        self.note_replaced(dataset)
    }
}

#[cfg(test)]
mod tests {
    use keyspace::dataset::DatasetOptions;
    use storage::engine::memory::MemoryEngine;
    use storage::ids::FIRST_REGION;

    use super::*;

    const LIMIT_BYTES: usize = 1 << 20;

    #[test]
    fn keys_count_as_on_disk_only_when_a_restart_would_find_them() {
        let engine = MemoryEngine::new();
        let open = || {
            Dataset::open(FIRST_REGION, engine.clone(), DatasetOptions::default())
                .expect("a data set")
        };
        let machine = Machine::new(Arc::new(RwLock::new(open())));
        let keys = || machine.memory_only().status().durable_keys();
        let freeze = || machine.change().freeze().expect("a checkpoint is due");
        let complete = |checkpoint: Checkpoint| {
            let done = checkpoint.run(&*engine).expect("it is written");
            machine.checkpoint_done(&mut machine.change(), done);
        };

        machine.memory_only().allow_omitting(true);
        assert!(machine.step_records(LIMIT_BYTES));
        complete(freeze());
        assert_eq!(keys(), KeyState::Memory);

        machine.memory_only().allow_omitting(false);
        let mut dataset = machine.change();
        while let Some(cleanup) = dataset.next_cleanup() {
            dataset.cleanup_done(cleanup.run(&*engine).expect("it is written"));
        }
        drop(dataset);
        while machine.step_records(LIMIT_BYTES) {}
        assert!(machine.memory_only().is_saved());
        assert_eq!(keys(), KeyState::Saving { percent: 99 });

        let full = freeze();
        machine.memory_only().note(&machine.change());
        assert!(open().is_witness());
        assert_eq!(keys(), KeyState::Saving { percent: 99 });

        complete(full);
        assert!(!open().is_witness());
        assert_eq!(keys(), KeyState::Disk);
    }
}
