//! Decides when a defragmentation runs.
//!
//! Only a census tells fragmentation from other overhead, such as buffers and caches, and it costs a pass over all keys. So a run begins when
//! the overhead has grown by the threshold:
//!
//! - since the last run, at once;
//! - since its lowest point after that run, when the node has rested. Buffers that come and go then cost at most 1 % of a core.

use std::time::{Duration, Instant};

/// After a run that gained nothing, the node rests for this multiple of its duration.
const REST_FACTOR: u32 = 100;

/// How a run has ended.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outcome {
    /// Whether it has freed memory.
    pub(super) has_gained: bool,
    /// The memory that it could not free, or 0 if that is not worth a run.
    pub(super) left_bytes: u64,
    /// The time that it has worked.
    pub(super) busy: Duration,
}

/// What the last run has left.
#[derive(Default)]
pub(super) struct Trigger {
    /// The overhead after the last run.
    after_run_bytes: u64,
    /// The lowest overhead since then, without the fragmentation that is worth another try.
    lowest_bytes: u64,
    rests_until: Option<Instant>,
    /// The last run has gained nothing.
    has_failed: bool,
    was_on: bool,
}

impl Trigger {
    /// Whether a run should begin. `is_on` is `activedefrag`: without it, runs only measure.
    pub(super) fn is_due(
        &mut self,
        overhead_bytes: u64,
        threshold_bytes: u64,
        is_on: bool,
        now: Instant,
    ) -> bool {
        if is_on && !self.was_on {
            *self = Self::default();
        }
        self.was_on = is_on;
        self.lowest_bytes = self.lowest_bytes.min(overhead_bytes);
        let base_bytes = match self.rests_until.is_some_and(|end| now < end) {
            true => self.after_run_bytes,
            false => self.lowest_bytes,
        };
        overhead_bytes >= base_bytes + threshold_bytes
    }

    /// Records the end of a run.
    pub(super) fn note_run(&mut self, outcome: Outcome, overhead_bytes: u64, now: Instant) {
        // Clients may have made new holes as fast as the run filled old ones. A second failure in a row shows that nothing can be gained.
        let gives_up =
            std::mem::replace(&mut self.has_failed, !outcome.has_gained) && self.has_failed;
        let retried_bytes = if gives_up { 0 } else { outcome.left_bytes };
        self.after_run_bytes = overhead_bytes;
        self.lowest_bytes = overhead_bytes.saturating_sub(retried_bytes);
        self.rests_until = self.has_failed.then(|| now + outcome.busy * REST_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THRESHOLD: u64 = 20;
    const SECOND: Duration = Duration::from_secs(1);

    /// A trigger after a run of 10 ms that has gained nothing, at an overhead of 100.
    fn after_failure(left_bytes: u64, now: Instant) -> Trigger {
        let mut trigger = Trigger::default();
        assert!(trigger.is_due(100, THRESHOLD, true, now));
        trigger.note_run(failure(left_bytes), 100, now);
        trigger
    }

    fn failure(left_bytes: u64) -> Outcome {
        Outcome {
            has_gained: false,
            left_bytes,
            busy: SECOND / 100,
        }
    }

    #[test]
    fn buffers_that_come_and_go_cause_a_run_only_after_the_rest() {
        let now = Instant::now();
        let mut trigger = after_failure(0, now);
        let is_due = [50, 119, 120].map(|bytes| trigger.is_due(bytes, THRESHOLD, true, now));
        assert_eq!(is_due, [false, false, true]);
        assert!(trigger.is_due(70, THRESHOLD, true, now + SECOND));
    }

    #[test]
    fn fragmentation_that_cannot_be_removed_is_tried_twice() {
        let now = Instant::now();
        let mut trigger = after_failure(50, now);
        assert!(!trigger.is_due(100, THRESHOLD, true, now));
        assert!(trigger.is_due(100, THRESHOLD, true, now + SECOND));
        trigger.note_run(failure(50), 100, now + SECOND);
        assert!(!trigger.is_due(100, THRESHOLD, true, now + 3600 * SECOND));
    }

    #[test]
    fn turning_it_on_starts_a_run() {
        let now = Instant::now();
        let mut trigger = after_failure(0, now);
        assert!(!trigger.is_due(100, THRESHOLD, false, now));
        assert!(trigger.is_due(100, THRESHOLD, true, now));
    }
}
