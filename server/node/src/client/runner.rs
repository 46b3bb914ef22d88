//! The pipeline runner: runs the requests that have arrived on a connection, in order.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::session::{Client, Multi, Reads, ReplyMode, Session};
use base::stats::BatchKind;
use bytes::{Bytes, BytesMut};
use commands::args::Args;
use commands::error::{CommandError, CommandResult};
use commands::spec::Group;
use futures_util::FutureExt;
use futures_util::future::join_all;
use keyspace::dataset::WARM_KEYS;
use os::system::hang_up;
use resp::Writer;
use smallvec::SmallVec;
use storage::proto::command::RaftCmdResponse;
use tokio::time::sleep;

use super::batch_stats::{BatchStats, request_bytes};
use super::builder::{self, BatchBoundary, BatchBuilder, LongFinder};
use super::dispatch::{Dispatch, Passed, gate};
use super::pipeline::Pipeline;
use super::read_ahead::ClientStream;
use super::{browser, upload};
use crate::region::Region;
use crate::region::batch::{CommandBatch, response_of};
use crate::region::failure::{self, Failure};
use crate::route::{RouteResult, Target, replies};
use crate::services::feeds::{self, FeedListener};
use crate::services::pubsub::Subscribing;
use crate::services::registry::RegistryEntry;
use crate::services::registry::Verb;
use crate::services::{AdminCall, AdminCommand, SessionCommand, Shared, request_memory, users};
use crate::store::unreadable;

/// Replies are sent once they reach this size, before more commands run. So a slow reader is waited for, and cannot fill memory.
pub(crate) const FLUSH_BYTES: usize = 256 << 10;

/// A client's hang-up cancels an admin command only after this time. Most admin commands are quicker.
const GRACE: Duration = Duration::from_millis(250);

/// Runs the parsed requests of one connection, and collects their replies.
pub struct PipelineRunner<'c> {
    pub(crate) shared: &'c Arc<Shared>,
    pub(crate) session: &'c mut Session,
    pub(crate) pipeline: &'c Pipeline,
    pub(crate) out: &'c mut BytesMut,
    pub(crate) batch_stats: &'c mut BatchStats,
    pub(crate) stream: &'c mut dyn ClientStream,
    /// One of its commands may have changed data.
    pub(crate) has_written: Cell<bool>,
    /// All its requests had arrived by then.
    pub(crate) arrival: users::Arrival,
    /// The version of the users that has allowed the present request, if that [may not be the newest](super::unconfirmed).
    pub(super) unconfirmed: Option<u64>,
    /// The last request that was tried with unconfirmed users.
    pub(super) tried: Option<usize>,
    /// The replies so far are to be sent now, because the next command may take long.
    pub(super) must_flush: bool,
    /// The next command may wait for ever. It has passed all checks, and is left for [`Self::run_waiting`].
    pub(super) must_wait: bool,
    /// Present once one of its commands is about to subscribe.
    pub(super) subscribing: Option<Subscribing>,
}

impl<'c> PipelineRunner<'c> {
    /// A runner for the requests in `pipeline`. Their replies go to `out`.
    #[inline]
    pub fn new(
        shared: &'c Arc<Shared>,
        session: &'c mut Session,
        pipeline: &'c Pipeline,
        out: &'c mut BytesMut,
        batch_stats: &'c mut BatchStats,
        stream: &'c mut dyn ClientStream,
    ) -> Self {
        Self {
            shared,
            session,
            pipeline,
            out,
            batch_stats,
            stream,
            has_written: false.into(),
            arrival: users::Arrival::default(),
            unconfirmed: None,
            tried: None,
            must_flush: false,
            must_wait: false,
            subscribing: None,
        }
    }

