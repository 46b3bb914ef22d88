//! Reads on this node's memory.
//!
//! A read is linearizable if the leader's lease holds while it runs ([`Region::under_lease`]), or if it follows a [`Region::barrier`].
//! `follower_reads` has a quicker way for followers.
//!
//! A cross-Region transaction is acknowledged while it still holds its slots. So a read first waits for the release of the hold that it meets.

use std::cell::Cell;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::budget::Budget;
use machine::{Call, Ran, framing, transaction};
use prost::Message;
use raftstore::clock::monotonic_ns;
use raftstore::{Error, HELD_TOO_LONG, LONGEST_WAIT_FOR_HOLD, Result};
use resp::Writer;
use smallvec::SmallVec;
use storage::dataset::{Dataset, UnreadKey, WARM_KEYS};
use storage::ids::LogIndex;
use storage::proto::command::{RaftCmdResponse, Request, Transaction, WatchedKey};
use tokio::time::timeout;
use transport::LinkRoom;

use super::batch::{CommandBatch, ENOUGH_REPLY_BYTES};
use super::long_reads::{self, NoReply};
use super::{CommandReader, OnDisk, ReadLoads, Region, ResponseFuture, freshness};
use crate::store::unreadable;

/// The most tries of a stale read, if the memory becomes too old while it runs.
const STALE_TRIES: usize = 3;

/// The proof that the memory is new enough for a read.
#[derive(Clone, Copy)]
pub(crate) enum ReadProof {
    /// The lease, if it holds.
    Lease,
    /// The caller has already ensured it.
    Given,
}

impl Region {
    /// Runs `read` under the lease, so no other node can have acknowledged a write. `None` if the lease fails: the read is then void.
    #[inline(always)]
    pub fn under_lease<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        self.with_proof(ReadProof::Lease, read)
    }

    /// Ready when the memory reflects everything that was acknowledged anywhere before this call. It takes a round of heartbeats.
    pub fn barrier(&self) -> ResponseFuture<()> {
        let (freshness, began_ns) = (Arc::clone(&self.freshness), monotonic_ns());
        ResponseFuture::of(Error::Stopped, |done| {
            self.router.read_index(Box::new(move |result| {
                done(result.inspect(|()| freshness.prove(began_ns)))
            }));
        })
    }

    /// Whether a [`Self::barrier`] that began after this reading of the monotonic clock is over.
    pub(crate) fn has_passed_barrier_since(&self, since_ns: u64) -> bool {
        self.freshness.is_proven_since(since_ns)
    }

    /// Runs `read` under the lease, or else after a barrier. It may run twice.
    pub async fn linearizably<T>(&self, read: impl Fn() -> T) -> Result<T> {
        if let Some(result) = self.under_lease(&read) {
            return Ok(result);
        }
        self.barrier().await?;
        Ok(read())
    }

    /// Answers a batch of reads, linearizably. Those of another node run only while its link has `room` for replies.
    pub async fn read(
        self: &Arc<Self>,
        batch: &CommandBatch,
        room: Option<&LinkRoom>,
    ) -> Result<Bytes> {
        let (request, may_be_older) = (&batch.request, batch.properties.is_of_one_key);
        if batch.properties.counts_keys {
            self.until_counts_are_exact().await;
        }
        if let Some(replies) = self
            .read_memory(request, may_be_older, ReadProof::Lease, room)
            .await
        {
            return replies;
        }
        self.barrier().await?;
        let replies = self
            .read_memory(request, may_be_older, ReadProof::Given, room)
            .await;
        replies.unwrap_or(Ok(Bytes::new()))
    }

    /// Like [`Self::read`], without waiting. `None` unless the lease holds, the lock is free, and the reads are quick and in memory.
    pub fn read_at_once(&self, batch: &CommandBatch) -> Option<Bytes> {
        let request = &batch.request;
        if request.takes_long
            || self.may_be_cold()
            || (batch.properties.counts_keys && !self.lazy_expiry.is_idle())
        {
            return None;
        }
        let lock = || self.machine.dataset().try_read();
        let reader = || self.deferring(request, OnDisk::REFUSED, true);
        let is_free = || self.machine.blocker_of(request).is_none();
        let read = || is_free().then(|| run(lock, request, reader(), BytesMut::new()));
        self.under_lease(read)??.unwrap_or_else(unreadable)?.ok()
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

    /// Waits for the release of a batch's hold.
    pub(super) async fn until_released(&self, batch: u64) -> Result<()> {
        let released = timeout(LONGEST_WAIT_FOR_HOLD, self.machine.until_released(batch)).await;
        released.map_err(|_| Error::Refused {
            reason: HELD_TOO_LONG.to_owned(),
        })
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
            let replies = self
                .read_memory(request, false, ReadProof::Given, None)
                .await;
            // The memory may have grown too old during the read.
            if self.freshness.is_within(bound) {
                return replies;
            }
        }
        None
    }

    /// Ready when the expired keys that reads have met are removed, so that a count leaves them out.
    pub async fn until_counts_are_exact(&self) {
        self.lazy_expiry.settled().await;
    }

    /// `None` if the proof fails. Large collections that are only on disk are loaded first. With `may_be_older`, a part of one may be as it
    /// was at any time since this call.
    async fn read_memory(
        self: &Arc<Self>,
        request: &Request,
        may_be_older: bool,
        proof: ReadProof,
        room: Option<&LinkRoom>,
    ) -> Option<Result<Bytes>> {
        if request.region != 0
            && let Some(batch) = self.with_proof(proof, || self.machine.blocker_of(request))?
            && let Err(error) = Box::pin(self.until_released(batch)).await
        {
            return Some(Err(error));
        }
        if self.needs_prefetch() && self.is_proven(proof) {
            Box::pin(self.prefetch_request(request)).await;
        }
        let (mut loads, mut may_defer) = (ReadLoads::default(), true);
        loop {
            // This is the last wait. Otherwise all reads that wait together would find the same room.
            if let Some(room) = room {
                room.until_free().await;
            }
            let on_disk = loads.on_disk(may_be_older);
            let reader = || self.deferring(request, on_disk, may_defer && on_disk.refuse);
            let read = || run(|| Some(self.memory()), request, reader(), BytesMut::new());
            match self.with_proof(proof, read)?.unwrap_or_else(unreadable)? {
                Ok(replies) => return Some(Ok(replies)),
                Err(DeferredRead::Elsewhere) => return Some(Err(Error::Elsewhere)),
                Err(DeferredRead::Needs(key)) => loads.load(self, &key).await,
                Err(DeferredRead::TakesLong) => {
                    match Box::pin(long_reads::run(self, request, proof, room)).await? {
                        Ok(replies) => return Some(Ok(replies)),
                        Err(NoReply::NeedsLock) => may_defer = false,
                        Err(NoReply::NotLoaded) => loads.count_try(),
                        Err(NoReply::NoRoom) => {}
                    }
                }
            }
        }
    }

    /// Runs `read`. `None` if the proof fails.
    #[inline(always)]
    pub(crate) fn with_proof<T>(&self, proof: ReadProof, read: impl FnOnce() -> T) -> Option<T> {
        if !self.is_proven(proof) {
            return None;
        }
        let result = read();
        // Check again: this thread may have been suspended for any length of time.
        self.is_proven(proof).then_some(result)
    }

    /// Whether the proof holds now.
    #[inline(always)]
    pub(crate) fn is_proven(&self, proof: ReadProof) -> bool {
        matches!(proof, ReadProof::Given) || self.has_lease()
    }

    /// A reader that leaves long reads unanswered, if it `may_defer`.
    pub(super) fn deferring<'r>(
        &'r self,
        request: &Request,
        on_disk: OnDisk<'r>,
        may_defer: bool,
    ) -> CommandReader<'r> {
        let mut reader = CommandReader::of(self, request, on_disk);
        reader.effects.may_defer = may_defer;
        reader
    }
}

