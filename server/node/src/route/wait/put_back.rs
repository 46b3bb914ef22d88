//! Puts back the elements that were popped for a client that cannot receive them.
//!
//! This is an ordinary write, with the usual events: a push to the end from which the elements came, or a ZADD. Other clients may see the
//! key without the elements for a moment.

use std::time::Duration;

use base::session::Reads;
use bytes::BytesMut;
use resp::FrameDecoder;
use state_machine::{Call, framing};
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::time::{Instant, sleep};

use crate::region::batch::CommandBatch;
use crate::region::failure::{self, Failure, Refusal};
use crate::route::Regions;

/// How long the write is retried while there is no leader or no room, or a script runs. Then a warning in the log reports the loss.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The delay between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Regions {
    /// Undoes a blocking command, if its reply holds the only copy of an element. Runs on a thread that serves clients.
    pub async fn put_back(&self, blocked_client: &Request, response: &RaftCmdResponse) {
        let Some(command) = undoing(blocked_client, response) else {
            return;
        };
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

/// The command that puts back what a reply holds.
fn undoing(blocked_client: &Request, response: &RaftCmdResponse) -> Option<Vec<Vec<u8>>> {
    let args = framing::iter(&blocked_client.commands).next()?.ok()?;
    let put_back = Call::find(&args)?.command.traits.waits?.put_back?;
    let mut decoder = FrameDecoder::new();
    decoder.push(&response.replies);
    put_back(&args, &decoder.next_frame().ok()??)
}

async fn write(regions: &Regions, batch: &CommandBatch) -> Result<(), String> {
    let begun = Instant::now();
    loop {
        let (reason, is_final) = match regions.run(batch, Reads::Leader).await {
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
        if is_final || begun.elapsed() > TIMEOUT {
            return Err(reason);
        }
        sleep(RETRY_INTERVAL).await;
    }
}
