//! Which series this cluster has written. It deletes no others.
//!
//! The id in a series' name proves nothing: nodes that start on empty disks with the same secret and peers derive the same id. A series
//! is this cluster's if
//!
//! * a node has begun it, or has the last saved entry in its own log ([`super::place`]), or
//! * the `lineage` object of such a series names it, or
//! * it has no such object, and fits into this node's past ([`is_predecessor`]).
//!
//! A copy of a cluster has the same lineage as its original. So when there is a sign of a copy, all series so far become *disputed*. The
//! cluster neither writes nor deletes them, and a restore does not take its later series for their continuation, until the operator sends
//! RAFT.BACKUP ADOPT. Any node may overwrite the current series' object with an older view. So an adoption is also recorded in the object
//! of the adopted series, which has no other writer.
//!
//! Each node keeps the lineage in a file, and merges it with the object of the current series ([`super::survey`]). So the lineage survives
//! restarts, gaps and the replacement of all members. If it is lost anyway, old series are just not deleted.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use base::process::privacy;
use node::services::Shared;
use prost::Message;
use storage::proto::backup::Lineage;

use super::series::Series;

/// In the data directory: [`stamp`], then a `Lineage`.
const FILE: &str = "backup-lineage";

/// The most names in each list. The oldest are forgotten.
const MAX_NAMES: usize = 1000;

/// Whether the cluster of `lineage` has written this series.
///
/// `found` wins, because a surviving node of a lost cluster may be taken into the new one, and bring its file along.
pub(super) fn owns(lineage: &Lineage, series: &Series<'_>) -> bool {
    lineage.own.contains(&series.name)
        && !lineage.found.contains(&series.name)
        && !is_disputed(lineage, &series.name)
}

/// Whether a copy of this cluster, or its original, may write or need the series with this name.
pub(super) fn is_disputed(lineage: &Lineage, name: &str) -> bool {
    lineage
        .disputes
        .get(name)
        .is_some_and(|count| count % 2 == 1)
}

/// Makes all series of this cluster disputed.
pub(super) fn dispute_all(shared: &Shared) {
    set_disputed(shared, true);
}

/// Ends all disputes. Returns the names of their series.
pub(super) fn adopt_all(shared: &Shared) -> Vec<String> {
    set_disputed(shared, false)
}

/// Returns the names of the series whose state has changed.
fn set_disputed(shared: &Shared, wanted: bool) -> Vec<String> {
    let mut next = known(shared);
    let mut changed = next.own.clone();
    changed.retain(|name| is_disputed(&next, name) != wanted);
    for name in &changed {
        *next.disputes.entry(name.clone()).or_default() += 1;
    }
    learn(shared, &next);
    changed
}

/// Adds the adoptions that are recorded in the series `all` to the `lineage` of `current`. An unreadable record leaves its dispute open.
pub(super) fn with_adoptions(
    mut lineage: Lineage,
    current: &Series<'_>,
    all: &[Series<'_>],
) -> Lineage {
    for series in all {
        if is_disputed(&lineage, &series.name)
            && let Ok(Some(record)) = series.lineage()
            && record.own.contains(&current.name)
        {
            lineage = merge(&lineage, &record);
        }
    }
    lineage
}

/// Records the adoptions that `known` has in the adopted series among `all`.
pub(super) fn record_adoptions(known: &Lineage, all: &[Series<'_>]) -> anyhow::Result<()> {
    for series in all.iter().filter(|it| owns(known, it)) {
        let count = known.disputes.get(&series.name);
        if count.is_some()
            && let Ok(Some(record)) = series.lineage()
            && record.disputes.get(&series.name) < count
        {
            series.put_lineage(known)?;
        }
    }
    Ok(())
}

/// The lineage that this node knows.
pub(super) fn known(shared: &Shared) -> Lineage {
    shared.backups.lineage.lock().clone()
}

/// Reads the file, at the start.
pub(super) fn recall(shared: &Shared) {
    let bytes = fs::read(path(shared)).unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(
                "backup: cannot read {}, so the copy in the backups is used: {error}",
                path(shared).display()
            );
        }
        Vec::new()
    });
    let encoded = bytes.strip_prefix(&stamp(shared)[..]).unwrap_or_default();
    *shared.backups.lineage.lock() = Lineage::decode(encoded).unwrap_or_default();
}

