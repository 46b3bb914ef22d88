//! The Raft core: it replicates the log of each Region and applies the committed entries. TiKV's `raft` crate implements the protocol
//! itself.
//!
//! A *Region* is a shard with its own Raft group, and a [`Peer`] is the replica of a Region on this node. A node has a Peer for every
//! Region, unless `shard-replicas` is set. `node` submits requests through the [`RaftRouter`]. This crate persists the log with `storage`,
//! executes entries with `state_machine`, and sends messages through the [`StoreTransport`] trait.
//!
//! | Module | Contents |
//! |---|---|
//! | `store` | The [`EventLoop`], which drives all Peers, and the store thread, which runs it |
//! | `log_writer` | The log writer, which commits the staged changes of all Peers with one write and one fsync |
//! | `peer` | The Peer: proposals, reads, Ready handling, elections, membership, flow control, catching up and memory-only mode |
//! | `apply` | The apply worker, which executes entries, makes checkpoints and keeps memory within its limit |
//! | `config` | The timing and limits of a Peer |
//! | `shared` | Values that Peers share with other threads: the leader lease, the cluster's identity, and directives |
//! | `time` | Clocks, the Region's logical time, and the search for expired keys |
//!
//! A module imports only those below it in the table. `tests/tests/layout.rs` checks this.
//!
//! # The life of a write
//!
//! 1. The Region passes a connection's batch of pipelined commands to the [`RaftRouter`]. The batch waits in the store thread's inbox.
//! 2. The store thread drains the inbox. `Peer::propose_raft_command` checks leadership, epoch, term and disk space. It adds the time and a
//!    random seed, and *proposes* all waiting batches as one entry.
//! 3. `Peer::handle_raft_ready` calls `PeerStorage::save_ready_state`, which *appends* the entry and stages it, and then sends the leader's
//!    append messages. The [`LogWriter`] *persists* the staged changes. This is a group commit: one write and one fsync serve any number of
//!    clients and Regions. `Peer::on_persisted` then sends the acknowledgements that have waited for it.
//! 4. The entry is *committed* when a quorum has persisted it. The Peer passes it to the apply worker, together with the callbacks that
//!    were registered for its term and index.
//! 5. The apply worker *applies* the entry: it executes the commands on the Region's memory under the exclusive lock, and replies. The
//!    thread that drives the Peer applies quick entries itself (`executor`).
//! 6. Changed records accumulate in the write set. A background checkpoint ingests them into the kv engine, together with their applied
//!    index. The log is then compacted up to that index.
//!
//! A proposal that is rejected in step 2 was definitely not appended. After step 2, the outcome is unknown until an entry at the proposal's
//! index is applied, which is either the proposal itself or an entry of another leader. If no such entry is applied in time, or if a
//! snapshot covers the index, the callback receives [`Error::StaleCommand`].
//!
//! # The life of a read
//!
//! A connection executes the read under the shared lock, and then checks [`Lease::is_valid`]. If there is no valid lease, the connection
//! waits for [`RaftRouter::read_index`]: a round of heartbeats confirms the leader's commit index, and this node applies the log up to that
//! index. While the lease is valid, no follower has applied more entries than its leader (`commit_notices`).
//!
//! A follower usually obtains the leader's index outside of Raft, and then only calls [`RaftRouter::await_committed`].
//!
//! # The life of a Peer
//!
//! `Peer::new` takes an opened `PeerStorage`, and `start` its machine. A driver calls `tick`, `step`, `propose_raft_command`, `read_index`
//! and `on_applied` in any order, and then `handle_raft_ready`. These calls continue while a write of the log is in flight. Only one thread
//! at a time may drive a Peer.
//!
//! A Peer does no I/O, and uses no clock or thread. It receives the time as [`clock::Now`], and leaves its writes to the [`LogWriter`].
//! Messages, apply tasks, reads of old entries and the steps of a snapshot's installation leave through [`Outbox`].
//!
//! The [`EventLoop`] that drives the Peers has no clock or thread either: it gets both from its [`Host`]. The store thread and the
//! simulation therefore run the same loop, and the same holds for the [`ApplyWorker`].
//! On a single node, an I/O thread that has only a few writes also runs a part of it, if no other
//! thread does (`store::runner`).
//!
//! An initial member of a cluster takes part in Raft only after enough other members have recorded it ([`Peer::is_admitted`]), and never
//! after it has lost its disk. After a power failure with `appendfsync everysec`, a Peer may have lost the tail of its log. It does not
//! vote until it has recovered the tail (`lost_tail`).
//!
//! # The life of a snapshot
//!
//! 1. Raft requests a snapshot when a follower needs entries that have been compacted.
//! 2. The leader reads the snapshot from a view of the kv engine at the last checkpoint, and streams it in chunks, separately from the Raft
//!    messages.
//! 3. The follower writes the snapshot to a file, and only then passes the `MsgSnapshot` to Raft.
//! 4. The follower holds the Ready that carries the snapshot until the installation has ended (`peer::install`). The apply worker finishes
//!    its queued work, and marks the kv engine as `Applying`. The log writer resets the log. The apply worker then replaces the records, and
//!    opens the Region's memory again.
//!
//! Until the follower has caught up, all nodes retain the log for it (`catch_up`), and the leader may apply backpressure to writes
//! (`flow_control`). A snapshot transfer continues across an election (`transfer`).

