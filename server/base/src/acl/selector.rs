//! A selector: commands, keys, channels and databases that may be used together. A request must fit one selector of its user as a whole.

use commands::docs;
use commands::spec::Flags;
use commands::{glob, sort};
use storage::ids::DbIndex;
use storage::level::Level;

use super::databases::Databases;
use super::error::{Denial, Mistake};
use super::profile::{self, Channels, KeyAccess, Profile};
use super::sentinel;

const EVERYTHING: &[u8] = b"*";

/// The channels of a new selector: `acl-pubsub-default`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChannelsDefault {
    /// `resetchannels`
    #[default]
    None,
    /// `allchannels`
    All,
}

/// The target of a command rule.
#[derive(Clone, Debug, PartialEq, Eq)]
enum RuleTarget {
    /// A category, with its bit.
    Category(u32),
    Command,
    /// A subcommand, or the first argument of a plain command. In lower case.
    FirstArgument(String),
    /// A command or category that does not exist here. The rule is kept for a version that has it, and for migrating back to Redis.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct CommandRule {
    allows: bool,
    /// The name of the command, or of the category with its `@`.
    name: String,
    target: RuleTarget,
}

impl CommandRule {
    fn parse(allows: bool, text: &str) -> Result<Self, Mistake> {
        let (name, target) = match text.rsplit_once('|') {
            _ if has_spaces(text.as_bytes()) => return Err(Mistake::UnknownName),
            _ if !allows && profile::may_exist_elsewhere(text) => (text, RuleTarget::Unknown),
            None if profile::is_command(text) => (text, RuleTarget::Command),
            None => (
                text,
                RuleTarget::Category(profile::category_bit(text).ok_or(Mistake::UnknownName)?),
            ),
            Some((name, _)) if !profile::is_command(name) => return Err(Mistake::UnknownName),
            Some((name, _)) if name.contains('|') => return Err(Mistake::FirstArgOfSubcommand),
            Some((_, "")) => return Err(Mistake::Syntax),
            Some((name, first))
                if profile::is_command(text) || (allows && !profile::is_container(name)) =>
            {
                (name, RuleTarget::FirstArgument(first.to_owned()))
            }
            Some(_) => return Err(Mistake::UnknownName),
        };
        let name = name.to_owned();
        Ok(Self {
            allows,
            name,
            target,
        })
    }

    fn concerns(&self, command: &Profile, args: &[&[u8]]) -> bool {
        match &self.target {
            RuleTarget::Category(bit) => command.categories & bit != 0,
            RuleTarget::Command => self.name == command.command,
            RuleTarget::Unknown => false,
            RuleTarget::FirstArgument(first) => {
                self.name == command.command
                    && args
                        .get(1)
                        .is_some_and(|arg| arg.eq_ignore_ascii_case(first.as_bytes()))
            }
        }
    }

    /// The name as written in a rule, without the sign.
    fn full_name(&self) -> String {
        match &self.target {
            RuleTarget::FirstArgument(first) => format!("{}|{first}", self.name),
            _ => self.name.clone(),
        }
    }

    fn overrides(&self, earlier: &Self) -> bool {
        self.name == earlier.name
            && (self.target == RuleTarget::Command || self.target == earlier.target)
    }
}

/// One set of permissions: commands, keys, channels and databases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector {
    /// Whether commands that match no rule are allowed.
    all_commands: bool,
    /// The last rule that matches a command decides.
    commands: Vec<CommandRule>,
    keys: Vec<(Vec<u8>, KeyAccess)>,
    channels: Vec<Vec<u8>>,
    /// `None` allows all databases.
    databases: Option<Databases>,
}

impl Selector {
    /// A selector that allows no command and no key.
    pub(super) fn new(channels: ChannelsDefault) -> Self {
        let channels = (channels == ChannelsDefault::All).then(|| EVERYTHING.to_vec());
        Self {
            channels: channels.into_iter().collect(),
            ..Self::default()
        }
    }

    pub(super) fn unrestricted() -> Self {
        Self {
            all_commands: true,
            keys: vec![(EVERYTHING.to_vec(), KeyAccess::FULL)],
            ..Self::new(ChannelsDefault::All)
        }
    }

    /// Parses a selector from space-separated rules.
    pub(super) fn parse(rules: &[u8], channels: ChannelsDefault) -> Result<Self, Mistake> {
        let mut selector = Self::new(channels);
        words(rules).try_for_each(|rule| selector.apply(rule))?;
        Ok(selector)
    }

