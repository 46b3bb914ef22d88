//! The members of a Region, sorted by role. The work for each tick and message uses these lists, so it does not grow with the observers.
//!
//! An *observer* is a full member without a vote. For Raft it is a learner. The members at a [standby site](super::sites) are observers.
//! So are those that `sharding::voters` chooses in a Root without slots.

use raft::eraftpb::ConfState;

use crate::peer::membership::Members;
use crate::peer::{Peer, peer_of, store_of};

/// Raft's ids, ascending in each list.
#[derive(Debug, Default)]
pub(crate) struct Roles {
    pub(crate) voters: Vec<u64>,
    /// The former voters, while a joint change is under way.
    pub(crate) outgoing: Vec<u64>,
    pub(crate) observers: Vec<u64>,
    /// The learners that have never voted.
    pub(crate) joining: Vec<u64>,
    /// The number of voters and observers at the primary site.
    pub(crate) at_primary_site: usize,
}

impl Roles {
    pub(crate) fn of(conf: ConfState, members: &Members) -> Self {
        let sorted = |mut ids: Vec<u64>| {
            ids.sort_unstable();
            ids
        };
        let observers = members.list.iter().filter(|it| it.observer);
        let observers = sorted(observers.map(|it| peer_of(it.store)).collect());
        let mut joining = sorted(conf.learners);
        joining.retain(|id| observers.binary_search(id).is_err());
        let joined = conf.voters.iter().chain(&observers);
        Self {
            at_primary_site: joined
                .filter(|id| !members.is_standby(store_of(**id)))
                .count(),
            voters: sorted(conf.voters),
            outgoing: sorted(conf.voters_outgoing),
            observers,
            joining,
        }
    }

    pub(crate) fn observes(&self, member: u64) -> bool {
        self.observers.binary_search(&member).is_ok()
    }
}

impl Peer {
    pub(crate) fn voters(&self) -> &[u64] {
        &self.roles.voters
    }

    /// The voters except this Peer.
    pub(crate) fn other_voters(&self) -> impl Iterator<Item = u64> {
        let me = self.config.peer.get();
        self.voters().iter().copied().filter(move |&id| id != me)
    }

    /// Whether this Peer is an observer.
    pub(crate) fn observes(&self) -> bool {
        self.roles.observes(self.config.peer.get())
    }
}
