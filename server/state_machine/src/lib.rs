//! The replicated state machine: it executes the commands of committed Raft log entries on the in-memory data of a Region (a shard with its
//! own Raft group).
//!
//! `raftstore` passes each committed entry to a [`Machine`]. The machine runs the handlers of `commands` and the scripts of `lua` on the
//! Region's dataset, which `keyspace` provides.
//!
//! Execution is deterministic: the time and the random seed come only from the entry's header. There are two kinds of errors. An error of a
//! command is that command's reply, and is the same on every replica. An error returned by this crate is fatal, because a replica that
//! cannot execute an entry must not skip it.
//!
//! | Module | Contents |
//! |---|---|
//! | `entry` | Decodes an entry and starts its execution |
//! | `request` | The kinds of requests, their framing, and how the outcome of a request is found in the log |
//! | `call`, [`transaction`], `script` | Execution of a single command; of MULTI and EXEC; of scripts and functions |
//! | [`waits`] | Blocked clients |
//! | `events`, [`backlog`] | The output of an entry: events, messages and invalidations; the replication stream for Redis replicas |
//! | `memory`, [`preparation`] | Memory limits and disk reads; speculative execution of long writes |
//! | `cross_region` | Cross-Region transactions: their execution on a private dataset, and the steps of their commit |
//! | `memory_only` | Memory-only mode: recovering replicas (*witnesses* in the code), and the Reset after a majority has lost its keys |
//! | `outboxes` | Which records of change streams wait for another Region |
//! | `definitions` | How the catalog and the state of sharding survive a Reset |
//! | `admin` | Entries that change how the Region operates: pauses, settings, users, REPLICAOF and sharding |

pub mod backlog;
pub mod preparation;
pub mod transaction;
pub mod waits;

mod admin;
mod call;
mod cross_region;
mod definitions;
mod entry;
mod events;
mod memory;
mod memory_only;
mod outboxes;
mod request;
mod script;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use base::acl::databases::DbCount;
use base::acl::{CommandDirectory, Users};
use base::notify::tracking::Tracking;
use base::stats::Stats;
use bytes::BytesMut;
use os::notifier;

use commands::error::CommandResult;
use commands::spec::Flags;
use commands::table::data_commands;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

use keyspace::dataset::{Ahead, Dataset, LargeSlots, Taken, Txn, WARM_KEYS};
use resp::{Protocol, Writer};
use smallvec::SmallVec;
use storage::ids::{DB_COUNT, DbIndex, LogIndex, Term};
use storage::level::{self, Level};
use storage::proto::command::{Origin, RaftCmdResponse, Request, RequestHeader, Upload};
use storage::proto::shard::Elsewhere;
use storage::proto::store::{ClusterSettings, Pause};

use tokio::sync::{Notify, watch};

use backlog::Backlog;

use waits::blocked_clients::EntryWaiters;

pub use admin::pause::counts_as_write;
pub use admin::primary::Replicated;
pub use call::{ApplyContext, Call, Ran, ReadEffects};
pub use cross_region::run::{PrivateEffects, PrivateOutcome, PrivateRun, RunEffects};
pub use entry::decode_entry;
pub use events::history::{
    EventHistory, HistoryPage, HistoryRecord, RETENTION_LASTS, RetentionOptions,
};
pub use events::{EventQueue, RegionEvent, TakenEvents};
pub use memory::bounds::FULL_BYTES;
pub use memory::clearing;
pub use memory::early_reads::KeyReader;
pub use memory::evictor::{Eviction, Evictor};
pub use memory::pressure::Pressure;
pub use memory::read_ahead::{DiskRead, PARALLEL_READS, ReadAhead};
pub use memory_only::{KeyState, MemoryOnly, MemoryOnlyStatus, SaveGuard};
pub use request::RequestKind;
pub use request::framing;
pub use request::kept_replies::KeptReplies;
pub use request::pending_requests::{Outcome, PendingRequest, PendingRequests};
pub use request::reach::{CROSS_SLOT, Reach, have_one_hash_tag};
pub use request::unix_time;
pub use script::called::{AllCalled, CommandFigures, error_code};
pub use script::caller::Caller;
pub use script::long_run::{LongRead, LongRun, RunningScript};
pub use script::renames::Renames;
pub use script::runnable::{declares_no_writes, shuns_cluster, source_of};
pub use script::undo::is_undone;
pub use script::{LongReadPolicy, most_fuel};
pub use waits::Waits;

