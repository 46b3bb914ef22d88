//! How backups are doing, for INFO, metrics and the status page.

use parking_lot::Mutex;

use super::Shared;

/// The log is late after three intervals and this.
const GRACE_SECONDS: u64 = 30;

/// Shared by the threads of [`crate::backup`].
#[derive(Default)]
pub struct Backups {
    /// What they have found.
    pub state: Mutex<BackupState>,
    /// Held while this Store makes a backup.
    pub turn: Mutex<()>,
}

/// Every Store reads the times from the backups themselves. Errors are its own.
#[derive(Clone, Debug, Default)]
pub struct BackupState {
    /// The cluster's newest series.
    pub series: String,
    /// Unix time of its newest backup; 0: none.
    pub last_ms: u64,
    /// Unix time up to which its log is saved.
    pub log_until_ms: u64,
    /// Why the last backup has failed.
    pub error: Option<String>,
    /// Why the log was not saved.
    pub log_error: Option<String>,
    /// Of both kinds, since the start.
    pub failures: u64,
}

/// The state with a verdict.
#[derive(Clone, Debug, Default)]
pub struct BackupFacts {
    /// See [`BackupState`].
    pub state: BackupState,
    /// This Store makes one now.
    pub is_running: bool,
    /// `off`, `starting`, `ok`, `late` or `err`.
    pub status: &'static str,
    /// For the last two.
    pub problem: Option<String>,
}

impl BackupFacts {
    /// As of now.
    pub fn of(shared: &Shared) -> Self {
        let (settings, state) = (
            &shared.config.load().backup,
            shared.backups.state.lock().clone(),
        );
        let uptime = shared.started.elapsed().as_secs();
        let age = |at_ms: u64| match at_ms {
            0 => uptime,
            _ => shared.unix_now_ms().saturating_sub(at_ms) / 1000,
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
            Some(error) => ("err", Some(error.clone())),
            None if age(state.log_until_ms) > log_limit => late("the log was not saved", log_limit),
            None if age(state.last_ms) > limit => late("no backup was made", limit),
            None if state.last_ms == 0 => ("starting", None),
            None => ("ok", None),
        };
        Self {
            state,
            is_running: shared.backups.turn.is_locked(),
            status,
            problem,
        }
    }
}
