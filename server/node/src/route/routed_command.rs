//! Splits a batch into its commands or transactions, each with the slot that it needs.

use std::ops::Range;

use commands::script::NamedBy;
use commands::spec::DataHandler;
use commands::spread::Join;
use machine::{Call, Reach, framing};
use storage::dataset::slot_of;
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::shard::Owners;

use super::catalog;
use crate::region::batch::{BatchProperties, CommandBatch};
use crate::region::failure::{Failure, Refusal};
use crate::store::unreadable;

/// A command or a transaction. It has one reply.
pub(super) struct RoutedCommand {
    /// Its place among the batch's framed commands.
    pub(super) bytes: Range<usize>,
    pub(super) properties: BatchProperties,
    pub(super) reach: Reach,
    /// It has an EVAL.
    brings_script: bool,
    /// It names a script by its digest.
    needs_script: bool,
}

impl RoutedCommand {
    fn at(start: usize) -> Self {
        Self {
            bytes: start..start,
            properties: BatchProperties::default(),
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

    fn push(&mut self, args: storage::Result<framing::Arguments<'_>>, in_transaction: bool) {
        let args = args.unwrap_or_else(unreadable);
        let call = Call::of(&args).unwrap_or_else(unreadable);
        self.bytes.end += framing::size_bytes(&args);
        self.properties.add(call);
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
pub(super) fn only(batch: &CommandBatch) -> Option<RoutedCommand> {
    if batch.has_several() {
        return None;
    }
    let request = &batch.request;
    let transaction = request.transaction.as_deref();
    let mut command = RoutedCommand::at(0);
    framing::iter(&request.commands).for_each(|args| command.push(args, transaction.is_some()));
    let watched = transaction
        .iter()
        .flat_map(|it| &it.watched)
        .map(|it| Reach::Slot(slot_of(&it.key)));
    Some(RoutedCommand {
        properties: batch.properties,
        reach: watched.fold(command.reach, together),
        ..command
    })
}

/// The slot of a batch that has one command or transaction. `None` if it needs no slot.
pub(super) fn slot_of_only(batch: &CommandBatch) -> Result<Option<Slot>, Failure> {
    let command = only(batch).expect("one command or transaction");
    command
        .reach
        .within(None)
        .map_err(|text| Failure::Refused(Refusal::Sharded(text)))
}

/// All commands or transactions of a batch.
pub(super) fn all(batch: &CommandBatch) -> Vec<RoutedCommand> {
    if let Some(command) = only(batch) {
        return vec![command];
    }
    let transaction = batch.request.transaction.as_deref();
    let (mut routed_commands, mut command) = (
        Vec::with_capacity(batch.properties.commands),
        RoutedCommand::at(0),
    );
    for (at, args) in (0..).zip(framing::iter(&batch.request.commands)) {
        if transaction.map_or(at > 0, |it| it.next.binary_search(&at).is_ok()) {
            let next = RoutedCommand::at(command.bytes.end);
            routed_commands.push(std::mem::replace(&mut command, next));
        }
        command.push(args, transaction.is_some());
    }
    routed_commands.push(command);
    routed_commands
}

/// How many leading commands may run in parallel; at least one. If the pipeline `is_ordered`, a divided command runs alone.
pub(super) fn fan_out_len(routed_commands: &[RoutedCommand], is_ordered: bool) -> usize {
    let has_keys = |command: &RoutedCommand| {
        matches!(command.reach, Reach::Slot(_)) || (command.join().is_some() && !is_ordered)
    };
    let mut has_new_script = false;
    let joins = |command: &&RoutedCommand| {
        // EVALSHA waits for an earlier EVAL: its Region can get the script only after another Region has it.
        let waits = command.needs_script && has_new_script;
        has_new_script |= command.brings_script;
        !waits
            && match routed_commands[0].reach {
                Reach::Anywhere => command.reach == Reach::Anywhere,
                _ => has_keys(&routed_commands[0]) && has_keys(command),
            }
    };
    routed_commands.iter().take_while(joins).count().max(1)
}

/// The Region of a slot. A command without a slot runs in the Root.
pub(super) fn region_of(slot: Option<Slot>, owners: &Owners) -> RegionId {
    slot.map_or(FIRST_REGION, |slot| RegionId(owners.of(slot).region))
}
