//! Examines all series below `backup-url`, and warns the operator of gaps, of damage, and of the backups of a lost cluster.
//!
//! Every node does that for itself, so each one shows the same after a restart or an election.

use std::path;
use std::time::{Duration, Instant};

use base::config::backup::BackupRole;
use base::config::kind::Choice;
use node::services::Shared;
use node::services::backups::{BackupState, BackupSurvey, Warning};
use storage::proto::backup::Lineage;

use super::repository::readable;
use super::series::Series;
use super::{describe, lineage, of_region, open, time};

/// The first and the longest wait between two surveys. It grows, because nodes learn most from each other when a series is new.
const INTERVALS: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(600));

/// When the next survey is due.
pub(super) struct Surveys {
    /// The series and its newest backup at the last survey.
    seen: (String, u64),
    wait: Duration,
    next: Instant,
}

impl Surveys {
    pub(super) fn new() -> Self {
        Self {
            seen: (String::new(), 0),
            wait: INTERVALS.0,
            next: Instant::now(),
        }
    }

    /// Makes a survey if one is due, or if there is a new backup. The series of `state` is this cluster's.
    pub(super) fn keep_up(&mut self, shared: &Shared, state: &BackupState) {
        if self.seen.0 != state.series {
            self.wait = INTERVALS.0;
        } else if Instant::now() >= self.next {
            self.wait = (self.wait * 3).min(INTERVALS.1);
        } else if self.seen.1 == state.last_ms {
            return;
        }
        self.seen = (state.series.clone(), state.last_ms);
        let checked = open(shared).and_then(|repository| {
            let (repository, name) = (&repository, state.series.clone());
            check(shared, &Series { repository, name }).map(drop)
        });
        if let Err(error) = checked {
            tracing::warn!("backup: cannot inspect all series: {}", describe(&error));
        }
        self.next = Instant::now() + self.wait;
    }
}

/// Makes a survey. Returns the series that this cluster has written before `current`.
pub(super) fn check<'r>(shared: &Shared, current: &Series<'r>) -> anyhow::Result<Vec<Series<'r>>> {
    // A damaged one is written again below.
    let stored = readable(current.lineage())?.flatten().unwrap_or_default();
    lineage::learn(shared, &stored);
    let mut all = Series::all(current.repository)?;
    all.retain(|series| series.name != current.name);
    let known = lineage::with_adoptions(lineage::known(shared), current, &all);
    lineage::learn(shared, &known);
    lineage::record_adoptions(&known, &all)?;
    for series in &all {
        let is_unknown = !known.own.contains(&series.name) && !known.found.contains(&series.name);
        // What cannot be read proves nothing.
        if is_unknown && lineage::is_predecessor(shared, series, current).unwrap_or(false) {
            lineage::claim(shared, series);
        }
    }
    let known = lineage::known(shared);
    if known != stored {
        current.put_lineage(&known)?;
    }
    let gaps = gaps(&known, &all, current)?;
    let (mut earlier, others): (Vec<_>, Vec<_>) =
        (all.into_iter()).partition(|series| lineage::owns(&known, series));
    earlier.retain(|series| series.name < current.name);
    let survey = BackupSurvey {
        gaps: gaps.len(),
        other_series: others.len(),
        lost_cluster: most_likely_lost(&known, &others)?.map(|lost| of_lost_cluster(shared, lost)),
        disputed: of_disputes(&known, &others).or_else(|| of_copy(&known, &others, current)),
        last_gap: gaps.last().map(HistoryGap::warning),
    };
    let before = std::mem::replace(&mut shared.backups.state.lock().survey, survey.clone());
    for (warning, before) in [
        (survey.lost_cluster, before.lost_cluster),
        (survey.disputed, before.disputed),
        (survey.last_gap, before.last_gap),
    ] {
        if let Some(warning) = warning.filter(|warning| before.as_ref() != Some(warning)) {
            tracing::warn!("backup: {warning}");
        }
    }
    Ok(earlier)
}

