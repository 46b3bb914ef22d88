//! Rules that are broken on purpose, to prove that the checkers notice. Most are broken in a node's simulated disk, which is also here.
//!
//! Production code knows nothing of this: a [`Disk`] stands between it and a [`MemoryEngine`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message as _;
use storage::engine::memory::MemoryEngine;
use storage::engine::{Durability, Engine, FallibleRecords, Reader, Scan, WriteBatch};
use storage::ids::FIRST_REGION;
use storage::peer_storage::{STUB_CONTEXT, SYNCED_CONTEXT};
use storage::proto::command::RaftCmdRequest;
use storage::proto::store::{PeerState, RaftApplyState, RaftLocalState, RegionLocalState};
use storage::shard::{changes_control_state, relays_changes};
use storage::{Error, Result, keys};

/// One rule broken on purpose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sabotage {
    /// Nothing is broken.
    #[default]
    None,
    /// The Raft log is never synced.
    SkipFsync,
    /// The Raft log is synced only by the next write, after the acknowledgement was sent.
    AcknowledgeBeforeFsync,
    /// A Peer learns that its write is persisted as soon as the log writer has taken it.
    AcknowledgeBeforeWrite,
    /// A node does not notice that a power cut may have cost its log's tail.
    IgnorePowerCuts,
    /// Votes are not written.
    ForgetVote,
    /// A conflicting tail of the log is kept if it is longer than the new entries.
    KeepStaleTail,
    /// An unsynced checkpoint counts as durable, and the log before it is compacted.
    CompactBeyondCheckpoint,
    /// The installation of a snapshot is not marked before data is touched.
    InstallWithoutMark,
    /// A restarted voter forgets its loyalty to the last leader, and may vote for another node at once.
    ForgetLoyalty,
    /// Replicas draw different random numbers.
    ApplyAtRandom,
    /// A request is proposed without a check of its epoch and term.
    IgnoreEpoch,
    /// A write with an unknown outcome is reported as not executed.
    RefuseTheUnknown,
    /// A forwarded write whose leader does not answer is sent again, whatever the log says.
    SendTwice,
    /// A forwarded write is appended in any term.
    UnbindForwarded,
    /// A pending forwarded write is not notified that a snapshot may have hidden its entry.
    KeepPendingRequests,
    /// Any node that believes it leads answers reads, without checking its lease.
    IgnoreLease,
    /// Any replica answers reads from its current state.
    SkipReadIndex,
    /// Any node that believes it leads gives a follower a read index.
    ReadIndexWithoutLease,
    /// A follower reads before it has executed the entry that its leader has named.
    ReadBeforeReadIndex,
    /// A follower commits its own entry at that index, whatever its term.
    CommitInAnyTerm,
    /// EXEC executes even if a watched key has changed.
    IgnoreWatch,
    /// Watched keys are checked when EXEC arrives, not when its entry is applied.
    JudgeAtArrival,
    /// A move counts as committed without an entry in the source's log.
    CommitOutsideTheLog,
    /// The slots of a write are checked before it is proposed, and not at apply.
    CheckSlotsOnlyAtArrival,
    /// Reads see the keys of slots that their Region does not serve.
    ReadForeignKeys,
    /// A starting node recreates all its Peers, except the Root's.
    MakePeerTwice,
    /// A move's target drops its copy if it waits too long for the decision.
    DropCopyAfterTimeout,
    /// Shard commands are synced no sooner than other entries.
    LeaveShardCommandsUnsynced,
    /// EXEC uses a log index of the source in the Region that its key has moved to.
    CompareIndexesOfRegions,
    /// For a consistent cut, the leaders are asked only once where their logs end.
    CutWithOneQuestion,
    /// The checkpoints of a standby node do not wait for its point.
    CheckpointBeyondPoint,
    /// A cut becomes a point before the standby site has synced it.
    CompleteUnsyncedCut,
    /// A standby node lets its checkpoints advance to a point before it has stored that point.
    AdvanceBeforeStoringPoint,
    /// After a broken link, a blocked client is sent again while it is still in the leader's queue.
    SkipDismissal,
    /// A flush does not stop moves, and each Region flushes the slots that it happens to have.
    FlushWhileSlotsMove,
    /// A key gets half of the time to live that its client has asked for.
    HalveTimeToLive,
    /// No leader deletes expired keys.
    KeepExpiredKeys,
    /// A Peer accepts messages that are meant for a former Peer on its node.
    IgnoreReplicaIds,
    /// A write does not wait for the hold of a cross-Region transaction.
    WriteHeldSlots,
    /// A read does not wait for that hold.
    ReadHeldSlots,
    /// A hold does not check the watched keys.
    HoldWithoutWatch,
    /// A batch counts as committed without an entry.
    CommitWithoutEntry,
    /// A participant that has waited long ends its hold by itself.
    ReleaseAfterTimeout,
    /// A participant waits for ever.
    NeverAskCoordinator,
    /// The coordinator forgets a change set whose release takes long.
    ForgetUnreleased,
    /// Slot 0 moves without the coordinator's decisions.
    MoveWithoutDecisions,
    /// MGET is not repeated when a transaction commits meanwhile.
    ReadInPart,
    /// A witness answers reads.
    ReadAtWitness,
    /// A witness leads without a Reset.
    SkipReset,
    /// A stub is stored as an empty entry.
    StoreStubsUnmarked,
    /// A stub is executed as an empty entry, so a forwarded write in it counts as not executed.
    IgnoreStubs,
    /// Voters treat a witness as any other candidate.
    ElectWitness,
    /// The newest stubs do not survive a restart.
    DropStubs,
    /// The leader sends a witness a snapshot that is older than its log.
    IgnoreEndOfWitness,
    /// A partial checkpoint does not say so.
    CallPartialFull,
    /// A follower keeps its own time at a Reset.
    KeepTimeAtReset,
    /// Changes of settings, users and definitions are stored as stubs.
    StubSettings,
    /// No record of a key is ever deleted from the disk.
    KeepOldRecords,
    /// A witness passes over the commit of a move.
    SkipCommitAtWitness,
    /// A witness passes over flushes and changes of the catalog.
    SkipCatalogAtWitness,
    /// A Reset aborts a move whose target holds the slots.
    AbortHeldMoveAtReset,
    /// A target that has lost the first chunks of a move accepts it all the same.
    IgnoreLostChunks,
    /// A hold applies its changes although its keys were lost.
    ApplyVoidChanges,
    /// A witness answers the reads of a cross-Region transaction.
    ReadHeldAtWitness,
    /// A Reset makes the coordinator forget its committed change sets.
    ForgetUnreleasedAtReset,
    /// A script that is undone loses the value that it has overwritten.
    UndoWithoutValues,
    /// A Reset of the Root drops the functions.
    DropFunctionsAtReset,
    /// A replica that has skipped a request reports it as not executed.
    CallSkippedLost,
    /// A watched key counts as unchanged across a Reset.
    KeepWatchesAtReset,
    /// A Region uses `memory-only` if its own members ask for it, whatever the Root says.
    IgnoreModeOfRoot,
    /// A stopping node saves only the keys of the Root.
    SaveOnlyRoot,
    /// The Region of a change stream appends every batch that arrives.
    IgnoreWatermarks,
    /// After a move, the target's records do not wait for those of the source.
    RelayOutOfTurn,
    /// The entries that relay records are synced no sooner than other entries.
    LeaveRelaysUnsynced,
    /// A script that is undone leaves its record.
    KeepUndoneRecords,
}

