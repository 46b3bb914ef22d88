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
type ReadIndex = (LogIndex, Term);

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
