//! Which slots a command needs, and what a sharded cluster refuses.
//!
//! Both depend only on slots, never on the Regions that have them. Otherwise a program would work until a move breaks it.

use commands::error::{CommandError, CommandResult};
use commands::sort;
use commands::spread::{Cover, Join, Spread};
use storage::dataset::slot_of;
use storage::ids::Slot;
use storage::shard::Shard;

use crate::Call;

/// The error for keys of several slots in one atomic unit.
pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot. The cluster is sharded: give keys that are used \
    together one hash tag, as in {user1}:name and {user1}:mail";
const PATTERN: &str = "CROSSSLOT BY or GET may name keys of another slot. The cluster is sharded: put the hash tag of the sorted key \
    before the star, as in SORT {a}:ids BY {a}:weight:*";
const UNDECLARED: &str = "CROSSSLOT Script attempted to access a key outside the slot of its declared keys. The cluster is sharded: \
    declare a key, and give all keys of the script one hash tag";
const NOT_ATOMIC: &str = "ERR This command concerns all Regions of a sharded cluster, so it is not allowed in a transaction or a \
    script. Send it by itself";
const SWAP: &str = "ERR SWAPDB is not allowed in a sharded cluster. Let the clients SELECT the other database, or send RAFT.SHARD OFF";

/// Where a command runs in a sharded cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// It has no keys.
    Anywhere,
    /// In the Region of this slot.
    Slot(Slot),
    /// Its keys are in several slots. Each Region runs it on its own keys.
    Divided(Join),
    /// In every Region.
    Everywhere(Cover),
    /// In the Root, which passes the change on.
    Catalog,
    /// Nowhere, with this error.
    Refused(&'static str),
}

impl Reach {
    /// The reach of a single command.
    pub fn of(call: Call<'_>) -> Self {
        let (traits, mut slots) = (&call.command.traits, call.keys().map(slot_of));
        match (traits.spread, slots.next()) {
            (Spread::Everywhere(cover), _) => Self::Everywhere(cover),
            (Spread::Catalog, _) => Self::Catalog,
            (Spread::Impossible, _) => Self::Refused(SWAP),
            (_, None) => Self::Anywhere,
            // The reply is an error about a missing value, and no key is read.
            (Spread::Divided(Join::Pairs), Some(slot)) if call.args.len().is_multiple_of(2) => {
                Self::Slot(slot)
            }
            (_, Some(slot))
                if traits.follows_elements && !sort::looks_only_into(call.args, slot) =>
            {
                Self::Refused(PATTERN)
            }
            (_, Some(slot)) if slots.all(|other| other == slot) => Self::Slot(slot),
            (Spread::Divided(join), _) => Self::Divided(join),
            (Spread::OneSlot, _) => Self::Refused(CROSS_SLOT),
        }
    }

    /// Whether this Region can serve the command alone.
    pub fn is_served_by(self, shard: &Shard) -> bool {
        self.within(None)
            .is_ok_and(|slot| slot.map_or(shard.is_root(), |slot| shard.serves(slot)))
    }

    /// The slot of a transaction that needs `so_far` and adds this command. An error if they cannot run atomically.
    pub fn within(self, so_far: Option<Slot>) -> Result<Option<Slot>, &'static str> {
        match self {
            Self::Anywhere => Ok(so_far),
            Self::Slot(slot) if so_far.is_none_or(|other| other == slot) => Ok(Some(slot)),
            Self::Slot(_) | Self::Divided(_) => Err(CROSS_SLOT),
            Self::Everywhere(_) | Self::Catalog => Err(NOT_ATOMIC),
            Self::Refused(text) => Err(text),
        }
    }
}

/// The keys that a script may use in a sharded cluster: those of the slot of its declared keys.
#[derive(Clone, Copy)]
pub(crate) struct KeyScope(Option<Slot>);

impl KeyScope {
    /// `None` without sharding: a script may then use any key.
    pub(crate) fn around(declared: &[&[u8]], shard: &Shard) -> Option<Self> {
        let scope = || Self(declared.first().map(|key| slot_of(key)));
        shard.is_sharded().then(scope)
    }

    pub(crate) fn check(self, call: Call<'_>) -> CommandResult {
        match Reach::of(call).within(None) {
            Ok(slot) if slot.is_none() || slot == self.0 => Ok(()),
            Ok(_) => Err(CommandError::reply(UNDECLARED)),
            Err(text) => Err(CommandError::reply(text)),
        }
    }
}
