//! How long a request is retried: while its Region has no leader, and while its slot moves.

use std::sync::Arc;
use std::time::Duration;

use storage::shard::Owners;

use super::NodeView;
use crate::region::failure::{Failure, Refusal};

/// The delay when a known leader refuses: it has not finished its election, or hands over. Also the delay between two polls for the leader
/// of a remote Region.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// The longest time for which a move holds its slots. A request waits that long, plus the time of an election.
pub const LONGEST_HOLD: Duration = Duration::from_secs(2);

/// The bounds of the delay while the node learns nothing new about a refused slot.
const FIRST_DELAY: Duration = Duration::from_millis(2);
const LONGEST_DELAY: Duration = Duration::from_millis(16);

/// The time from `then_ns` to now.
pub(super) fn elapsed(node: &impl NodeView, then_ns: u64) -> Duration {
    Duration::from_nanos(node.now_ns().saturating_sub(then_ns))
}

/// Retries of a request within one Region, for `election-hold-ms` at most.
#[derive(Debug, Default)]
pub struct LeaderRetry {
    /// When the present attempt began.
    pub(super) began_ns: u64,
    polls: bool,
    /// The limit counts from the first failure, because sending a large value may take longer than the limit.
    pub(super) failed_since_ns: Option<u64>,
}

impl LeaderRetry {
    /// An attempt begins. If it fails and `polls` is true, no news of a leader can be expected, and the delay is short.
    pub fn begin(&mut self, polls: bool, node: &impl NodeView) {
        (self.began_ns, self.polls) = (node.now_ns(), polls);
    }

    /// The attempt has failed. Returns how long to wait for another leader, or else the final failure.
    pub fn fail(
        &mut self,
        failure: Failure,
        reads_only: bool,
        node: &impl NodeView,
    ) -> Result<Duration, Failure> {
        if !failure.may_run_again(reads_only) {
            return Err(failure);
        }
        if node.was_removed() {
            return Err(Failure::Refused(Refusal::NoMember));
        }
        let hold = node.election_hold();
        if elapsed(node, self.began_ns) > hold {
            // A leader had the request until now, so earlier failures belong to an earlier election.
            self.failed_since_ns = None;
        }
        let failed_since_ns = *self.failed_since_ns.get_or_insert(node.now_ns());
        match hold.saturating_sub(elapsed(node, failed_since_ns)) {
            Duration::ZERO => Err(Failure::Refused(Refusal::NoLeader(hold))),
            left if self.polls => Ok(left.min(RETRY_INTERVAL)),
            left => Ok(left),
        }
    }
}

/// Retries of a request whose slots a Region has refused.
pub struct SlotRetry {
    /// The owners by which the next attempt is routed.
    pub owners: Arc<Owners>,
    /// The sum of the delays so far.
    waited: Duration,
    waiting_since_ns: Option<u64>,
}

impl SlotRetry {
    /// Before the first attempt.
    pub fn new(node: &impl NodeView) -> Self {
        Self {
            owners: node.owners(),
            waited: Duration::ZERO,
            waiting_since_ns: None,
        }
    }

    /// A Region has refused. Returns how long to wait for new owners, or an error if the request has waited long enough.
    pub fn refused(&mut self, node: &impl NodeView) -> Result<Duration, Failure> {
        if node.was_removed() {
            return Err(Failure::Refused(Refusal::NoMember));
        }
        if self.waited > node.election_hold() + LONGEST_HOLD {
            return Err(Failure::Elsewhere);
        }
        self.waiting_since_ns = Some(node.now_ns());
        Ok(match Arc::ptr_eq(&self.owners, &node.owners()) {
            true => (self.waited / 4).clamp(FIRST_DELAY, LONGEST_DELAY),
            false => Duration::ZERO,
        })
    }

    /// Ends the wait after a refusal, and takes the newest owners. False if there was no such wait.
    pub fn resume(&mut self, node: &impl NodeView) -> bool {
        let Some(since_ns) = self.waiting_since_ns.take() else {
            return false;
        };
        self.waited += elapsed(node, since_ns);
        self.owners = node.owners();
        true
    }

    /// Starts the limit again, because later refusals belong to another move.
    pub fn reset(&mut self) {
        self.waited = Duration::ZERO;
    }
}
