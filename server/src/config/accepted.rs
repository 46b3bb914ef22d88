//! Redis directives that tools set and read, but that have no effect here. They are shown as they were set.
//!
//! A directive belongs here only if the server can ignore it and still give every guarantee that the value asks for.

use super::directives::Directive;
use super::kind::{Choice, Kind};
use super::settings::Settings;

/// The values.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "each field is documented by its row in this file"
)]
pub struct Accepted {
    pub list_compress_depth: u64,
    pub aof_use_rdb_preamble: bool,
    pub sanitize_dump_payload: Sanitize,
}

impl Default for Accepted {
    /// Redis's.
    fn default() -> Self {
        Self {
            list_compress_depth: 0,
            aof_use_rdb_preamble: true,
            sanitize_dump_payload: Sanitize::No,
        }
    }
}

/// Whose payloads Redis looks into before it takes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sanitize {
    /// Nobody's.
    No,
    /// Everybody's.
    Yes,
    /// Those of RESTORE.
    Clients,
}

impl Choice for Sanitize {
    const NAMES: &'static [(&'static str, Self)] = &[
        ("no", Self::No),
        ("yes", Self::Yes),
        ("clients", Self::Clients),
    ];
}

macro_rules! count_of {
    ($field:ident, $min:expr, $max:expr) => {
        Kind::Int {
            min: $min,
            max: $max,
            get: |s: &Settings| s.accepted.$field,
            set: |s: &mut Settings, value| s.accepted.$field = value,
        }
    };
}

/// The rows.
pub const ROWS: &[Directive] = &[
    Directive::new(
        "list-compress-depth",
        "0",
        count_of!(list_compress_depth, 0, i32::MAX as u64),
        "Nothing is compressed; what is rarely used of a large data set leaves memory as a whole.",
    )
    .run_time(),
    Directive::new(
        "aof-use-rdb-preamble",
        "yes",
        Kind::Bool {
            get: |s: &Settings| s.accepted.aof_use_rdb_preamble,
            set: |s: &mut Settings, value| s.accepted.aof_use_rdb_preamble = value,
        },
        "There is no append-only file of Redis's form.",
    )
    .run_time(),
    Directive::new(
        "sanitize-dump-payload",
        "no",
        Kind::Text {
            get: |s: &Settings| s.accepted.sanitize_dump_payload.name().to_owned(),
            set: |s: &mut Settings, value| {
                s.accepted.sanitize_dump_payload = Sanitize::parse(value)?;
                Ok(())
            },
        },
        "Whatever it says, all of a payload is checked before it is taken.",
    )
    .run_time(),
    Directive::new(
        "replica-read-only",
        "yes",
        Kind::Fixed {
            value: "yes",
            others: &["no"],
            passed_over: true,
            reason: "a node that does not lead writes nothing by itself, and forwards what it is sent to the one that does",
        },
        "A node that does not lead writes nothing by itself, and forwards what it is sent to the one that does.",
    )
    .aliases(&["slave-read-only"])
    .confirmed(),
];

#[cfg(test)]
mod tests {
    use crate::config::Config;

    /// What CONFIG SET accepts, CONFIG GET shows, by every name.
    #[test]
    fn values_are_shown_as_they_were_set() {
        let config = Config::default();
        for (name, value) in [
            ("list-compress-depth", "2"),
            ("aof-use-rdb-preamble", "no"),
            ("sanitize-dump-payload", "clients"),
            ("lua-time-limit", "10"),
            ("busy-reply-threshold", "20"),
        ] {
            config.set(&[(name, value)]).expect(name);
            assert_eq!(config.get(&[name], |_| false)[0].1, value, "{name}");
        }
        for (name, value) in [
            ("aof-use-rdb-preamble", "1"),
            ("sanitize-dump-payload", "maybe"),
            ("replica-read-only", "no"),
        ] {
            config.set(&[(name, value)]).expect_err(name);
        }
    }
}
