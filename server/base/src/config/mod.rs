//! The configuration: one table of directives, and the values in force.
//!
//! [`directives`] is the table. A row serves reading `tinykv.conf` and the command line, CONFIG GET, SET and REWRITE, and
//! the documentation. [`Settings`] holds the parsed values, one typed field per row that has a value.
//!
//! The values in force are one immutable [`Settings`] behind an atomic pointer. [`Config::load`] takes no lock and sees a consistent set of
//! values. CONFIG SET builds a changed copy and validates it as a whole ([`Config::prepare`]). The change takes effect here
//! ([`Config::apply`]), or on each node as a setting of the cluster ([`Config::adopt`]). Both let the components act on it
//! ([`Config::on_set`]), and then swap the pointer.
//!
//! | module | what it holds |
//! |---|---|
//! | [`directives`], [`memory`], [`defrag`], [`collections`], [`search`], [`series`], [`stats`], [`replication`], [`backup`], [`tls`], [`sharding`], `cluster` | the rows |
//! | `users` | the rows about users; `user` lines |
//! | `fields` | macros that tie a row to its field of [`Settings`] |
//! | [`accepted`], [`inert`] | rows that have no effect |
//! | [`key_events`], [`clients_limit`], [`announce`] | `notify-keyspace-events`; `maxmemory-clients`; the address for clients |
//! | `forms` | values with a form of their own: `save`, `client-output-buffer-limit` |
//! | [`kind`] | kinds of values: how each is read, checked and written |
//! | [`settings`] | the typed values, and their validation as a whole |
//! | [`peers`] | the list of `cluster-peers` |
//! | [`lines`] | redis.conf's lines: splitting into words and quoting |
//! | [`source`] | files, `include`, the command line |
//! | `settle`, `advice` | turns lines into values, and reports wrong and ignored lines; what to do about them |
//! | `text`, `include` | encodings and line ends of files; wildcards in `include` |
//! | `disposable` | the rules for `tinykv-test-server` |
//! | `overlay` | the settings of the cluster, on top of this node's own values |
//! | [`rewrite`] | CONFIG REWRITE |
//! | [`document`] | `tinykv.conf`, `--help` and the reference in `docs/configuration.md` |
//! | [`redis_only`] | Redis's directives that may stay in a file although they mean nothing here |

pub mod accepted;
mod advice;
pub mod announce;
pub mod backup;
pub mod clients_limit;
mod cluster;
pub mod collections;
pub mod defrag;
pub mod directives;
mod disposable;
pub mod document;
mod fields;
mod forms;
mod include;
pub mod inert;
pub mod key_events;
pub mod kind;
pub mod lines;
pub mod memory;
mod overlay;
pub mod peers;
pub mod redis_only;
pub mod replication;
pub mod rewrite;
pub mod search;
pub mod secrets;
pub mod series;
pub mod settings;
mod settle;
pub mod sharding;
pub mod source;
pub mod stats;
mod text;
pub mod tls;
mod users;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::{ArcSwap, Cache, Guard};
use parking_lot::Mutex;

use directives::Directive;
use kind::DirectiveKind;
use overlay::Overlay;
pub use overlay::{Conflict, cluster_value};
pub use peers::PeerAddress;
pub use rewrite::replace_file;
pub use settings::{AppendFsync, Limit, OutputLimits, Secret, Settings};

/// What to do instead of CONFIG SET.
const NEEDS_RESTART: &str =
    "a running server cannot change it: set it in the file or on the command line, and restart";

/// Called with the new values before they are in force; an error refuses the whole CONFIG SET.
pub type Hook = Box<dyn Fn(&Settings) -> Result<(), String> + Send + Sync>;

