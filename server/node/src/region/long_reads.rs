//! Runs a read of many elements on a read snapshot of its keys, on a thread of its own. Only its client waits for it. See
//! [`keyspace::dataset::ReadSnapshot`].
//!
//! A reply that is decoded from compressed data can be many times larger than that data. Such reads reserve their estimated memory, and
//! share one `command-max-memory` across the node. A reservation ends when its reply is complete, so a slow client delays no other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use commands::cost::Cost;
use commands::error::{CommandError, CommandResult};
use commands::spec::Group;
use keyspace::dataset::{Dataset, NotedUses, ReadSnapshot, View};
use keyspace::types::Kind;
use state_machine::{Call, Machine, framing};
use storage::ids::DbIndex;
use storage::proto::command::Request;
use storage::sum::SumShare;

use super::obstacle::{BatchRun, Goal};
use super::replica::Replica;
use super::{OnDisk, Region, read, searches};
use crate::store::unreadable;

/// Long reads of a Region that run at once; further ones wait. Each takes a core, and memory for its reply.
pub(super) const AT_ONCE: usize = 4;

/// The first size of a reply's buffer. A block of this size has a mapping of its own: only what is written becomes resident, and growing
/// leaves no smaller blocks behind. A reply up to this size needs no reservation.
const REPLY_BYTES: usize = 8 << 20;

/// Replies below this size are copied out of their buffer.
const COPIED_BYTES: usize = 64 << 10;

/// How often the first waiting read checks whether its memory is free.
const MEMORY_INTERVAL: Duration = Duration::from_millis(5);

impl Region {
    /// False if no command can take long. Takes no lock.
    #[inline]
    pub fn has_large_keys(&self) -> bool {
        self.machine.large_slots().is_any()
    }

    /// False if this command cannot take long. Takes no lock.
    pub fn may_be_long(&self, call: Call<'_>) -> bool {
        call.may_be_long(&self.machine)
    }

    /// Waits for the memory of a reply that this node builds from the parts of several Regions. `None` if it needs no reservation.
    pub(crate) async fn reserve_reply(self: &Arc<Self>, bytes: usize) -> Option<SumShare> {
        match bytes > REPLY_BYTES {
            true => Some(reserve(self, bytes as u64).await),
            false => None,
        }
    }
}

/// The outcome of one try on a thread.
enum Attempt {
    Answered(Bytes),
    /// The replies may take this many bytes, and other long reads are using that memory.
    NeedsMemory(u64),
    /// A large collection is only on disk, the slots have moved, or the read has to run under the lock.
    Failed,
}

impl<R: Replica> BatchRun<'_, R> {
    /// Answers the reads as of a moment during this call. `None` if they need another try.
    pub(super) async fn run_long_read(&mut self) -> raftstore::Result<Option<Bytes>> {
        let Goal::Read(proof) = self.goal else {
            unreachable!("only reads are tried");
        };
        let (is_search, began) = (searches::has_search(&self.request), Instant::now());
        if !is_search && !fits_a_read_snapshot(&self.request) {
            self.may_defer = false;
            return Ok(None);
        }
        let turns = match is_search {
            true => &self.replica.turns().searches,
            false => &self.replica.turns().long_reads,
        };
        let mut reservation = None;
        loop {
            let turn = Arc::clone(turns).acquire_owned().await;
            // It must not wait for room with its turn: one slow link would stop the long reads of all clients.
            if self.link.is_some_and(|it| !it.is_free()) {
                return Ok(None);
            }
            let (request, reserved) = (Request::clone(&self.request), reservation.take());
            let ran = self.replica.on_thread(move |replica| {
                // The read goes on when its client is gone.
                let _turn = turn;
                proof.guard(replica, || match is_search {
                    true => {
                        (replica.search(&request, began)).map_or(Attempt::Failed, Attempt::Answered)
                    }
                    false => read(replica, &request, reserved).unwrap_or_else(unreadable),
                })
            });
            match ran.await.ok_or(raftstore::Error::Stopped)? {
                Some(Attempt::Answered(replies)) => return Ok(Some(replies)),
                Some(Attempt::NeedsMemory(bytes)) => {
                    // It waits without a turn and without a read snapshot.
                    reservation = Some(reserve(self.replica, bytes).await);
                    continue;
                }
                Some(Attempt::Failed) if is_search => self.may_defer = false,
                Some(Attempt::Failed) => self.loads.count_try(),
                None => self.pass_barrier().await?,
            }
            return Ok(None);
        }
    }
}

/// Reserves memory for replies, if the node's other long reads leave enough of `command-max-memory`. One read alone always fits.
fn try_reserve(machine: &Machine, bytes: u64) -> Option<SumShare> {
    let dataset = machine.dataset().read();
    let limit = dataset.limits().command_max_bytes as u64;
    let share = dataset.capacity().reply_reservation();
    share.set(bytes.min(limit));
    (share.sum().bytes() <= limit).then_some(share)
}

