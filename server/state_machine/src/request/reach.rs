//! Which slots a command needs, and what a sharded cluster refuses.
//!
//! Both depend only on slots, never on the Regions that have them. Otherwise a program would work until a move breaks it.

use std::sync::Arc;

use commands::links::Links;
use commands::sort;
use commands::spread::{Cover, Join, Spread};
use keyspace::dataset::{Dataset, MissingSlots};
use storage::ids::{DbIndex, Slot};
use storage::proto::command::SeriesDefaults;
use storage::shard::{has_hash_tag, slot_of};

use crate::Call;

/// The error for keys of several slots in one atomic unit.
pub const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot. The cluster is sharded: give keys that are used \
    together one hash tag, as in {user1}:name and {user1}:mail";
const PATTERN: &str = "CROSSSLOT BY or GET may name keys of another slot. The cluster is sharded: put the hash tag of the sorted key \
    before the star, as in SORT {a}:ids BY {a}:weight:*";
const UNDECLARED: &str = "CROSSSLOT Script attempted to access a key outside the slot of its declared keys. The cluster is sharded: \
    give all keys of the script one hash tag, or declare a key without that tag";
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
    /// At the coordinator, as a cross-Region transaction. Where there are none, it gets this error.
    Across(&'static str),
    /// Nowhere, with this error.
    Refused(&'static str),
}

impl Reach {
    /// The reach of a script that may use other keys than it declares.
    pub const STRAYING_SCRIPT: Self = Self::Across(UNDECLARED);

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
                Self::Across(PATTERN)
            }
            (_, Some(slot)) if slots.all(|other| other == slot) => Self::Slot(slot),
            (Spread::Divided(join), _) => Self::Divided(join),
            (Spread::OneSlot, _) => Self::Across(CROSS_SLOT),
        }
    }

    /// Whether this Region can answer the command alone, and now.
    pub fn is_served_by(self, dataset: &Dataset) -> bool {
        match self {
            Self::Anywhere => dataset.shard().is_root(),
            Self::Slot(slot) => dataset.shard().serves(slot) && !dataset.commits().holds(slot),
            _ => false,
        }
    }

    /// The reach of two commands that run atomically.
    pub fn with(self, other: Self) -> Self {
        match (self.atomic(), other.atomic()) {
            (refused @ Self::Refused(_), _) | (_, refused @ Self::Refused(_)) => refused,
            (across @ Self::Across(_), _) | (_, across @ Self::Across(_)) => across,
            (Self::Anywhere, reach) | (reach, Self::Anywhere) => reach,
            (one, other) if one == other => one,
            _ => Self::Across(CROSS_SLOT),
        }
    }

    /// The reach of the command inside a transaction or a script.
    pub fn atomic(self) -> Self {
        match self {
            Self::Divided(_) => Self::Across(CROSS_SLOT),
            Self::Everywhere(Cover::Flush | Cover::Search | Cover::Query) | Self::Catalog => {
                Self::Refused(NOT_ATOMIC)
            }
            Self::Everywhere(_) => Self::Across(NOT_ATOMIC),
            reach => reach,
        }
    }

    /// The reach of a command that must not be divided among the Regions.
    pub fn undivided(self) -> Self {
        match self {
            Self::Divided(_) => self.atomic(),
            reach => reach,
        }
    }

    /// The only slot that it needs, if it needs any. An error if it cannot run in one entry.
    pub fn slot(self) -> Result<Option<Slot>, &'static str> {
        match self.atomic() {
            Self::Across(text) | Self::Refused(text) => Err(text),
            Self::Slot(slot) => Ok(Some(slot)),
            _ => Ok(None),
        }
    }
}

impl Call<'_> {
    /// Whether it must run at the coordinator instead, because it follows a link to another slot.
    #[inline]
    pub(crate) fn links_elsewhere(
        &self,
        dataset: &Dataset,
        db: DbIndex,
        now_ms: u64,
        defaults: Option<&SeriesDefaults>,
    ) -> storage::Result<bool> {
        match self.command.traits.follows_links.is_some() && dataset.shard().is_sharded() {
            true => self.has_link_across_slots(dataset, db, now_ms, defaults),
            false => Ok(false),
        }
    }

    /// The key for which it would create the destinations of `ts-compaction-policy`, unless that key exists.
    pub fn source_of_default_rules(&self, defaults: Option<&SeriesDefaults>) -> Option<&[u8]> {
        let has_rules =
            self.command.traits.takes_default_rules && !defaults?.compaction_policy.is_empty();
        self.keys().next().filter(|_| has_rules)
    }

    /// Whether it follows or creates a link from one slot to another.
    pub(crate) fn has_link_across_slots(
        &self,
        dataset: &Dataset,
        db: DbIndex,
        now_ms: u64,
        defaults: Option<&SeriesDefaults>,
    ) -> storage::Result<bool> {
        if !self.command.uses_links(self.args) {
            return Ok(false);
        }
        let view = dataset.view(db, now_ms).inspecting();
        // The names of the destinations begin with the key, and so have its hash tag.
        if let Some(key) = self.source_of_default_rules(defaults)
            && !has_hash_tag(key)
            && !view.exists(key)?
        {
            view.forget_lookups();
            return Ok(true);
        }
        for key in self
            .command
            .sources(self.args)
            .filter_map(|at| self.args.get(at))
        {
            let crosses = |links: Links| links.keys.iter().any(|it| slot_of(it) != slot_of(key));
            if Links::of(&view, key)?.is_some_and(crosses) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The keys that a script may use in a sharded cluster.
pub(crate) struct KeyScope {
    /// The slot of its declared keys.
    slot: Option<Slot>,
    /// In a cross-Region transaction it may use other slots too.
    across: Option<Arc<MissingSlots>>,
}

impl KeyScope {
    /// `None` without sharding: a script may then use any key.
    pub(crate) fn of_declared(declared: &[&[u8]], dataset: &Dataset) -> Option<Self> {
        let across = dataset.missing_slots();
        (across.is_some() || dataset.shard().is_sharded()).then(|| Self {
            slot: declared.first().map(|key| slot_of(key)),
            across: across.cloned(),
        })
    }

    pub(crate) fn check(&self, call: Call<'_>) -> Result<(), OutOfScope> {
        let reach = Reach::of(call);
        let text = match reach.atomic() {
            Reach::Refused(text) => return Err(OutOfScope::Refused(text)),
            Reach::Across(text) => text,
            Reach::Slot(slot) if self.slot != Some(slot) => UNDECLARED,
            _ => return Ok(()),
        };
        let missing = self.across.as_ref().ok_or(OutOfScope::Strays(text))?;
        missing.note_straying();
        // No client sees this error: the run is thrown away.
        match matches!(reach, Reach::Everywhere(_)) && !missing.needs_all() {
            true => Err(OutOfScope::Refused(text)),
            false => Ok(()),
        }
    }
}

/// Why a script may not call a command here, with the error.
#[derive(Clone, Copy)]
pub(crate) enum OutOfScope {
    /// It could at the coordinator.
    Strays(&'static str),
    /// No other place would help.
    Refused(&'static str),
}

/// Whether there are keys, and all have a hash tag of the same slot.
pub fn have_one_hash_tag<'k>(mut keys: impl Iterator<Item = &'k [u8]>) -> bool {
    let tagged_slot = |key| has_hash_tag(key).then(|| slot_of(key));
    let first = keys.next().and_then(tagged_slot);
    first.is_some() && keys.all(|key| tagged_slot(key) == first)
}
