//! How well a node reaches the voters of a Region. The transport measures each link with pings, and each voter sums that up for its leader.

use os::link_health::LinkHealth;
use smallvec::SmallVec;
use storage::proto::command::Connectivity;

/// The links from one voter to all other voters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct VoterLinks {
    pub(crate) connectivity: Connectivity,
    /// A majority of the voters may be running, as far as this node knows.
    pub(crate) has_running_majority: bool,
    /// This node reaches no majority, although one may be running.
    pub(crate) is_isolated: bool,
}

impl VoterLinks {
    pub(crate) fn of(links: impl Iterator<Item = LinkHealth>) -> Self {
        let (mut round_trips_us, mut silent, mut down) = (SmallVec::<u64, 8>::new(), 0, 0);
        for link in links {
            match link {
                LinkHealth::Up { round_trip_us } => round_trips_us.push(round_trip_us.max(1)),
                LinkHealth::Silent => silent += 1,
                LinkHealth::Down => down += 1,
            }
        }
        round_trips_us.sort_unstable();
        let reachable = round_trips_us.len();
        // This many other voters make a majority with this one.
        let needed = (reachable + silent + down).div_ceil(2);
        let farthest = needed.checked_sub(1).and_then(|at| round_trips_us.get(at));
        let has_running_majority = reachable + silent >= needed;
        Self {
            connectivity: Connectivity {
                reachable_voters: reachable as u32,
                quorum_round_trip_us: farthest.copied().unwrap_or(0),
            },
            has_running_majority,
            is_isolated: has_running_majority && reachable < needed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::LinkHealth::{Down, Silent};
    use super::*;

    fn up(round_trip_us: u64) -> LinkHealth {
        LinkHealth::Up { round_trip_us }
    }

    #[test]
    fn a_node_is_as_far_away_as_its_nearest_majority() {
        for (links, reachable, round_trip_us, is_isolated) in [
            (&[][..], 0, 0, false),
            (&[up(7)], 1, 7, false),
            (&[up(9), up(2)], 2, 2, false),
            (&[up(9), Silent], 1, 9, false),
            (&[up(9), up(2), up(5), up(70)], 4, 5, false),
            (&[Down, Silent], 0, 0, true),
            (&[Down, Down], 0, 0, false),
            (&[up(2), Silent, Down, Down], 1, 0, true),
        ] {
            let found = VoterLinks::of(links.iter().copied());
            let expected = Connectivity {
                reachable_voters: reachable,
                quorum_round_trip_us: round_trip_us,
            };
            assert_eq!(found.connectivity, expected, "{links:?}");
            assert_eq!(found.is_isolated, is_isolated, "{links:?}");
        }
    }
}
