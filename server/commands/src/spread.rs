//! What a command needs when the slots are spread over several Regions.

/// A column of the table of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spread {
    /// All its keys in one slot, if it has any.
    OneSlot,
    /// Any slots: each Region runs it with its own keys.
    Divided(Join),
    /// All slots.
    Everywhere(Cover),
    /// It changes scripts or functions, which every Region has.
    Catalog,
    /// All slots as one step.
    Impossible,
}

/// How the replies to the parts of a command become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// An array with an element for each key.
    Values,
    /// Their sum.
    Sum,
    /// OK. Each key has a value behind it.
    Pairs,
}

impl Join {
    /// The arguments that belong to one key, with the key itself.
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
}