/// Reports that objects of this cluster cannot be read. `what` is a clause.
pub(super) fn note_damage(shared: &Shared, what: &str) {
    let warning = Warning {
        problem: format!("Earlier moments may be lost: {what}."),
        advice: "tinykv-server --backup check shows which. Make sure that no lifecycle rule or program deletes or archives objects \
            below backup-url."
            .to_owned(),
        since_ms: Some(shared.store.time.unix_now_ms()),
    };
    tracing::error!("backup: {warning}");
    shared.backups.state.lock().damage = Some(warning);
}

/// For `--backup list`: how `series` relates to the others, and whether its log is whole.
pub(super) fn remarks<'r>(series: &Series<'r>, all: &[Series<'r>]) -> anyhow::Result<Vec<String>> {
    let mut remarks = Vec::new();
    let lineage = readable(series.lineage())?.unwrap_or_else(|| {
        remarks.push(
            "its object `lineage` cannot be read, so a restore does not choose it among others"
                .to_owned(),
        );
        None
    });
    let lineage = lineage::with_adoptions(lineage.unwrap_or_default(), series, all);
    if let Some(earlier) = all
        .iter()
        .rfind(|it| lineage::is_disputed(&lineage, &it.name))
    {
        remarks.push(format!(
            "its cluster may be a copy of the one that wrote {}",
            earlier.name
        ));
    }
    if all.iter().any(|other| lineage.found.contains(&other.name)) {
        remarks.push("its cluster began empty, beside the backups of another one".to_owned());
    }
    if let Some(ended_ms) = series.ended_ms()? {
        let moment = time::show(ended_ms);
        remarks.push(format!(
            "two clusters wrote it after {moment}, so a restore ends there"
        ));
    }
    let first = series.backups()?.first().copied();
    let gap = gaps(&lineage, all, series)?.pop();
    if let Some(gap) = gap.filter(|gap| gap.until_ms == first.map(|id| id.unix_ms)) {
        remarks.push(format!("GAP: {} cannot be restored", gap.moments()));
    }
    if let Some(first) = first
        && let Some((region, index)) = series.hole(first)?
    {
        let whose = of_region(region);
        remarks.push(format!(
            "GAP: entry {index} of the log{whose} is missing. The moments from there to the next backup cannot be restored"
        ));
    }
    Ok(remarks)
}

/// Moments between two series of one cluster.
struct HistoryGap {
    from_ms: u64,
    /// `None` until the later series has a backup.
    until_ms: Option<u64>,
}

impl HistoryGap {
    fn moments(&self) -> String {
        let until = (self.until_ms).map_or_else(|| "the next backup".to_owned(), time::show);
        format!("the moments from {} to {until}", time::show(self.from_ms))
    }

    fn warning(&self) -> Warning {
        Warning {
            problem: format!("The backups have a gap: {} cannot be restored.", self.moments()),
            advice: "That is normal after RAFT.RECOVER, or if the cluster was moved or copied. Otherwise no node had kept the log for that long. Make sure that every node \
                has backup-url and reaches it. To survive longer outages, raise raft-log-retention."
                .to_owned(),
            since_ms: self.until_ms,
        }
    }
}

/// The gaps in the history that leads to `current`, the oldest first.
///
/// An earlier series counts even if it only seems to be of the same cluster: all members that knew may be gone.
fn gaps<'r>(
    lineage: &Lineage,
    all: &[Series<'r>],
    current: &Series<'r>,
) -> anyhow::Result<Vec<HistoryGap>> {
    let seems_own = |series: &Series<'_>| {
        series.id() == current.id()
            && !lineage.found.contains(&series.name)
            && lineage::ends_before(series, current).unwrap_or(false)
    };
    let mut earlier = (all.iter())
        .filter(|series| series.name < current.name)
        .filter(|series| lineage::owns(lineage, series) || seems_own(series))
        .peekable();
    let (mut gaps, mut reached_ms) = (Vec::new(), None);
    if earlier.peek().is_none() {
        return Ok(gaps);
    }
    for series in earlier.chain([current]) {
        let span = series.span_ms().or_else(|_| series.written_span_ms())?;
        let start_ms = span.map(|(start_ms, _)| start_ms);
        if let Some(from_ms) = reached_ms
            && start_ms.map_or(series.name == current.name, |start_ms| start_ms > from_ms)
        {
            gaps.push(HistoryGap {
                from_ms,
                until_ms: start_ms,
            });
        }
        reached_ms = reached_ms.max(span.map(|(_, end_ms)| end_ms));
    }
    Ok(gaps)
}

