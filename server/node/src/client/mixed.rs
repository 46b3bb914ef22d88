//! Lets the commands, whole transactions and messages of a pipeline share one request, so that they take one round trip between nodes.
//!
//! If the request has a transaction, each plain command becomes a transaction of its own. The messages are published together after the
//! request, as those inside MULTI are. So they join only while no later command can notify subscribers.

use base::session::ReplyMode;
use resp::Writer;
use smallvec::SmallVec;
use storage::proto::command::Lack;

use super::builder::{self, BatchBoundary, BatchBuilder, LongFinder};
use super::dispatch::{Dispatch, Passed, gate};
use super::plan;
use super::publish::{self, MessageRow};
use super::runner::PipelineRunner;
use crate::region::batch::response_of;
use crate::region::failure;
use crate::route::replies;
use crate::services::registry::Verb;
use crate::services::{pubsub, request_memory, users};

/// The start of the reply to a transaction with one command.
const ARRAY_OF_ONE: &[u8] = b"*1\r\n";

/// A part of a shared request, with the ids of its commands.
enum Part {
    Command(usize),
    /// From MULTI to EXEC, with only data commands.
    Transaction(Vec<usize>),
    Message(usize),
}

impl Part {
    /// The number of its requests in the pipeline.
    fn len(&self) -> usize {
        match self {
            Self::Command(_) | Self::Message(_) => 1,
            Self::Transaction(ids) => ids.len() + 2,
        }
    }
}

/// Consecutive parts of a pipeline.
pub(super) struct Parts {
    /// The position of the first one in the pipeline.
    from: usize,
    list: Vec<Part>,
    /// For each part with commands: the number of commands before it in the request.
    starts: Vec<u32>,
    messages: MessageRow,
    /// Whether the request consists of transactions.
    has_transactions: bool,
}

impl Parts {
    /// No parts yet, after a transaction that ends before `from`.
    pub(super) fn after_transaction(from: usize) -> Self {
        Self {
            from,
            list: Vec::new(),
            starts: Vec::new(),
            messages: MessageRow::default(),
            has_transactions: true,
        }
    }

    fn of_commands(from: usize, ids: &[usize]) -> Self {
        Self {
            list: ids.iter().copied().map(Part::Command).collect(),
            starts: (0..ids.len() as u32).collect(),
            has_transactions: false,
            ..Self::after_transaction(from)
        }
    }

    /// The number of commands before each part with commands.
    pub(super) fn starts(&self) -> &[u32] {
        &self.starts
    }

    /// The position after the last part.
    fn end(&self) -> usize {
        self.from + self.list.iter().map(Part::len).sum::<usize>()
    }

    /// Drops the parts from the first one without a reply on. The request has stopped early.
    fn truncate(&mut self, replies: usize) {
        let mut with_commands = (0..)
            .zip(&self.list)
            .filter(|(_, it)| !matches!(it, Part::Message(_)));
        if let Some((at, _)) = with_commands.nth(replies) {
            self.list.truncate(at);
        }
    }
}

impl<'c> PipelineRunner<'c> {
    /// Whether the request at `at` is MULTI or publishes a message.
    pub(super) fn may_begin_part(&self, at: usize) -> bool {
        match gate(self.shared, self.session, self.pipeline.args(at)) {
            Dispatch::Transaction(_, verb, _) => verb == Verb::Multi,
            Dispatch::Admin(_, command, _) => command.traits.publishes,
            _ => false,
        }
    }

    /// Runs the [ordinary](builder::is_ordinary) commands from `from` on, together with the parts after them. Returns the next position, or
    /// `None` if nothing has run.
    pub(super) async fn run_mixed(
        &mut self,
        from: usize,
        passed: &[Passed<'c, 'c>],
    ) -> Option<usize> {
        let (shared, mut ids) = (self.shared, SmallVec::new());
        let (mut builder, _) = self.batch(from, passed, &mut ids);
        let mut parts = Parts::of_commands(from, &ids);
        self.add_parts(&mut parts, &mut builder);
        if builder.commands() == ids.len() {
            return None;
        }
        let (in_window, mut batch) = (builder.in_window, builder.finish(self.session));
        batch.request.may_stop_early = true;
        if parts.has_transactions {
            plan::mark_transactions(&mut batch, parts.starts[1..].to_vec());
        }
        builder::check_size(shared, &batch).ok()?;
        let permit = request_memory::to_write(shared, &batch).await;
        if !self.begin_write(from..parts.end()) {
            return Some(from);
        }
        let Some(ran) = self.submit(&mut batch).await else {
            return Some(from);
        };
        self.session.client.note_writing(false);
        drop(permit);
        let response = match ran {
            Ok(response) => response,
            Err(failure) if failure.may_be_for_one_part() => return None,
            Err(failure) => response_of(failure::replies(&failure, parts.starts.len())),
        };
        self.session.window.learn(in_window, response.replies.len());
        let time = self.batch_stats.stop_clock_for_batch(false, response.times);
        let next = self.answer_parts(parts, &response.replies).await;
        self.count_from(&time, from);
        self.show_requests(from..next);
        Some(next)
    }

