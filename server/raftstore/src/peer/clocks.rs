//! This node's estimates of the other nodes' wall clocks, and the common time that follows from them.
//!
//! Voters report their clocks in heartbeat responses. The leader knows when it sent the heartbeat, so the round trip bounds the error. Its
//! heartbeats carry each clock's offset from its own. So every node knows all clocks, and applies the same rule:
//!
//! **Time follows the median of the voters' clocks. With an even number, it follows the earlier of the middle two.** One wrong clock in
//! three has no effect, whichever node leads. With two clocks the earlier one counts, so keys may expire late but not early. A voter is
//! ignored if its clock is not known yet, or its release does not report it. A node uses its own clock if that is within the error of the
//! estimate, so that time does not jitter.
//!
//! Of more than [`TIMEKEEPERS`] voters, only those with the lowest ids count, and only the leader knows the other clocks.
//!
//! Each clock is stored as an offset from this node's monotonic clock. So setting the local wall clock does not move the others.

use std::collections::{BTreeMap, BTreeSet};

use raft::prelude::{Message, MessageType};
use storage::ids::PeerId;
use storage::proto::command::{ClockReading, RaftMessage};

use crate::peer::membership::Members;
use crate::peer::{Peer, peer_of, store_of};
use crate::time::ClockBounds;
use crate::time::clock::Now;

/// Clocks that differ by more than this are reported.
const APART_MS: u64 = 1_000;

/// How often the clocks are compared.
const POLL_MS: u64 = 1_000;

/// A difference is reported after this many checks in a row. One is not enough: when a clock is set, the leader reports the new value only
/// after its next heartbeat.
const CHECKS: u32 = 3;

/// The assumed longest delay of a message that is not a response. Nothing guarantees it, so its reading serves only until a response.
const ONE_WAY_MS: u64 = 1_000;

/// Two monotonic clocks are assumed to differ in speed by at most `1 / DRIFT`, which leaves a margin.
const DRIFT: u64 = 1_000;

/// The most voters whose clocks count. Every heartbeat carries them.
const TIMEKEEPERS: usize = 9;

const MS: u64 = 1_000_000;

/// The estimate of another node's wall clock.
#[derive(Clone, Copy, Debug)]
struct KnownClock {
    /// Its time minus this node's monotonic clock.
    base_ms: i64,
    error_ms: u64,
    /// When it was measured, by this node's monotonic clock.
    at_ms: u64,
    /// The reading is not from a response, so its delay is unknown. The clock shows this time or a little more.
    is_rough: bool,
}

impl KnownClock {
    /// The current error, including the drift since the measurement.
    fn error_ms(&self, monotonic_ms: u64) -> u64 {
        self.error_ms + monotonic_ms.saturating_sub(self.at_ms) / DRIFT
    }

    /// The least and the greatest value of `base_ms` that count.
    fn range_ms(&self, now: Now) -> (i64, i64) {
        let error_ms = self.error_ms(now.monotonic_ns / MS);
        let (most_ms, own_ms) = (
            self.base_ms.saturating_add_unsigned(error_ms),
            own_base_ms(now),
        );
        match self.is_rough {
            false => (self.base_ms.saturating_sub_unsigned(error_ms), most_ms),
            // The message's delay explains the difference. Time must not fall behind by it, and then jump.
            true if (self.base_ms..=most_ms).contains(&own_ms) => (own_ms, own_ms),
            true => (self.base_ms, self.base_ms),
        }
    }

    fn apart(&self, peer: PeerId, now: Now) -> ClockApart {
        ClockApart {
            peer,
            ahead_ms: self.base_ms.saturating_sub(own_base_ms(now)),
            error_ms: self.error_ms(now.monotonic_ns / MS),
        }
    }
}

/// How far another node's wall clock is from this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockApart {
    /// The node.
    pub peer: PeerId,
    /// By how much it is ahead; negative if it is behind.
    pub ahead_ms: i64,
    /// The most by which `ahead_ms` may be wrong.
    pub error_ms: u64,
}

impl ClockApart {
    fn is_apart(&self) -> bool {
        self.ahead_ms.unsigned_abs() > APART_MS + self.error_ms
    }
}

