//! A connection's blocking commands.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use resp::Writer;
use storage::proto::command::RaftCmdResponse;
use tokio::io::AsyncWriteExt;

use super::connection::Socket;
use super::hang_up::hang_up;
use super::permissions::{revoked, until};
use super::pipeline::RequestArgs;
use super::round::{Passed, Round, note_bytes};
use crate::commands::spec::DataCommand;
use crate::dispatch::outcome::Failure;
use crate::dispatch::segment::{Builder, Segment};
use crate::dispatch::{Shared, blocking, outcome, routing, users};
use crate::machine::Call;
use crate::machine::waits::is_nothing;
use crate::session::Session;

/// The part of its time after which a client is told that nothing has come. Client libraries give up after the time itself: redis-py after
/// 5 s, which is what Django Channels asks for.
const PUNCTUALITY: f64 = 0.999;

impl<'c> Round<'c> {
    /// Runs a command that may wait.
    pub(super) async fn run_blocking(&mut self, shared: &Shared, at: usize, first: Passed<'_, 'c>) {
        let (mark, id) = (self.out.len(), first.entry.id);
        let client = Arc::clone(&self.session.client);
        client.note_command(id);
        self.show_requests(at..at + 1);
        let ended = {
            let _waits = client.blocked.begin(first.timeout_ms() != Some(0));
            let waits = WaitingConnection {
                shared,
                session: self.session,
            };
            let answered = waits.wait(&first);
            tokio::pin!(answered);
            loop {
                tokio::select! {
                    biased;
                    answered = &mut answered => {
                        break Some(answered.map(|reply| reply.ok_or(client.blocked.has_error())));
                    }
                    () = hang_up(self.stream.socket()) => break None,
                    // The Store stops.
                    _ = client.until_done() => break None,
                    () = until(|| self.session.is_to_close(shared.machine.users())) => break None,
                    () = self.session.subscriptions.arrived() => {
                        if waits.deliver(self.stream).await.is_err() {
                            break None;
                        }
                    }
                }
            }
        };
        let Some(answered) = ended else {
            self.session.closing = true;
            return;
        };
        let mut out = Writer::new(self.out, self.session.protocol);
        let mut times = None;
        match answered {
            Ok(Ok(response)) => {
                self.out.extend_from_slice(&response.replies);
                times = response.times;
            }
            Ok(Err(false)) => match revoked(shared, self.session, &first) {
                Some(error) => {
                    users::follow(shared, self.session, false);
                    return self.refuse(shared, &first.args, &error);
                }
                None => out.null_array(),
            },
            Ok(Err(true)) => out.error("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
            Err(failure) => outcome::write(&failure, 1, &mut out),
        }
        if self.out[mark..].starts_with(b"-") {
            let error = self.out[mark..].to_vec();
            shared.stats.add_error(Some(id), false, &error);
        }
        self.tally.push(id, self.out.len() - mark);
        let batch = self.tally.lap_of_wait(times);
        self.count_from(&batch, at);
    }
}

/// A connection while its command waits.
struct WaitingConnection<'w> {
    shared: &'w Shared,
    session: &'w Session,
}

impl WaitingConnection<'_> {
    /// Sends messages that have come meanwhile.
    async fn deliver(&self, stream: &mut dyn Socket) -> io::Result<()> {
        if self.session.subscriptions.has_lost_messages() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut messages = BytesMut::new();
        let subscriptions = &self.session.subscriptions;
        subscriptions.take_all(self.session.protocol, &mut messages);
        stream.write_all(&messages).await?;
        stream.flush().await?;
        note_bytes(self.shared, 0, messages.len());
        Ok(())
    }

    /// The reply; `None` if nothing came in time.
    async fn wait(&self, first: &Passed<'_, '_>) -> Result<Option<RaftCmdResponse>, Failure> {
        let shared = self.shared;
        let mut ids = Vec::new();
        let mut args: RequestArgs<'_> = first.args.iter().copied().collect();
        if !first.command.handler.writes(&args) {
            // What it waits for comes after what is there now.
            ids = self.last_ids(first, &args).await?;
        }
        let (of_last, of_next): (Vec<_>, Vec<_>) =
            ids.iter().partition(|(at, _)| args[*at] == b"+");
        of_next.iter().for_each(|(at, id)| args[*at] = id);
        let mut segment = self.one(first.command, &args);
        if segment.reads_only {
            let response = routing::run(shared, &segment, self.session.reads()).await?;
            if !is_nothing(&response.replies) {
                return Ok(Some(response));
            }
            // A stream without a last entry is waited for as with `$`.
            of_last.iter().for_each(|(at, id)| args[*at] = id);
            segment = self.one(first.command, &args);
        }
        let timeout_ms = first.timeout_ms().filter(|ms| *ms > 0);
        let patience = timeout_ms.map(|ms| Duration::from_millis(ms).mul_f64(PUNCTUALITY));
        let client = &self.session.client;
        let released = async || {
            tokio::select! {
                biased;
                () = client.until_released() => {}
                () = until(|| revoked(shared, self.session, first).is_some()) => {}
            }
        };
        blocking::run(shared, &segment, patience, released).await
    }

    fn one(&self, command: &DataCommand, args: &[&[u8]]) -> Segment {
        let mut builder = Builder::expecting(1, false);
        builder.push(command, args);
        builder.finish(self.session)
    }

    /// The newest ids of the streams that XREAD reads from `$` or `+`, with their places among the arguments.
    async fn last_ids(
        &self,
        first: &Passed<'_, '_>,
        args: &[&[u8]],
    ) -> Result<Vec<(usize, Vec<u8>)>, Failure> {
        let keys: Vec<usize> = first.command.spec.keys.positions(args).collect();
        let mut ids = Vec::new();
        for at in keys.iter().copied() {
            let id_at = at + keys.len();
            if !matches!(args.get(id_at).copied(), Some(b"$" | b"+")) {
                continue;
            }
            let asked: [&[u8]; 3] = [b"XINFO", b"STREAM", args[at]];
            let Some(call) = Call::find(&asked) else {
                continue;
            };
            let segment = self.one(call.command, &asked);
            let told = routing::run(self.shared, &segment, self.session.reads()).await?;
            ids.push((id_at, last_id(&told.replies)));
        }
        Ok(ids)
    }
}

/// The id that XINFO STREAM tells; that of an empty stream if there is none.
fn last_id(told: &[u8]) -> Vec<u8> {
    let mut lines = told.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.find(|line| *line == b"last-generated-id");
    // Its length comes first.
    lines.nth(1).map_or_else(|| b"0-0".to_vec(), <[u8]>::to_vec)
}

#[cfg(test)]
mod tests {
    use super::last_id;

    #[test]
    fn the_last_id_is_found() {
        let told = b"*4\r\n$6\r\nlength\r\n:1\r\n$17\r\nlast-generated-id\r\n$3\r\n5-1\r\n";
        assert_eq!(last_id(told), b"5-1");
        assert_eq!(last_id(b"-ERR no such key\r\n"), b"0-0");
    }
}
