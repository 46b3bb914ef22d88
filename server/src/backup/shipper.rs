//! Saves the log. The leader writes; the others read the head, and keep their logs from there on, so that each can take over.
//!
//! Only executed entries are saved, and they are the same on all Stores. So a deposed leader that still writes does no harm.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use bytes::{Bytes, BytesMut};
use crossbeam_channel::Receiver;
use prost::Message;
use raft::eraftpb::EntryType;
use storage::ids::{FIRST_REGION, LogIndex, Term};
use storage::peer_storage::read::stored_entries;
use storage::proto::backup::{EntryStamp, Head};
use storage::proto::command::Request;
use xxhash_rust::xxh3::xxh3_64;

use super::repository::{KEPT_BUFFER_BYTES, OBJECT_BYTES, Repository};
use super::series::Series;
use super::{ask, describe, goes_on, open};
use crate::dispatch::Shared;
use crate::machine::batch;
use crate::raftstore::{self, LogHold};

/// After a failure, and the least between two looks of a follower.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Under load there are many rounds in this time, and one looks for backups.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// While failures go on, the log repeats it this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The thread.
pub(super) fn run(shared: &Shared, hold: &LogHold, stopped: &Receiver<()>) {
    let mut warned: Option<Instant> = None;
    // Opened again after each failure: the credentials may be new.
    while let Err(error) =
        open(shared).and_then(|repository| keep_saving(shared, &repository, hold, stopped))
    {
        // An election is no fault of the backups. They become late if it lasts.
        if !error.is::<raftstore::Error>() {
            let (error, mut state) = (describe(&error), shared.backups.state.lock());
            if state.log_error.is_none() || warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            {
                tracing::warn!("backup: the log is not saved: {error}");
                warned = Some(Instant::now());
            }
            state.log_error = Some(error);
            state.failures += 1;
        }
        if stopped
            .recv_timeout(RETRY_INTERVAL)
            .is_err_and(|error| error.is_disconnected())
        {
            return;
        }
    }
}

/// Until the Store stops, or something fails.
fn keep_saving(
    shared: &Shared,
    repository: &Repository,
    hold: &LogHold,
    stopped: &Receiver<()>,
) -> anyhow::Result<()> {
    let mut place: Option<Place<'_>> = None;
    // The last round, and the term in which this Store led then.
    let mut last: Option<(Instant, Option<Term>)> = None;
    let mut reported = Instant::now();
    while goes_on(stopped) {
        let term = shared.router.term_of(shared.store);
        let waited = last
            .filter(|(_, led)| *led == term)
            .map(|(at, _)| at.elapsed());
        let is_urgent = place
            .as_ref()
            .is_none_or(|place| place.is_far_behind(shared));
        let interval = match (is_urgent, term) {
            (false, _) => Duration::from_secs(shared.config.load().backup.log_interval_seconds),
            (true, Some(_)) => Duration::ZERO,
            (true, None) => RETRY_INTERVAL,
        };
        if waited.is_some_and(|waited| waited < interval) {
            continue;
        }
        last = Some((Instant::now(), term));
        if term.is_none() {
            place = Place::newest(shared, repository)?;
        } else if waited.is_none() {
            place = Some(Place::take_over(shared, repository, hold)?);
        }
        let Some(place) = &mut place else {
            continue;
        };
        if term.is_some() {
            let now_ms = shared.unix_now_ms();
            ask(|done| shared.router.read_index(done))?;
            // Entries of this very millisecond may follow.
            place.save(shared, hold, now_ms - 1)?;
        }
        hold.keep_from(LogIndex(place.head.index));
        if waited.is_none() || reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            place.report(shared)?;
        }
    }
    // Any Store may be the last one of its cluster to stop.
    match Place::newest(shared, repository)? {
        Some(mut place) if has_entry(shared, &place.head)? => place.save(shared, hold, 0),
        _ => Ok(()),
    }
}

/// A series, and how far its log is saved.
struct Place<'r> {
    series: Series<'r>,
    head: Head,
    /// For the next object.
    buffer: BytesMut,
}

impl<'r> Place<'r> {
    fn new(head: Head, series: Series<'r>) -> Self {
        Self {
            series,
            head,
            buffer: BytesMut::new(),
        }
    }

    fn newest(shared: &Shared, repository: &'r Repository) -> anyhow::Result<Option<Self>> {
        let series = Series::of_cluster(repository, shared.cluster_id)?.pop();
        series
            .map(|series| Ok(Self::new(series.head()?, series)))
            .transpose()
    }

    /// The newest series if this log continues it, and otherwise a new one.
    fn take_over(
        shared: &Shared,
        repository: &'r Repository,
        hold: &LogHold,
    ) -> anyhow::Result<Self> {
        let mut series = Series::new(repository, shared.cluster_id, shared.unix_now_ms());
        if let Some(newest) = Self::newest(shared, repository)? {
            if continues(shared, &newest.head)? {
                return Ok(newest);
            }
            tracing::warn!(
                "backup: the log does not continue {}. The moments since its end cannot be restored",
                newest.series.name
            );
            // It must sort last, even after a clock was ahead.
            if series.name <= newest.series.name {
                series.name = newest.series.name.replace("Z-", "ZZ-");
            }
        }
        hold.keep_from(LogIndex(0));
        let head = Head {
            index: applied(shared),
            ..Head::default()
        };
        // The head needs an entry to name, even in an idle cluster.
        ask(|done| shared.router.propose(Request::default(), done))?;
        Ok(Self::new(head, series))
    }

