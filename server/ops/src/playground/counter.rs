//! One client's counter. It tracks the client's acknowledged writes, and detects when the cluster has lost some.
//!
//! With INCR, a write of unknown outcome could hide a lost one. So a write is `SET key n+1 IFEQ n GET`. It changes nothing unless all
//! earlier writes are there, so it is safe to repeat until a reply comes. Each reply holds the previous value.

/// No other client should write the counter's key.
pub(super) struct Counter {
    key: String,
    /// The expected value; `None` if the key is missing.
    value: Option<String>,
    /// The number of acknowledged writes in `value`. It is lower than `value` if another client has raised the counter.
    own: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CounterResult {
    Acknowledged,
    /// The write had no effect. Holds the number of earlier writes that are missing.
    Lost(u64),
}

impl Counter {
    pub(super) fn new(key: String) -> Self {
        Self {
            key,
            value: None,
            own: 0,
        }
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    fn next(&self) -> String {
        number(self.value.as_deref()).saturating_add(1).to_string()
    }

    /// The next write. It stays the same until a reply is noted.
    pub(super) fn write(&self) -> Vec<String> {
        let next = self.next();
        let mut words = vec!["SET", &self.key, &next, "GET"];
        match &self.value {
            Some(value) => words.extend(["IFEQ", value]),
            None => words.push("NX"),
        }
        words.into_iter().map(str::to_owned).collect()
    }

    /// Notes the reply to [`Self::write`].
    pub(super) fn note_written(&mut self, found: Option<&str>) -> CounterResult {
        let next = self.next();
        // In the second case an earlier try has made the write, and its reply was lost.
        if found == self.value.as_deref() || found == Some(next.as_str()) {
            self.value = Some(next);
            self.own += 1;
            return CounterResult::Acknowledged;
        }
        CounterResult::Lost(self.note_read(found))
    }

    /// Takes `found` as the new expected value. Returns how many acknowledged writes are missing.
    pub(super) fn note_read(&mut self, found: Option<&str>) -> u64 {
        let lost = number(self.value.as_deref()).saturating_sub(number(found));
        let lost = lost.min(self.own);
        self.own -= lost;
        self.value = found.map(str::to_owned);
        lost
    }
}

fn number(value: Option<&str>) -> u64 {
    value.and_then(|text| text.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_five() -> Counter {
        let mut counter = Counter::new("k".to_owned());
        assert_eq!(counter.write().join(" "), "SET k 1 GET NX");
        for found in [None, Some("1"), Some("2"), Some("3"), Some("4")] {
            assert_eq!(counter.note_written(found), CounterResult::Acknowledged);
        }
        assert_eq!(counter.write().join(" "), "SET k 6 GET IFEQ 5");
        counter
    }

    #[test]
    fn a_write_of_unknown_outcome_is_not_lost_whether_it_was_made_or_not() {
        for found in [Some("5"), Some("6")] {
            assert_eq!(at_five().note_read(found), 0);
            let mut counter = at_five();
            assert_eq!(counter.note_written(found), CounterResult::Acknowledged);
            assert_eq!(counter.write().join(" "), "SET k 7 GET IFEQ 6");
        }
    }

    #[test]
    fn each_missing_write_counts_once() {
        for (found, lost) in [(Some("4"), 1), (Some("0"), 5), (Some("text"), 5), (None, 5)] {
            assert_eq!(at_five().note_read(found), lost);
            let mut counter = at_five();
            assert_eq!(counter.note_written(found), CounterResult::Lost(lost));
            assert_eq!(counter.note_written(found), CounterResult::Acknowledged);
        }
    }

    #[test]
    fn no_more_writes_are_lost_than_were_acknowledged() {
        let mut counter = at_five();
        assert_eq!(counter.note_written(Some("1000")), CounterResult::Lost(0));
        assert_eq!(counter.note_read(None), 5);
    }
}
