//! The directives of [`crate::backup`].

use super::directives::Directive;
use super::kind::Kind;

/// The values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct BackupSettings {
    pub url: String,
    pub credentials_file: String,
    pub interval_seconds: u64,
    pub hour: u64,
    pub log_interval_seconds: u64,
    pub keep_days: u64,
    pub restore: String,
    pub restore_time: String,
}

impl BackupSettings {
    /// Whether backups are made.
    pub fn is_on(&self) -> bool {
        !self.url.is_empty()
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "backup-url",
        "\"\"",
        Kind::Text { get: |s| s.backup.url.clone(), set: |s, value| { s.backup.url = value.to_owned(); Ok(()) } },
        "Where backups go: s3://bucket/folder, or a directory that all nodes share. The same on every node. Empty: none are made.",
    )
    .own(),
    Directive::new(
        "backup-credentials-file",
        "\"\"",
        Kind::Text { get: |s| s.backup.credentials_file.clone(), set: |s, value| { s.backup.credentials_file = value.to_owned(); Ok(()) } },
        "A file with lines like AWS_ACCESS_KEY_ID=..., for AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL too. They win over \
         the environment.",
    )
    .own(),
    Directive::new(
        "backup-interval",
        "86400",
        Kind::Int { min: 1, max: 365 * 86_400, get: |s| s.backup.interval_seconds, set: |s, value| s.backup.interval_seconds = value },
        "Seconds between two backups. A restore executes the log since the last one.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-hour",
        "3",
        Kind::Int { min: 0, max: 23, get: |s| s.backup.hour, set: |s, value| s.backup.hour = value },
        "The hour, in UTC, from which those intervals are counted.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-log-interval",
        "10",
        Kind::Int { min: 1, max: 3600, get: |s| s.backup.log_interval_seconds, set: |s, value| s.backup.log_interval_seconds = value },
        "The log is saved at least this often, in seconds. The writes since are lost if all machines are.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-keep-days",
        "7",
        Kind::Int { min: 0, max: 36_500, get: |s| s.backup.keep_days, set: |s, value| s.backup.keep_days = value },
        "Every moment of this many days can be restored; older objects are deleted. 0: only from the newest backup on.",
    )
    .run_time()
    .own(),
    Directive::new(
        "restore",
        "\"\"",
        Kind::Text { get: |s| s.backup.restore.clone(), set: |s, value| { s.backup.restore = value.to_owned(); Ok(()) } },
        "The backup-url of a lost cluster. A node with an empty dir starts with that data. Give it to every node of cluster-peers.",
    )
    .own(),
    Directive::new(
        "restore-time",
        "\"\"",
        Kind::Text { get: |s| s.backup.restore_time.clone(), set: |s, value| { s.backup.restore_time = value.to_owned(); Ok(()) } },
        "The moment to restore, such as 2026-03-01T14:30:00Z, or in seconds of Unix time. Empty: the last one that was saved.",
    )
    .own(),
];
