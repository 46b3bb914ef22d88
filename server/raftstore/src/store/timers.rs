//! When the store thread wakes without a message, and which periodic duties are due.
//!
//! An idle node spends nearly all its CPU time on waking up. So once it is *calm*, it sleeps through the ticks in which nothing can happen.
//! When it wakes, it runs those ticks before it handles any message, so ticks and messages keep their order. The lease depends on this: a
//! voter counts its loyalty in ticks since it heard from the leader.

use std::time::Duration;

use storage::ids::LogIndex;

use crate::peer::Peer;
use crate::time::clock::Uptime;
use crate::time::expiry::ExpiryPace;

/// A node is calm when its log has not grown for this long.
const IDLE_AFTER: Duration = Duration::from_millis(100);

/// The longest sleep of a calm node.
pub(crate) const MAX_SLEEP: Duration = Duration::from_millis(250);

/// A single node may sleep for this many ticks even if it is not calm, because it neither sends nor expects heartbeats.
const TICKS_ALONE: u32 = 5;

/// Raft's ticks. No tick runs before its time, and their times are at least `length` apart.
pub(crate) struct Ticks {
    length: Duration,
    due: Uptime,
    /// How many of the next ticks the thread plans to sleep through.
    deferred: u32,
}

impl Ticks {
    /// True once for each tick that was slept through on purpose.
    pub(crate) fn take_deferred(&mut self, now: Uptime) -> bool {
        let is_due = self.deferred > 0 && now >= self.due;
        if is_due {
            self.deferred -= 1;
            self.due += self.length;
        }
        is_due
    }

    /// True if a tick is due. Ticks that were missed in a stall are skipped.
    pub(crate) fn take(&mut self, now: Uptime) -> bool {
        let is_due = now >= self.due;
        if is_due {
            self.due = now + self.length;
        }
        is_due
    }

    /// Defers the next `ticks` ticks, and returns the time of the first tick after them.
    fn defer(&mut self, ticks: u32) -> Uptime {
        self.deferred = ticks;
        self.due + self.length * ticks
    }
}

/// When the periodic duties are due next. All Peers of a node tick together.
pub(crate) struct Timers {
    /// When the thread wakes although nothing has arrived.
    pub(crate) wake: Uptime,
    pub(crate) ticks: Ticks,

    pub(crate) disk: Uptime,
    /// The next sync of the log, with `everysec`.
    pub(crate) sync: Option<Uptime>,
}

impl Timers {
    pub(crate) fn new(tick: Duration, now: Uptime) -> Self {
        Self {
            wake: now + tick,
            ticks: Ticks {
                length: tick,
                due: now + tick,
                deferred: 0,
            },

            disk: now,
            sync: None,
        }
    }

    /// Sets [`Self::wake`] for the Peer that can sleep least.
    pub(crate) fn plan_sleep(&mut self, sleeps: impl Iterator<Item = Sleep>, now: Uptime) {
        let next_tick = self.ticks.defer(0);
        let (mut wake, mut deferred) = (now + MAX_SLEEP, None::<u32>);
        for sleep in sleeps {
            match sleep {
                Sleep::Ticks(ticks) => {
                    deferred = Some(deferred.map_or(ticks, |least| least.min(ticks)))
                }
                Sleep::Until(due) => {
                    wake = wake.min(due.clamp(next_tick, now + self.ticks.length * TICKS_ALONE))
                }
                Sleep::Long => {}
            }
        }
        let tick = deferred.map(|ticks| self.ticks.defer(ticks));
        self.wake = tick.into_iter().chain(self.sync).fold(wake, Duration::min);
    }
}

/// How long the store thread may sleep, as far as one Peer is concerned.
#[derive(Clone, Copy)]
pub(crate) enum Sleep {
    /// Sleep through this many ticks, and run them on waking.
    Ticks(u32),
    /// The Region's only member needs few ticks, but must search for expired keys at this time.
    Until(Uptime),
    /// The Region's only member is calm: sleep as long as allowed.
    Long,
}

/// How busy one Peer is.
pub(crate) struct Rest {
    pub(crate) is_idle: bool,
    pub(crate) sleep: Sleep,
    /// The end of the log, and when it was first seen.
    log_end: (LogIndex, Uptime),
}

impl Rest {
    pub(crate) fn new(now: Uptime) -> Self {
        Self {
            is_idle: false,
            sleep: Sleep::Ticks(0),
            log_end: (LogIndex(0), now),
        }
    }

    /// Called whenever the store thread has driven the Peer.
    pub(crate) fn check(&mut self, peer: &Peer, expiry: &ExpiryPace, now: Uptime) {
        let last = peer.storage().last_index();
        if last != self.log_end.0 {
            self.log_end = (last, now);
        }
        self.is_idle =
            now >= self.log_end.1 + IDLE_AFTER && !expiry.is_near && peer.has_nothing_under_way();
        self.sleep = match (self.is_idle, peer.is_only_member()) {
            // The wait for the disk is counted in ticks.
            _ if peer.is_waiting_for_disk() => Sleep::Ticks(0),
            (false, false) => Sleep::Ticks(0),
            (false, true) => Sleep::Until(expiry.due),
            (true, false) => Sleep::Ticks(peer.idle_ticks()),
            (true, true) => Sleep::Long,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(10);

    fn deferred_until(ticks: &mut Ticks, now: Uptime) -> usize {
        std::iter::from_fn(|| ticks.take_deferred(now).then_some(())).count()
    }

    #[test]
    fn a_stall_brings_only_the_deferred_ticks_and_one_more() {
        let start = Duration::ZERO;
        let mut ticks = Timers::new(TICK, start).ticks;
        assert_eq!(ticks.defer(4), start + 5 * TICK);
        let late = start + 500 * TICK;
        assert_eq!(deferred_until(&mut ticks, late), 4);
        assert!(ticks.take(late) && !ticks.take(late));
        assert_eq!(ticks.defer(0), late + TICK);
    }

    #[test]
    fn a_message_in_a_long_sleep_neither_loses_ticks_nor_hastens_them() {
        let start = Duration::ZERO;
        let mut ticks = Timers::new(TICK, start).ticks;
        ticks.defer(4);
        let early = start + TICK * 29 / 10;
        assert_eq!(deferred_until(&mut ticks, early), 2);
        assert!(!ticks.take(early));
        assert_eq!(ticks.defer(2), start + 5 * TICK);
    }

    #[test]
    fn votes_are_refused_for_the_whole_lease_whenever_the_thread_wakes() {
        let (mut now, mut seed) = (Duration::ZERO, 1);
        let mut draw = |below: u64| storage::random::next(&mut seed) % below;
        let mut ticks = Timers::new(TICK, now).ticks;
        let (mut heard, mut ticks_since) = (now, 0);
        for _ in 0..10_000 {
            ticks.defer(draw(7) as u32);
            now += Duration::from_millis(draw(90));
            ticks_since += deferred_until(&mut ticks, now) as u32;
            assert!(now - heard + TICK >= TICK * ticks_since);
            if draw(3) == 0 {
                (heard, ticks_since) = (now, 0);
            }
            ticks_since += u32::from(ticks.take(now));
            assert!(now - heard + TICK >= TICK * ticks_since);
        }
    }
}
