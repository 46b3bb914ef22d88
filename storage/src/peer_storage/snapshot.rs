//! Snapshots for followers that fell behind the log.
//!
//! Raft asks ([`raft::Storage::snapshot`]), gets "temporarily unavailable", and asks again with the next heartbeat response. Meanwhile the
//! owner runs the [`SnapshotTask`], and passes the result to [`PeerStorage::set_snapshot`]. Raft then gets the metadata and sends the
//! MsgSnapshot. The transport sends the chunks of [`PeerStorage::snapshot_source`] with that message.
//!
//! While a follower receives a snapshot, the caller does not compact the log beyond the snapshot's index, within reason. Otherwise the
//! follower would need another snapshot.
//!
//! With `memory-only`, the owner supplies the snapshots for witnesses ([`PeerStorage::offer_from_memory`]). Any other member first gets the
//! partial checkpoint, which makes it a witness. So it never has its old keys and the new ones in memory at once.

use std::sync::Arc;

use raft::eraftpb::SnapshotMetadata;

use super::PeerStorage;
use crate::Result;
use crate::engine::Engine;
use crate::ids::{LogIndex, RegionId};
use crate::snapshot::{ReceivedSnapshot, RecordFormat, SnapshotSource};

/// Whether raft has asked for a snapshot, and the snapshot that is available.
#[derive(Default)]
pub(super) struct SnapshotSlot {
    wanted: bool,
    under_way: bool,
    /// The installation of a snapshot has begun since the running task did.
    is_cancelled: bool,
    /// No checkpoint has ended since the source was taken, so another one would be the same.
    pub(super) is_newest: bool,
    /// The least index at which a full checkpoint would have satisfied raft.
    awaited: Option<LogIndex>,
    source: Option<SnapshotSource>,
    /// Whether keys are sent from memory.
    sends_from_memory: bool,
    /// The snapshot for the next witness.
    from_memory: Option<SnapshotSource>,
}

/// Takes a snapshot; may run on any thread.
pub struct SnapshotTask {
    kv: Arc<dyn Engine>,
    region: RegionId,
    format: RecordFormat,
}

impl SnapshotTask {
    /// The state of the newest durable checkpoint. O(1) in the size of the data.
    pub(super) fn run(&self) -> Result<SnapshotSource> {
        SnapshotSource::new(self.kv.view(), self.region, self.format)
    }
}

impl PeerStorage {
    /// Returns a task if raft has asked for a snapshot since the last call and no task is running.
    pub(super) fn snapshot_needed(&mut self) -> Option<SnapshotTask> {
        let slot = self.snapshots.get_mut();
        let is_current = slot.is_newest && slot.source.is_some();
        if !slot.wanted || slot.under_way || is_current || self.installation.is_some() {
            return None;
        }
        slot.wanted = false;
        (slot.under_way, slot.is_newest) = (true, true);
        Some(SnapshotTask {
            kv: Arc::clone(&self.engines.kv),
            region: self.region_id,
            format: self.options.record_format,
        })
    }

    /// Keeps the task's result. Raft gets it when it asks again. An error is fatal.
    pub fn set_snapshot(&mut self, source: Result<SnapshotSource>) -> Result<()> {
        let slot = self.snapshots.get_mut();
        slot.under_way = false;
        if !std::mem::take(&mut slot.is_cancelled) {
            slot.source = Some(source?);
            self.drop_old_snapshot();
        }
        Ok(())
    }

    /// Releases the snapshot, and voids the result of a running task, because the records are about to be replaced.
    pub(super) fn cancel_snapshot(&mut self) {
        let slot = self.snapshots.get_mut();
        (slot.source, slot.from_memory, slot.is_cancelled) = (None, None, slot.under_way);
    }

    /// The snapshot whose metadata raft was given, positioned at its first chunk.
    pub fn snapshot_source(&self, index: LogIndex) -> Option<SnapshotSource> {
        self.snapshots
            .lock()
            .source
            .clone()
            .filter(|source| source.index() == index)
    }

