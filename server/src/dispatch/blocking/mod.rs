//! Blocking commands: BLPOP and related commands, XREAD and XREADGROUP with BLOCK.
//!
//! The clients of all Stores wait in one queue at the leader ([`crate::machine::waits`]). So they are served in order of arrival, and a
//! client's command shares a log entry with the write that supplied its data. After a leader change, the client's Store resends the request
//! with the time already waited. If the leader does not answer, the log shows the outcome of the request, as for any forwarded write.
//!
//! No element is taken twice. One that was taken for a client that cannot get it any more is put back by the client's Store. Only that
//! Store knows whether the client has got it. So if the Store dies, the elements that were on their way to it are lost.

mod here;
mod put_back;
mod there;

use std::cell::Cell;
use std::time::Duration;

use storage::proto::command::{RaftCmdResponse, Waiting};
use tokio::time::Instant;

use super::outcome::Failure;
use super::pubsub;
use super::routing::held;
use super::segment::Segment;
use super::shared::Shared;

pub(super) use here::{answer_forwarded, dismiss};
pub use here::{send_back, serve_due};
pub use put_back::put_back;

/// An attempt that has lasted this long has been in a leader's queue.
const IN_QUEUE: Duration = Duration::from_millis(100);

/// Nothing was appended: another try may reach a leader.
const AGAIN: Failure = Failure::TryAgain { leader: None };

/// The response; `None` if nothing was found.
type Outcome = Result<Option<RaftCmdResponse>, Failure>;

/// Runs the only command of a segment when it finds something. `None` if that does not happen within `patience`, or before the client is
/// `released`. The future must be polled to its end: what is taken for a future that was dropped is lost.
pub async fn run(
    shared: &Shared,
    segment: &Segment,
    patience: Option<Duration>,
    released: impl AsyncFn(),
) -> Result<Option<RaftCmdResponse>, Failure> {
    let (begun, goes_on, is_first) = (Instant::now(), Cell::new(false), Cell::new(true));
    let attempt = async |leader| {
        if !is_first.replace(false) && is_ready(released()).await {
            return Ok(None);
        }
        let waited = begun.elapsed();
        let wait = Wait {
            waited,
            goes_on: goes_on.get(),
            left: patience.map(|patience| patience.saturating_sub(waited)),
        };
        match leader {
            Some(store) if store == shared.store => {
                here::wait(shared, segment.request.clone(), None, wait, released()).await
            }
            Some(store) => there::wait(shared, store, segment, wait, released()).await,
            None => Err(AGAIN),
        }
    };
    loop {
        // A client that has been in a queue is held for the whole time again: it may wait for hours, and lose many leaders.
        let ended = held(shared, segment.reads_only, async |leader| {
            let since = Instant::now();
            match attempt(leader).await {
                Err(failure)
                    if failure.may_run_again(segment.reads_only) && since.elapsed() >= IN_QUEUE =>
                {
                    Ok(None)
                }
                outcome => outcome.map(Some),
            }
        });
        match ended.await? {
            Some(response) => return Ok(response.inspect(|it| pubsub::note_answer(shared, it))),
            None => goes_on.set(true),
        }
    }
}

/// Whether a future is ready at once.
async fn is_ready(future: impl Future<Output = ()>) -> bool {
    tokio::select! {
        biased;
        () = future => true,
        () = std::future::ready(()) => false,
    }
}

/// See [`Waiting`].
#[derive(Clone, Copy)]
struct Wait {
    waited: Duration,
    goes_on: bool,
    /// `None`: for ever.
    left: Option<Duration>,
}

impl Wait {
    fn to_message(self) -> Waiting {
        let whole_ms = |time: Duration| time.as_millis() as u64;
        Waiting {
            waited_ms: whole_ms(self.waited),
            // 0 is for ever.
            left_ms: self.left.map_or(0, |left| whole_ms(left).max(1)),
            goes_on: self.goes_on,
        }
    }

    fn of_message(message: &Waiting) -> Self {
        Self {
            waited: Duration::from_millis(message.waited_ms),
            goes_on: message.goes_on,
            left: (message.left_ms > 0).then(|| Duration::from_millis(message.left_ms)),
        }
    }
}
