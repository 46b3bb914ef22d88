//! The speed of a move in a Region that clients use. Clients wait while a shard command is saved and executed, so these are then small.

use std::time::Duration;

/// The pause before each small shard command. Without it, nearly every client command would wait for one.
pub(super) const PAUSE: Duration = Duration::from_millis(1);
/// The number of records in the smallest shard command.
const LEAST_RECORDS: u64 = 64;
/// A slow shard command gets one record per this many nanoseconds: 16,000 per second.
const RECORD_NS: u64 = 62_500;
/// A Region counts as unused after this many checks without a new use. One shard command can be quicker than a client's next command.
const QUIET_CHECKS: u32 = 8;

/// Limits the size of shard commands by the clients' use of the Region.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MovePace {
    /// The use count and the monotonic clock at the last check.
    last_check: Option<(u64, u64)>,
    /// Checks left until the Region counts as unused.
    checks_left: u32,
    records: u64,
}

impl MovePace {
    /// The most records for the next shard command; `None` while no client uses the Region.
    pub(super) fn limit(self) -> Option<u32> {
        (self.checks_left > 0).then(|| self.records.try_into().unwrap_or(u32::MAX))
    }

    /// Records [`keyspace::dataset::Dataset::uses`], between two shard commands.
    pub(super) fn note(&mut self, uses: u64, now_ns: u64) {
        let last_check = self.last_check.replace((uses, now_ns));
        let (new_uses, elapsed_ns) = last_check.map_or((uses.min(1), 0), |(before, then_ns)| {
            (uses.saturating_sub(before), now_ns.saturating_sub(then_ns))
        });
        self.checks_left = match new_uses {
            0 => self.checks_left.saturating_sub(1),
            _ => QUIET_CHECKS,
        };
        // One record for each use by clients. Otherwise they could add keys faster than the move copies them.
        self.records = new_uses.max(elapsed_ns / RECORD_NS).max(LEAST_RECORDS);
    }
}

#[cfg(test)]
mod tests {
    use super::{MovePace, QUIET_CHECKS};

    #[test]
    fn moves_stay_paced_until_several_checks_find_no_clients() {
        let mut pace = MovePace::default();
        pace.note(0, 0);
        assert_eq!(pace.limit(), None);
        for _ in 0..QUIET_CHECKS {
            pace.note(1, 0);
            assert_eq!(pace.limit(), Some(64));
        }
        pace.note(1, 0);
        assert_eq!(pace.limit(), None);
    }

    #[test]
    fn steps_grow_with_the_load_and_with_their_time() {
        let mut pace = MovePace::default();
        pace.note(1000, 5_000_000);
        assert_eq!(pace.limit(), Some(64));
        pace.note(1300, 6_000_000);
        assert_eq!(pace.limit(), Some(300));
        pace.note(1301, 16_000_000);
        assert_eq!(pace.limit(), Some(160));
    }
}
