//! Chooses the nodes that vote in the Root of a placed cluster, `root-voters` at most. The others are observers. It is a pure function, and
//! converges.
//!
//! A new voter is added before an old one is demoted, so a change never costs the Root its majority. When the Root has slots again,
//! its leader promotes all observers by itself.

use std::cmp::Reverse;

use raftstore::{PeerProgress, Status};
use storage::ids::StoreId;
use storage::proto::command::MemberAction;
use storage::shard::Shard;

use super::placement::{NodeHealth, NodeInfo, NodeInfos};

/// A node that may vote.
#[derive(Clone, Copy)]
struct Candidate<'c> {
    peer: &'c PeerProgress,
    node: &'c NodeInfo,
    leads: bool,
    is_leaving: bool,
}

impl Candidate<'_> {
    /// A voter that is away for a moment stays fit, so that a restart changes nothing.
    fn is_fit(&self) -> bool {
        let worst = if self.peer.voter {
            NodeHealth::Away
        } else {
            NodeHealth::Up
        };
        !self.is_leaving && self.node.health <= worst
    }

    /// The lowest is chosen next.
    fn rank(&self, chosen: &[Self]) -> impl Ord + use<> {
        let (peer, zone) = (self.peer, &self.node.zone);
        let is_neighbour = |it: &&Self| !zone.is_empty() && it.node.zone == *zone;
        (
            !self.is_fit(),
            chosen.iter().filter(is_neighbour).count(),
            Reverse(peer.priority),
            !self.leads,
            !peer.voter,
            self.node.health,
            peer.store,
        )
    }
}

/// The next change by the Root's leader with this `status`, towards `most` voters, or `shard-replicas` if that is more.
pub fn next_change(
    root: &Shard,
    status: &Status,
    nodes: &NodeInfos,
    most: usize,
) -> Option<(MemberAction, StoreId)> {
    let most = most.max(root.map().replicas as usize);
    let are_all_wanted = status.voters == status.nodes && status.voters <= most;
    if are_all_wanted || status.members.is_switching() || !root.slots().is_empty() {
        return None;
    }
    let candidates = status.peers.iter().filter_map(|peer| {
        Some(Candidate {
            peer,
            node: nodes.get(&peer.store).filter(|it| !it.is_standby)?,
            leads: status.leader == Some(peer.store),
            is_leaving: root.map().leaving.contains(&peer.store.get()),
        })
    });
    choose(candidates.collect(), most)
}

fn choose(mut others: Vec<Candidate<'_>>, most: usize) -> Option<(MemberAction, StoreId)> {
    let (mut chosen, voters) = (Vec::new(), others.iter().filter(|it| it.peer.voter).count());
    while chosen.len() < most
        && let Some(best) = (0..others.len()).min_by_key(|at| others[*at].rank(&chosen))
    {
        chosen.push(others.swap_remove(best));
    }
    if let Some(new) = chosen.iter().find(|it| !it.peer.voter && it.is_fit()) {
        return Some((MemberAction::AddVoter, new.peer.store));
    }
    // A leader that is not chosen hands over by itself: it is leaving, or another one has a higher priority.
    let surplus = others.iter().filter(|it| it.peer.voter && !it.leads);
    let worst = surplus.max_by_key(|it| (it.node.health, it.peer.store))?;
    let is_up = |it: &Candidate<'_>| it.node.health == NodeHealth::Up;
    (voters > most && (!is_up(worst) || chosen.iter().all(is_up)))
        .then_some((MemberAction::Demote, worst.peer.store))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node 1 leads.
    struct Cluster {
        stores: Vec<(PeerProgress, NodeInfo)>,
        leaving: Vec<u64>,
    }

    impl Cluster {
        /// One node for each letter, which is its zone. All vote.
        fn new(zones: &str) -> Self {
            let store = |(id, zone): (u64, char)| {
                let peer = PeerProgress {
                    store: StoreId(id),
                    voter: true,
                    ..PeerProgress::default()
                };
                let (zone, health) = (zone.to_string().replace('-', ""), NodeHealth::Up);
                (
                    peer,
                    NodeInfo {
                        zone,
                        health,
                        is_standby: false,
                    },
                )
            };
            Self {
                stores: (1..).zip(zones.chars()).map(store).collect(),
                leaving: Vec::new(),
            }
        }

        fn store(&mut self, id: u64) -> &mut (PeerProgress, NodeInfo) {
            &mut self.stores[id as usize - 1]
        }

        /// Makes all changes, and returns the voters. A majority of them answers after each change.
        fn settle(&mut self, most: usize) -> Vec<u64> {
            for _ in 0..2 * self.stores.len() {
                let candidates = self.stores.iter().map(|(peer, node)| Candidate {
                    peer,
                    node,
                    leads: peer.store == StoreId(1),
                    is_leaving: self.leaving.contains(&peer.store.get()),
                });
                let change = choose(candidates.collect(), most);
                let voters = self.stores.iter().filter(|(peer, _)| peer.voter);
                let up = voters.clone().filter(|(_, it)| it.health == NodeHealth::Up);
                assert!(2 * up.count() > voters.clone().count());
                let Some((action, store)) = change else {
                    return voters.map(|(peer, _)| peer.store.get()).collect();
                };
                self.store(store.get()).0.voter = action == MemberAction::AddVoter;
            }
            panic!("it does not come to rest");
        }
    }

    #[test]
    fn voters_are_spread_over_the_zones() {
        assert_eq!(Cluster::new("aaabbbccc").settle(3), [1, 4, 7]);
        assert_eq!(Cluster::new("aaaaab").settle(3), [1, 2, 6]);
        assert_eq!(Cluster::new("-----").settle(3), [1, 2, 3]);
    }

    #[test]
    fn a_voter_is_replaced_when_it_stays_away_or_leaves_and_does_not_return() {
        let mut cluster = Cluster::new("------");
        cluster.settle(3);
        for (health, voters) in [
            (NodeHealth::Away, [1, 2, 3]),
            (NodeHealth::LongAway, [1, 3, 4]),
            (NodeHealth::Up, [1, 3, 4]),
        ] {
            cluster.store(2).1.health = health;
            assert_eq!(cluster.settle(3), voters);
        }
        cluster.leaving.push(3);
        assert_eq!(cluster.settle(3), [1, 2, 4]);
    }

    #[test]
    fn a_small_cluster_keeps_a_voter_that_is_lost() {
        let mut cluster = Cluster::new("---");
        cluster.store(3).1.health = NodeHealth::Lost;
        assert_eq!(cluster.settle(3), [1, 2, 3]);
    }

    #[test]
    fn voters_that_answer_stay_while_chosen_ones_are_away() {
        let mut cluster = Cluster::new("aaabc");
        cluster.store(4).1.health = NodeHealth::Away;
        cluster.store(5).1.health = NodeHealth::Away;
        assert_eq!(cluster.settle(3), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_preferred_leader_gets_a_vote() {
        let mut cluster = Cluster::new("abca");
        assert_eq!(cluster.settle(3), [1, 2, 3]);
        cluster.store(4).0.priority = 1;
        assert_eq!(cluster.settle(3), [1, 2, 3, 4]);
    }
}
