//! When and how often an object was used: 32 bits that readers update under the shared lock.

use std::sync::atomic::{AtomicU32, Ordering};

use storage::ids::LogIndex;

const COUNTER_BITS: u32 = 8;
const COUNTER_MASK: u32 = (1 << COUNTER_BITS) - 1;
const SECONDS_MASK: u32 = (1 << 24) - 1;
const MINUTE_SECONDS: u32 = 60;

/// The counter of a new object. It is above 0, so that the object is not evicted before it can be used.
const INITIAL_COUNTER: u32 = 5;
/// A key with this counter is used often. By default that takes about a dozen uses, while the first use always raises a new key's counter.
const FREQUENT_COUNTER: u32 = INITIAL_COUNTER + 2;
/// Redis's `lfu-log-factor`: how much more rarely the counter rises the higher it is.
static LOG_FACTOR: AtomicU32 = AtomicU32::new(10);
/// Redis's `lfu-decay-time`: the minutes in which the counter falls by one. 0 means never.
static DECAY_MINUTES: AtomicU32 = AtomicU32::new(1);

/// Sets Redis's `lfu-log-factor` and `lfu-decay-time` for all objects of the process.
pub fn set_counting(log_factor: u32, decay_minutes: u32) {
    LOG_FACTOR.store(log_factor, Ordering::Relaxed);
    DECAY_MINUTES.store(decay_minutes, Ordering::Relaxed);
}

/// Seconds of the last use (24 bits, wrapping after 194 days, as Redis's LRU clock) and a logarithmic counter of uses
/// (8 bits, as Redis's LFU). No command's outcome on data depends on it, so replicas need not agree.
#[derive(Debug)]
pub(crate) struct Access(AtomicU32);

impl Access {
    /// The state of a new object.
    pub(crate) fn new(now_ms: u64) -> Self {
        Self(AtomicU32::new(
            seconds(now_ms) << COUNTER_BITS | INITIAL_COUNTER,
        ))
    }

    /// The state that [`Self::to_bits`] has returned on another replica.
    pub(crate) fn from_bits(bits: u32) -> Self {
        Self(AtomicU32::new(bits))
    }

    /// The whole state, for another replica.
    pub(crate) fn to_bits(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// Notes a use. `random` decides whether the counter rises. Returns true if it has risen, and now shows that the key is used often.
    #[inline]
    pub(crate) fn touch(&self, now_ms: u64, random: u64) -> bool {
        let old = self.0.load(Ordering::Relaxed);
        let mut counter = decayed(old, now_ms);
        let log_factor = u64::from(LOG_FACTOR.load(Ordering::Relaxed));
        let unlikely = u64::from(counter.saturating_sub(INITIAL_COUNTER)) * log_factor + 1;
        let rises =
            counter < COUNTER_MASK && u128::from(random >> 32) * u128::from(unlikely) < 1 << 32;
        counter += u32::from(rises);
        let new = seconds(now_ms) << COUNTER_BITS | counter;
        if new != old {
            // Two concurrent readers may lose an increment. That is acceptable for a statistic.
            self.0.store(new, Ordering::Relaxed);
        }
        rises && counter >= FREQUENT_COUNTER
    }

    /// Makes it look as if the last use was `idle_ms` ago, or sets the counter of uses.
    pub(crate) fn pretend(&self, now_ms: u64, idle_ms: Option<u64>, counter: Option<u8>) {
        let used_ms = now_ms.saturating_sub(idle_ms.unwrap_or(0));
        let counter = counter.map_or_else(
            || decayed(self.0.load(Ordering::Relaxed), now_ms),
            u32::from,
        );
        self.0.store(
            seconds(used_ms) << COUNTER_BITS | counter,
            Ordering::Relaxed,
        );
    }

    /// Milliseconds since the last use, in steps of a second.
    pub(crate) fn idle_ms(&self, now_ms: u64) -> u64 {
        u64::from(idle_seconds(self.0.load(Ordering::Relaxed), now_ms)) * 1000
    }

    /// The counter of uses as it has decayed by now.
    pub(crate) fn frequency(&self, now_ms: u64) -> u8 {
        decayed(self.0.load(Ordering::Relaxed), now_ms) as u8
    }
}

impl Clone for Access {
    fn clone(&self) -> Self {
        Self(AtomicU32::new(self.0.load(Ordering::Relaxed)))
    }
}

/// The random number for [`Access::touch`] when the entry at `index` writes a key with this hash.
#[inline]
pub(crate) fn chance(hash: u32, index: LogIndex) -> u64 {
    (u64::from(hash) ^ index.get()).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn seconds(now_ms: u64) -> u32 {
    (now_ms / 1000) as u32 & SECONDS_MASK
}

fn idle_seconds(word: u32, now_ms: u64) -> u32 {
    seconds(now_ms).wrapping_sub(word >> COUNTER_BITS) & SECONDS_MASK
}

/// The decayed counter. As in Redis, it counts full minutes of the clock, so a key in constant use decays too.
fn decayed(word: u32, now_ms: u64) -> u32 {
    let idle = idle_seconds(word, now_ms);
    let into_minute = (word >> COUNTER_BITS) % MINUTE_SECONDS;
    let minutes = (into_minute + idle) / MINUTE_SECONDS;
    let steps = minutes.checked_div(DECAY_MINUTES.load(Ordering::Relaxed));
    (word & COUNTER_MASK).saturating_sub(steps.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use storage::random;

    use super::*;

    #[test]
    fn idle_time_restarts_with_a_use() {
        let access = Access::new(1_000_000);
        assert_eq!(access.idle_ms(1_000_900), 0);
        assert_eq!(access.idle_ms(1_007_000), 7000);
        access.touch(1_007_000, u64::MAX);
        assert_eq!(access.idle_ms(1_009_000), 2000);
    }

    #[test]
    fn frequency_rises_slowly_and_decays() {
        let access = Access::new(0);
        let mut state = 1;
        for _ in 0..100 {
            access.touch(0, random::next(&mut state));
        }
        let hundred = access.frequency(0);
        for _ in 0..100_000 {
            access.touch(0, random::next(&mut state));
        }
        let many = access.frequency(0);
        assert!(hundred > 5 && hundred < 20, "{hundred}");
        assert!(many > 100 && many < 200, "{many}");
        assert_eq!(access.frequency(10 * 60_000), many - 10);
        assert_eq!(access.frequency(300 * 60_000), 0);
    }

    #[test]
    fn frequency_decays_each_minute_even_under_constant_use() {
        let access = Access::new(0);
        access.pretend(0, None, Some(100));
        for second in 1..=600 {
            access.touch(second * 1000, u64::MAX);
        }
        assert_eq!(access.frequency(600_000), 90);
    }

    #[test]
    fn idle_time_and_frequency_can_be_set() {
        let access = Access::new(5_000_000);
        access.pretend(5_000_000, Some(1_000_000), None);
        assert_eq!(access.idle_ms(5_000_000), 1_000_000);
        access.pretend(5_000_000, None, Some(100));
        assert_eq!(
            (access.idle_ms(5_000_000), access.frequency(5_000_000)),
            (0, 100)
        );
    }

    #[test]
    fn the_clock_wraps() {
        let near_end_ms = u64::from(SECONDS_MASK) * 1000;
        let access = Access::new(near_end_ms);
        assert_eq!(access.idle_ms(near_end_ms + 3000), 3000);
    }
}
