//! Chooses the series that a restore reads.

use std::ops::RangeInclusive;

use anyhow::{Context, ensure};
use raftstore::clock::wall_ms;
use storage::ids::FIRST_REGION;
use storage::proto::backup::{Cut, Lineage};

use crate::transfer::backup::repository::Repository;
use crate::transfer::backup::series::Series;
use crate::transfer::backup::{layout, lineage, time};

/// An initial member of a restored cluster may start this long after the others, which have begun a series by then.
const LATE_INITIAL_MEMBER_MS: u64 = 24 * 60 * 60 * 1000;

/// A series that has a backup.
struct RestoreCandidate<'r> {
    series: Series<'r>,
    moments_ms: RangeInclusive<u64>,
    /// The log indexes of its first and its last moment.
    indexes: RangeInclusive<u64>,
    /// Why its claim cannot be read. That matters only if the series is chosen.
    claim_error: Option<anyhow::Error>,
    /// The cuts of these two moments, if they have several Regions.
    cuts: (Option<Cut>, Option<Cut>),
}

impl<'r> RestoreCandidate<'r> {
    fn of(series: Series<'r>) -> anyhow::Result<Option<Self>> {
        let backups = series.backups()?;
        let ends = backups.first().zip(backups.last());
        let (span, claim_error) = match series.span_ms() {
            Ok(span) => (span, None),
            Err(error) => (series.written_span_ms()?, Some(error)),
        };
        let Some(((first, last), (from_ms, until_ms))) = ends.zip(span) else {
            return Ok(None);
        };
        let head = series.head()?;
        let first_cut = head
            .cut
            .as_ref()
            .and_then(|_| series.manifest(*first).ok()?.cut);
        let last_cut = head.cut.filter(|cut| cut.indexes.len() > 1);
        let end = last_cut
            .as_ref()
            .map_or(head.index, |cut| layout::index_in(cut, FIRST_REGION));
        Ok(Some(Self {
            cuts: (first_cut, last_cut),
            moments_ms: from_ms..=until_ms,
            indexes: first.index..=last.index.max(end),
            claim_error,
            series,
        }))
    }

    /// Whether its cluster has taken over from that of `earlier`: it is the same one after a gap, or it was restored to the last moment.
    fn follows(&self, lineage: &Lineage, earlier: &Self) -> bool {
        let began_empty = lineage.found.contains(&earlier.series.name);
        let cuts = self.cuts.0.as_ref().zip(earlier.cuts.1.as_ref());
        !began_empty
            && cuts.is_none_or(|(first, last)| layout::covers(first, last))
            && self.indexes.start() >= earlier.indexes.end()
            && self.moments_ms.start() >= earlier.moments_ms.end()
    }

    /// Whether its cluster was restored from `earlier` a short time ago.
    fn is_just_restored_from(&self, earlier: &Self) -> bool {
        self.series.id() != earlier.series.id()
            && self.moments_ms.start() + LATE_INITIAL_MEMBER_MS > wall_ms()
    }
}

/// The only series that has `moment_ms`, or with `None` the series with the newest moment. Also returns its last moment.
///
/// `has_cofounders`: other nodes restore too, and must come to the same data.
pub(super) fn choose<'r>(
    repository: &'r Repository,
    url: &str,
    moment_ms: Option<u64>,
    has_cofounders: bool,
) -> anyhow::Result<(Series<'r>, u64)> {
    let (mut candidates, mut lost) = (Vec::new(), None);
    let all = Series::all(repository)?;
    for series in &all {
        let head = series.head()?;
        match RestoreCandidate::of(series.clone())? {
            Some(candidate) => candidates.push(candidate),
            None if head.backup_ms > 0 && series.ended_ms()?.is_none() => {
                lost = lost.max(Some((head.until_ms, series.url(url))))
            }
            None => {}
        }
    }
    candidates.sort_by_key(|candidate| *candidate.moments_ms.end());
    let listed: String = candidates
        .iter()
        .map(|candidate| line(candidate, url))
        .collect();
    ensure!(!candidates.is_empty(), "{url} holds no backup");
    candidates.retain(|candidate| {
        moment_ms.is_none_or(|moment_ms| candidate.moments_ms.contains(&moment_ms))
    });
    let newest = candidates.pop();
    let newest = newest.with_context(|| {
        format!("restore-time is outside the periods that the backups cover:{listed}")
    })?;
    if let Some(error) = newest.claim_error {
        return Err(error.context(newest.series.url(url)));
    }
    let lineage = match all.len() {
        1 => None,
        _ => newest.series.lineage().with_context(|| {
            format!("cannot tell whether the series are from one cluster. Give one of them as the URL:{listed}\nThe cause")
        })?,
    };
    let lineage = lineage::with_adoptions(lineage.unwrap_or_default(), &newest.series, &all);
    ensure!(
        !all.iter()
            .any(|it| lineage::is_disputed(&lineage, &it.name)),
        "there are several series, and {} may be from a copy of your cluster. Give one of them as the URL. If the cluster has only \
         moved and still runs, you can send it RAFT.BACKUP ADOPT instead:{listed}",
        newest.series.name
    );
    if let Some((until_ms, lost)) = lost.filter(|_| moment_ms.is_none()) {
        ensure!(
            until_ms <= *newest.moments_ms.end(),
            "{lost} has the newest data, but its backups are missing. For older data, give one of these as the URL:{listed}"
        );
    }
    if let Some(before) = candidates.last() {
        ensure!(
            moment_ms.is_none(),
            "several series cover that moment. Give one of them as the URL:{listed}"
        );
        // A cluster that was started on empty disks by mistake has the newest moment, but not the data.
        ensure!(
            candidates
                .iter()
                .all(|earlier| newest.follows(&lineage, earlier)),
            "there are several series, and the newest may lack your data: its cluster began empty, began at an earlier moment, \
             or ran beside another one. Give one of them as the URL, or a restore-time that only one has:{listed}"
        );
        ensure!(
            !(has_cofounders && newest.is_just_restored_from(before)),
            "the newest series is from a cluster that was just restored, perhaps by the other nodes of cluster-peers. Give the \
             series that they have restored as the URL. If none has started yet, give all of them the newest one:{listed}"
        );
        tracing::warn!("restoring the last one of these series:{listed}");
    }
    Ok((newest.series, *newest.moments_ms.end()))
}

fn line(candidate: &RestoreCandidate<'_>, url: &str) -> String {
    format!(
        "\n  {} from {} to {}",
        candidate.series.url(url),
        time::show(*candidate.moments_ms.start()),
        time::show(*candidate.moments_ms.end())
    )
}