/// The configuration of a running node.
pub struct Config {
    settings: Arc<ArcSwap<Settings>>,
    /// Serializes writers; readers never wait for it.
    hooks: Mutex<Vec<(&'static str, Hook)>>,
    /// Like `hooks`, but they only test a value.
    checks: Mutex<Vec<(&'static str, Hook)>>,
    /// Changed only together with `settings`, under the lock of `hooks`.
    overlay: Mutex<Overlay>,
    file: Option<PathBuf>,
    notices: Vec<String>,
}

/// A cached handle to the newest values in force ([`Config::follow`]).
pub type CachedSettings = Cache<Arc<ArcSwap<Settings>>, Arc<Settings>>;

/// A valid CONFIG SET that is not in force yet.
pub struct Change {
    /// The directives that it may change, with their values as given.
    pub values: Vec<(&'static Directive, String)>,
    /// All values as they would be afterwards.
    pub after: Settings,
}

/// Why CONFIG SET did nothing. `Display` is Redis's reply, with its code.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// No directive has this name.
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// The directive exists, but the value is wrong or cannot be set now.
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")]
    Refused {
        /// The directive.
        name: &'static str,
        /// What to do instead.
        reason: String,
    },
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("settings", &self.load())
            .field("file", &self.file)
            .finish_non_exhaustive()
    }
}

impl Default for Config {
    /// The configuration of a node that is started without a file or arguments.
    fn default() -> Self {
        Self::new(Settings::default())
    }
}

impl Config {
    /// A configuration without a file, for tests and tools.
    pub fn new(settings: Settings) -> Self {
        Self::from_parts(settings, None, Vec::new())
    }

    fn from_parts(settings: Settings, file: Option<PathBuf>, notices: Vec<String>) -> Self {
        Self {
            settings: Arc::new(ArcSwap::from_pointee(settings)),
            hooks: Mutex::new(Vec::new()),
            checks: Mutex::new(Vec::new()),
            overlay: Mutex::default(),
            file,
            notices,
        }
    }

    /// The values in force. Lock-free; keep the guard short, or take [`Config::snapshot`].
    pub fn load(&self) -> Guard<Arc<Settings>> {
        self.settings.load()
    }

    /// The values in force, for frequent readers: each read costs one comparison until the values change.
    pub fn follow(&self) -> CachedSettings {
        Cache::new(Arc::clone(&self.settings))
    }

    /// The values in force, to keep.
    pub fn snapshot(&self) -> Arc<Settings> {
        self.settings.load_full()
    }

    /// Like [`Config::snapshot`], but waits for the end of a change whose hooks have run.
    pub fn settled(&self) -> Arc<Settings> {
        let _hooks = self.hooks.lock();
        self.snapshot()
    }

    /// The absolute path of the file that the node was started with. CONFIG REWRITE writes it.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// Notices for the operator about the file and the arguments, to be logged once logging works.
    pub fn notices(&self) -> &[String] {
        &self.notices
    }

    /// Registers a hook that runs when `name` is set at run time. The hook runs under the writers' lock, so it must not set anything.
    /// Its error means that it cannot act now. A value that it can never use needs [`Config::check_with`].
    ///
    /// # Panics
    /// When no directive has this name.
    pub fn on_set(
        &self,
        name: &str,
        hook: impl Fn(&Settings) -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.hooks.lock().push((known(name), Box::new(hook)));
    }

    /// Registers a test of whether this machine can use a new value of `name`. It must leave the old value in force.
    ///
    /// # Panics
    /// When no directive has this name.
    pub fn check_with(
        &self,
        name: &str,
        check: impl Fn(&Settings) -> Result<(), String> + Send + Sync + 'static,
    ) {
        self.checks.lock().push((known(name), Box::new(check)));
    }

    fn check_machine(&self, row: &Directive, new: &Settings) -> Result<(), String> {
        let checks = self.checks.lock();
        let mut concerned = checks.iter().filter(|(name, _)| *name == row.name);
        concerned.try_for_each(|(_, check)| check(new))
    }

    /// CONFIG GET: names and values of the directives whose name satisfies `matches`, in the table's order.
    ///
    /// A hidden directive matches only its exact name, which the caller passes in `exact`.
    pub fn get(
        &self,
        exact: &[&str],
        matches: impl Fn(&str) -> bool,
    ) -> Vec<(&'static str, String)> {
        let settings = self.load();
        let mut found = Vec::new();
        for directive in directives::with_inert() {
            for name in std::iter::once(&directive.name).chain(directive.aliases) {
                let named = exact.iter().any(|exact| exact.eq_ignore_ascii_case(name));
                if named || (!directive.is_hidden() && matches(name)) {
                    found.push((*name, directive.kind.get(&settings)));
                }
            }
        }
        found
    }

    /// CONFIG SET on this node alone: all pairs or none.
    pub fn set(&self, pairs: &[(&str, &str)]) -> Result<(), SetError> {
        self.apply(&self.prepare(pairs)?.values)
    }

