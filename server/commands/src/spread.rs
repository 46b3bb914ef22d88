//! How a command runs when the slots are spread over several Regions.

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
}
