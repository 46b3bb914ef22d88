//! Decides when a Peer campaigns if it hears from no leader.
//!
//! | what is known | it campaigns |
//! |---|---|
//! | nothing: the leader or the network may be slow | after one to two times the election timeout, drawn from the seed |
//! | the leader's process is gone: its host refuses connections | as soon as the voters' loyalty allows, one voter after the other |
//! | this Peer led, and lost touch with its majority | soon, and again |
//! | such a quick attempt failed | soon, and again, a few times |
//!
//! After a voter hears from a leader, it neither campaigns nor votes for another candidate for some time. This time is the *loyalty*
//! (`election-timeout-min-ms`). Leases are shorter ([`crate::shared::lease`]).
//!
//! The *election timeout* (`election-timeout-ms`) is how long a leader may be silent before the voters act. It grows to ten times the round
//! trip, which the leader measures and sends in its heartbeats. It also grows to twice the present leader's longest recent silence, and
//! to twice the latency of this node's disk. Its limit is [`MAX_GROWTH`] times the configured value. So a crashed process is replaced quickly, but a busy machine or a slow link causes
//! no elections. The late answers and the silence of an outage do not raise the timeout.
//!
//! Heartbeats adapt too. A lease starts when a heartbeat is sent, so the round trip uses up part of it. The leader sends
//! [`HEARTBEATS_IN_LEASE`] heartbeats in the remaining time. The interval stays between `heartbeat-interval-min-ms` and
//! `heartbeat-interval-ms`.
//!
//! Only one rule here matters for safety: a Peer never campaigns within its loyalty. [`Election::is_due`] asserts it. A report that a
//! process is gone is only a hint and may be wrong. Pre-vote asks the other voters, which keep their own loyalty.

pub mod boot;
pub(crate) mod connectivity;
pub(crate) mod disk;
pub(crate) mod fitness;
pub(crate) mod gap;
pub(crate) mod leadership;
pub(crate) mod lost_tail;
pub(crate) mod priority;
mod probation;
pub(crate) mod round_trip;

use storage::ids::{PeerId, StoreId};

use crate::config::PeerConfig;
use crate::peer::{mix, store_of};

/// The election timeout grows to at most this multiple of its configured value.
pub(crate) const MAX_GROWTH: usize = 8;

/// The election timeout grows to this many round trips.
pub(crate) const ROUND_TRIPS: u64 = 10;

/// Heartbeats per lease, after the round trip is subtracted. The lease survives the loss of all but one of them.
const HEARTBEATS_IN_LEASE: usize = 3;

/// The first voter waits this many ticks beyond its loyalty. The other voters' clocks tick at other moments, and they may have received the
/// leader's last message a little later.
const MARGIN_TICKS: usize = 2;

/// The fewest ticks between the attempts of two voters: longer than an election takes in a local network.
const SPACING_TICKS: usize = 3;

/// The most quick attempts. After them, the election timeout applies again.
const QUICK_ATTEMPTS: usize = 10;

/// Silences are noted in periods of this many `election-timeout-ms`. The present period and the one before count.
const PERIOD_TIMEOUTS: usize = 3;

/// Why a Peer may campaign before the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElectionReason {
    /// The leader's process is gone. It had been silent for `silent_ticks` when that was noticed.
    LeaderGone {
        leader: StoreId,
        silent_ticks: usize,
    },
    /// This Peer led until it lost touch with its majority.
    SteppedDown,
}

/// One Peer's state for timing elections.
#[derive(Debug, Default)]
pub(crate) struct Election {
    reason: Option<ElectionReason>,
    /// The campaigns of this Peer since it started. Each draws another timeout.
    campaigns: u64,
    /// Quick attempts since there was a leader.
    attempts: usize,
    /// Ticks since the last quick attempt, or since this Peer stepped down.
    since_attempt_ticks: usize,
    /// The leader's longest silence in this period, and in the one before.
    silences_ticks: [usize; 2],
    /// Ticks since this period began.
    period_ticks: usize,
    /// The round trip that the leader reported last.
    pub(crate) round_trip_us: u64,
    /// The longest round trip of all Regions of this node: see [`crate::peer::flow_control::large`].
    pub(crate) shared_round_trip_us: u64,
    /// The latency of this node's disk. A vote must be synced, so an election takes at least as long.
    pub(crate) disk_us: u64,
    /// The same without the trace of an earlier stall, which must not delay the quick attempts.
    pub(crate) steady_disk_us: u64,
}

impl Election {
    /// Called when a new leader is known. Forgets the observations of the previous one.
    pub(crate) fn on_leader(&mut self) {
        self.reason = None;
        self.attempts = 0;
        self.silences_ticks = [0; 2];
    }

    /// Called when this Peer has become a candidate or a pre-candidate.
    pub(crate) fn on_campaign(&mut self) {
        self.campaigns += 1;
    }

    /// Called when this Peer steps down and knows no other leader.
    pub(crate) fn on_step_down(&mut self) {
        self.reason = Some(ElectionReason::SteppedDown);
        self.attempts = 0;
        self.since_attempt_ticks = 0;
    }