/// From this many commands on, it pays to prefetch their keys together.
pub const WARM_FROM: usize = 4;

/// Executes entries on a Region's memory. Clones share it.
#[derive(Clone)]
pub struct Machine {
    dataset: Arc<RwLock<Dataset>>,
    /// Whether some keys may be only on disk, as of the last slice of upkeep.
    cold: Arc<AtomicBool>,
    large_slots: Arc<LargeSlots>,
    last_begun: Arc<Mutex<(LogIndex, Term)>>,
    /// The highest level seen in force.
    level: Arc<AtomicU32>,
    reserved_bytes: Arc<AtomicUsize>,
    pending_requests: Arc<PendingRequests>,
    kept_replies: Arc<KeptReplies>,
    pressure: Arc<Pressure>,
    long_run: Arc<LongRun>,
    called: Arc<AllCalled>,
    waits: Arc<Waits>,
    events: Arc<EventQueue>,
    pause_hook: Arc<admin::pause::PauseHook>,
    tracking: Arc<Tracking>,
    users: Arc<CommandDirectory>,
    applied_users: Arc<ArcSwap<Users>>,
    shard: Arc<admin::shard::PublishedShard>,
    commits: Arc<cross_region::PublishedCommits>,
    outboxes: Arc<outboxes::PublishedOutboxes>,
    settings: Arc<watch::Sender<Arc<ClusterSettings>>>,
    stats: Arc<Stats>,
    has_primary: Arc<AtomicBool>,
    primary_changed: Arc<Notify>,
    indexed_fields: Arc<AtomicUsize>,
    indexes_changed: Arc<Notify>,
    /// The memory of the labels after the last entry.
    label_bytes: Arc<AtomicU64>,
    backlog: Arc<Backlog>,
    memory_only: Arc<MemoryOnly>,
}

/// How long a writer keeps new readers out while it waits for the lock. Then it checks whether a long script holds the lock.
const WRITER_TIMEOUT: Duration = Duration::from_millis(20);

impl Machine {
    /// A machine over the Region's memory.
    pub fn new(dataset: Arc<RwLock<Dataset>>) -> Self {
        let has_primary = dataset.read().primary().is_some();
        let indexed_fields = dataset.read().databases().most_fields();
        let large_slots = Arc::clone(dataset.read().work().large_slots());
        let events = Arc::new(EventQueue::of(&dataset.read()));
        let settings = Arc::new(dataset.read().catalog().settings().clone());
        let shard = Arc::new(admin::shard::PublishedShard::of(&dataset.read()));
        let commits = Arc::new(cross_region::PublishedCommits::of(&dataset.read()));
        let outboxes = Arc::new(outboxes::PublishedOutboxes::of(&dataset.read()));
        let kept_replies = Arc::<KeptReplies>::default();
        kept_replies.begin_after(&dataset.read());
        let memory_only = Arc::<MemoryOnly>::default();
        memory_only.note(&dataset.read());
        Self {
            dataset,
            kept_replies,
            memory_only,
            shard,
            commits,
            outboxes,
            has_primary: Arc::new(has_primary.into()),
            primary_changed: Arc::default(),
            indexed_fields: Arc::new(indexed_fields.into()),
            indexes_changed: Arc::default(),
            label_bytes: Arc::default(),
            backlog: Arc::default(),
            cold: Arc::new(AtomicBool::new(true)),
            large_slots,
            last_begun: Arc::default(),
            level: Arc::default(),
            reserved_bytes: Arc::default(),
            pending_requests: Arc::default(),
            pressure: Arc::default(),
            long_run: Arc::default(),
            called: Arc::default(),
            waits: Arc::default(),
            events,
            pause_hook: Arc::default(),
            tracking: Arc::default(),
            users: Arc::default(),
            applied_users: Arc::default(),
            settings: Arc::new(watch::Sender::new(settings)),
            stats: Arc::default(),
        }
    }

    /// Makes the machine recognise, in the log, the requests that its node has forwarded.
    pub fn recognising(self, pending_requests: PendingRequests) -> Self {
        Self {
            pending_requests: Arc::new(pending_requests),
            ..self
        }
    }

