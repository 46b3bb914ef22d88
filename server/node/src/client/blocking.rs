//! A connection's blocking commands.
//!
//! A wait is never just dropped, because an element may be on its way to the client.
//!
//! | event | an element that was popped meanwhile |
//! |---|---|
//! | the node stops | is answered before the connection closes |
//! | the client hangs up, is killed, or loses its user | is put back |
//!
//! Thousands of clients may wait, and each holds a future that is as large as its largest step. So every step but the wait itself is boxed.

use std::cell::{Cell, OnceCell};
use std::future::poll_fn;
use std::io;
use std::iter::once;
use std::net::Shutdown;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::session::{ReplyMode, Session};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use os::system::{has_hung_up, was_reset};
use resp::Writer;
use socket2::SockRef;
use state_machine::Call;
use state_machine::waits::is_nothing;
use storage::proto::command::RaftCmdResponse;
use storage::proto::stats::WriteTimes;
use tokio::io::AsyncWriteExt;
use tokio::time::sleep;

use super::builder::BatchBuilder;
use super::dispatch::Passed;
use super::permissions::{revoked, until, until_deliverable};
use super::pipeline::RequestArgs;
use super::read_ahead::{CLOSE_AFTER, ClientStream, InputEnd};
use super::runner::{PipelineRunner, note_sent};
use crate::region::batch::CommandBatch;
use crate::region::failure::{self, Failure};
use crate::route::{TrailingWrites, replies};
use crate::services::{Shared, users};

/// The fraction of its timeout after which a client gets the null reply. Client libraries give up at the full timeout: redis-py after 5 s,
/// which is the timeout that Django Channels asks for.
const TIMEOUT_FRACTION: f64 = 0.999;

/// How long to wait for a TCP reset after a reply to a half-closed client: more than a round trip within a continent.
const RESET_TIMEOUT: Duration = Duration::from_millis(100);

/// Why a wait ends before its timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The node stops, or the client has closed its end. It may still read a reply.
    Gracefully,
    /// This node closes the connection.
    Abruptly,
}

impl<'c> PipelineRunner<'c> {
    /// Runs a command that may wait, and perhaps the writes after it. Returns the number of commands that are done: 0 if the
    /// [users](Self::unconfirmed) were not confirmed.
    pub(super) async fn run_blocking(&mut self, at: usize, first: &Passed<'c, 'c>) -> usize {
        let shared = self.shared;
        let (mark, id) = (self.out.len(), first.entry.id);
        let client = Arc::clone(&self.session.client);
        client.note_command(id);
        self.pipeline.release_permit();
        self.show_requests(at..at + 1);
        if first.command.handler.writes(&first.args) {
            self.has_written.set(true);
        }
        let (final_read, unconfirmed) = (OnceCell::new(), Cell::new(self.unconfirmed));
        let chosen = self.trailing_writes(at, first);
        let (trailing, later_ids) = match chosen.as_deref() {
            Some((trailing, ids)) => (Some(trailing), &ids[..]),
            None => (None, &[][..]),
        };
        let answered = {
            let _waits = client.blocked.begin(first.timeout_ms() != Some(0));
            let waits = WaitingConnection {
                shared,
                session: self.session,
                ending: Cell::new(None),
                unconfirmed: &unconfirmed,
                is_refused: Cell::new(false),
                final_read: &final_read,
                trailing,
            };
            let outcome = waits.wait_beside(self.stream, first).await;
            match waits.settle(self.stream, first, outcome).await {
                WaitCleanup::Answer(outcome) => {
                    outcome.map(|reply| reply.ok_or(client.blocked.has_error()))
                }
                WaitCleanup::Sent(replies) => {
                    return self.count_wait((id, later_ids), at, &replies, None);
                }
                WaitCleanup::Close => {
                    self.session.closing = true;
                    return 1;
                }
            }
        };
        match (self.unconfirmed, &answered) {
            (Some(_), Err(failure)) if *failure == Failure::unconfirmed_users() => return 0,
            (Some(_), _) if unconfirmed.get().is_none() => self.session.login.confirm(),
            (Some(_), Ok(Ok(response))) => self.confirm_login_by(response),
            _ => {}
        }
        let answered = match (answered, final_read.get()) {
            (Ok(Err(false)), Some(batch)) if revoked(shared, self.session, first).is_none() => {
                read(shared, self.session, batch).await.map(Ok)
            }
            (answered, _) => answered,
        };
        let mut out = Writer::new(self.out, self.session.protocol);
        let mut times = None;
        match answered {
            Ok(Ok(response)) => {
                self.out.extend_from_slice(&response.replies);
                times = response.times;
            }
            Ok(Err(false)) => match revoked(shared, self.session, first) {
                Some(error) => {
                    users::follow(shared, self.session, false);
                    self.refuse(&first.args, &error);
                    return 1;
                }
                None => out.null_array(),
            },
            Ok(Err(true)) => out.error("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
            Err(failure) => {
                // Writes that may have been executed must not be sent again.
                let in_doubt = trailing.filter(|_| failure == Failure::Unknown);
                let commands = in_doubt.map_or(1, TrailingWrites::sent_commands);
                out.raw(&failure::replies(&failure, commands));
            }
        }
        let out = std::mem::take(self.out);
        let answered = self.count_wait((id, later_ids), at, &out[mark..], times);
        *self.out = out;
        answered
    }

    /// Counts the blocking command `id`, and those of its trailing writes that have a reply. Returns their number.
    fn count_wait(
        &mut self,
        (id, later_ids): (usize, &[usize]),
        at: usize,
        encoded: &[u8],
        times: Option<WriteTimes>,
    ) -> usize {
        let mut answered = 0;
        for (id, reply) in once(&id).chain(later_ids).zip(replies::iter(encoded)) {
            self.push_reply(*id, reply);
            answered += 1;
        }
        self.show_requests(at + 1..at + answered);
        let batch = self.batch_stats.stop_clock_for_wait(times);
        self.count_from(&batch, at);
        answered.max(1)
    }
}

/// Runs a read without waiting for data.
fn read<'r>(
    shared: &'r Shared,
    session: &Session,
    batch: &'r CommandBatch,
) -> LocalBoxFuture<'r, Result<RaftCmdResponse, Failure>> {
    Box::pin(shared.regions.run(batch, session.reads()))
}

