//! What an edit of a node's `aclfile`, `user` lines or `requirepass` does to the replicated users.
//!
//! The files of the nodes are often outdated, so a node never applies its files as a whole. It compares them with the [`Definitions`] that
//! it last loaded, and applies only what was edited.
//!
//! Operators make the same edit on every node, and restart the nodes at different times. In between, access may be revoked again. So the
//! users carry [`Marks`] of the edits that were applied, and a node skips an edit that another node has applied since it last loaded its files.
//!
//! Operators also change a user by a command, and then copy that into the files. So a command marks the definitions and passwords that it
//! replaces, and an edit does not bring those back.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use keyspace::dataset::StoredUsers;
use sha2::{Digest, Sha256};

use super::orders::MARK;
use super::selector::ChannelsDefault;
use super::user::{PasswordHash, User};
use super::users::{DEFAULT_USER, Users};

/// The most edits that the users remember. Beyond it the oldest are forgotten, and a node that restarts late applies them again.
const MAX_EDITS: usize = 4096;

/// Stored like the marks of orders, under the node id 0, which no node has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Marks {
    /// The `requirepass` of the whole cluster, which overrides that of each node. `Some(None)` is an empty one.
    pub(super) requirepass: Option<Option<PasswordHash>>,
    /// The digest of each applied definition, after the version of the users that it has led to.
    edits: BTreeSet<(u64, String)>,
}

impl Marks {
    /// Adds the mark that this user name encodes. False if it is not such a mark.
    pub(super) fn take_in(self: &mut Arc<Self>, name: &[u8]) -> bool {
        let mut take = || {
            let mark = str::from_utf8(name).ok()?.strip_prefix(MARK)?;
            match mark.strip_prefix("0:")?.split_once(':')? {
                ("requirepass", hash) => Arc::make_mut(self).requirepass = Some(parse_hash(hash)?),
                (version, digest) => {
                    let edit = (version.parse().ok()?, digest.to_owned());
                    Arc::make_mut(self).edits.insert(edit);
                }
            }
            Some(())
        };
        take().is_some()
    }

    pub(super) fn encode(&self) -> impl Iterator<Item = Vec<u8>> {
        let requirepass =
            (self.requirepass.iter()).map(|it| format!("requirepass:{}", digits(it.as_ref())));
        let edits = (self.edits.iter()).map(|(version, digest)| format!("{version}:{digest}"));
        let names = requirepass.chain(edits).map(|it| format!("{MARK}0:{it}"));
        names.map(|name| User::new(name.as_bytes(), ChannelsDefault::None).encode())
    }
}

fn digits(hash: Option<&PasswordHash>) -> impl fmt::Display {
    hash.map_or(&[][..], PasswordHash::as_bytes).escape_ascii()
}

/// Reads what [`digits`] wrote.
fn parse_hash(digits: &str) -> Option<Option<PasswordHash>> {
    match digits {
        "" => Some(None),
        _ => PasswordHash::parse(digits.as_bytes()).ok().map(Some),
    }
}

fn digest(definition: &[u8]) -> String {
    hex::encode(&Sha256::digest(definition)[..16])
}

/// What the mark of a revoked password is made of.
fn login(user: &User, password: &PasswordHash) -> Vec<u8> {
    [password.as_bytes(), user.name()].concat()
}

/// The passwords that `user` has, and `other` lacks.
fn further_passwords<'u>(
    user: &'u User,
    other: Option<&'u Arc<User>>,
) -> impl Iterator<Item = &'u PasswordHash> {
    let known = other.and_then(|it| it.passwords()).unwrap_or_default();
    let own = user.passwords().unwrap_or_default();
    own.iter().filter(move |it| !known.contains(it))
}

/// The users and the `requirepass` in a node's files.
#[derive(Clone, Debug)]
pub struct Definitions {
    /// The `aclfile`, or the `user` lines.
    pub users: Users,
    requirepass: Option<PasswordHash>,
    /// The version of the replicated users that the node knew when it loaded them.
    pub version: u64,
}

/// A definition in a node's files that is not in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// This user has other rules or passwords, or exists on one side only.
    User(Bytes),
    /// The user `default` does not accept the node's `requirepass`.
    Requirepass,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user {}", name.escape_ascii()),
            Self::Requirepass => f.write_str("requirepass"),
        }
    }
}

