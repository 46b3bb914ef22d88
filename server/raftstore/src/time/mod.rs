//! The Region's logical time, by which keys expire.
//!
//! It advances with the monotonic clock and follows the local wall clock, as [`crate::peer::clocks`] corrects it by the other nodes':
//!
//! | the wall clock is | the Region's time |
//! |---|---|
//! | where it is expected, or up to a second ahead | is the wall clock |
//! | further ahead, for less than ten seconds | ignores the jump |
//! | further ahead, for longer | follows: the clock was wrong before |
//! | behind | runs 0.1% slower until the wall clock has caught up |
//!
//! It never goes back, so expired keys do not return. It never stops, so a ten-second lock lasts ten seconds. Its *skew* is how far it is
//! ahead of the wall clock. Expiry times that clients give in Unix time are shifted by the skew ([`keyspace::skew`]).
//!
//! A thread may stall after it has read the clocks, while others go on. So time advances only from a value that was true *at* a reading.
//! Advancing a newer value from an older reading would count the stall twice, and keys would expire early.
//!
//! The monotonic clock keeps counting while the machine sleeps. But a virtual machine that its host pauses loses that time on both clocks.
//! Resetting its wall clock looks like any other correction, and the Region's time follows after ten seconds.

pub mod clock;
pub(crate) mod expiry;

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use keyspace::skew::{ClockSkew, SLOWER_BY};
use parking_lot::Mutex;

use crate::time::clock::{Now, wall_ms};

/// A forward jump of the wall clock up to this size, measured against the monotonic clock, is followed at once.
const STEP_MS: u64 = 1_000;

/// A larger jump is followed after it has lasted this long. A mistake by a person, or a time server's one bad answer, is corrected sooner.
/// After a real correction, keys expire late for at most this long.
const LASTING_MS: u64 = 10_000;

/// A smaller skew counts as 0. It comes from reading clocks on different nodes, and is over within seconds.
const LEAST_SKEW_MS: u64 = 100;

/// A wall clock that is further behind is itself wrong, as on a board without a battery that boots in the past. Then the Region's time is
/// the better Unix time, and expiry times are not shifted.
const MOST_SKEW_MS: u64 = 7 * 24 * 3_600_000;

/// Threads that read the clock at the same moment may get values this far apart.
const RACE_MS: u64 = 10;

const MS: u64 = 1_000_000;

/// The Region's logical time. Shared by all threads.
#[derive(Debug, Default)]
pub struct LogicalTime {
    /// The greatest time that was handed out or observed.
    latest_ms: AtomicU64,
    /// The time minus this node's wall clock, as of the last steering.
    offset_ms: AtomicI64,
    /// How far the time is ahead of the wall clocks.
    skew_ms: AtomicU64,
    steering: Mutex<Steering>,
}

/// The range to which the other voters' clocks limit this node's wall clock, as offsets from its monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockBounds {
    pub(crate) least_ms: i64,
    pub(crate) most_ms: i64,
    /// How many clocks are known.
    pub(crate) clocks: usize,
}

/// The state of the time when both clocks were last read.
#[derive(Debug, Default)]
struct Steering {
    time_ns: u64,
    /// The time last handed out, advanced to that reading. Time never falls below it. A time that was never handed out may be undone.
    given_ns: u64,
    /// The newest reading of any thread.
    read: Now,
    /// Since when the wall clock has been too far ahead, and what it showed then.
    ahead: Option<(u64, u64)>,
    bounds: Option<ClockBounds>,
    /// Another node's clock has become known. The resulting change is not treated as a jump.
    has_learned: bool,
}

impl LogicalTime {
    /// The time at `now`, in milliseconds of Unix time. It is never less than a time returned before.
    pub fn at(&self, now: Now) -> u64 {
        self.of_wall(now.wall_ms).unwrap_or_else(|| {
            let at_ms = self.steer(now);
            self.give(at_ms);
            at_ms
        })
    }