/// Counts down the writes until the power fails. All disks of a node share it.
#[derive(Clone, Default)]
pub(super) struct Fuse(Arc<AtomicU64>);

/// A fuse that never burns.
const NEVER: u64 = 0;

impl Fuse {
    /// The power fails with the `nth` write from now, counted from 1.
    pub(super) fn set(&self, nth: u64) {
        self.0.store(nth + 1, Ordering::Relaxed);
    }

    /// The power is back.
    pub(super) fn clear(&self) {
        self.0.store(NEVER, Ordering::Relaxed);
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed) != NEVER
    }

    pub(super) fn has_burnt(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 1
    }

    /// Fails if the power has failed.
    pub(super) fn check(&self) -> Result<()> {
        match self.has_burnt() {
            true => Err(Error::Engine("the power fails".to_owned())),
            false => Ok(()),
        }
    }

    /// Counts one write. Fails if the power fails with it.
    fn burn(&self) -> Result<()> {
        if let left @ 2.. = self.0.load(Ordering::Relaxed) {
            self.0.store(left - 1, Ordering::Relaxed);
        }
        self.check()
    }
}

/// An engine that breaks one rule, and whose power may fail in the middle of anything.
pub(super) struct Disk {
    pub(super) engine: Arc<MemoryEngine>,
    pub(super) sabotage: Sabotage,
    pub(super) fuse: Fuse,
}

