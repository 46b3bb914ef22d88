//! Compares two voters as leaders. A defect is always relative, so voters with the same problem cause no leader transfer.

use std::cmp::Reverse;

use storage::proto::command::{Connectivity, RaftMessage};

use crate::peer::election::disk::SLOW_US;

/// Another voter's disk or network must be faster by this factor.
const FASTER_TIMES: u64 = 4;

/// Its network must also be faster by this much. Differences within one cloud region do not count.
const FASTER_BY_US: u64 = 20_000;

/// Why a voter is a worse leader than another one. A later variant is more severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Defect {
    /// Its round trip to a majority is much longer.
    SlowNetwork,
    /// Its disk is slow or hangs, and the other disk is much faster.
    SlowDisk,
    /// It reaches fewer voters. The clients of a voter that does not reach its leader get no service.
    Partitioned,
    /// Its disk is nearly full, and the other one is not.
    FullDisk,
}

/// What decides whether a voter should lead.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fitness {
    pub(crate) disk_us: u64,
    pub(crate) is_disk_slow: bool,
    pub(crate) is_disk_low: bool,
    /// `None` until it is measured.
    pub(crate) connectivity: Option<Connectivity>,
    pub(crate) is_on_probation: bool,
    pub(crate) priority: i64,
}

impl Fitness {
    /// Reads a heartbeat response.
    pub(crate) fn reported(envelope: &RaftMessage) -> Self {
        Self {
            disk_us: envelope.persist_us,
            is_disk_slow: envelope.persist_us >= SLOW_US,
            is_disk_low: envelope.disk_low,
            connectivity: envelope.connectivity,
            is_on_probation: envelope.is_on_probation,
            priority: envelope.leader_priority,
        }
    }

    /// The most severe way in which this voter is worse than `other`.
    pub(crate) fn defect(&self, other: &Self) -> Option<Defect> {
        let networks = self.connectivity.zip(other.connectivity);
        let is_far = |(own, other): (Connectivity, Connectivity)| {
            let (own_us, other_us) = (own.quorum_round_trip_us, other.quorum_round_trip_us);
            other_us > 0 && own_us >= (other_us * FASTER_TIMES).max(other_us + FASTER_BY_US)
        };
        if self.is_disk_low && !other.is_disk_low {
            Some(Defect::FullDisk)
        } else if networks.is_some_and(|(own, other)| own.reachable_voters < other.reachable_voters)
        {
            Some(Defect::Partitioned)
        } else if self.is_disk_slow && self.disk_us / FASTER_TIMES >= other.disk_us {
            Some(Defect::SlowDisk)
        } else {
            networks.is_some_and(is_far).then_some(Defect::SlowNetwork)
        }
    }

    /// The defect for which this leader should transfer leadership to `other`, which must not have a more severe one.
    pub(crate) fn reason_to_yield_to(&self, other: &Self) -> Option<Defect> {
        let defect = self
            .defect(other)
            .filter(|it| Some(*it) > other.defect(self));
        // Load alone can make a leader's network slow, and then each successor's too.
        defect.filter(|it| *it != Defect::SlowNetwork || !other.is_on_probation)
    }

    /// Whether this voter may replace a healthy `leader`, because of its priority or to spread the leaders.
    pub(crate) fn may_replace(&self, leader: &Self) -> bool {
        !self.is_on_probation && self.defect(leader).is_none()
    }

    /// Orders the voters that could take over from a leader with this defect. The greatest is the best.
    pub(crate) fn rank(&self, defect: Defect) -> impl Ord + use<> {
        let network = self.connectivity.unwrap_or_default();
        let latency_us = match defect {
            Defect::SlowDisk | Defect::FullDisk => self.disk_us,
            Defect::SlowNetwork | Defect::Partitioned => network.quorum_round_trip_us,
        };
        let health = (
            network.reachable_voters,
            !self.is_disk_slow,
            !self.is_on_probation,
        );
        (defect, health, self.priority, Reverse(latency_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(reachable_voters: u32, round_trip_ms: u64, disk_ms: u64) -> Fitness {
        Fitness::reported(&RaftMessage {
            persist_us: disk_ms * 1_000,
            connectivity: Some(Connectivity {
                reachable_voters,
                quorum_round_trip_us: round_trip_ms * 1_000,
            }),
            ..RaftMessage::default()
        })
    }

    fn full(fitness: Fitness) -> Fitness {
        Fitness {
            is_disk_low: true,
            ..fitness
        }
    }

    #[test]
    fn a_leader_yields_only_to_a_clearly_better_voter() {
        let healthy = voter(2, 2, 1);
        for (leader, other, reason) in [
            (healthy, healthy, None),
            (voter(2, 21, 1), healthy, None),
            (voter(2, 22, 1), healthy, Some(Defect::SlowNetwork)),
            (voter(2, 150, 1), voter(2, 40, 1), None),
            (voter(1, 2, 1), voter(2, 150, 1), Some(Defect::Partitioned)),
            (voter(2, 2, 150), healthy, Some(Defect::SlowDisk)),
            (voter(2, 2, 150), voter(2, 2, 60), None),
            (voter(2, 2, 150), voter(1, 2, 1), None),
            (voter(2, 2, 150), full(healthy), None),
            (full(healthy), voter(1, 150, 150), Some(Defect::FullDisk)),
            (full(healthy), full(healthy), None),
            (voter(1, 150, 1), Fitness::default(), None),
        ] {
            assert_eq!(
                leader.reason_to_yield_to(&other),
                reason,
                "{leader:?}, {other:?}"
            );
        }
    }

    #[test]
    fn leadership_never_moves_back_while_nothing_changes() {
        let mut all = Vec::new();
        for (reachable, round_trip_ms) in [(1, 2), (1, 150), (2, 2), (2, 30), (2, 150)] {
            for disk_ms in [1, 30, 150] {
                let fitness = voter(reachable, round_trip_ms, disk_ms);
                all.extend([fitness, full(fitness)]);
            }
        }
        for (first, second) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            let moves_back =
                second.reason_to_yield_to(first).is_some() || first.may_replace(second);
            assert!(first.reason_to_yield_to(second).is_none() || !moves_back);
        }
    }

    #[test]
    fn a_voter_on_probation_takes_over_only_to_end_an_outage() {
        let suspect = Fitness {
            is_on_probation: true,
            ..voter(2, 2, 1)
        };
        assert!(!suspect.may_replace(&voter(2, 2, 1)));
        assert_eq!(voter(2, 150, 1).reason_to_yield_to(&suspect), None);
        assert_eq!(
            voter(1, 2, 1).reason_to_yield_to(&suspect),
            Some(Defect::Partitioned)
        );
    }
}
