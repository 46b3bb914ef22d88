//! The settings of the cluster: named texts that only the server understands, except for those that allow or forbid eviction. They are kept
//! with the data, so snapshots and backups have them.

use crate::dataset::Dataset;
use crate::proto::store::ClusterSettings;

/// This setting exists while the data is a cache, whose keys may be evicted. No directive has this name.
pub const CACHE_SETTING: &str = "cache";

impl Dataset {
    /// Whether a client was told that no key is evicted. The leader may have chosen victims just before.
    pub fn forbids_eviction(&self) -> bool {
        self.settings
            .override_of("maxmemory-policy")
            .is_some_and(|it| it.value == "noeviction")
    }

    /// The settings as of the last entry executed.
    pub fn settings(&self) -> &ClusterSettings {
        &self.settings
    }

    pub(crate) fn set_settings(&mut self, settings: ClusterSettings) {
        self.declare_cache(settings.values.contains_key(CACHE_SETTING));
        self.settings = settings;
    }
}
