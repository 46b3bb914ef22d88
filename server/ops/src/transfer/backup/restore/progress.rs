//! How far a restore is, as one line of text: for the log, for probes and for systemd.

use std::time::{Duration, Instant};

use tokio::sync::watch;

/// Between two lines in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The progress of a restore.
pub(in crate::transfer::backup) struct Progress {
    line: watch::Sender<String>,
    activity: String,
    /// When the activity was first seen at work, and the percentage then.
    began: Option<(Instant, u64)>,
    percent: u64,
    logged: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            line: watch::Sender::new("restoring: looking for backups".to_owned()),
            activity: String::new(),
            began: None,
            percent: 0,
            logged: Instant::now(),
        }
    }
}

impl Progress {
    /// The line, as it changes.
    pub(super) fn line(&self) -> watch::Receiver<String> {
        self.line.subscribe()
    }

    /// The next activity begins.
    pub(super) fn begin(&mut self, activity: String) {
        tracing::info!("restoring: {activity}");
        self.line.send_replace(format!("restoring: {activity}"));
        (self.activity, self.began, self.logged) = (activity, None, Instant::now());
    }

    /// The activity has done `done` of `total` units. Cheap unless there is news.
    pub(super) fn reach(&mut self, done: u64, total: u64) {
        let (now, percent) = (Instant::now(), 100 * done.min(total) / total.max(1));
        let is_log_due = now - self.logged >= LOG_INTERVAL;
        if self.began.is_some() && percent == self.percent && !is_log_due {
            return;
        }
        self.percent = percent;
        let (began, first_percent) = *self.began.get_or_insert((now, percent));
        let mut line = format!("restoring: {}, {percent} %", self.activity);
        if percent > first_percent {
            let left = (now - began) * (100 - percent) as u32 / (percent - first_percent) as u32;
            line += &format!(", about {} s left", left.as_secs());
        }
        if is_log_due {
            self.logged = now;
            tracing::info!("{line}");
        }
        self.line.send_replace(line);
    }
}