/// Waits for [`try_reserve`]. The reads of a Region get their memory in order of arrival.
async fn reserve(replica: &impl Replica, bytes: u64) -> SumShare {
    let _first = replica.turns().reply_memory.lock().await;
    loop {
        if let Some(share) = try_reserve(replica.machine(), bytes) {
            return share;
        }
        replica.sleep(MEMORY_INTERVAL).await;
    }
}

/// Whether a request reads only the keys that it names, or finds by their labels.
fn fits_a_read_snapshot(request: &Request) -> bool {
    let asked = request.transaction.as_ref();
    let fits = |call: Call<'_>| {
        call.command.traits.query.is_some() || call.command.stays_within_keys(call.args)
    };
    asked.is_none_or(|asked| asked.watched.is_empty() && asked.selected.is_empty())
        && !Call::any(request, |call| !fits(call))
}

/// `None` for an error reply.
fn unless_refused<T>(result: CommandResult<T>) -> storage::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(CommandError::Reply(_)) => Ok(None),
        Err(CommandError::Storage(error)) => Err(error),
    }
}

/// Takes a read snapshot of the keys that the calls name or find. `None` if they need another try.
fn snapshot(
    dataset: &mut Dataset,
    calls: &[Call<'_>],
    db: DbIndex,
    now_ms: u64,
) -> storage::Result<Option<ReadSnapshot>> {
    let (mut whole, mut paged, mut found) = (Vec::new(), Vec::new(), Vec::new());
    for call in calls {
        if let Some(query) = call.command.traits.query {
            let view = dataset.view(db, now_ms).inspecting();
            let Some(keys) = unless_refused((query.keys)(&view, call.args))? else {
                return Ok(None);
            };
            found.extend(keys);
        } else if call.command.spec.group == Group::Paged(Kind::TimeSeries) {
            paged.extend(call.keys());
        } else {
            whole.extend(call.keys());
        }
    }
    paged.extend(found.iter().map(Vec::as_slice));
    paged.sort_unstable();
    paged.dedup();
    dataset.read_snapshot_with_pages(db, &whole, &paged)
}

/// About the most memory of the replies that can be many times larger than their values.
fn estimate(view: &View<'_>, calls: &[Call<'_>]) -> storage::Result<u64> {
    let mut bytes = 0_u64;
    for call in calls {
        if let Cost::Decodes { reply_bytes, .. } = call.command.traits.cost {
            bytes =
                bytes.saturating_add(unless_refused(reply_bytes(view, call.args))?.unwrap_or(0));
        }
    }
    Ok(bytes)
}

/// Runs a request on a read snapshot. `reservation` is the memory that it has waited for, if any.
fn read(
    replica: &impl Replica,
    request: &Request,
    mut reservation: Option<SumShare>,
) -> storage::Result<Attempt> {
    let commands = framing::iter(&request.commands).collect::<storage::Result<Vec<_>>>()?;
    let calls = commands.iter().map(|args| Call::of(args));
    let (calls, db) = (
        calls.collect::<storage::Result<Vec<_>>>()?,
        state_machine::database(request.db)?,
    );
    let mut dataset = replica.machine().change();
    if !dataset.shard().accepts(request) {
        return Ok(Attempt::Failed);
    }
    let mut reader = replica.reader(request, OnDisk::REFUSED);
    // Uses of keys in the read snapshot do not reach the memory.
    reader.noted_uses = (NotedUses::All, 1);
    let Some(mut read_snapshot) = snapshot(&mut dataset, &calls, db, reader.now_ms)? else {
        return Ok(Attempt::Failed);
    };
    // Track the keys while still under the lock: the next change invalidates the client's copies, even before the reply is ready.
    let tracking_client = std::mem::take(&mut reader.effects.tracking_client);
    if tracking_client.is_any() {
        tracking_client.has_read(calls.iter().flat_map(|call| call.keys()));
    }
    drop(dataset);
    read_snapshot.index_labels();
    if reservation.is_none() {
        let bytes = estimate(&read_snapshot.dataset().view(db, reader.now_ms), &calls)?;
        if bytes > REPLY_BYTES as u64 {
            let first = replica.turns().reply_memory.try_lock().ok();
            reservation = first.and_then(|_first| try_reserve(replica.machine(), bytes));
            if reservation.is_none() {
                return Ok(Attempt::NeedsMemory(bytes));
            }
        }
    }
    let buffer = BytesMut::with_capacity(REPLY_BYTES);
    let lock = || Some(read_snapshot.dataset());
    let replies = read::run(replica, lock, request, reader, buffer).and_then(Result::ok);
    Ok(replies.map_or(Attempt::Failed, |it| Attempt::Answered(trimmed(it))))
}

/// Frees the buffer of short replies. A command that has exceeded its budget leaves only an error in a buffer of that size.
fn trimmed(replies: Bytes) -> Bytes {
    match replies.len() < COPIED_BYTES {
        true => Bytes::copy_from_slice(&replies),
        false => replies,
    }
}
