//! Divides a batch among the Regions, and puts the replies back in order. Nothing here does I/O: the simulation drives it too.
//!
//! A batch runs as a series of *fan-outs*, one after the other. Consecutive commands with keys form one fan-out: each Region gets one part,
//! and all parts run in parallel. A command about all keys, or about the catalog, is a fan-out of its own.
//!
//! A part is executed as a whole, or refused as a whole. Refused commands are divided anew only when all parts are answered. Commands of
//! one slot are always in one part, so none overtakes another.
//!
//! Cross-Region transactions are a fan-out with one part, for the [coordinator](super::coordinator). One that exceeds its limits, and
//! need not cross, runs again in the Regions of its declared keys.
//!
//! A script that leaves its slot in an entry is undone, and runs again as such a transaction. Its Region stops there, but later writes
//! in other Regions may have overtaken it. So a script that is in doubt ends its fan-out.
//!
//! A divided read never shows half of such a transaction. That needs a transaction that commits while the read is under way. So each part
//! names the newest batch that was decided before, and its Region reports if a later one has changed its slots. The read is then repeated.
//!
//! A Region may stop early in its part. Commands without a reply are resent too, unless the batch can end before the first of them.
//!
//! If the batch is *ordered*, each fan-out is a step that [`order`] has chosen. A step is tried once. It then ends before its first command
//! without a reply, and the next step is chosen for the present owners of the slots.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use commands::spread::{Cover, Join};
use resp::Writer;
use smallvec::SmallVec;
use state_machine::{CROSS_SLOT, Reach, framing};
use storage::ids::{FIRST_REGION, LogIndex, RegionId, Slot};
use storage::proto::command::{RaftCmdResponse, Request};
use storage::proto::shard::SlotRange;
use storage::shard::commit::COORDINATOR_SLOT;
use storage::shard::{Owners, slot_of};

use super::order::{self, MOST_COMMANDS, Remaining, Step};
use super::routed_command::{self, RoutedCommand};
use super::sender::{NodeView, SlotRetry};
use super::{RouteResult, replies};
use crate::region::batch::{BatchProperties, CommandBatch, ENOUGH_REPLY_BYTES, first_command};
use crate::region::failure::{self, Failure, Refusal};

/// How often a divided read is tried. Then it runs as a cross-Region transaction. The first try may only show that this node's news are old.
const DIVIDED_TRIES: usize = 2;

/// The reply to the commands of an ordered batch that follow a [failure of the cluster](order::ends_pipeline).
const AFTER_FAILURE: &str =
    "TRYAGAIN An earlier command of the pipeline has failed; this one was not executed";

/// The caller's next action for a batch.
pub enum SplitAction {
    /// [Begin](RegionBatch::begin) these parts, run them in parallel, and pass each result to [`BatchSplit::answer`].
    Parts(Vec<RegionBatch>),
    /// Run this command in all Regions, and pass the result to [`BatchSplit::answer`].
    Everywhere(Cover, RegionBatch),
    /// Run this command in the Root, spread the catalog, and pass the result to [`BatchSplit::answer`].
    Catalog(RegionBatch),
    /// A Region has refused a part. Wait until the owners of the slots change, but no longer than this.
    WaitForOwners(Duration),
    /// All commands have their replies.
    Done(RaftCmdResponse),
}

/// One Region's part of a fan-out.
pub struct RegionBatch {
    /// The Region.
    pub region: RegionId,
    /// The part's commands. Their request names the Region and its slots.
    pub batch: CommandBatch,
    /// The items of the fan-out that this part holds.
    pub items: Items,
    /// It is a command that has exceeded a limit of the coordinator.
    pub has_exceeded: bool,
    is_checked: bool,
}

impl RegionBatch {
    /// Call it for all parts of a fan-out before any of them is sent. `committed` returns the newest entry of a Region that this node knows
    /// to be committed. Checked reads then fail only for changes after that entry.
    #[inline]
    pub fn begin(&mut self, committed: impl FnOnce(RegionId) -> Option<LogIndex>) {
        if self.is_checked
            && let Some(check) = &mut self.batch.request.transaction
            && let Some(index) = committed(self.region)
        {
            check.unchanged_up_to = check.unchanged_up_to.max(index.get());
        }
    }
}

/// Positions among the items of a fan-out.
pub type Items = SmallVec<usize, 8>;

