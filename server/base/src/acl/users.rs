//! All users at one version.
//!
//! `requirepass` is the password of `default` for as long as that user has `nopass`. Each node uses its own, until one of them changes it.
//! From then on the users carry its hash.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use commands::error::{CommandError, CommandResult};
use keyspace::dataset::StoredUsers;
use keyspace::shared_map::SharedMap;

use super::definitions::Marks;
use super::error::RuleError;
use super::orders::CompletedOrders;
use super::roles::Roles;
use super::selector::{ChannelsDefault, words};
use super::user::{Origin, PasswordHash, User};

/// The user of a connection that has not sent AUTH. It always exists.
pub const DEFAULT_USER: &[u8] = b"default";

/// The most users, and the most bytes of their names, passwords and rules. One entry carries all of them to a new Region.
const MAX_USERS: usize = 100_000;
const MAX_RULE_BYTES: usize = 32 << 20;

/// One version of the table of users. A clone costs O(1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Users {
    /// 0: these users are not replicated.
    version: u64,
    by_name: SharedMap<Bytes, Arc<User>>,
    rule_bytes: usize,
    pub(super) done: CompletedOrders,
    pub(super) marks: Arc<Marks>,
}

impl Default for Users {
    fn default() -> Self {
        Self::of(0, [])
    }
}

impl Users {
    fn of(version: u64, users: impl IntoIterator<Item = User>) -> Self {
        let mut all = Self {
            version,
            by_name: SharedMap::default(),
            rule_bytes: 0,
            done: CompletedOrders::default(),
            marks: Arc::default(),
        };
        all.insert(User::unrestricted(DEFAULT_USER));
        users.into_iter().for_each(|user| all.insert(user));
        all
    }

    pub(super) fn insert(&mut self, user: User) {
        if !self.marks.take_in(user.name()) && !self.done.take_in(user.name()) {
            self.rule_bytes += user.rule_bytes();
            let replaced = self.by_name.insert(user.name().clone(), Arc::new(user));
            self.rule_bytes -= replaced.map_or(0, |it| it.rule_bytes());
        }
    }

    /// Builds users from lines, each with a name and its rules. Returns every mistake with the label of its line.
    pub fn of_lines<'w, L>(
        lines: impl IntoIterator<Item = (L, Vec<&'w [u8]>)>,
        channels: ChannelsDefault,
    ) -> Result<Self, Vec<(L, RuleError)>> {
        Self::with_roles(lines, &Roles::default(), channels)
    }

    fn with_roles<'w, L>(
        lines: impl IntoIterator<Item = (L, Vec<&'w [u8]>)>,
        roles: &Roles,
        channels: ChannelsDefault,
    ) -> Result<Self, Vec<(L, RuleError)>> {
        let (mut users, mut mistakes) = (BTreeMap::new(), Vec::new());
        for (label, words) in lines {
            let (&name, rules) = words.split_first().unwrap_or((&(b"" as &[u8]), &[]));
            match roles.user(name, rules, channels, Origin::Given) {
                Ok(user) if users.contains_key(name) => {
                    mistakes.push((label, RuleError::Duplicate(user.display_name().into())))
                }
                Ok(user) => drop(users.insert(name, user)),
                Err(error) => mistakes.push((label, error)),
            }
        }
        if mistakes.is_empty() {
            Ok(Self::of(0, users.into_values()))
        } else {
            Err(mistakes)
        }
    }

