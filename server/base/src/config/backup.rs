//! The directives of `ops::transfer::backup`.

use super::directives::Directive;
use super::fields::{choice_of, int_of, text_of};
use super::kind::Choice;

/// Which service gives the credentials for S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackupRole {
    /// No service: variables give an access key.
    #[default]
    None,
    /// The metadata service of an EC2 instance.
    Instance,
    /// The agent of ECS, or of EKS Pod Identity.
    Container,
    /// STS, in exchange for the token of a service account.
    WebIdentity,
}

impl Choice for BackupRole {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("none", Self::None),
        ("instance", Self::Instance),
        ("container", Self::Container),
        ("web-identity", Self::WebIdentity),
    ];
}

/// The directives that say where backups go, and how they get there.
pub const LOCATION: [&str; 4] = [
    "backup-url",
    "backup-credentials-file",
    "backup-role",
    "backup-key-file",
];

/// The values of the backup directives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct BackupSettings {
    pub url: String,
    pub credentials_file: String,
    pub role: BackupRole,
    pub key_file: String,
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

    /// Whether the directives of [`LOCATION`] have the same values in `other`.
    pub fn has_location_of(&self, other: &Self) -> bool {
        self.url == other.url
            && self.credentials_file == other.credentials_file
            && self.role == other.role
            && self.key_file == other.key_file
    }
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "backup-url",
        "\"\"",
        text_of!(backup.url, "a URL or a path"),
        "The location where backups are stored. Specify `s3://bucket/folder`, or a directory that all nodes share. An empty value \
         disables backups. See docs/backups.md.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-credentials-file",
        "\"\"",
        text_of!(backup.credentials_file, "a path"),
        "A file with the credentials for S3. It contains `NAME=value` lines that can set `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, \
         `AWS_REGION` and `AWS_ENDPOINT_URL`. These lines override the environment variables of the same names. If the value is empty, \
         the server uses only the environment variables. Every node needs the file.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-role",
        "none",
        choice_of!(backup.role, BackupRole),
        "The source of temporary credentials for S3. `instance` uses the IAM role of the instance, `container` uses the role of the \
         container, and `web-identity` uses the role of the pod's web identity. With `none`, the server uses an access key and contacts no \
         credential service. See docs/backups.md#object-storage.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-key-file",
        "\"\"",
        text_of!(backup.key_file, "a path"),
        "A file with the encryption keys for backups, one key per line. The server encrypts with the first key, and can decrypt with any \
         of the keys. Every node needs the file, and so does a restore. An empty value disables encryption. See \
         docs/backups.md#encryption.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-interval",
        "86400",
        int_of!(backup.interval_seconds, 1, 365 * 86_400),
        "The interval, in seconds, between backups. A restore replays the Raft log that was written since the last backup, so a longer \
         interval makes restores slower.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-hour",
        "3",
        int_of!(backup.hour, 0, 23),
        "The hour of the day, in UTC, from which `backup-interval` is counted. With the default interval, the daily backup starts at this \
         hour.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-log-interval",
        "10",
        int_of!(backup.log_interval_seconds, 1, 3600),
        "The maximum interval, in seconds, between uploads of the Raft log to `backup-url`. If all machines are lost, the writes since \
         the last upload cannot be restored.",
    )
    .run_time()
    .own(),
    Directive::new(
        "backup-keep-days",
        "7",
        int_of!(backup.keep_days, 0, 36_500),
        "The retention period of backups, in days. You can restore to any point in time within this period. Older backups and logs are \
         deleted. `0` keeps only the newest backup and the log that follows it.",
    )
    .run_time()
    .own(),
    Directive::new(
        "restore",
        "\"\"",
        text_of!(backup.restore, "a URL or a path"),
        "The location of the backups to restore from, in the same form as `backup-url`. The directive applies only while the data \
         directory is empty. Set it on every node in `cluster-peers`.",
    )
    .own(),
    Directive::new(
        "restore-time",
        "\"\"",
        text_of!(backup.restore_time, "a time"),
        "The point in time to restore to. Specify a time with its time zone, such as `2026-03-01T14:30:00Z`, or a Unix time in seconds. \
         An empty value selects the latest point in time that was backed up.",
    )
    .own(),
];
