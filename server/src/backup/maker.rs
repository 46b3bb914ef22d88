//! Makes backups: on the leader when one is due, and on any Store for RAFT.BACKUP.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use crossbeam_channel::Receiver;
use storage::ids::FIRST_REGION;
use storage::proto::backup::Manifest;
use storage::snapshot::SnapshotSource;

use super::layers::{self, Records};
use super::pace::Pace;
use super::repository::{Damaged, unless_damaged};
use super::series::{BackupId, Series};
use super::{ask, describe, goes_on, open, shipper, time};
use crate::config::backup::BackupSettings;
use crate::dispatch::Shared;
use crate::dispatch::backups::BackupFacts;

/// A reader has one part of each layer in memory.
const MAX_LAYERS: usize = 8;

/// After a failure. The wait doubles from the first to the second.
const RETRY_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));

const HOUR_MS: u64 = 3_600_000;

/// The thread.
pub(super) fn run(shared: &Shared, stopped: &Receiver<()>) {
    let (mut not_before, mut wait, mut was_late) = (Instant::now(), RETRY_INTERVALS.0, false);
    while goes_on(stopped) {
        let facts = BackupFacts::of(shared);
        let lateness = facts.problem.filter(|_| facts.status == "late");
        if !std::mem::replace(&mut was_late, lateness.is_some())
            && let Some(lateness) = lateness
        {
            tracing::warn!("backup: {lateness}");
        }
        let is_wanted = shared.router.lease().is_valid()
            && !facts.state.series.is_empty()
            && !facts.is_running
            && is_due(
                &shared.config.load().backup,
                facts.state.last_ms,
                shared.unix_now_ms(),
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

/// Makes one, and deletes what is too old. Answers its time.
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
    const NO_SERIES: &str = "the leader has not saved this log yet: see INFO persistence there";
    let repository = open(shared)?;
    let mut older = Series::of_cluster(&repository, shared.cluster_id)?;
    let series = older.pop().context(NO_SERIES)?;
    // The head may move on, and the log be compacted, between the two looks.
    let is_own = || shipper::continues(shared, &series.head()?);
    ensure!(is_own()? || is_own()?, NO_SERIES);
    let id = add_backup(shared, &series)?;
    let mut state = shared.backups.state.lock();
    if state.series == series.name {
        state.last_ms = id.unix_ms;
    }
    drop(state);
    let since_ms = id
        .unix_ms
        .saturating_sub(shared.config.load().backup.keep_days * 24 * HOUR_MS);
    if let Err(error) = prune(&series, &older, since_ms) {
        tracing::warn!("backup: old objects stay until the next one: {error:#}");
        shared.backups.state.lock().failures += 1;
    }
    Ok(id.unix_ms)
}

fn prune(series: &Series<'_>, older: &[Series<'_>], since_ms: u64) -> anyhow::Result<()> {
    for ended in older {
        if ended
            .span_ms()?
            .is_none_or(|(_, until_ms)| until_ms < since_ms)
        {
            ended.delete()?;
        }
    }
    series.prune(since_ms)
}

fn add_backup(shared: &Shared, series: &Series<'_>) -> anyhow::Result<BackupId> {
    let started = Instant::now();
    ask(|done| shared.router.checkpoint(done))?;
    let source = SnapshotSource::new(shared.engines.kv.view(), FIRST_REGION)?;
    let id = BackupId {
        unix_ms: shared.unix_now_ms(),
        index: source.index().get(),
    };
    let keys = shared.machine.dataset().read().stats().keys.iter().sum();
    let written = match write(series, id, &foundation(series)?, &source) {
        Err(error) if error.is::<Damaged>() => {
            tracing::error!(
                "backup: {error}, so earlier moments may be lost. This backup is a full one"
            );
            shared.backups.state.lock().failures += 1;
            write(series, id, &Manifest::default(), &source)
        }
        written => written,
    };
    // The manifest offers its moment, and the checkpoint lacks the writes since it began. The log may be compacted during one attempt.
    let save_log = || shipper::save_until(shared, series, id.unix_ms);
    let written = written.and_then(|written| {
        save_log().or_else(|_| save_log())?;
        Ok(written)
    });
    // Parts that cannot be deleted now are pruned later.
    let written =
        written.inspect_err(|_| drop(series.delete_parts(|layer| layer == id.to_string())))?;
    let manifest = Manifest {
        header: Some(source.header().clone()),
        keys,
        ..written
    };
    series.put_manifest(id, &manifest)?;
    let bytes = manifest.layers.last().map_or(0, |layer| layer.bytes);
    tracing::info!(
        "backup of {}: {bytes} bytes written and checked in {:.1?}",
        time::show(id.unix_ms),
        started.elapsed()
    );
    Ok(id)
}

/// The backup to build on; an empty one when the changes outweigh the full layer.
fn foundation(series: &Series<'_>) -> anyhow::Result<Manifest> {
    let Some(id) = series.backups()?.pop() else {
        return Ok(Manifest::default());
    };
    let is_lean = |last: &Manifest| {
        let mut sizes = last.layers.iter().map(|layer| layer.bytes);
        last.layers.len() < MAX_LAYERS && sizes.next() > Some(sizes.sum())
    };
    Ok(unless_damaged(series.manifest(id))?
        .filter(is_lean)
        .unwrap_or_default())
}

/// Writes a layer, and reads all layers back.
fn write(
    series: &Series<'_>,
    id: BackupId,
    below: &Manifest,
    source: &SnapshotSource,
) -> anyhow::Result<Manifest> {
    let mut pace = Pace::yielding("writing a backup");
    let records = source
        .scan()
        .map(|record| Ok(record.inspect(|(key, value)| pace.reach(key, value))?));
    let manifest = layers::write(series, id.to_string(), below, records)?;
    let (mut records, mut pace) = (
        Records::of(series, &manifest),
        Pace::yielding("checking the backup"),
    );
    while let Some((key, value)) = records.next_record()? {
        pace.reach(&key, &value);
    }
    Ok(manifest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Settings;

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
