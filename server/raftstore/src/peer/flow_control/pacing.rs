//! Decides when waiting proposals become an entry. Fewer, larger entries take less CPU time, but the wait for them adds latency.
//!
//! On a fast network, two entries are in flight: one makes its round trip while the other gathers. That adds up to half a round trip, so on a
//! slow network further entries follow at even intervals. An entry is in flight until it is both committed and in the leader's own log.

use crate::peer::Peer;
use crate::time::clock::Now;

/// With this many entries in flight, proposals wait to share the next entry.
const ENTRIES_IN_FLIGHT: u64 = 2;

/// The limit on a slow network, and while the log writer works in the background. All entries that arrive during one write share the next
/// one, so a proposal that waits here would miss that write.
const MAX_ENTRIES_IN_FLIGHT: u64 = 16;

/// Once this many bytes are pending, they are proposed without waiting for a commit.
const GROUP_BYTES: usize = 64 << 10;

/// From this round trip to a majority on, the network counts as slow.
const SLOW_ROUND_TRIP_US: u64 = 1_000;

/// The entries per round trip on a slow network.
const ENTRIES_PER_ROUND_TRIP: u64 = 8;

/// The shortest interval between those entries.
const MIN_INTERVAL_US: u64 = 250;

/// The timing of a leader's entries.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// When proposals were last released.
    released_ns: u64,
    /// When the waiting proposals are released, unless a commit comes first.
    pub(super) due_ns: Option<u64>,
}

impl Peer {
    /// Returns how many of the pending proposals are to be proposed now. The caller must take them.
    #[inline]
    pub(crate) fn release_proposals(&mut self, now: Now) -> usize {
        let may_release =
            !self.pending_proposals.is_empty() && !self.stops.are_any(now.monotonic_ns);
        let due_ns = may_release.then(|| self.next_entry_ns()).flatten();
        let is_due = due_ns.is_some_and(|due_ns| now.monotonic_ns >= due_ns);
        if let Some(leader) = &mut self.leader {
            let pacing = &mut leader.flow.pacing;
            pacing.due_ns = due_ns.filter(|_| !is_due);
            if is_due {
                pacing.released_ns = now.monotonic_ns;
            }
        }
        match is_due {
            true => self.released_by_throttle(now),
            false => 0,
        }
    }

    /// The earliest time for the next entry; `None` if it has to wait for a commit.
    fn next_entry_ns(&self) -> Option<u64> {
        let Some(leader) = self.leader.as_ref().filter(|_| !self.is_stalled()) else {
            // The proposals are rejected at once.
            return Some(0);
        };
        let log = &self.raft.raft_log;
        let in_flight = log.last_index() - log.committed.min(log.persisted);
        if in_flight < ENTRIES_IN_FLIGHT || self.pending_proposals.bytes() >= GROUP_BYTES {
            return Some(0);
        }
        if in_flight >= MAX_ENTRIES_IN_FLIGHT {
            return None;
        }
        if self.unpersisted.is_disk_slow {
            return Some(0);
        }
        let round_trip_us = self.leadership.connectivity?.quorum_round_trip_us;
        // Entries within one sync would share the next one anyway.
        let sync_us = u64::from(self.waits_for_disk()) * self.disks.own_us;
        let interval_us =
            (round_trip_us / ENTRIES_PER_ROUND_TRIP).max(sync_us.max(MIN_INTERVAL_US));
        (round_trip_us >= SLOW_ROUND_TRIP_US)
            .then_some(leader.flow.pacing.released_ns + interval_us * 1_000)
    }
}
