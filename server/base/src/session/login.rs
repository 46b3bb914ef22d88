//! The user of a connection, kept up to date while users change.

use std::sync::Arc;

use super::Session;
use crate::acl::{CommandDirectory, PasswordHash, User, Users};
use crate::notify::pubsub::Space;

/// The user that a connection is logged in as.
pub struct Login {
    /// The user, as of `version`.
    pub user: Arc<User>,
    version: u64,
    /// Set until the users that accepted the login are known to be the newest. Holds the password, if one was given.
    provisional: Option<Option<PasswordHash>>,
}

impl Login {
    pub(super) fn new(users: &Users, user: &Arc<User>, password: Option<PasswordHash>) -> Self {
        Self {
            user: Arc::clone(user),
            version: users.version(),
            provisional: Some(password),
        }
    }

    /// The version of the users that `user` is from.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether [`Session::follow_users`] has something to do.
    #[inline]
    pub fn is_outdated(&self, directory: &CommandDirectory) -> bool {
        self.version != directory.version()
    }

    /// Confirms that the newest users accepted the login. From now on it survives a change of the password, as in Redis.
    #[inline]
    pub fn confirm(&mut self) {
        self.provisional = None;
    }
}

impl Session {
    /// Logs in as the user `name`. False if the password is wrong, or the user is unknown or disabled.
    pub fn log_in(
        &mut self,
        users: &Users,
        requirepass: &str,
        name: &[u8],
        password: Option<&[u8]>,
    ) -> bool {
        let password = password.map(PasswordHash::of);
        let user = users.get(name).filter(|user| {
            users
                .with_requirepass(user, requirepass)
                .accepts(password.as_ref())
        });
        if let Some(user) = user {
            self.set_login(Login::new(users, user, password), true);
            self.client.set_users_version(users.version());
        }
        user.is_some()
    }

    fn set_login(&mut self, login: Login, authenticated: bool) {
        self.client.names.write().user = login.user.name().clone();
        (self.login, self.authenticated) = (login, authenticated);
    }

    /// Adopts the newest permissions. The connection closes if its user is gone, or may no longer receive what it listens to.
    #[cold]
    pub fn follow_users(&mut self, directory: &CommandDirectory, requirepass: &str) {
        let users = directory.newest();
        let password = self.login.provisional.as_ref().map(Option::as_ref);
        let user = users.successor(&self.login.user);
        self.closing |= user.is_none();
        match user.filter(|user| {
            password
                .is_none_or(|password| users.with_requirepass(user, requirepass).accepts(password))
        }) {
            Some(user) => {
                self.closing |= !self.may_listen(directory, user);
                (self.login.user, self.login.version) = (Arc::clone(user), users.version())
            }
            None => {
                self.set_login(Login::new(&users, users.default_user(), None), false);
                self.closing |= !self.may_listen(directory, &self.login.user);
            }
        }
        if !self.closing {
            self.client.set_users_version(users.version());
        }
    }

    /// Whether the newest users close this connection. Used by a waiting command, which cannot change the session meanwhile.
    pub fn is_to_close(&self, directory: &CommandDirectory) -> bool {
        self.login.is_outdated(directory)
            && !directory
                .newest()
                .successor(&self.login.user)
                .is_some_and(|user| self.may_listen(directory, user))
    }

    /// Whether the connection may go on receiving what it has not asked for again, if its user becomes `user`. This is the one rule for
    /// all that a node pushes: messages, invalidations, MONITOR, and the stream for a replica.
    fn may_listen(&self, directory: &CommandDirectory, user: &User) -> bool {
        let (is_monitor, is_tracking) = (self.monitor.is_some(), self.tracks.mode.is_some());
        let is_replica = self.client.is_replica();
        if !self.authenticated {
            return !is_monitor && !is_tracking && !is_replica && self.subscriptions.is_empty();
        }
        let allows = |args: &[&[u8]]| directory.allows(user, args, self.db);
        let may_hear = |space: Space| {
            let (command, names) = (
                space.subscribed().as_bytes(),
                self.subscriptions.names(space),
            );
            names.iter().all(|name| allows(&[command, name]))
        };
        // Invalidations name keys that were read earlier, or any key with a prefix.
        let may_track = || {
            allows(&[b"client", b"tracking", b"on"])
                && (std::ptr::eq(user, &*self.login.user)
                    || directory.keeps_reads(&self.login.user, user))
        };
        user.is_unrestricted()
            || (!is_monitor || allows(&[b"monitor"]))
                && (!is_tracking || may_track())
                && (!is_replica || allows(&[b"psync"]) || allows(&[b"sync"]))
                && Space::ALL.into_iter().all(may_hear)
    }
}