/// Of the series that this cluster found when it began empty, the newest one with a backup. If the disks were lost twice, the newest
/// series is of a cluster that began empty too, so such series come last.
fn most_likely_lost<'a, 'r>(
    known: &Lineage,
    others: &'a [Series<'r>],
) -> anyhow::Result<Option<&'a Series<'r>>> {
    let mut newest = None;
    for series in others.iter().rev() {
        if !known.found.contains(&series.name) || series.backups()?.is_empty() {
            continue;
        }
        // It may be encrypted with another key.
        let lineage = series.lineage().ok().flatten().unwrap_or_default();
        if lineage.found.is_empty() {
            return Ok(Some(series));
        }
        newest = newest.or(Some(series));
    }
    Ok(newest)
}

fn of_disputes(known: &Lineage, others: &[Series<'_>]) -> Option<Warning> {
    let newest = others
        .iter()
        .rfind(|it| lineage::is_disputed(known, &it.name))?;
    Some(Warning {
        problem: format!(
            "This cluster was moved or copied. The series up to {} are not deleted, and a restore must be told which series to use.",
            newest.name
        ),
        advice: "If a copy runs, give it a backup-url of its own. When only one cluster uses this backup-url, send \
            RAFT.BACKUP ADOPT to it."
            .to_owned(),
        since_ms: None,
    })
}

/// A warning for the original, whose copy has left `current` and writes beside it.
fn of_copy(known: &Lineage, others: &[Series<'_>], current: &Series<'_>) -> Option<Warning> {
    let has_left = |lineage: Lineage| lineage::is_disputed(&lineage, &current.name);
    let copy = others.iter().rfind(|it| {
        it.id() == current.id()
            && !known.found.contains(&it.name)
            && it
                .lineage()
                .is_ok_and(|lineage| lineage.is_some_and(has_left))
    })?;
    Some(Warning {
        problem: format!(
            "The series {} is from another cluster, which began as a copy of this one. A restore must be told which series to use.",
            copy.name
        ),
        advice: "Give the copy a backup-url of its own, and delete that series.".to_owned(),
        since_ms: None,
    })
}

fn of_lost_cluster(shared: &Shared, lost: &Series<'_>) -> Warning {
    let settings = &shared.store.config.load().backup;
    let url = place_for_shell(&lost.url(&settings.url));
    let mut options = format!("--restore {url}");
    for (name, file) in [
        ("backup-credentials-file", &settings.credentials_file),
        ("backup-key-file", &settings.key_file),
    ] {
        if !file.is_empty() {
            options += &format!(" --{name} {}", place_for_shell(file));
        }
    }
    if settings.role != BackupRole::None {
        options += &format!(" --backup-role {}", settings.role.name());
    }
    Warning {
        problem: "This cluster began empty, and backup-url holds the backups of another cluster. They are not deleted.".to_owned(),
        advice: format!(
            "If that cluster was lost, this command restores it: `tinykv-server --dir restored {options}`. For a whole cluster, stop \
             all nodes, empty their directories, and add `--restore {url}` to each until they serve. Otherwise give this cluster a backup-url of its \
             own, or move the other backups away."
        ),
        since_ms: None,
    }
}

/// A path or URL as one shell word that is valid in any working directory.
fn place_for_shell(place: &str) -> String {
    let place = match path::absolute(place) {
        Ok(whole) if !place.contains("://") => whole.display().to_string(),
        _ => place.to_owned(),
    };
    let place = place.replace(char::is_control, "?");
    match place
        .chars()
        .all(|c| c.is_alphanumeric() || "/:._-".contains(c))
    {
        true => place,
        false => format!("'{}'", place.replace('\'', r"'\''")),
    }
}
