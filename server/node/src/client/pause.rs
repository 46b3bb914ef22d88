//! A connection whose next command waits for the end of CLIENT PAUSE, or of the hold after a [drain](clients::drain).

use std::ops::Range;
use std::sync::atomic::{Ordering, fence};

use base::session::{Multi, Session};
use commands::spec::Flags;
use os::system::hang_up;
use state_machine::{counts_as_write, declares_no_writes};
use tokio::time::sleep_until;

use super::dispatch::{Dispatch, gate};
use super::gates;
use super::runner::PipelineRunner;
use crate::services::registry::{CommandHandler, RegistryEntry, Verb};
use crate::services::{Shared, clients};
use crate::store::StopMode;
use crate::store::pause::PauseMode;

impl PipelineRunner<'_> {
    /// Records that these requests of the pipeline begin to write. Returns false if a pause has begun since they passed the gates, and
    /// blocks one of them. They must then pass the gates again.
    pub(super) fn begin_write(&self, mut requests: Range<usize>) -> bool {
        self.has_written.set(true);
        self.session.client.note_writing(true);
        // A pause first takes effect, and then looks for writers.
        fence(Ordering::SeqCst);
        let waits = |at| {
            matches!(
                gate(self.shared, self.session, self.pipeline.args(at)),
                Dispatch::Paused(..)
            )
        };
        let is_paused = self.shared.store.pause.mode().is_some() && requests.any(waits);
        if is_paused {
            self.session.client.note_writing(false);
        }
        !is_paused
    }

    /// Waits until a pause of this mode is over, the client has gone, or the node stops.
    pub(super) async fn wait_for_pause(&mut self, entry: &RegistryEntry, mode: PauseMode) {
        let shared = self.shared;
        self.wait_held(entry, shared.store.pause.over(mode)).await;
    }

    /// Records that the client waits for replies. Returns true if [`Self::wait_for_hold`] must come first. The connection ends that state
    /// once it has answered all of its input.
    #[inline]
    pub(super) fn begin_answering(&self) -> bool {
        let client = &self.session.client;
        let is_new = !client.is_answering();
        client.note_answering(true);
        is_new && self.shared.write_hold.may_be_on()
    }

    /// Waits until the pipeline may begin, if it writes and this node holds writes. A client resends all of a pipeline that it has
    /// abandoned, so a pipeline is held as a whole, and one that has begun is never held.
    pub(super) async fn wait_for_hold(&mut self) {
        let shared = self.shared;
        while let Some(until) = clients::held_until(shared, &self.session.client) {
            self.session.client.note_answering(false);
            // A write that is rejected or redirected need not wait.
            let write = (0..self.pipeline.len()).find_map(|at| {
                let args = self.pipeline.args(at);
                let (entry, _) = gates::pass(shared, self.session, &args).ok()?;
                may_change(shared, self.session, entry, &args).then_some(entry)
            });
            let Some(entry) = write else {
                return;
            };
            self.wait_held(entry, sleep_until(until.into())).await;
            if self.session.closing {
                return;
            }
            self.session.client.note_answering(true);
        }
    }

    /// Holds the command `entry` until `over`. Closes the connection if the client leaves or the node stops first.
    async fn wait_held(&mut self, entry: &RegistryEntry, over: impl Future<Output = ()>) {
        self.pipeline.release_permit();
        let client = &self.session.client;
        client.note_command(entry.id);
        client.is_held.store(true, Ordering::Relaxed);
        let mut stop = self.shared.store.stop.subscribe();
        tokio::select! {
            biased;
            () = hang_up(self.stream.socket()) => self.session.closing = true,
            () = over => {}
            _ = stop.wait_for(|stop| *stop == StopMode::Now) => self.session.closing = true,
        }
        // The wait is cancelled only when the connection ends, so no guard is needed.
        self.session.client.is_held.store(false, Ordering::Relaxed);
    }
}

/// The mode that makes this command wait, if one does. Monitors never wait.
#[inline]
pub(super) fn holds(
    shared: &Shared,
    session: &Session,
    entry: &RegistryEntry,
    args: &[&[u8]],
) -> Option<PauseMode> {
    let mode = shared.store.pause.mode()?;
    if session.monitor.is_some() {
        return None;
    }
    let waits = mode == PauseMode::All
        || (mode == PauseMode::Data && concerns_data(entry))
        || may_change(shared, session, entry, args);
    waits.then_some(mode)
}

/// Whether a command reads or changes data, or counts as one that does.
pub(super) fn concerns_data(entry: &RegistryEntry) -> bool {
    let flags = entry.spec.flags;
    entry.runs_script()
        || entry.publishes()
        || flags.has(Flags::READONLY)
        || flags.has(Flags::WRITE)
}

/// Whether a command counts as a write. EXEC does if one of its commands does. So does one that publishes, as in Redis.
fn may_change(shared: &Shared, session: &Session, entry: &RegistryEntry, args: &[&[u8]]) -> bool {
    match entry.runs {
        CommandHandler::Data(command) => counts_as_write(command, |program| {
            let dataset = shared.regions.root().memory();
            declares_no_writes(&dataset, program, args[1])
        }),
        _ if entry.is(Verb::Exec) => match &session.multi {
            Multi::Queueing(queue) => queue.iter().any(|queued| {
                let entry = &shared.registry.entries()[queued.id];
                may_change(shared, session, entry, &queued.args)
            }),
            Multi::No => false,
        },
        CommandHandler::Admin(_) => entry.publishes() || entry.spec.flags.has(Flags::WRITE),
        _ => false,
    }
}
