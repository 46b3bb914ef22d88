//! Splits a batch into its commands or transactions, each with the slot that it needs.

use std::ops::Range;

use commands::script::NamedBy;
use commands::spec::{DataHandler, Group};
use commands::spread::Join;
use state_machine::{Call, Reach, framing};
use storage::ids::{FIRST_REGION, RegionId, Slot};
use storage::proto::command::Transaction;
use storage::shard::commit::COORDINATOR_SLOT;
use storage::shard::{Owners, slot_of};

use super::catalog;
use super::sender::NodeView;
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
    /// It changes a part of a string. At the coordinator, that would cost a copy of the whole string.
    pub(super) edits_string: bool,
    /// WATCH on its keys notices every change of its reply.
    is_watchable: bool,
}

impl RoutedCommand {
    fn at(start: usize) -> Self {
        Self {
            bytes: start..start,
            properties: BatchProperties::default(),
            reach: Reach::Anywhere,
            brings_script: false,
            needs_script: false,
            edits_string: false,
            is_watchable: false,
        }
    }

    pub(super) fn slot(&self) -> Option<Slot> {
        match self.reach {
            Reach::Across(_) => Some(COORDINATOR_SLOT),
            reach => reach.slot().ok().flatten(),
        }
    }

    /// How its parts are joined, if it is divided.
    pub(super) fn join(&self) -> Option<Join> {
        match self.reach {
            Reach::Divided(join) => Some(join),
            _ => None,
        }
    }

    fn push(
        &mut self,
        args: storage::Result<framing::Arguments<'_>>,
        in_transaction: bool,
        node: &impl NodeView,
    ) {
        let args = args.unwrap_or_else(unreadable);
        let call = Call::of(&args).unwrap_or_else(unreadable);
        self.bytes.end += framing::size_bytes(&args);
        self.properties.add(call);
        if let DataHandler::Program(program) = call.command.handler {
            self.brings_script |= program.named_by == NamedBy::Source;
        }
        self.needs_script |= catalog::digests_of(call).next().is_some();
        let (spec, traits) = (&call.command.spec, &call.command.traits);
        self.edits_string |= match spec.group {
            Group::Bitmap => call.writes(),
            Group::String => matches!(spec.name, "append" | "setrange"),
            _ => false,
        };
        let reads_groups = spec.group == Group::Stream
            && (spec.name == "xpending" || spec.name.starts_with("xinfo"));
        // A transaction has its own watches.
        self.is_watchable = !(in_transaction || reads_groups || traits.follows_elements);
        let reach = match Reach::of(call) {
            Reach::Anywhere | Reach::Slot(_) if call.runs_script() && node.may_stray(call) => {
                Reach::STRAYING_SCRIPT
            }
            reach => reach,
        };
        self.extend(reach, in_transaction, node);
    }

    fn extend(&mut self, reach: Reach, in_transaction: bool, node: &impl NodeView) {
        self.reach = match if in_transaction {
            self.reach.with(reach)
        } else {
            reach
        } {
            Reach::Across(text) if !node.may_cross_regions() => Reach::Refused(text),
            reach => reach,
        };
    }

    /// Whether it runs in the Regions of its keys.
    pub(super) fn has_keys(&self) -> bool {
        matches!(self.reach, Reach::Slot(_) | Reach::Divided(_))
    }

    /// Whether it is a read that may be [checked](super::order::add_check).
    pub(super) fn is_checkable(&self) -> bool {
        let properties = self.properties;
        self.is_watchable
            && !(properties.writes || properties.runs_script || properties.follows_links)
    }

    /// Whether it is a write that may have keys in several Regions.
    pub(super) fn is_divided_write(&self) -> bool {
        self.join().is_some() && self.properties.writes
    }

    /// Whether it is a read that several Regions answer.
    pub(super) fn is_divided_read(&self) -> bool {
        self.join().is_some() && !self.properties.writes
    }
}

/// The only command or transaction of a batch. `None` if the batch has several.
pub(super) fn only(batch: &CommandBatch, node: &impl NodeView) -> Option<RoutedCommand> {
    if batch.has_several() {
        return None;
    }
    let request = &batch.request;
    let transaction = request.transaction.as_deref();
    let mut command = RoutedCommand::at(0);
    framing::iter(&request.commands)
        .for_each(|args| command.push(args, transaction.is_some(), node));
    for key in transaction
        .into_iter()
        .flat_map(watches)
        .flat_map(|it| &it.watched)
    {
        command.extend(Reach::Slot(slot_of(&key.key)), true, node);
    }
    // WATCH would take the writes of an undone script as changes.
    if batch.properties.runs_script
        && transaction.is_some_and(|it| !it.watched.is_empty())
        && node.may_cross_regions()
        && any_script(&request.commands, |it| node.may_be_undone(it))
    {
        command.extend(Reach::STRAYING_SCRIPT, true, node);
    }
    Some(RoutedCommand {
        properties: batch.properties,
        ..command
    })
}

