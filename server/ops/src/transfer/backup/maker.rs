//! Makes backups: on the leader when one is due, and on any node for RAFT.BACKUP.
//!
//! Several nodes may do so at once. Each backup has names of its own, and [`running`] keeps the others from pruning what it needs.

mod running;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use base::config::backup::BackupSettings;
use crossbeam_channel::Receiver;
use node::services::Shared;
use node::services::backups::{BackupFacts, BackupState, Warning};
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::backup::Manifest;

use super::layers::{self, UnreadableBase};
use super::layout::RegionLayout;
use super::moment::{self, BackupMoment};
use super::pace::BackupPace;
use super::remote_snapshot::CheckpointSource;
use super::repository::{Damaged, Repository, Unavailable};
use super::series::{self, BackupId, Series};
use super::survey::{self, Surveys};
use super::{claim, count_keys, describe, goes_on, lineage, of_region, time};
use crate::cluster::identity;

/// A reader has one part of each layer in memory.
const MAX_LAYERS: usize = 8;

/// The first and the longest wait after a failure. The wait doubles each time.
const RETRY_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));

/// A backup waits this long for a series: while the storage fails, and otherwise.
const SERIES_LIMITS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(30));

/// A backup that is written waits this long for the log of its moment, even through an outage.
const LOG_LIMIT: Duration = Duration::from_secs(15 * 60);

/// Time between two checks while a backup waits.
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often a backup begins again because the Regions or their leaders change, and the wait before it does.
const RESTARTS: (u32, Duration) = (40, Duration::from_millis(250));
const HOUR_MS: u64 = 3_600_000;

/// The body of the backup thread.
pub(super) fn run(shared: &Shared, stopped: &Receiver<()>) {
    let (mut not_before, mut wait, mut was_late) = (Instant::now(), RETRY_INTERVALS.0, false);
    let mut surveys = Surveys::new();
    while goes_on(stopped) {
        let facts = BackupFacts::of(shared);
        let lateness = facts.problem.filter(|_| facts.status == "late");
        if !std::mem::replace(&mut was_late, lateness.is_some())
            && let Some(lateness) = lateness
        {
            tracing::warn!("backup: {lateness}");
        }
        if facts.state.saved_ms == 0 || facts.is_running {
            continue;
        }
        surveys.keep_up(shared, &facts.state);
        let is_wanted = shared.regions.root().has_leader_duties()
            && is_due(
                &shared.store.config.load().backup,
                facts.state.last_ms,
                shared.store.time.unix_now_ms(),
            );
        if is_wanted && Instant::now() >= not_before {
            wait = make(shared).map_or((wait * 2).min(RETRY_INTERVALS.1), |_| RETRY_INTERVALS.0);
            not_before = Instant::now() + wait;
        }
    }
}

/// Whether an interval has begun since the last backup.
fn is_due(settings: &BackupSettings, last_ms: u64, now_ms: u64) -> bool {
    let number = |at_ms: u64| {
        at_ms.saturating_sub(settings.hour * HOUR_MS) / 1000 / settings.interval_seconds
    };
    number(now_ms) > number(last_ms)
}

/// Makes a backup, and deletes data that is too old. Returns the backup's time.
pub(super) fn make(shared: &Shared) -> anyhow::Result<u64> {
    let _turn = shared.backups.turn.lock();
    let made = make_and_prune(shared);
    let mut state = shared.backups.state.lock();
    state.error = made.as_ref().err().map(describe);
    state.failures += u64::from(made.is_err());
    if let Some(error) = &state.error {
        tracing::warn!("backup: {error}");
    }
    made
}

fn make_and_prune(shared: &Shared) -> anyhow::Result<u64> {
    let (repository, name) = own_series(shared)?;
    let series = Series {
        repository: &repository.with_long_retries(),
        name,
    };
    let id = running::marked(shared, &series, || add_backup(shared, &series))?;
    let mut state = shared.backups.state.lock();
    if state.series == series.name {
        state.last_ms = state.last_ms.max(id.unix_ms);
    }
    drop(state);
    let not_pruned = prune(shared, &series, id).err().map(|error| Warning {
        problem: format!("Old backups were not deleted: {}.", describe(&error)),
        advice: "Allow the nodes to read and delete below backup-url. The next backup tries again."
            .to_owned(),
        since_ms: None,
    });
    let mut state = shared.backups.state.lock();
    if let Some(warning) = &not_pruned {
        tracing::warn!("backup: {warning}");
        state.failures += 1;
    }
    state.not_pruned = not_pruned;
    Ok(id.unix_ms)
}