/// Why reads have no replies yet.
pub(super) enum DeferredRead {
    /// A collection has to be loaded first.
    Needs(Box<UnreadKey>),
    /// The Region does not serve their slots.
    Elsewhere,
    /// One of them takes too long for the lock.
    TakesLong,
}

/// The replies to reads.
pub(super) type Replies = std::result::Result<Bytes, DeferredRead>;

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
) -> storage::Result<Option<DeferredRead>> {
    let call = Call::of(args)?;
    Ok(match reader.run(dataset, call, out)? {
        Ran::Answered => None,
        Ran::Needs(key) => Some(DeferredRead::Needs(key)),
        Ran::TakesLong => Some(DeferredRead::TakesLong),
        Ran::MustWrite => unreachable!("a write among reads"),
    })
}

/// Runs the reads of a request on the dataset that `lock` returns. `replies` must be empty. `None` if `lock` returns `None`.
pub(super) fn run<D: Deref<Target = Dataset>>(
    lock: impl Fn() -> Option<D>,
    request: &Request,
    mut reader: CommandReader<'_>,
    replies: BytesMut,
) -> storage::Result<Option<Replies>> {
    if let Some(asked) = &request.transaction {
        let read = |dataset: D| run_transaction(&dataset, reader, request, asked);
        return lock().map(read).transpose();
    }
    let replies = run_commands(lock, request, &mut reader, replies)?;
    if matches!(replies, Some(Ok(_))) {
        reader.finish();
    }
    Ok(replies)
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
            return Ok(Some(Err(DeferredRead::Elsewhere)));
        }
        let mut window: SmallVec<[_; WARM_KEYS]> = SmallVec::new();
        for args in commands.by_ref().take(WARM_KEYS) {
            window.push(args?);
        }
        reader.warm(&dataset, window.iter().map(|args| &args[..]));
        for args in &window {
            if has_enough(request, &replies) {
                break;
            }
            let mut out = Writer::new(&mut replies, machine::protocol(request.protocol));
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
    reader: CommandReader<'_>,
    request: &Request,
    asked: &Transaction,
) -> storage::Result<Replies> {
    if !dataset.shard().accepts(request) {
        return Ok(Err(DeferredRead::Elsewhere));
    }
    let mut replies = BytesMut::new();
    if asked.begins {
        let check =
            |key: &WatchedKey| dataset.watched(machine::database(key.db)?, &key.key, reader.now_ms);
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
    let protocol = machine::protocol(request.protocol);
    let since = LogIndex(asked.unchanged_up_to);
    if dataset.shard().has_moved_watched_key(asked)
        || dataset.may_have_changed(&asked.watched, since, reader.now_ms)
    {
        Writer::new(&mut replies, protocol).null_array();
        return Ok(Ok(replies.freeze()));
    }
    let (budget, has_stopped) = (Budget::new(dataset.replies_max_bytes()), Cell::new(false));
    let head = |(_, replies, _): &mut (CommandReader<'_>, BytesMut, Option<_>), commands| {
        has_stopped.set(has_enough(request, replies));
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
                reader.db = machine::database(db)?;
                *unanswered = run_one(reader, dataset, args, &mut Writer::new(replies, protocol))?;
            }
            Ok(())
        },
    )?;
    let (reader, replies, unanswered) = state;
    if let Some(why) = unanswered {
        return Ok(Err(why));
    }
    reader.finish();
    Ok(Ok(replies.freeze()))
}