/// The reply; `None` if nothing came in time.
type BlockingResult = Result<Option<RaftCmdResponse>, Failure>;

/// What is left to do when a wait is over.
enum WaitCleanup {
    /// Send this outcome to the client.
    Answer(BlockingResult),
    /// These replies were sent.
    Sent(Bytes),
    /// Close the connection without a reply. No element stays popped for the client.
    Close,
}

/// A connection while its command waits.
struct WaitingConnection<'w> {
    shared: &'w Arc<Shared>,
    session: &'w Session,
    ending: Cell<Option<Ending>>,
    /// The version of the users that has allowed the command, until the leader confirms it.
    unconfirmed: &'w Cell<Option<u64>>,
    /// The leader has not confirmed it.
    is_refused: Cell<bool>,
    /// For a read with a [cursor](commands::waiting::ReadCursor): the read that replaces the null reply.
    final_read: &'w OnceCell<Box<CommandBatch>>,
    trailing: Option<&'w TrailingWrites>,
}

impl WaitingConnection<'_> {
    /// Waits for the outcome, and serves the connection meanwhile. If the connection ends, the client leaves the queue. The outcome is
    /// still awaited, because an element may be on its way.
    async fn wait_beside(
        &self,
        stream: &mut dyn ClientStream,
        first: &Passed<'_, '_>,
    ) -> BlockingResult {
        let client = &self.session.client;
        let mut outcome = pin!(self.wait_and_confirm(first));
        let ending = loop {
            tokio::select! {
                biased;
                outcome = &mut outcome => return outcome,
                gently = client.until_done() => {
                    break if gently { Ending::Gracefully } else { Ending::Abruptly };
                }
                ending = self.read_to_end(stream) => break ending,
                () = until(|| !self.follow_users(first)) => break Ending::Abruptly,
                () = until_deliverable(self.shared, client, self.session.subscriptions.arrived()) => tokio::select! {
                    biased;
                    delivered = Box::pin(self.deliver(stream)) => if delivered.is_err() {
                        break Ending::Abruptly;
                    },
                    _ = client.until_done() => break Ending::Abruptly,
                },
            }
        };
        self.ending.set(Some(ending));
        if ending == Ending::Abruptly {
            // The client may have closed it already.
            let _ = SockRef::from(&stream.socket()).shutdown(Shutdown::Both);
        }
        outcome.await
    }

    /// Returns false if the newest users require closing the connection. A change of users waits until the client has left the queue, or
    /// has recorded here that it may stay.
    fn follow_users(&self, first: &Passed<'_, '_>) -> bool {
        let users = &self.shared.store.users;
        let version = users.version();
        let stays_open = !self.session.is_to_close(users);
        if stays_open && revoked(self.shared, self.session, first).is_none() {
            self.session.client.set_users_version(version);
        }
        stays_open
    }

    /// Buffers the client's further input, until the client hangs up or has sent too much.
    async fn read_to_end(&self, stream: &mut dyn ClientStream) -> Ending {
        if let InputEnd::HungUp = poll_fn(|context| stream.poll_end(context)).await {
            return Ending::Gracefully;
        }
        // If the command is served meanwhile, the client stays.
        Box::pin(sleep(CLOSE_AFTER)).await;
        let client = &self.session.client;
        let (id, address) = (client.id, &client.address.remote);
        tracing::warn!(
            "closing client {id} at {address}: it has sent more than client-query-buffer-limit while it was blocked"
        );
        Ending::Abruptly
    }

    /// Checks whether the client can still receive its popped element. If not, puts the element back.
    async fn settle(
        &self,
        stream: &mut dyn ClientStream,
        first: &Passed<'_, '_>,
        outcome: BlockingResult,
    ) -> WaitCleanup {
        let (client, ending) = (&self.session.client, self.ending.get());
        if matches!(outcome, Ok(None)) && self.session.login.version() > 0 {
            // The leader may have ended the wait because of a change that has not reached this node yet.
            Box::pin(users::try_confirm(self.shared)).await;
        }
        let is_closed = ending == Some(Ending::Abruptly)
            || client.is_killed()
            || self.session.is_to_close(&self.shared.store.users);
        let response = match outcome {
            Ok(Some(response)) => response,
            Ok(None) if ending.is_some() => return WaitCleanup::Close,
            _ if is_closed => return WaitCleanup::Close,
            outcome => return WaitCleanup::Answer(outcome),
        };
        let is_only_copy = first.command.put_back().is_some()
            || self
                .trailing
                .is_some_and(|it| it.have_taken_only_copy(&response));
        if !is_closed && (!is_only_copy || !has_hung_up(stream.socket())) {
            return WaitCleanup::Answer(Ok(Some(response)));
        }
        // `echo BLPOP … | nc` closes its sending half, but still reads an immediate reply. If it has to wait, Redis treats it as gone.
        let may_read = !is_closed && response.at_once && self.session.reply == ReplyMode::On;
        if may_read && self.is_accepted(stream, &response.replies).await {
            return WaitCleanup::Sent(response.replies);
        }
        let mut taken = BatchBuilder::one(first.call(), self.session).request;
        if let Some(trailing) = self.trailing {
            taken.commands = trailing.commands().clone();
        }
        Box::pin(self.shared.regions.put_back(&taken, &response)).await;
        WaitCleanup::Close
    }

    /// Sends a reply to a client that has closed its end. False if it resets the connection.
    async fn is_accepted(&self, stream: &mut dyn ClientStream, reply: &[u8]) -> bool {
        let sent = tokio::select! {
            biased;
            sent = self.send(stream, reply) => sent.is_ok(),
            false = self.session.client.until_done() => false,
        };
        if !sent || was_reset(stream.socket()) {
            return false;
        }
        sleep(RESET_TIMEOUT).await;
        !was_reset(stream.socket())
    }

    async fn send(&self, stream: &mut dyn ClientStream, bytes: &[u8]) -> io::Result<()> {
        stream.write_all(bytes).await?;
        stream.flush().await?;
        note_sent(self.shared, &self.session.client, bytes.len());
        Ok(())
    }

    /// Sends messages that have come meanwhile.
    async fn deliver(&self, stream: &mut dyn ClientStream) -> io::Result<()> {
        if self.session.subscriptions.has_lost_messages() {
            let metrics = &self.shared.store.stats.metrics;
            metrics.add("client_output_buffer_limit_disconnections", 1);
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut messages = BytesMut::new();
        let subscriptions = &self.session.subscriptions;
        subscriptions.take_all(self.session.protocol, &mut messages);
        self.send(stream, &messages).await
    }

    /// Returns the batch that is to wait, or the response of a read that has found something at once.
    async fn prepare(
        &self,
        first: &Passed<'_, '_>,
    ) -> Result<ControlFlow<RaftCmdResponse, Box<CommandBatch>>, Failure> {
        let shared = self.shared;
        let (cursor, mut ids) = (first.command.traits.cursor, Vec::new());
        let waiting_form;
        let mut args: RequestArgs<'_> = first.args.iter().copied().collect();
        if let Some(cursor) = cursor {
            let position = self.look(&[cursor.position.as_bytes(), args[1]]).await?;
            waiting_form = (cursor.waiting_form)(&args, &position);
            args = waiting_form.iter().map(Vec::as_slice).collect();
        } else if !first.command.handler.writes(&args) {
            // The command waits for entries after the current last one.
            ids = self.last_ids(first, &args).await?;
        }
        ids.iter().for_each(|(at, id)| args[*at] = id);
        let call = first.call();
        let batch_of = |args: &[&[u8]]| {
            let mut batch = BatchBuilder::one(Call { args, ..call }, self.session);
            let login = &self.session.login;
            if login.version() > 0 {
                (batch.request.user, batch.request.users_version) =
                    (login.user.name().clone(), login.version());
            }
            batch
        };
        let batch = batch_of(&args);
        if batch.reads_only() {
            let response = read(shared, self.session, &batch).await?;
            if !is_nothing(&response.replies) {
                return Ok(Break(response));
            }
        }
        if let Some(cursor) = cursor {
            let form = (cursor.final_form)(&args);
            let form = Vec::from_iter(form.iter().map(Vec::as_slice));
            self.final_read.get_or_init(|| Box::new(batch_of(&form)));
        }
        Ok(Continue(Box::new(batch)))
    }

    /// [`Self::wait`], while the leader confirms the users if it has yet to. If it does not, the client leaves the queue.
    async fn wait_and_confirm(&self, first: &Passed<'_, '_>) -> BlockingResult {
        let (shared, mut waiting, mut has_left) = (self.shared, pin!(self.wait(first)), false);
        if let Some(version) = self.unconfirmed.get() {
            let mut confirmation = Box::pin(users::try_confirm(shared));
            let has_answered = tokio::select! {
                biased;
                outcome = &mut waiting => match outcome {
                    Ok(None) => {
                        has_left = true;
                        confirmation.await
                    }
                    outcome => return outcome,
                },
                has_answered = &mut confirmation => has_answered,
            };
            match has_answered && shared.store.has_users_without_pause(version) {
                true => self.unconfirmed.set(None),
                false => self.is_refused.set(true),
            }
        }
        let outcome = match has_left {
            true => Ok(None),
            false => waiting.await,
        };
        let is_refused = match &outcome {
            Ok(found) => found.is_none() && self.is_refused.get(),
            Err(failure) => *failure == Failure::unconfirmed_users(),
        };
        if !is_refused {
            return outcome;
        }
        // The command runs again, unless the client has stopped waiting.
        let client = &self.session.client;
        match self.ending.get().is_some() || client.until_released().now_or_never().is_some() {
            true => Ok(None),
            false => Err(Failure::unconfirmed_users()),
        }
    }

    async fn wait(&self, first: &Passed<'_, '_>) -> BlockingResult {
        let shared = self.shared;
        let batch = match Box::pin(self.prepare(first)).await? {
            Break(response) => return Ok(Some(response)),
            Continue(batch) => batch,
        };
        let timeout_ms = first.timeout_ms().filter(|ms| *ms > 0);
        let timeout = timeout_ms.map(|ms| Duration::from_millis(ms).mul_f64(TIMEOUT_FRACTION));
        let client = &self.session.client;
        let released = async || {
            tokio::select! {
                biased;
                () = client.until_released() => {}
                () = until(|| self.ending.get().is_some() || self.is_refused.get()) => {}
                () = until(|| revoked(shared, self.session, first).is_some()) => {}
            }
        };
        match shared
            .regions
            .wait(&batch, self.trailing, timeout, &released, self.unconfirmed)
            .await?
        {
            Some(_) if batch.reads_only() && batch.request.tracks_reads => {}
            found => return Ok(found),
        }
        // The leader's queue has answered. Read again, because this node tracks only the keys that it has read itself.
        let again = self.final_read.get().unwrap_or(&batch);
        Ok(Some(read(shared, self.session, again).await?))
    }

    /// The reply to a read that finds out where a wait begins.
    async fn look(&self, args: &[&[u8]]) -> Result<Bytes, Failure> {
        let call = Call::find(args).expect("it is a data command");
        let batch = BatchBuilder::one(call, self.session);
        Ok(read(self.shared, self.session, &batch).await?.replies)
    }

    /// The newest ids of the streams that XREAD reads from `$`, with their places among the arguments.
    async fn last_ids(
        &self,
        first: &Passed<'_, '_>,
        args: &[&[u8]],
    ) -> Result<Vec<(usize, Vec<u8>)>, Failure> {
        let keys: Vec<usize> = first.command.spec.keys.positions(args).collect();
        let mut ids = Vec::new();
        for at in keys.iter().copied() {
            let id_at = at + keys.len();
            if args.get(id_at).is_none_or(|id| *id != b"$") {
                continue;
            }
            let info = self.look(&[b"XINFO", b"STREAM", args[at]]).await?;
            ids.push((id_at, last_id(&info)));
        }
        Ok(ids)
    }
}

/// The last id in a reply of XINFO STREAM, or `0-0` if the reply has no id.
fn last_id(info: &[u8]) -> Vec<u8> {
    let mut lines = info.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.find(|line| *line == b"last-generated-id");
    // Its length comes first.
    lines.nth(1).map_or_else(|| b"0-0".to_vec(), <[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::last_id;

    #[test]
    fn the_last_id_is_found() {
        let info = b"*4\r\n$6\r\nlength\r\n:1\r\n$17\r\nlast-generated-id\r\n$3\r\n5-1\r\n";
        assert_eq!(last_id(info), b"5-1");
        assert_eq!(last_id(b"-ERR no such key\r\n"), b"0-0");
    }
}
