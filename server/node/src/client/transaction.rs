//! A connection between MULTI and EXEC.

use std::cell::LazyCell;
use std::collections::VecDeque;

use base::session::{Multi, MultiQueue, SessionWatch};
use base::stats::{BatchKind, BatchTime};
use bytes::Bytes;
use commands::error::{CommandError, CommandResult};
use commands::spec::Flags;
use futures_util::future::join;
use resp::Writer;

use super::builder::{self, BatchBuilder};
use super::dispatch::Dispatch;
use super::mixed::Parts;
use super::plan;
use super::runner::PipelineRunner;
use crate::region::batch::CommandBatch;
use crate::region::failure::{self, Failure};
use crate::route::{replies, watch};
use crate::services::registry::{CommandHandler, RegistryEntry, Verb};
use crate::services::{request_memory, users};

/// The outcome of a transaction's data commands.
enum ExecResult {
    /// EXEC's replies, of all transactions that were sent; empty if none needed data.
    Answered(Bytes, BatchTime),
    /// A watched key has changed.
    Off,
    Failed(Failure),
    /// Nothing has run, because the users must be confirmed first.
    Unconfirmed,
    /// The transaction is too large, or memory or disk is full.
    Refused(CommandError),
}

impl PipelineRunner<'_> {
    /// Runs MULTI, EXEC, DISCARD, WATCH or UNWATCH, which is at `at` in the pipeline. Returns the next position.
    pub(super) async fn run_transaction(
        &mut self,
        entry: &RegistryEntry,
        verb: Verb,
        args: &[&[u8]],
        at: usize,
    ) -> usize {
        if verb == Verb::Exec && !self.begin_write(at..at + 1) {
            return at;
        }
        let mut next = at + 1;
        let (started_ns, mark) = (self.batch_stats.started_ns, self.out.len());
        self.session.client.note_command(entry.id);
        let result = match verb {
            Verb::Multi => self.multi(),
            // Boxed, so that the future of every connection stays small.
            Verb::Exec => Box::pin(self.exec(&mut next)).await,
            Verb::Discard => self.discard(),
            Verb::Watch => Box::pin(self.watch(&args[1..], &mut next)).await,
            Verb::Unwatch => {
                self.session.watch = None;
                self.ok()
            }
        };
        let client = &self.session.client;
        client.note_writing(false);
        if next == at {
            return at;
        }
        client.note_watch(self.session.watch.as_ref());
        self.show(entry, args);
        // The parts that shared its request.
        self.show_requests(at + 1..next);
        // The time of EXEC includes that of its commands.
        self.batch_stats.started_ns = started_ns;
        self.finish_command(entry, args, result, mark);
        next
    }

    /// Handles a command after MULTI, which is at `at` in the pipeline. Returns the next position.
    pub(super) async fn in_multi(&mut self, next: Dispatch<'_, '_>, at: usize) -> usize {
        let (entry, first, args) = match next {
            Dispatch::Transaction(entry, verb, args) if verb != Verb::Unwatch => {
                return self.run_transaction(entry, verb, &args, at).await;
            }
            Dispatch::Session(entry, command, first, args) if command.traits.never_waits => {
                self.run_session(entry, command, first, &args);
                return at + 1;
            }
            Dispatch::Refused(error, args) => {
                self.refuse_at_gate(&args, error);
                return at + 1;
            }
            // The caller waits for the pause first.
            Dispatch::Paused(..) => return at,
            Dispatch::Data(data) => (data.entry, data.first, data.args),
            Dispatch::Session(entry, _, first, args) => (entry, first, args),
            Dispatch::Admin(entry, _, args) | Dispatch::Transaction(entry, _, args) => {
                (entry, 1, args)
            }
        };
        // MIGRATE waits for another server, so it cannot be part of one entry.
        let writes_on_its_own =
            matches!(entry.runs, CommandHandler::Admin(_)) && entry.spec.flags.has(Flags::WRITE);
        if entry.spec.flags.has(Flags::NO_MULTI) || writes_on_its_own {
            let error = CommandError::reply("ERR Command not allowed inside a transaction");
            self.refuse_at_gate(&args, error);
            return at + 1;
        }
        if let Multi::Queueing(queue) = &mut self.session.multi {
            queue.push(entry.id, first, &args);
            queue.is_unconfirmed |= self.unconfirmed.is_some();
            queue.selected = plan::selects(self.shared, entry, &args).or(queue.selected);
            self.session.client.note_queue(Some(queue));
            let limit = self
                .shared
                .store
                .config
                .load()
                .client_query_buffer_limit_bytes;
            if queue.memory_bytes() as u64 > limit {
                let (id, address) = (self.session.client.id, &self.session.client.address.remote);
                tracing::warn!(
                    "closing client {id} at {address}: its commands between MULTI and EXEC exceed client-query-buffer-limit"
                );
                let metrics = &self.shared.store.stats.metrics;
                metrics.add("client_query_buffer_limit_disconnections", 1);
                self.session.closing = true;
                return at + 1;
            }
        }
        Writer::new(self.out, self.session.protocol).simple("QUEUED");
        at + 1
    }

    /// Refuses a command. After MULTI this breaks the transaction, and a refused EXEC discards it.
    pub(super) fn refuse_at_gate(&mut self, args: &[&[u8]], error: CommandError) {
        let entry = self.shared.registry.by_name(args[0]);
        if entry.is_some_and(|entry| entry.is(Verb::Exec)) {
            self.leave();
            let text = error.to_string();
            let reason = text.strip_prefix("ERR ").unwrap_or(&text);
            let text = format!("EXECABORT Transaction discarded because of: {reason}");
            return self.refuse(args, &CommandError::reply(text));
        }
        if let Multi::Queueing(queue) = &mut self.session.multi {
            queue.is_broken = true;
        }
        self.refuse(args, &error);
    }

    /// Forgets the queue and the watched keys.
    fn leave(&mut self) -> Multi {
        self.session.watch = None;
        self.session.client.note_queue(None);
        std::mem::take(&mut self.session.multi)
    }

    fn ok(&mut self) -> CommandResult {
        Writer::new(self.out, self.session.protocol).ok();
        Ok(())
    }

    fn multi(&mut self) -> CommandResult {
        if !matches!(self.session.multi, Multi::No) {
            return Err(CommandError::reply("ERR MULTI calls can not be nested"));
        }
        let queue = MultiQueue::default();
        self.session.client.note_queue(Some(&queue));
        self.session.multi = Multi::Queueing(queue);
        self.ok()
    }

    fn discard(&mut self) -> CommandResult {
        if matches!(self.session.multi, Multi::No) {
            return Err(CommandError::reply("ERR DISCARD without MULTI"));
        }
        self.leave();
        self.ok()
    }

    /// `next` is set back to the position of WATCH if nothing has run.
    async fn watch(&mut self, keys: &[&[u8]], next: &mut usize) -> CommandResult {
        if !matches!(self.session.multi, Multi::No) {
            let text = "ERR WATCH inside MULTI is not allowed";
            return Err(CommandError::reply(text));
        }
        let (shared, db, unconfirmed) = (self.shared, self.session.db, self.unconfirmed);
        let begin = watch::begin(&shared.regions, db, &mut self.session.watch, keys);
        let confirm = async { unconfirmed.is_some() && users::try_confirm(shared).await };
        let (is_confirmed, begun) = join(confirm, begin).await;
        begun?;
        if unconfirmed.is_some_and(|version| !(is_confirmed && self.accept(version))) {
            (self.session.watch, *next) = (None, *next - 1);
            return Ok(());
        }
        self.ok()
    }

    /// Executes the queue. The [parts](super::mixed) after it in the pipeline share its entry. `next` is set to the position after them,
    /// or back to that of EXEC if nothing has run.
    async fn exec(&mut self, next: &mut usize) -> CommandResult {
        let watch = self.session.watch.take();
        let mut queue = match self.leave() {
            Multi::Queueing(queue) if !queue.is_broken => queue,
            Multi::No => {
                self.session.watch = watch;
                return Err(CommandError::reply("ERR EXEC without MULTI"));
            }
            Multi::Queueing(_) => return Err(CommandError::EXEC_ABORTED),
        };
        if self.unconfirmed.is_none() {
            self.check_queue(&mut queue).await?;
        }
        let after = *next;
        let mut parts = Parts::after_transaction(after);
        let mut sent = self.send(&queue, watch.as_ref(), Some(&mut parts)).await;
        let is_refused = match &sent {
            ExecResult::Failed(failure) => failure.may_be_for_one_part(),
            sent => matches!(sent, ExecResult::Refused(_)),
        };
        if is_refused && !parts.starts().is_empty() {
            // Nothing was executed, perhaps because of another part. Send this transaction alone.
            parts = Parts::after_transaction(after);
            sent = self.send(&queue, None, None).await;
        }
        let (replies, batch) = match sent {
            ExecResult::Unconfirmed => {
                self.session.client.note_queue(Some(&queue));
                (self.session.multi, self.session.watch) = (Multi::Queueing(queue), watch);
                *next -= 1;
                return Ok(());
            }
            ExecResult::Off => {
                Writer::new(self.out, self.session.protocol).null_array();
                return Ok(());
            }
            ExecResult::Failed(failure) => {
                let replies = failure::replies(&failure, 1 + parts.starts().len());
                (replies, self.batch_stats.stop_clock(BatchKind::Other))
            }
            ExecResult::Refused(error) => return Err(error),
            ExecResult::Answered(replies, batch) => (replies, batch),
        };
        // The rest changes no data, so CLIENT PAUSE need not wait for this client.
        self.session.client.note_writing(false);
        let own = replies::iter(&replies).next().unwrap_or_default();
        if replies::is_error(own) {
            self.out.extend_from_slice(own);
        } else {
            self.count_queue(&queue, own, &batch);
            self.merge(&queue, own).await;
        }
        *next = self.answer_parts(parts, &replies[own.len()..]).await;
        self.count_from(&batch, after);
        Ok(())
    }

    /// Sends the queue's data commands. With `parts`, it adds those that follow, and stores them there.
    async fn send(
        &mut self,
        queue: &MultiQueue,
        watch: Option<&SessionWatch>,
        parts: Option<&mut Parts>,
    ) -> ExecResult {
        let mut in_window = 0;
        let follow = |builder: &mut BatchBuilder| {
            let starts = parts.map(|parts| {
                self.add_parts(parts, builder);
                parts.starts().to_vec()
            });
            in_window = builder.in_window;
            starts.unwrap_or_default()
        };
        let (shared, reads) = (self.shared, self.session.reads());
        let planned = plan::plan(shared, self.session, queue, watch.is_some(), follow);
        let Some(mut command_batch) = planned else {
            return ExecResult::Answered(
                Bytes::new(),
                self.batch_stats.stop_clock(BatchKind::Other),
            );
        };
        command_batch.request.may_stop_early = watch.is_none();
        if let Err(error) = plan::check_room(&shared.regions, &command_batch)
            .and_then(|()| builder::check_size(shared, &command_batch))
        {
            let text = format!("EXECABORT Transaction discarded because of: {error}");
            return ExecResult::Refused(CommandError::reply(text));
        }
        let _permit = request_memory::to_write(shared, &command_batch).await;
        let reads_only = command_batch.reads_only();
        let mut is_off = false;
        let run = async |batch: &CommandBatch| {
            let Some(watch) = watch else {
                return shared.regions.run(batch, reads).await;
            };
            let ran = watch::run_if_unchanged(&shared.regions, batch.clone(), watch, reads).await?;
            is_off = ran.is_none();
            ran.ok_or(failure::AGAIN)
        };
        match self.run_for_users(&mut command_batch, run).await {
            None => ExecResult::Unconfirmed,
            // The null reply would tell that a key has changed.
            Some(_) if is_off && self.unconfirmed.is_some() => ExecResult::Unconfirmed,
            Some(_) if is_off => ExecResult::Off,
            Some(Ok(response)) => {
                if !reads_only {
                    self.session.window.learn(in_window, response.replies.len());
                }
                let batch = self
                    .batch_stats
                    .stop_clock_for_batch(reads_only, response.times);
                ExecResult::Answered(response.replies, batch)
            }
            Some(Err(failure)) => ExecResult::Failed(failure),
        }
    }

    /// Counts the data commands of a transaction.
    fn count_queue(&mut self, queue: &MultiQueue, replies: &[u8], batch: &BatchTime) {
        let entries = self.shared.registry.entries();
        let executed = || {
            queue.iter().filter(|queued| {
                queued.denial.is_none()
                    && matches!(entries[queued.id].runs, CommandHandler::Data(_))
            })
        };
        for (queued, reply) in executed().zip(replies::of_array(replies)) {
            self.push_reply(queued.id, reply);
        }
        let all = LazyCell::new(|| executed().collect::<Vec<_>>());
        self.count(batch, queue.memory_bytes(), &|nth| all[nth].args[..].into());
    }

    /// Writes EXEC's reply. Data commands take theirs from `replies`, and the other commands run now, in queue order.
    async fn merge(&mut self, queue: &MultiQueue, replies: &[u8]) {
        let shared = self.shared;
        let mut replies = replies::of_array(replies);
        Writer::new(self.out, self.session.protocol).array(queue.len());
        self.session.subscriptions.is_within_exec = true;
        // The numbers of receivers of the next messages, which are published already.
        let mut published = VecDeque::new();
        for (nth, queued) in queue.iter().enumerate() {
            let entry = &shared.registry.entries()[queued.id];
            if let Some(denial) = queued.denial {
                self.answer_error(Some(entry.id), true, &denial.error_at_exec());
                continue;
            }
            match entry.runs {
                CommandHandler::Data(_) => {
                    self.out
                        .extend_from_slice(replies.next().unwrap_or_default());
                    self.show(entry, &queued.args);
                }
                CommandHandler::Session(command) => {
                    self.run_session(entry, command, queued.first, &queued.args);
                }
                CommandHandler::Admin(command) if command.traits.publishes => {
                    if published.is_empty() {
                        published = self.publish_queued(queue, nth).await;
                    }
                    let (mark, receivers) = (
                        self.out.len(),
                        published.pop_front().expect("a number for each message"),
                    );
                    let result = receivers
                        .map(|it| Writer::new(self.out, self.session.protocol).integer(it as i64));
                    self.show(entry, &queued.args);
                    self.finish_command(entry, &queued.args, result, mark);
                }
                CommandHandler::Admin(command) => {
                    self.run_admin(entry, command, &queued.args).await
                }
                // Only UNWATCH can be queued, and EXEC has already ended the watch.
                CommandHandler::Transaction(_) => Writer::new(self.out, self.session.protocol).ok(),
            }
        }
        self.session.subscriptions.is_within_exec = false;
    }
}
