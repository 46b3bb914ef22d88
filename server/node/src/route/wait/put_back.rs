//! Puts back the elements that were popped for a client that cannot receive them.
//!
//! This is an ordinary write, with the usual events: a push to the end from which the elements came, or a ZADD. Other clients may see the
//! key without the elements for a moment.

use std::borrow::Cow;
use std::time::Duration;

use base::session::Reads;
use bytes::BytesMut;
use commands::waiting::OwnedArguments;
use resp::FrameDecoder;
use state_machine::{Call, framing};
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::time::{Instant, sleep};
use transport::Transport;

use crate::region::batch::CommandBatch;
use crate::region::failure::{self, Failure, Refusal};
use crate::route::driver::{Sender, replica_of};
use crate::route::sender::{Action, Event, Purpose};
use crate::route::{Regions, RouteResult, replies};
use crate::store::StopMode;

/// The write is retried while there is no leader or no room, or a script runs. A node that stops gives up after this time, and a warning in
/// the log reports the loss.
const TIMEOUT_WHEN_STOPPING: Duration = Duration::from_secs(60);

/// The delay between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Regions {
    /// Undoes the blocking commands of a request whose replies hold the only copy of an element. Runs on a thread that serves clients.
    pub async fn put_back(&self, blocked_client: &Request, response: &RaftCmdResponse) {
        // The last pop first, so that a list gets its former order.
        for command in undoing(blocked_client, response).iter().rev() {
            self.undo_pop(blocked_client, command).await;
        }
    }

    async fn undo_pop(&self, blocked_client: &Request, command: &[Vec<u8>]) {
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let mut commands = BytesMut::new();
        framing::push(&mut commands, &args);
        let batch = CommandBatch::own(Request {
            db: blocked_client.db,
            protocol: 2,
            commands: commands.freeze(),
            // The element exists nowhere else, and this node may stop before the pause ends.
            respects_pause: Some(false),
            ..Request::default()
        });
        if let Err(reason) = write(self, &batch).await {
            let key = args[1].escape_ascii();
            tracing::warn!(
                "a blocked client disconnected after an element of '{key}' in database {} was popped for it, and the element \
                 could not be put back: {reason}",
                blocked_client.db
            );
        }
    }
}

/// Whether a request has a blocking command whose reply holds the only copy of an element.
pub(in crate::route) fn takes_only_copy(request: &Request) -> bool {
    !request.only_looks && Call::any(request, |call| call.command.put_back().is_some())
}

/// The commands that put back what the replies hold, in the order of the pops.
fn undoing(blocked_client: &Request, response: &RaftCmdResponse) -> Vec<OwnedArguments> {
    let commands = framing::iter(&blocked_client.commands).flatten();
    let undo = |(args, reply): (framing::Arguments<'_>, &[u8])| {
        let put_back = Call::find(&args)?.command.put_back()?;
        let mut decoder = FrameDecoder::new();
        decoder.push(reply);
        put_back(&args, &decoder.next_frame().ok()??)
    };
    commands
        .zip(replies::iter(&response.replies))
        .filter_map(undo)
        .collect()
}

async fn write(regions: &Regions, batch: &CommandBatch) -> Result<(), String> {
    let begun = Instant::now();
    loop {
        let (reason, is_final) = match send(regions, batch).await {
            Ok(response) => match response.replies.strip_prefix(b"-") {
                None => return Ok(()),
                Some(error) => {
                    let reason = error.trim_ascii().escape_ascii().to_string();
                    (reason, !error.starts_with(b"BUSY "))
                }
            },
            // After an unknown outcome, a second try might duplicate the element.
            Err(failure @ (Failure::Unknown | Failure::Refused(Refusal::NoMember))) => {
                (failure::text(&failure), true)
            }
            Err(failure) => (failure::text(&failure), false),
        };
        let is_stopping = *regions.store.stop.subscribe().borrow() != StopMode::No;
        if is_final || (is_stopping && begun.elapsed() > TIMEOUT_WHEN_STOPPING) {
            return Err(reason);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Like [`Regions::run`], but waits for an unknown outcome as long as the log may show it. A write that was lost is sent again.
async fn send(regions: &Regions, batch: &CommandBatch) -> RouteResult {
    let (purpose, to) = (
        Purpose::Commands(Reads::Leader),
        regions.destination_of(batch)?,
    );
    let mut sender = Sender::new(Cow::Borrowed(batch), purpose, to, regions);
    let mut event = Event::Ready;
    loop {
        let (mut attempt, answer) = match sender.handle(event, regions) {
            Action::Prepare => {
                event = Event::Ready;
                continue;
            }
            Action::RunHere => {
                let (mut attempt, request) = sender.bind_here(regions)?;
                let answer = replica_of(&sender)
                    .propose(request)
                    .await
                    .map_err(Failure::from);
                let answer = regions.ask_log_if_unknown(&mut attempt, answer).await;
                (attempt, answer)
            }
            Action::Forward(mut attempt, request) => {
                let answer = regions
                    .forward(&mut attempt, request, Transport::forward)
                    .await;
                (attempt, answer)
            }
            Action::Done(answer) => return answer,
            wait => {
                event = regions.delay(wait, &sender).await;
                continue;
            }
        };
        event = Event::Answer(match answer {
            Err(Failure::Unknown) => regions.await_outcome(&mut attempt).await,
            answer => answer,
        });
    }
}
