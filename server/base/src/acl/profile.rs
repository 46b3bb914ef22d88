//! The facts about a command that permission checks need, looked up once.

use std::ops::Range;

use commands::docs::{self, CATEGORIES};
use commands::key_specs::Place;
use commands::spec::{Group, Spec};
use storage::level::UNKNOWN_DENIALS;

use super::sentinel;

/// Rules may name these commands with any subcommand, whether it exists here or not, so that ACL files of Redis load. The list is frozen:
/// stored rules must stay readable. A new command needs no line here.
const ELSEWHERE: [&str; 12] = [
    "cluster",
    "failover",
    "latency",
    "memory",
    "migrate",
    "module",
    "pfselftest",
    "psync",
    "replicaof",
    "restore-asking",
    "slaveof",
    "slowlog",
];

/// Commands of Valkey 9 that rules may name, whether they exist here or not. This list is frozen too.
const OF_VALKEY: [&str; 6] = [
    "client|import-source",
    "clusterscan",
    "commandlog",
    "delifeq",
    "msetex",
    "script|show",
];

/// The access that a request needs to a key, or that a pattern permits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyAccess {
    pub(super) read: bool,
    pub(super) write: bool,
}

impl KeyAccess {
    pub(super) const FULL: Self = Self {
        read: true,
        write: true,
    };

    pub(super) fn covers(self, needed: Self) -> bool {
        self.read >= needed.read && self.write >= needed.write
    }
}

/// Which arguments name channels. Unsubscribing needs no permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Channels {
    None,
    First,
    All,
    Patterns,
}

/// A command, as permissions see it.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// The command's row in its table.
    pub spec: &'static Spec,
    /// The name without the subcommand.
    pub(super) command: &'static str,
    /// One bit for each of [`CATEGORIES`].
    pub(super) categories: u32,
    pub(super) channels: Channels,
    /// It may read keys that its arguments do not name: SORT.
    pub(super) has_lookups: bool,
}

impl Profile {
    /// Builds the profile of the command with this row.
    pub fn of(spec: &'static Spec) -> Self {
        Self {
            spec,
            command: spec.name.split('|').next().unwrap_or_default(),
            categories: docs::categories(spec).filter_map(category_bit).sum(),
            channels: match spec.name {
                "publish" | "spublish" => Channels::First,
                "subscribe" | "ssubscribe" => Channels::All,
                "psubscribe" => Channels::Patterns,
                _ => Channels::None,
            },
            has_lookups: spec.key_specs.iter().any(|it| it.place == Place::Lookups),
        }
    }

    /// The profile that members below [`storage::level::EXACT_PERMISSIONS`] have, if it differs.
    pub(super) fn former(&self) -> Option<Self> {
        (self.spec.name == "waitaof").then(|| Self {
            categories: self.categories & !category_bit("@blocking").unwrap_or(0),
            ..*self
        })
    }

    /// Whether the command has keys. Shard channels take the positions of keys, but are not keys.
    pub(super) fn has_keys(&self) -> bool {
        !self.spec.keys.is_none() && self.spec.group != Group::PubSub
    }

    /// Whether requests work on keys or on a whole database.
    pub(super) fn works_on_data(&self) -> bool {
        let mut of_data = ["@keyspace", "@read", "@write"]
            .into_iter()
            .filter_map(category_bit);
        self.has_keys() || of_data.any(|bit| self.categories & bit != 0)
    }

    /// The access that a request needs to the key at `position`.
    pub(super) fn access(&self, args: &[&[u8]], position: usize) -> KeyAccess {
        match self.spec.key_flags(args, position) {
            [] => KeyAccess::FULL,
            flags => KeyAccess {
                read: flags.contains(&"access"),
                write: flags
                    .iter()
                    .any(|flag| matches!(*flag, "insert" | "update" | "delete")),
            },
        }
    }

    pub(super) fn channel_positions(&self, args: &[&[u8]]) -> Range<usize> {
        match self.channels {
            Channels::None => 0..0,
            Channels::First => 1..args.len().min(2),
            Channels::All | Channels::Patterns => 1..args.len(),
        }
    }
}

/// The bit of a category such as `@read`.
pub(super) fn category_bit(name: &str) -> Option<u32> {
    CATEGORIES
        .iter()
        .position(|known| *known == name)
        .map(|at| 1 << at)
}

/// Whether a rule may name this command or `container|subcommand`.
pub(super) fn is_command(name: &str) -> bool {
    docs::of(name).is_some()
        || is_among(&ELSEWHERE, name)
        || is_among(&OF_VALKEY, name)
        || sentinel::is_command(name)
}

/// Whether this names no category or command here, but could on another server.
pub(super) fn may_exist_elsewhere(name: &str) -> bool {
    let is_word = |word: &str| {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !word.is_empty() && word.bytes().all(fits)
    };
    match (name.strip_prefix('@'), name.split_once('|')) {
        _ if is_command(name) => false,
        (Some(category), _) => is_word(category) && category_bit(name).is_none(),
        (None, None) => is_word(name),
        // A wrong subcommand is a mistake, as in Redis. But a rule stored before its command was added must stay readable.
        (None, Some((command, subcommand))) => {
            is_word(command)
                && is_word(subcommand)
                && (!is_command(command) || is_newer_than_denials(command))
        }
    }
}

/// Whether a rule could forbid this command before it existed here.
fn is_newer_than_denials(command: &str) -> bool {
    let was_always_known = is_among(&ELSEWHERE, command) || is_among(&OF_VALKEY, command);
    command == sentinel::NAME
        || (!was_always_known && docs::level_of(command) > Some(UNKNOWN_DENIALS))
}

fn is_among(names: &[&str], name: &str) -> bool {
    names.contains(&name) || names.contains(&name.split('|').next().unwrap_or_default())
}

/// Whether a command has subcommands. Every such command has HELP.
pub(super) fn is_container(name: &str) -> bool {
    docs::of(&format!("{name}|help")).is_some() || name == sentinel::NAME
}