/// A command or transaction of the current fan-out, or one key of a divided command.
struct FanOutItem {
    command: usize,
    /// The key's position among the command's keys.
    key: usize,
    slot: Option<Slot>,
    /// A copy of the command's `join`: the command has left the processor's cache when the replies come.
    join: Option<Join>,
    /// It was undone, and goes to the coordinator in the middle of its fan-out, because later writes have run.
    crosses: bool,
    /// An index into [`BatchSplit::answers`], and a range in that buffer. A `Bytes` of its own would cost each command two atomic operations.
    reply: Option<(usize, Range<usize>)>,
}

/// The state machine that divides one batch among the Regions, and joins the replies.
pub struct BatchSplit {
    /// The batch's request, without its commands.
    request: Request,
    commands: Bytes,
    routed_commands: Vec<RoutedCommand>,
    /// The commands of the current fan-out.
    fan_out: Range<usize>,
    items: Vec<FanOutItem>,
    /// How the current fan-out runs.
    step: Step,
    /// The commands keep their order across Regions.
    is_ordered: bool,
    /// The most commands of the next step. It is halved after a step without progress, which one command may have caused.
    step_limit: usize,
    /// The cluster has failed a step, so no later command may run.
    has_failed: bool,
    /// The newest entry of each Region that has failed a check. This node's replica may lag behind it.
    reported: BTreeMap<RegionId, LogIndex>,
    /// A leader has refused several transactions together, perhaps because of only one.
    is_one_by_one: bool,
    /// The command that has exceeded a limit of the coordinator. It is a fan-out of its own.
    exceeding: Option<usize>,
    /// The current fan-out has scripts or commands that can run again at the coordinator.
    may_be_undone: bool,
    /// Its last command is a script in doubt.
    ends_in_doubt: bool,
    /// A Region has refused the slots of a part since the last call of [`Self::next`].
    was_refused: bool,
    /// The `known_batch` of the current fan-out; 0 if it has no divided read.
    known_batch: u64,
    /// The greatest `newer_batch` of its responses.
    newer_batch: u64,
    /// How many fan-outs in a row have got one.
    torn_tries: usize,
    /// Whether the cluster was sharded at the last call of [`Self::next`].
    is_sharded: bool,
    retry: SlotRetry,
    /// The replies of the current fan-out, in order of arrival.
    answers: SmallVec<Bytes, 4>,
    replies: BytesMut,
    response: RaftCmdResponse,
}

impl BatchSplit {
    /// The state before the first fan-out.
    pub fn new(batch: &CommandBatch, is_ordered: bool, node: &impl NodeView) -> Self {
        let (mut request, routed_commands) =
            (batch.request.clone(), routed_command::all(batch, node));
        Self {
            commands: std::mem::take(&mut request.commands),
            request,
            routed_commands,
            fan_out: 0..0,
            items: Vec::new(),
            step: Step::Plain,
            is_ordered,
            step_limit: MOST_COMMANDS,
            has_failed: false,
            reported: BTreeMap::new(),
            is_one_by_one: false,
            exceeding: None,
            may_be_undone: false,
            ends_in_doubt: false,
            was_refused: false,
            known_batch: 0,
            newer_batch: 0,
            torn_tries: 0,
            is_sharded: true,
            retry: SlotRetry::new(node),
            answers: SmallVec::new(),
            replies: BytesMut::new(),
            response: RaftCmdResponse::default(),
        }
    }

    /// Sends the first command to the coordinator, because its Region has given it back.
    pub(super) fn cross_first(&mut self) {
        self.routed_commands[0].reach = Reach::STRAYING_SCRIPT;
    }

