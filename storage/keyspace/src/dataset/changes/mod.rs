//! Change streams: each change of a key that a rule matches becomes a record in an ordinary stream.
//!
//! The rules are settings of the cluster. A [`Txn`](super::Txn) notes the matching keys, and writes their records at the end of each
//! command, script or transaction (`txn::capture`). Without sharding, it appends them at once (`txn::change_stream`). With sharding, only the
//! keys in the stream's own slot get there directly. Other records wait in an `outbox`, until shard commands carry them to the stream's
//! Region (`txn::relay`). `docs/design/changes.md` has the reasons.
//!
//! | state | lives in | after a move | after a restore, a recovery or a Reset |
//! |---|---|---|---|
//! | the rules | the catalog | unchanged | kept |
//! | an outbox | the Region that captured its records | stays; the target's later records wait for it | replaced by `reset` |
//! | watermarks and counters | the stream's Region | move with the stream's slot | the watermarks are cleared |

pub(super) mod encoding;
mod figures;
pub(super) mod outbox;

use std::sync::Arc;

use storage::ids::{DbIndex, Slot};
use storage::proto::changes::{ChangeRule, ChangeState, StreamHandover};
use storage::shard::{Slots, slot_of};

pub use self::encoding::ChangeOp;
pub use self::outbox::{MAX_OUTBOX_BYTES, first_batch};

/// The most rules of a cluster. Each write compares its key with all their prefixes.
pub const MAX_RULES: usize = RuleSet::BITS as usize;

/// One bit for each rule, by its position in [`ChangeStreams::rules`].
pub(super) type RuleSet = u16;

/// A rule, with what follows from its definition.
pub(super) struct Rule {
    pub(super) definition: ChangeRule,
    pub(super) db: DbIndex,
    pub(super) stream_slot: Slot,
}

/// A Region's part in all change streams.
#[derive(Default)]
pub struct ChangeStreams {
    pub(super) rules: Arc<[Rule]>,
    pub(super) state: ChangeState,
}

impl ChangeStreams {
    /// Whether there is any rule.
    #[inline]
    pub fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Replaces the rules. The state of a deleted rule goes with it.
    pub(super) fn set_rules(&mut self, definitions: &[ChangeRule]) {
        let rule = |definition: &ChangeRule| Rule {
            db: DbIndex(definition.db as u8),
            stream_slot: slot_of(&definition.stream),
            definition: definition.clone(),
        };
        self.rules = definitions.iter().take(MAX_RULES).map(rule).collect();
        let exists = |id: &u64| definitions.iter().any(|it| it.id == *id);
        self.state.outboxes.retain(|id, _| exists(id));
        self.state.streams.retain(|id, _| exists(id));
    }

    /// The rules that want one of these `ops` of a key.
    #[inline]
    pub(super) fn matching(&self, db: DbIndex, key: &[u8], ops: u32) -> RuleSet {
        let found = self.rules_where(|rule| {
            rule.db == db
                && rule.definition.ops & ops != 0
                && key.starts_with(&rule.definition.prefix)
        });
        match found != 0 && self.is_stream(db, key) {
            true => 0,
            false => found,
        }
    }

    #[inline]
    pub(super) fn rules_where(&self, test: impl Fn(&Rule) -> bool) -> RuleSet {
        let passed = (0..).zip(&*self.rules).filter(|(_, rule)| test(rule));
        passed.fold(0, |all, (nth, _)| all | 1 << nth)
    }

    /// Whether a key is a rule's stream. Such a key is never captured, and never evicted.
    #[inline]
    pub fn is_stream(&self, db: DbIndex, key: &[u8]) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|rule| rule.db == db && rule.definition.stream == key)
    }

    /// What the target of a move needs to take over these slots. `None` without rules.
    pub fn handed_over(&self, slots: &Slots) -> Option<StreamHandover> {
        let state = |id: u64| Some((id, self.state.streams.get(&id)?.clone()));
        Some(StreamHandover {
            newest_rule: self.rules.last()?.definition.id,
            streams: rules_in(&self.rules, slots).filter_map(state).collect(),
        })
    }

    /// Takes the state that a move brings. It replaces any that is left from an earlier stay of the slots.
    pub(super) fn take_over(&mut self, slots: &Slots, handover: &StreamHandover) {
        for id in rules_in(&self.rules, slots) {
            let state = handover.streams.get(&id).cloned().unwrap_or_default();
            self.state.streams.insert(id, state);
        }
    }
}

/// The ids of the rules whose streams are in these slots.
fn rules_in(rules: &[Rule], slots: &Slots) -> impl Iterator<Item = u64> {
    let inside = rules.iter().filter(|rule| slots.has(rule.stream_slot));
    inside.map(|rule| rule.definition.id)
}

/// Why a rule cannot be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleConflict {
    /// Its stream has a rule that differs in more than its length.
    OtherRule,
    /// There are [`MAX_RULES`] already.
    TooMany,
}

impl RuleConflict {
    /// Checks a `new` rule against the `present` ones.
    pub fn of(new: &ChangeRule, present: &[ChangeRule]) -> Option<Self> {
        let Some(known) = present.iter().find(|it| it.has_stream_of(new)) else {
            return (present.len() >= MAX_RULES).then_some(Self::TooMany);
        };
        let is_same =
            (&known.prefix, known.ops, known.has_values) == (&new.prefix, new.ops, new.has_values);
        (!is_same).then_some(Self::OtherRule)
    }
}
