//! The leader's lease: for how long it may answer reads without a message.
//!
//! A voter that has heard from the leader at time *r* neither campaigns nor votes for another candidate before *r* plus
//! `election-timeout-min-ms` (check-quorum and pre-vote, Raft thesis sections 6.4.1 and 9.6). The leader stamps its messages with its own
//! monotonic clock (`probe_ns`), and voters echo the newest stamp. The lease counts from the stamp that a quorum has echoed. That is when
//! the message was *sent*, so it is before *r*. Clocks of different nodes are never compared. Only their rates matter, and
//! [`LEASE_MARGIN_PERCENT`] covers their drift.
//!
//! Two events break the lease. One is a leadership transfer in the same term: the target is told to campaign at once, and the voters obey.
//! The other is a voter that restarts and forgets its leader. A restarted voter therefore refuses to vote for that long (see
//! `Peer::may_vote`).
//!
//! The lease is also suspended while followers may have executed more than the leader ([`crate::peer::commit_notices`]).
//!
//! A virtual machine's clocks stop while its host pauses it, so a lease can outlast an election there. With `read-leases no`, only the lease
//! of a single voter is valid, which needs no clock.
//!
//! A [`Voucher`] needs no clock either. With two or three voters, a follower and the leader are a majority. If both were in the leader's term
//! after a read had arrived at the follower, no later leader was elected before that read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use storage::ids::StoreId;
use storage::proto::command::Voucher;

use crate::time::clock::monotonic_ns;

/// The length of a lease, in percent of [`crate::PeerConfig::loyalty_ns`]. The rest is a margin for clock drift.
pub(crate) const LEASE_MARGIN_PERCENT: u64 = 85;

/// The directive `read-leases`: whether an answer may rest on the time that has passed. It is on at first. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct ReadLeases {
    is_off: Arc<AtomicBool>,
}

impl ReadLeases {
    /// Turns leases on or off, at once.
    pub fn set(&self, are_on: bool) {
        self.is_off.store(!are_on, Ordering::Release);
    }

    /// Whether leases count.
    #[inline]
    pub fn are_on(&self) -> bool {
        !self.is_off.load(Ordering::Acquire)
    }
}

/// Until when this node may answer reads of the Region on its own. Shared with every connection.
#[derive(Debug, Default)]
pub struct Lease {
    valid_until_ns: AtomicU64,
    /// The end of the lease, even while it is suspended.
    lease_end_ns: AtomicU64,
    read_leases: ReadLeases,
    /// The term in which this replica follows a leader; 0 if it follows none.
    followed_term: AtomicU64,
    /// The vouchers that prove this replica's leadership, each by itself.
    sufficient: Mutex<[Option<Voucher>; 2]>,
}

impl Lease {
    /// A lease that has not begun.
    pub fn new(read_leases: ReadLeases) -> Self {
        Self {
            read_leases,
            ..Self::default()
        }
    }

    /// The end of the lease for reads; 0 without one.
    #[inline]
    fn end_ns(&self) -> u64 {
        match self.valid_until_ns.load(Ordering::Acquire) {
            until if until == u64::MAX || self.read_leases.are_on() => until,
            _ => 0,
        }
    }

    /// True while the lease holds now. A read is linearizable if this is true *after* the state was read.
    pub fn is_valid(&self) -> bool {
        match self.end_ns() {
            0 => false,
            u64::MAX => true,
            until => monotonic_ns() < until,
        }
    }

    /// Whether the lease holds now, or is only suspended, as during a leader transfer. A transfer may fail, and the leader keeps its
    /// duties meanwhile. This check is enough for work that goes through the log, but never for a read.
    pub fn has_leader_duties(&self) -> bool {
        self.has_leader_duties_at(monotonic_ns())
    }

    pub(crate) fn has_leader_duties_at(&self, now_ns: u64) -> bool {
        now_ns < self.lease_end_ns.load(Ordering::Acquire)
    }

    /// Whether the lease holds now, or would with [`ReadLeases`]. So no transfer has begun in this term.
    pub fn is_settled(&self) -> bool {
        monotonic_ns() < self.valid_until_ns.load(Ordering::Acquire)
    }

    /// [`Self::is_valid`] at a given reading of the monotonic clock.
    pub fn is_valid_at(&self, now_ns: u64) -> bool {
        now_ns < self.end_ns()
    }

    /// For how long the lease holds from now on, in nanoseconds: 0 without one, `u64::MAX` for a node that is alone.
    pub fn left_ns(&self) -> u64 {
        match self.end_ns() {
            u64::MAX => u64::MAX,
            until => until.saturating_sub(monotonic_ns()),
        }
    }

    /// The voucher of this replica, which is on the node `own`. Take it after the requests that it is to serve have arrived.
    pub fn voucher(&self, own: StoreId) -> Voucher {
        Voucher {
            store_id: own.get(),
            term: self.followed_term.load(Ordering::SeqCst),
        }
    }

    /// Whether a voucher proves as much as the lease would, for the requests that it was taken for.
    pub fn is_vouched_at(&self, voucher: Voucher, now_ns: u64) -> bool {
        // In this order: the vouchers of a term stay after its end.
        now_ns < self.valid_until_ns.load(Ordering::Acquire)
            && self.sufficient.lock().contains(&Some(voucher))
    }

    /// Call it before any message of a later term leaves.
    pub(crate) fn set_followed_term(&self, term: u64) {
        self.followed_term.store(term, Ordering::SeqCst);
    }

    pub(crate) fn set_sufficient(&self, vouchers: [Option<Voucher>; 2]) {
        *self.sufficient.lock() = vouchers;
    }

    /// Publishes the end of the lease; 0 revokes it.
    pub(crate) fn set(&self, valid_until_ns: u64) {
        self.valid_until_ns.store(valid_until_ns, Ordering::Release);
        self.lease_end_ns.store(valid_until_ns, Ordering::Release);
    }

    /// Revokes the lease, and publishes when it would have ended.
    pub(crate) fn set_suspended(&self, until_ns: u64) {
        self.valid_until_ns.store(0, Ordering::Release);
        self.lease_end_ns.store(until_ns, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revoked_lease_is_not_valid() {
        let lease = Lease::default();
        assert!(!lease.is_valid());
        lease.set(u64::MAX);
        assert!(lease.is_valid());
        assert_eq!(lease.left_ns(), u64::MAX);
        lease.set(1);
        assert!(!lease.is_valid());
        assert_eq!(lease.left_ns(), 0);
        assert!(lease.is_valid_at(0));
    }
}
