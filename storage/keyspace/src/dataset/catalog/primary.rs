//! The data set as the copy of a Redis server, its *primary*.
//!
//! Only the primary removes keys, by expiry or by eviction. Its commands arrive late, and may extend the life of a key that has already
//! expired here. Readers do not see such a key meanwhile.

use storage::proto::store::Primary;

use crate::dataset::Dataset;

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
