//! Making room in a cache: while its data exceeds `maxmemory`, the leader proposes the deletion of keys.
//!
//! Eviction runs concurrently with the commands that fill memory, and starts as soon as an entry exceeds the limit. Writers wait when it
//! lags behind ([`settle`]), so the excess stays small. When no key may be evicted, commands that may need memory are refused
//! ([`is_out_of_memory`]).
//!
//! Data that was written while the server was a store, not a cache, is evicted only if the operator agrees. [`storage::dataset`]
//! distinguishes the two cases, a marker file ([`cache_mark`]) records which one applies, and a log message says what to do.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::dataset::{Chooser, Dataset};
use storage::proto::command::{EvictedKey, Request};
use tokio::sync::oneshot;

use super::cache_mark;
use super::script::runs_some;
use super::segment::needs_memory;
use super::shared::Shared;
use super::stats::Stats;
use crate::config::kind::Choice;
use crate::machine::batch;

/// Between two looks while memory is full, or it is open whether keys may be deleted: a new leader has to decide before much is written.
const INTERVAL: Duration = Duration::from_millis(10);

/// Otherwise. An entry that exceeds the limit, and a new limit, are reasons to look at once.
const SETTLED_INTERVAL: Duration = Duration::from_millis(100);

/// Samples whose victims go in one entry.
const SAMPLES_PER_ENTRY: usize = 64;

/// For so long a look waits for a writer that holds the lock.
const LOCK_PATIENCE: Duration = Duration::from_millis(5);

/// Longest wait of a write for deletions. A disk that stalls holds them up too, and has its own refusals.
const WRITE_PATIENCE: Duration = Duration::from_secs(1);

/// How often the log says that the operator has to agree.
const ADVICE_INTERVAL: Duration = Duration::from_secs(3600);

/// Whether memory is full and nothing may be deleted. Only the leader's memory counts: it decides for what is forwarded to it too.
#[inline]
pub fn is_out_of_memory(shared: &Shared) -> bool {
    shared.machine.pressure().is_full() && shared.router.leader() == Some(shared.store)
}

/// Whether a full leader refuses a forwarded request. Its Store then sends the commands, or transactions, one by one. That is also needed
/// for scripts in a pipeline: a command before them may make room.
pub fn is_refused_when_full(request: &Request) -> bool {
    let has_several = match &request.transaction {
        Some(transaction) => !transaction.next.is_empty(),
        None => batch::iter(&request.commands).nth(1).is_some(),
    };
    needs_memory(request) || (has_several && runs_some(request))
}

/// Whether [`settle`] may have to wait.
#[inline]
pub fn is_behind(shared: &Shared) -> bool {
    shared.machine.pressure().is_high()
}

/// Lets a write that needs memory wait until keys have been deleted for those before it.
pub async fn settle(shared: &Shared, request: &Request) {
    if is_behind(shared)
        && shared.router.lease().is_valid()
        && (needs_memory(request) || runs_some(request))
    {
        let relieved = shared.machine.pressure().relieved();
        // After that it goes on as it is.
        let _ = tokio::time::timeout(WRITE_PATIENCE, relieved).await;
    }
}

/// Keeps memory within its limit, for as long as it is polled.
pub async fn keep_room(shared: &Arc<Shared>) -> Infallible {
    let mut keeper = Evictor::default();
    loop {
        let leads = shared.router.lease().is_valid();
        keeper.take_stand(shared, leads).await;
        if !leads {
            shared.machine.pressure().give_up();
            keeper.exceeded = Exceeded::default();
        }
        if !leads || !keeper.make_room(shared).await {
            // Either is a reason to look again.
            let interval = keeper.interval();
            let _ = tokio::time::timeout(interval, shared.machine.pressure().risen()).await;
        }
    }
}

/// What is kept from one look to the next.
#[derive(Default)]
struct Evictor {
    exceeded: Exceeded,
    chooser: Chooser,
    /// Either no key is ever deleted, or this Store chooses which.
    is_settled: bool,
    /// What the mark in the directory says.
    marked: Option<bool>,
    /// When the log said last that the operator has to agree.
    advised: Option<Instant>,
}

/// For how long memory has exceeded its limit.
#[derive(Default)]
struct Exceeded {
    /// The last look, if it did then.
    last: Option<Instant>,
}

impl Exceeded {
    /// Counts the time since the last look, if memory exceeded its limit then and does so now.
    fn look(&mut self, over: bool, now: Instant, stats: &Stats) {
        if let (true, Some(last)) = (over, self.last) {
            let us = now.duration_since(last).as_micros() as u64;
            stats.eviction_exceeded_us.fetch_add(us, Ordering::Relaxed);
        }
        self.last = over.then_some(now);
    }
}

/// What the data set is.
struct Stand {
    /// As the limit and the policy say.
    is_meant_as_cache: bool,
    is_cache: bool,
    /// From becoming a cache.
    is_kept: bool,
}

impl Stand {
    fn of(dataset: &Dataset) -> Self {
        Self {
            is_meant_as_cache: dataset.is_meant_as_cache(),
            is_cache: dataset.is_cache(),
            is_kept: dataset.is_kept_from_evicting(),
        }
    }
}