    /// The current time, by this process's clocks.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.of_wall(wall_ms())
            .unwrap_or_else(|| self.at(Now::read()))
    }

    /// How far the Region's time `now_ms` is ahead of Unix time.
    #[inline]
    pub fn skew_at(&self, now_ms: u64) -> ClockSkew {
        ClockSkew::new(now_ms, self.skew_ms())
    }

    /// Unix time as the cluster has it.
    pub fn unix_now_ms(&self) -> u64 {
        self.skew_at(self.now_ms()).unix_now_ms()
    }

    /// Returns the current time if the wall clock is where it is expected. That is nearly always so, and saves reading the other clock.
    #[inline]
    pub fn of_wall(&self, wall_ms: u64) -> Option<u64> {
        let at_ms = wall_ms.saturating_add_signed(self.offset_ms.load(Ordering::Relaxed));
        let latest_ms = self.latest_ms.load(Ordering::Relaxed);
        if at_ms > latest_ms {
            if at_ms > latest_ms + STEP_MS {
                return None;
            }
            self.give(at_ms);
            return Some(at_ms);
        }
        (at_ms + RACE_MS >= latest_ms).then_some(latest_ms)
    }

    /// Records a time that another node, or an earlier process, handed out before `now` was read.
    pub fn observe(&self, ms: u64, now: Now) {
        if ms > self.latest_ms.load(Ordering::Relaxed) {
            self.steer_beyond(ms, now);
            self.give(ms);
        }
    }

    fn give(&self, ms: u64) {
        self.latest_ms.fetch_max(ms, Ordering::Relaxed);
    }

    /// By how much time is ahead of the wall clock that clients and servers share.
    #[inline]
    pub fn skew_ms(&self) -> u64 {
        match self.skew_ms.load(Ordering::Relaxed) {
            skew_ms @ LEAST_SKEW_MS..=MOST_SKEW_MS => skew_ms,
            _ => 0,
        }
    }

    /// Sets the bounds that the other voters' clocks put on this node's wall clock.
    pub(crate) fn bound(&self, bounds: Option<ClockBounds>) {
        let mut steering = self.steering.lock();
        let known = |bounds: Option<ClockBounds>| bounds.map(|bounds| bounds.clocks);
        steering.has_learned |= known(bounds) != known(steering.bounds);
        steering.bounds = bounds;
    }

    /// Adjusts the time to both clocks, and returns it. The result does not count as handed out. Called at every tick, and when the wall
    /// clock is not where it was expected.
    #[cold]
    pub(crate) fn steer(&self, now: Now) -> u64 {
        self.steer_beyond(0, now)
    }

    fn steer_beyond(&self, observed_ms: u64, mut now: Now) -> u64 {
        let mut steering = self.steering.lock();
        if now.monotonic_ns < steering.read.monotonic_ns {
            now = steering.read;
        }
        let shown_ms = steering.shown_ms(now);
        let latest_ms = self.latest_ms.load(Ordering::Relaxed);
        let time_ms = steering.go_on(now, shown_ms, latest_ms, observed_ms);
        let skew_ms = match steering.ahead {
            None => time_ms.saturating_sub(shown_ms),
            // It is not known yet which of the two is right.
            Some(_) => 0,
        };
        let offset_ms = time_ms.wrapping_sub(now.wall_ms) as i64;
        self.offset_ms.store(offset_ms, Ordering::Relaxed);
        self.skew_ms.store(skew_ms, Ordering::Relaxed);
        time_ms.max(latest_ms)
    }
}

impl Steering {
    /// The wall clock, clamped to the bounds from the other voters' clocks.
    fn shown_ms(&self, now: Now) -> u64 {
        let Some(bounds) = self.bounds else {
            return now.wall_ms;
        };
        let monotonic_ms = now.monotonic_ns / MS;
        let own_ms = now.wall_ms.wrapping_sub(monotonic_ms) as i64;
        monotonic_ms.saturating_add_signed(own_ms.min(bounds.most_ms).max(bounds.least_ms))
    }

    /// Advances the time to `now`, and returns it. `latest_ms` may be newer than `now`; `observed_ms` is not.
    fn go_on(&mut self, now: Now, shown_ms: u64, latest_ms: u64, observed_ms: u64) -> u64 {
        let is_first = self.time_ns == 0;
        let before = std::mem::replace(&mut self.read, now);
        let elapsed_ns = match is_first {
            true => 0,
            false => now.monotonic_ns - before.monotonic_ns,
        };
        if latest_ms >= self.time_ns / MS {
            self.given_ns = self.given_ns.max(self.time_ns);
        }
        self.given_ns += elapsed_ns - elapsed_ns / SLOWER_BY;
        // Without the margin, nodes would push each other ahead by their rounding.
        if observed_ms > self.given_ns / MS + RACE_MS {
            self.given_ns = observed_ms * MS;
        }
        let expected_ns = self.given_ns.max(self.time_ns + elapsed_ns);
        let follows = is_first
            || std::mem::take(&mut self.has_learned)
            || shown_ms <= expected_ns / MS + STEP_MS
            || self.has_lasted(now.monotonic_ns / MS, shown_ms);
        self.time_ns = if follows {
            self.ahead = None;
            self.given_ns.max(shown_ms * MS)
        } else {
            expected_ns
        };
        self.time_ns / MS
    }