impl Disk {
    /// The batch as a build with the broken rule writes it.
    fn broken(&self, batch: WriteBatch) -> Result<WriteBatch> {
        let mut broken = WriteBatch::new();
        for (key, value) in batch.into_ops() {
            match (self.sabotage, value) {
                (Sabotage::KeepStaleTail, None) if is_log_entry(&key) => {}
                (Sabotage::KeepStaleTail, Some(value)) if key == keys::raft_state(FIRST_REGION) => {
                    let value = self.with_longer_log(&value)?;
                    broken.put(key, value);
                }
                (Sabotage::ForgetVote, Some(value)) if key == keys::raft_state(FIRST_REGION) => {
                    let mut state = RaftLocalState::decode(value).expect("our own");
                    if let Some(hard_state) = &mut state.hard_state {
                        hard_state.vote = 0;
                    }
                    broken.put(key, state.encode_to_vec());
                }
                (Sabotage::StoreStubsUnmarked, Some(value)) if is_log_entry(&key) => {
                    broken.put(key, without_data(value, STUB_CONTEXT, b""))
                }
                (Sabotage::StubSettings, Some(value)) if is_log_entry(&key) => {
                    broken.put(key, without_data(value, SYNCED_CONTEXT, STUB_CONTEXT))
                }
                (Sabotage::InstallWithoutMark, Some(value)) if is_mark(&key, &value) => {}
                (_, Some(value)) => broken.put(key, value),
                (_, None) => broken.delete(key),
            }
        }
        Ok(broken)
    }

    /// The record of an ingestion as a build with the broken rule writes it, if at all.
    fn broken_record(&self, key: Bytes, value: Option<Bytes>) -> Option<(Bytes, Option<Bytes>)> {
        match (self.sabotage, value) {
            (Sabotage::KeepOldRecords, None) if is_record_of_key(&key) => None,
            (Sabotage::CallPartialFull, Some(value)) if key == keys::apply_state(FIRST_REGION) => {
                let mut state = RaftApplyState::decode(value).expect("our own");
                state.is_partial = false;
                Some((key, Some(state.encode_to_vec().into())))
            }
            (_, value) => Some((key, value)),
        }
    }

    /// Returns the state with the last index of the log on disk, if that log is longer.
    fn with_longer_log(&self, value: &[u8]) -> Result<Vec<u8>> {
        let mut state = RaftLocalState::decode(value).expect("our own");
        if let Some(old) = self.engine.get(&keys::raft_state(FIRST_REGION))? {
            let old = RaftLocalState::decode(old).expect("our own");
            if old.last_index > state.last_index {
                (state.last_index, state.last_term) = (old.last_index, old.last_term);
            }
        }
        Ok(state.encode_to_vec())
    }
}

/// The fifth byte tells a key's own record from those of its elements.
pub(super) fn is_record_of_key(key: &[u8]) -> bool {
    matches!(key, [keys::DATA, _, _, _, 0, ..])
}

fn is_log_entry(key: &[u8]) -> bool {
    keys::parse_log_entry(FIRST_REGION, key).is_some()
}

