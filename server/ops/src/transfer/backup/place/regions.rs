//! Saves the logs of the Regions besides the Root, and the cuts through all Regions.
//!
//! A new Region needs no backup: its log is saved from the first entry. Of a Region that ends, nothing after its last cut is needed,
//! because its keys have gone through the logs of others.

use std::time::{Duration, Instant};

use anyhow::ensure;
use node::services::Shared;
use storage::ids::{FIRST_REGION, RegionId, Term};
use storage::peer_storage::bootstrap::FIRST_INDEX;
use storage::proto::backup::{Cut, Head, SavedEnd};
use storage::proto::remote::LogStatus;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::SeriesPosition;
use crate::transfer::backup::layout::{self, RegionLayout};
use crate::transfer::backup::log::{self, RegionLog};

/// Time between two checks, by the leader, of the logs that it lacks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The last known log status of the Regions on other nodes, and when it was read.
#[derive(Default)]
pub(super) struct RemoteLogStatuses {
    at: Option<Instant>,
    log_statuses: Vec<(RegionId, LogStatus)>,
}

/// How far the log of any Region is saved.
pub(super) fn saved_index(head: &Head, region: RegionId) -> u64 {
    match region {
        FIRST_REGION => head.index,
        _ => (head.regions.get(&region.get())).map_or(FIRST_INDEX.get(), |end| end.index),
    }
}

/// With the term, because the entry may be empty.
fn hash(term: Term, data: &[u8]) -> u64 {
    xxh3_64_with_seed(data, term.get())
}

impl SeriesPosition<'_> {
    /// Whether the logs of all these Regions continue from the head.
    pub(in crate::transfer::backup) fn continues_regions(
        &self,
        shared: &Shared,
    ) -> anyhow::Result<bool> {
        (RegionLog::others(shared)?.iter())
            .try_fold(true, |all, region| Ok(all && self.continues(region)?))
    }

    /// Like [`Self::is_contradicted`], for the Regions besides the Root.
    pub(super) fn is_contradicted_in_regions(&self, shared: &Shared) -> anyhow::Result<bool> {
        RegionLog::others(shared)?
            .iter()
            .try_fold(false, |any, log| {
                Ok(any || log.is_kept(saved_index(&self.head, log.id)) && !self.continues(log)?)
            })
    }

    /// A power cut in the weaker fsync modes may have taken saved entries, and others have their indexes now.
    fn continues(&self, log: &RegionLog<'_>) -> anyhow::Result<bool> {
        let index = saved_index(&self.head, log.id);
        let end = self.head.regions.get(&log.id.get());
        match end.filter(|end| end.entry_hash != 0 && log.is_kept(index)) {
            Some(end) => Ok(log
                .entry(index)?
                .is_some_and(|(term, data)| hash(term, &data) == end.entry_hash)),
            None => Ok(log.is_kept(index + 1)),
        }
    }

    /// The log status of the Regions. Every node covers its own replicas, and the leader also the Regions that it lacks.
    pub(super) fn log_statuses(&self, shared: &Shared) -> Vec<(RegionId, LogStatus)> {
        let RemoteLogStatuses {
            at,
            log_statuses: seen,
        } = &mut *self.seen.borrow_mut();
        if !shared.regions.root().leads() || !shared.regions.is_placed() {
            seen.clear();
        } else if at.is_none_or(|at| at.elapsed() >= POLL_INTERVAL) {
            let logs = RegionLog::others(shared).unwrap_or_default();
            (*at, *seen) = (
                Some(Instant::now()),
                logs.iter().map(|it| (it.id, it.log_status())).collect(),
            );
        }
        let own = shared
            .regions
            .each()
            .into_iter()
            .map(|it| (it.id(), log::glance(&it)));
        own.chain(seen.iter().copied()).collect()
    }

    /// Whether the newest moment can only be saved by a cut.
    pub(in crate::transfer::backup) fn needs_cut(&self, shared: &Shared) -> bool {
        RegionLayout::of_map(shared.regions.root().shard().map()).needs_cut(self.head.cut.as_ref())
    }

    /// Whether an executed entry waits for a cut.
    pub(in crate::transfer::backup) fn is_uncut(&self, shared: &Shared) -> bool {
        let is_behind = |cut| {
            (self.log_statuses(shared).iter())
                .any(|(id, log_status)| log_status.applied_index > layout::index_in(cut, *id))
        };
        self.needs_cut(shared) && self.head.cut.as_ref().is_none_or(is_behind)
    }

    /// Like [`Self::save_object`], for a Region besides the Root.
    pub(super) fn save_object_of(
        &mut self,
        shared: &Shared,
        log: &RegionLog<'_>,
        last: u64,
    ) -> anyhow::Result<bool> {
        let (id, first) = (log.id, saved_index(&self.head, log.id) + 1);
        if first > last {
            return Ok(false);
        }
        let continues = self.continues(log);
        let end = log.pack((first, last), &mut self.buffer);
        if !RegionLayout::of(shared).others.contains(&id) {
            // Its log is being deleted.
            return Ok(false);
        }
        let Some((index, term, data)) = end? else {
            return Ok(false);
        };
        ensure!(
            continues?,
            "the log of Region {id} is not the one that was saved"
        );
        self.series.put_entries(id, (first, index), &self.buffer)?;
        let entry_hash = hash(term, &data);
        self.head
            .regions
            .insert(id.get(), SavedEnd { index, entry_hash });
        Ok(index < last)
    }

    /// Saves cuts that were taken before the logs were saved. One that needs the lost log of an ended Region is dropped.
    pub(in crate::transfer::backup) fn save_cuts(
        &mut self,
        cuts: &mut Vec<Cut>,
    ) -> anyhow::Result<()> {
        while let Some(cut) = cuts.first() {
            let is_saved = (cut.indexes.iter())
                .all(|(id, index)| *index <= saved_index(&self.head, RegionId(*id)));
            let last = self.head.cut.clone().unwrap_or_default();
            if is_saved && layout::covers(cut, &last) {
                self.save_cut(cut, &last)?;
            }
            cuts.remove(0);
        }
        Ok(())
    }

    fn save_cut(&mut self, cut: &Cut, last: &Cut) -> anyhow::Result<()> {
        // Names keep the order of the cuts, even if the last one's clock was ahead.
        let unix_ms = cut.unix_ms.max(last.unix_ms + 1);
        // In an idle cluster, only the head tells that time passes.
        if cut.indexes != last.indexes {
            let cut = Cut {
                unix_ms,
                previous_ms: last.unix_ms,
                ..cut.clone()
            };
            self.series.put_cut(&cut)?;
            (self.head.regions)
                .retain(|id, _| *id > cut.last_region || cut.indexes.contains_key(id));
            self.head.cut = Some(cut);
        }
        self.head.until_ms = self.head.until_ms.max(unix_ms);
        Ok(())
    }
}
