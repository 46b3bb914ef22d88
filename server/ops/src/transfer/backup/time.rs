//! Moments, as people write them. Within the code they are milliseconds of Unix time.

use anyhow::Context;
use chrono::{DateTime, SecondsFormat};

/// In UTC.
pub(crate) fn show(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms as i64).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Reads `restore-time`; `None` if it is empty. A time without a zone is refused: a guess could be hours off.
pub(super) fn parse(text: &str) -> anyhow::Result<Option<u64>> {
    if text.is_empty() {
        return Ok(None);
    }
    let unix_ms = match text.parse::<u32>() {
        Ok(seconds) => Some(u64::from(seconds) * 1000),
        Err(_) => DateTime::parse_from_rfc3339(text)
            .ok()
            .and_then(|time| time.timestamp_millis().try_into().ok()),
    };
    unix_ms.map(Some).with_context(|| {
        format!("restore-time {text}: write it like 2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00, or in seconds of Unix time")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_time_needs_a_time_zone() {
        for text in [
            "1772375400",
            "2026-03-01 15:30:00+01:00",
            &show(1_772_375_400_000),
        ] {
            assert_eq!(parse(text).ok(), Some(Some(1_772_375_400_000)), "{text}");
        }
        for text in ["2026-03-01T14:30:00", "1772375400000", "yesterday"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