    /// Sets whether witnesses get their keys from memory. Otherwise all snapshots are full checkpoints, unless this replica lacks its keys.
    pub fn send_from_memory(&mut self, is_on: bool) {
        self.snapshots.get_mut().sends_from_memory = is_on;
    }

    /// Keeps `source`, or else the one offered before, if it serves a witness that needs a snapshot from `request_index` on. Returns the
    /// least index of such a snapshot as an error, if there is none.
    pub fn offer_from_memory(
        &mut self,
        source: Option<SnapshotSource>,
        request_index: LogIndex,
    ) -> Result<LogIndex, LogIndex> {
        let least = self.least_snapshot_index(request_index);
        let kept = &mut self.snapshots.get_mut().from_memory;
        *kept = source.or(kept.take()).filter(|it| it.index() >= least);
        kept.as_ref().map(SnapshotSource::index).ok_or(least)
    }

    /// Takes the offered snapshot from memory, if it has this index. Without an index, it takes any.
    pub fn take_from_memory(&mut self, index: Option<LogIndex>) -> Option<SnapshotSource> {
        let kept = &mut self.snapshots.get_mut().from_memory;
        kept.take_if(|it| index.is_none_or(|index| it.index() == index))
    }

    /// The index of the snapshot that is being handed out.
    pub fn snapshot_index(&self) -> Option<LogIndex> {
        self.snapshots
            .lock()
            .source
            .as_ref()
            .map(SnapshotSource::index)
    }

    /// Releases the snapshot's view. Call it when no follower needs the snapshot any more.
    pub fn release_snapshot(&mut self) {
        self.snapshots.get_mut().source = None;
    }

    /// If raft has asked in vain for a snapshot since the last call, returns the index that a full checkpoint must reach.
    pub fn take_awaited_checkpoint(&mut self) -> Option<LogIndex> {
        self.snapshots.get_mut().awaited.take()
    }

    /// The file of [`Self::receive`], until it is installed.
    pub fn received(&self) -> Option<&ReceivedSnapshot> {
        self.received.as_ref()
    }

    /// Removes the file of [`Self::receive`], because raft has ignored it. A snapshot from memory would otherwise keep all its values.
    pub fn discard_received(&mut self) {
        let unused = self.received.take();
        self.useless_files.extend(unused);
    }

    /// The file that the next Ready's snapshot is installed from. Call before raft steps the MsgSnapshot. An earlier file
    /// that raft did not want is removed.
    pub fn receive(&mut self, file: ReceivedSnapshot) {
        if let Some(unused) = self.received.take()
            && (unused.index(), unused.term()) != (file.index(), file.term())
        {
            self.discard(unused);
        }
        self.received = Some(file);
    }

    /// Raft refuses a snapshot at index 0, and one before the available log could not be followed by entries.
    fn least_snapshot_index(&self, request_index: LogIndex) -> LogIndex {
        request_index
            .max(LogIndex(self.first_available().get() - 1))
            .max(self.configured_index)
            .max(LogIndex(1))
    }

    /// The metadata of a snapshot that raft may send now. If there is no such snapshot, records that raft wants one. `request_index` is 0
    /// unless the receiver is a witness.
    pub(super) fn serve_snapshot(&self, request_index: LogIndex) -> Option<SnapshotMetadata> {
        let least = self.least_snapshot_index(request_index);
        let mut slot = self.snapshots.lock();
        if slot.sends_from_memory && request_index.get() > 0 {
            let offered = slot.from_memory.as_ref().filter(|it| it.index() >= least);
            return offered.map(SnapshotSource::metadata);
        }
        let may_be_partial = self.lacks_keys() || slot.sends_from_memory;
        let served = slot
            .source
            .as_ref()
            .filter(|source| source.index() >= least && (may_be_partial || !source.is_partial()))
            .map(SnapshotSource::metadata);
        if served.is_none() {
            slot.wanted = true;
            slot.awaited = Some(slot.awaited.map_or(least, |it| it.min(least)));
        }
        served
    }

    pub(super) fn drop_old_snapshot(&mut self) {
        let source = &mut self.snapshots.get_mut().source;
        source.take_if(|source| source.index() < self.truncated_index);
    }
}
