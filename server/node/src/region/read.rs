//! Reads on this node's memory.
//!
//! A read is linearizable if the leader's lease holds while it runs ([`Region::under_lease`]), or if it follows a [`Region::read_barrier`].
//! `follower_reads` has a quicker way for followers.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::budget::Budget;
use keyspace::dataset::{Dataset, WARM_KEYS};
use prost::Message;
use raftstore::clock::monotonic_ns;
use raftstore::{Barrier, Error, Result};
use resp::Writer;
use smallvec::SmallVec;
use state_machine::{Call, framing, transaction};
use storage::ids::LogIndex;
use storage::proto::command::{RaftCmdResponse, Request, Transaction, WatchedKey};
use transport::LinkRoom;

use super::batch::{BatchProperties, CommandBatch, ENOUGH_REPLY_BYTES};
use super::obstacle::{BatchRun, Goal, Obstacle};
use super::replica::Replica;
use super::{CommandReader, OnDisk, Region, ResponseFuture, freshness};
use crate::store::unreadable;

/// The most tries of a stale read, if the memory becomes too old while it runs.
const STALE_TRIES: usize = 3;

/// The proof that the memory is new enough for a read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReadProof {
    /// The lease, if it holds.
    Lease,
    /// The caller has already ensured it.
    Given,
}

impl ReadProof {
    /// Runs `read`. `None` if the proof fails.
    #[inline(always)]
    pub(crate) fn guard<T>(self, replica: &impl Replica, read: impl FnOnce() -> T) -> Option<T> {
        checked(|| self.holds(replica), read)
    }

    /// Whether the proof holds now.
    #[inline(always)]
    pub(crate) fn holds(self, replica: &impl Replica) -> bool {
        match self {
            Self::Lease => replica.has_lease(),
            // The replica may have lost its keys since the proof.
            Self::Given => !replica.machine().memory_only().is_witness(),
        }
    }
}

#[inline(always)]
pub(super) fn checked<T>(is_proven: impl Fn() -> bool, read: impl FnOnce() -> T) -> Option<T> {
    if !is_proven() {
        return None;
    }
    let result = read();
    // Check again: this thread may have been suspended for any length of time.
    is_proven().then_some(result)
}