    /// Returns the next action. No part from the last call may still be under way.
    pub fn next(&mut self, node: &impl NodeView) -> SplitAction {
        if std::mem::take(&mut self.was_refused) {
            match self.retry.refused(node) {
                Ok(delay) => return SplitAction::WaitForOwners(delay),
                Err(failure) => self.give_up(&failure),
            }
        } else if !self.retry.resume(node) {
            self.retry.reset();
        }
        self.is_sharded = node.is_sharded();
        if self.newer_batch > 0 {
            self.repeat_divided_reads(node);
        }
        if self.may_be_undone {
            self.repeat_undone_scripts(node);
        }
        if self.is_ordered && !self.items.is_empty() {
            self.end_step(node);
        }
        while self.items.iter().all(|item| item.reply.is_some()) {
            self.end_fan_out();
            if self.has_failed {
                let left = self.routed_commands.len() - self.fan_out.end;
                let skipped =
                    failure::replies(&Failure::Refused(Refusal::Sharded(AFTER_FAILURE)), left);
                self.replies.extend_from_slice(&skipped);
                return self.done();
            }
            if self.fan_out.end == self.routed_commands.len() {
                return self.done();
            }
            self.begin_fan_out(node);
        }
        if let Some(answered) = self.early_end() {
            self.items.truncate(answered);
            self.end_fan_out();
            return self.done();
        }
        match self.reach() {
            Reach::Everywhere(cover) => {
                SplitAction::Everywhere(cover, self.part(FIRST_REGION, SmallVec::from([0])))
            }
            Reach::Catalog => SplitAction::Catalog(self.part(FIRST_REGION, SmallVec::from([0]))),
            _ => SplitAction::Parts(
                self.group(&self.retry.owners)
                    .into_iter()
                    .map(|(region, items)| self.part(region, items))
                    .collect(),
            ),
        }
    }

    /// Ends a step before its first command without a reply, unless a later write has run.
    fn end_step(&mut self, node: &impl NodeView) {
        let Some(open) = self.first_open() else {
            self.step_limit = MOST_COMMANDS.min(self.step_limit * 2);
            self.torn_tries = 0;
            return;
        };
        let answered = self.items.partition_point(|item| item.command < open);
        if self.has_written_from(answered) {
            return;
        }
        if open == self.fan_out.start && self.step != Step::Plain {
            self.step_limit = self.fan_out.len().div_ceil(2);
            if self.step == Step::CheckedReads && self.fan_out.len() == 1 {
                self.torn_tries += 1;
                if self.torn_tries >= DIVIDED_TRIES && node.may_cross_regions() {
                    let reach = &mut self.routed_commands[open].reach;
                    *reach = reach.undivided();
                }
            }
        }
        self.fan_out.end = open;
        self.items.truncate(answered);
    }

    /// The first command of the fan-out that lacks a reply.
    fn first_open(&self) -> Option<usize> {
        Some(self.items.iter().find(|item| item.reply.is_none())?.command)
    }

    /// Whether a write has its reply among the items from `at` on.
    fn has_written_from(&self, at: usize) -> bool {
        let has_written = |item: &FanOutItem| {
            item.reply.is_some() && self.routed_commands[item.command].properties.writes
        };
        self.items[at..].iter().any(has_written)
    }

    /// Ends the fan-out before its first divided read. All its later commands only read, so they may run again.
    fn repeat_divided_reads(&mut self, node: &impl NodeView) {
        node.learn_batch(std::mem::take(&mut self.newer_batch));
        let commands = &mut self.routed_commands[self.fan_out.clone()];
        let Some(first) = commands.iter().position(RoutedCommand::is_divided_read) else {
            return;
        };
        self.torn_tries += 1;
        if self.torn_tries >= DIVIDED_TRIES {
            commands[first..]
                .iter_mut()
                .for_each(|it| it.reach = it.reach.undivided());
        }
        self.fan_out.end = self.fan_out.start + first;
        self.items.retain(|item| item.command < self.fan_out.end);
        self.known_batch = 0;
    }

    /// Sends the undone scripts to the coordinator. The fan-out ends before them, unless a later write has run.
    fn repeat_undone_scripts(&mut self, node: &impl NodeView) {
        let (mut first, mut is_overtaken) = (None, false);
        for at in (0..self.items.len()).rev() {
            let item = &self.items[at];
            if item.reply.is_none() {
                continue;
            }
            let reply = self.reply_of(item);
            let is_undone = state_machine::is_undone(reply) && !item.crosses;
            let is_in_doubt = self.ends_in_doubt && item.command + 1 == self.fan_out.end;
            if is_undone || (is_in_doubt && !reply.starts_with(b"-NOSCRIPT")) {
                routed_command::note_script_runs(self.commands(item.command), is_undone, node);
            }
            let command = &mut self.routed_commands[item.command];
            is_overtaken |= command.properties.writes && !is_undone;
            if is_undone && !is_overtaken {
                (command.reach, first) = (Reach::STRAYING_SCRIPT, Some(item.command));
            } else if is_undone {
                let item = &mut self.items[at];
                (item.crosses, item.slot, item.reply) = (true, Some(COORDINATOR_SLOT), None);
            }
        }
        let Some(first) = first else {
            return;
        };
        // Further calls of these scripts share their batch. So do further commands that follow links.
        let is_linked = self.routed_commands[first].properties.follows_links;
        for later in first + 1..self.routed_commands.len() {
            let RoutedCommand {
                properties, reach, ..
            } = self.routed_commands[later];
            if self.is_in_doubt(later, node)
                || (is_linked && properties.follows_links && matches!(reach, Reach::Slot(_)))
            {
                self.routed_commands[later].reach = Reach::STRAYING_SCRIPT;
            }
        }
        (self.fan_out.end, self.ends_in_doubt) = (first, false);
        self.items.retain(|item| item.command < first);
    }

