//! The Raft log and state of one Peer, over the two engines.
//!
//! `RawNode` reads from [`PeerStorage`] (`raft::Storage`), and the raft loop writes to it on every Ready. There is one file per operation:
//!
//! | file | what it does |
//! |---|---|
//! | [`bootstrap`] | the first records of a new node; which node owns a directory |
//! | `bootstrap_state` | the durable record of the initial members |
//! | [`life`] | creates and deletes the Regions other than the Root |
//! | [`vacant`] | whether a node holds anything yet, and bootstrapping it again |
//! | [`open`] | reads and checks everything at start, finishes an interrupted installation |
//! | [`append`] | entries into the raft batch; the stale tail is deleted |
//! | `large` | entries that are not copied on their way into the log |
//! | `stubs` | with `memory-only`: entries that are stored without their data |
//! | [`ready`] | `save_ready_state`: the pair of batches |
//! | [`write`](mod@write) | the staged changes, and their group commit with one fsync |
//! | [`compact`] | moves the truncated index up to a durable checkpoint |
//! | [`snapshot`] | hands out snapshots that raft asked for |
//! | [`marks`] | whether the end of the log may have been lost |
//! | [`install`] | installs a received snapshot, resumable after a crash at any point |
//! | [`read`] | `raft::Storage`, from the cached tail and the terms in memory |
//! | `fetch`, `disk_task` | old entries for a lagging follower; the work that the owner runs on another thread |
//! | [`invariants`] | what must always hold |
//!
//! The life of an entry here: `save_ready_state` *appends* it to the cache and to the staged [`LogWrite`]. The owner of the storage commits
//! that write, and the entry is then *written*; an fsync makes it *synced*. Raft reads it back from the cache to send and to apply it.
//! [`PeerStorage::set_applied`] lets the cache drop it, [`PeerStorage::checkpointed`] says that its effect is in the kv engine, and
//! [`PeerStorage::compact`] discards it.
//!
//! Once it is open, a `PeerStorage` does no I/O. It hands out a [`LogWrite`], a [`DiskTask`] or an [`InstallStep`], and is told of the
//! result. Only the log writer commits a `LogWrite`. The functions that write the raft engine directly (`bootstrap`, `life`, `open`,
//! `recover`) run while the Region has no Peer on this node.
//!
//! Errors: after [`crate::Error::Full`], the same write may be made again when there is room. Every other error is fatal to the node.

pub mod append;
pub mod bootstrap;
mod bootstrap_state;
mod cache;
pub mod compact;
mod disk_task;
mod entry;
mod fetch;
pub mod install;
pub mod invariants;
mod large;
pub mod life;
pub mod marks;
pub mod open;
pub mod promote;
pub mod read;
pub mod ready;
pub mod recover;
mod sizes;
pub mod snapshot;
mod stubs;
mod terms;
pub mod vacant;
pub mod write;

use std::path::PathBuf;

use parking_lot::Mutex;
use prost::Message;
use raft::eraftpb::{ConfState, HardState};

use crate::engine::{Durability, Engine, Engines};
use crate::ids::{LogIndex, RegionId, Term};
use crate::level::Level;
use crate::proto::store::{BootstrapState, PeerState, RaftLocalState, Region, RegionLocalState};
use crate::snapshot::{ReceivedSnapshot, RecordFormat};
use crate::sum::SumShare;
use crate::{Error, Result, keys};
use cache::LogCache;
use fetch::Fetches;
use install::Installation;
use invariants::Positions;
use marks::{Boot, Marks};
use sizes::LogSizes;
use snapshot::SnapshotSlot;
use terms::LogTerms;
use write::{InFlightWrites, StagedChanges};

pub use disk_task::{DiskResult, DiskTask};
pub use fetch::{FetchTask, FetchedEntries};
pub use install::InstallStep;
pub use large::{LARGE_ENTRY_BYTES, LargeEntry};
pub use ready::{SYNCED_CONTEXT, SaveProgress, SavedReady};
pub use snapshot::SnapshotTask;
pub use stubs::{RESET_CONTEXT, STUB_CONTEXT, is_stub};
pub use write::LogWrite;

/// See [`PeerStorage::most_cached_bytes`].
const CACHE_FACTOR: u64 = 8;