/// Deletes data that is too old now that `newest` exists. Also detects whether something else has deleted more of the log.
fn prune(shared: &Shared, series: &Series<'_>, newest: BackupId) -> anyhow::Result<()> {
    let keep_ms = shared.store.config.load().backup.keep_days * 24 * HOUR_MS;
    let since_ms = newest.unix_ms.saturating_sub(keep_ms);
    let earlier = survey::check(shared, series)?;
    // Rewrite it, or it would keep needing the oldest encryption key.
    if series.backups()?.len() > 1 {
        series.put_lineage(&lineage::known(shared))?;
    }
    if claim::allows_pruning(shared, series)? {
        if !running::is_another_running(shared, series)? {
            series.prune(since_ms)?;
        }
        for ended in earlier {
            if has_expired(shared, &ended, since_ms)? {
                ended.delete()?;
            }
        }
    } else {
        tracing::info!(
            "backup: the next backup deletes the old ones, once it is certain that no other cluster writes this series"
        );
    }
    let oldest = series.backups()?.first().copied().unwrap_or(newest);
    // Another node may be pruning. It deletes a manifest before the log after it.
    if let Some((region, index)) = series.hole(oldest)?
        && series.backups()?.first().is_none_or(|it| *it == oldest)
    {
        survey::note_damage(
            shared,
            &format!(
                "entry {index} of the saved log{} is missing",
                of_region(region)
            ),
        );
    }
    Ok(())
}

/// Whether `series` has no moment since `since_ms`.
fn has_expired(shared: &Shared, series: &Series<'_>, since_ms: u64) -> anyhow::Result<bool> {
    // Without a readable head, the log may reach up to the time at which the next backup was due.
    let unknown_ms = match series.head()?.index {
        0 => shared.store.config.load().backup.interval_seconds * 1000,
        _ => 0,
    };
    let span = series.written_span_ms()?;
    Ok(span.is_none_or(|(_, until_ms)| until_ms + unknown_ms < since_ms))
}

fn add_backup(shared: &Shared, series: &Series<'_>) -> anyhow::Result<BackupId> {
    for _ in 0..RESTARTS.0 {
        let layout = RegionLayout::of(shared);
        let own: Vec<_> = shared.regions.each().iter().map(Arc::downgrade).collect();
        let has_lost_region = || {
            let now = RegionLayout::of(shared);
            layout.others.iter().any(|id| !now.others.contains(id))
                || own
                    .iter()
                    .any(|it| it.upgrade().is_none_or(|it| it.has_ended()))
        };
        match try_backup(shared, series, &layout) {
            Ok(Some(id)) => return Ok(id),
            Ok(None) => {}
            Err(error) if error.is::<raftstore::Error>() && !layout.others.is_empty() => {}
            // Its files were deleted with it.
            Err(_) if has_lost_region() => {}
            Err(error) => return Err(error),
        }
        thread::sleep(RESTARTS.1);
    }
    ensure!(shared.regions.is_sharded(), "the cluster has no leader");
    bail!("the Regions keep changing, or one has no leader: see RAFT.SHARD STATUS")
}

/// `None` if the Regions have changed before its moment was fixed.
fn try_backup(
    shared: &Shared,
    series: &Series<'_>,
    layout: &RegionLayout,
) -> anyhow::Result<Option<BackupId>> {
    let started = Instant::now();
    let mut moment = BackupMoment::now(shared, layout)?;
    if let Some(uncut) = moment.take_if(|_| !layout.others.is_empty()) {
        save_until(shared, series, uncut.id.unix_ms + 1)?;
        moment = uncut.at(shared.backups.state.lock().cut.clone());
    }
    let Some(BackupMoment { id, sources, cut }) = moment else {
        return Ok(None);
    };
    let (cut_ms, id) = (cut.as_ref().map(|_| id.unix_ms), moment::own_id(shared, id));
    // While the members change, two nodes may still arrive at one id.
    let name = format!("{id}-{:016x}", identity::random_u64()?);
    let keys = count_keys(shared)?;
    let shares = sources
        .into_iter()
        .map(|(region, source)| write_share(shared, series, &name, region, &source));
    let written: anyhow::Result<Vec<_>> = shares.collect();
    // The manifest promises that its moment can be restored, but the checkpoint lacks the writes since it began.
    let written = written.and_then(|written| {
        save_until(shared, series, cut_ms.unwrap_or(id.unix_ms))?;
        Ok(written)
    });
    // Parts that cannot be deleted now are pruned later.
    let mut regions = written.inspect_err(|error| {
        if !error.is::<Unavailable>() {
            drop(series.delete_parts(|layer| layer.starts_with(&name)));
        }
    })?;
    let root = regions.remove(0);
    let manifest = Manifest {
        keys,
        regions,
        cut,
        last_region: layout.last_region,
        ..root
    };
    series.put_manifest(id, &manifest)?;
    let bytes = layers::own_bytes(&manifest);
    tracing::info!(
        "backup of {}: {bytes} bytes written and checked in {:.1?}",
        time::show(id.unix_ms),
        started.elapsed()
    );
    Ok(Some(id))
}

