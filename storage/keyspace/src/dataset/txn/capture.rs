//! Notes the keys that change streams want, and turns them into records at the end of an atomic unit: see [`crate::dataset::changes`].

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;
use storage::Result;
use storage::ids::{DbIndex, Slot};
use storage::proto::changes::SlotRecords;

use super::Txn;
use crate::dataset::changes::encoding::{self, END, RESET};
use crate::dataset::changes::{ChangeOp, MAX_OUTBOX_BYTES, Rule, RuleSet};
use crate::dataset::format::position::Position;
use crate::dataset::format::record::PhysicalDb;
use crate::dataset::object::{Object, is_expired};
use crate::dataset::view::View;

/// A duplicate is looked for one by one among this many changes, and in a tree among the later ones.
const FEW_CHANGES: usize = 8;

type Key = SmallVec<u8, 48>;

/// The changes of the current atomic unit.
#[derive(Default)]
pub(super) struct Captured {
    changes: Vec<Change>,
    /// The written keys after the first [`FEW_CHANGES`].
    written: BTreeSet<(DbIndex, Key)>,
    /// These rules get only `reset`, which covers the unit's other changes too.
    pub(super) resets: RuleSet,
    /// The size of all [`Removed`] records.
    removed_bytes: usize,
    /// The present deletion is an eviction, which has a record of its own.
    pub(super) is_evicting: bool,
    /// The packed records of one rule.
    records: Vec<u8>,
}

struct Change {
    rules: RuleSet,
    db: DbIndex,
    slot: Slot,
    what: What,
}

enum What {
    /// A command has changed the key. Its record describes the end of the unit.
    Written(Key),
    /// The server has removed the key.
    Removed(Removed),
}

/// The record of an expiry or eviction, without its end. It is made while the value still exists.
struct Removed {
    fields: Vec<u8>,
    /// The length of the fields for a rule without values.
    head_len: usize,
}

/// A record of a removal that has not happened yet.
pub(super) struct PreparedRemoval(Change);

/// What a savepoint keeps of [`Captured`].
#[derive(Clone, Copy)]
pub(super) struct CaptureMark(usize, RuleSet, usize);

impl Captured {
    pub(super) fn mark(&self) -> CaptureMark {
        CaptureMark(self.changes.len(), self.resets, self.removed_bytes)
    }

    pub(super) fn roll_back(&mut self, CaptureMark(len, resets, removed_bytes): CaptureMark) {
        (self.resets, self.removed_bytes) = (resets, removed_bytes);
        for change in self.changes.drain(len..) {
            if let What::Written(key) = change.what {
                self.written.remove(&(change.db, key));
            }
        }
    }

    /// Whether this is the unit's first write of a key.
    fn is_first_write(&mut self, db: DbIndex, key: &[u8]) -> bool {
        let is_same = |it: &Change| matches!(&it.what, What::Written(other) if it.db == db && **other == *key);
        !self.changes.iter().take(FEW_CHANGES).any(is_same)
            && (self.changes.len() < FEW_CHANGES || self.written.insert((db, key.into())))
    }
}