/// Gives a stored entry the context `new` and no data, if it has the context `old`.
fn without_data(value: Bytes, old: &[u8], new: &[u8]) -> Bytes {
    let (type_and_term, rest) = value.split_at(9);
    let stored = |context: &[u8]| [&(context.len() as u32).to_be_bytes(), context].concat();
    match rest.starts_with(&stored(old)) {
        true => [type_and_term, &stored(new)].concat().into(),
        false => value,
    }
}

fn has_shard_command(batch: &WriteBatch) -> bool {
    let mut values = batch
        .clone()
        .into_ops()
        .into_iter()
        .filter_map(|(_, value)| value);
    values.any(|value| {
        value
            .windows(SYNCED_CONTEXT.len())
            .any(|bytes| bytes == SYNCED_CONTEXT)
    })
}

/// Whether the entries of a batch relay records of change streams, and change no other shared state.
fn syncs_only_relays(batch: &WriteBatch) -> bool {
    let values = batch
        .clone()
        .into_ops()
        .into_iter()
        .filter_map(|(_, value)| value);
    // The data of a stored entry follows its context.
    let entries = values.filter_map(|value| {
        let at = (value.windows(SYNCED_CONTEXT.len())).position(|it| it == SYNCED_CONTEXT)?;
        RaftCmdRequest::decode(value.slice(at + SYNCED_CONTEXT.len()..)).ok()
    });
    let requests = Vec::from_iter(entries.flat_map(|it| it.requests));
    requests.iter().any(relays_changes) && !requests.iter().any(changes_control_state)
}

fn is_mark(key: &[u8], value: &[u8]) -> bool {
    key == keys::region_state(FIRST_REGION)
        && RegionLocalState::decode(value).is_ok_and(|state| state.state() == PeerState::Applying)
}

impl Reader for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(key)
    }

    fn scan(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.engine.scan(start, end)
    }

    fn scan_back(&self, start: &[u8], end: &[u8]) -> Scan<'_> {
        self.engine.scan_back(start, end)
    }
}

impl Engine for Disk {
    fn write(&self, batch: WriteBatch, durability: Durability) -> Result<()> {
        let batch = self.broken(batch)?;
        if let Err(error) = self.fuse.burn() {
            // The write may or may not have reached the disk.
            self.engine.write(batch, Durability::Buffered)?;
            return Err(error);
        }
        match self.sabotage {
            Sabotage::SkipFsync => self.engine.write(batch, Durability::Buffered),
            Sabotage::LeaveShardCommandsUnsynced if has_shard_command(&batch) => {
                self.engine.write(batch, Durability::Buffered)
            }
            Sabotage::LeaveRelaysUnsynced if syncs_only_relays(&batch) => {
                self.engine.write(batch, Durability::Buffered)
            }
            Sabotage::AcknowledgeBeforeFsync => {
                self.engine.sync()?;
                self.engine.write(batch, Durability::Buffered)
            }
            _ => self.engine.write(batch, durability),
        }
    }

    fn sync(&self) -> Result<()> {
        self.fuse.burn()?;
        match self.sabotage {
            Sabotage::SkipFsync => Ok(()),
            _ => self.engine.sync(),
        }
    }

    fn try_ingest(&self, records: FallibleRecords<'_>) -> Result<()> {
        self.fuse.burn()?;
        if self.sabotage != Sabotage::CompactBeyondCheckpoint {
            let mut broken = records.filter_map(|it| {
                it.map(|(key, value)| self.broken_record(key, value))
                    .transpose()
            });
            return self.engine.try_ingest(&mut broken);
        }
        let mut batch = WriteBatch::new();
        for record in records {
            let (key, value) = record?;
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        self.engine.write(batch, Durability::Buffered)
    }

    fn check_room(&self, bytes: u64) -> Result<()> {
        self.engine.check_room(bytes)
    }

    fn forget(&self, start: &[u8], end: &[u8]) {
        self.engine.forget(start, end);
    }

    fn view(&self) -> Arc<dyn Reader> {
        self.engine.view()
    }

    fn disk_bytes(&self) -> u64 {
        self.engine.disk_bytes()
    }
}