    /// Whether a command has a script that [may be undone](NodeView::may_be_undone).
    fn is_in_doubt(&self, command: usize, node: &impl NodeView) -> bool {
        let RoutedCommand {
            properties, reach, ..
        } = &self.routed_commands[command];
        properties.runs_script
            && matches!(reach, Reach::Slot(_) | Reach::Anywhere)
            && routed_command::any_script(self.commands(command), |it| node.may_be_undone(it))
    }

    /// Empty while the item has no reply.
    fn reply_of(&self, item: &FanOutItem) -> &[u8] {
        item.reply
            .clone()
            .map_or(&[], |(answer, place)| &self.answers[answer][place])
    }

    fn done(&mut self) -> SplitAction {
        SplitAction::Done(RaftCmdResponse {
            replies: std::mem::take(&mut self.replies).freeze(),
            ..std::mem::take(&mut self.response)
        })
    }

    /// The number of items after which the batch ends early, if the replies are long enough. Later reads may be repeated, but no write.
    fn early_end(&self) -> Option<usize> {
        let bytes = self.replies.len() + self.answers.iter().map(Bytes::len).sum::<usize>();
        if bytes < ENOUGH_REPLY_BYTES || !self.request.may_stop_early {
            return None;
        }
        let open = self.first_open()?;
        let answered = self.items.partition_point(|item| item.command < open);
        (open > 0 && !self.has_written_from(answered)).then_some(answered)
    }

    /// Records the result of the part with these items. Without a result, or after [`Failure::Elsewhere`], its commands are sent again.
    pub fn answer(&mut self, items: &Items, answer: RouteResult) {
        let are_transactions = self.request.transaction.is_some() && items.len() > 1;
        match answer {
            Err(Failure::Elsewhere) => self.was_refused = true,
            Err(Failure::Refused(refusal)) if are_transactions && refusal.is_for_lack_of_room() => {
                self.is_one_by_one = true;
            }
            Err(Failure::Refused(Refusal::NeedNotCross)) if !self.items[items[0]].crosses => {
                match items[..] {
                    [item] => self.run_as_declared(self.items[item].command),
                    // The next step is shorter.
                    _ if self.is_ordered => {}
                    _ => self.is_one_by_one = true,
                }
            }
            Err(failure) => {
                self.note_failure(&failure);
                let error = self.error(&failure);
                items
                    .iter()
                    .for_each(|at| self.items[*at].reply = Some(error.clone()));
            }
            Ok(response)
                if self.step == Step::CheckedReads && order::has_changed(&response.replies) =>
            {
                let region =
                    routed_command::region_of(self.items[items[0]].slot, &self.retry.owners);
                self.reported.insert(region, LogIndex(response.index));
            }
            Ok(response) => {
                self.response.times = response.times.or(self.response.times);
                self.newer_batch = self.newer_batch.max(response.newer_batch);
                self.distribute_replies(items, response.replies);
            }
        }
    }

    /// Ends the fan-out before a command that the coordinator has given back. No later command has been sent.
    fn run_as_declared(&mut self, command: usize) {
        if self.is_ordered && self.routed_commands[command].is_divided_write() {
            // Its parts would not be atomic.
            return self.give_up(&Failure::Refused(Refusal::TooLargeToCross));
        }
        self.routed_commands[command].reach = routed_command::declared_reach(
            self.commands(command),
            self.request.transaction.as_deref(),
        );
        self.exceeding = Some(command);
        self.fan_out.end = command;
        self.items.retain(|item| item.command < command);
    }

    /// Answers the refused commands of the fan-out with an error, because their slots were not found in time.
    pub fn give_up(&mut self, failure: &Failure) {
        self.note_failure(failure);
        let error = self.error(failure);
        for item in &mut self.items {
            item.reply.get_or_insert_with(|| error.clone());
        }
    }