    /// Called when a message of the leader arrives after a silence of `silent_ticks`.
    pub(crate) fn on_leader_message(&mut self, silent_ticks: usize, round_trip_us: u64) {
        self.reason = None;
        self.attempts = 0;
        self.silences_ticks[0] = self.silences_ticks[0].max(silent_ticks);
        if round_trip_us > 0 {
            self.round_trip_us = round_trip_us;
        }
    }

    /// The leader's host refuses connections.
    pub(crate) fn on_gone(&mut self, leader: StoreId, silent_ticks: usize) {
        let known = matches!(self.reason, Some(ElectionReason::LeaderGone { leader: known, .. }) if known == leader);
        if !known {
            self.reason = Some(ElectionReason::LeaderGone {
                leader,
                silent_ticks,
            });
            self.attempts = 0;
        }
    }

    /// One tick of Raft's clock.
    pub(crate) fn tick(&mut self, config: &PeerConfig) {
        self.since_attempt_ticks += 1;
        self.period_ticks += 1;
        if self.period_ticks >= PERIOD_TIMEOUTS * config.election_ticks {
            self.period_ticks = 0;
            self.silences_ticks = [0, self.silences_ticks[0]];
        }
    }

    /// A cheap precheck: if this is false, [`Self::is_due`] is false too.
    pub(crate) fn has_reason(&self) -> bool {
        self.reason.is_some()
    }

    /// Whether this Peer, one of `voters`, should campaign early. Otherwise Raft campaigns by itself after [`Election::timeout_ticks`].
    pub(crate) fn is_due(&self, config: &PeerConfig, voters: &[u64], now: ElectionContext) -> bool {
        if self.attempts >= QUICK_ATTEMPTS {
            return false;
        }
        let spacing_ticks = self.spacing_ticks(config);
        let again = || {
            let drawn = draw(config, now.term, self.campaigns) as usize % (4 * spacing_ticks);
            self.since_attempt_ticks >= 2 * spacing_ticks + drawn
        };
        match self.reason {
            None => false,
            Some(ElectionReason::SteppedDown) => again(),
            Some(ElectionReason::LeaderGone { .. }) if self.attempts > 0 => again(),
            Some(ElectionReason::LeaderGone {
                leader,
                silent_ticks,
            }) => {
                let place = place(voters, config.peer, leader, now.term);
                let first_ticks = config.loyalty_ticks.max(silent_ticks) + MARGIN_TICKS;
                let due = now.silent_ticks >= first_ticks + place * spacing_ticks;
                assert!(!due || now.silent_ticks >= config.loyalty_ticks, "disloyal");
                due
            }
        }
    }

    /// A quick attempt begins.
    pub(crate) fn on_attempt(&mut self) {
        self.attempts += 1;
        self.since_attempt_ticks = 0;
    }

    /// The ticks of silence after which Raft campaigns by itself.
    pub(crate) fn timeout_ticks(&self, config: &PeerConfig, term: u64) -> usize {
        let min_timeout_ticks = self.min_timeout_ticks(config);
        let drawn = draw(config, term, self.campaigns) as usize % min_timeout_ticks;
        let ticks = min_timeout_ticks + drawn;
        assert!(ticks >= config.loyalty_ticks, "disloyal");
        ticks
    }

    /// The current election timeout: the configured value, raised for long round trips and recent silences.
    pub(crate) fn min_timeout_ticks(&self, config: &PeerConfig) -> usize {
        let least = config.election_ticks;
        let round_trips =
            config.ticks_of_us(ROUND_TRIPS * self.round_trip_us.max(self.shared_round_trip_us));
        let [newer, older] = self.silences_ticks;
        let syncs = config.ticks_of_us(2 * self.disk_us);
        let wanted = round_trips.max(syncs).max(2 * newer.max(older));
        wanted.clamp(least, MAX_GROWTH * least)
    }

    /// The ticks that one election needs. The candidate syncs its vote, and then the voters do.
    fn spacing_ticks(&self, config: &PeerConfig) -> usize {
        let round_trips = config.ticks_of_us(3 * self.round_trip_us);
        let syncs = config.ticks_of_us(2 * self.steady_disk_us);
        let spacing = round_trips.min(config.election_ticks).max(syncs);
        spacing.max(SPACING_TICKS)
    }
}

/// Ticks between the heartbeats of a leader whose longest round trip to a voter is this.
pub(crate) fn heartbeat_ticks(config: &PeerConfig, round_trip_us: u64) -> usize {
    let left = (config.lease_ticks()).saturating_sub(config.ticks_of_us(round_trip_us));
    let most = config.heartbeat_ticks;
    (left / HEARTBEATS_IN_LEASE).clamp(config.heartbeat_min_ticks.min(most), most)
}

/// The parts of Raft's current state on which the decision to campaign depends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ElectionContext {
    /// Ticks since the leader was heard, or since this Peer last voted or campaigned.
    pub(crate) silent_ticks: usize,
    pub(crate) term: u64,
}