    /// Runs requests from `at` on, until all are done, the replies should be sent, a command may wait, or the connection closes. Returns the
    /// position of the next request.
    pub async fn run(&mut self, mut at: usize) -> usize {
        // The command that CLIENT CACHING applies to, and the last command that subscribed.
        let (mut chosen, mut subscribed) = (None, None);
        // Whether the leader has confirmed the users for the present command, or why it has not.
        let (mut is_confirmed, mut no_leader) = (false, None);
        let (shared, from) = (self.shared, at);
        self.batch_stats.restart();
        while at < self.pipeline.len() && self.may_go_on() {
            let mut are_current =
                std::mem::take(&mut is_confirmed) || users::are_current(shared, &self.arrival);
            let must_confirm = !are_current && !self.is_stale_read_with_recent_users(at);
            self.unconfirmed = None;
            let next = if must_confirm
                && no_leader.is_none()
                && self.tried.replace(at) != Some(at)
                && let Some(next) = self.pass_unconfirmed(at)
            {
                next
            } else {
                if must_confirm {
                    are_current = Box::pin(users::try_confirm(shared)).await;
                }
                users::follow(shared, self.session, are_current);
                if self.session.closing {
                    break;
                }
                if !are_current && self.has_held_messages() {
                    // Any command may send them, so it waits as they do.
                    Box::pin(users::until_current(shared)).await;
                    is_confirmed = true;
                    continue;
                }
                self.settle_choice(&mut chosen, at);
                self.take_messages();
                let mut next = gate(shared, self.session, self.pipeline.args(at));
                if (!are_current && self.needs_current_users(&next)) || self.awaits_floor(&next) {
                    let Some(error) = &no_leader else {
                        no_leader = Box::pin(until_available(shared)).await.err();
                        is_confirmed = no_leader.is_none();
                        continue;
                    };
                    let error = CommandError::reply(CommandError::to_string(error));
                    next = Dispatch::Refused(error, self.pipeline.args(at));
                }
                next
            };
            if self.session.tracks.has_chosen
                && !next.is_about_client()
                && !matches!(next, Dispatch::Paused(..))
            {
                chosen = Some(at);
            }
            let is_in_multi = !matches!(self.session.multi, Multi::No);
            at = match next {
                Dispatch::Data(first) if !is_in_multi && first.timeout_ms().is_none() => {
                    match first.must_write()
                        || self.unconfirmed.is_some()
                        || self.skips_probe(&first, at)
                    {
                        true => self.run_batch(at, std::slice::from_ref(&first)).await,
                        false => self.run_reads(from, at, first).await,
                    }
                }
                next => {
                    self.run_single(at, next, are_current, &mut subscribed)
                        .await
                }
            };
        }
        self.settle_choice(&mut chosen, at);
        if self.session.tracks.mode.is_some() && self.has_written.get() {
            Box::pin(self.take_own_invalidations()).await;
        }
        at
    }

    /// Runs the command at which [`Self::run`] has stopped with `must_wait`. Returns the position of the next request, which is `at` if the
    /// command has not run.
    pub(super) async fn run_waiting(&mut self, at: usize) -> usize {
        let mark = self.out.len();
        self.batch_stats.restart();
        let answered = match &gate(self.shared, self.session, self.pipeline.args(at)) {
            Dispatch::Data(blocking) => self.run_blocking(at, blocking).await,
            Dispatch::Admin(entry, command, args) => {
                self.run_admin(entry, command, args).await;
                1
            }
            // For example, a pause has just begun.
            _ => 0,
        };
        if answered == 0 {
            return at;
        }
        self.settle_reply(mark);
        self.settle_choice(&mut Some(at), at + 1);
        if self.session.tracks.mode.is_some() && self.has_written.get() {
            Box::pin(self.take_own_invalidations()).await;
        }
        at + answered
    }

    #[inline]
    fn may_go_on(&mut self) -> bool {
        !std::mem::take(&mut self.must_flush)
            && !self.session.closing
            && self.out.len() < FLUSH_BYTES
    }

    /// Whether a command is about data, while the cluster is [below the floor](crate::route::Regions::is_below_floor).
    #[inline]
    fn awaits_floor(&self, next: &Dispatch<'_, '_>) -> bool {
        self.shared.regions.is_below_floor()
            && matches!(
                next,
                Dispatch::Data(_) | Dispatch::Transaction(_, Verb::Watch, _)
            )
    }

    /// Before a command that may take long: whether there are replies to send first. The runner then returns, and the command waits.
    pub(super) fn flushes_first(&mut self) -> bool {
        self.must_flush = !self.out.is_empty();
        self.must_flush
    }

