//! Which members belong to the standby site, and how the votes follow the primary site.
//!
//! A standby member joins like any other, but becomes an observer instead of a voter. A switchover only exchanges the two sites in the
//! descriptor. The leader then promotes the members of the new primary site, hands over to one of them, and that one demotes the others.
//! Each step follows from the descriptor, so a new leader continues where the last one has stopped.

use storage::ids::{PeerId, StoreId};
use storage::proto::command::MemberAction;
use storage::proto::shard::Placement;
use storage::proto::store::Sites;

use super::{Member, Members};
use crate::peer::Peer;
use crate::time::clock::Now;

/// The site of nodes without the directive `site`.
pub const DEFAULT_SITE: &str = "main";

impl Members {
    /// Whether the cluster has a standby site.
    pub fn has_standby(&self) -> bool {
        !self.sites.standby_stores.is_empty()
    }

    /// Whether a node belongs to the standby site.
    pub fn is_standby(&self, store: StoreId) -> bool {
        self.sites
            .standby_stores
            .binary_search(&store.get())
            .is_ok()
    }

    /// The members at the standby site, or at the primary one.
    pub fn at_site(&self, is_standby: bool) -> impl Iterator<Item = &Member> {
        (self.list.iter()).filter(move |it| self.is_standby(it.store) == is_standby)
    }

    /// Whether the former primary site still has votes.
    pub fn is_switching(&self) -> bool {
        self.at_site(true).any(|it| it.voter)
    }

    /// The name of a node's site, from the Root's members. Empty if the cluster has never had a standby site.
    pub fn site_of(&self, store: StoreId) -> &str {
        match self.is_standby(store) {
            true => &self.sites.standby,
            false => &self.sites.primary,
        }
    }

    /// The voters of a placed Region, from the Root's members.
    pub fn voters_of(&self, placement: &Placement) -> impl Iterator<Item = StoreId> {
        placement.taken().filter(|store| !self.is_standby(*store))
    }

    /// The Root's sites after a switchover.
    pub fn switched_sites(&self) -> Sites {
        Sites {
            primary: self.sites.standby.clone(),
            standby: self.sites.primary.clone(),
            standby_stores: self.at_site(false).map(|it| it.store.get()).collect(),
        }
    }
}

/// The Root's sites after the node `store` has joined with the directive `site`. `None` if it joins the primary site. `home` is the
/// directive of the member that it has asked, which names the first site.
pub(super) fn with_new_member(
    sites: &Sites,
    store: StoreId,
    (site, home): (&str, &str),
) -> Result<Option<Sites>, String> {
    let names = [&sites.primary[..], home, DEFAULT_SITE];
    let primary = names
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default();
    let has_standby = !sites.standby_stores.is_empty();
    let site = match site {
        "" if has_standby => DEFAULT_SITE,
        "" => primary,
        site => site,
    };
    if site == primary {
        return Ok(None);
    } else if has_standby && site != sites.standby {
        return Err(format!(
            "this cluster has the sites {primary} and {}, and can have no third one: start the new node with one of these as its site",
            sites.standby
        ));
    }
    Ok(Some(Sites {
        primary: primary.to_owned(),
        standby: site.to_owned(),
        // A new id is the greatest.
        standby_stores: [&sites.standby_stores[..], &[store.get()]].concat(),
    }))
}

impl Peer {
    /// Whether a member belongs to the standby site.
    pub(crate) fn is_standby(&self, member: u64) -> bool {
        self.members.is_standby(StoreId(member))
    }

    /// The observers that are to vote. Only a Root without slots keeps some at the primary site, and `sharding::voters` chooses them.
    pub(super) fn future_voters(&self) -> impl Iterator<Item = u64> {
        let far = self
            .voters()
            .iter()
            .filter(|id| self.is_standby(**id))
            .count();
        let are_wanted = !self.is_root()
            || self.executed.is_some_and(|it| it.has_slots)
            || self.voters().len() < 2 * far;
        let observers = self.roles.observers.iter().take_while(move |_| are_wanted);
        observers.copied().filter(|id| !self.is_standby(*id))
    }

    /// Takes the leadership and then the votes from the former primary site, once all members that can replace them vote.
    pub(super) fn leave_former_site(&mut self, now: Now) {
        let Some(&far) = self.voters().iter().find(|id| self.is_standby(**id)) else {
            return;
        };
        if self.is_changing() || self.stopped || self.future_voters().any(|id| self.answers(id)) {
            return;
        }
        if !self.is_standby(self.config.peer.get()) {
            return self.change_role(MemberAction::Demote, far, now);
        }
        if self.raft.lead_transferee.is_none()
            && let Some(successor) = self.best_successor()
        {
            tracing::info!("transferring leadership to node {successor}, at the new primary site");
            self.transfer_leader(PeerId(successor), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sites(primary: &str, standby: &str, standby_stores: &[u64]) -> Sites {
        Sites {
            primary: primary.to_owned(),
            standby: standby.to_owned(),
            standby_stores: standby_stores.to_vec(),
        }
    }

    #[test]
    fn a_new_node_joins_the_site_that_it_names() {
        let join = |sites: &Sites, site, home| with_new_member(sites, StoreId(9), (site, home));
        let (none, two) = (Sites::default(), sites("east", "west", &[4]));
        assert_eq!(join(&none, "", "east"), Ok(None));
        assert_eq!(join(&none, "east", "east"), Ok(None));
        assert_eq!(
            join(&none, "west", ""),
            Ok(Some(sites("main", "west", &[9])))
        );
        assert_eq!(join(&two, "east", "west"), Ok(None));
        assert_eq!(
            join(&two, "west", ""),
            Ok(Some(sites("east", "west", &[4, 9])))
        );
        for wrong in ["", "wset"] {
            assert!(join(&two, wrong, "east").is_err_and(|it| it.contains("east and west")));
        }
        let switched = sites("west", "main", &[1]);
        assert_eq!(
            join(&switched, "", ""),
            Ok(Some(sites("west", "main", &[1, 9])))
        );
    }
}