    /// Whether about an object's worth of entries waits.
    fn is_far_behind(&self, shared: &Shared) -> bool {
        let status = shared.router.status();
        let entries = status
            .last_index
            .get()
            .saturating_sub(status.first_index.get())
            + 1;
        let waiting = status.applied_index.get().saturating_sub(self.head.index);
        waiting.saturating_mul(status.log_bytes / entries) >= OBJECT_BYTES as u64
    }

    /// Saves all executed entries, among which is every write that was acknowledged until `until_ms`.
    fn save(&mut self, shared: &Shared, hold: &LogHold, until_ms: u64) -> anyhow::Result<()> {
        let last = applied(shared);
        loop {
            let goes_on = self.save_object(shared, last)?;
            if !goes_on {
                self.head.until_ms = self.head.until_ms.max(until_ms);
            }
            self.series.put_head(&self.head)?;
            hold.keep_from(LogIndex(self.head.index));
            if !goes_on {
                return Ok(());
            }
        }
    }

    /// Saves the next entries, up to `last` at most. True if more are left.
    fn save_object(&mut self, shared: &Shared, last: u64) -> anyhow::Result<bool> {
        let (first, mut index) = (self.head.index + 1, self.head.index);
        let (mut object, mut end) = (std::mem::take(&mut self.buffer), None);
        for data in entries(shared, first, last) {
            let data = data?;
            index += 1;
            batch::push(&mut object, &[&data]);
            // An empty entry tells no history from another, so none ends an object.
            if !data.is_empty() {
                end = Some((index, data, object.len()));
            }
            if object.len() >= OBJECT_BYTES {
                break;
            }
        }
        let is_whole = index >= last || object.len() >= OBJECT_BYTES;
        ensure!(
            is_whole && is_kept(shared, first),
            "entry {first} has left the log"
        );
        if let Some((index, data, len)) = end {
            self.series.put_entries(first, index, &object[..len])?;
            let until_ms = self.head.until_ms.max(unix_ms_of(&data)?.saturating_sub(1));
            self.head = Head {
                index,
                entry_hash: xxh3_64(&data),
                until_ms,
            };
        }
        if object.len() <= KEPT_BUFFER_BYTES {
            object.clear();
            self.buffer = object;
        }
        Ok(index < last)
    }

    /// Notes a round that has succeeded, and the newest backup, whoever has made it.
    fn report(&self, shared: &Shared) -> anyhow::Result<()> {
        let knew_one = shared.backups.state.lock().last_ms > 0;
        let newest = self.series.backups()?.pop();
        let mut state = shared.backups.state.lock();
        if state.series != self.series.name {
            tracing::info!("backups go to the series {}", self.series.name);
            (state.series, state.last_ms) = (self.series.name.clone(), 0);
        } else if knew_one && newest.is_none() {
            // So the next one is due.
            state.last_ms = 0;
            bail!("the backups of {} have vanished", self.series.name);
        }
        if let Some(id) = newest.filter(|id| id.unix_ms > state.last_ms) {
            (state.last_ms, state.error) = (id.unix_ms, None);
        }
        state.log_until_ms = self.head.until_ms;
        if state.log_error.take().is_some() {
            tracing::info!("backup: the log is saved again");
        }
        Ok(())
    }
}

/// Makes sure that `series` has every write that was acknowledged until `unix_ms`, which is past. The head is left to the thread.
pub(super) fn save_until(shared: &Shared, series: &Series<'_>, unix_ms: u64) -> anyhow::Result<()> {
    let head = series.head()?;
    if head.until_ms >= unix_ms {
        return Ok(());
    }
    ensure!(
        continues(shared, &head)?,
        "the log no longer continues {}",
        series.name
    );
    let (mut place, last) = (Place::new(head, series.clone()), applied(shared));
    while place.save_object(shared, last)? {}
    Ok(())
}

/// When the leader proposed an entry; 0 for an empty one.
pub(super) fn unix_ms_of(data: &[u8]) -> anyhow::Result<u64> {
    let header = EntryStamp::decode(data)?.header.unwrap_or_default();
    Ok(header.now_ms.saturating_sub(header.ahead_ms))
}

/// Whether this Store's log has the entry that `head` names, once it has caught up.
pub(super) fn continues(shared: &Shared, head: &Head) -> anyhow::Result<bool> {
    ask(|done| shared.router.read_index(done))?;
    has_entry(shared, head)
}

fn has_entry(shared: &Shared, head: &Head) -> anyhow::Result<bool> {
    let data = entries(shared, head.index, head.index).next().transpose()?;
    Ok(data.is_some_and(|data| xxh3_64(&data) == head.entry_hash) && is_kept(shared, head.index))
}

/// The engine may still hold entries from before a snapshot, which were never committed.
fn is_kept(shared: &Shared, index: u64) -> bool {
    index >= shared.router.status().first_index.get()
}

fn applied(shared: &Shared) -> u64 {
    shared.machine.dataset().read().apply_state().applied_index
}

/// The data of these entries, as far as the log has them. Changes of members mean nothing to a restored cluster.
fn entries(shared: &Shared, first: u64, last: u64) -> impl Iterator<Item = storage::Result<Bytes>> {
    let stored = stored_entries(
        &*shared.engines.raft,
        FIRST_REGION,
        LogIndex(first),
        LogIndex(first.max(last + 1)),
    );
    stored.map(|entry| {
        entry.map(|entry| match entry.get_entry_type() {
            EntryType::EntryNormal => entry.data,
            _ => Bytes::new(),
        })
    })
}
