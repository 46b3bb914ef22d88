//! The roles of Valkey 9.2. TinyKV stores none: a user gets the selectors of its roles when it is read from a file or from another server.

use std::collections::BTreeMap;

use super::error::{Mistake, RuleError};
use super::selector::{ChannelsDefault, Selector};
use super::user::{Origin, User};
use super::users::with_whole_selectors;

/// The selectors of each role.
#[derive(Default)]
pub(super) struct Roles(BTreeMap<Vec<u8>, Vec<Selector>>);

impl Roles {
    /// Adds the role of a line.
    pub(super) fn define(
        &mut self,
        name: &[u8],
        words: &[&[u8]],
        channels: ChannelsDefault,
        origin: Origin,
    ) -> Result<(), RuleError> {
        let role = Self::default().user(name, words, channels, origin)?;
        let text = || role.display_name().into_owned();
        if role.is_enabled() || role.passwords() != Some(&[]) {
            return Err(RuleError::LoginOfRole(text()));
        }
        match self.0.insert(name.to_vec(), role.selectors().to_vec()) {
            None => Ok(()),
            Some(_) => Err(RuleError::DuplicateRole(text())),
        }
    }

    /// Builds the user of a line.
    pub(super) fn user(
        &self,
        name: &[u8],
        words: &[&[u8]],
        channels: ChannelsDefault,
        origin: Origin,
    ) -> Result<User, RuleError> {
        let (mut rules, mut granted) = (with_whole_selectors(words), Vec::new());
        for (position, rule) in (1..).zip(&mut rules) {
            let lower = rule.to_ascii_lowercase();
            let names = lower.starts_with(b"role=").then(|| &rule[5..]);
            if names.is_some() || lower == b"resetroles" || lower == b"reset" {
                granted.clear();
            }
            for name in names.into_iter().flat_map(|it| it.split(|it| *it == b',')) {
                let text = || String::from_utf8_lossy(rule).into_owned();
                let unknown = || RuleError::Rule(text(), Mistake::NoSuchRole, position);
                granted.extend_from_slice(self.0.get(name).ok_or_else(unknown)?);
            }
            // An empty rule keeps the positions of the others, for errors.
            if names.is_some() || lower == b"resetroles" {
                rule.clear();
            }
        }
        let rules = Vec::from_iter(rules.iter().map(Vec::as_slice));
        let user = User::new(name, channels).with_rules(&rules, channels, origin)?;
        Ok(user.with_selectors(granted))
    }
}
