//! Times the pings of the control link to one node.

use std::collections::VecDeque;

use os::link_health::LinkHealth;
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use crate::options::TransportOptions;

/// The round trip is the shortest of this many. A lost packet or a busy CPU makes single ones longer.
const SAMPLES: usize = 4;

/// The measurements of one link. They outlast its connections.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips(Mutex<Measurements>);

#[derive(Debug, Default)]
struct Measurements {
    /// When the unanswered pings were sent, oldest first.
    asked: VecDeque<Instant>,
    samples: VecDeque<Duration>,
    answered: Option<Instant>,
    /// The present connection has delivered a pong.
    is_connected: bool,
}

impl Measurements {
    /// Whether two pongs in a row are missing.
    fn is_silent(&self, options: &TransportOptions) -> bool {
        (self.answered).is_some_and(|at| at.elapsed() > options.ping_interval * 5 / 2)
    }
}

impl RoundTrips {
    /// Notes that a ping is about to be sent.
    pub(crate) fn asked(&self, now: Instant) {
        self.0.lock().asked.push_back(now);
    }

    /// Notes that a pong has arrived.
    pub(crate) fn answered(&self, now: Instant) {
        let mut measured = self.0.lock();
        if let Some(asked) = measured.asked.pop_front() {
            measured.samples.truncate(SAMPLES - 1);
            measured.samples.push_front(now - asked);
            (measured.answered, measured.is_connected) = (Some(now), true);
        }
    }

    /// Notes that the connection has ended.
    pub(crate) fn ends(&self) {
        let mut measured = self.0.lock();
        measured.asked.clear();
        measured.is_connected = false;
    }

    /// Forgets the measurements, because the node's process has ended. Its silence is then no fault of the network.
    pub(crate) fn forget(&self) {
        let mut measured = self.0.lock();
        measured.samples.clear();
        (measured.answered, measured.is_connected) = (None, false);
    }

    /// Whether a message on the link can be expected to arrive.
    pub(crate) fn is_answering(&self, options: &TransportOptions) -> bool {
        let measured = self.0.lock();
        measured.is_connected && !measured.is_silent(options)
    }

    pub(crate) fn health(&self, options: &TransportOptions) -> LinkHealth {
        let measured = self.0.lock();
        match measured.samples.iter().min() {
            None => LinkHealth::Down,
            Some(_) if measured.is_silent(options) => LinkHealth::Silent,
            Some(shortest) => LinkHealth::Up {
                round_trip_us: shortest.as_micros() as u64,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_link_is_as_fast_as_its_best_recent_ping_until_it_falls_silent() {
        let (round_trips, options) = (RoundTrips::default(), TransportOptions::default());
        assert_eq!(round_trips.health(&options), LinkHealth::Down);
        for (ms, shortest_ms) in [(2, 2), (90, 2), (80, 2), (70, 2), (95, 70)] {
            round_trips.asked(Instant::now());
            tokio::time::advance(Duration::from_millis(ms)).await;
            round_trips.answered(Instant::now());
            let round_trip_us = shortest_ms * 1_000;
            assert_eq!(
                round_trips.health(&options),
                LinkHealth::Up { round_trip_us }
            );
        }
        assert!(round_trips.is_answering(&options));
        tokio::time::advance(3 * options.ping_interval).await;
        assert_eq!(round_trips.health(&options), LinkHealth::Silent);
        assert!(!round_trips.is_answering(&options));
        round_trips.forget();
        assert_eq!(round_trips.health(&options), LinkHealth::Down);
    }
}
