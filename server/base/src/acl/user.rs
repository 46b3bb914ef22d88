//! One user: passwords, selectors, and the rules of ACL SETUSER that change them.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use storage::ids::DbIndex;
use subtle::{Choice, ConstantTimeEq};

use super::error::{Denial, Mistake, RuleError};
use super::names;
use super::profile::Profile;
use super::selector::{ChannelsDefault, Selector, has_spaces, join, words};

/// The SHA-256 of a password, in lower-case hexadecimal digits.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(Box<[u8]>);

impl PasswordHash {
    /// Hashes a password.
    pub fn of(password: &[u8]) -> Self {
        Self(hex::encode(Sha256::digest(password)).into_bytes().into())
    }

    /// `None` for an empty `requirepass`, which means no password.
    pub(super) fn of_requirepass(requirepass: &str) -> Option<Self> {
        (!requirepass.is_empty()).then(|| Self::of(requirepass.as_bytes()))
    }

    pub(super) fn parse(digits: &[u8]) -> Result<Self, Mistake> {
        let is_hash = digits.len() == 2 * Sha256::output_size()
            && digits
                .iter()
                .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'));
        is_hash.then(|| Self(digits.into())).ok_or(Mistake::BadHash)
    }

    /// The digits.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(redacted)")
    }
}

/// Where rules come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// From an operator, whose typos are errors.
    Given,
    /// From a server that has accepted them. They may deny any name.
    Stored,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: Bytes,
    /// The version of the users in which it was created. A later user of the same name is a different user.
    pub(super) created: u64,
    is_enabled: bool,
    /// `None`: any password will do.
    pub(super) passwords: Option<Vec<PasswordHash>>,
    /// Kept for tools that compare rules. Payloads are always checked.
    skips_sanitizing: bool,
    /// Never empty. Rules outside of parentheses change the first.
    selectors: Vec<Selector>,
    /// Derived from the selectors. It lets most connections skip all checks.
    is_unrestricted: bool,
}

impl User {
    /// A new user, who is disabled and may do nothing.
    pub(super) fn new(name: &[u8], channels: ChannelsDefault) -> Self {
        Self {
            name: Bytes::copy_from_slice(name),
            created: 0,
            is_enabled: false,
            passwords: Some(Vec::new()),
            skips_sanitizing: false,
            selectors: vec![Selector::new(channels)],
            is_unrestricted: false,
        }
    }

    /// A user who needs no password and may do everything.
    pub(super) fn unrestricted(name: &[u8]) -> Self {
        Self {
            is_enabled: true,
            passwords: None,
            selectors: vec![Selector::unrestricted()],
            is_unrestricted: true,
            ..Self::new(name, ChannelsDefault::All)
        }
    }

    /// The user after these rules. A selector may span several of them.
    pub(super) fn with_rules(
        mut self,
        rules: &[&[u8]],
        channels: ChannelsDefault,
        origin: Origin,
    ) -> Result<Self, RuleError> {
        if self.name.is_empty() || has_spaces(&self.name) {
            return Err(RuleError::BadName);
        }
        let text = |rule: &[u8]| String::from_utf8_lossy(rule).into_owned();
        let (count, mut rules) = (rules.len(), rules.iter());
        while let Some(first) = rules.next() {
            let position = count - rules.len();
            let mut rule = first.to_vec();
            while rule.starts_with(b"(") && !rule.ends_with(b")") {
                rule.push(b' ');
                rule.extend(
                    *rules
                        .next()
                        .ok_or_else(|| RuleError::Unmatched(text(first)))?,
                );
            }
            self.apply(&rule, channels)
                .and_then(|()| match origin {
                    Origin::Given => check_names(&rule),
                    Origin::Stored => Ok(()),
                })
                .map_err(|mistake| RuleError::Rule(text(&rule), mistake, position))?;
        }
        Ok(self.with_selectors(Vec::new()))
    }

    /// The user with further selectors.
    pub(super) fn with_selectors(mut self, further: Vec<Selector>) -> Self {
        self.selectors.extend(further);
        self.is_unrestricted = self.selectors.contains(&Selector::unrestricted());
        self
    }

