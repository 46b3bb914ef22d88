//! A connection whose next command waits for the end of CLIENT PAUSE.

use std::ops::Range;

use super::hang_up::hang_up;
use super::round::{Next, Round, gate};
use crate::dispatch::pause::{self, Mode};
use crate::dispatch::registry::Entry;

impl Round<'_> {
    /// Notes that these requests of the pipeline begin to write. False if a pause has begun since they passed the gates, and one of them
    /// waits: then they have to pass again.
    pub(super) fn begin_write(&self, mut requests: Range<usize>) -> bool {
        self.has_written.set(true);
        pause::begin_write(self.shared, &self.session.client, || {
            requests.any(|at| {
                let next = gate(self.shared, self.session, self.pipeline.args(at));
                matches!(next, Next::Paused(..))
            })
        })
    }

    /// Waits until a pause of this mode is over, or the client has gone.
    pub(super) async fn wait_for_pause(&mut self, entry: &Entry, mode: Mode) {
        let client = &self.session.client;
        client.note_command(entry.id);
        let _waiting = pause::wait(client);
        tokio::select! {
            () = self.shared.pause.over(mode) => {}
            () = hang_up(self.stream.socket()) => self.session.closing = true,
        }
    }
}
