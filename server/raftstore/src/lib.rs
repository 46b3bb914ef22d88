//! The Raft core: a Peer for each Region that this node has, and TiKV's `raft` crate for the protocol itself. A node has every Region,
//! unless `shard-replicas` is set.
//!
//! | folder | what it holds |
//! |---|---|
//! | `peer` | the Peer: proposals, reads, the lease, Ready, heartbeats, the compaction of its log |
//! | `election` | who leads: timeouts, priorities, the health of disks, voters that may have lost their log's tail |
//! | `membership` | who takes part: the bootstrap, and later membership changes |
//! | `catch_up` | members that lag: snapshots, and throttling writers for them |
//! | `memory_only` | when keys stay off the disk; Peers that have lost them |
//! | `time` | the clocks, the Region's time, and the search for expired keys |
//! | `apply` | the apply worker: executes entries, makes checkpoints, keeps memory within its limit |
//! | `store` | the store thread: its inbox and timers, and the driver of each Peer |
//!
//! # The life of a write
//!
//! 1. The Region hands a connection's pipelined batch to the [`RaftRouter`]. The batch waits in the store thread's inbox.
//! 2. The store thread drains the inbox. `Peer::propose_raft_command` checks leadership, epoch, term and disk space. It adds the time and a
//!    seed, and *proposes* all waiting batches as one entry.
//! 3. `Peer::handle_raft_ready` sends the leader's append messages. Then `PeerStorage::save_ready_state` *appends* the entry and *persists*
//!    it with one write and one fsync, for any number of clients. Several Regions share that fsync too ([`handle_raft_readies`]).
//! 4. The entry is *committed* when a quorum has persisted it. It goes to the apply worker, together with the callbacks that were
//!    registered for its term and index.
//! 5. The apply worker executes its commands on the Region's memory under the exclusive lock (*apply*), and replies. The thread that drives
//!    the Peer executes quick entries itself (`executor`).
//! 6. Changed records gather in the write set. A background checkpoint ingests them into the kv engine, together with their applied index.
//!    Then the log is compacted up to that index.
//!
//! A proposal that is refused at step 2 was certainly not appended. After step 2, the outcome is unknown until an entry at the proposal's
//! index is applied: its own, or another leader's. If that does not happen in time, or a snapshot covers the index, the callback gets
//! [`Error::StaleCommand`].
//!
//! # The life of a read
//!
//! A connection runs the read under the shared lock, and then checks [`Lease::is_valid`]. Without a lease it waits for
//! [`RaftRouter::read_index`]: a round of heartbeats confirms the leader's commit index, and this node applies the log up to it. While the
//! lease holds, no follower has executed more than its leader (`commit_notices`). A follower usually gets the leader's index from outside
//! of Raft, and then only calls [`RaftRouter::await_committed`].
//!
//! # The life of a Peer
//!
//! `Peer::new` takes an opened `PeerStorage`. A driver calls `tick`, `step`, `propose_raft_command`, `read_index` and `on_applied` in any
//! order, and then `handle_raft_ready`, from one thread at a time. A Peer uses no socket, clock or thread. Time comes in as [`clock::Now`],
//! messages and apply tasks leave through [`Outbox`], and the disk is behind `storage::engine::Engine`. So the store thread and the
//! simulation drive the same code. On a single node, an I/O thread with few writes also drives the Peer, if no other thread is doing so
//! (`drivers::DriverLock`).
//!
//! An initial member takes part only when enough others know it ([`Peer::is_admitted`]), and never after it has lost its disk. After a
//! power cut with `appendfsync everysec`, a Peer may have lost its log's tail. It votes only when it has the tail again (`lost_tail`).
//!
//! # The life of a snapshot
//!
//! Raft asks for a snapshot when a follower needs compacted entries. The leader reads it from a view of the kv engine at the last
//! checkpoint, and streams it in chunks, apart from Raft's messages. The follower writes it to a file, and only then steps the
//! `MsgSnapshot`. At the Ready that carries the snapshot, the apply worker drains, `save_ready_state` installs the file under the
//! `Applying` mark, and the Region's memory is reopened from the kv engine. Until the follower has caught up, all nodes keep the log for it
//! (`catch_up`), and the leader may throttle writers (`throttle`). A transfer survives an election (`transfer`).

mod apply;
mod catch_up;
mod config;
mod election;
mod error;
mod logger;
mod membership;
mod memory_only;
mod peer;
mod status;
mod store;
mod time;

pub use apply::{Applied, ApplyTask, Callback, CommittedEntry, OpenDataset, ReadCallback};
pub use catch_up::{CatchUpStage, CatchingUp};
pub use config::{PeerConfig, SharedLimits};
pub use election::boot;
pub use election::disk::DiskRoom;
pub use election::priority::SharedPriority;
pub use error::{Error, Result};
pub use logger::region_span;
pub use membership::bootstrap::first_descriptor;
pub use membership::{Configuration, Member, Members};
pub use peer::compact::LogPin;
pub use peer::cut;
pub use peer::lease::{Lease, ReadLeases};
pub use peer::levels::UpgradeHold;
pub use peer::parked::{HELD_TOO_LONG, LONGEST_WAIT_FOR_HOLD};
pub use peer::propose::{Proposal, Upkeep};
pub use peer::ready::{Outbox, handle_raft_readies};
pub use peer::{Peer, StepResult};
pub use status::{Leadership, PeerProgress, Role, Status};
pub use store::router::{GatheredProposals, RaftRouter};
pub use store::{RegionThreads, StoreOptions, StoreThread, StoreTransport, fatal, refuse_to_serve};
pub use time::LogicalTime;
pub use time::clock;
pub use time::clocks::ClockApart;
pub use time::expiry::EXPIRE_ROUNDS_PER_SECOND;