/// The reach of a request's one command or transaction, if its scripts keep to the slot of their declared keys.
pub(super) fn declared_reach(commands: &[u8], transaction: Option<&Transaction>) -> Reach {
    let of_commands = framing::iter(commands).map(|args| {
        let args = args.unwrap_or_else(unreadable);
        Reach::of(Call::of(&args).unwrap_or_else(unreadable))
    });
    let watched = transaction
        .into_iter()
        .flat_map(watches)
        .flat_map(|it| &it.watched);
    of_commands
        .chain(watched.map(|it| Reach::Slot(slot_of(&it.key))))
        .chain(transaction.map(|_| Reach::Anywhere))
        .reduce(Reach::with)
        .unwrap_or(Reach::Anywhere)
}

/// Whether a script among these commands passes `test`.
pub(super) fn any_script(commands: &[u8], test: impl Fn(Call<'_>) -> bool) -> bool {
    framing::iter(commands).flatten().any(|args| {
        Call::find(&args)
            .filter(Call::runs_script)
            .is_some_and(&test)
    })
}

/// Tells a node how the scripts among these commands have ended.
pub(super) fn note_script_runs(commands: &[u8], was_undone: bool, node: &impl NodeView) {
    for args in framing::iter(commands).flatten() {
        if let Some(script) = Call::find(&args).filter(Call::runs_script) {
            node.note_script_run(script, was_undone);
        }
    }
}

/// The watches of a transaction, one for each Region.
pub(super) fn watches(transaction: &Transaction) -> impl Iterator<Item = &Transaction> {
    std::iter::once(transaction).chain(&transaction.further_watches)
}

/// The slot of a batch that has one command or transaction. `None` if it needs no slot. [`Failure::Elsewhere`] if it crosses Regions.
pub(super) fn slot_of_only(
    batch: &CommandBatch,
    node: &impl NodeView,
) -> Result<Option<Slot>, Failure> {
    match only(batch, node).expect("one command or transaction").reach {
        Reach::Across(_) => Err(Failure::Elsewhere),
        reach => reach
            .slot()
            .map_err(|text| Failure::Refused(Refusal::Sharded(text))),
    }
}

/// All commands or transactions of a batch.
pub(super) fn all(batch: &CommandBatch, node: &impl NodeView) -> Vec<RoutedCommand> {
    if let Some(command) = only(batch, node) {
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
        command.push(args, transaction.is_some(), node);
    }
    routed_commands.push(command);
    routed_commands
}

/// How many leading commands go to the coordinator, if the first `must_cross`. The commands between two cross-Region transactions go with
/// them, so that all share one batch.
pub(super) fn crossing_len(
    routed_commands: &[RoutedCommand],
    must_cross: impl Fn(&RoutedCommand) -> bool,
) -> usize {
    let may_cross = |it: &&RoutedCommand| {
        it.has_keys() || matches!(it.reach, Reach::Anywhere | Reach::Across(_))
    };
    let run = &routed_commands[..routed_commands.iter().take_while(may_cross).count()];
    1 + run.iter().rposition(must_cross).unwrap_or(0)
}

/// How many leading commands may run in parallel; at least one. A divided read that `may_repeat` has no write after it.
pub(super) fn fan_out_len(routed_commands: &[RoutedCommand], may_repeat: bool) -> usize {
    let (mut has_new_script, mut has_divided_read) = (false, false);
    let joins = |command: &&RoutedCommand| {
        // EVALSHA waits for an earlier EVAL: its Region can get the script only after another Region has it.
        let waits = (command.needs_script && has_new_script)
            || (command.properties.writes && has_divided_read);
        has_new_script |= command.brings_script;
        has_divided_read |= may_repeat && command.is_divided_read();
        !waits
            && match routed_commands[0].reach {
                Reach::Anywhere => command.reach == Reach::Anywhere,
                _ => routed_commands[0].has_keys() && command.has_keys(),
            }
    };
    routed_commands.iter().take_while(joins).count().max(1)
}

/// The Region of a slot. A command without a slot runs in the Root.
pub(super) fn region_of(slot: Option<Slot>, owners: &Owners) -> RegionId {
    slot.map_or(FIRST_REGION, |slot| RegionId(owners.of(slot).region))
}
