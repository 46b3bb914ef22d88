//! The users that this node knows now.
//!
//! Connections get the newest users, which may come from the leader before this node has applied them. Scripts in an entry get the users of
//! their Region as of that entry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use commands::docs;
use commands::spec::Flags;
use keyspace::dataset::StoredUsers;
use parking_lot::Mutex;
use storage::ids::DbIndex;
use storage::level::{EXACT_PERMISSIONS, Level, NEWEST, TRANSACTIONS};
use tokio::sync::watch;

use super::log::AclLog;
use super::names::exists_anywhere;
use super::profile::Profile;
use super::selector::Selector;
use super::user::User;
use super::users::Users;

/// The newest known users, the commands' profiles, and the log of refusals.
#[derive(Debug, Default)]
pub struct CommandDirectory {
    newest: watch::Sender<Arc<Users>>,
    /// The version of `newest`, for connections that check it before every command.
    version: AtomicU64,
    /// The change that led to `newest`, unless that came as a whole. Another node is usually only this far behind.
    last_change: Mutex<Option<StoredUsers>>,
    /// By the commands' own names, whatever `rename-command` says.
    commands: BTreeMap<&'static str, Profile>,
    /// The profiles that differ below [`EXACT_PERMISSIONS`].
    former: BTreeMap<&'static str, Profile>,
    /// The refusals, for ACL LOG.
    pub log: AclLog,
    /// Why a [`StartupOrder`](super::StartupOrder) given at this start was not carried out, and what to do.
    pub refused_order: OnceLock<String>,
}

impl CommandDirectory {
    /// The `configured` users apply until there are replicated ones.
    pub fn new(configured: Users, commands: impl IntoIterator<Item = Profile>) -> Self {
        let named = |command: Profile| (command.spec.name, command);
        let commands: BTreeMap<_, _> = commands.into_iter().map(named).collect();
        Self {
            newest: watch::Sender::new(Arc::new(configured)),
            former: commands
                .values()
                .filter_map(Profile::former)
                .map(named)
                .collect(),
            commands,
            ..Self::default()
        }
    }

    /// Adopts committed users, unless newer ones are known. They were read from `stored`.
    pub fn learn(&self, users: Arc<Users>, stored: &StoredUsers) {
        self.newest.send_if_modified(|known| {
            let is_newer = users.version() > known.version();
            if is_newer {
                warn_of_unknown_names(known, users.named_in(stored));
                *self.last_change.lock() = stored.base().map(|_| stored.clone());
                self.version.store(users.version(), Ordering::Release);
                *known = users;
            }
            is_newer
        });
    }

    /// Adopts committed users or changes, unless newer ones are known. Returns false if the changes are since a version that it lacks.
    pub fn learn_stored(&self, stored: &StoredUsers) -> storage::Result<bool> {
        let known = self.newest();
        if stored.version > known.version()
            && let Some(users) = known.after(stored)?
        {
            self.learn(Arc::new(users), stored);
        }
        Ok(self.version() >= stored.version)
    }

    /// What a node that has this version lacks, if anything.
    pub fn newer_than(&self, version: u64) -> Option<StoredUsers> {
        let newest = self.newest();
        let change = self.last_change().filter(|it| it.base() == Some(version));
        (newest.version() > version).then(|| change.unwrap_or_else(|| newest.encode()))
    }

    /// The change that led to the newest users. `None` if they came as a whole.
    pub fn last_change(&self) -> Option<StoredUsers> {
        self.last_change.lock().clone()
    }

    /// The users for connections.
    pub fn newest(&self) -> Arc<Users> {
        Arc::clone(&self.newest.borrow())
    }

    /// The version of [`Self::newest`].
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Notifies when [`Self::newest`] changes.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Users>> {
        self.newest.subscribe()
    }

    /// Whether `user` may run a request. False for an unknown command.
    pub fn allows(&self, user: &User, args: &[&[u8]], db: DbIndex) -> bool {
        (self.command(args)).is_some_and(|command| user.check(command, args, db).is_ok())
    }

    /// Whether `after` may still read everything that `before` could.
    pub fn keeps_reads(&self, before: &User, after: &User) -> bool {
        let reads = || {
            self.commands
                .values()
                .filter(|it| it.spec.flags.has(Flags::READONLY))
        };
        let is_kept = |old: &Selector| {
            after
                .selectors()
                .iter()
                .any(|new| new.keeps_reads(old, reads()))
        };
        after.is_unrestricted() || before.selectors().iter().all(is_kept)
    }

    /// The command or subcommand that a request asks for.
    pub fn command(&self, args: &[&[u8]]) -> Option<&Profile> {
        self.command_at(args, NEWEST)
    }

    /// Finds a request's command or subcommand, among the subcommands that all members know at this level.
    pub fn command_at(&self, args: &[&[u8]], level: Level) -> Option<&Profile> {
        let find = |words: &[&[u8]]| {
            let name = words.join(&b'|').to_ascii_lowercase();
            let name = std::str::from_utf8(&name).ok()?;
            let former = self.former.get(name).filter(|_| level < EXACT_PERMISSIONS);
            former.or_else(|| self.commands.get(name))
        };
        let command = find(args.get(..1)?)?;
        let is_known =
            |it: &&Profile| docs::level_of(it.spec.name) <= Some(level.max(TRANSACTIONS));
        let subcommand = args.get(..2).and_then(find).filter(is_known);
        Some(subcommand.unwrap_or(command))
    }
}

/// Logs the names in each changed user's rules that no server has. Stored rules may have them, and a typo leaves a command allowed.
fn warn_of_unknown_names<'u>(before: &Users, after: impl Iterator<Item = &'u Arc<User>>) {
    for user in after {
        let selectors = user.selectors();
        let names = selectors.iter().flat_map(Selector::unknown_names);
        let names: Vec<_> = names.filter(|name| !exists_anywhere(name)).collect();
        if !names.is_empty()
            && before
                .get(user.name())
                .is_none_or(|old| old.selectors() != selectors)
        {
            tracing::warn!(
                "the rules of user {} forbid commands that do not exist here: {}. They are kept, but check their spelling",
                user.name().escape_ascii(),
                names.join(", ")
            );
        }
    }
}
