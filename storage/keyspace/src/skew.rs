//! The Region's time and Unix time.
//!
//! Keys expire by the Region's time, which never goes back. It may have followed a wall clock that was ahead and is then corrected. The
//! Region's time is then ahead of Unix time, and runs one part in [`SLOWER_BY`] slower until they agree. Meanwhile, clients' Unix times are
//! converted to the Region's time and back. The skew shrinks at a known rate, so its value at one moment is enough for both conversions. A
//! key that is set to expire at a Unix time does expire then.

/// While it is ahead, the Region's time loses 1 ms in this many. So a timeout of an hour lasts four seconds longer.
pub const SLOWER_BY: u64 = 1_000;

/// Both times are whole milliseconds, and clocks are slewed. So a time that is converted back may be off by this much. A result this close
/// to a whole second is rounded to it, because most clients give whole seconds.
const INEXACT_MS: u64 = 20;

/// By how much the Region's time is ahead of Unix time at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockSkew {
    now_ms: u64,
    ahead_ms: u64,
}

impl ClockSkew {
    /// The skew `ahead_ms` at the Region's time `now_ms`.
    pub fn new(now_ms: u64, ahead_ms: u64) -> Self {
        Self { now_ms, ahead_ms }
    }

    /// Whether the two times differ.
    pub fn is_some(self) -> bool {
        self.ahead_ms > 0
    }

    /// How far the Region's time is ahead at this moment.
    pub fn ahead_ms(self) -> u64 {
        self.ahead_ms
    }

    /// This moment in Unix time.
    pub fn unix_now_ms(self) -> u64 {
        self.now_ms.saturating_sub(self.ahead_ms)
    }

    /// What the Region's time will be, or was, at a Unix time.
    pub fn region_ms(self, unix_ms: u64) -> u64 {
        let until_ms = unix_ms.saturating_sub(self.unix_now_ms());
        unix_ms.saturating_add(self.ahead_ms.saturating_sub(until_ms / SLOWER_BY))
    }

    /// What Unix time will be, or was, when the Region's time is `region_ms`.
    pub fn unix_ms(self, region_ms: u64) -> u64 {
        if !self.is_some() {
            return region_ms;
        }
        let until_ms = region_ms.saturating_sub(self.now_ms);
        let left_ms = self.ahead_ms.saturating_sub(until_ms / (SLOWER_BY - 1));
        let unix_ms = region_ms.saturating_sub(left_ms);
        let second_ms = unix_ms.saturating_add(500) / 1_000 * 1_000;
        match second_ms.abs_diff(unix_ms) <= INEXACT_MS {
            true => second_ms,
            false => unix_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const NOW: u64 = 1_000 * HOUR;

    #[test]
    fn without_skew_region_time_equals_unix_time() {
        let skew = ClockSkew::new(NOW, 0);
        assert!(!skew.is_some());
        for ms in [0, 1, NOW - 7, NOW, NOW + 12_345, u64::MAX] {
            assert_eq!(skew.region_ms(ms), ms);
            assert_eq!(skew.unix_ms(ms), ms);
        }
    }

    #[test]
    fn unix_times_round_trip() {
        let skew = ClockSkew::new(NOW + HOUR, HOUR);
        assert_eq!(skew.unix_now_ms(), NOW);
        assert_eq!(skew.region_ms(NOW), NOW + HOUR);
        assert_eq!(skew.region_ms(NOW - 5), NOW + HOUR - 5);
        assert_eq!(
            skew.region_ms(NOW + 50 * HOUR),
            NOW + 51 * HOUR - 50 * HOUR / SLOWER_BY
        );
        for hours in [SLOWER_BY, 5 * SLOWER_BY] {
            assert_eq!(skew.region_ms(NOW + hours * HOUR), NOW + hours * HOUR);
        }
        for seconds in 0..500_000 {
            let unix_ms = NOW - HOUR + seconds * 1_000;
            assert_eq!(skew.unix_ms(skew.region_ms(unix_ms)), unix_ms);
        }
        for unix_ms in (NOW..NOW + 200 * HOUR).step_by(7_654_321) {
            let back_ms = skew.unix_ms(skew.region_ms(unix_ms));
            assert!(
                back_ms.abs_diff(unix_ms) <= INEXACT_MS,
                "{unix_ms} {back_ms}"
            );
        }
    }

    #[test]
    fn a_key_expires_at_its_unix_time_although_the_skew_shrinks() {
        let begins = ClockSkew::new(NOW + HOUR, HOUR);
        let at_ms = begins.region_ms(NOW + 10 * HOUR);
        // Ten hours later the Region's time has gone a little less.
        let less_ms = 10 * HOUR / SLOWER_BY;
        assert_eq!(at_ms, NOW + HOUR + 10 * HOUR - less_ms);
        let later = ClockSkew::new(at_ms, HOUR - less_ms);
        assert_eq!(later.unix_now_ms(), NOW + 10 * HOUR);
        assert_eq!(later.unix_ms(at_ms), NOW + 10 * HOUR);
    }
}