impl From<ClockApart> for ClockReading {
    fn from(clock: ClockApart) -> Self {
        Self {
            peer_id: clock.peer.get(),
            ahead_ms: clock.ahead_ms,
            error_ms: clock.error_ms,
        }
    }
}

/// The clocks of the other members.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    known: BTreeMap<PeerId, KnownClock>,
    /// For each clock, the checks in a row at which it differed. It is reported at [`CHECKS`].
    checks_apart: BTreeMap<PeerId, u32>,
    /// The differences as of the last check.
    seen: Vec<ClockApart>,
    next_check_ms: u64,
    /// The voters whose clocks count.
    timekeepers: Vec<u64>,
}

impl Clocks {
    /// Replaces the known reading if the new one is more precise, or contradicts it. A contradiction means that the clock was set.
    fn record(&mut self, peer: PeerId, read: KnownClock) {
        let known = self.known.entry(peer).or_insert(read);
        if read.is_rough && read.base_ms < known.base_ms {
            // The message may have been delayed for any time. Only a response proves that a clock was set back.
            return;
        }
        let error_ms = known.error_ms(read.at_ms);
        let differs_ms = known.base_ms.abs_diff(read.base_ms);
        if read.error_ms <= error_ms || differs_ms > error_ms.saturating_add(read.error_ms) {
            *known = read;
        }
    }

    /// Records a wall clock that was read between `sent_ns` and `received_ns` of this node's monotonic clock.
    fn record_between(&mut self, peer: PeerId, wall_ms: u64, sent_ns: u64, received_ns: u64) {
        let half_ns = received_ns.saturating_sub(sent_ns) / 2;
        let middle_ms = (received_ns - half_ns) / MS;
        let read = KnownClock {
            base_ms: wall_ms.wrapping_sub(middle_ms) as i64,
            error_ms: half_ns / MS + 1,
            at_ms: received_ns / MS,
            is_rough: false,
        };
        self.record(peer, read);
    }

    /// Records a wall clock that was read when a message was sent. The message has arrived `now`.
    fn record_sent(&mut self, peer: PeerId, wall_ms: u64, now: Now) {
        let at_ms = now.monotonic_ns / MS;
        let read = KnownClock {
            base_ms: wall_ms.wrapping_sub(at_ms) as i64,
            error_ms: ONE_WAY_MS,
            at_ms,
            is_rough: true,
        };
        self.record(peer, read);
    }

    /// Records the leader's report of each clock's offset from the leader's clock. The report includes `me` once this node has responded.
    fn record_reported(&mut self, leader: PeerId, reported: &[ClockReading], me: PeerId, now: Now) {
        let Some(own) = reported
            .iter()
            .find(|reported| reported.peer_id == me.get())
        else {
            return;
        };
        let own_ms = own_base_ms(now);
        let of_leader = ClockReading {
            peer_id: leader.get(),
            ..ClockReading::default()
        };
        let others = reported
            .iter()
            .filter(|reported| reported.peer_id != me.get());
        for other in others.chain([&of_leader]) {
            let beyond_own_ms = other.ahead_ms.saturating_sub(own.ahead_ms);
            let read = KnownClock {
                base_ms: own_ms.saturating_add(beyond_own_ms),
                error_ms: other.error_ms.saturating_add(own.error_ms),
                at_ms: now.monotonic_ns / MS,
                is_rough: false,
            };
            self.record(PeerId(other.peer_id), read);
        }
    }

    /// Forgets the clocks for which `is_kept` is false.
    fn retain(&mut self, is_kept: impl Fn(PeerId) -> bool) {
        self.known.retain(|peer, _| is_kept(*peer));
        self.checks_apart.retain(|peer, _| is_kept(*peer));
    }

    /// The members have changed.
    pub(crate) fn on_members(&mut self, members: &Members) {
        let voters = members.list.iter().filter(|it| it.voter);
        self.timekeepers = voters.map(|it| peer_of(it.store)).collect();
        self.timekeepers.sort_unstable();
        self.timekeepers.truncate(TIMEKEEPERS);
        let ids: BTreeSet<_> = members.list.iter().map(|it| peer_of(it.store)).collect();
        self.retain(|peer| ids.contains(&peer.get()));
    }