    /// Makes the runner return before the command at `at`, which may wait for ever. Earlier replies are sent first.
    fn stop_before_wait(&mut self, at: usize) -> usize {
        self.must_wait = !self.flushes_first();
        self.must_flush = true;
        at
    }

    /// Runs a request that joins no batch of data commands. Returns the next position, which is `at` if it has not run yet.
    async fn run_single(
        &mut self,
        at: usize,
        request: Dispatch<'c, 'c>,
        users_are_current: bool,
        subscribed: &mut Option<usize>,
    ) -> usize {
        let (shared, mark, mut next) = (self.shared, self.out.len(), at + 1);
        match request {
            Dispatch::Paused(entry, mode) => {
                if !self.flushes_first() {
                    Box::pin(self.wait_for_pause(entry, mode)).await;
                    self.batch_stats.restart();
                }
                return at;
            }
            _ if !matches!(self.session.multi, Multi::No) => {
                self.prepare_exec(&request).await;
                next = self.in_multi(request, at).await;
            }
            Dispatch::Data(first) => {
                return match self.run_ready_read(at, first).await {
                    next if next > at => next,
                    _ => self.stop_before_wait(at),
                };
            }
            Dispatch::Admin(_, command, _) if command.traits.waits_on_purpose => {
                return self.stop_before_wait(at);
            }
            Dispatch::Session(entry, command, first, args) => {
                if command.traits.subscribes {
                    self.prepare_subscription(at, subscribed).await;
                } else if command.traits.tracks {
                    Box::pin(feeds::prepare(shared, Some(FeedListener::Tracker))).await;
                }
                self.run_session(entry, command, first, &args);
                // It may have been AUTH.
                users::follow(shared, self.session, users_are_current);
                if command.traits.answers_with_pushes {
                    self.session.reply.settle();
                    return next;
                }
            }
            Dispatch::Admin(entry, command, args) if command.traits.publishes => {
                next = self.run_publish(entry, &args, at).await;
            }
            Dispatch::Admin(entry, command, args) => {
                Box::pin(self.run_admin(entry, command, &args)).await
            }
            Dispatch::Transaction(entry, verb, args) => {
                next = self.run_transaction(entry, verb, &args, at).await
            }
            Dispatch::Refused(error, args) => self.refuse_at_gate(&args, error),
        }
        // Otherwise a pause has just begun.
        if next > at {
            self.settle_reply(mark);
        }
        next
    }

    /// Sends the invalidations for a client's own writes together with their replies, as Redis does. Otherwise its next read could come
    /// from its cache, and be older than its write.
    async fn take_own_invalidations(&mut self) {
        let targets = self.shared.regions.targets();
        feeds::until_own_invalidations_are_sent(self.shared, &targets).await;
        // On a follower, the invalidations come when this node has executed the writes.
        join_all(
            targets
                .iter()
                .filter_map(Target::replica)
                .map(|region| region.until_current()),
        )
        .await;
        self.take_messages();
    }

    /// Resets CLIENT CACHING after the command or transaction that it applies to.
    #[inline]
    fn settle_choice(&mut self, chosen: &mut Option<usize>, at: usize) {
        if chosen.is_some_and(|chosen| at > chosen) && matches!(self.session.multi, Multi::No) {
            self.session.tracks.has_chosen = false;
            *chosen = None;
        }
    }

    /// Whether messages have arrived that need current users: see [`super::permissions::until_deliverable`].
    #[cold]
    fn has_held_messages(&self) -> bool {
        self.shared.store.users.version() > 0
            && self
                .session
                .subscriptions
                .arrived()
                .now_or_never()
                .is_some()
    }

    /// Writes messages between replies, for a subscriber that keeps the connection busy. A large message waits until the connection is
    /// idle, and is sent without a copy.
    fn take_messages(&mut self) {
        let (protocol, subscriptions) = (self.session.protocol, &self.session.subscriptions);
        subscriptions.take_small(protocol, self.out, FLUSH_BYTES);
    }