    /// Makes the machine keep `users` up to date with the Region's memory.
    pub fn with_users(self, users: CommandDirectory) -> storage::Result<Self> {
        let machine = Self {
            users: Arc::new(users),
            ..self
        };
        machine.note_users(&machine.dataset.read())?;
        Ok(machine)
    }

    /// Creates the machine of another Region of this node. This one is the Root's.
    pub fn beside(
        &self,
        dataset: Dataset,
        pending_requests: PendingRequests,
        is_placed: bool,
    ) -> storage::Result<Self> {
        let machine = Self {
            events: Arc::new(self.events.beside(&dataset, is_placed)),
            pressure: Arc::new(self.pressure.beside(is_placed)),
            memory_only: Arc::new(self.memory_only.beside(&dataset)),
            called: Arc::clone(&self.called),
            tracking: Arc::clone(&self.tracking),
            users: Arc::clone(&self.users),
            stats: Arc::clone(&self.stats),
            ..Self::new(Arc::new(RwLock::new(dataset))).recognising(pending_requests)
        };
        machine.note_users(&machine.dataset.read())?;
        Ok(machine)
    }

    /// Makes the machine record its measurements in `stats`.
    pub fn with_stats(self, stats: Arc<Stats>) -> Self {
        Self { stats, ..self }
    }

    /// This node's statistics.
    #[inline]
    pub fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    /// The users that this node knows.
    #[inline]
    pub fn users(&self) -> &Arc<CommandDirectory> {
        &self.users
    }

    /// The pending requests that this node has forwarded.
    pub fn pending_requests(&self) -> &Arc<PendingRequests> {
        &self.pending_requests
    }

    /// The responses kept for nodes without a replica.
    pub fn kept_replies(&self) -> &KeptReplies {
        &self.kept_replies
    }

    /// How much the data exceeds its limit.
    pub fn pressure(&self) -> &Pressure {
        &self.pressure
    }

    /// The Region's memory. Readers share the lock; writers use [`Self::change`].
    pub fn dataset(&self) -> &Arc<RwLock<Dataset>> {
        &self.dataset
    }

