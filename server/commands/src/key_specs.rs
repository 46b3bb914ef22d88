//! Key specs: where a command's keys are, and what it does with them.
//!
//! A row lists them once. The positions of keys ([`crate::positions`]), the permissions that a user needs, and what COMMAND tells all
//! follow from that list. Each constant describes the first argument, unless a method moves it: `&[OVERWRITE, READ.from(2)]`.

use crate::positions::Words;
use crate::spec::Spec;

/// `RO`, `RW`, `OW` or `RM`; then `access` if the user must be allowed to read, and `update`, `insert` or `delete` if to write.
pub type KeyFlags = &'static [&'static str];

/// Tells the flags of a key for these arguments, the name first.
pub type FlagsFn = fn(&[&[u8]]) -> KeyFlags;

/// Tells only facts about the value, such as its length.
pub const INSPECT: KeySpec = KeySpec::new(&["RO"]);
/// Tells the value, or copies it.
pub const READ: KeySpec = KeySpec::new(&["RO", "access"]);
/// Adds to the value.
pub const INSERT: KeySpec = KeySpec::new(&["RW", "insert"]);
/// Changes the value.
pub const UPDATE: KeySpec = KeySpec::new(&["RW", "update"]);
/// Changes the value, and tells of it.
pub const MODIFY: KeySpec = KeySpec::new(&["RW", "access", "update"]);
/// Deletes from the value.
pub const DELETE: KeySpec = KeySpec::new(&["RW", "delete"]);
/// Deletes from the value, and tells or moves what it has deleted.
pub const TAKE: KeySpec = KeySpec::new(&["RW", "access", "delete"]);
/// Replaces the value without looking at it.
pub const OVERWRITE: KeySpec = KeySpec::new(&["OW", "update"]);
/// Stores a value only if there is none.
pub const CREATE: KeySpec = KeySpec::new(&["OW", "insert"]);
/// Removes the key.
pub const REMOVE: KeySpec = KeySpec::new(&["RM", "delete"]);
/// No key, but a shard channel, which has a slot too.
pub const CHANNEL: KeySpec = KeySpec::new(&["not_key"]);

/// Some of a command's keys.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// Where they are.
    pub place: Place,
    /// What it does with them, at most.
    pub flags: KeyFlags,
    /// What it does with them, where the arguments decide that.
    pub variable: Option<FlagsFn>,
    /// An explanation, for COMMAND INFO.
    pub notes: Option<&'static str>,
}

/// Where keys are. The command's name has position 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// At fixed positions.
    Range {
        /// Position of the first key.
        first: i32,
        /// Position of the last key; -1 is the last argument.
        last: i32,
        /// Distance between keys.
        step: i32,
    },
    /// Behind the argument that tells their number.
    Counted {
        /// Position of that argument.
        at: i32,
        /// Distance between keys.
        step: i32,
    },
    /// Behind one of these words.
    Behind(&'static Words),
    /// The first half of what follows the word STREAMS. In a valid request the word stands at this position or later.
    Streams(i32),
    /// All that follows the word KEYS, instead of the range: MIGRATE.
    Listed,
    /// Not among the arguments: elements name them, as in SORT.
    Lookups,
}

impl Place {
    const fn range(first: i32, last: i32, step: i32) -> Self {
        Self::Range { first, last, step }
    }

    /// Whether the key at `position` belongs here, if it belongs to no earlier key spec.
    fn covers(self, position: i32, argc: i32) -> bool {
        match self {
            Self::Range { first, last, step } => {
                let last = if last < 0 { argc + last } else { last };
                (first..=last).contains(&position) && (position - first) % step == 0
            }
            Self::Counted { at, .. } | Self::Streams(at) => position > at,
            Self::Behind(_) | Self::Listed => true,
            Self::Lookups => false,
        }
    }
}

impl KeySpec {
    /// The first argument.
    pub const fn new(flags: KeyFlags) -> Self {
        Self {
            place: Place::range(1, 1, 1),
            flags,
            variable: None,
            notes: None,
        }
    }

    /// The keys at this place.
    pub const fn placed(mut self, place: Place) -> Self {
        self.place = place;
        self
    }

    /// See [`Place::Range`].
    pub const fn range(self, first: i32, last: i32, step: i32) -> Self {
        self.placed(Place::range(first, last, step))
    }

    /// The argument at this position.
    pub const fn at(self, position: i32) -> Self {
        self.range(position, position, 1)
    }

    /// Every argument from this position on.
    pub const fn from(self, first: i32) -> Self {
        self.range(first, -1, 1)
    }

    /// See [`Place::Counted`].
    pub const fn counted(self, at: i32) -> Self {
        self.placed(Place::Counted { at, step: 1 })
    }

    /// See [`Place::Behind`].
    pub const fn behind(self, words: &'static Words) -> Self {
        self.placed(Place::Behind(words))
    }

    /// See [`Self::variable`].
    pub const fn depending(mut self, flags: FlagsFn) -> Self {
        self.variable = Some(flags);
        self
    }

    /// Adds an explanation.
    pub const fn notes(mut self, notes: &'static str) -> Self {
        self.notes = Some(notes);
        self
    }
}

impl Spec {
    /// What a request does with its key at `position`. Empty if no key spec covers it.
    pub fn key_flags(&self, args: &[&[u8]], position: usize) -> KeyFlags {
        let covers = |spec: &&KeySpec| spec.place.covers(position as i32, args.len() as i32);
        let spec = self.key_specs.iter().find(covers);
        spec.map_or(&[], |spec| spec.variable.map_or(spec.flags, |of| of(args)))
    }
}
