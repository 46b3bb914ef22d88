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
            user.with_requirepass(requirepass)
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
            password.is_none_or(|password| user.with_requirepass(requirepass).accepts(password))
        }) {
            Some(user) => {
                (self.login.user, self.login.version) = (Arc::clone(user), users.version())
            }
            None => self.set_login(Login::new(&users, users.default_user(), None), false),
        }
        self.closing |= !self.may_listen(directory, &self.login.user);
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

    fn may_listen(&self, directory: &CommandDirectory, user: &User) -> bool {
        const MONITOR: &[&[u8]] = &[b"monitor"];
        if !self.authenticated {
            return self.monitor.is_none()
                && self.subscriptions.is_empty()
                && self.tracks.mode.is_none();
        }
        let may_monitor = || {
            directory
                .command(MONITOR)
                .is_some_and(|command| user.check(command, MONITOR, self.db).is_ok())
        };
        let may_hear = |space| {
            let names = self.subscriptions.names(space);
            names
                .iter()
                .all(|name| user.allows_channel(name, space == Space::Patterns))
        };
        (self.monitor.is_none() || may_monitor()) && Space::ALL.into_iter().all(may_hear)
    }
}