    /// The other clocks' offsets from this node's, as of the last second.
    pub(crate) fn seen(&self) -> &[ClockApart] {
        &self.seen
    }

    /// Each other clock's current offset from this node's.
    fn apart(&self, now: Now) -> impl Iterator<Item = ClockApart> {
        self.known
            .iter()
            .map(move |(&peer, known)| known.apart(peer, now))
    }

    /// The offsets that a heartbeat to `member` carries: those of the timekeepers, and the member's own.
    fn readings_for(&self, member: u64, now: Now) -> Vec<ClockReading> {
        let own = Some(&member).filter(|it| !self.timekeepers.contains(it));
        let peers = self.timekeepers.iter().chain(own).map(|id| PeerId(*id));
        let reported = peers.filter_map(|peer| Some(self.known.get(&peer)?.apart(peer, now)));
        reported.map(ClockReading::from).collect()
    }

    /// The bounds of the median of the voters' clocks; `None` while no other voter's clock is known.
    fn median(&self, voters: &[u64], me: PeerId, now: Now) -> Option<ClockBounds> {
        let others = voters.iter().filter(|&&voter| voter != me.get());
        let known = others.filter_map(|&voter| self.known.get(&PeerId(voter)));
        let (mut least_ms, mut most_ms): (Vec<_>, Vec<_>) =
            known.map(|it| it.range_ms(now)).unzip();
        if least_ms.is_empty() {
            return None;
        }
        if voters.contains(&me.get()) {
            least_ms.push(own_base_ms(now));
            most_ms.push(own_base_ms(now));
        }
        let middle = |mut of: Vec<i64>| {
            of.sort_unstable();
            of[(of.len() - 1) / 2]
        };
        Some(ClockBounds {
            clocks: least_ms.len(),
            least_ms: middle(least_ms),
            most_ms: middle(most_ms),
        })
    }

    fn is_check_due(&self, now: Now) -> bool {
        now.monotonic_ns / MS >= self.next_check_ms
    }

    /// Compares the clocks, once a second. Returns the clocks to report now: they have begun to differ, or agree again.
    fn check(&mut self, now: Now) -> Vec<ClockApart> {
        if !self.is_check_due(now) {
            return Vec::new();
        }
        self.next_check_ms = now.monotonic_ns / MS + POLL_MS;
        self.seen = self.apart(now).collect();
        let checks_apart = &mut self.checks_apart;
        let is_news = |clock: &ClockApart| {
            let checks = checks_apart.entry(clock.peer).or_default();
            if clock.is_apart() {
                *checks = checks.saturating_add(1);
                return *checks == CHECKS;
            }
            std::mem::take(checks) >= CHECKS
        };
        self.seen.iter().copied().filter(is_news).collect()
    }
}

/// This node's wall clock minus its monotonic clock.
fn own_base_ms(now: Now) -> i64 {
    now.wall_ms.wrapping_sub(now.monotonic_ns / MS) as i64
}

impl Peer {
    /// The clock readings for an outgoing message: this node's wall clock and, in a heartbeat, the offsets of the others.
    pub(crate) fn clocks_to_send(&self, message: &Message, now: Now) -> (u64, Vec<ClockReading>) {
        match message.get_msg_type() {
            _ if !self.is_root() => (0, Vec::new()),
            MessageType::MsgAppend | MessageType::MsgAppendResponse | MessageType::MsgSnapshot => {
                (0, Vec::new())
            }
            MessageType::MsgHeartbeat => (now.wall_ms, self.clocks.readings_for(message.to, now)),
            _ => (now.wall_ms, Vec::new()),
        }
    }

    /// Records the clock readings in a message. `echo_ns` is when this Peer sent the message that it answers; 0 if it is not a response.
    pub(crate) fn note_clocks(
        &mut self,
        from: PeerId,
        message: &RaftMessage,
        echo_ns: u64,
        now: Now,
    ) {
        let wall_ms = message.wall_ms;
        if wall_ms == 0 {
            return;
        }
        let clocks = &mut self.clocks;
        match echo_ns {
            0 => clocks.record_sent(from, wall_ms, now),
            sent_ns => clocks.record_between(from, wall_ms, sent_ns, now.monotonic_ns),
        }
        clocks.record_reported(from, &message.clocks, self.config.peer, now);
        // Do it at once: this message may have elected this Peer, which may then propose before the next tick.
        self.follow_clocks(now);
    }