    /// Adds the parts that follow `parts` in the pipeline, and may share their request.
    pub(super) fn add_parts(&self, parts: &mut Parts, builder: &mut BatchBuilder) {
        let (shared, session, mut at) = (self.shared, &*self.session, parts.end());
        // CLIENT CACHING applies only to the first part.
        let is_alone =
            session.reply != ReplyMode::On || session.tracks.has_chosen || session.watch.is_some();
        if at == self.pipeline.len()
            || is_alone
            || shared.regions.any(|it| it.lack() != Lack::Nothing)
            || (self.unconfirmed.is_none() && !users::are_current(shared, &self.arrival))
        {
            return;
        }
        let mut long = LongFinder::new(&shared.regions, self.pipeline.len());
        while at < self.pipeline.len() {
            let start = builder.commands() as u32;
            let part = match gate(shared, session, self.pipeline.args(at)) {
                Dispatch::Transaction(_, Verb::Multi, _) => {
                    self.add_transaction(at, parts, builder)
                }
                // Reads alone need no entry, and must not be delayed by one.
                _ if !builder.writes() => None,
                Dispatch::Data(data) => self.add_command(&data, builder, &mut long),
                Dispatch::Admin(entry, command, args) if command.traits.publishes => {
                    // A client that is subscribed gets each message after its reply.
                    let may_wait = session.subscriptions.is_empty()
                        && !shared.regions.root().events().events_are_wanted();
                    (may_wait && parts.messages.add(&args)).then_some(Part::Message(entry.id))
                }
                _ => None,
            };
            let Some(part) = part else { break };
            parts
                .starts
                .extend((!matches!(part, Part::Message(_))).then_some(start));
            parts.has_transactions |= matches!(part, Part::Transaction(_));
            at += part.len();
            parts.list.push(part);
        }
    }

    fn has_room(&self, builder: &BatchBuilder, data: &Passed<'_, '_>) -> bool {
        !builder.is_full_for(&data.args) && !builder.exceeds(self.session.window, data.call())
    }

    fn add_command(
        &self,
        data: &Passed<'_, '_>,
        builder: &mut BatchBuilder,
        long: &mut LongFinder,
    ) -> Option<Part> {
        let (regions, call) = (&self.shared.regions, data.call());
        let joins = builder::is_ordinary(regions, call)
            && self.has_room(builder, data)
            && long.cut(regions, self.session.db, builder, call) == BatchBoundary::Later;
        joins.then(|| {
            builder.push(call);
            Part::Command(data.entry.id)
        })
    }

    /// Adds the transaction whose MULTI is at `at`, if it is complete and has only data commands.
    fn add_transaction(
        &self,
        at: usize,
        parts: &Parts,
        builder: &mut BatchBuilder,
    ) -> Option<Part> {
        let (regions, mut commands) = (&self.shared.regions, Vec::new());
        let mut requests = (at + 1..self.pipeline.len())
            .map(|at| gate(self.shared, self.session, self.pipeline.args(at)));
        loop {
            match requests.next()? {
                Dispatch::Data(data) => commands.push(data),
                Dispatch::Transaction(_, Verb::Exec, _) if !commands.is_empty() => break,
                _ => return None,
            }
        }
        let may_join = |data: &Passed<'_, '_>| {
            // The gates will refuse it after MULTI.
            let is_refused = regions.is_sharded() && regions.check_atomic(data.call()).is_err();
            // Its messages would overtake those that wait for the end of the request.
            let overtakes = data.call().runs_script() && !parts.messages.is_empty();
            !is_refused && !overtakes && self.has_room(builder, data)
        };
        if !commands.iter().all(may_join) {
            return None;
        }
        commands.iter().for_each(|data| builder.push(data.call()));
        Some(Part::Transaction(
            commands.iter().map(|data| data.entry.id).collect(),
        ))
    }

    /// Publishes the messages, writes the replies of all parts, and adds them to the statistics. Returns the next position.
    pub(super) async fn answer_parts(&mut self, mut parts: Parts, encoded: &[u8]) -> usize {
        let replies: Vec<&[u8]> = replies::iter(encoded).collect();
        parts.truncate(replies.len());
        let (pipeline, entries) = (self.pipeline, self.shared.registry.entries());
        let (mut messages, mut next) = (Vec::new(), parts.from);
        for part in &parts.list {
            if let Part::Message(id) = part {
                messages.push(publish::message(&entries[*id], &pipeline.args(next)));
            }
            next += part.len();
        }
        let receivers = match messages.is_empty() {
            true => Ok(SmallVec::new()),
            false => pubsub::publish(self.shared, &messages).await,
        };
        let (mut replies, mut published) = (replies.into_iter(), 0..);
        for part in &parts.list {
            match part {
                Part::Message(id) => self.answer_message(
                    *id,
                    receivers.as_deref(),
                    published.next().unwrap_or_default(),
                ),
                Part::Transaction(ids) => {
                    self.answer_transaction(ids, replies.next().unwrap_or_default())
                }
                Part::Command(id) => {
                    let reply = replies.next().unwrap_or_default();
                    let reply = (reply
                        .strip_prefix(ARRAY_OF_ONE)
                        .filter(|_| parts.has_transactions))
                    .unwrap_or(reply);
                    self.out.extend_from_slice(reply);
                    self.push_reply(*id, reply);
                }
            }
        }
        next
    }

    /// Writes the replies from MULTI to EXEC.
    fn answer_transaction(&mut self, ids: &[usize], reply: &[u8]) {
        let mut out = Writer::new(self.out, self.session.protocol);
        out.ok();
        ids.iter().for_each(|_| out.simple("QUEUED"));
        out.raw(reply);
        let registry = &self.shared.registry;
        let [multi, exec] = ["multi", "exec"].map(|name| {
            registry
                .by_own_name(name.as_bytes())
                .expect("always registered")
                .id
        });
        let mut replies = replies::of_array(reply);
        self.batch_stats.push(multi, 0);
        for id in ids {
            self.push_reply(*id, replies.next().unwrap_or_default());
        }
        self.batch_stats.push(exec, 0);
    }
}
