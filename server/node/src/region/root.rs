//! The Root: the first Region, which every node has. Its log also holds the state of the whole cluster.

use std::ops::Deref;
use std::sync::Arc;

use raftstore::Members;
use state_machine::backlog::Backlog;
use storage::ids::FIRST_REGION;
use storage::proto::store::ClusterSettings;
use tokio::sync::watch;

use super::Region;

/// This node's replica of the Root. It is a [`Region`] like the others, and the only source of the cluster's members and settings.
#[derive(Clone)]
pub struct Root(Arc<Region>);

impl Root {
    /// Panics for any other Region.
    pub fn new(region: Arc<Region>) -> Self {
        assert_eq!(region.id, FIRST_REGION);
        Self(region)
    }

    /// The nodes of the cluster.
    pub fn members(&self) -> Arc<Members> {
        self.status().members
    }

    /// The cluster's settings, as far as this node has applied the log.
    pub fn settings(&self) -> Arc<ClusterSettings> {
        self.machine.settings()
    }

    /// Follows the changes of the settings.
    pub fn subscribe_settings(&self) -> watch::Receiver<Arc<ClusterSettings>> {
        self.machine.settings_changes()
    }

    /// Ready when the cluster is the replica of a Redis server. For one task only.
    pub async fn until_primary(&self) {
        self.machine.until_primary().await;
    }

    /// The replication stream for Redis replicas.
    pub fn backlog(&self) -> &Arc<Backlog> {
        self.machine.backlog()
    }
}

impl Deref for Root {
    type Target = Arc<Region>;

    fn deref(&self) -> &Arc<Region> {
        &self.0
    }
}
