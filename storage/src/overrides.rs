//! How the values of CONFIG SET are kept among the settings of the cluster.

use crate::ids::StoreId;
use crate::proto::store::ClusterSettings;

/// A value that a node got by CONFIG SET, and that all nodes follow. It is stored as the setting `directive@node`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Override<'s> {
    /// The directive.
    pub name: &'s str,
    /// The node that got the command.
    pub store: StoreId,
    /// The value.
    pub value: &'s str,
    version: u64,
}

impl Override<'_> {
    /// The name of the setting that holds a node's override of a directive.
    pub fn key(name: &str, store: StoreId) -> String {
        format!("{name}@{}", store.get())
    }
}

impl ClusterSettings {
    /// All overrides, in force or not.
    pub fn overrides(&self) -> impl Iterator<Item = Override<'_>> {
        self.values.iter().filter_map(|(key, setting)| {
            let (name, store) = key.split_once('@')?;
            Some(Override {
                name,
                store: StoreId(store.parse().ok()?),
                value: &setting.value,
                version: setting.version,
            })
        })
    }

    /// The override of a directive that is in force: the newest, unless the directive was set for the cluster after it.
    pub fn override_of(&self, name: &str) -> Option<Override<'_>> {
        let since = self.values.get(name).map_or(0, |it| it.version);
        let newer = self
            .overrides()
            .filter(|it| it.name == name && it.version > since);
        newer.max_by_key(|it| it.version)
    }
}
