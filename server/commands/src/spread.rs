//! How a command runs when the slots are spread over several Regions.

use keyspace::dataset::View;
use resp::Writer;

use crate::budget::Budget;
use crate::error::CommandResult;

/// The slots that a command needs. A column of the command table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// All its keys in one slot, if it has any.
    OneSlot,
    /// Any slots: each Region runs it with its own keys.
    Divided(Join),
    /// All slots.
    Everywhere(Cover),
    /// It changes scripts, functions or the definitions of indexes, which every Region has.
    Catalog,
    /// All slots atomically, which a sharded cluster cannot provide.
    Impossible,
}

/// How the replies to the parts of a command are merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// An array with an element for each key.
    Values,
    /// Their sum.
    Sum,
    /// OK. In the request, a value follows each key.
    Pairs,
}

impl Join {
    /// The number of arguments for each key, the key included.
    pub fn args_per_key(self) -> usize {
        match self {
            Self::Values | Self::Sum => 1,
            Self::Pairs => 2,
        }
    }
}

/// A command about all keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cover {
    /// KEYS.
    Keys,
    /// SCAN.
    Scan,
    /// DBSIZE.
    Size,
    /// RANDOMKEY.
    Random,
    /// FLUSHDB and FLUSHALL.
    Flush,
    /// A command that reads a search index.
    Search,
    /// A [`KeyQuery`].
    Query,
}

/// A command's name and arguments.
type Words<'a> = &'a [&'a [u8]];

/// A test of a key's name.
pub type KeyTest<'a> = &'a dyn Fn(&[u8]) -> bool;

/// A read that finds its keys by their labels.
#[derive(Debug)]
pub struct KeyQuery {
    /// Refuses the command if it would show the value of a key that its user may not read.
    pub check_keys: fn(&View<'_>, Words<'_>, may_read: KeyTest<'_>) -> CommandResult,
    /// The keys that its read snapshot needs. Empty for invalid arguments, which the handler reports.
    pub keys: fn(&View<'_>, Words<'_>) -> CommandResult<Vec<Vec<u8>>>,
    /// The command that each Region runs. Its reply in RESP2 is an array of *rows*: keys, or arrays that begin with a key.
    pub part: for<'a> fn(Words<'a>) -> CommandResult<Vec<&'a [u8]>>,
    /// False if the rows are other words than keys. A row may then come more than once, and the order is that of the words.
    pub has_keys: bool,
    /// Writes the reply, given the encoded rows of all Regions in the order of their keys.
    pub merge: fn(Words<'_>, rows: Words<'_>, Budget, &mut Writer<'_>) -> CommandResult,
}