    pub(super) fn apply(&mut self, rule: &[u8]) -> Result<(), Mistake> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.keys = Self::unrestricted().keys,
            b"resetkeys" => self.keys.clear(),
            b"allchannels" | b"&*" => self.channels = Self::unrestricted().channels,
            b"resetchannels" => self.channels.clear(),
            b"allcommands" | b"+@all" => (self.all_commands, self.commands) = (true, Vec::new()),
            b"nocommands" | b"-@all" => (self.all_commands, self.commands) = (false, Vec::new()),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(Databases::default()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(Databases::parse(list)?),
            [b'~' | b'%', ..] => self.add_keys(rule)?,
            [b'&', ..] => self.add_channels(&rule[1..])?,
            [sign @ (b'+' | b'-'), name @ ..] => {
                let name = std::str::from_utf8(name).map_err(|_| Mistake::UnknownName)?;
                let rule = CommandRule::parse(*sign == b'+', name)?;
                self.commands.retain(|earlier| !rule.overrides(earlier));
                self.commands.push(rule);
            }
            _ => return Err(Mistake::Syntax),
        }
        Ok(())
    }

    fn add_keys(&mut self, rule: &[u8]) -> Result<(), Mistake> {
        if self.has_all_keys() {
            return Err(Mistake::AfterAllKeys);
        }
        let mut parts = rule.splitn(2, |byte| *byte == b'~');
        let access = match parts
            .next()
            .unwrap_or_default()
            .to_ascii_uppercase()
            .as_slice()
        {
            b"" | b"%RW" | b"%WR" => KeyAccess::FULL,
            b"%R" => KeyAccess {
                read: true,
                write: false,
            },
            b"%W" => KeyAccess {
                read: false,
                write: true,
            },
            _ => return Err(Mistake::Syntax),
        };
        let pattern = parts.next().unwrap_or_default();
        if has_spaces(pattern) {
            return Err(Mistake::Syntax);
        }
        match self.keys.iter_mut().find(|(known, _)| known == pattern) {
            Some((_, known)) if *known != access => *known = KeyAccess::FULL,
            Some(_) => {}
            None => self.keys.push((pattern.to_vec(), access)),
        }
        if self.has_all_keys() {
            self.keys = Self::unrestricted().keys;
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), Mistake> {
        if self.channels == [EVERYTHING] {
            return Err(Mistake::AfterAllChannels);
        }
        if has_spaces(pattern) {
            return Err(Mistake::Syntax);
        }
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.to_vec());
        }
        Ok(())
    }

    fn access_to_all_keys(&self) -> KeyAccess {
        let all = self.keys.iter().find(|(pattern, _)| pattern == EVERYTHING);
        all.map(|(_, access)| *access).unwrap_or_default()
    }

    fn has_all_keys(&self) -> bool {
        self.access_to_all_keys() == KeyAccess::FULL
    }

    /// Checks the databases, then the command, then its keys, then its channels.
    pub(super) fn check(
        &self,
        command: &Profile,
        args: &[&[u8]],
        db: DbIndex,
    ) -> Result<(), Denial> {
        if let Some(databases) = &self.databases {
            databases.check(command, args, db)?;
        }
        if !self.allows_command(command, args) && !command.spec.flags.has(Flags::NO_AUTH) {
            return Err(Denial::Command);
        }
        if command.has_keys() && !self.has_all_keys() {
            self.check_keys(command, args)?;
        }
        let is_pattern = command.channels == Channels::Patterns;
        let refused = command
            .channel_positions(args)
            .find(|&at| !self.allows_channel(args[at], is_pattern));
        refused.map_or(Ok(()), |at| Err(Denial::Channel(at)))
    }

    fn allows_command(&self, command: &Profile, args: &[&[u8]]) -> bool {
        let rule = self
            .commands
            .iter()
            .rfind(|rule| rule.concerns(command, args));
        rule.map_or(self.all_commands, |rule| rule.allows)
    }

    /// Whether this subcommand of SENTINEL, in lower case, is allowed. `None` if no rule names SENTINEL.
    pub(super) fn allows_sentinel(&self, subcommand: &str) -> Option<bool> {
        let mut rules = self
            .commands
            .iter()
            .filter(|rule| rule.name == sentinel::NAME);
        rules.clone().next()?;
        let rule = rules.rfind(|rule| match &rule.target {
            RuleTarget::FirstArgument(first) => first == subcommand,
            _ => true,
        });
        Some(rule.map_or(self.all_commands, |rule| rule.allows))
    }

    /// Whether this selector has the readable keys and the databases of `before`, and each of these commands that `before` has.
    pub(super) fn keeps_reads<'p>(
        &self,
        before: &Self,
        mut commands: impl Iterator<Item = &'p Profile>,
    ) -> bool {
        let is_readable = |pattern: &[u8]| {
            let mut own = self.keys.iter().filter(|(_, access)| access.read);
            own.any(|(own, _)| own == pattern || own == EVERYTHING)
        };
        let is_kept = |command: &Profile| {
            let args: Vec<_> = command.spec.name.split('|').map(str::as_bytes).collect();
            self.allows_command(command, &args) || !before.allows_command(command, &args)
        };
        (before.keys.iter()).all(|(pattern, access)| !access.read || is_readable(pattern))
            && (self.databases.is_none() || self.databases == before.databases)
            && commands.all(is_kept)
    }

    fn check_keys(&self, command: &Profile, args: &[&[u8]]) -> Result<(), Denial> {
        for at in command.spec.keys.positions(args) {
            let allows = |(pattern, access): &(Vec<u8>, KeyAccess)| {
                glob::matches(pattern, args[at])
                    && (*access == KeyAccess::FULL || access.covers(command.access(args, at)))
            };
            if !self.keys.iter().any(allows) {
                return Err(Denial::Key(at));
            }
        }
        if command.has_lookups
            && !self.access_to_all_keys().read
            && let Some(option) = sort::option_with_lookups(args)
        {
            return Err(Denial::SortOption(option));
        }
        Ok(())
    }

    /// Whether the value of a key may be read.
    pub(super) fn may_read(&self, key: &[u8]) -> bool {
        self.keys
            .iter()
            .any(|(pattern, access)| access.read && glob::matches(pattern, key))
    }

    /// Whether all keys that begin with `prefix` may be read, or else written.
    pub(super) fn allows_prefix(&self, prefix: &[u8], writes: bool) -> bool {
        // A pattern that ends with a star matches every continuation of what it matches.
        let is_open = |pattern: &[u8]| pattern.ends_with(b"*") && !pattern.ends_with(b"\\*");
        let needed = KeyAccess {
            read: !writes,
            write: writes,
        };
        self.keys.iter().any(|(pattern, access)| {
            access.covers(needed) && is_open(pattern) && glob::matches(pattern, prefix)
        })
    }

    /// Whether a channel is allowed. A pattern of PSUBSCRIBE must equal one of the selector's patterns exactly.
    fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        self.channels.iter().any(|allowed| {
            allowed == EVERYTHING
                || if is_pattern {
                    allowed == name
                } else {
                    glob::matches(allowed, name)
                }
        })
    }

    /// The level from which all members know the commands in these rules. A member can always read that a command is forbidden.
    pub fn needs_level(&self) -> Level {
        let named = self.commands.iter().map(|rule| (rule, rule.full_name()));
        let named = named.filter(|(rule, name)| rule.allows || name.contains('|'));
        let level_of =
            |name: &str| docs::level_of(name).or(docs::level_of(name.split('|').next()?));
        let levels = named.filter_map(|(_, name)| level_of(&name));
        levels.max().unwrap_or_default()
    }

    /// The forbidden commands and categories that do not exist here.
    pub(super) fn unknown_names(&self) -> impl Iterator<Item = &str> {
        let unknown = self
            .commands
            .iter()
            .filter(|rule| rule.target == RuleTarget::Unknown);
        unknown.map(|rule| rule.name.as_str())
    }

    /// The rules about commands.
    pub fn describe_commands(&self) -> Vec<u8> {
        let sign = |allows| if allows { '+' } else { '-' };
        let mut text = format!("{}@all", sign(self.all_commands));
        for rule in &self.commands {
            text += &format!(" {}{}", sign(rule.allows), rule.full_name());
        }
        text.into_bytes()
    }

    /// The rules about keys.
    pub fn describe_keys(&self) -> Vec<u8> {
        join(self.keys.iter().map(|(pattern, access)| {
            let prefix: &[u8] = match (access.read, access.write) {
                (true, true) => b"~",
                (true, false) => b"%R~",
                (false, _) => b"%W~",
            };
            [prefix, pattern].concat()
        }))
    }

    /// The rules about channels.
    pub fn describe_channels(&self) -> Vec<u8> {
        join(
            self.channels
                .iter()
                .map(|pattern| [b"&", &pattern[..]].concat()),
        )
    }

    /// The rule about databases; `None` if all are allowed.
    pub fn describe_databases(&self) -> Option<Vec<u8>> {
        self.databases.as_ref().map(Databases::describe)
    }

    /// Rules that make this selector, whatever `acl-pubsub-default` says.
    pub(super) fn describe(&self) -> Vec<u8> {
        let reset = if self.channels == [EVERYTHING] {
            ""
        } else {
            "resetchannels"
        };
        join([
            self.describe_keys(),
            reset.into(),
            self.describe_channels(),
            self.describe_databases().unwrap_or_default(),
            self.describe_commands(),
        ])
    }
}

/// Whether a name or pattern has bytes that would break a line of rules.
pub(super) fn has_spaces(text: &[u8]) -> bool {
    text.iter()
        .any(|byte| matches!(byte, 0 | b'\t'..=b'\r' | b' '))
}

pub(super) fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(u8::is_ascii_whitespace)
        .filter(|word| !word.is_empty())
}

/// Puts spaces between the parts that are not empty.
pub(super) fn join(parts: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(&b' ')
}
