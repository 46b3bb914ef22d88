//! Splits a batch into its commands or transactions, each with the slot that it needs.

use std::ops::Range;

use commands::script::NamedBy;
use commands::spec::DataHandler;
use commands::spread::Join;
use machine::{Call, Reach, batch};
use storage::dataset::slot_of;
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::shard::Owners;

use super::catalog;
use crate::region::outcome::{Failure, Refusal};
use crate::region::segment::{Facts, Segment};
use crate::store::unreadable;

/// A command or a transaction. It has one reply.
pub(super) struct Unit {
    /// Its place among the batch's framed commands.
    pub(super) bytes: Range<usize>,
    pub(super) facts: Facts,
    pub(super) reach: Reach,
    /// It has an EVAL.
    brings_script: bool,
    /// It names a script by its digest.
    needs_script: bool,
}

impl Unit {
    fn at(start: usize) -> Self {
        Self {
            bytes: start..start,
            facts: Facts::default(),
            reach: Reach::Anywhere,
            brings_script: false,
            needs_script: false,
        }
    }

    pub(super) fn slot(&self) -> Option<Slot> {
        self.reach.within(None).ok().flatten()
    }

    /// How its parts are joined, if it is divided.
    pub(super) fn join(&self) -> Option<Join> {
        match self.reach {
            Reach::Divided(join) => Some(join),
            _ => None,
        }
    }

    fn push(&mut self, args: storage::Result<batch::Arguments<'_>>, in_transaction: bool) {
        let args = args.unwrap_or_else(unreadable);
        let call = Call::of(&args).unwrap_or_else(unreadable);
        self.bytes.end += batch::size_bytes(&args);
        self.facts.add(call);
        if let DataHandler::Program(program) = call.command.handler {
            self.brings_script |= program.named_by == NamedBy::Source;
        }
        self.needs_script |= catalog::digests_of(call).next().is_some();
        self.reach = if in_transaction {
            together(self.reach, Reach::of(call))
        } else {
            Reach::of(call)
        };
    }
}

/// The reach of two commands that run atomically.
fn together(one: Reach, other: Reach) -> Reach {
    match one.within(None).and_then(|slot| other.within(slot)) {
        Ok(slot) => slot.map_or(Reach::Anywhere, Reach::Slot),
        Err(text) => Reach::Refused(text),
    }
}

/// The only command or transaction of a batch. `None` if the batch has several.
pub(super) fn only(Segment { request, facts }: &Segment) -> Option<Unit> {
    let transaction = request.transaction.as_deref();
    if transaction.map_or(facts.commands > 1, |it| !it.next.is_empty()) {
        return None;
    }
    let mut unit = Unit::at(0);
    batch::iter(&request.commands).for_each(|args| unit.push(args, transaction.is_some()));
    let watched = transaction
        .iter()
        .flat_map(|it| &it.watched)
        .map(|it| Reach::Slot(slot_of(&it.key)));
    Some(Unit {
        facts: *facts,
        reach: watched.fold(unit.reach, together),
        ..unit
    })
}

/// The slot of a batch that has one command or transaction. `None` if it needs no slot.
pub(super) fn slot_of_only(segment: &Segment) -> Result<Option<Slot>, Failure> {
    let unit = only(segment).expect("one command or transaction");
    unit.reach
        .within(None)
        .map_err(|text| Failure::Refused(Refusal::Sharded(text)))
}

/// All commands or transactions of a batch.
pub(super) fn all(segment: &Segment) -> Vec<Unit> {
    if let Some(unit) = only(segment) {
        return vec![unit];
    }
    let transaction = segment.request.transaction.as_deref();
    let (mut units, mut unit) = (Vec::with_capacity(segment.facts.commands), Unit::at(0));
    for (at, args) in (0..).zip(batch::iter(&segment.request.commands)) {
        if transaction.map_or(at > 0, |it| it.next.binary_search(&at).is_ok()) {
            let next = Unit::at(unit.bytes.end);
            units.push(std::mem::replace(&mut unit, next));
        }
        unit.push(args, transaction.is_some());
    }
    units.push(unit);
    units
}

/// How many leading commands may run in parallel; at least one. If the pipeline `is_ordered`, a divided command runs alone.
pub(super) fn wave_len(units: &[Unit], is_ordered: bool) -> usize {
    let has_keys = |unit: &Unit| {
        matches!(unit.reach, Reach::Slot(_)) || (unit.join().is_some() && !is_ordered)
    };
    let mut has_new_script = false;
    let joins = |unit: &&Unit| {
        // EVALSHA waits for an earlier EVAL: its Region can get the script only after another Region has it.
        let waits = unit.needs_script && has_new_script;
        has_new_script |= unit.brings_script;
        !waits
            && match units[0].reach {
                Reach::Anywhere => unit.reach == Reach::Anywhere,
                _ => has_keys(&units[0]) && has_keys(unit),
            }
    };
    units.iter().take_while(joins).count().max(1)
}

/// The Region of a slot. A command without a slot runs in the Root.
pub(super) fn region_of(slot: Option<Slot>, owners: &Owners) -> RegionId {
    slot.map_or(FIRST_REGION, |slot| RegionId(owners.of(slot).region))
}