    fn apply(&mut self, rule: &[u8], channels: ChannelsDefault) -> Result<(), Mistake> {
        match (rule.to_ascii_lowercase().as_slice(), rule) {
            (b"", _) => {}
            (b"on", _) => self.is_enabled = true,
            (b"off", _) => self.is_enabled = false,
            (b"sanitize-payload", _) => self.skips_sanitizing = false,
            (b"skip-sanitize-payload", _) => self.skips_sanitizing = true,
            (b"nopass", _) => self.passwords = None,
            (b"resetpass", _) => self.passwords = Some(Vec::new()),
            (b"clearselectors", _) => self.selectors.truncate(1),
            (b"reset", _) => {
                *self = Self {
                    created: self.created,
                    ..Self::new(&self.name, channels)
                }
            }
            (_, [b'>', password @ ..]) => self.add_password(PasswordHash::of(password)),
            (_, [b'#', hash @ ..]) => self.add_password(PasswordHash::parse(hash)?),
            (_, [b'<', password @ ..]) => self.remove_password(&PasswordHash::of(password))?,
            (_, [b'!', hash @ ..]) => self.remove_password(&PasswordHash::parse(hash)?)?,
            (_, [b'(', rules @ .., b')']) => self.selectors.push(Selector::parse(rules, channels)?),
            _ => self.selectors[0].apply(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, hash: PasswordHash) {
        let passwords = self.passwords.get_or_insert_default();
        if !passwords.contains(&hash) {
            passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: &PasswordHash) -> Result<(), Mistake> {
        let passwords = self.passwords.as_mut().filter(|all| all.contains(hash));
        passwords
            .ok_or(Mistake::NoSuchPassword)?
            .retain(|known| known != hash);
        Ok(())
    }

    /// Whether both have the same passwords, flags and permissions.
    pub(super) fn has_rules_of(&self, other: &Self) -> bool {
        self.is_enabled == other.is_enabled
            && self.passwords == other.passwords
            && self.skips_sanitizing == other.skips_sanitizing
            && self.selectors == other.selectors
    }

    /// This user, with the parts that differ between `before` and `now` taken from `now`.
    pub(super) fn with_edit(&self, before: &Self, now: &Self) -> Self {
        let newer = |is_edited| if is_edited { now } else { self };
        let permitted = newer(before.selectors != now.selectors);
        Self {
            name: self.name.clone(),
            created: self.created,
            is_enabled: newer(before.is_enabled != now.is_enabled).is_enabled,
            passwords: newer(before.passwords != now.passwords).passwords.clone(),
            skips_sanitizing: newer(before.skips_sanitizing != now.skips_sanitizing)
                .skips_sanitizing,
            selectors: permitted.selectors.clone(),
            is_unrestricted: permitted.is_unrestricted,
        }
    }

    /// Accepts the logins that `other` accepts, and no others.
    pub(super) fn take_login_of(&mut self, other: &Self) {
        (self.is_enabled, self.passwords) = (other.is_enabled, other.passwords.clone());
    }

    /// The name.
    pub fn name(&self) -> &Bytes {
        &self.name
    }

    /// The name as text.
    pub fn display_name(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.name)
    }

    /// The passwords; `None` with `nopass`.
    pub fn passwords(&self) -> Option<&[PasswordHash]> {
        self.passwords.as_deref()
    }

    /// The selectors. The first holds the rules outside of parentheses.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Whether it is `on`.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Whether every request is allowed.
    pub fn is_unrestricted(&self) -> bool {
        self.is_unrestricted
    }

    /// Whether a client may log in with this password, or without one. The time does not depend on which password matches, or how far.
    pub fn accepts(&self, password: Option<&PasswordHash>) -> bool {
        let is_among = |all: &[PasswordHash], given: &PasswordHash| {
            let matches = all.iter().map(|known| known.0.ct_eq(&given.0));
            matches.fold(Choice::from(0), |any, one| any | one).into()
        };
        let passwords = self.passwords();
        passwords.is_none_or(|all| password.is_some_and(|given| is_among(all, given)))
            && self.is_enabled
    }

    /// Whether the user may run this request while `db` is selected.
    #[inline]
    pub fn check(&self, command: &Profile, args: &[&[u8]], db: DbIndex) -> Result<(), Denial> {
        if self.is_unrestricted {
            return Ok(());
        }
        let mut closest = Denial::Database(None);
        for selector in &self.selectors {
            match selector.check(command, args, db) {
                Ok(()) => return Ok(()),
                Err(denial) => closest = closest.max(denial),
            }
        }
        Err(closest)
    }

    /// Whether the user may run a command on all keys with these prefixes: those of a search index.
    pub fn allows_index(
        &self,
        command: &Profile,
        args: &[&[u8]],
        db: DbIndex,
        prefixes: &[Bytes],
    ) -> bool {
        let writes = commands::search::deletes_keys(args);
        let allows = |it: &Selector, prefix: &Bytes| {
            it.allows_prefix(prefix, false) && (!writes || it.allows_prefix(prefix, true))
        };
        let fits = |it: &Selector| {
            it.check(command, args, db).is_ok() && prefixes.iter().all(|prefix| allows(it, prefix))
        };
        self.is_unrestricted || self.selectors.iter().any(fits)
    }

    /// Whether the user may read a key that a command has found by itself.
    pub fn allows_found_key(
        &self,
        command: &Profile,
        args: &[&[u8]],
        db: DbIndex,
        key: &[u8],
    ) -> bool {
        self.selectors
            .iter()
            .any(|it| it.may_read(key) && it.check(command, args, db).is_ok())
    }

    /// Whether the user may run this subcommand of SENTINEL, in lower case. `None` if no rule names SENTINEL.
    pub fn allows_sentinel(&self, subcommand: &str) -> Option<bool> {
        let verdicts = self
            .selectors
            .iter()
            .filter_map(|it| it.allows_sentinel(subcommand));
        verdicts.reduce(|one, other| one || other)
    }

    /// The flags of ACL GETUSER.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.is_enabled { "on" } else { "off" }];
        flags.extend(self.passwords.is_none().then_some("nopass"));
        flags.push(if self.skips_sanitizing {
            "skip-sanitize-payload"
        } else {
            "sanitize-payload"
        });
        flags
    }

    /// The name with all rules outside of parentheses, then each further selector in its parentheses.
    fn fields(&self) -> Vec<Vec<u8>> {
        let mut first = vec![self.name.to_vec()];
        first.extend(self.flags().into_iter().map(Vec::from));
        first.extend(
            self.passwords
                .iter()
                .flatten()
                .map(|hash| [b"#", hash.as_bytes()].concat()),
        );
        first.push(self.selectors[0].describe());
        let others = self.selectors[1..]
            .iter()
            .map(|selector| [b"(", &selector.describe()[..], b")"].concat());
        std::iter::once(join(first)).chain(others).collect()
    }

    /// The user's line in ACL LIST and in an ACL file.
    pub fn describe(&self) -> Vec<u8> {
        [b"user ", &join(self.fields())[..]].concat()
    }

    /// The bytes of the name, the passwords and the rules. Flags do not count, so that a user can always be disabled.
    pub(super) fn rule_bytes(&self) -> usize {
        let passwords = self.passwords.iter().flatten().map(|it| it.0.len());
        let selectors = self.selectors.iter().map(|it| it.describe().len());
        self.name.len() + passwords.chain(selectors).sum::<usize>()
    }

    /// The replicated line. Tabs separate the selectors, because a pattern may end with a parenthesis.
    pub(super) fn encode(&self) -> Vec<u8> {
        [
            format!("{} ", self.created).into_bytes(),
            self.fields().join(&b'\t'),
        ]
        .concat()
    }

    pub(super) fn decode(line: &[u8]) -> Option<Self> {
        let mut fields = line.split(|byte| *byte == b'\t');
        let mut first = words(fields.next()?);
        let created = std::str::from_utf8(first.next()?).ok()?.parse().ok()?;
        let user = Self {
            created,
            ..Self::new(first.next()?, ChannelsDefault::None)
        };
        let rules: Vec<_> = first.chain(fields).collect();
        user.with_rules(&rules, ChannelsDefault::None, Origin::Stored)
            .ok()
    }
}

/// Rejects a rule or a selector that names a command or a category that no server has.
fn check_names(rule: &[u8]) -> Result<(), Mistake> {
    let is_mistyped = match rule {
        [b'(', rules @ .., b')'] => words(rules).any(names::is_mistyped),
        _ => names::is_mistyped(rule),
    };
    (!is_mistyped).then_some(()).ok_or(Mistake::UnknownName)
}
