//! Linearizable reads on a follower's own memory.
//!
//! The follower asks the leader for a [`ReadIndex`]: its newest entry, and its time. One question serves all reads that an I/O thread has
//! gathered, and is sent after the last of them has arrived. The leader answers with no lock on the data and without its store thread, if
//! its lease or the follower's [`Voucher`] proves that it leads. Otherwise it first passes a barrier. The follower executes its log up to
//! that entry, and runs the reads at the leader's time.
//!
//! This is only an attempt. The caller sends the reads to the leader in these cases:
//!
//! | case | why |
//! |---|---|
//! | the follower lags or has lost its keys, or the leader gives no read index | waiting would be slower. Further reads are not tried for a while ([`Backoff`]) |
//! | a key is only on disk, or a read takes long | the leader has the means to run them beside other clients |
//! | a read meets an expired key, or counts keys | only the leader can remove an expired key, and a count waits for that |
//! | OBJECT IDLETIME and the like | only the leader hears of the reads on all nodes |
//! | a slot is held for a cross-Region transaction | the leader has its release first |
//! | scripts and transactions | they depend on the leader's scripts and on watched keys |

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use state_machine::Call;

use keyspace::dataset::Dataset;
use keyspace::skew::ClockSkew;
use raftstore::Result;
use raftstore::clock::monotonic_ns;
use storage::ids::{DbIndex, LogIndex, Term};
use storage::level::{self, Level};
use storage::proto::command::{Request, Voucher};
use storage::proto::remote::ReadIndex;
use tokio::sync::SetOnce;
use tokio::task::spawn_local;

use super::batch::CommandBatch;
use super::replica::Replica;
use super::{Region, read};
use crate::rpc::remote;
use crate::store::unreadable;

/// The bounds of a [`Backoff`].
const SHORTEST_BACKOFF_NS: u64 = 10_000_000;
const LONGEST_BACKOFF_NS: u64 = 1_000_000_000;

/// The result that the reads of one round share. `None` sends them to the leader.
type Round = Rc<SetOnce<Option<ReadIndex>>>;

thread_local! {
    /// This thread's rounds whose question is not sent yet, so that reads may still join them.
    static OPEN_ROUNDS: RefCell<Vec<(Arc<Region>, Round)>> = RefCell::default();
}

/// A replica, as its follower reads see it. The simulation has its own.
pub trait Follower: Replica {
    /// How long reads wait for the replica to execute an entry, and for its lock. Then they go to the leader.
    const LONGEST_WAIT: Duration;

    /// The node's monotonic clock.
    fn now_ns(&self) -> u64;
    /// The result of a [`run_round`] that begins after this call.
    fn join_round(&self) -> impl Future<Output = Option<ReadIndex>>;
    /// Sends the leader a [`Voucher`], and returns its answer.
    fn ask_for_read_index(&self) -> impl Future<Output = Option<ReadIndex>>;
    /// See [`Region::await_committed`].
    fn executed(&self, index: LogIndex, term: Term) -> impl Future<Output = Result<()>>;
    /// An attempt has failed.
    fn note_backoff(&self) {}
}

/// The time for which no read is tried here. A failed attempt costs a round trip, so each failure doubles it. Each success halves it.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    until_ns: AtomicU64,
    length_ns: AtomicU64,
}

impl Backoff {
    fn is_over(&self, now_ns: u64) -> bool {
        now_ns >= self.until_ns.load(Ordering::Relaxed)
    }

    /// Stops all attempts until [`Self::resume`].
    fn suspend(&self) {
        self.until_ns.store(u64::MAX, Ordering::Relaxed);
    }

    fn fail(&self, now_ns: u64) {
        let doubled_ns = 2 * self.length_ns.load(Ordering::Relaxed);
        let length_ns = doubled_ns.clamp(SHORTEST_BACKOFF_NS, LONGEST_BACKOFF_NS);
        self.length_ns.store(length_ns, Ordering::Relaxed);
        self.until_ns
            .fetch_max(now_ns + length_ns, Ordering::Relaxed);
    }

    /// Lets the backoff begin now.
    fn resume(&self, now_ns: u64) {
        let length_ns = self.length_ns.load(Ordering::Relaxed);
        self.until_ns.store(now_ns + length_ns, Ordering::Relaxed);
    }