/// A pseudo-random number that differs for every term and attempt. It comes from the seed, not from the thread's randomness, so that a
/// simulation is repeatable.
fn draw(config: &PeerConfig, term: u64, campaigns: u64) -> u64 {
    let own = config.seed ^ config.peer.get().rotate_left(32);
    mix(mix(own ^ term) ^ campaigns)
}

/// A voter's position in the order of campaigns after the leader `gone` has died. All voters compute the same order, anew for each term.
fn place(voters: &[u64], me: PeerId, gone: StoreId, term: u64) -> usize {
    let rank = |voter: u64| (mix(voter ^ mix(term)), voter);
    let others = voters
        .iter()
        .filter(|&&voter| voter != me.get() && store_of(voter) != gone);
    others
        .filter(|&&voter| rank(voter) < rank(me.get()))
        .count()
}

#[cfg(test)]
mod tests {
    use storage::ids::RegionId;

    use super::*;
    use crate::{SharedLimits, SharedPriority};

    fn config(peer: u64) -> PeerConfig {
        PeerConfig {
            replica_id: 0,
            region: RegionId(1),
            peer: PeerId(peer),
            store: StoreId(peer),
            tick_ms: 10,
            heartbeat_ticks: 5,
            heartbeat_min_ticks: 1,
            loyalty_ticks: 25,
            election_ticks: 50,
            seed: peer,
            log_retention_bytes: 0,
            limits: SharedLimits::default(),
            priority: SharedPriority::default(),
            read_leases: Default::default(),
            executes: storage::level::NEWEST,
            upgrade_hold: Default::default(),
            identity: Default::default(),
            memory_only: false,
        }
    }

    /// The tick at which a Peer campaigns, if it notices at tick `noticed` that its leader, node 1, is gone.
    fn campaigns_at(peer: u64, voters: &[u64], noticed: usize) -> usize {
        let (config, mut election) = (config(peer), Election::default());
        election.on_gone(StoreId(1), noticed);
        let due = |silent_ticks: &usize| {
            let now = ElectionContext {
                silent_ticks: *silent_ticks,
                term: 7,
            };
            election.is_due(&config, voters, now)
        };
        (0..1_000).find(due).expect("it campaigns")
    }

    #[test]
    fn voters_of_a_leader_that_is_gone_campaign_one_after_the_other() {
        let voters = [1, 2, 3, 4, 5];
        let mut at: Vec<usize> = (2..=5).map(|peer| campaigns_at(peer, &voters, 4)).collect();
        at.sort_unstable();
        assert_eq!(at, [27, 30, 33, 36]);
        let mut late: Vec<usize> = (2..=5)
            .map(|peer| campaigns_at(peer, &voters, 40))
            .collect();
        late.sort_unstable();
        assert_eq!(late, [42, 45, 48, 51]);
    }

    #[test]
    fn quick_attempts_are_few_and_end_with_a_leader() {
        let (config, mut election) = (config(2), Election::default());
        election.on_step_down();
        let mut attempts = 0;
        for _ in 0..10_000 {
            election.on_campaign();
            election.tick(&config);
            let now = ElectionContext {
                silent_ticks: 0,
                term: 3,
            };
            if election.is_due(&config, &[1, 2, 3], now) {
                election.on_attempt();
                attempts += 1;
            }
        }
        assert_eq!(attempts, QUICK_ATTEMPTS);
        election.on_step_down();
        election.on_leader_message(1, 0);
        for _ in 0..100 {
            election.tick(&config);
        }
        let now = ElectionContext {
            silent_ticks: 100,
            term: 3,
        };
        assert!(!election.is_due(&config, &[1, 2, 3], now));
    }

    #[test]
    fn the_timeout_follows_silences_and_round_trips_within_bounds() {
        let (config, mut election) = (config(2), Election::default());
        assert_eq!(election.min_timeout_ticks(&config), 50);
        election.on_leader_message(5, 300);
        assert_eq!(election.min_timeout_ticks(&config), 50);
        election.on_leader_message(40, 0);
        assert_eq!(election.min_timeout_ticks(&config), 80);
        for _ in 0..2 * PERIOD_TIMEOUTS * config.election_ticks {
            election.tick(&config);
        }
        assert_eq!(election.min_timeout_ticks(&config), 50);
        election.on_leader_message(1, 150_000);
        assert_eq!(election.min_timeout_ticks(&config), 150);
        election.on_leader_message(100_000, 0);
        assert_eq!(election.min_timeout_ticks(&config), 400);
        election.on_leader();
        election.on_leader_message(0, 300);
        assert_eq!(election.min_timeout_ticks(&config), 50);
    }

    #[test]
    fn heartbeats_are_more_frequent_on_a_slow_link_within_bounds() {
        let config = config(1);
        assert_eq!(config.lease_ticks(), 20);
        let after = |round_trip_ms: u64| heartbeat_ticks(&config, round_trip_ms * 1_000);
        assert_eq!(after(1), 5);
        assert_eq!(after(50), 5);
        assert_eq!(after(80), 4);
        assert_eq!(after(140), 2);
        assert_eq!(after(190), 1);
        assert_eq!(after(5_000), 1);
    }
}
