//! The settings of the cluster, on top of this node's own values.
//!
//! A node's *own* values come from its file, its command line and CONFIG SET. A setting of the cluster overrides the own value, at the
//! start and whenever it is set again. CONFIG SET overrides it in turn. So the last command wins, and a restart returns to the cluster's
//! value.
//!
//! On top of all that lie the [overrides](storage::overrides), which CONFIG SET on any node makes. The value below is the *base*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use storage::proto::command::StoreSettings;
use storage::proto::store::ClusterSettings;

use super::directives::{self, Directive};
use super::settings::Settings;
use super::{Config, SetError, run_hooks};

/// Where the values in force come from.
#[derive(Clone, Default)]
pub(super) struct Overlay {
    /// The cluster's settings, as last adopted.
    cluster: ClusterSettings,
    /// The own values that are not in force.
    hidden: BTreeMap<&'static str, String>,
    /// The directives whose base value comes from CONFIG SET.
    set_here: BTreeSet<&'static str>,
    /// The base values of the directives that have an override.
    base: BTreeMap<&'static str, String>,
}

impl Overlay {
    fn base_value(&self, row: &Directive, settings: &Settings) -> String {
        self.base
            .get(row.name)
            .cloned()
            .unwrap_or_else(|| row.kind.get(settings))
    }

    pub(super) fn note_set_here(&mut self, rows: &[&Directive]) {
        for row in rows {
            self.hidden.remove(row.name);
            self.base.remove(row.name);
            self.set_here.insert(row.name);
        }
    }

    /// Applies the changes in the cluster's settings to `settings`. Returns the rows that it has written.
    fn follow(
        &mut self,
        cluster: &ClusterSettings,
        settings: &mut Settings,
    ) -> Vec<&'static Directive> {
        let mut written = Vec::new();
        for row in directives::cluster_wide() {
            let before = row.kind.get(settings);
            if let Some(base) = self.base.remove(row.name) {
                write(row, &base, settings);
            }
            let value = match cluster.values.get(row.name) {
                same if same == self.cluster.values.get(row.name) => None,
                Some(setting) => {
                    let own = self.hidden.entry(row.name);
                    own.or_insert_with(|| row.kind.get(settings));
                    self.set_here.remove(row.name);
                    Some(setting.value.clone())
                }
                None => self.hidden.remove(row.name),
            };
            if let Some(value) = &value {
                write(row, value, settings);
            }
            if let Some(newest) = cluster.override_of(row.name) {
                self.base.insert(row.name, row.kind.get(settings));
                write(row, newest.value, settings);
            }
            if value.is_some() || row.kind.get(settings) != before {
                written.push(row);
            }
        }
        self.cluster = cluster.clone();
        written
    }
}

/// Writes a value that was checked before. It fails only if another version accepted a value that this version refuses.
fn write(row: &Directive, value: &str, settings: &mut Settings) {
    if let Err(reason) = row.kind.set_at_run_time(settings, value) {
        tracing::error!("{} {value} has no effect on this node: {reason}", row.name);
    }
}

impl Config {
    /// Puts the cluster's settings in force atomically. Fails if a component cannot act now; the caller must then retry.
    pub fn adopt(&self, cluster: &ClusterSettings) -> Result<(), SetError> {
        let hooks = self.hooks.lock();
        let old = self.snapshot();
        let (mut new, mut next) = (Settings::clone(&old), self.overlay.lock().clone());
        let rows = next.follow(cluster, &mut new);
        run_hooks(&hooks, &rows, &old, &new)?;
        for row in rows {
            let (name, value) = (row.name, row.kind.line_value(&new));
            match cluster.override_of(name) {
                Some(it) => {
                    tracing::info!("{name} is {value}, after CONFIG SET on node {}", it.store)
                }
                None if cluster.values.contains_key(name) => {
                    tracing::info!("{name} is {value}, as set for the cluster")
                }
                None => tracing::info!("{name} is {value}, this node's own value"),
            }
        }
        let mut overlay = self.overlay.lock();
        *overlay = next;
        self.settings.store(Arc::new(new));
        Ok(())
    }

    /// The base values of the directives that can be set for the cluster.
    pub fn cluster_wide(&self) -> StoreSettings {
        let (overlay, settings) = (self.overlay.lock(), self.load());
        let value = |row: &Directive| (row.name.to_owned(), overlay.base_value(row, &settings));
        StoreSettings {
            version: overlay.cluster.version,
            values: directives::cluster_wide().map(value).collect(),
        }
    }

    /// The value that a directive would have here without overrides. `None` for an unknown name.
    pub fn base_value(&self, name: &str) -> Option<String> {
        Some(
            self.overlay
                .lock()
                .base_value(directives::lookup(name)?, &self.load()),
        )
    }

    /// Whether the base value comes from CONFIG SET.
    pub fn is_set_here(&self, name: &str) -> bool {
        self.overlay.lock().set_here.contains(name)
    }

    /// This node's own values.
    pub(super) fn own(&self) -> Settings {
        let overlay = self.overlay.lock();
        let mut own = Settings::clone(&self.load());
        for row in directives::cluster_wide() {
            if let Some(value) = overlay.hidden.get(row.name).or(overlay.base.get(row.name)) {
                write(row, value, &mut own);
            }
        }
        own
    }
}

/// The row of a directive that can be set for the cluster, or else the reason why it cannot.
pub fn cluster_row(name: &str) -> Result<&'static Directive, String> {
    match directives::with_inert().find(|row| row.is_named(name)) {
        Some(row) if row.is_cluster_wide() => Ok(row),
        Some(row) if row.is_mutable() => Err(format!(
            "{} is not cluster-wide: send CONFIG SET to each node",
            row.name
        )),
        Some(row) => Err(format!(
            "{} is not cluster-wide: set it in the file of each node",
            row.name
        )),
        None => Err(format!("no directive is named '{name}'")),
    }
}

/// A value as CONFIG GET would show it, or why it is refused.
pub fn cluster_value(row: &Directive, value: &str) -> Result<String, String> {
    let mut settings = Settings::default();
    let set = row.kind.set_at_run_time(&mut settings, value);
    set.map_err(|reason| format!("{}: {reason}", row.name))?;
    Ok(row.kind.get(&settings))
}