    fn succeed(&self) {
        if let length_ns @ 1.. = self.length_ns.load(Ordering::Relaxed) {
            self.length_ns.store(length_ns / 2, Ordering::Relaxed);
        }
    }
}

impl Region {
    /// The leader's answer to a follower that is about to read. `None` without a proof that this node leads.
    pub fn read_index(&self, voucher: Voucher) -> Option<ReadIndex> {
        read::checked(
            || self.has_lease() || self.is_vouched_for(voucher),
            || self.newest_entry(),
        )
    }

    /// Like [`Self::read_index`], after a barrier. `None` unless this node leads.
    pub async fn confirmed_read_index(&self) -> Option<ReadIndex> {
        (self.leads() && self.read_barrier().await.is_ok()).then(|| self.newest_entry())
    }

    fn newest_entry(&self) -> ReadIndex {
        let (index, term) = self.machine.last_begun();
        ReadIndex {
            index: index.get(),
            term: term.get(),
            now_ms: self.store.time.now_ms(),
            ahead_ms: self.store.time.skew_ms(),
        }
    }

    /// Whether [`Self::read_as_follower`] may succeed. Never blocks.
    #[inline]
    pub fn may_read_as_follower(self: &Arc<Self>, batch: &CommandBatch) -> bool {
        !self.leads() && may_read(self, batch) && self.store.config.load().follower_reads
    }

    /// Answers reads from this follower's memory. `None` if they must go to the leader. Needs a `LocalSet`.
    pub async fn read_as_follower(self: &Arc<Self>, batch: &CommandBatch) -> Option<Bytes> {
        let replies = read(self, &batch.request).await?;
        let (counters, commands) = (&self.store.counters, batch.properties.commands as u64);
        counters
            .follower_reads
            .fetch_add(commands, Ordering::Relaxed);
        Some(replies)
    }

    /// The round whose question is sent next.
    fn open_round(self: &Arc<Self>) -> Round {
        OPEN_ROUNDS.with_borrow_mut(|open| {
            if let Some((_, round)) = open.iter().find(|(it, _)| Arc::ptr_eq(it, self)) {
                return Rc::clone(round);
            }
            let round = Round::default();
            open.push((Arc::clone(self), Rc::clone(&round)));
            spawn_local(Arc::clone(self).close_round(Rc::clone(&round)));
            round
        })
    }

    /// Begins after the tasks that are ready now, so the reads of all their connections join the round.
    async fn close_round(self: Arc<Self>, round: Round) {
        OPEN_ROUNDS.with_borrow_mut(|open| open.retain(|(_, it)| !Rc::ptr_eq(it, &round)));
        let began_ns = monotonic_ns();
        let end = |at: Option<ReadIndex>| {
            if at.is_some() {
                self.freshness.prove(began_ns);
            }
            round.set(at).expect("only this task ends the round");
        };
        run_round(&self, end).await;
    }
}

impl Follower for Arc<Region> {
    const LONGEST_WAIT: Duration = Duration::from_millis(2);

    #[inline]
    fn now_ns(&self) -> u64 {
        monotonic_ns()
    }

    async fn join_round(&self) -> Option<ReadIndex> {
        *self.open_round().wait().await
    }

    async fn ask_for_read_index(&self) -> Option<ReadIndex> {
        let mut leaders = self.subscribe_leader();
        let leader = (*leaders.borrow_and_update()).filter(|it| *it != self.store.id)?;
        let question = remote::get_read_index(self.id, self.voucher());
        tokio::select! {
            biased;
            answer = question.call_gathered(&self.store, leader) => answer.ok(),
            // The link to a frozen leader breaks only seconds later.
            _ = leaders.changed() => None,
        }
    }

    async fn executed(&self, index: LogIndex, term: Term) -> Result<()> {
        self.await_committed(index, term).await
    }

    fn note_backoff(&self) {
        self.store.stats.metrics.add("follower_read_backoffs", 1);
    }
}

