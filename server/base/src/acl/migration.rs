//! Compares the users of another server, the *source*, with the users here, and copies those that are missing.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::profile;
use super::roles::Roles;
use super::selector::{ChannelsDefault, words};
use super::user::{Origin, User};
use super::users::{DEFAULT_USER, Users};

/// One line of the source's ACL LIST.
#[derive(Debug)]
pub struct SourceUser {
    /// The user's name.
    pub name: Bytes,
    /// Only its passwords, and whether it is `on`.
    login: User,
    /// `None` if it has a rule that does not exist here.
    whole: Option<User>,
}

/// What a migration means for the clients of one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlook {
    /// They can log in here and have the same permissions, or cannot log in to the source either.
    Same,
    /// The user is missing here, and can be copied.
    Missing,
    /// They can log in here, but have other permissions.
    OtherRules,
    /// They send no password, and the user here needs one.
    NeedsPassword,
    /// The user here rejects one of their passwords.
    OtherPassword,
    /// The user is missing here, and has a rule that does not exist here.
    Unsupported,
}

impl SourceUser {
    /// Reads the lines of ACL LIST. `None` if one is neither a user nor a role.
    pub fn parse_all(lines: &[&[u8]]) -> Option<Vec<Self>> {
        // Redis 6.0 has no rules for channels. Later versions list `resetchannels`.
        let (channels, origin) = (ChannelsDefault::All, Origin::Stored);
        let (of_roles, of_users): (Vec<&[u8]>, Vec<&[u8]>) = lines
            .iter()
            .copied()
            .partition(|it| it.starts_with(b"role "));
        let (mut roles, mut users) = (Roles::default(), Vec::new());
        for line in of_roles.into_iter().chain(of_users) {
            let mut words = words(line);
            let (kind, name) = (words.next()?, words.next()?);
            let rules: Vec<_> = words.map(without_grant_of_unknown).collect();
            let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
            let is_of_login = |rule: &&[u8]| matches!(*rule, b"on" | b"nopass" | [b'#' | b'>', ..]);
            let login = Vec::from_iter(rules.iter().copied().filter(is_of_login));
            match kind {
                // If this fails, the users of the role are reported as unsupported.
                b"role" => _ = roles.define(name, &rules, channels, origin),
                b"user" => users.push(Self {
                    name: Bytes::copy_from_slice(name),
                    login: roles.user(name, &login, channels, origin).ok()?,
                    whole: roles.user(name, &rules, channels, origin).ok(),
                }),
                _ => return None,
            }
        }
        Some(users)
    }

    /// The only user of a server before Redis 6.
    pub fn of_requirepass(requirepass: &str) -> Self {
        let users = Users::default();
        let user = users.with_requirepass(users.default_user(), requirepass);
        Self {
            name: DEFAULT_USER.into(),
            login: User::clone(&user),
            whole: Some(user.into_owned()),
        }
    }
}

/// Turns the permission for a command or category that does not exist here into a denial, which can be stored.
fn without_grant_of_unknown(word: &[u8]) -> Vec<u8> {
    let name = str::from_utf8(word)
        .ok()
        .and_then(|it| it.strip_prefix('+'));
    match name.map(|name| name.trim_end_matches(')').to_ascii_lowercase()) {
        Some(name) if name != "@all" && profile::may_exist_elsewhere(&name) => {
            [b"-", &word[1..]].concat()
        }
        _ => word.to_vec(),
    }
}

impl Users {
    /// What the clients of a source's user will find at a node with this `requirepass`.
    pub fn outlook(&self, theirs: &SourceUser, requirepass: &str) -> Outlook {
        let own = self.get(&theirs.name);
        let own = own.map(|user| self.with_requirepass(user, requirepass));
        let (own, passwords) = match (own, &theirs.whole) {
            (None, Some(_)) => return Outlook::Missing,
            _ if !theirs.login.is_enabled() => return Outlook::Same,
            (None, None) => return Outlook::Unsupported,
            (Some(own), _) => (own, theirs.login.passwords()),
        };
        // AUTH with one argument fails if `default` has no password.
        let takes_password = own.passwords().is_some() || theirs.name != DEFAULT_USER;
        let has_same_rules = |whole: &User| {
            let rules = |user: &User| {
                let selectors = user.selectors().iter().map(|it| it.describe());
                selectors.collect::<BTreeSet<_>>()
            };
            rules(whole) == rules(&own)
        };
        match passwords {
            None if !own.accepts(None) => Outlook::NeedsPassword,
            Some(all) if !all.iter().all(|it| takes_password && own.accepts(Some(it))) => {
                Outlook::OtherPassword
            }
            _ if theirs.whole.as_ref().is_some_and(has_same_rules) => Outlook::Same,
            _ => Outlook::OtherRules,
        }
    }

    /// Adds the user, unless its name exists here or it cannot be copied. Returns whether it was added.
    pub fn copy(&mut self, theirs: &SourceUser) -> bool {
        let missing = (theirs.whole.as_ref()).filter(|_| self.get(&theirs.name).is_none());
        missing
            .map(|user| self.insert(self.stamped(user.clone())))
            .is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_of_a_source_has_its_outlook() {
        let parse = |line: &str| {
            let (user, role) = (format!("user {line}"), "role all ~* &* +@all");
            let users = SourceUser::parse_all(&[user.as_bytes(), role.as_bytes()]);
            users.expect(line).remove(0)
        };
        let mut users = Users::default();
        assert!(users.copy(&parse("app on >1 >2 ~* &* -@all +get")));
        assert!(!users.copy(&parse("app on >3 ~* &* +@all")));
        for (line, requirepass, outlook) in [
            ("app on >1 ~* &* -@all +get", "", Outlook::Same),
            ("app on >1 ~* &* +@all", "", Outlook::OtherRules),
            ("app on >1 >3 ~* &* -@all +get", "", Outlook::OtherPassword),
            ("app off >3", "", Outlook::Same),
            ("app on >1 role=reader", "", Outlook::OtherRules),
            ("new on >1 role=reader", "", Outlook::Unsupported),
            ("new on >1 role=all", "", Outlook::Missing),
            ("new on >1 +my.get (~a +@mine)", "", Outlook::Missing),
            ("default on nopass ~* &* +@all", "", Outlook::Same),
            ("default on nopass ~* &* +@all", "1", Outlook::NeedsPassword),
            ("default on >1 ~* &* alldbs +@all", "1", Outlook::Same),
            ("default on >1 ~* &* +@all", "2", Outlook::OtherPassword),
            ("default on >1 ~* &* +@all", "", Outlook::OtherPassword),
        ] {
            assert_eq!(users.outlook(&parse(line), requirepass), outlook, "{line}");
        }
        assert!(users.copy(&parse("admin on >1 resetchannels -@all role=all")));
        assert!(users.get(b"admin").is_some_and(|it| it.is_unrestricted()));
    }
}