    fn note_failure(&mut self, failure: &Failure) {
        self.has_failed |= self.is_ordered && order::ends_pipeline(failure);
    }

    /// The reach of the fan-out.
    fn reach(&self) -> Reach {
        match self.step {
            Step::Across => Reach::Across(CROSS_SLOT),
            _ => self.routed_commands[self.fan_out.start].reach,
        }
    }

    /// The framed bytes of a command or transaction.
    fn commands(&self, command: usize) -> &[u8] {
        &self.commands[self.routed_commands[command].bytes.clone()]
    }

    /// The arguments of a single command.
    fn args(&self, command: usize) -> framing::Arguments<'_> {
        first_command(self.commands(command))
    }

    /// How the next fan-out runs, and the number of its commands.
    fn next_step(&self, node: &impl NodeView) -> (Step, usize) {
        let (start, may_cross) = (self.fan_out.end, node.may_cross_regions());
        let commands = &self.routed_commands[start..];
        let is_across = |it: &RoutedCommand| matches!(it.reach, Reach::Across(_));
        if self.exceeding == Some(start) {
            return (
                if is_across(&commands[0]) {
                    Step::Across
                } else {
                    Step::Plain
                },
                1,
            );
        }
        if self.is_ordered {
            let limit = if self.is_one_by_one {
                1
            } else {
                self.step_limit
            };
            let remaining = Remaining {
                commands: &commands[..commands.len().min(limit)],
                framed: &self.commands,
                owners: &self.retry.owners,
            };
            return match remaining.next_step(node) {
                // Without a coordinator, nothing could help a read whose keys keep changing.
                (Step::CheckedReads, 1) if self.torn_tries >= DIVIDED_TRIES => (Step::Plain, 1),
                step => step,
            };
        }
        match is_across(&commands[0]) {
            true => (
                Step::Across,
                routed_command::crossing_len(commands, is_across),
            ),
            false => (
                Step::Plain,
                routed_command::fan_out_len(commands, may_cross),
            ),
        }
    }

    fn begin_fan_out(&mut self, node: &impl NodeView) {
        let (start, may_cross) = (self.fan_out.end, node.may_cross_regions());
        let (step, len) = self.next_step(node);
        (self.step, self.fan_out) = (step, start..start + len);
        self.may_be_undone = may_cross
            && self.exceeding != Some(start)
            && !matches!(self.reach(), Reach::Across(_))
            && self.routed_commands[self.fan_out.clone()]
                .iter()
                .any(|it| it.properties.runs_script || it.properties.follows_links);
        if self.may_be_undone {
            let in_doubt = self.fan_out.clone().find(|it| self.is_in_doubt(*it, node));
            self.ends_in_doubt = in_doubt.is_some();
            self.fan_out.end = in_doubt.map_or(self.fan_out.end, |it| it + 1);
        }
        if self.known_batch > 0 {
            self.torn_tries = 0;
        }
        let commands = &self.routed_commands[self.fan_out.clone()];
        // In an ordered step, a divided read is checked, or lies in one Region. It must not repeat then, because writes may follow it.
        let is_unchecked = !self.is_ordered || self.exceeding == Some(start);
        let may_tear = may_cross
            && is_unchecked
            && step == Step::Plain
            && commands.iter().any(RoutedCommand::is_divided_read);
        self.known_batch = match may_tear {
            true => node.learn_batch(1),
            false => 0,
        };
        let mut items = Vec::with_capacity(self.fan_out.len());
        for command in self.fan_out.clone() {
            let open = |(key, slot)| FanOutItem {
                command,
                key,
                slot,
                join: self.routed_commands[command]
                    .join()
                    .filter(|_| step != Step::Across),
                crosses: false,
                reply: None,
            };
            match self.routed_commands[command].reach {
                _ if step == Step::Across => items.push(open((0, Some(COORDINATOR_SLOT)))),
                Reach::Divided(join) => {
                    let keys = self
                        .args(command)
                        .into_iter()
                        .skip(1)
                        .step_by(join.args_per_key());
                    items.extend(keys.map(|key| Some(slot_of(key))).enumerate().map(open));
                }
                _ => items.push(open((0, self.routed_commands[command].slot()))),
            }
        }
        self.items = items;
        if let Reach::Refused(text) = self.reach() {
            self.give_up(&Failure::Refused(Refusal::Sharded(text)));
        }
    }

    /// The items without a reply, by Region.
    fn group(&self, owners: &Owners) -> SmallVec<(RegionId, Items), 4> {
        // The items of a divided command stay together.
        let only = self.first_open().filter(|_| self.is_one_by_one);
        let open = self
            .items
            .iter()
            .enumerate()
            .filter(|(_, item)| item.reply.is_none());
        let mut groups: SmallVec<(RegionId, Items), 4> = SmallVec::new();
        for (at, item) in open.take_while(|(_, item)| only.is_none_or(|it| it == item.command)) {
            let region = routed_command::region_of(item.slot, owners);
            if item.crosses {
                // It runs alone, after the commands before it.
                if groups.is_empty() {
                    groups.push((region, SmallVec::from([at])));
                }
                break;
            }
            match groups.iter().position(|(other, _)| *other == region) {
                Some(group) => groups[group].1.push(at),
                None => groups.push((region, SmallVec::from([at]))),
            }
        }
        groups
    }

    fn part(&self, region: RegionId, items: Items) -> RegionBatch {
        let mut batch = self.batch(&items);
        let request = &mut batch.request;
        request.region = region.get();
        request.slots = Vec::with_capacity(items.len());
        request.slots.extend(
            items
                .iter()
                .filter_map(|at| self.items[*at].slot)
                .map(SlotRange::of),
        );
        request.slots.dedup();
        request.known_batch = self.known_batch;
        let reach = match self.items[items[0]].crosses {
            true => Reach::STRAYING_SCRIPT,
            false => self.reach(),
        };
        match reach {
            Reach::Across(_) if self.is_sharded => request.crosses_regions = true,
            // The Root runs it as one entry, unless it knows that the cluster is sharded.
            Reach::Across(_) => (request.region, request.slots) = (0, Vec::new()),
            _ if self.step == Step::CheckedReads => {
                let since = self.reported.get(&region).copied();
                order::add_check(&mut batch, &self.retry.owners, since.unwrap_or(LogIndex(0)));
            }
            _ => {}
        }
        RegionBatch {
            region,
            batch,
            items,
            is_checked: self.step == Step::CheckedReads,
            has_exceeded: self.exceeding == Some(self.fan_out.start),
        }
    }

    fn batch(&self, items: &[usize]) -> CommandBatch {
        let by_command = || {
            items
                .chunk_by(|a, b| self.items[*a].command == self.items[*b].command)
                .map(|own| (self.items[own[0]].command, own))
        };
        let whole = by_command().filter(|(_, own)| self.items[own[0]].join.is_none());
        let mut commands =
            BytesMut::with_capacity(whole.map(|(command, _)| self.commands(command).len()).sum());
        let (mut request, mut properties, mut next) =
            (self.request.clone(), BatchProperties::default(), Vec::new());
        for (command, own) in by_command() {
            if request.transaction.is_some() && properties.commands > 0 {
                next.push(properties.commands as u32);
            }
            match self.items[own[0]].join {
                Some(join) => framing::push(&mut commands, &self.with_only(command, join, own)),
                None => commands.extend_from_slice(self.commands(command)),
            }
            properties.extend(self.routed_commands[command].properties);
        }
        if let Some(transaction) = &mut request.transaction {
            transaction.next = next;
        }
        request.commands = commands.freeze();
        CommandBatch {
            request,
            properties,
        }
    }

    /// A command that is divided, with only the keys of these items.
    fn with_only(&self, command: usize, join: Join, items: &[usize]) -> framing::Arguments<'_> {
        let (args, width) = (self.args(command), join.args_per_key());
        let own = items
            .iter()
            .flat_map(|at| &args[1 + self.items[*at].key * width..][..width]);
        args[..1].iter().chain(own).copied().collect()
    }

    /// Gives each item its reply. Where several keys have one reply, the first gets it.
    fn distribute_replies(&mut self, items: &[usize], all: Bytes) {
        let answer = self.answers.len();
        self.answers.push(all);
        let all = &self.answers[answer];
        let (mut of_commands, mut elements, mut last_command) = (replies::iter(all), None, None);
        for at in items {
            let item = &mut self.items[*at];
            let mut reply = None;
            if last_command.replace(item.command) != Some(item.command) {
                reply = of_commands.next();
                if self.step == Step::CheckedReads {
                    reply = reply.map(order::unwrapped);
                }
                if reply.is_none() && self.request.may_stop_early {
                    return;
                }
                let has_elements = item.join == Some(Join::Values);
                elements = reply
                    .filter(|reply| has_elements && !replies::is_error(reply))
                    .map(replies::of_array);
            }
            let own = elements.as_mut().map_or(reply, Iterator::next);
            let place = |own: &[u8]| {
                let start = own.as_ptr().addr() - all.as_ptr().addr();
                start..start + own.len()
            };
            item.reply = Some((answer, own.map_or(0..0, place)));
        }
    }

    fn end_fan_out(&mut self) {
        self.replies
            .reserve(self.answers.iter().map(Bytes::len).sum());
        let mut out = Writer::new(
            &mut self.replies,
            state_machine::protocol(self.request.protocol),
        );
        for items in self.items.chunk_by(|a, b| a.command == b.command) {
            let own = items
                .iter()
                .filter_map(|item| item.reply.clone())
                .map(|(answer, place)| &self.answers[answer][place])
                .filter(|reply| !reply.is_empty());
            match items[0].join {
                Some(join) => write_joined(
                    join,
                    self.routed_commands[items[0].command].properties.writes,
                    own,
                    &mut out,
                ),
                None => own.for_each(|reply| out.raw(reply)),
            }
        }
        self.answers.clear();
    }

    /// Adds an error to the answers, and returns its position.
    fn error(&mut self, failure: &Failure) -> (usize, Range<usize>) {
        let error = failure::replies(failure, 1);
        let place = (self.answers.len(), 0..error.len());
        self.answers.push(error);
        place
    }
}

