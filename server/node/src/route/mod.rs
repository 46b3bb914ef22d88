//! Takes a request to its Region, and to the node that leads it. During an election a request waits for a bounded time.
//!
//! | file | what it does |
//! |---|---|
//! | this one | the entry points: runs a batch, logs a request, catches up with the leaders |
//! | [`sender`], `driver` | the state machine that takes one request to its leader, without I/O; the I/O for it |
//! | `table`, `target`, `remote` | the Region of each slot; the route to a Region; the route without a replica |
//! | [`split`], `sharded` | divides a batch among the Regions and joins the replies, without I/O; the I/O for it |
//! | `order` | the steps that keep a pipeline in order across Regions |
//! | `routed_command`, `replies` | the slot of each command; the bounds of encoded replies |
//! | [`coordinator`], `script_reach` | transactions across Regions; which scripts need one |
//! | `broadcast`, [`flush`] | commands about all keys |
//! | `search` | searches over several Regions; their cursors |
//! | `catalog`, `shard_commands` | users, functions and scripts for all Regions; shard commands |
//! | [`relay`] | records of change streams, from one Region to another |
//! | `levels` | waits for a feature level |
//! | `memory_only` | the state of `memory-only` over all replicas of this node |
//! | `share` | the slots that this node answers for, to clients of Redis Cluster |
//! | `serve` | the leader's end: batches that another node forwards |
//! | `wait`, [`watch`] | blocking commands; WATCH, and the transactions that depend on it |
//! | `running_script` | SCRIPT KILL and related commands, through any node |

mod broadcast;
mod catalog;
pub mod coordinator;
mod driver;
pub mod flush;
mod levels;
mod memory_only;
mod order;
pub mod relay;
mod remote;
pub mod replies;
mod routed_command;
mod running_script;
mod script_reach;
mod search;
pub mod sender;
mod serve;
mod shard_commands;
mod sharded;
mod share;
pub mod split;
mod table;
mod target;
mod wait;
pub mod watch;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use base::session::Reads;
use bytes::{Bytes, BytesMut};
use futures_util::future::{LocalBoxFuture, join_all};
use state_machine::{RequestKind, framing};
use storage::ids::{FIRST_REGION, StoreId};
use storage::level::{Level, PREVIOUS};
use storage::proto::command::{RaftCmdResponse, Request};

use crate::region::batch::{CommandBatch, response_of};
use crate::region::failure::{self, AGAIN, Failure, Refusal};
use crate::region::{Region, Root};
use crate::store::{Store, unreadable};
use coordinator::Coordinator;
use driver::Sender;
use sender::{Destination, Purpose};

pub use remote::RemoteRegion;
pub use shard_commands::shard_request;
pub use target::Target;
pub use wait::TrailingWrites;

/// The result of a batch. The response has one reply for each command, in order. If the request `may_stop_early`, the last commands may
/// have no reply. They then have had no effect.
pub type RouteResult = Result<RaftCmdResponse, Failure>;

/// How long a check of a Region's data waits for a writer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// The Regions of a node. Clones share them.
#[derive(Clone)]
pub struct Regions {
    store: Arc<Store>,
    root: Root,
    to_root: Target,
    table: Arc<table::RegionTable>,
    hosted_watches: Arc<watch::HostedWatches>,
    kept_scripts: Arc<catalog::KeptScripts>,
    remote_waiters: Arc<wait::RemoteWaiters>,
    shares: Arc<share::Shares>,
    coordinator: Arc<Coordinator>,
    reach_cache: Arc<script_reach::ScriptReachCache>,
    cursors: Arc<search::Cursors>,
    /// The search indexes were complete at some time since the start.
    had_indexes_built: Arc<AtomicBool>,
}