    /// Forgets all clocks but the leader's and the timekeepers'. A follower gets no updates for the others.
    fn forget_stale_clocks(&mut self) {
        let (leader, timekeepers) = (self.leader_store(), self.clocks.timekeepers.clone());
        self.clocks.retain(|peer| {
            leader == Some(store_of(peer.get())) || timekeepers.contains(&peer.get())
        });
    }

    fn follow_clocks(&mut self, now: Now) {
        let median = self
            .clocks
            .median(&self.clocks.timekeepers, self.config.peer, now);
        self.time.bound(median);
        self.time.steer(now);
    }

    /// Called once a tick: steers the time by the voters' clocks, and logs each disagreement once.
    pub(crate) fn tick_clocks(&mut self, now: Now) {
        if !self.is_root() {
            return;
        }
        let me = self.config.peer;
        if self.clocks.is_check_due(now) && !self.is_leader() {
            self.forget_stale_clocks();
        }
        self.follow_clocks(now);
        for clock in self.clocks.check(now) {
            let ClockApart { peer, ahead_ms, .. } = clock;
            let seconds = ahead_ms.unsigned_abs() as f64 / 1_000.0;
            let side = if ahead_ms < 0 { "behind" } else { "ahead of" };
            if clock.is_apart() {
                tracing::warn!(
                    "the wall clock of node {peer} is {seconds:.1} seconds {side} that of this node, {me}. Keys expire by the \
                     median of the voters' clocks. Correct the wrong clock, and run NTP"
                );
            } else {
                tracing::info!(
                    "the wall clocks of node {peer} and of this node, {me}, agree again"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const ME: PeerId = PeerId(1);

    /// The clocks `elapsed_ms` after the start, on a node whose wall clock is off by `wrong_by_ms`.
    fn now(elapsed_ms: u64, wrong_by_ms: i64) -> Now {
        Now {
            monotonic_ns: (5_000 + elapsed_ms) * MS,
            wall_ms: (1_000_000_000 + elapsed_ms).saturating_add_signed(wrong_by_ms),
        }
    }

    /// Records a response, after a round trip of 4 ms, from a node whose clock is off by `wrong_by_ms`.
    fn answer(clocks: &mut Clocks, peer: u64, wrong_by_ms: i64, received: Now) {
        let elapsed_ms = received.monotonic_ns / MS - 5_000;
        let reported_ms = now(elapsed_ms - 2, wrong_by_ms).wall_ms;
        let sent_ns = received.monotonic_ns - 4 * MS;
        clocks.record_between(PeerId(peer), reported_ms, sent_ns, received.monotonic_ns);
    }

    /// The least and greatest error of the median clock, given the errors of the `others` and of the `own` clock.
    fn counts(others: &[i64], own: i64, voters: &[u64]) -> Option<(i64, i64)> {
        let mut clocks = Clocks::default();
        let now_ms = |wrong_by_ms| now(10, wrong_by_ms);
        for (peer, &wrong_by_ms) in (2..).zip(others) {
            answer(&mut clocks, peer, wrong_by_ms, now_ms(own));
        }
        let right_ms = own_base_ms(now_ms(0));
        let bounds = clocks.median(voters, ME, now_ms(own))?;
        Some((bounds.least_ms - right_ms, bounds.most_ms - right_ms))
    }

    #[test]
    fn the_median_of_the_voters_clocks_counts() {
        let three = [1, 2, 3];
        assert_eq!(counts(&[], HOUR, &three), None);
        assert_eq!(counts(&[0, 0], HOUR, &three), Some((-3, 3)));
        assert_eq!(counts(&[0, HOUR], 0, &three), Some((0, 3)));
        assert_eq!(counts(&[-HOUR, 0], 0, &three), Some((-3, 0)));
        assert_eq!(counts(&[7, HOUR], -HOUR, &three), Some((4, 10)));
        // With two clocks the earlier one counts, on every node. That also holds while the third is unknown.
        assert_eq!(counts(&[HOUR], 0, &[1, 2]), Some((0, 0)));
        assert_eq!(counts(&[0], HOUR, &three), Some((-3, 3)));
        assert_eq!(
            counts(&[-HOUR, HOUR, 0], 2 * HOUR, &[1, 2, 3, 4]),
            Some((-3, 3))
        );
        // A learner's clock does not count.
        assert_eq!(counts(&[0, HOUR, HOUR], HOUR, &[2]), Some((-3, 3)));
        assert_eq!(
            counts(&[0, HOUR, HOUR], HOUR, &[1, 3, 4]),
            Some((HOUR - 3, HOUR + 3))
        );
    }

    #[test]
    fn a_follower_learns_clock_offsets_from_its_leader() {
        let mut leads = Clocks::default();
        answer(&mut leads, 2, HOUR, now(10, -50));
        answer(&mut leads, 3, 200, now(10, -50));
        let reported: Vec<ClockReading> =
            leads.apart(now(10, -50)).map(ClockReading::from).collect();
        let mut follows = Clocks::default();
        let at = now(11, HOUR);
        follows.record_reported(ME, &reported[1..], PeerId(2), at);
        assert_eq!(
            follows.apart(at).count(),
            0,
            "its own is not among them yet"
        );
        follows.record_reported(ME, &reported, PeerId(2), at);
        let seen: Vec<(u64, i64)> = follows
            .apart(at)
            .map(|clock| (clock.peer.get(), clock.ahead_ms))
            .collect();
        assert_eq!(seen, [(1, -HOUR - 50), (3, 200 - HOUR)]);
    }

    #[test]
    fn a_more_precise_or_contradicting_reading_replaces_the_old_one() {
        let mut clocks = Clocks::default();
        let ahead =
            |clocks: &Clocks, now: Now| clocks.apart(now).next().map(|clock| clock.ahead_ms);
        clocks.record_sent(PeerId(2), now(0, 0).wall_ms, now(3, 0));
        assert_eq!(ahead(&clocks, now(3, 0)), Some(-3));
        answer(&mut clocks, 2, 0, now(100, 0));
        assert_eq!(ahead(&clocks, now(100, 0)), Some(0));
        clocks.record_sent(PeerId(2), now(190, 0).wall_ms, now(200, 0));
        assert_eq!(ahead(&clocks, now(200, 0)), Some(0));
        clocks.record_sent(PeerId(2), now(300, HOUR).wall_ms, now(300, 0));
        assert_eq!(ahead(&clocks, now(300, 0)), Some(HOUR));
        // The own clock is set: the other one has not moved.
        assert_eq!(ahead(&clocks, now(300, HOUR)), Some(0));
    }

    #[test]
    fn a_late_message_is_not_mistaken_for_a_slow_clock() {
        let mut clocks = Clocks::default();
        for (sent_ms, received_ms) in [(0, 300), (400, 5_000)] {
            let at = now(received_ms, 0);
            clocks.record_sent(PeerId(2), now(sent_ms, 0).wall_ms, at);
            let bounds = clocks.median(&[1, 2, 3], ME, at).expect("two are known");
            assert_eq!(bounds.most_ms, own_base_ms(at));
        }
    }

    #[test]
    fn clock_skew_is_reported_once() {
        let mut clocks = Clocks::default();
        let mut news = Vec::new();
        for second in 1..300 {
            let at = now(second * POLL_MS, 0);
            // Ahead for a moment, then for long, and again a little later.
            let wrong_by_ms = match second {
                20..22 | 50..100 | 200..250 => -2_000,
                _ => 900,
            };
            answer(&mut clocks, 2, wrong_by_ms, at);
            let seen = clocks.check(at);
            news.extend(seen.iter().map(|clock| (second, clock.is_apart())));
            assert!(clocks.check(at).is_empty(), "once a second");
        }
        assert_eq!(news, [(52, true), (100, false), (202, true), (250, false)]);
    }
}