    /// Validates the pairs of CONFIG SET, and changes nothing.
    pub fn prepare(&self, pairs: &[(&str, &str)]) -> Result<Change, SetError> {
        let old = self.snapshot();
        let mut values = resolve(pairs, &old)?;
        let after = changed(&old, &values)?;
        values.retain(|(row, _)| row.is_mutable());
        for (row, _) in &values {
            self.check_machine(row, &after)
                .map_err(|reason| refused(row, reason))?;
        }
        for (row, value) in &values {
            if matches!(row.kind, DirectiveKind::Inert(_)) {
                let reason = redis_only::unmet(row.name, std::slice::from_ref(value))
                    .unwrap_or("TinyKV does not use this directive");
                tracing::warn!("CONFIG SET {} has no effect: {reason}", row.name);
            }
        }
        Ok(Change { values, after })
    }

    /// Puts values of a [`Change`] in force on this node alone: all or none.
    pub fn apply(&self, values: &[(&'static Directive, String)]) -> Result<(), SetError> {
        let hooks = self.hooks.lock();
        let old = self.snapshot();
        let new = changed(&old, values)?;
        let rows: Vec<_> = values.iter().map(|(row, _)| *row).collect();
        run_hooks(&hooks, &rows, &old, &new)?;
        self.settings.store(Arc::new(new));
        Ok(())
    }
}

fn known(name: &str) -> &'static str {
    let row = directives::lookup(name).unwrap_or_else(|| panic!("no directive is named {name}"));
    row.name
}

/// A copy of `old` with these values, validated as a whole.
fn changed(old: &Settings, values: &[(&Directive, String)]) -> Result<Settings, SetError> {
    let mut new = old.clone();
    for (row, value) in values {
        row.kind
            .set_at_run_time(&mut new, value)
            .map_err(|reason| refused(row, reason))?;
        if row.is_confirmed() && row.kind.get(&new) != row.kind.get(old) {
            return Err(refused(row, NEEDS_RESTART.to_owned()));
        }
    }
    if let Some(first) = values.first() {
        new.check().map_err(|reason| {
            let named = values.iter().find(|(row, _)| reason.contains(row.name));
            refused(named.unwrap_or(first).0, reason)
        })?;
    }
    Ok(new)
}

/// Runs the hooks for a change of `rows`. If one refuses, the earlier hooks get the old values back.
fn run_hooks(
    hooks: &[(&'static str, Hook)],
    rows: &[&Directive],
    old: &Settings,
    new: &Settings,
) -> Result<(), SetError> {
    let concerned = || {
        hooks
            .iter()
            .filter(|(name, _)| rows.iter().any(|row| row.name == *name))
    };
    for (done, (name, hook)) in concerned().enumerate() {
        if let Err(reason) = hook(new) {
            for (name, hook) in concerned().take(done) {
                if let Err(again) = hook(old) {
                    tracing::error!("the old value of {name} could not be restored: {again}");
                }
            }
            return Err(SetError::Refused { name, reason });
        }
    }
    Ok(())
}

/// Finds every directive, and refuses any that may not be set.
fn resolve(
    pairs: &[(&str, &str)],
    in_force: &Settings,
) -> Result<Vec<(&'static Directive, String)>, SetError> {
    let mut targets = Vec::with_capacity(pairs.len());
    let mut first_refusal = None;
    for (at, (name, value)) in pairs.iter().enumerate() {
        let Some(directive) = directives::with_inert().find(|row| row.is_named(name)) else {
            return Err(SetError::Unknown((*name).to_owned()));
        };
        if !directive.is_mutable() && !directive.is_confirmed() {
            // Tools write back every value that they have read.
            if directive.kind.get(in_force) == *value {
                continue;
            }
            first_refusal
                .get_or_insert_with(|| refused(directive, "can't set immutable config".to_owned()));
        } else if pairs[..at]
            .iter()
            .any(|(other, _)| other.eq_ignore_ascii_case(name))
        {
            first_refusal
                .get_or_insert_with(|| refused(directive, "duplicate parameter".to_owned()));
        }
        targets.push((directive, (*value).to_owned()));
    }
    first_refusal.map_or(Ok(targets), Err)
}

fn refused(directive: &Directive, reason: String) -> SetError {
    SetError::Refused {
        name: directive.name,
        reason,
    }
}

#[cfg(test)]
mod tests;