impl Regions {
    /// The Regions of a node that has only the Root so far.
    pub fn new(store: &Arc<Store>, root: Arc<Region>) -> Self {
        let regions = Self {
            store: Arc::clone(store),
            root: Root::new(Arc::clone(&root)),
            to_root: Target::Replica(Arc::clone(&root)),
            table: Arc::default(),
            hosted_watches: Arc::default(),
            kept_scripts: Arc::default(),
            remote_waiters: Arc::default(),
            shares: Arc::default(),
            coordinator: Arc::default(),
            reach_cache: Arc::default(),
            cursors: Arc::default(),
            had_indexes_built: Arc::default(),
        };
        regions.add(root);
        regions
    }

    /// Whether this node was removed from the cluster, as its log or another node says.
    pub fn was_removed(&self) -> bool {
        self.root.members().excludes(self.store.id)
            || self.store.transport().is_some_and(|it| it.is_expelled())
    }

    /// For how long a read or write of this node's disk has been hanging; 0 if none is.
    pub fn disk_hang_ms(&self) -> u64 {
        let hangs_ms = self.each().into_iter().map(|it| it.disk_hang_ms());
        hangs_ms.max().unwrap_or(0)
    }

    /// Runs a batch of a client's commands, on whichever nodes lead their Regions.
    pub async fn run(&self, batch: &CommandBatch, reads: Reads) -> RouteResult {
        if !self.is_sharded()
            && !(batch.properties.searches || batch.request.checks_users)
            && self.root.can_write_at_once(batch)
            && let Some(answer) = self.if_final(self.root.write_at_once(batch.clone()).await)
        {
            return answer;
        }
        self.run_routed(batch, reads).await
    }