/// Whether [`read`] may succeed on a replica that does not lead. Never blocks.
#[inline]
pub fn may_read(follower: &impl Follower, batch: &CommandBatch) -> bool {
    let (request, properties, machine) = (&batch.request, batch.properties, follower.machine());
    batch.reads_only()
        && !(properties.runs_script || properties.finds_scripts)
        && !(properties.counts_keys || (properties.is_local && !properties.searches))
        && request.transaction.is_none()
        && !request.crosses_regions
        && !machine.memory_only().is_witness()
        && follower.turns().backoff.is_over(follower.now_ns())
        && machine.has_level(Level(request.needs_level).max(level::PREVIOUS))
}

/// Answers reads from a follower's memory. `None` if they must go to the leader.
pub async fn read<F: Follower>(follower: &F, request: &Request) -> Option<Bytes> {
    let machine = follower.machine();
    let lock = || {
        // Otherwise each read of the round would wait in its turn.
        if !follower.turns().backoff.is_over(follower.now_ns()) {
            return None;
        }
        let dataset = machine.dataset().try_read_for(F::LONGEST_WAIT);
        if dataset.is_none() {
            back_off(follower);
        }
        dataset.filter(|it| !it.is_witness())
    };
    if machine.may_be_cold() && may_read_the_disk(&*lock()?, request) {
        return None;
    }
    let at = follower.join_round().await?;
    if machine.blocker_of(request).is_some() {
        return None;
    }
    let mut reader = read::quick_reader(follower, request);
    (reader.now_ms, reader.skew) = (at.now_ms, ClockSkew::new(at.now_ms, at.ahead_ms));
    let replies = read::run_commands(lock, request, &mut reader, BytesMut::new());
    let replies = replies.unwrap_or_else(unreadable)?.ok()?;
    if !reader.effects.expired.is_empty() {
        return None;
    }
    follower.finish_reads(reader);
    Some(replies)
}

/// Gets a read index, and executes the log up to it. `end` gets the round's result, possibly long before this returns.
pub async fn run_round<F: Follower>(follower: &F, end: impl FnOnce(Option<ReadIndex>)) {
    let backoff = &follower.turns().backoff;
    let Some(at) = follower.ask_for_read_index().await else {
        back_off(follower);
        return end(None);
    };
    let index = LogIndex(at.index);
    if follower.machine().events().executed() < index {
        let mut executed = pin!(follower.executed(index, Term(at.term)));
        tokio::select! {
            biased;
            result = &mut executed => if result.is_err() {
                return end(None);
            },
            () = follower.sleep(F::LONGEST_WAIT) => {
                back_off(follower);
                backoff.suspend();
                end(None);
                // An error means that the replica has stopped.
                let _ = executed.await;
                return backoff.resume(follower.now_ns());
            }
        }
    }
    backoff.succeed();
    end(Some(at));
}

#[cold]
fn back_off(follower: &impl Follower) {
    follower.turns().backoff.fail(follower.now_ns());
    follower.note_backoff();
}

/// Whether a command names a key that may be only on disk, or names none, as SCAN does.
fn may_read_the_disk(dataset: &Dataset, request: &Request) -> bool {
    let db = DbIndex(request.db as u8);
    Call::any(request, |call| {
        call.keys().next().is_none() || call.keys().any(|key| dataset.is_cold(db, key))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets an attempt fail at time 0, and returns when the next one may begin.
    fn fail(backoff: &Backoff) -> u64 {
        backoff.fail(0);
        backoff.resume(0);
        let until_ns = backoff.until_ns.load(Ordering::Relaxed);
        assert!(!backoff.is_over(until_ns - 1) && backoff.is_over(until_ns));
        until_ns / 1_000_000
    }

    #[test]
    fn failures_lengthen_the_backoff_and_successes_shorten_it() {
        let backoff = Backoff::default();
        assert!(backoff.is_over(0));
        let lengths_ms: Vec<_> = (0..9).map(|_| fail(&backoff)).collect();
        assert_eq!(lengths_ms, [10, 20, 40, 80, 160, 320, 640, 1000, 1000]);
        (0..3).for_each(|_| backoff.succeed());
        assert_eq!(fail(&backoff), 250);
        backoff.suspend();
        backoff.fail(0);
        assert!(!backoff.is_over(1_000 * LONGEST_BACKOFF_NS));
        assert_eq!(fail(&backoff), 1000);
    }
}
