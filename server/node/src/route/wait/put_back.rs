//! Puts back the elements that were popped for a client that cannot receive them.
//!
//! This is an ordinary write, with the usual events: a push to the end from which the elements came, or a ZADD. Other clients may see the
//! key without the elements for a moment.

use std::time::Duration;

use base::session::Reads;
use bytes::BytesMut;
use machine::{Call, batch};
use resp::FrameDecoder;
use storage::proto::command::{RaftCmdResponse, Request};
use tokio::time::{Instant, sleep};

use crate::region::outcome::{self, Failure, Refusal};
use crate::region::segment::Segment;
use crate::route::Regions;

/// How long the write is retried while there is no leader, or no room. Then a warning in the log reports the loss.
const PATIENCE: Duration = Duration::from_secs(60);

/// The delay between two tries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Regions {
    /// Undoes a blocking command, if its reply holds the only copy of an element. Runs on a thread that serves clients.
    pub async fn put_back(&self, taker: &Request, response: &RaftCmdResponse) {
        let Some(command) = undoing(taker, response) else {
            return;
        };
        let args: Vec<&[u8]> = command.iter().map(Vec::as_slice).collect();
        let mut commands = BytesMut::new();
        batch::push(&mut commands, &args);
        let segment = Segment::own(Request {
            db: taker.db,
            protocol: 2,
            commands: commands.freeze(),
            // The element exists nowhere else, and this node may stop before the pause ends.
            heeds_pause: Some(false),
            ..Request::default()
        });
        if let Err(reason) = write(self, &segment).await {
            let key = args[1].escape_ascii();
            tracing::warn!(
                "a client went away while an element of '{key}' in database {} was taken for it, and that could not be put back: {reason}",
                taker.db
            );
        }
    }
}

/// The command that puts back what a reply holds.
fn undoing(taker: &Request, response: &RaftCmdResponse) -> Option<Vec<Vec<u8>>> {
    let args = batch::iter(&taker.commands).next()?.ok()?;
    let put_back = Call::find(&args)?.command.traits.waits?.put_back?;
    let mut decoder = FrameDecoder::new();
    decoder.push(&response.replies);
    put_back(&args, &decoder.next_frame().ok()??)
}

async fn write(regions: &Regions, segment: &Segment) -> Result<(), String> {
    let begun = Instant::now();
    loop {
        let failure = match regions.run(segment, Reads::Leader).await {
            Ok(response) => {
                return match response.replies.strip_prefix(b"-") {
                    Some(error) => Err(error.trim_ascii().escape_ascii().to_string()),
                    None => Ok(()),
                };
            }
            Err(failure) => failure,
        };
        // After an unknown outcome, a second try might duplicate the element.
        let is_final = matches!(
            failure,
            Failure::Unknown | Failure::Refused(Refusal::NoMember)
        );
        if is_final || begun.elapsed() > PATIENCE {
            return Err(outcome::text(&failure));
        }
        sleep(RETRY_INTERVAL).await;
    }
}