/// How a [`PeerStorage`] behaves.
#[derive(Clone, Debug)]
pub struct PeerStorageOptions {
    /// The durability of entries. Terms and votes are always synced, because a lost vote could elect two leaders.
    pub durability: Durability,
    /// Entries kept in memory for followers that are a little behind. Entries that are not yet applied are kept in any
    /// case, and counted.
    pub log_cache_bytes: usize,
    /// The directory for received snapshots.
    pub snapshot_dir: PathBuf,
    /// The current boot of the machine. A log written in another boot may have lost its tail.
    pub boot: Boot,
    /// Interprets the records in snapshots.
    pub record_format: RecordFormat,
}

/// The Raft log and state of one Peer. Owned by `RawNode`.
///
/// Invariants, see [`invariants`]: `truncated ≤ checkpoint ≤ applied ≤ commit ≤ last`; the engine holds every entry in
/// `truncated + 1 ..= last`, except those of a [`LogWrite`] that is not committed yet; the cache holds a contiguous tail of the log,
/// with every entry that is not yet applied.
pub struct PeerStorage {
    engines: Engines,
    options: PeerStorageOptions,
    region_id: RegionId,
    region: Region,
    bootstrap: BootstrapState,
    conf_state: ConfState,
    /// The index of the last configuration change since the start, or 0.
    configured_index: LogIndex,
    hard_state: HardState,
    marks: Marks,
    /// Whether `marks` are on disk, or staged in a synced write. If not, the next write must be synced.
    is_marked: bool,
    truncated_index: LogIndex,
    truncated_term: Term,
    checkpoint_index: LogIndex,
    applied_index: LogIndex,
    /// The level in force at the checkpoint that was opened.
    opened_level: Level,
    last_index: LogIndex,
    last_term: Term,
    staged: StagedChanges,
    truncation: compact::Truncation,
    in_flight: Option<InFlightWrites>,
    installation: Option<Installation>,
    cache: LogCache,
    terms: LogTerms,
    fetches: Mutex<Fetches>,
    stubs: stubs::Stubs,
    /// This log's share of the limits for all logs of the node.
    share: SumShare,
    sizes: LogSizes,
    snapshots: Mutex<SnapshotSlot>,
    received: Option<ReceivedSnapshot>,
    useless_files: Vec<ReceivedSnapshot>,
    /// Large entries that the next Ready may bring; cleared when it is saved.
    expected: Vec<LargeEntry>,
}

impl PeerStorage {
    /// Makes this log divide node-wide limits with the logs that have the other shares.
    pub fn share_limits(&mut self, share: SumShare) {
        self.share = share;
    }

    /// This log's part of a limit for all logs of the node.
    pub fn part_of(&self, limit_bytes: u64) -> u64 {
        self.share.equal_part(limit_bytes)
    }

    /// This log's share of the bytes that all logs of the node keep for backups. The caller keeps it up to date.
    pub fn backup_backlog(&self) -> &SumShare {
        &self.share
    }

    /// How far the cache may grow for entries that it cannot drop: those that are not applied, or that a member lacks and the disk too.
    pub fn most_cached_bytes(&self) -> u64 {
        CACHE_FACTOR * self.options.log_cache_bytes as u64
    }

    /// The engines underneath.
    pub fn engines(&self) -> &Engines {
        &self.engines
    }

    /// The Region, with the committed changes of its configuration.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// The Region's id.
    pub fn region_id(&self) -> RegionId {
        self.region_id
    }

    /// The ConfState at the checkpoint that was durable when this was opened, or as it was changed since.
    pub fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// The committed entry at `index` has changed the configuration. The change becomes durable with the checkpoint that holds this index;
    /// until then the log has it. Older snapshots are no longer served: a new member would not find itself in them.
    pub fn set_configuration(&mut self, index: LogIndex, conf_state: ConfState, region: Region) {
        self.configured_index = index;
        self.conf_state = conf_state;
        self.region = region;
    }

    /// Term, vote and commit index as last saved.
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// The index of the oldest entry.
    pub fn first_index(&self) -> LogIndex {
        self.truncated_index.next()
    }

    /// The newest index; equal to [`Self::truncated_index`] when the log is empty.
    pub fn last_index(&self) -> LogIndex {
        self.last_index
    }

    /// The term of the entry at [`Self::last_index`].
    pub fn last_term(&self) -> Term {
        self.last_term
    }

    /// The newest index whose entry was discarded.
    pub fn truncated_index(&self) -> LogIndex {
        self.truncated_index
    }

    /// The commit index as last saved or learned from [`Self::set_applied`].
    pub fn commit_index(&self) -> LogIndex {
        LogIndex(self.hard_state.commit)
    }

    /// The newest index that the apply worker reported.
    pub fn applied_index(&self) -> LogIndex {
        self.applied_index
    }

