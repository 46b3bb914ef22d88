//! Reads on a follower's memory. The timers and the question are the simulation's own; the Peer and the machine are the server's.

use std::time::Duration;

use raft::Storage as _;
use raftstore::ReadCallback;
use storage::ids::{LogIndex, Term};

use super::replica::Running;
use super::sabotage::Sabotage;

/// How long a read waits for its replica before it goes to the leader. It is longer than in the server, so that more can happen meanwhile.
pub(super) const LONGEST_WAIT: Duration = Duration::from_millis(50);

/// An entry that a follower must execute before it reads.
pub(super) type ReadIndex = (LogIndex, Term);

impl Running {
    /// The answer to a follower that is about to read, at this reading of the monotonic clock.
    pub(super) fn read_index(&self, now_ns: u64, sabotage: Sabotage) -> Option<ReadIndex> {
        let is_careless = sabotage == Sabotage::ReadIndexWithoutLease && self.peer().is_leader();
        (self.router.lease().is_valid_at(now_ns) || is_careless).then(|| self.machine.last_begun())
    }
}

/// Calls back when a follower may read.
pub(super) fn await_entry(
    replica: &Running,
    (index, term): ReadIndex,
    sabotage: Sabotage,
    callback: ReadCallback,
) {
    match sabotage {
        Sabotage::ReadBeforeReadIndex => callback(Ok(())),
        Sabotage::CommitInAnyTerm => {
            let own = replica
                .peer()
                .storage()
                .term(index.get())
                .map_or(term, Term);
            replica.router.await_committed(index, own, callback);
        }
        _ => replica.router.await_committed(index, term, callback),
    }
}