    /// Runs consecutive data commands as one batch, on whichever node must run it. Returns the next position. The first commands, `passed`,
    /// have passed the gates already.
    pub(super) async fn run_batch(&mut self, from: usize, passed: &[Passed<'c, 'c>]) -> usize {
        let shared = self.shared;
        if let Some(value) = upload::position(passed[0].call()) {
            return Box::pin(self.run_upload(from, &passed[0], value)).await;
        }
        let mut ids = SmallVec::new();
        let (builder, is_open) = self.batch(from, passed, &mut ids);
        let (in_window, mut batch) = (builder.in_window, builder.finish(self.session));
        batch.request.may_stop_early = true;
        if let Err(error) = builder::check_size(shared, &batch) {
            let mark = self.out.len();
            self.refuse(&passed[0].args, &error);
            self.settle_reply(mark);
            return from + 1;
        }
        let next = from + ids.len();
        if is_open
            && !batch.reads_only()
            && self.may_begin_part(next)
            && builder::are_ordinary(&shared.regions, &batch)
            && let Some(next) = Box::pin(self.run_mixed(from, passed)).await
        {
            return next;
        }
        let _permit = request_memory::to_write(shared, &batch).await;
        if !batch.reads_only() && !self.begin_write(from..next) {
            return from;
        }
        // A script is shown before its commands. Others are shown once it is known that they have run.
        let is_shown = batch.properties.runs_script && self.unconfirmed.is_none();
        if is_shown {
            self.show_requests(from..next);
        }
        let ran = match self.read_script(&batch).await {
            Some(replies) => Some(Ok(response_of(replies))),
            None => self.submit(&mut batch).await,
        };
        let Some(ran) = ran else { return from };
        if let Ok(response) = &ran
            && !batch.reads_only()
        {
            self.session.window.learn(in_window, response.replies.len());
        }
        let next = self.finish_batch(ran, &ids, batch.reads_only(), from);
        if !is_shown {
            self.show_requests(from..next);
        }
        next
    }

    /// Runs a batch wherever it must run. `None` as for [`Self::run_for_users`].
    #[inline]
    pub(super) async fn submit(&mut self, batch: &mut CommandBatch) -> Option<RouteResult> {
        let (regions, reads) = (&self.shared.regions, self.session.reads());
        self.run_for_users(batch, async |batch| regions.run(batch, reads).await)
            .await
    }

    /// Runs the command at `at` by itself, with its large argument `value` sent in parts. Returns the next position.
    async fn run_upload(&mut self, at: usize, command: &Passed<'_, 'c>, value: usize) -> usize {
        if !self.begin_write(at..at + 1) {
            return at;
        }
        self.show_requests(at..at + 1);
        let ran = upload::run(self.shared, self.session, command.call(), value).await;
        self.finish_batch(ran, &[command.entry.id], false, at)
    }

    /// Answers and counts the commands with these ids, from `from` on. Returns the next position.
    #[inline]
    pub(super) fn finish_batch(
        &mut self,
        ran: Result<RaftCmdResponse, Failure>,
        ids: &[usize],
        reads_only: bool,
        from: usize,
    ) -> usize {
        let mark = self.out.len();
        self.session.client.note_writing(false);
        let response = ran.unwrap_or_else(|it| response_of(failure::replies(&it, ids.len())));
        let mut answered = 0;
        match ids {
            &[id] => {
                self.push_reply(id, &response.replies);
                answered = 1;
            }
            ids => {
                for (&id, reply) in ids.iter().zip(replies::iter(&response.replies)) {
                    self.push_reply(id, reply);
                    answered += 1;
                }
            }
        }
        if mark == 0 && response.replies.len() > FLUSH_BYTES {
            // A copy of a long reply would hold up the other connections of this thread.
            *self.out = response.replies.into();
        } else {
            self.out.extend_from_slice(&response.replies);
        }
        let batch = self
            .batch_stats
            .stop_clock_for_batch(reads_only, response.times);
        self.count_from(&batch, from);
        self.settle_reply(mark);
        // If the batch has stopped early, the next one begins with the rest.
        from + answered
    }

    /// On a follower, tries the script of a tracking client as a read, so that this node records its keys.
    async fn read_script(&self, batch: &CommandBatch) -> Option<Bytes> {
        if !batch.request.tracks_reads || batch.reads_only() || !batch.is_one_script() {
            return None;
        }
        Box::pin(self.shared.regions.try_as_read(batch, |it| !it.leads())).await
    }

