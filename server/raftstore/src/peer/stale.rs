//! Gives up the proposals of a deposed leader whose outcome it does not learn in time.

use std::collections::VecDeque;

use crate::error::Error;
use crate::peer::Peer;
use crate::time::clock::Now;

/// How long a deposed leader waits for the outcome of its proposals, in multiples of `election-timeout-min-ms` (the loyalty). The outcome
/// is known once a new leader commits them, or other entries in their place. On a busy machine that takes several elections.
const STALE_AFTER_LOYALTIES: u64 = 16;

impl Peer {
    /// Starts that wait.
    pub(super) fn await_stale_proposals(&mut self, now: Now) {
        let wait_ns = STALE_AFTER_LOYALTIES * self.config.loyalty_ns();
        self.stale_deadline_ns = Some(now.monotonic_ns + wait_ns);
    }

    /// Called once a tick. If this Peer leads again, its newer proposals stay.
    pub(super) fn tick_stale_proposals(&mut self, now: Now) {
        let Some(deadline_ns) = self.stale_deadline_ns else {
            return;
        };
        let led = self.is_leader().then(|| self.term());
        if self.is_stalled() {
            // A stalled Peer applies nothing, so its clients need not wait. But a blocked client must, or its element would be lost.
            for stale in self.pending.iter_mut().filter(|it| Some(it.term) != led) {
                let callbacks = stale.callbacks.iter_mut().enumerate();
                for (_, callback) in
                    callbacks.filter(|(at, _)| stale.pops.binary_search(at).is_err())
                {
                    std::mem::replace(callback, Box::new(drop))(Err(Error::StaleCommand));
                }
            }
            self.await_stale_proposals(now);
        } else if now.monotonic_ns >= deadline_ns {
            self.stale_deadline_ns = None;
            let pending = std::mem::take(&mut self.pending).into_iter();
            let (kept, stale): (VecDeque<_>, VecDeque<_>) =
                pending.partition(|pending| Some(pending.term) == led);
            self.pending = kept;
            for callback in stale.into_iter().flat_map(|pending| pending.callbacks) {
                callback(Err(Error::StaleCommand));
            }
        }
    }
}
