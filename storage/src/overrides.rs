//! Looks up a setting of the cluster.
//!
//! Releases up to 0.13.0 store a value of CONFIG SET as an *override*, under the name `directive@node`. It counts like any other setting.

use crate::proto::store::{ClusterSetting, ClusterSettings};

impl ClusterSettings {
    /// The setting of a directive that is in force: the newest one.
    pub fn get(&self, directive: &str) -> Option<&ClusterSetting> {
        let newer = self.override_of(directive);
        newer.or_else(|| self.values.get(directive))
    }

    /// The overrides of a directive, each with the name under which it is stored.
    pub fn overrides(&self, directive: &str) -> impl Iterator<Item = (&String, &ClusterSetting)> {
        let is_its = move |key: &str| key.split_once('@').is_some_and(|it| it.0 == directive);
        self.values.iter().filter(move |(key, _)| is_its(key))
    }

    /// The newest override of a directive, unless the directive was set after it.
    pub fn override_of(&self, directive: &str) -> Option<&ClusterSetting> {
        let since = self.values.get(directive).map_or(0, |it| it.version);
        let all = self.overrides(directive).map(|(_, setting)| setting);
        all.filter(|it| it.version > since)
            .max_by_key(|it| it.version)
    }
}
