//! The settings of the cluster, on top of this node's own values.
//!
//! A node's *own* values come from its file and its command line. A setting of the cluster replaces the own value, at the start and
//! whenever it is set again. A change of this node alone ([`Config::apply`]) lasts until one of these two events.

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::proto::command::StoreSettings;
use storage::proto::store::{ClusterSetting, ClusterSettings};

use super::directives::{self, Directive};
use super::settings::Settings;
use super::source::Assignment;
use super::{Config, SetError, run_hooks};

/// Where the values in force come from.
#[derive(Clone, Default)]
pub(super) struct Overlay {
    /// The version of the cluster's settings that was last adopted.
    version: u64,
    /// Those of its settings that this node has applied.
    applied: BTreeMap<&'static str, ClusterSetting>,
    /// Why this node cannot apply the others.
    unapplied: BTreeMap<&'static str, String>,
    /// The own values that these settings have replaced.
    hidden: BTreeMap<&'static str, String>,
    /// The values that the file and the command line name. A default is not among them, unless a line says so.
    given: BTreeMap<&'static str, String>,
}

/// A directive whose value on this node is not the one that its operator may expect.
pub enum Conflict {
    /// The setting of the cluster wins over the configuration.
    Ignored {
        /// The value in the file or on the command line.
        given: String,
        /// The value that is set for the cluster.
        of_cluster: String,
    },
    /// This machine cannot use the setting of the cluster, for this reason.
    Unapplied(String),
}

impl Overlay {
    /// The state of a node that has just read these lines.
    pub(super) fn of(assignments: &[Assignment], settings: &Settings) -> Self {
        let rows = assignments
            .iter()
            .filter_map(|line| directives::lookup(&line.name));
        Self {
            given: rows.map(|row| (row.name, row.kind.get(settings))).collect(),
            ..Self::default()
        }
    }

    /// Notes that the file now has the values in force.
    pub(super) fn note_rewrite(&mut self, in_force: &Settings) {
        self.hidden.clear();
        for row in directives::all() {
            let given = self.given.entry(row.name);
            given.and_modify(|value| *value = row.kind.get(in_force));
        }
    }

    fn conflict(&self, row: &Directive) -> Option<Conflict> {
        if let Some(reason) = self.unapplied.get(row.name) {
            return Some(Conflict::Unapplied(reason.clone()));
        }
        let (given, setting) = self.given.get(row.name).zip(self.applied.get(row.name))?;
        (*given != setting.value).then(|| Conflict::Ignored {
            given: row.shown(given),
            of_cluster: row.shown(&setting.value),
        })
    }

    fn log_change(&self, row: &Directive, settings: &Settings) {
        let (name, value) = (row.name, row.shown(&row.kind.get(settings)));
        match self.conflict(row) {
            Some(Conflict::Ignored { given, .. }) => tracing::warn!(
                "{name} {given} in this node's configuration has no effect, because {value} is set for the cluster. To use the \
                 configuration, send RAFT.CLUSTER UNSET {name}"
            ),
            _ if self.applied.contains_key(name) => {
                tracing::info!("{name} is {value}, as set for the cluster")
            }
            _ => tracing::info!("{name} is {value}, this node's own value"),
        }
    }
}

impl Config {
    /// Puts the cluster's settings in force atomically. A value that this machine cannot use is left out, and the next call tries it
    /// again. Fails if a component cannot act now; the caller must then retry.
    pub fn adopt(&self, cluster: &ClusterSettings) -> Result<(), SetError> {
        let hooks = self.hooks.lock();
        let old = self.snapshot();
        let (mut new, mut next) = (Settings::clone(&old), self.overlay.lock().clone());
        let (reported, mut rows) = (std::mem::take(&mut next.unapplied), Vec::new());
        for row in directives::stored() {
            let (name, setting) = (row.name, cluster.get(row.name));
            if setting == next.applied.get(name) {
                continue;
            }
            let before = row.kind.get(&new);
            if let Some(value) = setting.map(|it| &it.value).or(next.hidden.get(name)) {
                match self.with_value(&new, row, value) {
                    Ok(changed) => new = changed,
                    Err(reason) => {
                        if reported.get(name) != Some(&reason) {
                            tracing::warn!("this node cannot apply the cluster's {name}: {reason}");
                        }
                        next.unapplied.insert(name, reason);
                        continue;
                    }
                }
            }
            if let Some(setting) = setting {
                next.hidden.entry(name).or_insert(before);
                next.applied.insert(name, setting.clone());
            } else {
                next.hidden.remove(name);
                next.applied.remove(name);
            }
            rows.push(row);
        }
        run_hooks(&hooks, &rows, &old, &new)?;
        rows.iter().for_each(|row| next.log_change(row, &new));
        next.version = cluster.version;
        let mut overlay = self.overlay.lock();
        *overlay = next;
        if !rows.is_empty() {
            self.settings.store(Arc::new(new));
        }
        Ok(())
    }

    fn with_value(&self, old: &Settings, row: &Directive, value: &str) -> Result<Settings, String> {
        let mut new = old.clone();
        row.kind.set_at_run_time(&mut new, value)?;
        new.check()?;
        self.check_machine(row, &new)?;
        Ok(new)
    }

    /// The values in force that nodes compare, in the form of [`Directive::public`].
    pub fn compared(&self) -> StoreSettings {
        let (overlay, settings) = (self.overlay.lock(), self.load());
        let value = |row: &Directive| {
            let value = row.public(&row.kind.get(&settings)).to_owned();
            (row.name.to_owned(), value)
        };
        StoreSettings {
            version: overlay.version,
            values: directives::compared().map(value).collect(),
        }
    }

    /// The directives in which this node's configuration or machine conflicts with the settings of the cluster.
    pub fn conflicts(&self) -> Vec<(&'static str, Conflict)> {
        let overlay = self.overlay.lock();
        let conflict = |row: &Directive| Some((row.name, overlay.conflict(row)?));
        directives::compared().filter_map(conflict).collect()
    }
}

/// A value as CONFIG GET would show it, or why it is refused.
pub fn cluster_value(row: &Directive, value: &str) -> Result<String, String> {
    let mut settings = Settings::default();
    row.kind.set_at_run_time(&mut settings, value)?;
    Ok(row.kind.get(&settings))
}
