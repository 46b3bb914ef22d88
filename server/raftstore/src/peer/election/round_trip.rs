//! The round trip of heartbeats, which a leader measures for each member. It includes the time that they wait in both nodes' queues.

use crate::peer::Peer;

/// A round trip is the median of this many samples. An outage spoils one for each direction.
const SAMPLES: usize = 5;

/// A voter that has been silent for this many election timeouts longer than the others is down, and its round trip does not count.
const DOWN_AFTER_TIMEOUTS: u64 = 2;

/// A leader's measurements of one member.
#[derive(Debug, Default)]
pub(crate) struct RoundTrip {
    /// The newest comes first.
    samples_us: [u64; SAMPLES],
    sampled_ns: u64,
    heard_ns: u64,
}

impl RoundTrip {
    /// Records the response to a heartbeat that was sent at `sent_ns`.
    pub(crate) fn record(&mut self, sent_ns: u64, now_ns: u64) {
        self.heard_ns = now_ns;
        // Take one sample per round trip, because all heartbeats that an outage has delayed are answered at once.
        if sent_ns >= self.sampled_ns {
            self.sampled_ns = now_ns;
            self.samples_us.rotate_right(1);
            self.samples_us[0] = now_ns.saturating_sub(sent_ns) / 1_000;
        }
    }

    fn median_us(&self) -> u64 {
        let mut sorted = self.samples_us;
        sorted.sort_unstable();
        sorted[SAMPLES / 2]
    }
}

/// The longest round trip among the members that were heard within `down_after_ns` of the newest response.
fn longest_us<'r>(all: impl Iterator<Item = &'r RoundTrip> + Clone, down_after_ns: u64) -> u64 {
    let newest_ns = all.clone().map(|it| it.heard_ns).max().unwrap_or(0);
    let live = all.filter(|it| it.heard_ns + down_after_ns >= newest_ns);
    live.map(RoundTrip::median_us).max().unwrap_or(0)
}

impl Peer {
    /// The longest round trip to a voter, in microseconds. A leader sends it with its heartbeats.
    pub(crate) fn longest_round_trip_us(&self) -> u64 {
        let voters = self.voters().iter();
        let all = voters.filter_map(|voter| Some(&self.follower(*voter)?.round_trip));
        longest_us(all, DOWN_AFTER_TIMEOUTS * self.config.min_timeout_ns())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// A member that has answered a heartbeat every 50 ms during these seconds.
    fn measured(round_trip_ms: u64, seconds: std::ops::Range<u64>) -> RoundTrip {
        let mut round_trip = RoundTrip::default();
        for ms in (seconds.start * 1_000..seconds.end * 1_000).step_by(50) {
            round_trip.record((ms - round_trip_ms) * MS, ms * MS);
        }
        round_trip
    }

    #[test]
    fn an_outage_does_not_count_as_a_long_round_trip() {
        let mut round_trip = measured(1, 1..2);
        for sent_ms in (2_000..5_000).step_by(50) {
            round_trip.record(sent_ms * MS, 5_000 * MS);
            assert_eq!(round_trip.median_us(), 1_000);
        }
    }

    #[test]
    fn the_round_trip_of_a_voter_that_is_down_does_not_count() {
        let longest = |all: [RoundTrip; 2]| longest_us(all.iter(), 1_000 * MS);
        assert_eq!(longest([measured(1, 1..2), measured(2, 1..2)]), 2_000);
        assert_eq!(longest([measured(1, 1..4), measured(2, 1..2)]), 1_000);
    }
}
