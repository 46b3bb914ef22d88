//! The data set as the copy of a Redis server, its *primary*.
//!
//! Only the primary removes keys, by expiry or by eviction. Its commands arrive late, and may extend the life of a key that has already
//! expired here. Readers do not see such a key meanwhile.

use crate::dataset::Dataset;
use crate::proto::store::Primary;

impl Primary {
    /// Whether a command from the primary has failed here. The link then stays down until an operator asks for a new copy.
    pub fn is_stopped(&self) -> bool {
        self.failed_commands > 0
    }

    /// Whether it is a master of a Redis Cluster.
    pub fn is_of_cluster(&self) -> bool {
        self.copy > 0
    }

    /// Whether both name the same server, or belong to the same copy of a cluster.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.copy == other.copy
            && (self.is_of_cluster() || (&self.host, self.port) == (&other.host, other.port))
    }

    /// A copy with only the fields that identify the primary.
    pub fn name(&self) -> Self {
        Self {
            host: self.host.clone(),
            port: self.port,
            copy: self.copy,
            ..Self::default()
        }
    }
}

impl Dataset {
    /// The server that the Region copies, as of the last entry executed.
    #[inline]
    pub fn primary(&self) -> Option<&Primary> {
        self.primary.as_ref()
    }

    pub(crate) fn set_primary(&mut self, primary: Option<Primary>) {
        self.capacity.set_copy(primary.is_some());
        self.primary = primary;
        self.update_cache_presumption();
    }

    /// The time before which a key must have expired to be removed at `now_ms`.
    pub(crate) fn removal_time_ms(&self, now_ms: u64) -> u64 {
        if self.removes_expired() { now_ms } else { 0 }
    }

    /// False while another server decides when keys go: with REPLICAOF, or with `import-mode`.
    pub(crate) fn removes_expired(&self) -> bool {
        self.primary.is_none() && !self.limits().import_mode
    }
}
