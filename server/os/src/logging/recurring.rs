//! Logs a recurring event when it begins, periodically with a count, and when it ends.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;

/// The time between two log lines about one event. An event that does not recur within this time has ended.
const INTERVAL: Duration = Duration::from_secs(60);

/// The most distinct events at a time. Further ones are not logged while these go on.
const MAX_THINGS: usize = 32;

/// Throttles the warnings of one place in the program, which clients or other nodes can cause at any rate.
#[derive(Debug, Default)]
pub struct Recurring(Mutex<BTreeMap<String, Occurrences>>);

/// The occurrences of an event since it was last logged.
#[derive(Debug, Default)]
struct Occurrences {
    times: u64,
    /// The details of the last occurrence.
    last: String,
    /// The event was logged more than once.
    is_repeated: bool,
}

impl Recurring {
    /// Nothing has happened yet.
    pub const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Reports an event. `what` is the same text each time, and `whom` is particular to this occurrence. Call it within a runtime.
    pub fn warn(&'static self, what: impl Display, whom: impl Display) {
        let what = what.to_string();
        let mut seen = self.0.lock();
        if let Some(known) = seen.get_mut(&what) {
            known.times += 1;
            known.last = whom.to_string();
            return;
        }
        if seen.len() == MAX_THINGS {
            return;
        }
        tracing::warn!("{what} ({whom})");
        seen.insert(what.clone(), Occurrences::default());
        drop(seen);
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                loop {
                    tokio::time::sleep(INTERVAL).await;
                    if !self.check(&what) {
                        return;
                    }
                }
            });
        }
    }

    /// Logs the occurrences since the last check. False if there were no occurrences.
    fn check(&self, what: &str) -> bool {
        let mut all = self.0.lock();
        let Some(seen) = all.get_mut(what) else {
            return false;
        };
        let seconds = INTERVAL.as_secs();
        if seen.times == 0 {
            if seen.is_repeated {
                tracing::info!("{what}: has not happened again for {seconds} s");
            }
            all.remove(what);
            return false;
        }
        tracing::warn!(
            "{what}: {} more times in {seconds} s, most recently: {}",
            seen.times,
            seen.last
        );
        *seen = Occurrences {
            is_repeated: true,
            ..Occurrences::default()
        };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::logged;
    use super::*;
    use crate::logging::LogLevel;

    static TROUBLES: Recurring = Recurring::new();

    #[test]
    fn a_flood_is_reported_when_it_begins_continues_and_ends() {
        // Without a runtime, only the test runs the checks.
        let text = logged(LogLevel::Notice, |_| {
            for port in 1..=70 {
                TROUBLES.warn("refused", port);
            }
            TROUBLES.warn("another thing", 1);
            assert!(TROUBLES.check("refused") && !TROUBLES.check("refused"));
            assert!(!TROUBLES.check("another thing"));
            TROUBLES.warn("refused", 71);
        });
        let lines: Vec<&str> = text
            .lines()
            .filter_map(|line| line.split_once("refused"))
            .map(|(_, reported)| reported)
            .collect();
        let expected = [
            " (1)",
            ": 69 more times in 60 s, most recently: 70",
            ": has not happened again for 60 s",
            " (71)",
        ];
        assert_eq!(lines, expected, "{text}");
        assert_eq!(text.matches("another thing").count(), 1, "{text}");
    }
}
