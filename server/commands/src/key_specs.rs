//! Key specs: where a command's keys are, and what it does with them.
//!
//! A command's row lists them once. Key positions ([`crate::positions`]), the permissions that a user needs, and the reply of COMMAND all
//! follow from that list. Each constant describes the first argument, unless a method moves it: `&[OVERWRITE, READ.from(2)]`.

use crate::positions::Words;
use crate::spec::Spec;

/// `RO`, `RW`, `OW` or `RM`; then `access` if the user needs read permission, and `update`, `insert` or `delete` for write permission.
pub type KeyFlags = &'static [&'static str];

/// Returns the flags of a key for these arguments, the name first.
pub type FlagsFn = fn(&[&[u8]]) -> KeyFlags;

/// Returns only facts about the value, such as its length.
pub const INSPECT: KeySpec = KeySpec::new(&["RO"]);
/// Returns the value, or copies it.
pub const READ: KeySpec = KeySpec::new(&["RO", "access"]);
/// Adds to the value.
pub const INSERT: KeySpec = KeySpec::new(&["RW", "insert"]);
/// Changes the value.
pub const UPDATE: KeySpec = KeySpec::new(&["RW", "update"]);
/// Changes the value, and returns data from it.
pub const MODIFY: KeySpec = KeySpec::new(&["RW", "access", "update"]);
/// Deletes from the value.
pub const DELETE: KeySpec = KeySpec::new(&["RW", "delete"]);
/// Deletes from the value, and returns or moves the deleted data.
pub const TAKE: KeySpec = KeySpec::new(&["RW", "access", "delete"]);
/// Replaces the value without reading it.
pub const OVERWRITE: KeySpec = KeySpec::new(&["OW", "update"]);
/// Stores a value only if the key does not exist.
pub const CREATE: KeySpec = KeySpec::new(&["OW", "insert"]);
/// Removes the key.
pub const REMOVE: KeySpec = KeySpec::new(&["RM", "delete"]);
/// Not a key but a shard channel, which has a slot too.
pub const CHANNEL: KeySpec = KeySpec::new(&["not_key"]);

/// Some of a command's keys.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    /// Where the keys are.
    pub place: Place,
    /// All that the command may do with the keys.
    pub flags: KeyFlags,
    /// Computes the flags, if they depend on the arguments.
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
    /// After the argument that gives their number.
    Counted {
        /// Position of that argument.
        at: i32,
        /// Distance between keys.
        step: i32,
    },
    /// After one of these words.
    After(&'static Words),
    /// The first half of the arguments after the word STREAMS. In a valid request the word is at this position or later.
    Streams(i32),
    /// All arguments after the word KEYS, instead of the range: MIGRATE.
    Listed,
    /// Not among the arguments: elements name them, as in SORT.
    Lookups,
}

impl Place {
    const fn range(first: i32, last: i32, step: i32) -> Self {
        Self::Range { first, last, step }
    }

    /// Whether this place covers the key at `position`, given that no earlier key spec does.
    fn covers(self, position: i32, argc: i32) -> bool {
        match self {
            Self::Range { first, last, step } => {
                let last = if last < 0 { argc + last } else { last };
                (first..=last).contains(&position) && (position - first) % step == 0
            }
            Self::Counted { at, .. } | Self::Streams(at) => position > at,
            Self::After(_) | Self::Listed => true,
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

    /// The keys at fixed positions: [`Place::Range`].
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

    /// The keys after their count, which is at position `at`: [`Place::Counted`].
    pub const fn counted(self, at: i32) -> Self {
        self.placed(Place::Counted { at, step: 1 })
    }

    /// The key after one of `words`: [`Place::After`].
    pub const fn after(self, words: &'static Words) -> Self {
        self.placed(Place::After(words))
    }

    /// Makes the flags depend on the arguments: [`Self::variable`].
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
    /// The flags of the request's key at `position`. Empty if no key spec covers it.
    pub fn key_flags(&self, args: &[&[u8]], position: usize) -> KeyFlags {
        let covers = |spec: &&KeySpec| spec.place.covers(position as i32, args.len() as i32);
        let spec = self.key_specs.iter().find(covers);
        spec.map_or(&[], |spec| spec.variable.map_or(spec.flags, |of| of(args)))
    }
}
