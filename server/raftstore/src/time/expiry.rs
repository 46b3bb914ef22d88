//! Schedules the leader's search for expired keys and fields.
//!
//! The search normally runs every [`INTERVAL`]. That is too slow when many keys expire. So if a search leaves some behind, the next one
//! starts as soon as the keys already found are removed. It runs at most every [`BUSY_INTERVAL`], so that commands are executed in between.

use std::time::Duration;

use keyspace::dataset::Dataset;
use parking_lot::{RwLock, RwLockReadGuard};
use storage::ids::LogIndex;
use storage::proto::command::ExpiredKey;

use crate::time::clock::Uptime;

/// The most keys in one DeleteExpired entry. Executing it takes a millisecond or two, and commands wait meanwhile.
pub(crate) const MAX_EXPIRED_KEYS: usize = 2048;

/// Searches per second while few keys expire.
pub const EXPIRE_ROUNDS_PER_SECOND: u64 = 20;
const INTERVAL: Duration = Duration::from_millis(1000 / EXPIRE_ROUNDS_PER_SECOND);

/// The interval while many keys expire: 2048 keys each time are 200,000 a second. It is at least one tick of the store thread.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);

/// After this many failed `try_read`s, the search waits for the lock. Otherwise constant writes would keep expired keys in memory for ever.
const MAX_MISSED: u32 = 8;

/// The longest wait for the lock.
const LOCK_LIMIT: Duration = Duration::from_millis(2);

/// Decides when the leader next searches for expired keys.
pub(crate) struct ExpiryPace {
    /// The earliest time of the next search.
    pub(crate) due: Uptime,
    /// The entry that removes the keys found last. Until it is executed, a search would find the same keys.
    removal: Option<LogIndex>,
    missed: u32,
    /// Whether a key may expire before a calm node searches again.
    pub(crate) is_near: bool,
}

impl ExpiryPace {
    pub(crate) fn new(now: Uptime) -> Self {
        Self {
            due: now,
            removal: None,
            missed: 0,
            is_near: true,
        }
    }

    /// Whether a search is due, given that the log is executed up to `applied`.
    pub(crate) fn is_due(&self, applied: LogIndex, now: Uptime) -> bool {
        now >= self.due && self.removal.is_none_or(|index| applied >= index)
    }

    /// Locks the Region's memory for a search. Returns `None` if the lock is taken: expired keys are invisible anyway, so they can wait.
    pub(crate) fn lock<'a>(
        &mut self,
        dataset: &'a RwLock<Dataset>,
        now: Uptime,
    ) -> Option<RwLockReadGuard<'a, Dataset>> {
        let locked = if self.missed < MAX_MISSED {
            dataset.try_read()
        } else {
            dataset.try_read_for(LOCK_LIMIT)
        };
        match &locked {
            Some(_) => self.missed = 0,
            None => self.locked_out(now),
        }
        locked
    }

    fn locked_out(&mut self, now: Uptime) {
        self.missed += 1;
        self.is_near = true;
        self.due = now + BUSY_INTERVAL;
    }

    /// Notes the keys that a search found, and schedules the next search.
    pub(crate) fn found(&mut self, keys: &[ExpiredKey], now: Uptime) {
        self.removal = None;
        // One entry removes only a few thousand fields of a hash, so more may be left.
        let left = keys.len() >= MAX_EXPIRED_KEYS || keys.iter().any(|key| key.fields);
        self.due = now + if left { BUSY_INTERVAL } else { INTERVAL };
    }

    /// Notes the entry that removes the found keys, if one was proposed.
    pub(crate) fn removed_by(&mut self, removal: Option<LogIndex>) {
        self.removal = removal;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    fn keys(count: usize) -> Vec<ExpiredKey> {
        vec![ExpiredKey::default(); count]
    }

    /// Ticks until `expired` keys are gone. An entry is executed `execution_ticks` after it is proposed, and the lock is free at only one
    /// tick in `free_one_in`.
    fn ticks_to_remove(mut expired: usize, execution_ticks: u64, free_one_in: u64) -> u64 {
        let start = Duration::ZERO;
        let mut pace = ExpiryPace::new(start);
        let (mut applied, mut proposed) = (0, None);
        for tick in 0..1_000_000 {
            let now = start + TICK * tick as u32;
            if let Some((at, count)) = proposed
                && tick >= at
            {
                (applied, proposed) = (applied + 1, None);
                expired -= count;
                if expired == 0 {
                    return tick;
                }
            }
            if !pace.is_due(LogIndex(applied), now) {
                continue;
            }
            if !tick.is_multiple_of(free_one_in) {
                pace.locked_out(now);
                continue;
            }
            assert!(proposed.is_none(), "the same keys would be found twice");
            let count = expired.min(MAX_EXPIRED_KEYS);
            proposed = Some((tick + execution_ticks, count));
            pace.found(&keys(count), now);
            pace.removed_by(Some(LogIndex(applied + 1)));
        }
        panic!("{expired} keys are left");
    }

    #[test]
    fn a_million_expired_keys_are_gone_within_seconds() {
        let seconds = |ticks: u64| ticks / 100;
        assert!(seconds(ticks_to_remove(1_000_000, 1, 1)) < 10);
        assert!(
            seconds(ticks_to_remove(1_000_000, 5, 1)) < 30,
            "a slow disk"
        );
        assert!(
            seconds(ticks_to_remove(1_000_000, 1, 7)) < 40,
            "writes that keep the memory locked"
        );
    }

    #[test]
    fn expiry_runs_rarely_when_few_keys_expire() {
        let start = Duration::ZERO;
        let mut pace = ExpiryPace::new(start);
        assert!(pace.is_due(LogIndex(0), start));
        pace.found(&keys(3), start);
        pace.removed_by(Some(LogIndex(1)));
        assert!(!pace.is_due(LogIndex(1), start + TICK));
        assert!(!pace.is_due(LogIndex(0), start + INTERVAL), "not executed");
        assert!(pace.is_due(LogIndex(1), start + INTERVAL));
        let mut fields = keys(1);
        fields[0].fields = true;
        pace.found(&fields, start);
        assert!(pace.is_due(LogIndex(0), start + BUSY_INTERVAL));
    }

    #[test]
    fn expiry_waits_for_a_lock_that_is_always_busy() {
        let start = Duration::ZERO;
        let mut pace = ExpiryPace::new(start);
        for missed in 1..=MAX_MISSED {
            pace.locked_out(start);
            assert_eq!(pace.missed, missed);
        }
        assert!(pace.is_due(LogIndex(0), start + BUSY_INTERVAL));
    }
}