    /// Boxed, so that the future of a plain write stays small, and the crates above do not compile routing again.
    fn run_routed<'r>(
        &'r self,
        batch: &'r CommandBatch,
        reads: Reads,
    ) -> LocalBoxFuture<'r, RouteResult> {
        match self.is_sharded() {
            _ if batch.request.checks_users => Box::pin(self.forward_whole(batch)),
            _ if search::is_for_node(batch) => Box::pin(self.search(batch, reads)),
            true => Box::pin(self.run_sharded(batch, reads)),
            false => Box::pin(self.run_unsharded(batch, reads)),
        }
    }

    /// The result of a write that its Region took at once. `None` if the write had no effect, and another attempt may succeed.
    #[inline]
    fn if_final(&self, outcome: raftstore::Result<RaftCmdResponse>) -> Option<RouteResult> {
        match outcome.map_err(Failure::from) {
            Ok(RaftCmdResponse {
                elsewhere: Some(refusal),
                ..
            }) => {
                self.learn(&refusal.owners);
                None
            }
            Ok(response) if response.pause.is_some() || response.is_postponed => None,
            Ok(response) => Some(Ok(response)),
            Err(Failure::Unknown) => Some(Err(Failure::Unknown)),
            Err(_) => None,
        }
    }

    /// Runs a batch in one Region, with as many attempts as it takes.
    async fn send(&self, batch: &CommandBatch, to: Destination, reads: Reads) -> RouteResult {
        let mut sender = Sender::new(Cow::Borrowed(batch), Purpose::Commands(reads), to, self);
        match self.send_commands(&mut sender, reads).await {
            // The leader has refused the whole batch. Its commands are sent singly, because some may fit.
            Err(Failure::Refused(refusal)) if is_of_some_commands(&refusal, batch) => {
                Ok(response_of(Box::pin(self.run_each(batch)).await))
            }
            answer => answer,
        }
    }

    /// Puts a request without data commands into the Root's log, from any node. A change of users or settings reaches all Regions.
    pub async fn log(&self, request: Request) -> RouteResult {
        let changes_catalog = matches!(
            RequestKind::of(&request),
            RequestKind::Users(_) | RequestKind::Settings(_)
        );
        let response = self.send_internal(FIRST_REGION, request).await?;
        if changes_catalog {
            self.pass_change_on().await?;
        }
        Ok(response)
    }

    /// Tries once to have `leader` propose the server's own request. See [`Region::propose`].
    pub async fn propose_at(&self, leader: Option<StoreId>, request: Request) -> RouteResult {
        let leader = leader.ok_or(AGAIN)?;
        if leader == self.store.id {
            return Ok(self.root.propose(request).await?);
        }
        let transport = self.store.transport().ok_or(AGAIN)?;
        Ok(transport.forward(leader, request).await?)
    }

    /// Ready when this node's memory reflects everything that was acknowledged anywhere before this call.
    pub async fn catch_up(&self) -> Result<(), Failure> {
        self.catch_up_in(&self.root).await?;
        if !self.is_sharded() {
            return Ok(());
        }
        let others = self.others_in_use().await?;
        let replicas = others.iter().filter_map(Target::replica);
        let caught_up = join_all(replicas.map(|region| self.catch_up_in(region))).await;
        caught_up.into_iter().try_for_each(ok_if_ended)
    }

    /// Like [`Self::catch_up`], for one Region.
    pub async fn catch_up_in(&self, region: &Arc<Region>) -> Result<(), Failure> {
        let target = Target::Replica(Arc::clone(region));
        self.retry_at_leader(&target, |_| async { Ok(region.barrier().await?) })
            .await
    }

    /// Whether the data of this node would fit into a cache of `limit` bytes. False also if a Region is busy, or its size is not known.
    pub async fn data_fits(&self, limit: u64) -> bool {
        let bytes = |it: &Arc<Region>| it.try_memory(LOCK_TIMEOUT)?.data_limit().bytes_as_cache();
        let fits = || {
            self.each()
                .iter()
                .map(bytes)
                .sum::<Option<u64>>()
                .is_some_and(|all| all <= limit)
        };
        // This node may lag in the Regions that it does not lead.
        fits() && self.catch_up().await.is_ok() && fits()
    }

    /// The Regions besides the Root. Skips a Region with no slots, no incoming slots and no leader: it is about to begin or end.
    async fn others_in_use(&self) -> Result<Vec<Target>, Failure> {
        let (mut others, root) = (self.all_listed().await?.split_off(1), self.root.shard());
        others.retain(|it| {
            it.leader().is_some()
                || !root.map().is_free(it.id())
                || !root.owners().slots_of(it.id()).is_empty()
        });
        Ok(others)
    }

    /// The Regions that the Root lists, once this node has a route to each.
    async fn all_listed(&self) -> Result<Vec<Target>, Failure> {
        let (mut changes, hold) = (self.subscribe(), self.store.election_hold());
        loop {
            let listed: Option<Vec<_>> = self
                .root
                .shard()
                .map()
                .region_ids()
                .map(|id| self.target(id))
                .collect();
            if let Some(regions) = listed {
                return Ok(regions);
            }
            if tokio::time::timeout(hold, changes.changed()).await.is_err() {
                return Err(Failure::Refused(Refusal::NoLeader(hold)));
            }
        }
    }

    /// Runs the commands of a batch one after the other; each gets its own outcome.
    async fn run_each(&self, batch: &CommandBatch) -> Bytes {
        let mut replies = BytesMut::new();
        for args in framing::iter(&batch.request.commands) {
            let single = batch.only(&args.unwrap_or_else(unreadable));
            let reads = match single.reads_only() && single.request.tracks_reads {
                true => Reads::Here,
                false => Reads::Leader,
            };
            match Box::pin(self.run(&single, reads)).await {
                Ok(response) => replies.extend_from_slice(&response.replies),
                Err(failure) => replies.extend_from_slice(&failure::replies(&failure, 1)),
            }
        }
        replies.freeze()
    }
}

/// Counts it as success if the Region has ended, or its replica is leaving this node.
fn ok_if_ended(result: Result<(), Failure>) -> Result<(), Failure> {
    match result {
        Err(Failure::Elsewhere) => Ok(()),
        result => result,
    }
}

/// Whether only some commands of a batch may have caused its refusal.
fn is_of_some_commands(refusal: &Refusal, batch: &CommandBatch) -> bool {
    let is_divisible = batch.has_several() && batch.request.transaction.is_none();
    match refusal {
        Refusal::Remote(_) => is_divisible && Level(batch.request.needs_level) > PREVIOUS,
        _ => is_divisible && refusal.is_for_lack_of_room(),
    }
}