mod apply;
mod config;
mod error;
mod fatal;
mod log_writer;
mod logger;
mod peer;
mod queue;
mod shared;
mod store;
mod threads;
mod time;

pub use apply::budget::ApplyBudget;
pub use apply::checkpoint::CheckpointJob;
pub use apply::host::{Background, BackgroundStep, WorkerHost};
pub use apply::link::{ApplyMessage, WorkerLink};
pub use apply::{
    AfterTurn, Applied, ApplyTask, ApplyWorker, Callback, CommittedEntry, Configuration,
    OpenDataset, ReadCallback,
};
pub use config::{PeerConfig, SharedLimits, StoreOptions};
pub use error::{Error, Result};
pub use fatal::{fatal, on_damage, refuse_to_serve};
pub use log_writer::{GroupCommit, LogWriter};
pub use logger::region_span;
pub use peer::Peer;
pub use peer::catch_up::{CatchUpStage, CatchingUp};
pub use peer::clocks::ClockApart;
pub use peer::cut;
pub use peer::election::boot;
pub use peer::election::disk::DiskRoom;
pub use peer::membership::bootstrap::first_descriptor;
pub use peer::membership::sites::DEFAULT_SITE;
pub use peer::membership::{Member, Members};
pub use peer::parked::{HELD_TOO_LONG, LONGEST_WAIT_FOR_HOLD};
pub use peer::persist::WriteOutcome;
pub use peer::propose::{Proposal, Upkeep};
pub use peer::read::Barrier;
pub use peer::ready::Outbox;
pub use peer::status::{Leadership, PeerProgress, Role, Status};
pub use peer::step::StepResult;
pub use shared::checkpoint_hold::{CheckpointHold, HeldRegion};
pub use shared::directives::{SharedPriority, UpgradeHold};
pub use shared::gate::{BootstrapGate, BootstrapWait};
pub use shared::identity::SharedIdentity;
pub use shared::lease::{Lease, ReadLeases};
pub use shared::log_pin::LogPin;
pub use store::driver::{DriverOptions, RegionLinks};
pub use store::event_loop::EventLoop;
pub use store::host::{DiskJob, FreeSpace, Host};
pub use store::router::{GatheredProposals, RaftRouter};
pub use store::{RegionThreads, StoreThread, StoreTransport};
pub use time::LogicalTime;
pub use time::clock;
pub use time::expiry::EXPIRE_ROUNDS_PER_SECOND;