impl Region {
    /// Runs `read` under the lease, so no other node can have acknowledged a write. `None` if the lease fails: the read is then void.
    #[inline(always)]
    pub fn under_lease<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        checked(|| self.has_lease(), read)
    }

    /// Ready when this replica has executed everything that was committed before this call. It takes a round of heartbeats.
    pub fn barrier(&self) -> ResponseFuture<()> {
        self.pass(Barrier::Committed)
    }

    /// Ready when the memory reflects everything that was acknowledged or read anywhere before this call, as under a lease. Unlike
    /// [`Self::barrier`], it lets a leader's reads go on while writes wait, for example for a long script.
    pub fn read_barrier(&self) -> ResponseFuture<()> {
        self.pass(Barrier::Visible)
    }

    /// [`Self::read_barrier`], unless the lease holds.
    pub async fn until_current(&self) -> Result<()> {
        match self.has_lease() {
            true => Ok(()),
            false => self.read_barrier().await,
        }
    }

    fn pass(&self, barrier: Barrier) -> ResponseFuture<()> {
        let (freshness, began_ns) = (Arc::clone(&self.freshness), monotonic_ns());
        ResponseFuture::of(Error::Stopped, |done| {
            self.router.read_index(
                barrier,
                Box::new(move |result| done(result.inspect(|()| freshness.prove(began_ns)))),
            );
        })
    }

    /// Whether a [`Self::barrier`] or a round of follower reads has succeeded that began after this reading of the monotonic clock.
    pub(crate) fn has_passed_barrier_since(&self, since_ns: u64) -> bool {
        self.freshness.is_proven_since(since_ns)
    }

    /// Runs `read` under the lease, or else after a barrier. It may run twice.
    pub async fn linearizably<T>(&self, read: impl Fn() -> T) -> Result<T> {
        if let Some(result) = self.under_lease(&read) {
            return Ok(result);
        }
        self.read_barrier().await?;
        Ok(read())
    }

    /// Answers a batch of reads, linearizably. Those of another node run only while its link has `room` for replies.
    pub async fn read(
        self: &Arc<Self>,
        batch: &CommandBatch,
        room: Option<&LinkRoom>,
    ) -> Result<Bytes> {
        let replies = self.try_as_read(batch, room).await?;
        Ok(replies.expect("reads need no entry"))
    }

    /// Like [`Self::read`], also for a batch of one script, or of one write with a probe. `None` if it has something to write.
    pub async fn try_as_read(
        self: &Arc<Self>,
        batch: &CommandBatch,
        room: Option<&LinkRoom>,
    ) -> Result<Option<Bytes>> {
        if batch.properties.counts_keys {
            self.until_counts_are_exact().await;
        }
        // A deposed leader can only make a watch begin too early, and EXEC abort needlessly.
        let is_watch = (batch.request.transaction.as_ref()).is_some_and(|it| it.begins);
        let goal = Goal::Read(match is_watch && self.is_settled_leader() {
            true => ReadProof::Given,
            false => ReadProof::Lease,
        });
        let mut run = BatchRun::new(self, goal, batch.properties, &batch.request);
        run.link = room;
        run.finish().await
    }

    /// Like [`Self::read`], without waiting. `None` unless the lease holds, the lock is free, and the reads are quick and in memory.
    pub fn read_at_once(self: &Arc<Self>, batch: &CommandBatch) -> Option<Bytes> {
        let request = &batch.request;
        if request.takes_long
            || self.may_be_cold()
            || (batch.properties.counts_keys && !self.lazy_expiry.is_idle())
        {
            return None;
        }
        let lock = || self.machine.dataset().try_read();
        let reader = || quick_reader(self, request);
        let is_free = || self.machine.blocker_of(request).is_none();
        let read = || is_free().then(|| run(self, lock, request, reader(), BytesMut::new()));
        self.under_lease(read)???.ok()
    }

    /// The response with the `replies` to reads that have just run.
    #[inline]
    pub fn response_to_reads(&self, request: &Request, replies: Bytes) -> RaftCmdResponse {
        RaftCmdResponse {
            replies,
            db: request.db,
            newer_batch: self.machine.newer_batch(request),
            ..RaftCmdResponse::default()
        }
    }

    /// Runs reads on memory that is at most `bound` old, and not older than `since_ns`. `None` if that could not be proven.
    pub async fn read_stale(
        self: &Arc<Self>,
        request: &Request,
        bound: Duration,
        since_ns: u64,
    ) -> Option<Result<Bytes>> {
        for _ in 0..STALE_TRIES {
            if !freshness::within(self, bound, since_ns).await {
                break;
            }
            // With these properties, no part of a collection may be older than the memory.
            let (goal, properties) = (Goal::Read(ReadProof::Given), BatchProperties::default());
            let replies = BatchRun::new(self, goal, properties, request)
                .finish()
                .await;
            // The memory may have grown too old during the read.
            if self.freshness.is_within(bound) {
                return replies.transpose();
            }
        }
        None
    }

    /// Ready when the expired keys that reads have met are removed, so that a count leaves them out.
    pub async fn until_counts_are_exact(&self) {
        self.lazy_expiry.settled().await;
    }
}

/// A reader that leaves long reads, and reads of large collections on disk, unanswered.
pub(super) fn quick_reader(replica: &impl Replica, request: &Request) -> CommandReader<'static> {
    let mut reader = replica.reader(request, OnDisk::REFUSED);
    reader.effects.may_defer = true;
    reader
}

/// The replies to reads.
pub(super) type Replies = std::result::Result<Bytes, Obstacle>;

/// Whether the replies are large enough to stop early. The sender then resends the remaining reads.
#[inline]
fn has_enough(request: &Request, replies: &[u8]) -> bool {
    replies.len() >= ENOUGH_REPLY_BYTES && request.may_stop_early
}

/// Runs one read; `None` if it is answered.
fn run_one(
    reader: &mut CommandReader<'_>,
    dataset: &Dataset,
    args: &[&[u8]],
    out: &mut Writer<'_>,
) -> storage::Result<Option<Obstacle>> {
    let call = Call::of(args)?;
    Ok(Obstacle::of(reader.run(dataset, call, out)?, call))
}