impl Txn<'_> {
    /// Notes that a command has changed or deleted a key.
    #[inline(never)]
    pub(super) fn capture_write(&mut self, db: DbIndex, at: Position, key: &[u8]) {
        let ops = ChangeOp::Set.bit() | ChangeOp::Del.bit();
        let (rules, captured) = (
            self.dataset.changes.matching(db, key, ops),
            &mut self.captured,
        );
        if rules != 0 && !captured.is_evicting && captured.is_first_write(db, key) {
            captured.changes.push(Change {
                rules,
                db,
                slot: Slot(at.slot),
                what: What::Written(key.into()),
            });
        }
    }

    /// Notes that any key of a database may have changed.
    pub(super) fn capture_reset(&mut self, db: DbIndex) {
        self.captured.resets |= self.dataset.changes.rules_where(|rule| rule.db == db);
    }

    /// Notes the expiry of a key, if it has expired. Call it before the key is removed or overwritten.
    #[inline]
    pub(super) fn capture_expiry(
        &mut self,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<()> {
        if self.dataset.changes.has_rules()
            && let Some(removal) = self.prepare_removal(ChangeOp::Expired, db, at, key)?
        {
            self.capture_removal(removal);
        }
        Ok(())
    }

    /// The record with a key's last value. `None` if no rule wants it, or the key is missing, or `op` is an expiry that is not due.
    #[inline(never)]
    pub(super) fn prepare_removal(
        &self,
        op: ChangeOp,
        db: PhysicalDb,
        at: Position,
        key: &[u8],
    ) -> Result<Option<PreparedRemoval>> {
        let (changes, logical) = (&self.dataset.changes, self.logical(db));
        let is_expiry = op == ChangeOp::Expired;
        // Most overwritten strings have not expired, so they get no view.
        let may_be_due = || match self.dataset.database(db).find(at, key) {
            Some(entry) => is_expired(Object::memory(entry, 0).first_expiry_ms(), self.expiry_ms),
            None => !self.dataset.database(db).is_complete(at.slot),
        };
        let rules = changes.matching(logical, key, op.bit());
        if rules == 0 || (is_expiry && !may_be_due()) {
            return Ok(None);
        }
        let is_due = |object: &Object<'_>| {
            let ends = [object.expire_at_ms(), object.field_expiries_ms().1];
            !is_expiry || ends.into_iter().any(|it| is_expired(it, self.expiry_ms))
        };
        // At time 0, nothing has expired.
        let view = self.capture_view(logical, if is_expiry { 0 } else { self.expiry_ms });
        let object = view.head(key)?.filter(is_due);
        view.forget_lookups();
        let Some(object) = object else {
            return Ok(None);
        };
        let mut fields = Vec::new();
        encoding::push_head(op, key, Some(&object), self.skew_ms, &mut fields);
        let head_len = fields.len();
        if rules & changes.rules_where(|it| it.definition.has_values) != 0 {
            push_value(&view, key, &object, &mut fields)?;
        }
        Ok(Some(PreparedRemoval(Change {
            rules,
            db: logical,
            slot: Slot(at.slot),
            what: What::Removed(Removed { fields, head_len }),
        })))
    }

    /// Notes that a removal has happened.
    pub(super) fn capture_removal(&mut self, PreparedRemoval(mut change): PreparedRemoval) {
        let most_bytes = self.most_record_bytes();
        if let What::Removed(removed) = &mut change.what {
            self.captured.removed_bytes += removed.fields.len();
            if self.captured.removed_bytes > most_bytes {
                self.captured.resets |= change.rules;
                removed.fields = Vec::new();
            }
        }
        self.captured.changes.push(change);
    }

    /// Writes the records of the changes since the last call. Returns whether there were any. No savepoint may be set.
    #[inline]
    pub fn record_captured(&mut self) -> Result<bool> {
        let has_any = !self.captured.changes.is_empty() || self.captured.resets != 0;
        if has_any {
            self.record_each_rule()?;
        }
        Ok(has_any)
    }

    #[inline(never)]
    fn record_each_rule(&mut self) -> Result<()> {
        let mut captured = std::mem::take(&mut self.captured);
        let rules = Arc::clone(&self.dataset.changes.rules);
        let wanted = (captured.changes.iter()).fold(captured.resets, |all, it| all | it.rules);
        for (nth, rule) in rules.iter().enumerate() {
            let bit = 1 << nth;
            if wanted & bit != 0 && !self.dataset.is_witness() {
                self.record_for(rule, bit, &mut captured)?;
            }
        }
        captured.changes.clear();
        self.captured.changes = captured.changes;
        self.captured.records = captured.records;
        Ok(())
    }

    /// Writes the records of the rule with this `bit`.
    fn record_for(&mut self, rule: &Rule, bit: RuleSet, captured: &mut Captured) -> Result<()> {
        let (records, most_bytes) = (&mut captured.records, self.most_record_bytes());
        let changes = || captured.changes.iter().filter(|it| it.rules & bit != 0);
        let mut is_reset = captured.resets & bit != 0;
        // Consecutive records that go the same way: their slot, and their end in `records`.
        let mut runs = SmallVec::<(Slot, usize), 4>::new();
        let is_routed = self.routes_records();
        records.clear();
        for change in changes() {
            if is_reset {
                break;
            }
            self.push_record(rule, change, records)?;
            is_reset = records.len() > most_bytes;
            runs.pop_if(|(slot, _)| *slot == change.slot || !is_routed);
            runs.push((change.slot, records.len()));
        }
        if is_reset && self.dataset.private.is_some() {
            // Each Region must send it after its own earlier records.
            let mut slots = BTreeSet::from_iter(changes().map(|it| it.slot)).into_iter();
            return slots.try_for_each(|slot| self.send_records(rule, Some(slot), RESET));
        } else if is_reset {
            return self.send_records(rule, None, RESET);
        }
        self.count_for_entry(records.len());
        let mut start = 0;
        for (slot, end) in runs {
            if let Some(run @ [_, ..]) = records.get(std::mem::replace(&mut start, end)..end) {
                self.send_records(rule, Some(slot), run)?;
            }
        }
        Ok(())
    }

    /// Packs the record of a change, unless the rule does not want its `op`.
    fn push_record(&self, rule: &Rule, change: &Change, out: &mut Vec<u8>) -> Result<()> {
        let has_values = rule.definition.has_values;
        match &change.what {
            What::Removed(Removed { fields, .. }) if has_values => out.extend_from_slice(fields),
            What::Removed(Removed { fields, head_len }) => {
                out.extend(fields.iter().take(*head_len))
            }
            What::Written(key) => {
                let view = self.capture_view(change.db, self.expiry_ms);
                let object = view.head(key)?;
                view.forget_lookups();
                let op = object.as_ref().map_or(ChangeOp::Del, |_| ChangeOp::Set);
                if rule.definition.ops & op.bit() == 0 {
                    return Ok(());
                }
                encoding::push_head(op, key, object.as_ref(), self.skew_ms, out);
                if let Some(object) = object.filter(|_| has_values) {
                    push_value(&view, key, &object, out)?;
                }
            }
        }
        out.push(END);
        Ok(())
    }

    /// Sends packed records on their way to the stream. They are about keys of one `slot`, or about all keys.
    pub(super) fn send_records(
        &mut self,
        rule: &Rule,
        slot: Option<Slot>,
        records: &[u8],
    ) -> Result<()> {
        if let Some((notes, slot)) = self.dataset.private.as_mut().zip(slot) {
            notes.captured.push(SlotRecords {
                rule: rule.definition.id,
                slot: slot.get().into(),
                records: Bytes::copy_from_slice(records),
            });
        } else if !self.routes_records() || slot == Some(rule.stream_slot) {
            self.append_records(rule, records)?;
        } else {
            let stamp = self.stamp();
            (self.dataset.changes).enqueue(rule.definition.id, stamp, records);
        }
        Ok(())
    }

    /// Whether the way of a record depends on its key's slot.
    fn routes_records(&self) -> bool {
        self.dataset.shard.is_sharded() || self.dataset.private.is_some()
    }

    /// If an atomic unit has more bytes of records for a rule, `reset` replaces them.
    fn most_record_bytes(&self) -> usize {
        match self.routes_records() {
            true => (self.limits.command_max_bytes).min(MAX_OUTBOX_BYTES as usize),
            false => self.limits.command_max_bytes,
        }
    }

    /// A view that has no focus, and leaves no trace in the keys.
    #[inline]
    fn capture_view(&self, db: DbIndex, at_ms: u64) -> View<'_> {
        self.view_at(db, at_ms).inspecting()
    }
}

/// Packs the value of `object`, which `view` has found without its elements.
#[inline]
fn push_value(view: &View<'_>, key: &[u8], object: &Object<'_>, out: &mut Vec<u8>) -> Result<()> {
    if !object.lacks_elements() {
        encoding::push_value(object, out);
    } else if encoding::may_have_value(object) {
        let whole = view.peek(key)?;
        view.forget_lookups();
        whole.inspect(|it| encoding::push_value(it, out));
    }
    Ok(())
}