    /// Hands a command that has met an obstacle to the slow path, as a batch of its own. Returns the next position.
    pub(super) async fn run_alone(&mut self, at: usize, command: &Passed<'c, 'c>) -> usize {
        let regions = &self.shared.regions;
        let mut builder = BatchBuilder::on(self.shared, self.session, 1);
        builder.push(command.call());
        let batch = builder.finish(self.session);
        let ran = if batch.reads_only() {
            self.show_requests(at..at + 1);
            regions.run(&batch, self.session.reads()).await
        } else if let Some(reply) = regions.try_as_read(&batch, |_| true).await {
            self.show_requests(at..at + 1);
            Ok(response_of(reply))
        } else {
            return self.run_batch(at, std::slice::from_ref(command)).await;
        };
        self.finish_batch(ran, &[command.entry.id], true, at)
    }

    /// The commands from `from` on that go into one batch. Their ids are added to `ids`. Also returns whether the batch has ended
    /// only because the next request is no data command.
    pub(super) fn batch(
        &self,
        from: usize,
        passed: &[Passed<'c, 'c>],
        ids: &mut SmallVec<usize, WARM_KEYS>,
    ) -> (BatchBuilder, bool) {
        let shared = self.shared;
        let mut builder = BatchBuilder::on(shared, self.session, self.pipeline.len() - from);
        // SCRIPT and FUNCTION can change which code the later scripts name.
        let mut names_change = false;
        let mut long = LongFinder::new(&shared.regions, self.pipeline.len() - from);
        let mut newest = None;
        for at in from..self.pipeline.len() {
            let next = match passed.get(at - from) {
                Some(next) => next,
                None => {
                    let next = newest.get_or_insert_with(|| passed[passed.len() - 1].name_only());
                    if !self.pass_next(next, at) {
                        return (builder, true);
                    }
                    next
                }
            };
            if (at > from && self.needs_new_batch(next, names_change))
                || builder.is_full_for(&next.args)
                || builder.exceeds(self.session.window, next.call())
            {
                break;
            }
            let cut = match next.call().is_search() {
                // A search may wait for its index, so it must not enter the log with writes.
                true if at > from => BatchBoundary::Before,
                true => BatchBoundary::After,
                false => long.cut(&shared.regions, self.session.db, &builder, next.call()),
            };
            if cut == BatchBoundary::Before {
                break;
            }
            if next.entry.spec.group == Group::Scripting && !next.call().runs_script() {
                shared.known_scripts.forget();
                names_change = true;
            }
            builder.push(next.call());
            ids.push(next.entry.id);
            if cut == BatchBoundary::After {
                break;
            }
        }
        (builder, false)
    }

    /// Whether a command must not join the commands before it. With `names_change`, one of them is SCRIPT or FUNCTION.
    #[inline]
    fn needs_new_batch(&self, next: &Passed<'_, '_>, names_change: bool) -> bool {
        let (session, call) = (&self.session, next.call());
        // A suppressed reply must be kept apart from the next one.
        let mut ends = session.reply == ReplyMode::Skip;
        // CLIENT CACHING applies only to the first command.
        ends |= session.tracks.has_chosen;
        // A script that may never end must not enter the log with other commands.
        ends |= call.runs_script() && (names_change || !self.is_quick(next));
        // An earlier command may free the memory that the script needs.
        ends |= call.runs_script() && self.shared.regions.any(Region::is_full);
        // After a stale read, the users may not be current.
        ends |= matches!(session.reads(), Reads::Stale(_))
            && call.writes()
            && !users::are_current(self.shared, &self.arrival);
        // A blocking command begins a request of its own.
        ends || next.timeout_ms().is_some()
    }

    pub(crate) fn run_session(
        &mut self,
        entry: &RegistryEntry,
        command: &SessionCommand,
        first: usize,
        args: &[&[u8]],
    ) {
        let mark = self.out.len();
        self.session.client.note_command(entry.id);
        let mut cursor = Args::after(args, first - 1);
        let mut out = Writer::new(self.out, self.session.protocol);
        let result = (command.handler)(self.session, self.shared, &mut cursor, &mut out);
        self.show(entry, args);
        self.finish_command(entry, args, result, mark);
    }