impl Definitions {
    /// The definitions of a configuration.
    pub fn new(users: Users, requirepass: &str, version: u64) -> Self {
        Self {
            users,
            requirepass: PasswordHash::of_requirepass(requirepass),
            version,
        }
    }

    /// A line with the version and the hash of `requirepass`, then a line for each user.
    pub fn encode(&self) -> Vec<u8> {
        let head = format!("{} {}", self.version, digits(self.requirepass.as_ref()));
        let users = self.users.iter().map(|user| user.encode());
        Vec::from_iter(std::iter::once(head.into_bytes()).chain(users)).join(&b'\n')
    }

    /// Reads what [`Self::encode`] wrote.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (head, table) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')?);
        let (version, requirepass) = str::from_utf8(head).ok()?.split_once(' ')?;
        let table = Bytes::copy_from_slice(table);
        Some(Self {
            users: Users::decode(&StoredUsers { version: 0, table }).ok()?,
            requirepass: parse_hash(requirepass)?,
            version: version.parse().ok()?,
        })
    }

    /// Whether anything was edited since `before`.
    pub fn is_edit_of(&self, before: &Self) -> bool {
        self.requirepass != before.requirepass
            || self.users.iter().len() != before.users.iter().len()
            || edited(&before.users, &self.users).next().is_some()
    }

    /// The definitions that are not in force in `users`. With `lists_all`, any further user counts too. Without a line for `default`,
    /// that user counts only if it was edited since `before`.
    pub fn differences(
        &self,
        before: &Self,
        users: &Users,
        requirepass: &str,
        lists_all: bool,
    ) -> Vec<Difference> {
        let default = self.users.default_user();
        let defines_default = !default.has_rules_of(&User::unrestricted(DEFAULT_USER))
            || !default.has_rules_of(before.users.default_user())
            || (self.requirepass.is_none() && before.requirepass.is_some());
        let defined = (self.users.iter()).filter(|it| it.name() != DEFAULT_USER || defines_default);
        let further = (users.iter()).filter(|it| lists_all && self.users.get(it.name()).is_none());
        let names = defined.chain(further).map(|it| it.name().clone());
        let all = names.map(Difference::User).chain([Difference::Requirepass]);
        all.filter(|it| self.has(it, users, requirepass)).collect()
    }

    /// Whether the difference still exists.
    pub fn has(&self, difference: &Difference, users: &Users, requirepass: &str) -> bool {
        match difference {
            Difference::User(name) => match (self.users.get(name), users.get(name)) {
                (Some(defined), Some(user)) => !(self.users.with_requirepass(defined, requirepass))
                    .has_rules_of(&users.with_requirepass(user, requirepass)),
                (defined, user) => defined.is_some() || user.is_some(),
            },
            Difference::Requirepass => {
                let default = users.with_requirepass(users.default_user(), requirepass);
                let is_known = |hash| default.passwords().is_some_and(|all| all.contains(&hash));
                default.is_enabled()
                    && !PasswordHash::of_requirepass(requirepass).is_none_or(is_known)
            }
        }
    }
}

/// The users of `now` that `before` lacks, or defines otherwise.
fn edited<'a>(before: &'a Users, now: &'a Users) -> impl Iterator<Item = &'a Arc<User>> {
    let is_same = |user: &User| (before.get(user.name())).is_some_and(|it| it.has_rules_of(user));
    now.iter().filter(move |user| !is_same(user))
}

impl Users {
    /// Applies the edits from `before` to `now`. A client without a password never gains a login by them: a node that is started without
    /// its configuration must not open the whole cluster.
    pub fn apply_edits(&mut self, before: &Definitions, now: &Definitions, is_cluster: bool) {
        let (old, marks) = (Arc::clone(self.default_user()), Arc::clone(&self.marks));
        let later = marks.edits.iter().filter(|it| it.0 > before.version);
        let applied: BTreeSet<_> = later.map(|(_, digest)| digest).collect();
        let is_new = |definition: &[u8]| !is_cluster || !applied.contains(&digest(definition));
        for user in before.users.iter() {
            if now.users.get(user.name()).is_none() {
                self.remove(user.name());
            }
        }
        for user in edited(&before.users, &now.users).filter(|it| is_new(&it.describe())) {
            let former = before.users.get(user.name());
            match further_passwords(user, former).all(|it| is_new(&login(user, it))) {
                true => self.merge(former, user),
                false => self.merge_outdated(former, user),
            }
            if is_cluster {
                self.mark_edit(&user.describe());
            }
        }
        let has_own_passwords = now.users.default_user().passwords().is_some();
        match (&before.requirepass, &now.requirepass) {
            (was, Some(hash)) if *was != now.requirepass && is_new(hash.as_bytes()) => {
                self.share_requirepass(Some(hash), is_cluster);
                if !has_own_passwords {
                    self.replace_default_passwords(Some(hash));
                }
            }
            (Some(was), None) if !has_own_passwords => self.edit_default(|default| {
                if let Some(all) = default.passwords.as_mut().filter(|all| all.len() > 1) {
                    all.retain(|hash| hash != was);
                }
            }),
            _ => {}
        }
        if self.default_user().accepts(None) && !old.accepts(None) {
            // Other nodes may have no `requirepass`.
            match (self.marks.requirepass.clone()).unwrap_or_else(|| now.requirepass.clone()) {
                Some(hash) => self.edit_default(|default| default.passwords = Some(vec![hash])),
                None => self.edit_default(|default| default.take_login_of(&old)),
            }
        }
    }

