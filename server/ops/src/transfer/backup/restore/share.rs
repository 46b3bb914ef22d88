//! Which initial members of a restored cluster build each Region, so that none needs room for all data.
//!
//! They have not talked to each other yet. So the choice depends only on their list, and the balancer considers their zones later.

use base::config::Settings;
use keyspace::dataset::Dataset;
use storage::ids::StoreId;

/// The assignment of Regions to initial members.
pub(super) struct RestoreShare {
    pub(super) replicas: u32,
    /// Ascending.
    initial_members: Vec<StoreId>,
}

impl RestoreShare {
    /// `None` if the cluster of the restored Root keeps every Region on every node, at least at first.
    pub(super) fn of(root: &Dataset, settings: &Settings) -> Option<Self> {
        let of_cluster = root.catalog().settings().get("shard-replicas");
        let of_cluster = of_cluster.and_then(|it| it.value.parse().ok());
        let replicas = of_cluster.unwrap_or(settings.shard_replicas);
        let mut initial_members: Vec<_> = settings
            .cluster_peers
            .iter()
            .map(|it| it.store_id)
            .collect();
        initial_members.sort_unstable();
        let is_possible = root.shard().map().is_wanted;
        (is_possible && replicas > 0 && initial_members.len() > 1).then_some(Self {
            replicas,
            initial_members,
        })
    }

    /// The nodes of the `nth` Region besides the Root, assigned round-robin.
    pub(super) fn initial_members(&self, nth: usize) -> Vec<StoreId> {
        let copies = self.initial_members.len().min(self.replicas as usize);
        let turns = self.initial_members.iter().cycle().skip(nth * copies);
        let mut initial_members: Vec<_> = turns.take(copies).copied().collect();
        initial_members.sort_unstable();
        initial_members
    }
}
