//! Builds one Region's data: the records of a backup, and then the log entries after it.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use base::config::Settings;
use base::process::folders;
use bytes::Bytes;
use node::services::registry::Registry;
use prost::Message;
use storage::dirs;
use storage::engine::Engine;
use storage::ids::{FIRST_REGION, RegionId};
use storage::keys;
use storage::peer_storage::bootstrap::{FIRST_INDEX, FIRST_TERM};
use storage::proto::backup::{Bookmark, Manifest};
use storage::proto::store::{RaftApplyState, RegionLocalState};

use super::bookmark;
use super::goal::Goal;
use super::progress::Progress;
use crate::transfer::backup::layers::LayerRecords;
use crate::transfer::backup::repository::Damaged;
use crate::transfer::backup::series::{self, BackupId, Series};
use crate::transfer::backup::shipper::unix_ms_of;
use crate::transfer::backup::{of_region, time};
use crate::transfer::offline::Offline;

/// The folder of the kv engine.
pub(super) const KV: &str = "kv";

/// The parameters that all Regions of a restore share.
pub(super) struct Job<'a> {
    /// See [`Bookmark`].
    pub(super) order: String,
    pub(super) series: &'a Series<'a>,
    pub(super) goal: &'a Goal,
    pub(super) settings: &'a Settings,
    pub(super) registry: &'a Registry,
    /// Laid out like a data directory.
    pub(super) place: &'a Path,
}

impl Job<'_> {
    /// Builds the Region, continuing the work of an earlier start. Returns its data, and the time of its last entry.
    pub(super) fn build(
        &self,
        region: RegionId,
        progress: &mut Progress,
    ) -> anyhow::Result<(Offline, u64)> {
        let place = &folders::of_region(self.place, region);
        if region != FIRST_REGION {
            folders::make(self.place, region)?;
        }
        let mut work = Rebuild {
            bookmark: Bookmark {
                order: self.order.clone(),
                series: self.series.name.clone(),
                ..Bookmark::default()
            },
            job: self,
            region,
            place,
            progress,
            saved: Instant::now(),
        };
        let data = work.read_any(self.goal.backups.clone())?;
        let mut data = data.with_users(self.settings, self.registry)?;
        if let Err(error) = work.replay(&data) {
            if error.is::<Damaged>() {
                // The operator may mend a newer backup, so the next start chooses again.
                bookmark::remove(place)?;
            }
            return Err(error);
        }
        data.checkpoint()?;
        work.save()?;
        if self.goal.is_cut() {
            data = data.reopen()?;
        }
        Ok((data, work.bookmark.reached_ms))
    }
}

struct Rebuild<'a> {
    job: &'a Job<'a>,
    region: RegionId,
    place: &'a Path,
    progress: &'a mut Progress,
    bookmark: Bookmark,
    /// When the bookmark was last written.
    saved: Instant,
}

