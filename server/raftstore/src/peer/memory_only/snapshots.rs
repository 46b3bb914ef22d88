//! Orders the snapshots from memory that a leader's witnesses wait for.
//!
//! The apply worker begins such a snapshot together with a checkpoint, and Raft sends it at the witness's next heartbeat response. Each serves
//! one transfer. From its beginning, it makes writes save old values, so it is dropped as soon as no witness waits for it.
//!
//! | event during the transfer | result |
//! |---|---|
//! | the receiver, the sender or the connection fails | the receiver frees what has arrived, and gets a new snapshot |
//! | the sender loses its leadership | it keeps sending if the new leader's log continues from the snapshot (`catch_up::transfer`) |
//! | writes outrun the transfer | they are throttled (`flow_control::throttle`); if that does not help, the transfer starts over. After the second time, writes wait for it |
//! | a large database is flushed, or the sender saves its keys | the transfer starts over |
//! | the receiver crashes during the installation, or later | it has the partial checkpoint, and is a witness again |

use raft::{INVALID_INDEX, ProgressState};
use state_machine::MemoryOnly;
use storage::ids::LogIndex;

use crate::peer::Peer;

impl Peer {
    /// Called once a tick. `is_on` says whether this Peer's keys are to be sent from memory.
    pub(super) fn tend_memory_snapshot(&mut self, shared: &MemoryOnly, is_on: bool) {
        let requested = self.requested_by_witnesses().filter(|_| is_on);
        shared.set_stops_writers(self.stops_writers());
        let is_needed = (self.members.at_site(false)).any(|it| self.is_witness(it.store.get()));
        let (storage, applied) = (self.raft.storage_mut(), self.applied);
        storage.send_from_memory(is_on);
        let state = &mut self.memory_only;
        state.holds_writers = requested.is_some() && shared.is_outrun() && is_needed;
        state.wakes_worker |= shared.order_snapshot(|source| {
            let offered = requested.map(|index| storage.offer_from_memory(source, index));
            if offered.is_none() {
                storage.take_from_memory(None);
            }
            state.snapshot_index = offered.map(|it| it.unwrap_or(applied));
            offered?.err()
        });
    }

    /// The least index at which a snapshot serves one of the witnesses that wait. Another one may have entries that can only be committed
    /// when this one has its keys again.
    fn requested_by_witnesses(&self) -> Option<LogIndex> {
        let waiting = self.raft.prs().iter().filter(|(id, progress)| {
            self.is_witness(**id)
                && self.answers(**id)
                && progress.state != ProgressState::Snapshot
                && progress.pending_request_snapshot != INVALID_INDEX
        });
        let requested = waiting.map(|(_, progress)| progress.pending_request_snapshot);
        requested.min().map(LogIndex)
    }
}