/// Writes the one reply of a command that several Regions have run.
pub(super) fn write_joined<'r>(
    join: Join,
    writes: bool,
    parts: impl Iterator<Item = &'r [u8]> + Clone,
    out: &mut Writer<'_>,
) {
    let may_be_done = |reply: &[u8]| !replies::is_error(reply) || reply.starts_with(b"-UNCERTAIN");
    match (parts.clone().find(|reply| replies::is_error(reply)), join) {
        // The Region's own error code would tell the client that nothing was written.
        (Some(error), _) if writes && parts.clone().any(may_be_done) => {
            let start = b"UNCERTAIN the command may have been executed for only some of its keys. One Region answered: ";
            out.error_bytes(&[start, error[1..].trim_ascii_end()].concat());
        }
        (Some(error), _) => out.raw(error),
        (None, Join::Values) => {
            out.array(parts.clone().count());
            parts.for_each(|value| out.raw(value));
        }
        (None, Join::Sum) => out.integer(parts.filter_map(replies::count).sum::<usize>() as i64),
        (None, Join::Pairs) => out.ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::{BatchSplit, BytesMut, CommandBatch, NodeView, Request, SplitAction, framing};
    use crate::region::batch::response_of;
    use crate::region::failure::{Failure, Refusal};
    use crate::route::sender::tests::Node;
    use storage::proto::shard::Owner;

    #[test]
    fn split_commands_share_a_fan_out_and_a_partial_write_is_uncertain() {
        let (mut commands, node) = (BytesMut::new(), Node::follower());
        // It has `a`, and the Root has `b`.
        node.learn(&[Owner {
            first: 8000,
            last: 16383,
            region: 2,
            version: 1,
        }]);
        for line in ["MSET a 1 b 2", "INCR a", "MGET b a", "DEL a b"] {
            framing::push(
                &mut commands,
                &line.split(' ').map(str::as_bytes).collect::<Vec<_>>(),
            );
        }
        let mut split = BatchSplit::new(
            &CommandBatch::own(Request {
                commands: commands.freeze(),
                ..Request::default()
            }),
            false,
            &node,
        );
        let SplitAction::Parts(parts) = split.next(&node) else {
            panic!("no parts")
        };
        split.answer(
            &parts[0].items,
            Ok(response_of("+OK\r\n:2\r\n*1\r\n$1\r\n2\r\n:1\r\n".into())),
        );
        split.answer(&parts[1].items, Err(Failure::Refused(Refusal::Busy)));
        let SplitAction::Done(response) = split.next(&node) else {
            panic!("a second wave")
        };
        let replies = String::from_utf8_lossy(&response.replies);
        let codes: Vec<_> = replies
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        assert_eq!(codes, ["-UNCERTAIN", ":2", "-TRYAGAIN", "-UNCERTAIN"]);
    }
}