    /// Takes the Region's lock exclusively. Waits for a long read-only script first.
    pub fn change(&self) -> RwLockWriteGuard<'_, Dataset> {
        loop {
            self.long_run.wait();
            if let Some(dataset) = self.dataset.try_write_for(WRITER_TIMEOUT) {
                return dataset;
            }
        }
    }

    /// Takes the exclusive lock on a thread that serves clients. Fails during a long script: the thread must stay free for SCRIPT KILL.
    pub fn change_unless_busy(&self) -> CommandResult<RwLockWriteGuard<'_, Dataset>> {
        loop {
            self.long_run.check(Duration::ZERO)?;
            if let Some(dataset) = self.dataset.try_write_for(WRITER_TIMEOUT) {
                return Ok(dataset);
            }
        }
    }

    /// Takes the exclusive lock if readers release it within `timeout`. `None` at once while a long script reads.
    pub fn try_change(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, Dataset>> {
        if self.long_run.reads() {
            return None;
        }
        self.dataset.try_write_for(timeout)
    }

    /// The long-running script, if any.
    pub fn long_run(&self) -> &LongRun {
        &self.long_run
    }

    /// The blocked clients.
    pub fn waits(&self) -> &Arc<Waits> {
        &self.waits
    }

    /// The events and messages for subscribers.
    pub fn events(&self) -> &EventQueue {
        &self.events
    }

    /// The keys that this node's tracking clients cache.
    pub fn tracking(&self) -> &Arc<Tracking> {
        &self.tracking
    }

    /// Whether this node has tracking clients, or subscribers that wait for events or messages.
    pub fn has_listeners(&self) -> bool {
        self.tracking.is_any() || self.events.are_awaited()
    }

    /// Statistics of the commands that scripts have called.
    pub fn called(&self) -> &Arc<AllCalled> {
        &self.called
    }

    /// The level in force: see [`storage::level`]. Takes no lock once this version's newest level is in force.
    pub fn level(&self) -> Level {
        let known = Level(self.level.load(Ordering::Relaxed));
        if known == level::NEWEST {
            return known;
        }
        let level = self.dataset.read().level();
        self.level.store(level.0, Ordering::Relaxed);
        level
    }

    /// Whether this level is known to be in force. Never waits for the lock.
    pub fn has_level(&self, level: Level) -> bool {
        if self.level.load(Ordering::Relaxed) < level.0
            && let Some(dataset) = self.dataset.try_read()
        {
            self.level.store(dataset.level().0, Ordering::Relaxed);
        }
        self.level.load(Ordering::Relaxed) >= level.0
    }

    /// The last entry whose commands have begun to run in this process. No reply has left for a later one. Every read from now on sees
    /// all of it, because an entry holds the lock to its end.
    pub fn last_begun(&self) -> (LogIndex, Term) {
        *self.last_begun.lock()
    }

    /// Whether some keys may be only on disk. Takes no lock, because writers hold the Region's lock for a whole entry.
    pub fn may_be_cold(&self) -> bool {
        self.cold.load(Ordering::Relaxed)
    }

    /// The flag behind [`Self::may_be_cold`].
    pub fn cold_flag(&self) -> &Arc<AtomicBool> {
        &self.cold
    }

    /// Updates the cold flag. Call it under the lock, after dropping or loading objects.
    pub fn note_cold(&self, dataset: &Dataset) {
        self.cold.store(dataset.has_cold_keys(), Ordering::Relaxed);
    }

    /// The slots in which commands may take long. Takes no lock.
    #[inline]
    pub fn large_slots(&self) -> &LargeSlots {
        &self.large_slots
    }

    /// Whether the Region copies a Redis server, so that clients may not write. Takes no lock.
    #[inline]
    pub fn has_primary(&self) -> bool {
        self.has_primary.load(Ordering::Relaxed)
    }

    /// Waits until the Region has a primary. Only one task may call it.
    pub async fn until_primary(&self) {
        while !self.has_primary() {
            self.primary_changed.notified().await;
        }
    }

    fn note_primary(&self, dataset: &Dataset) {
        self.has_primary
            .store(dataset.primary().is_some(), Ordering::Relaxed);
        self.primary_changed.notify_one();
    }

    /// Waits until the search indexes may have new work. Only one task may call it.
    pub async fn until_indexes_lag(&self) {
        self.indexes_changed.notified().await;
    }

    /// Wakes [`Self::until_indexes_lag`].
    pub fn wake_indexes(&self) {
        self.indexes_changed.notify_one();
    }

    /// Whether any database has a search index. Takes no lock.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        self.most_indexed_fields() > 0
    }

    /// Whether the Region has a search index or labels. Takes no lock.
    pub fn has_index_memory(&self) -> bool {
        self.has_indexes() || self.label_bytes.load(Ordering::Relaxed) > 0
    }

    /// At least the number of fields in all search indexes. Takes no lock.
    #[inline]
    pub fn most_indexed_fields(&self) -> usize {
        self.indexed_fields.load(Ordering::Relaxed)
    }

    #[inline]
    fn note_indexes(&self, dataset: &Dataset) {
        let label_bytes = dataset.label_bytes();
        if label_bytes != self.label_bytes.load(Ordering::Relaxed) {
            self.label_bytes.store(label_bytes, Ordering::Relaxed);
            dataset.report_memory();
            self.indexes_changed.notify_one();
        }
        // Also the last index leaves something to clear away.
        if dataset.has_indexes() || self.has_indexes() {
            self.indexed_fields
                .store(dataset.databases().most_fields(), Ordering::Relaxed);
            self.indexes_changed.notify_one();
        }
    }

    /// The stream for Redis replicas.
    pub fn backlog(&self) -> &Arc<Backlog> {
        &self.backlog
    }

    /// Updates the machine after a snapshot or a Reset has replaced the Region's memory. Call it under the lock.
    pub fn note_replaced(&self, dataset: &Dataset) -> storage::Result<()> {
        self.memory_only.note(dataset);
        if dataset.omits_values() {
            // The values came from memory. No fill may begin before the Peer has decided.
            self.memory_only.allow_omitting(true);
        }
        self.tracking.replaced();
        self.events.skip_to(dataset);
        self.kept_replies.begin_after(dataset);
        self.backlog.end();
        self.note_commits(dataset);
        self.outboxes.note(dataset);
        self.note_indexes(dataset);
        self.note_shard(dataset);
        self.note_catalog(dataset);
        self.note_users(dataset)
    }

    /// Publishes the catalog, except for the users.
    fn note_catalog(&self, dataset: &Dataset) {
        self.note_primary(dataset);
        self.note_pause(dataset);
        self.note_settings(dataset);
    }
}