    /// Reads an ACL file. The error names every wrong line.
    pub fn of_file(path: &str, channels: ChannelsDefault) -> Result<Self, String> {
        let text = std::fs::read(path)
            .map_err(|error| format!("Error loading ACLs, opening file '{path}': {error}"))?;
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
        let (mut lines, mut roles, mut mistakes) = (Vec::new(), Roles::default(), Vec::new());
        let describe = |(number, error): (usize, RuleError)| {
            format!("{path}:{number}: {}", error.without_secrets())
        };
        for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
            let mut words = words(line);
            match words.next() {
                None | Some([b'#', ..]) => {}
                Some(b"user") => lines.push((number, words.collect())),
                Some(b"role") => {
                    let name = words.next().unwrap_or_default();
                    let outcome =
                        roles.define(name, &Vec::from_iter(words), channels, Origin::Given);
                    mistakes.extend(outcome.err().map(|error| describe((number, error))));
                }
                Some(_) => mistakes.push(format!(
                    "{path}:{number} should start with user keyword followed by the username"
                )),
            }
        }
        match Self::with_roles(lines, &roles, channels) {
            Ok(users) if mistakes.is_empty() => return Ok(users),
            Ok(_) => {}
            Err(wrong) => mistakes.extend(wrong.into_iter().map(describe)),
        }
        Err(mistakes.join(". "))
    }

    /// Reads a table that has all replicated users.
    pub fn decode(stored: &StoredUsers) -> storage::Result<Self> {
        let users = Self::default().after(stored)?;
        users.ok_or_else(|| corrupt(stored))
    }

    /// The users of the version of `stored`. `None` if it has only the changes since another version than this one.
    pub fn after(&self, stored: &StoredUsers) -> storage::Result<Option<Self>> {
        let mut users = match stored.base() {
            None => Self::default(),
            Some(base) if base == self.version => self.clone(),
            Some(_) => return Ok(None),
        };
        users.version = stored.version;
        for (name, line) in stored.lines() {
            match line {
                Some(line) => users.insert(User::decode(line).ok_or_else(|| corrupt(stored))?),
                None => _ = users.remove(name),
            }
        }
        Ok(Some(users))
    }

    /// The replicated form of the changes since `before`. It has all users if
    /// those of `before` are not replicated, or if a mark has changed.
    pub fn encode_since(&self, before: &Self) -> StoredUsers {
        if before.version == 0 || self.done != before.done || self.marks != before.marks {
            return self.encode();
        }
        let changes = self.by_name.changes_since(&before.by_name);
        let lines = changes.map(|(name, user)| (&name[..], user.map(|it| it.encode())));
        StoredUsers::of_changes(before.version, self.version, lines)
    }

    /// The names of the users that differ from those in `before`.
    pub(super) fn changed_since(&self, before: &Self) -> Vec<Bytes> {
        let changes = self.by_name.changes_since(&before.by_name);
        changes.map(|(name, _)| name.clone()).collect()
    }

    /// The users that a table adds or may have changed.
    pub fn named_in<'a>(&'a self, stored: &'a StoredUsers) -> impl Iterator<Item = &'a Arc<User>> {
        stored.lines().filter_map(|(name, _)| self.get(name))
    }

    /// Rejects users that have grown since `before`, and exceed a limit.
    pub fn check_limits(&self, before: &Self) -> CommandResult {
        if self.by_name.len() <= MAX_USERS.max(before.by_name.len())
            && self.rule_bytes <= MAX_RULE_BYTES.max(before.rule_bytes)
        {
            return Ok(());
        }
        Err(CommandError::reply(format!(
            "ERR too many users: the limit is {MAX_USERS} users or {} MB of rules. Remove some with ACL DELUSER",
            MAX_RULE_BYTES >> 20
        )))
    }

    /// The replicated form: one line for each user.
    pub fn encode(&self) -> StoredUsers {
        let lines: Vec<_> = self
            .iter()
            .map(|user| user.encode())
            .chain(self.done.encode())
            .chain(self.marks.encode())
            .collect();
        StoredUsers {
            version: self.version,
            table: lines.join(&b'\n').into(),
        }
    }

    /// The number of replicated changes so far.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// All users, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Arc<User>> {
        self.by_name.iter().map(|(_, user)| user)
    }

    /// The user of this name.
    pub fn get(&self, name: &[u8]) -> Option<&Arc<User>> {
        self.by_name.get(name)
    }

    /// The user `default`.
    pub fn default_user(&self) -> &Arc<User> {
        self.get(DEFAULT_USER).expect("it cannot be removed")
    }

    /// The present state of a user from an earlier version. `None` if it was deleted, even if the name is in use again.
    pub fn successor(&self, earlier: &User) -> Option<&Arc<User>> {
        self.get(earlier.name())
            .filter(|user| user.created == earlier.created)
    }

    /// The present state of the user that had this name in an earlier `version`. An empty name is `default`. `None` if it was deleted.
    pub fn since(&self, name: &[u8], version: u64) -> Option<&Arc<User>> {
        match name {
            [] => Some(self.default_user()),
            name => self.get(name).filter(|user| user.created <= version),
        }
    }

    /// The user that a request names. A deleted one may do nothing.
    pub fn of_request(&self, name: &[u8]) -> Arc<User> {
        match self.get(name) {
            Some(user) => Arc::clone(user),
            // Until users are replicated, only unrestricted ones get to run scripts.
            None if name.is_empty() || self.version == 0 => Arc::clone(self.default_user()),
            None => Arc::new(User::new(name, ChannelsDefault::None)),
        }
    }

    /// Whether clients are served without AUTH.
    pub fn is_open(&self, requirepass: &str) -> bool {
        self.with_requirepass(self.default_user(), requirepass)
            .accepts(None)
    }

    /// A user as a node with this `requirepass` sees it.
    pub fn with_requirepass<'u>(&self, user: &'u User, requirepass: &str) -> Cow<'u, User> {
        let mut user = Cow::Borrowed(user);
        let own = || PasswordHash::of_requirepass(requirepass);
        if user.name() == DEFAULT_USER
            && user.passwords.is_none()
            && let Some(hash) = self.marks.requirepass.clone().unwrap_or_else(own)
        {
            user.to_mut().passwords = Some(vec![hash]);
        }
        user
    }

    /// ACL SETUSER.
    pub fn set(
        &mut self,
        name: &[u8],
        rules: &[&[u8]],
        channels: ChannelsDefault,
        requirepass: &str,
    ) -> Result<(), RuleError> {
        if CompletedOrders::is_mark(name) {
            return Err(RuleError::BadName);
        }
        let adds_or_removes_password = rules
            .iter()
            .any(|rule| matches!(rule.first(), Some(b'>' | b'<' | b'#' | b'!')));
        let user = match self.get(name) {
            Some(user) if adds_or_removes_password => {
                self.with_requirepass(user, requirepass).into_owned()
            }
            Some(user) => User::clone(user),
            None => self.stamped(User::new(name, channels)),
        };
        self.insert(user.with_rules(rules, channels, Origin::Given)?);
        Ok(())
    }

    /// Deletes a user other than `default`. True if there was one.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        if name != DEFAULT_USER
            && let Some(removed) = self.by_name.remove(name)
        {
            self.rule_bytes -= removed.rule_bytes();
            return true;
        }
        false
    }

    /// ACL LOAD. Users whose names stay keep their connections.
    pub fn replace_all(&mut self, others: &Self) {
        let users = others.iter().map(|user| self.stamped(User::clone(user)));
        let replaced = Self::of(self.version, users);
        (self.by_name, self.rule_bytes) = (replaced.by_name, replaced.rule_bytes);
    }

    /// Gives a user the identity of the existing user of that name, or else a new identity.
    pub(super) fn stamped(&self, mut user: User) -> User {
        user.created = self
            .get(user.name())
            .map_or(self.version + 1, |known| known.created);
        user
    }
}

/// Joins the words of each selector that ends with a rule about commands, as ACL SAVE writes it. Otherwise a pattern that ends with a
/// parenthesis would end the selector.
pub(super) fn with_whole_selectors(mut words: &[&[u8]]) -> Vec<Vec<u8>> {
    let mut rules = Vec::new();
    while let Some((first, rest)) = words.split_first() {
        let inside = rest
            .iter()
            .take_while(|word| first.starts_with(b"(") && !word.starts_with(b"("));
        let last = (1..)
            .zip(inside)
            .filter(|(_, word)| matches!(word, [b'+' | b'-', .., b')']))
            .last();
        let (rule, rest) = words.split_at(last.map_or(1, |(at, _)| at + 1));
        rules.push(rule.join(&b' '));
        words = rest;
    }
    rules
}

fn corrupt(stored: &StoredUsers) -> storage::Error {
    storage::Error::corrupt("users", format!("version {}", stored.version))
}