/// Writes one Region's part of a backup.
fn write_share(
    shared: &Shared,
    series: &Series<'_>,
    name: &str,
    region: RegionId,
    source: &CheckpointSource<'_>,
) -> anyhow::Result<Manifest> {
    let layer = match region {
        FIRST_REGION => name.to_owned(),
        _ => format!("{name}-{region}"),
    };
    match base_backup(series, region).and_then(|below| write(series, &layer, &below, source)) {
        Err(error) if error.is::<Unavailable>() => Err(error),
        Err(error) if error.is::<UnreadableBase>() || error.is::<Damaged>() => {
            survey::note_damage(shared, &describe(&error));
            shared.backups.state.lock().failures += 1;
            tracing::info!("backup: falling back to a full backup{}", of_region(region));
            write(series, &layer, &Manifest::default(), source)
        }
        written => written,
    }
}

/// The backup to build on; an empty one when the changes outweigh the full layer.
fn base_backup(series: &Series<'_>, region: RegionId) -> anyhow::Result<Manifest> {
    let Some(id) = series.backups()?.pop() else {
        return Ok(Manifest::default());
    };
    let last = series.manifest(id).context(UnreadableBase)?;
    let last = series::share(&last, region).cloned().unwrap_or_default();
    let mut sizes = last.layers.iter().map(|layer| layer.bytes);
    let is_lean = last.layers.len() < MAX_LAYERS && sizes.next() > Some(sizes.sum());
    Ok(if is_lean { last } else { Manifest::default() })
}

/// Writes a layer, and reads all layers back.
fn write(
    series: &Series<'_>,
    layer: &str,
    below: &Manifest,
    source: &CheckpointSource<'_>,
) -> anyhow::Result<Manifest> {
    let mut pace = BackupPace::yielding("writing a backup");
    let records = source
        .scan()
        .map(|record| record.inspect(|(key, value)| pace.reach(key, value)));
    let manifest = layers::write(series, layer.to_owned(), below, records)?;
    let pace = BackupPace::yielding("checking the backup");
    layers::check(series, &manifest, pace)?;
    Ok(Manifest {
        header: Some(source.header().clone()),
        ..manifest
    })
}

/// The location and the name of the series that this cluster writes. Blocks until the shipper knows them.
pub(super) fn own_series(shared: &Shared) -> anyhow::Result<(Repository, String)> {
    const NO_SERIES: &str = "the leader has not saved this log yet: see INFO persistence there";
    let (location, name) = wait_for(shared, 1, |state, waited| {
        let is_current = (state.location).has_location_of(&shared.store.config.load().backup);
        match &state.log_error {
            Some(error) => (waited >= SERIES_LIMITS.0).then(|| Err(anyhow!("{error}"))),
            None if is_current && state.saved_ms > 0 => {
                Some(Ok((state.location.clone(), state.series.clone())))
            }
            None => (waited >= SERIES_LIMITS.1).then(|| Err(anyhow!(NO_SERIES))),
        }
    })?;
    Ok((Repository::open(&location.url, &location)?, name))
}

/// Blocks until `series` has every write that was acknowledged until `unix_ms`, a past time.
fn save_until(shared: &Shared, series: &Series<'_>, unix_ms: u64) -> anyhow::Result<()> {
    wait_for(shared, unix_ms, |state, waited| {
        if state.series != series.name {
            Some(Err(anyhow!(
                "the Raft log no longer continues the backup series {}",
                series.name
            )))
        } else if state.saved_ms >= unix_ms {
            Some(Ok(()))
        } else {
            (waited >= LOG_LIMIT).then(|| {
                Err(anyhow!(
                    "the Raft log up to the time of the backup was not saved"
                ))
            })
        }
    })
}

/// Asks the shipper to save the log until `wanted_ms`, and waits until `outcome` returns `Some`.
fn wait_for<T>(
    shared: &Shared,
    wanted_ms: u64,
    outcome: impl Fn(&BackupState, Duration) -> Option<T>,
) -> T {
    let started = Instant::now();
    loop {
        let mut state = shared.backups.state.lock();
        if let Some(outcome) = outcome(&state, started.elapsed()) {
            state.wanted_ms = 0;
            return outcome;
        }
        state.wanted_ms = wanted_ms;
        drop(state);
        thread::sleep(LOG_POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::config::Settings;

    #[test]
    fn a_backup_is_due_at_once_and_then_at_three_each_night() {
        let (settings, at) = (Settings::default().backup, |hour: u64| {
            (20_000_u64 * 24 + hour) * HOUR_MS
        });
        assert!(is_due(&settings, 0, at(14)));
        assert!(!is_due(&settings, at(14), at(27) - 1));
        assert!(is_due(&settings, at(14), at(27)));
    }
}
