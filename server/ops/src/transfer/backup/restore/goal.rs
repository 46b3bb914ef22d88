//! Where the logs of a restore end: at `restore-time` while there was one Region, and otherwise at the newest cut until then.

use anyhow::{Context, ensure};
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::backup::Cut;

use crate::transfer::backup::layout::{self, covers};
use crate::transfer::backup::repository::readable;
use crate::transfer::backup::series::{BackupId, Series};
use crate::transfer::backup::time;

/// The end point of a restore, and the backups that it can start from.
pub(super) struct Goal {
    /// The backups up to `asked_ms`, the oldest first.
    pub(super) backups: Vec<BackupId>,
    /// The last of them.
    pub(super) newest: BackupId,
    pub(super) asked_ms: Option<u64>,
    /// About where the logs end.
    pub(super) until_ms: u64,
    /// The restored data includes all entries of this cut. Empty if there is no cut since `newest`.
    pub(super) cut: Cut,
}

impl Goal {
    /// `last_ms` is the last moment of the series.
    pub(super) fn find(
        series: &Series<'_>,
        asked_ms: Option<u64>,
        last_ms: u64,
    ) -> anyhow::Result<Self> {
        let mut backups = series.backups()?;
        backups.retain(|id| asked_ms.is_none_or(|asked_ms| id.unix_ms <= asked_ms));
        let newest = *backups.last().context("the backup was deleted meanwhile")?;
        let mut cut = newest_cut(series, newest, asked_ms.unwrap_or(u64::MAX))?;
        if layout::index_in(&cut, FIRST_REGION) < newest.index {
            cut = Cut::default();
        }
        let of_backup = readable(series.manifest(newest))?.and_then(|it| it.cut);
        if let Some(own) = of_backup.filter(|own| cut.indexes.is_empty() || !covers(&cut, own)) {
            cut = own;
        }
        let until_ms = if cut.indexes.len() > 1 {
            cut.unix_ms
        } else {
            asked_ms.unwrap_or(last_ms)
        };
        Ok(Self {
            backups,
            newest,
            asked_ms,
            until_ms,
            cut,
        })
    }

    /// Whether the data ends at the cut. Otherwise the Root goes on from there for as long as it is the only Region.
    pub(super) fn is_cut(&self) -> bool {
        self.cut.indexes.len() > 1
    }

    /// The entry that a Region has to reach.
    pub(super) fn index(&self, region: RegionId) -> u64 {
        layout::index_in(&self.cut, region)
    }
}

/// The newest cut up to `asked_ms`, or an empty one. A lost cut after `backup` is an error: an older one would be mistaken for it.
fn newest_cut(series: &Series<'_>, backup: BackupId, asked_ms: u64) -> anyhow::Result<Cut> {
    let (of_head, mut times) = (series.head()?.cut, series.cuts()?);
    times.extend(of_head.as_ref().map(|cut| cut.unix_ms));
    times.sort_unstable();
    let read = |unix_ms: Option<&u64>| match unix_ms {
        Some(unix_ms) if of_head.as_ref().is_some_and(|it| it.unix_ms == *unix_ms) => {
            Ok(of_head.clone())
        }
        Some(unix_ms) => readable(series.cut(*unix_ms)),
        None => Ok(None),
    };
    let (before, after) = times.split_at(times.partition_point(|unix_ms| *unix_ms <= asked_ms));
    let cut = read(before.last())?.unwrap_or_default();
    let next = read(after.first())?.unwrap_or_default();
    let needed_ms = next.previous_ms.max(before.last().copied().unwrap_or(0));
    let older = before.iter().rfind(|unix_ms| **unix_ms < needed_ms);
    ensure!(
        cut.unix_ms.max(backup.unix_ms) >= needed_ms.min(asked_ms),
        "the cut of {} is missing or damaged. The moment before it is restore-time {}",
        time::show(needed_ms),
        time::show(backup.unix_ms.max(older.copied().unwrap_or(0)))
    );
    Ok(cut)
}