/// Runs the reads of a request on the dataset that `lock` returns. `replies` must be empty. `None` if `lock` returns `None`.
pub(super) fn run<D: Deref<Target = Dataset>>(
    replica: &impl Replica,
    lock: impl Fn() -> Option<D>,
    request: &Request,
    mut reader: CommandReader<'_>,
    replies: BytesMut,
) -> Option<Replies> {
    let replies = match &request.transaction {
        Some(asked) => run_transaction(&*lock()?, &mut reader, request, asked).map(Some),
        None => run_commands(lock, request, &mut reader, replies),
    };
    Some(
        replies
            .unwrap_or_else(unreadable)?
            .inspect(|_| replica.finish_reads(reader)),
    )
}

/// [`run`] for a request that is no transaction. The caller finishes the reader.
pub(super) fn run_commands<D: Deref<Target = Dataset>>(
    lock: impl Fn() -> Option<D>,
    request: &Request,
    reader: &mut CommandReader<'_>,
    mut replies: BytesMut,
) -> storage::Result<Option<Replies>> {
    let mut commands = framing::iter(&request.commands).peekable();
    while commands.peek().is_some() && !has_enough(request, &replies) {
        let Some(dataset) = lock() else {
            return Ok(None);
        };
        if !dataset.shard().accepts(request) {
            return Ok(Some(Err(Obstacle::Elsewhere)));
        }
        let mut window: SmallVec<_, WARM_KEYS> = SmallVec::new();
        for args in commands.by_ref().take(WARM_KEYS) {
            window.push(args?);
        }
        reader.warm(&dataset, window.iter().map(|args| &args[..]));
        for args in &window {
            if has_enough(request, &replies) {
                break;
            }
            let mut out = Writer::new(&mut replies, state_machine::protocol(request.protocol));
            if let Some(why) = run_one(reader, &dataset, args, &mut out)? {
                return Ok(Some(Err(why)));
            }
        }
    }
    Ok(Some(Ok(replies.freeze())))
}

/// Runs a transaction that only reads, or answers WATCH.
fn run_transaction(
    dataset: &Dataset,
    reader: &mut CommandReader<'_>,
    request: &Request,
    asked: &Transaction,
) -> storage::Result<Replies> {
    if !dataset.shard().accepts(request) {
        return Ok(Err(Obstacle::Elsewhere));
    }
    let mut replies = BytesMut::new();
    if asked.begins {
        let check = |key: &WatchedKey| {
            dataset.watched(state_machine::database(key.db)?, &key.key, reader.now_ms)
        };
        let watch_state = Transaction {
            unchanged_up_to: dataset.apply_state().applied_index,
            last_commit: dataset.shard().last_commit(),
            watched: asked
                .watched
                .iter()
                .map(check)
                .collect::<storage::Result<_>>()?,
            ..Transaction::default()
        };
        return Ok(Ok(watch_state.encode_to_vec().into()));
    }
    let protocol = state_machine::protocol(request.protocol);
    let since = LogIndex(asked.unchanged_up_to);
    if dataset.shard().has_moved_watched_key(asked)
        || dataset.may_have_changed(&asked.watched, since, reader.now_ms)
    {
        Writer::new(&mut replies, protocol).null_array();
        return Ok(Ok(replies.freeze()));
    }
    let budget = Budget::new(dataset.limits().replies_max_bytes);
    let (has_stopped, start) = (Cell::new(false), Cell::new(0));
    let head = |(_, replies, _): &mut (&mut CommandReader<'_>, BytesMut, Option<_>), commands| {
        has_stopped.set(has_enough(request, replies));
        start.set(replies.len());
        if !has_stopped.get() {
            Writer::new(replies, protocol).array(commands);
        }
    };
    let mut state = (reader, replies, None);
    transaction::run(
        request,
        asked,
        &mut state,
        head,
        |(reader, replies, unanswered), db, args| {
            if unanswered.is_some() || has_stopped.get() {
                return Ok(());
            }
            if let Err(error) = budget.check_transaction(replies.len()) {
                Writer::new(replies, protocol).error(&error.to_string());
            } else {
                reader.db = state_machine::database(db)?;
                let before = replies.len();
                *unanswered = run_one(reader, dataset, args, &mut Writer::new(replies, protocol))?;
                if state_machine::is_undone(&replies[before..]) {
                    // That becomes the reply of the whole transaction, which then goes to the coordinator.
                    replies.copy_within(before.., start.get());
                    replies.truncate(start.get() + replies.len() - before);
                    has_stopped.set(true);
                }
            }
            Ok(())
        },
    )?;
    let (_, replies, obstacle) = state;
    Ok(obstacle.map_or_else(|| Ok(replies.freeze()), Err))
}
