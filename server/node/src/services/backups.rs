//! The status of backups, for INFO, metrics and the status page.

use std::fmt;
use std::time::Instant;

use base::config::backup::BackupSettings;
use parking_lot::Mutex;
use storage::proto::backup::{Cut, Lineage};

use super::Shared;

/// The saved log counts as late after three intervals plus this time.
const GRACE_SECONDS: u64 = 30;

/// How long a warning about a permanent loss is shown.
const REMINDER_MS: u64 = 24 * 3_600_000;

/// Shared by the threads of `ops::transfer::backup`.
#[derive(Default)]
pub struct Backups {
    /// The status that these threads have recorded.
    pub state: Mutex<BackupState>,
    /// Held while this node makes a backup.
    pub turn: Mutex<()>,
    /// Which series are this cluster's, as far as this node knows.
    pub lineage: Mutex<Lineage>,
}

/// A problem that an operator must know about, although backups continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The problem, in whole sentences on one line.
    pub problem: String,
    /// What to do, in whole sentences on one line.
    pub advice: String,
    /// Unix time of a loss, which is shown for a day. `None`: it is shown until its cause is gone.
    pub since_ms: Option<u64>,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.problem, self.advice)
    }
}

/// The result of the last scan of all series below `backup-url`.
#[derive(Clone, Debug, Default)]
pub struct BackupSurvey {
    /// Spans of time between this cluster's series, which cannot be restored.
    pub gaps: usize,
    /// Series that this cluster cannot prove to be its own, and never deletes.
    pub other_series: usize,
    /// A warning about backups that this cluster should perhaps have been restored from.
    pub lost_cluster: Option<Warning>,
    /// A warning about series that a copy of this cluster may use too.
    pub disputed: Option<Warning>,
    /// A warning about the newest gap.
    pub last_gap: Option<Warning>,
}

/// The status of backups. Every node reads the times from the backups themselves. The errors are this node's own.
#[derive(Clone, Debug, Default)]
pub struct BackupState {
    /// The location that this status is about. It follows the settings once the end of the log is saved at the previous location.
    pub location: BackupSettings,
    /// When this node began to use it.
    pub since: Option<Instant>,
    /// The cluster's newest series.
    pub series: String,
    /// Unix time of its newest backup; 0: none.
    pub last_ms: u64,
    /// Unix time up to which its log is saved.
    pub log_until_ms: u64,
    /// Like `log_until_ms`, but from the log's objects, which may be ahead of the head. 0 unless the series is known to be this cluster's.
    pub saved_ms: u64,
    /// A backup waits until `saved_ms` reaches this time.
    pub wanted_ms: u64,
    /// The newest cut that is saved. Empty if the series has had only one Region.
    pub cut: Cut,
    /// Why this node's last cut does not count.
    pub cut_error: Option<String>,
    /// The result of the last scan of all series.
    pub survey: BackupSurvey,
    /// A warning about objects that could not be read.
    pub damage: Option<Warning>,
    /// Why old objects were not deleted.
    pub not_pruned: Option<Warning>,
    /// Why the last backup has failed.
    pub error: Option<String>,
    /// Why the log was not saved.
    pub log_error: Option<String>,
    /// Failed backups and failed saves of the log, since the start.
    pub failures: u64,
}

/// The state of backups, with the status and warnings that follow from it.
#[derive(Clone, Debug, Default)]
pub struct BackupFacts {
    /// The recorded state.
    pub state: BackupState,
    /// Whether this node is making a backup now.
    pub is_running: bool,
    /// `off`, `starting`, `ok`, `late` or `err`.
    pub status: &'static str,
    /// The reason, if the status is `late` or `err`.
    pub problem: Option<String>,
    /// Warnings, the most serious first. They can occur with any status.
    pub warnings: Vec<Warning>,
}

impl BackupFacts {
    /// Returns the current facts.
    pub fn of(shared: &Shared) -> Self {
        let (settings, state) = (
            &shared.store.config.load().backup,
            shared.backups.state.lock().clone(),
        );
        let since = state.since.unwrap_or(shared.store.started);
        let age = |at_ms: u64| match at_ms {
            0 => since.elapsed().as_secs(),
            _ => shared.store.time.unix_now_ms().saturating_sub(at_ms) / 1000,
        };
        let late = |what: &str, seconds: u64| {
            (
                "late",
                Some(format!("{what} for more than {seconds} seconds")),
            )
        };
        let log_limit = 3 * settings.log_interval_seconds + GRACE_SECONDS;
        let limit = settings.interval_seconds * 3 / 2 + log_limit;
        let (status, problem) = match state.log_error.as_ref().or(state.error.as_ref()) {
            _ if !settings.is_on() => ("off", None),
            _ if !settings.has_location_of(&state.location) => ("starting", None),
            Some(error) => ("err", Some(error.clone())),
            None if age(state.log_until_ms) > log_limit && shared.regions.is_sharded() => {
                let cause = state
                    .cut_error
                    .as_deref()
                    .unwrap_or("see RAFT.SHARD STATUS");
                let problem = format!(
                    "no cut of all Regions was saved for more than {log_limit} seconds: {cause}"
                );
                ("late", Some(problem))
            }
            None if age(state.log_until_ms) > log_limit => late("the log was not saved", log_limit),
            None if age(state.last_ms) > limit => late("no backup was made", limit),
            None if state.last_ms == 0 => ("starting", None),
            None => ("ok", None),
        };
        let warnings = [
            &state.survey.lost_cluster,
            &state.damage,
            &state.survey.disputed,
            &state.survey.last_gap,
            &state.not_pruned,
        ];
        let is_current = |warning: &&Warning| {
            let end_ms = warning.since_ms.map(|since_ms| since_ms + REMINDER_MS);
            end_ms.is_none_or(|end_ms| shared.store.time.unix_now_ms() < end_ms)
        };
        let warnings = warnings.into_iter().flatten().filter(is_current);
        Self {
            warnings: warnings.cloned().collect(),
            state,
            is_running: shared.backups.turn.is_locked(),
            status,
            problem,
        }
    }

    /// All warnings on one line.
    pub fn warning(&self) -> Option<String> {
        let all: Vec<_> = self.warnings.iter().map(Warning::to_string).collect();
        (!all.is_empty()).then(|| all.join(" "))
    }
}