    /// Applies the edit of one user. What the edit leaves alone stays as it is in force, because it may have been revoked.
    fn merge(&mut self, before: Option<&Arc<User>>, now: &User) {
        let user = match (before, self.get(now.name())) {
            (Some(before), Some(in_force)) => in_force.with_edit(before, now),
            (Some(before), None) if before.passwords == now.passwords => return,
            _ => self.stamped(now.clone()),
        };
        self.insert(user);
    }

    /// Applies an edit that adds a password which was revoked since. The edit may only take passwords away.
    fn merge_outdated(&mut self, before: Option<&Arc<User>>, now: &Arc<User>) {
        let Some((before, in_force)) = before.zip(self.get(now.name())) else {
            return;
        };
        let removed = Vec::from_iter(further_passwords(before, Some(now)));
        let mut user = in_force.with_edit(before, now);
        user.passwords.clone_from(&in_force.passwords);
        if let Some(passwords) = &mut user.passwords {
            passwords.retain(|it| !removed.contains(&it));
        }
        self.insert(user);
    }

    /// Records the definitions and passwords of `before` that this change has replaced.
    pub fn mark_replaced(&mut self, before: &Self) {
        for name in self.changed_since(before) {
            let Some(replaced) = before.get(&name) else {
                continue;
            };
            let revoked = further_passwords(replaced, self.get(&name));
            let logins = Vec::from_iter(revoked.map(|it| login(replaced, it)));
            for definition in logins.into_iter().chain([replaced.describe()]) {
                self.mark_edit(&definition);
            }
        }
    }

    /// Records that this change applies the edits from `before` to `now`, so that no other node applies them later.
    pub fn mark_edits(&mut self, before: &Self, now: &Self) {
        edited(before, now).for_each(|user| self.mark_edit(&user.describe()));
    }

    fn mark_edit(&mut self, definition: &[u8]) {
        let edit = (self.version() + 1, digest(definition));
        let edits = &mut Arc::make_mut(&mut self.marks).edits;
        edits.insert(edit);
        if edits.len() > MAX_EDITS {
            edits.pop_first();
        }
    }

    /// CONFIG SET requirepass. As in Redis, it replaces all passwords of `default`. A single node replicates nothing unless it must.
    pub fn set_requirepass(&mut self, requirepass: &str, is_cluster: bool) {
        let hash = PasswordHash::of_requirepass(requirepass);
        self.share_requirepass(hash.as_ref(), is_cluster);
        self.replace_default_passwords(hash.as_ref());
    }

    /// Makes this the `requirepass` of all nodes.
    pub(super) fn share_requirepass(&mut self, hash: Option<&PasswordHash>, is_cluster: bool) {
        if is_cluster || self.marks.requirepass.is_some() {
            Arc::make_mut(&mut self.marks).requirepass = Some(hash.cloned());
            hash.inspect(|hash| self.mark_edit(hash.as_bytes()));
        }
    }

    /// Does nothing while each node's own `requirepass` is in force.
    fn replace_default_passwords(&mut self, hash: Option<&PasswordHash>) {
        if self.marks.requirepass.is_some() || self.default_user().passwords().is_some() {
            self.edit_default(|default| default.passwords = hash.map(|it| vec![it.clone()]));
        }
    }

    fn edit_default(&mut self, edit: impl FnOnce(&mut User)) {
        let mut default = User::clone(self.default_user());
        edit(&mut default);
        self.insert(default);
    }
}

#[cfg(test)]
mod tests;
