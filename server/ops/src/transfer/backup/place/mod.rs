//! The end of a series, and how this node's log continues it.
//!
//! Entries hold a time and a random seed. So a node that has the last saved entry in its log has proved that the series is its cluster's.

mod regions;

use std::cell::RefCell;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use node::services::Shared;
use storage::ids::{FIRST_REGION, Term};
use storage::proto::backup::{Head, SavedEnd};
use xxhash_rust::xxh3::xxh3_64;

use self::regions::{RemoteLogStatuses, saved_index};
use super::layout::RegionLayout;
use super::lineage;
use super::log::{self, RegionLog};
use super::repository::{KEPT_BUFFER_BYTES, OBJECT_BYTES, Repository, Unavailable};
use super::series::Series;
use super::shipper::unix_ms_of;

/// Between two writes of the head. Cloudflare R2 and Google Cloud Storage take one write a second to one name.
const HEAD_INTERVAL: Duration = Duration::from_secs(1);

/// When the leader proposed an entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Proposed {
    pub(super) term: Term,
    pub(super) unix_ms: u64,
}

/// A series, and how far its log is saved.
pub(super) struct SeriesPosition<'r> {
    pub(super) series: Series<'r>,
    pub(super) head: Head,
    /// The object `head`, as it was last read or written.
    pub(super) stored: Head,
    /// When the entry that `head` names was proposed. `None` if this node's log lacks it, and so cannot continue the series.
    pub(super) last: Option<Proposed>,
    written: Option<Instant>,
    /// The index of an entry that is worth saving. Remembering it avoids rereading the log.
    waiting: u64,
    /// For the next object.
    buffer: BytesMut,
    seen: RefCell<RemoteLogStatuses>,
}

impl<'r> SeriesPosition<'r> {
    fn new(series: Series<'r>) -> Self {
        Self {
            series,
            head: Head::default(),
            stored: Head::default(),
            last: None,
            written: None,
            waiting: 0,
            buffer: BytesMut::new(),
            seen: RefCell::default(),
        }
    }

    /// The start of a series, after the entries that are executed now.
    pub(super) fn start(shared: &Shared, series: Series<'r>) -> anyhow::Result<Self> {
        let mut place = Self::new(series);
        place.pin_logs(shared);
        place.head.index = RegionLog::root(shared).log_status().applied_index;
        for log in RegionLog::others(shared)? {
            let index = log
                .log_status()
                .applied_index
                .max(saved_index(&place.head, log.id));
            place.head.regions.insert(
                log.id.get(),
                SavedEnd {
                    index,
                    entry_hash: 0,
                },
            );
        }
        (place.stored, place.last) = (place.head.clone(), Some(Proposed::default()));
        Ok(place)
    }

    /// The series that this node's log continues. Failing that, the one that is most likely its cluster's.
    ///
    /// If the node `is_new`, a series that it cannot read is not its own, such as one with another key.
    pub(super) fn find(
        shared: &Shared,
        repository: &'r Repository,
        is_new: bool,
    ) -> anyhow::Result<Option<Self>> {
        let known = lineage::known(shared);
        let (mut own, mut likely, mut failure) = (None, None, None);
        let mut all = Series::of_cluster(repository, shared.store.cluster_id)?;
        all.retain(|series| !lineage::is_disputed(&known, &series.name));
        while let Some(series) = all.pop() {
            let is_own = lineage::owns(&known, &series);
            let was_found = known.found.contains(&series.name);
            let mut place = Self::new(series);
            match place.read_head(shared) {
                Err(error) if is_own || error.is::<Unavailable>() => return Err(error),
                Err(_) if is_new || was_found => {}
                Err(error) => failure = Some(error),
                Ok(_) if place.last.is_some() => return Ok(Some(place)),
                Ok(_) if is_own => own = own.or(Some(place)),
                Ok(_) if place.is_before_log(shared) && !was_found => {
                    // A series newer than the known ones began while this node was away.
                    likely = likely.or(own.is_none().then_some(place));
                }
                Ok(_) => {}
            }
        }
        failure.map_or(Ok(likely.or(own)), Err)
    }

    /// Whether the series ends before this node's log begins. Another node may have the entries in between.
    pub(super) fn is_before_log(&self, shared: &Shared) -> bool {
        self.head.index > 0 && !RegionLog::root(shared).is_kept(self.head.index)
    }

    /// Whether the series has an entry that this node's log should have, but lacks. Another history has then written it.
    pub(super) fn is_contradicted(&self, shared: &Shared) -> anyhow::Result<bool> {
        match self.last {
            None => Ok(self.head.index > 0 && !self.is_before_log(shared)),
            Some(_) => self.is_contradicted_in_regions(shared),
        }
    }

    /// Reads the head. True if another node has written it since the last time.
    pub(super) fn read_head(&mut self, shared: &Shared) -> anyhow::Result<bool> {
        let head = self.series.head()?;
        self.go_to(shared, head.clone())?;
        Ok(std::mem::replace(&mut self.stored, head) != self.head)
    }