/// Notes that this cluster writes `series`.
pub(super) fn claim(shared: &Shared, series: &Series<'_>) {
    let own = vec![series.name.clone()];
    learn(
        shared,
        &Lineage {
            own,
            ..Lineage::default()
        },
    );
}

/// Adds `more` to this node's lineage.
pub(super) fn learn(shared: &Shared, more: &Lineage) {
    let mut known = shared.backups.lineage.lock();
    let all = merge(&known, more);
    if all != *known {
        // Backups matter most when the disk is full, so they go on.
        if let Err(error) = write(shared, &all) {
            tracing::warn!("backup: cannot write {}: {error}", path(shared).display());
        }
        *known = all;
    }
}

/// The union of two lineages.
pub(super) fn merge(one: &Lineage, other: &Lineage) -> Lineage {
    let union = |one: &[String], other: &[String]| {
        let mut names = [one, other].concat();
        names.sort_unstable();
        names.dedup();
        names.split_off(names.len().saturating_sub(MAX_NAMES))
    };
    let own = union(&one.own, &other.own);
    let mut disputes = one.disputes.clone();
    for (name, count) in &other.disputes {
        let known = disputes.entry(name.clone()).or_default();
        *known = (*known).max(*count);
    }
    disputes.retain(|name, _| own.contains(name));
    Lineage {
        own,
        disputes,
        found: union(&one.found, &other.found),
    }
}

/// Whether this cluster wrote `series` before `current`, with a version that knows no lineage.
///
/// This node must be older than the series. That rules out a cluster that was lost before this one was bootstrapped.
pub(super) fn is_predecessor(
    shared: &Shared,
    series: &Series<'_>,
    current: &Series<'_>,
) -> anyhow::Result<bool> {
    let Some(born_ms) = born_ms(shared) else {
        return Ok(false);
    };
    Ok(series.has_id(shared.store.cluster_id)
        && series.lineage()?.is_none()
        && (series.backups()?.first()).is_some_and(|first| born_ms < first.unix_ms)
        && ends_before(series, current)?)
}

/// Whether `series` ends before `next` begins, by both time and index. A cluster that is bootstrapped again restarts its indexes.
pub(super) fn ends_before(series: &Series<'_>, next: &Series<'_>) -> anyhow::Result<bool> {
    let (head, backups) = (series.head()?, next.backups()?);
    Ok(backups.first().is_some_and(|first| {
        (1..=first.index).contains(&head.index) && head.until_ms <= first.unix_ms
    }))
}

/// Unix time at which this node's log was created, if the file system records it.
pub(super) fn born_ms(shared: &Shared) -> Option<u64> {
    let log = fs::metadata(shared.store.config.load().dir.join("raft")).ok()?;
    let born = log.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(born.as_millis() as u64).filter(|born_ms| *born_ms > 0)
}

fn path(shared: &Shared) -> PathBuf {
    shared.store.config.load().dir.join(FILE)
}

/// Ties a file to this data directory's identity.
pub(super) fn stamp(shared: &Shared) -> Vec<u8> {
    [
        &shared.store.cluster_id[..],
        &shared.store.birth.to_le_bytes(),
    ]
    .concat()
}

fn write(shared: &Shared, lineage: &Lineage) -> io::Result<()> {
    let unfinished = path(shared).with_extension("tmp");
    let mut file = privacy::create_file(&unfinished)?;
    file.write_all(&[stamp(shared), lineage.encode_to_vec()].concat())?;
    file.sync_all()?;
    fs::rename(unfinished, path(shared))?;
    File::open(&shared.store.config.load().dir)?.sync_all()
}