/// Responses leave after this many commands of an entry. So clients get their replies while the rest is executed, and a thread is not woken
/// for each reply.
const COMMANDS_PER_ANSWER: usize = 128;

/// A command of an entry: which request it belongs to, and its arguments.
type DecodedCommand<'a> = (usize, framing::Arguments<'a>);

/// The requests of one entry, being executed.
struct Execution<'d, 'a> {
    machine: &'a Machine,
    header: &'a RequestHeader,
    txn: Txn<'d>,
    context: ApplyContext<'a>,
    /// The replies of the present request.
    replies: BytesMut,
    /// The present request has found nothing, and stays blocked.
    still_waits: bool,
    /// The blocked clients that follow the present request in the entry.
    standby: EntryWaiters,
    /// Set if the present request has changed the pause, or was held back by it.
    pause: Option<Pause>,
    /// The present request is refused, because of its slots.
    elsewhere: Option<Box<Elsewhere>>,
    /// The rest of the present request is left to a later entry.
    has_stopped: bool,
    /// Where the reply of the present script or transaction begins, if that can be undone.
    undoable_from: Option<usize>,
    /// A script of the present request needs other slots. The commands after it must not overtake it.
    has_strayed: bool,
    /// Commands executed since responses last left.
    executed: usize,
    answers: EntryResponses<'a>,
}

/// The responses to the requests of an entry, on their way to the senders.
struct EntryResponses<'a> {
    answer: Option<&'a mut (dyn FnMut(RaftCmdResponse) + 'a)>,
    pending_requests: &'a PendingRequests,
    recognised: request::pending_requests::Recognised,
    /// Not given to `answer` yet.
    waiting: Vec<RaftCmdResponse>,
    /// The number of requests executed.
    done: usize,
}

impl EntryResponses<'_> {
    fn push(&mut self, response: RaftCmdResponse) {
        self.pending_requests
            .deliver(&self.recognised, self.done, &response);
        self.done += 1;
        if self.answer.is_some() {
            self.waiting.push(response);
        }
    }

    fn leave(&mut self) {
        if let Some(answer) = &mut self.answer {
            notifier::together(|| self.waiting.drain(..).for_each(answer));
        }
    }
}

impl Execution<'_, '_> {
    /// Executes all commands in order, a window at a time. The data for a whole window is prefetched into the processor's caches.
    fn run(mut self, requests: &[Request]) -> storage::Result<()> {
        let mut window: SmallVec<DecodedCommand<'_>, WARM_KEYS> = SmallVec::new();
        let mut current = 0;
        self.end_atomic_unit()?;
        for (number, request) in requests.iter().enumerate() {
            let after = &requests[number + 1..];
            let has_blocked_clients = after.first().is_some_and(|next| next.waiting.is_some());
            let (kind, meets_pause) = (RequestKind::of(request), self.meets_pause(request));
            let is_elsewhere = !self.txn.dataset().accepts(request);
            if has_blocked_clients
                || meets_pause
                || is_elsewhere
                || !matches!(kind, RequestKind::Commands | RequestKind::Removal)
            {
                self.execute(requests, &mut window, &mut current)?;
                for request in &requests[current..number] {
                    self.respond(request)?;
                }
                current = number;
                if !matches!(kind, RequestKind::Waiting(_)) {
                    self.standby = EntryWaiters::of(after, self.txn.level());
                }
                match kind {
                    RequestKind::Waiting(_) => self.serve(request)?,
                    RequestKind::Pause(change) => self.answer_with_pause(Some(change)),
                    _ if is_elsewhere => {
                        self.elsewhere = Some(self.txn.dataset().shard().refusal(request))
                    }
                    _ if meets_pause => self.answer_with_pause(None),
                    RequestKind::Shard(shard_command) => self.shard_command(shard_command)?,
                    RequestKind::CommitStep(step) => self.commit_step(request, step)?,
                    RequestKind::Settings(changes) => self.change_settings(changes),
                    RequestKind::Transaction(transaction) => {
                        self.transaction(request, transaction)?
                    }
                    RequestKind::Users(change) => self.replace_users(change)?,
                    RequestKind::Upload(upload) => self.upload(request, upload)?,
                    RequestKind::Primary(entry) => self.replication_entry(request, entry)?,
                    RequestKind::Commands | RequestKind::Removal => {
                        self.commands_beside_blocked_clients(request)?
                    }
                    RequestKind::Membership(_) | RequestKind::Cut | RequestKind::Call => {
                        let detail = format!("a request of the kind {kind:?}");
                        return Err(storage::Error::corrupt("Raft entry", detail));
                    }
                }
                continue;
            }
            for args in framing::iter(&request.commands) {
                window.push((number, args?));
                if window.len() == WARM_KEYS {
                    self.execute(requests, &mut window, &mut current)?;
                }
            }
        }
        self.execute(requests, &mut window, &mut current)?;
        for request in &requests[current.min(requests.len())..] {
            self.respond(request)?;
        }
        self.machine
            .reserved_bytes
            .fetch_add(self.txn.reserved_bytes(), Ordering::Relaxed);
        self.send_answers();
        Ok(())
    }