    pub(crate) async fn run_admin(
        &mut self,
        entry: &RegistryEntry,
        command: &AdminCommand,
        args: &[&[u8]],
    ) {
        let mark = self.out.len();
        self.session.client.note_command(entry.id);
        self.pipeline.release_permit();
        if command.traits.counts_keys {
            for region in self.shared.regions.each() {
                region.until_counts_are_exact().await;
            }
        }
        let call = AdminCall::of(self.shared, self.session, args);
        if command.traits.waits_on_purpose {
            self.session.client.is_held.store(true, Ordering::Relaxed);
        }
        let result = tokio::select! {
            biased;
            result = (command.handler)(call) => result,
            // A client that has closed its sending half may still read for a moment.
            () = async { sleep(GRACE).await; hang_up(self.stream.socket()).await } => {
                self.session.closing = true;
                return;
            }
        };
        if command.traits.waits_on_purpose {
            self.session.client.is_held.store(false, Ordering::Relaxed);
            self.batch_stats.restart();
        }
        self.session.closing |= self.session.client.closes_after_reply();
        let result = result.map(|reply| self.out.extend_from_slice(&reply));
        self.show(entry, args);
        self.finish_command(entry, args, result, mark);
    }

    pub(crate) fn finish_command(
        &mut self,
        entry: &RegistryEntry,
        args: &[&[u8]],
        result: CommandResult,
        mark: usize,
    ) {
        if let Err(error) = result {
            self.out.truncate(mark);
            self.answer_error(Some(entry.id), false, &error);
        }
        self.batch_stats.push(entry.id, self.out.len() - mark);
        let batch = self.batch_stats.stop_clock(BatchKind::Other);
        self.count(&batch, request_bytes(args), &|_| args.into());
    }

    pub(crate) fn refuse(&mut self, args: &[&[u8]], error: &CommandError) {
        if browser::is_http(args) {
            browser::warn(&self.session.client);
            self.out.clear();
            self.session.closing = true;
            return;
        }
        self.log_if_denied(args);
        let entry = args
            .first()
            .and_then(|name| self.shared.registry.by_name(name));
        self.answer_error(entry.map(|entry| entry.id), true, error);
        self.batch_stats.restart();
    }

    /// Writes an error reply, and counts it for the command `id`. `rejected` means that the command was not executed.
    pub(crate) fn answer_error(&mut self, id: Option<usize>, rejected: bool, error: &CommandError) {
        let mark = self.out.len();
        match error {
            CommandError::Reply(text) => {
                Writer::new(self.out, self.session.protocol).error_bytes(text)
            }
            CommandError::Storage(error) => unreadable(error),
        }
        let counters = &self.shared.store.counters;
        counters.add_error(id, rejected, &self.out[mark..]);
    }

    /// Drops the reply since `mark` if the client does not want it.
    pub(super) fn settle_reply(&mut self, mark: usize) {
        if !self.session.reply.settle() {
            self.out.truncate(mark);
        }
    }
}

/// Waits until the node can run data commands. A new cluster reports that it has no leader, instead of its level.
async fn until_available(shared: &Shared) -> CommandResult {
    let confirmed = users::confirm(shared).await;
    if confirmed.is_ok() || shared.regions.is_of_older_release() {
        shared.regions.until_floor().await?;
    }
    confirmed
}

/// Counts bytes that were read from a client.
pub fn note_received(shared: &Shared, client: &Client, bytes: usize) {
    let total = &shared.store.counters.net_input_bytes;
    total.fetch_add(bytes as u64, Ordering::Relaxed);
    client.traffic.received_bytes.add(bytes);
    client.traffic.reads.add(1);
}

/// Counts bytes that were written to a client.
pub fn note_sent(shared: &Shared, client: &Client, bytes: usize) {
    let total = &shared.store.counters.net_output_bytes;
    total.fetch_add(bytes as u64, Ordering::Relaxed);
    client.traffic.sent_bytes.add(bytes);
}