    /// Whether the wall clock, which is too far ahead, has been so for long enough.
    fn has_lasted(&mut self, monotonic_ms: u64, shown_ms: u64) -> bool {
        let (since_ms, showed_ms) = *self.ahead.get_or_insert((monotonic_ms, shown_ms));
        let lasted_ms = monotonic_ms.saturating_sub(since_ms);
        if shown_ms.abs_diff(showed_ms + lasted_ms) > STEP_MS {
            // It has jumped again.
            self.ahead = Some((monotonic_ms, shown_ms));
            return false;
        }
        lasted_ms >= LASTING_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000;
    const HOUR: u64 = 3_600 * SECOND;
    /// When these tests begin, by the right wall clock.
    const START: u64 = 1_000_000 * HOUR;
    const TICK: u64 = 10;

    /// A Region's time on a machine whose wall clock is off by the amount that each call passes.
    #[derive(Default)]
    struct Machine {
        time: LogicalTime,
        elapsed_ms: u64,
        last_ms: u64,
    }

    impl Machine {
        fn now(&self, wrong_by_ms: i64) -> Now {
            Now {
                monotonic_ns: (77 * HOUR + self.elapsed_ms) * MS,
                wall_ms: (START + self.elapsed_ms).saturating_add_signed(wrong_by_ms),
            }
        }

        /// Lets `ms` pass. Returns how far the Region's time is then ahead of the true time.
        fn run(&mut self, ms: u64, wrong_by_ms: i64) -> i64 {
            for _ in 0..ms / TICK {
                self.elapsed_ms += TICK;
                self.time.steer(self.now(wrong_by_ms));
                let at_ms = self.time.at(self.now(wrong_by_ms));
                assert!(at_ms >= self.last_ms, "it went back");
                self.last_ms = at_ms;
            }
            self.last_ms as i64 - (START + self.elapsed_ms) as i64
        }
    }

    #[test]
    fn the_wall_clock_is_followed_while_it_is_where_it_is_expected() {
        let mut machine = Machine::default();
        assert_eq!(machine.run(SECOND, 0), 0);
        assert_eq!(machine.run(TICK, 900), 900);
        assert_eq!(
            machine.time.of_wall(START + machine.elapsed_ms + 905),
            Some(machine.last_ms + 5)
        );
        assert_eq!(machine.time.skew_ms(), 0);
        // A clock that is a third too fast.
        let mut machine = Machine::default();
        for step in 0..6_000 {
            assert_eq!(machine.run(TICK, step * 3), step * 3);
        }
    }

    #[test]
    fn a_clock_that_is_ahead_for_a_moment_moves_nothing() {
        let mut machine = Machine::default();
        machine.run(SECOND, 0);
        assert_eq!(machine.run(9 * SECOND, HOUR as i64), 0);
        assert_eq!(machine.run(TICK, 0), 0);
        assert_eq!(machine.time.skew_ms(), 0);
        // A clock that keeps jumping moves nothing either.
        for wrong_by in 1..10 {
            assert_eq!(machine.run(9 * SECOND, wrong_by * HOUR as i64), 0);
        }
        // A read that meets the jump before the next tick does.
        let at_ms = machine.time.at(machine.now(24 * HOUR as i64));
        assert_eq!(at_ms, START + machine.elapsed_ms);
    }

    #[test]
    fn a_slow_clock_is_followed_soon_after_it_is_corrected() {
        let mut machine = Machine::default();
        assert_eq!(machine.run(SECOND, -(HOUR as i64)), -(HOUR as i64));
        assert_eq!(machine.run(9 * SECOND, 0), -(HOUR as i64));
        assert_eq!(machine.run(2 * SECOND, 0), 0);
    }

    #[test]
    fn a_clock_that_goes_back_and_forth_leaves_time_as_it_is() {
        let mut machine = Machine::default();
        machine.run(SECOND, 0);
        let behind = machine.run(20 * SECOND, -(HOUR as i64));
        assert_eq!(behind, -(20 * SECOND as i64) / SLOWER_BY as i64);
        assert_eq!(machine.time.skew_ms(), HOUR - 20 * SECOND / SLOWER_BY);
        assert_eq!(machine.run(TICK, 0), 0, "at once");
        assert_eq!(machine.time.skew_ms(), 0);
    }

    #[test]
    fn time_continues_while_the_clock_is_behind_until_it_has_caught_up() {
        let mut machine = Machine::default();
        machine.run(SECOND, 2 * SECOND as i64);
        assert_eq!(machine.run(SLOWER_BY * SECOND, 0), SECOND as i64);
        assert_eq!(machine.time.skew_ms(), SECOND);
        assert_eq!(machine.run(2 * SLOWER_BY * SECOND, 0), 0);
        assert_eq!(machine.time.skew_ms(), 0);
    }

    #[test]
    fn a_clock_that_begins_in_the_past_moves_no_unix_times() {
        let mut machine = Machine::default();
        let behind = |days: u64| -((days * 24 * HOUR) as i64);
        machine.time.observe(START, machine.now(behind(3_000)));
        machine.run(SECOND, behind(3_000));
        assert_eq!(machine.time.skew_ms(), 0);
        machine.run(SECOND, behind(6));
        assert!(machine.time.skew_ms() > 5 * 24 * HOUR);
    }

    #[test]
    fn a_process_pause_is_not_mistaken_for_a_clock_jump() {
        let mut machine = Machine::default();
        machine.run(SECOND, 0);
        machine.elapsed_ms += 100 * HOUR;
        assert_eq!(machine.run(TICK, 0), 0);
    }

    #[test]
    fn time_never_falls_below_a_timestamp_from_another_node() {
        let mut machine = Machine::default();
        // The time stored with the data, observed at startup.
        machine.time.observe(START + SECOND, machine.now(0));
        let slower_ms = SECOND / SLOWER_BY;
        assert_eq!(machine.run(SECOND, 0), (SECOND - slower_ms) as i64);
        machine.time.observe(START + SECOND + HOUR, machine.now(0));
        assert_eq!(machine.run(SECOND, 0), (HOUR - slower_ms) as i64);
    }

    #[test]
    fn threads_that_stall_with_their_readings_do_not_move_time() {
        let (mut machine, mut seed) = (Machine::default(), 1);
        let mut draw = |below: u64| storage::random::next(&mut seed) % below;
        let mut readings = [machine.now(0); 4];
        for _ in 0..20_000 {
            let longest_ms = [2, 50, 2 * SECOND][draw(3) as usize];
            machine.elapsed_ms += draw(longest_ms);
            let now = machine.now(0);
            let read = std::mem::replace(&mut readings[draw(4) as usize], now);
            match draw(4) {
                0 => drop(machine.time.steer(read)),
                1 => machine.time.observe(read.wall_ms, read),
                2 => assert!((read.wall_ms..=now.wall_ms).contains(&machine.time.at(read))),
                _ => assert_eq!(machine.time.at(now), now.wall_ms),
            }
            assert_eq!(machine.time.skew_ms(), 0);
        }
    }

    #[test]
    fn a_clock_jump_is_forgotten_if_no_timestamp_used_it() {
        let mut machine = Machine::default();
        machine.time.steer(machine.now(HOUR as i64));
        machine.elapsed_ms += TICK;
        machine.time.steer(machine.now(HOUR as i64));
        assert_eq!(machine.run(TICK, 0), 0);
        assert_eq!(machine.time.skew_ms(), 0);
    }

    #[test]
    fn the_clocks_of_other_nodes_bound_the_local_one() {
        let mut machine = Machine::default();
        let right_ms = (START - 77 * HOUR) as i64;
        let bounds = |error_ms: i64| {
            Some(ClockBounds {
                least_ms: right_ms - error_ms,
                most_ms: right_ms + error_ms,
                clocks: 3,
            })
        };
        machine.time.bound(bounds(5));
        assert_eq!(machine.run(100 * SECOND, HOUR as i64), 5);
        assert_eq!(machine.run(10 * SECOND, 2), 2);
        machine.time.bound(bounds(0));
        assert_eq!(machine.run(10 * SECOND, -(HOUR as i64)), 0);
        assert_eq!(machine.time.skew_ms(), 0);
    }
}