    fn send_answers(&mut self) {
        // Before the replies leave: a client may write as soon as its deletion is acknowledged, and must find the freed room.
        self.machine.pressure.check(self.txn.dataset());
        if self.machine.is_sharded() {
            // Catalog commands and flushes change the sharding state too.
            self.machine.note_shard(self.txn.dataset());
        }
        self.answers.leave();
    }

    fn execute(
        &mut self,
        requests: &[Request],
        window: &mut SmallVec<DecodedCommand<'_>, WARM_KEYS>,
        current: &mut usize,
    ) -> storage::Result<()> {
        if window.len() >= WARM_FROM {
            // Prefetching a wrong key does no harm.
            self.txn.select(database(requests[window[0].0].db)?);
            self.txn
                .warm_commands(window.iter().filter_map(|(_, args)| ahead(args)));
            if let Some((key, taken)) = taken_by(window) {
                self.txn.warm_taken(key, taken, window.len());
            }
        }
        self.executed += window.len();
        for &(number, ref args) in window.iter() {
            while *current < number {
                self.respond(&requests[*current])?;
                *current += 1;
            }
            let request = &requests[number];
            if self.leaves_out(request) {
                continue;
            }
            self.command(request, request.db, args)?;
            self.end_atomic_unit()?;
            self.serve_readers()?;
        }
        window.clear();
        if self.executed >= COMMANDS_PER_ANSWER {
            self.executed = 0;
            self.send_answers();
        }
        Ok(())
    }

    /// Ends an atomic unit: change streams get its records, and Redis replicas execute all writes since the last call atomically.
    #[inline]
    fn end_atomic_unit(&mut self) -> storage::Result<()> {
        if self.txn.record_captured()? {
            self.context.invalidations.notify(&mut self.txn);
        }
        self.txn.begin_atomic_unit();
        if let Some(effects) = self.context.effects {
            let mut effects = effects.borrow_mut();
            effects.add_side_effects(&mut self.txn);
            effects.end_atomic_unit();
        }
        Ok(())
    }

    /// Finishes an executed request, and builds its response if one is needed.
    fn respond(&mut self, request: &Request) -> storage::Result<()> {
        self.end_atomic_unit()?;
        self.context.invalidations.by(request.client).announce();
        self.has_strayed = false;
        let is_postponed = std::mem::take(&mut self.has_stopped) && self.replies.is_empty();
        if self.context.makes_replies {
            let replies = self.replies.split().freeze();
            let mut response = RaftCmdResponse {
                replies,
                db: request.db,
                is_postponed,
                still_waits: std::mem::take(&mut self.still_waits),
                events_index: self.context.events.newest().get(),
                pause: self.pause.take().map(Box::new),
                elsewhere: self.elsewhere.take(),
                newer_batch: self.txn.dataset().commits().newer_batch(request),
                ..RaftCmdResponse::default()
            };
            if let Some(origin) = with_forward_session(request).filter(|_| !response.still_waits) {
                let applied = self.txn.dataset().apply_state();
                response.index = applied.applied_index;
                let kept = &self.machine.kept_replies;
                kept.keep(origin, applied.applied_term, &response);
            }
            self.answers.push(response);
        } else {
            self.replies.clear();
        }
        Ok(())
    }