    /// Goes to the end of the log's objects. The head may lag them, or be lost. False if there are none.
    pub(super) fn read_end(&mut self, shared: &Shared) -> anyhow::Result<bool> {
        let Some((first, index)) = self.series.last_segment()? else {
            return Ok(false);
        };
        if index > self.head.index && RegionLog::root(shared).is_kept(index) {
            let data = self.series.last_entry((first, index))?;
            if !data.is_empty() {
                self.go_to(shared, self.head_at(shared, index, &data)?)?;
            }
        }
        Ok(true)
    }

    fn go_to(&mut self, shared: &Shared, head: Head) -> anyhow::Result<()> {
        let is_same = (head.index, head.entry_hash) == (self.head.index, self.head.entry_hash);
        if !is_same || self.last.is_none() {
            let entry = RegionLog::root(shared).entry(head.index)?;
            self.last = entry
                .filter(|(_, data)| xxh3_64(data) == head.entry_hash)
                .map(|(term, data)| proposed(term, &data))
                .transpose()?;
        }
        self.last = self
            .last
            .filter(|_| RegionLog::root(shared).is_kept(head.index));
        self.head = head;
        if self.last.is_some() {
            lineage::claim(shared, &self.series);
        }
        Ok(())
    }

    fn head_at(&self, shared: &Shared, index: u64, data: &[u8]) -> anyhow::Result<Head> {
        Ok(Head {
            index,
            entry_hash: xxh3_64(data),
            // Entries of this very millisecond may follow.
            until_ms: self.until_ms(shared, unix_ms_of(data)?.saturating_sub(1)),
            ..self.head.clone()
        })
    }

    /// The time of the head, if the Root's log is saved until `root_ms`.
    pub(super) fn until_ms(&self, shared: &Shared, root_ms: u64) -> u64 {
        match RegionLayout::of(shared).needs_cut(self.head.cut.as_ref()) {
            true => self.head.until_ms,
            false => self.head.until_ms.max(root_ms),
        }
    }

    /// Lets the logs drop entries only up to the stored head. After a restart only the head may show where to continue: objects are pruned.
    pub(super) fn pin_logs(&self, shared: &Shared) {
        for region in shared.regions.each() {
            log::keep_from(&region, saved_index(&self.stored, region.id()));
        }
    }

    /// Whether an executed entry is not saved, or waits for a cut. Empty ones do not count.
    pub(super) fn is_behind(&mut self, shared: &Shared) -> anyhow::Result<bool> {
        let first = self.head.index + 1;
        let last = shared.regions.root().status().applied_index;
        if self.waiting < first {
            for (index, entry) in (first..).zip(RegionLog::root(shared).entries(first, last.get()))
            {
                if !entry?.1.is_empty() {
                    self.waiting = index;
                    break;
                }
            }
        }
        Ok(self.waiting >= first
            || self.is_uncut(shared)
            || !RegionLog::root(shared).is_kept(first))
    }

    /// Whether about an object's worth of entries waits.
    pub(super) fn is_far_behind(&self, shared: &Shared) -> bool {
        (self.log_statuses(shared).iter())
            .any(|(id, log_status)| log::fills_object(log_status, saved_index(&self.head, *id)))
    }

    /// Writes the head if it has changed, unless it was written a moment ago. True if it was written.
    pub(super) fn write_head(&mut self) -> anyhow::Result<bool> {
        let is_due =
            self.head != self.stored && self.written.is_none_or(|at| at.elapsed() >= HEAD_INTERVAL);
        if is_due {
            self.series.put_head(&self.head)?;
            (self.stored, self.written) = (self.head.clone(), Some(Instant::now()));
        }
        Ok(is_due)
    }

    /// Saves the executed entries of all Regions. They take turns, so no log grows while another one is saved. `between` is called after
    /// each turn but the last.
    pub(super) fn save_logs(
        &mut self,
        shared: &Shared,
        between: impl Fn(&mut Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let last = RegionLog::root(shared).log_status().applied_index;
        let others: Vec<_> = RegionLog::others(shared)?
            .into_iter()
            .map(|it| (it.log_status().applied_index, it))
            .collect();
        loop {
            let mut goes_on = self.save_object(shared, last)?;
            for (last, region) in &others {
                goes_on |= self.save_object_of(shared, region, *last)?;
            }
            if self.buffer.capacity() > 2 * KEPT_BUFFER_BYTES {
                self.buffer = BytesMut::new();
            }
            if !goes_on {
                return Ok(());
            }
            between(self)?;
        }
    }

    /// Saves the Root's next entries, up to `last` at most. True if more may be left.
    fn save_object(&mut self, shared: &Shared, last: u64) -> anyhow::Result<bool> {
        let first = self.head.index + 1;
        let Some((index, term, data)) =
            RegionLog::root(shared).pack((first, last), &mut self.buffer)?
        else {
            return Ok(false);
        };
        self.series
            .put_entries(FIRST_REGION, (first, index), &self.buffer)?;
        self.head = self.head_at(shared, index, &data)?;
        self.last = Some(proposed(term, &data)?);
        Ok(index < last && self.buffer.len() >= OBJECT_BYTES)
    }
}

fn proposed(term: Term, data: &[u8]) -> anyhow::Result<Proposed> {
    let unix_ms = unix_ms_of(data)?;
    Ok(Proposed { term, unix_ms })
}