/// Tells the data set whether this Store chooses what goes. `None` while others hold the lock.
fn choose_victims(shared: &Shared, leads: bool) -> Option<Stand> {
    let dataset = shared.machine.dataset().try_read()?;
    let stand = Stand::of(&dataset);
    let is_undecided = leads && stand.is_meant_as_cache && !stand.is_cache;
    let has_news = is_undecided || dataset.chooses_victims() != leads;
    if !has_news {
        return Some(stand);
    }
    drop(dataset);
    let mut dataset = shared.machine.try_change(LOCK_PATIENCE)?;
    dataset.choose_victims(leads);
    Some(Stand {
        is_cache: dataset.is_cache(),
        ..stand
    })
}

impl Evictor {
    /// Until the next look, if nothing happens before.
    fn interval(&self) -> Duration {
        match self.is_settled && self.exceeded.last.is_none() {
            true => SETTLED_INTERVAL,
            false => INTERVAL,
        }
    }

    /// Tells the data set whether this Store chooses what goes, and notes whether that is anything at all.
    async fn take_stand(&mut self, shared: &Shared, leads: bool) {
        let Some(stand) = choose_victims(shared, leads) else {
            self.is_settled = false;
            return;
        };
        let Stand {
            is_cache, is_kept, ..
        } = stand;
        self.is_settled = !stand.is_meant_as_cache || (leads && is_cache);
        if self.marked != Some(is_cache) {
            self.marked = Some(is_cache);
            mark(shared, is_cache).await;
        }
        if leads && !is_cache && is_kept {
            self.advise(shared);
        }
    }

    fn advise(&mut self, shared: &Shared) {
        let is_due = |last: Instant| last.elapsed() >= ADVICE_INTERVAL;
        if self.advised.is_none_or(is_due) {
            self.advised = Some(Instant::now());
            tracing::warn!(
                "maxmemory-policy {} deletes keys when the data takes more than maxmemory, but more than that was stored here before, and \
                 is kept: nothing is evicted, and what does not fit into memory stays on disk. To have the data cut down to maxmemory, \
                 set evict-stored-data to yes, by CONFIG SET or in the configuration, on every node; to keep all of it, set \
                 maxmemory-policy to noeviction, or maxmemory to more than it takes",
                shared.config.load().maxmemory_policy.name()
            );
        }
    }

    /// Deletes some keys if memory is full; false if it is not, or nothing may be deleted.
    async fn make_room(&mut self, shared: &Arc<Shared>) -> bool {
        if shared.pause.mode().is_some() {
            // Writes of other Stores' clients do not wait for it.
            shared.machine.pressure().give_up();
            return false;
        }
        let Some((over, victims)) = self.victims(shared) else {
            return false;
        };
        self.exceeded.look(over, Instant::now(), &shared.stats);
        if victims.is_empty() {
            return false;
        }
        let request = Request {
            protocol: 2,
            evicted: victims,
            ..Request::default()
        };
        let (done, wait) = oneshot::channel();
        // Refused, the keys stay, and are chosen again or not.
        shared.router.propose(
            request,
            Box::new(move |outcome| {
                // Nobody waits only when the process stops.
                let _ = done.send(outcome.is_ok());
            }),
        );
        wait.await.unwrap_or(false)
    }

    /// Whether memory is full, and keys to be deleted then. None under a writer that does not let go of the lock: the next look will do.
    fn victims(&mut self, shared: &Shared) -> Option<(bool, Vec<EvictedKey>)> {
        let dataset = || shared.machine.dataset().try_read_for(LOCK_PATIENCE);
        let (over, spare) = {
            let dataset = dataset()?;
            // Keys are also loaded without an entry.
            shared.machine.pressure().look(&dataset);
            (dataset.bytes_to_evict(), dataset.spare_bytes())
        };
        if over == 0 {
            return Some((false, Vec::new()));
        }
        let samples = shared.config.load().maxmemory_samples as usize;
        let (mut victims, mut freed) = (Vec::new(), 0);
        for _ in 0..SAMPLES_PER_ENTRY {
            let left = (over + spare).saturating_sub(freed);
            if left == 0 {
                break;
            }
            let dataset = match dataset() {
                Some(dataset) => dataset,
                // Nothing was looked at: that does not mean that nothing may go.
                None if victims.is_empty() => return None,
                None => break,
            };
            let sample = dataset.victims(&mut self.chooser, left, samples, shared.random());
            drop(dataset);
            if sample.is_empty() {
                break;
            }
            freed += sample.iter().map(|victim| victim.bytes).sum::<u64>();
            victims.extend(sample.into_iter().map(|victim| EvictedKey {
                db: victim.db.get().into(),
                key: Bytes::from(victim.key),
            }));
        }
        Some((true, victims))
    }
}

/// Notes in the data directory whether what is there is a cache's.
async fn mark(shared: &Shared, is_cache: bool) {
    let dir = shared.config.load().dir.clone();
    let marked = tokio::task::spawn_blocking(move || cache_mark::set(&dir, is_cache)).await;
    if let Ok(Err(error)) = marked {
        tracing::warn!("cannot note whether the data is a cache's: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_between_two_looks_at_full_memory_counts() {
        let (stats, mut exceeded) = (Stats::default(), Exceeded::default());
        let start = Instant::now();
        for (at_us, over) in [(0, true), (5, true), (7, true), (9, false), (20, true)] {
            exceeded.look(over, start + Duration::from_micros(at_us), &stats);
        }
        assert_eq!(stats.eviction_exceeded_us.load(Ordering::Relaxed), 7);
    }
}