    /// The level that was in force at the checkpoint that this storage was opened with.
    pub fn opened_level(&self) -> Level {
        self.opened_level
    }

    /// The index of the newest durable checkpoint: replay begins after it.
    pub fn checkpoint_index(&self) -> LogIndex {
        self.checkpoint_index
    }

    /// Bytes of the log's entries, approximately; entries that were there before the last start's checkpoint are not
    /// counted.
    pub fn log_bytes(&self) -> u64 {
        self.sizes.bytes()
    }

    /// Where the entry at `index` ends, in bytes, approximately. Only differences are meaningful. An index outside the log counts as the
    /// nearest end of it.
    pub fn log_offset(&self, index: LogIndex) -> u64 {
        self.sizes.offset(index)
    }

    /// Bytes of the entries after `index`, approximately.
    pub fn log_bytes_after(&self, index: LogIndex) -> u64 {
        self.log_offset(self.last_index) - self.log_offset(index)
    }

    /// Bytes of the entries in memory.
    pub fn cache_bytes(&self) -> usize {
        self.cache.bytes()
    }

    /// How entries are written.
    pub fn durability(&self) -> Durability {
        self.options.durability
    }

    /// The apply worker has applied everything up to `index`. An applied entry is committed by definition: raft also
    /// hands out committed entries with a LightReady, whose commit index is in no HardState yet.
    pub fn set_applied(&mut self, index: LogIndex) {
        assert!(
            index >= self.applied_index,
            "applied index went from {} back to {index}",
            self.applied_index
        );
        self.applied_index = index;
        self.hard_state.commit = self.hard_state.commit.max(index.get());
        self.assert_positions(self.commit_index());
        self.note_reset();
        self.shrink_cache();
    }

    /// A checkpoint at `index` is durable in the kv engine.
    pub fn checkpointed(&mut self, index: LogIndex) {
        assert!(
            index >= self.checkpoint_index,
            "checkpoint went from {} back to {index}",
            self.checkpoint_index
        );
        self.checkpoint_index = index;
        self.snapshots.get_mut().is_newest = false;
        if index > self.applied_index {
            self.set_applied(index);
        }
        self.assert_positions(self.commit_index());
    }

    fn positions(&self, commit: LogIndex) -> Positions {
        Positions {
            truncated: self.truncated_index,
            checkpoint: self.checkpoint_index,
            applied: self.applied_index,
            commit,
            last: self.last_index,
        }
    }

    fn assert_positions(&self, commit: LogIndex) {
        if let Err(violation) = self.positions(commit).check() {
            panic!("Region {}: {violation}", self.region_id);
        }
    }
}

impl RegionLocalState {
    /// The state of a Region that installs no snapshot.
    pub fn normal(region: Region) -> Self {
        Self {
            state: PeerState::Normal.into(),
            region: Some(region),
            snapshot: None,
        }
    }
}

/// The message stored at `key`, if there is one. `what` names it in an error.
fn read_optional<M: Message + Default>(
    engine: &dyn Engine,
    key: &[u8],
    what: &'static str,
) -> Result<Option<M>> {
    let message = engine.get(key)?.map(M::decode).transpose();
    message.map_err(|error| Error::corrupt(what, error.to_string()))
}

/// Like [`read_optional`], for a message that must exist.
fn read_required<M: Message + Default>(
    engine: &dyn Engine,
    key: &[u8],
    what: &'static str,
) -> Result<M> {
    read_optional(engine, key, what)?.ok_or_else(|| Error::corrupt(what, "it is missing"))
}

/// Builds a RaftLocalState.
fn local_state_of(
    hard_state: &HardState,
    last: (LogIndex, Term),
    truncated: (LogIndex, Term),
    marks: Marks,
) -> RaftLocalState {
    RaftLocalState {
        hard_state: Some(crate::proto::raft::HardState {
            term: hard_state.term,
            vote: hard_state.vote,
            commit: hard_state.commit,
        }),
        last_index: last.0.get(),
        last_term: last.1.get(),
        truncated_index: truncated.0.get(),
        truncated_term: truncated.1.get(),
        unsynced_boot: marks.unsynced_boot,
        forgotten_term: marks.forgotten_term,
        is_damaged: marks.is_damaged,
    }
}

/// Tells the raft engine that the entries up to `truncated` are not needed any more.
fn forget_log(raft: &dyn Engine, region: RegionId, truncated: LogIndex) {
    raft.forget(
        &keys::log_entry(region, LogIndex(0)),
        &keys::log_entry(region, truncated.next()),
    );
}
