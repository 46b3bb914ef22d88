//! A Region's replica on this node. All access to its memory, its log and its engines goes through [`Region`].
//!
//! | to | call | file |
//! |---|---|---|
//! | read | [`Region::read`] and its variants, or [`Region::under_lease`] with a [`CommandReader`] | `read`: the checks for linearizable reads |
//! | read as a follower | [`Region::read_as_follower`]; the leader's end is [`Region::read_index`] | `follower_reads` |
//! | try a script as a read | [`Region::try_as_read`] | `read` |
//! | write | [`Region::write`]; [`Region::submit`] from any thread; [`Region::propose`] for the server itself | `write` |
//! | wait for an element | [`Region::wait`] | `wait` |
//! | get its status | [`Region::status`] and related methods | `status` |
//! | know its slots | [`Region::shard`] | `shard` |
//! | know the cluster's members and settings | [`Root`] | `root` |
//! | control it | [`Region::checkpoint`] and related methods | `control` |
//!
//! All of these act on this node. [`crate::route`] finds the node that has to act.
//!
//! | file | what it does |
//! |---|---|
//! | [`batch`], [`failure`] | a batch of commands; the only place where an error of the Raft core or of forwarding becomes a reply |
//! | [`obstacle`], [`replica`] | the slow path of reads and writes; what it needs of the node |
//! | `reader`, `freshness` | runs reads on the memory; bounds the memory's age for stale reads |
//! | `loading`, `prefetch` | large collections and records that are only on disk, read without the lock |
//! | `long_reads`, `long_writes` | commands that go through many elements, run without the lock |
//! | `indexing`, `searches` | keeps search indexes up to date; searches that run without the lock |
//! | `script` | long scripts, tried as reads |
//! | [`gather`], `pending` | proposals of one I/O thread, handed over together; results that other callers await |
//! | `lazy_expiry`, [`cold_expiry`], [`eviction`], `uses` | removal of expired keys; eviction, and the key uses that guide it |

pub mod batch;
pub mod cold_expiry;
mod control;
pub mod eviction;
pub mod failure;
pub mod follower_reads;
mod freshness;
pub mod gather;
mod indexing;
mod lazy_expiry;
mod loading;
mod long_reads;
mod long_writes;
pub mod obstacle;
mod pending;
pub(crate) mod prefetch;
mod read;
mod reader;
pub mod replica;
mod root;
mod script;
mod searches;
mod shard;
mod status;
mod uses;
mod wait;
mod write;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use raftstore::RaftRouter;
use state_machine::Machine;
use storage::engine::Engines;
use storage::ids::RegionId;
use tokio::sync::watch;

use crate::store::{Store, pause};

pub use indexing::IndexStatus;
pub use indexing::reservation::IndexReservation;
pub use long_writes::Preparations;
pub use pending::ResponseFuture;
pub use read::ReadProof;
pub use reader::{CommandReader, OnDisk};
pub use root::Root;
pub use shard::MoveProgress;
pub use wait::{Served, WaitTimes};
pub use write::header_of;

/// A Region's replica on this node. It owns the router, the state machine and the engines.
pub struct Region {
    id: RegionId,
    store: Arc<Store>,
    router: RaftRouter,
    machine: Machine,
    engines: Engines,
    freshness: Arc<freshness::Freshness>,
    lazy_expiry: Arc<lazy_expiry::LazyExpiry>,
    turns: replica::Turns,
    indexing: indexing::Indexing,
    uses: uses::Uses,
    /// The most data that this replica has room for, if a snapshot from memory did not fit, and it still waits for one. Otherwise 0.
    pub(crate) snapshot_room_bytes: AtomicU64,
    outgoing: shard::OutgoingMove,
    has_ended: watch::Sender<bool>,
}

impl Region {
    /// The Region whose Peer `router` reaches. Its upkeep runs on the node's main thread from now on.
    pub fn start(
        store: &Arc<Store>,
        router: RaftRouter,
        machine: Machine,
        engines: Engines,
    ) -> Arc<Self> {
        let paused = Arc::downgrade(store);
        machine.follow_pause(move |logged| {
            if let Some(store) = paused.upgrade() {
                pause::learn(&store, logged);
            }
        });
        let region = Arc::new(Self {
            id: machine.shard().region(),
            outgoing: Default::default(),
            has_ended: watch::Sender::new(false),
            store: Arc::clone(store),
            router,
            machine,
            engines,
            freshness: Arc::default(),
            lazy_expiry: Arc::default(),
            turns: Default::default(),
            indexing: Default::default(),
            uses: Default::default(),
            snapshot_room_bytes: AtomicU64::new(0),
        });
        region.spawn(wait::serve_due(Arc::clone(&region)));
        region.spawn(uses::serve(Arc::clone(&region)));
        region.spawn(indexing::serve(Arc::clone(&region)));
        region
    }
}