impl Rebuild<'_> {
    /// The data of the newest of `backups` that can be read, or of the one that an earlier start has begun with.
    fn read_any(&mut self, mut backups: Vec<BackupId>) -> anyhow::Result<Offline> {
        if let Some(id) = self.take_up(&backups) {
            backups.retain(|other| *other != id);
            backups.push(id);
        }
        loop {
            let id = backups.pop().context("there is no backup")?;
            match self.read(id) {
                Err(error) if error.is::<Damaged>() && !backups.is_empty() => tracing::warn!(
                    "the backup of {} cannot be read, so the restore uses another backup and the log: {error:#}",
                    time::show(id.unix_ms)
                ),
                read => return read,
            }
        }
    }

    /// Resumes from the bookmark of an earlier start, if it has the same order and one of `backups`. Returns that backup.
    fn take_up(&mut self, backups: &[BackupId]) -> Option<BackupId> {
        let earlier = bookmark::read(self.place)?;
        let is_same =
            earlier.order == self.bookmark.order && earlier.series == self.bookmark.series;
        let id = backups
            .iter()
            .find(|id| is_same && id.to_string() == earlier.backup)?;
        tracing::info!("restoring: resuming where the last start stopped");
        self.bookmark = earlier;
        Some(*id)
    }

    fn read(&mut self, id: BackupId) -> anyhow::Result<Offline> {
        let activity = format!(
            "reading the backup{} of {}",
            of_region(self.region),
            time::show(id.unix_ms)
        );
        self.progress.begin(activity);
        let manifest = share_or_empty(self.job.series.manifest(id)?, self.region);
        if self.bookmark.backup != id.to_string() {
            self.begin_again(id)?;
        }
        let memory_bytes = self.job.settings.maxmemory_bytes;
        let engine = Offline::engine(&self.place.join(KV), memory_bytes)?;
        let header = manifest.header.clone().unwrap_or_default();
        let states = header.region.zip(header.apply_state);
        let (region, applied) = states.context("the manifest has no header")?;
        let hash_seed = region.hash_seed.as_ref().try_into()?;
        if !self.bookmark.is_read {
            self.ingest(&manifest, &*engine)?;
            let region = RegionLocalState {
                region: Some(region),
                ..RegionLocalState::default()
            };
            let states = [
                (keys::region_state(self.region), region.encode_to_vec()),
                (keys::apply_state(self.region), applied.encode_to_vec()),
            ];
            let states = states.map(|(key, state)| (key, Some(state.into())));
            engine.ingest(&mut states.into_iter())?;
            self.bookmark.is_read = true;
            self.save()?;
        }
        Ok(Offline::open(self.region, engine, hash_seed, memory_bytes)?)
    }

    /// Discards all data built so far.
    fn begin_again(&mut self, id: BackupId) -> anyhow::Result<()> {
        bookmark::remove(self.place)?;
        if self.place.join(KV).exists() {
            fs::remove_dir_all(self.place.join(KV))?;
        }
        dirs::make_within(self.place, KV)?;
        self.bookmark.backup = id.to_string();
        self.bookmark.position = None;
        self.bookmark.is_read = false;
        self.bookmark.reached_ms = id.unix_ms;
        Ok(())
    }

    /// Writes the records of a backup to the engine, in slices of `checkpoint-size`.
    fn ingest(&mut self, manifest: &Manifest, engine: &dyn Engine) -> anyhow::Result<()> {
        let mut records = LayerRecords::of(self.job.series, manifest);
        if let Some(position) = &self.bookmark.position {
            records.go_to(position);
        }
        let parts = manifest.layers.iter().map(|layer| u64::from(layer.parts));
        let all_parts = parts.sum();
        let mut next = records.next_record()?;
        while next.is_some() {
            let (mut bytes, mut failure) = (0, None);
            let mut slice = std::iter::from_fn(|| {
                let (key, value) = next.take()?;
                self.progress.reach(records.parts_done(), all_parts);
                bytes += (key.len() + value.len()) as u64;
                if bytes < self.job.settings.checkpoint_size_bytes {
                    next = records.next_record().unwrap_or_else(|error| {
                        failure = Some(error);
                        None
                    });
                }
                Some((key, Some(value)))
            });
            engine.ingest(&mut slice)?;
            failure.map_or(Ok(()), Err)?;
            self.bookmark.position = Some(records.position());
            self.save()?;
            next = records.next_record()?;
        }
        Ok(())
    }

    /// Executes the entries up to the goal.
    fn replay(&mut self, data: &Offline) -> anyhow::Result<()> {
        let (job, region, goal) = (self.job, self.region, self.job.goal);
        let Goal {
            newest,
            asked_ms,
            until_ms,
            ..
        } = *goal;
        let from_ms = self.bookmark.reached_ms.min(newest.unix_ms);
        let whose = of_region(region);
        self.progress.begin(format!(
            "replaying the log{whose} until {}",
            time::show(until_ms)
        ));
        let interval = Duration::from_millis(job.settings.checkpoint_interval_ms);
        let is_short = || data.index().get() < goal.index(region);
        // The entry that makes a second Region is the last one that needs no cut.
        let goes_on = || {
            is_short() || (region == FIRST_REGION && data.read().shard().map().regions.is_empty())
        };
        let is_old = || region == FIRST_REGION && data.index().get() < newest.index;
        let take = |entry: Bytes| {
            let unix_ms = unix_ms_of(&entry)?;
            if !is_short() && asked_ms.is_some_and(|asked_ms| unix_ms > asked_ms) {
                return Ok(false);
            }
            data.apply(&entry, false)?;
            self.bookmark.reached_ms = self.bookmark.reached_ms.max(unix_ms);
            let done_ms = self.bookmark.reached_ms - from_ms;
            self.progress
                .reach(done_ms, until_ms.saturating_sub(from_ms));
            if self.saved.elapsed() >= interval {
                data.checkpoint()?;
                self.save()?;
            }
            Ok(is_old() || goes_on())
        };
        let read = match is_old() || goes_on() {
            true => job.series.read_log(region, data.index().get(), take),
            false => Ok(()),
        };
        let read = read.and_then(|()| {
            let backup = format!("the backup of {}", time::show(newest.unix_ms));
            let is_beyond = goal.is_cut() && data.index().get() > goal.index(region);
            ensure!(!is_old() && !is_beyond, Damaged(backup));
            let next = data.index().next();
            ensure!(
                !is_short(),
                Damaged(format!("entry {next} of the log{whose}"))
            );
            Ok(())
        });
        let reached_ms = self.bookmark.reached_ms;
        match read {
            // The operator has asked for the last moment before the damage.
            Err(error)
                if error.is::<Damaged>() && asked_ms == Some(reached_ms) && !goal.is_cut() =>
            {
                tracing::warn!("the backups are damaged right after restore-time: {error}");
                Ok(())
            }
            read => read.with_context(|| {
                let reached = time::show(reached_ms);
                format!("the log can be read up to restore-time {reached}")
            }),
        }
    }

    fn save(&mut self) -> anyhow::Result<()> {
        bookmark::write(self.place, &self.bookmark)?;
        self.saved = Instant::now();
        Ok(())
    }
}

/// A Region's part of a backup. A Region created after the backup begins without records, and with the Root's hash seed.
fn share_or_empty(backup: Manifest, region: RegionId) -> Manifest {
    if let Some(share) = series::share(&backup, region) {
        return share.clone();
    }
    let mut header = backup.header.unwrap_or_default();
    if let Some(descriptor) = &mut header.region {
        descriptor.id = region.get();
    }
    header.apply_state = Some(RaftApplyState {
        applied_index: FIRST_INDEX.get(),
        applied_term: FIRST_TERM.get(),
        ..RaftApplyState::default()
    });
    Manifest {
        header: Some(header),
        ..Manifest::default()
    }
}