    /// Adds a part to an upload, or executes the command that completes it. Writes no reply if the upload is lost.
    fn upload(&mut self, request: &Request, upload: &Upload) -> storage::Result<()> {
        self.txn.select(database(request.db)?);
        let args = framing::iter(&request.commands)
            .next()
            .transpose()?
            .unwrap_or_default();
        if upload.completes {
            if self.txn.use_upload(upload.id, upload.offset) {
                self.command(request, request.db, &args)?;
                self.txn.end_upload();
            }
        } else if let [_, key, part] = args[..]
            && self.txn.add_to_upload(upload.id, key, upload.offset, part)
        {
            Writer::new(&mut self.replies, Protocol::Resp2).ok();
        }
        Ok(())
    }

    fn command(&mut self, request: &Request, db: u32, args: &[&[u8]]) -> storage::Result<()> {
        self.txn.select(database(db)?);
        self.txn.set_touching(!request.no_touch);
        self.txn.set_delivery_ms(began_ms(request));
        let call = Call::of(args)?;
        let spec = &call.command.spec;
        if spec.level > self.txn.level() {
            let detail = format!("{} at level {}", spec.name, self.txn.level());
            return Err(storage::Error::corrupt("Raft entry", detail));
        }
        if self.refuses_links(request, call)? {
            return Ok(());
        }
        let is_undoable = call.runs_script()
            && self.undoable_from.is_none()
            && (script::undo::applies_at_limits(self.txn.dataset())
                || script::undo::applies_to(self.txn.dataset()));
        if is_undoable {
            self.begin_undoable(script::undo::Unit::Script);
        }
        let held_bytes = self.replies.len();
        let mut out = Writer::new(&mut self.replies, protocol(request.protocol));
        let tracking_client = self.context.invalidations.tracking_client_of(request);
        let context = ApplyContext {
            lack: request.lack(),
            databases: DbCount::of(request),
            user: &request.user,
            renames: Some(&request.renames),
            invalidations: self
                .context
                .invalidations
                .by(request.client)
                .kept_by(&tracking_client),
            ..self.context
        };
        let sees_expired = request.imports && spec.flags.has(Flags::WRITE);
        if sees_expired {
            self.txn.show_expired(true);
        }
        call.apply_bounded((request, held_bytes), &mut self.txn, &context, &mut out)?;
        if sees_expired {
            self.txn.show_expired(false);
        }
        if is_undoable {
            self.end_undoable()?;
        }
        Ok(())
    }
}

/// If all these commands pop from one collection in the same way, returns its key and the kind of pop. Their elements are then known before
/// they are executed.
fn taken_by<'a>(window: &[DecodedCommand<'a>]) -> Option<(&'a [u8], Taken)> {
    let (_, first) = window.first()?;
    let [name, key] = first[..] else {
        return None;
    };
    let taken = data_commands().by_name(name)?.traits.takes?;
    let is_same = |args: &[&[u8]]| matches!(*args, [other, of] if of == key && other.eq_ignore_ascii_case(name));
    let all = window.iter().all(|(_, args)| is_same(args));
    all.then_some((key, taken))
}

/// The origin of a request from a node that has no replica.
#[inline]
fn with_forward_session(request: &Request) -> Option<&Origin> {
    request
        .origin
        .as_deref()
        .filter(|origin| origin.forward_session != 0)
}

/// When the leader began to execute the request speculatively, if the request records that.
#[inline]
fn began_ms(request: &Request) -> Option<u64> {
    Some(request.began_ms).filter(|at_ms| *at_ms > 0)
}

/// The key and the further arguments of a command, for prefetching.
pub fn ahead<'a>(args: &'a [&'a [u8]]) -> Option<Ahead<'a>> {
    let begins_with = |name: &[u8]| {
        args[0]
            .get(..name.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(name))
    };
    // The keys of a script follow its name and their number. A lookup of the command would cost more than this guess.
    let is_script = args.len() > 3 && (begins_with(b"eval") || begins_with(b"fcall"));
    let (key, args) = args.get(if is_script { 3 } else { 1 }..)?.split_first()?;
    Some((key, args))
}

/// The database with this number, which comes from an entry or another node.
pub fn database(db: u32) -> storage::Result<DbIndex> {
    let known = u8::try_from(db)
        .ok()
        .filter(|db| *db < DB_COUNT)
        .map(DbIndex);
    known.ok_or_else(|| {
        storage::Error::corrupt("Raft entry", format!("database {db} does not exist"))
    })
}

/// The protocol by its number.
pub fn protocol(number: u32) -> Protocol {
    if number == 3 {
        Protocol::Resp3
    } else {
        Protocol::Resp2
    }
}
