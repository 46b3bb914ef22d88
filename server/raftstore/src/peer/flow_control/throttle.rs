//! The throttle: slows writers for members that would not catch up otherwise. Proposals wait at the leader, and are never refused.
//!
//! | a member | the log may grow by |
//! |---|---|
//! | receives or installs a snapshot | the room that is left in the log, spread over the snapshot's expected total time |
//! | receives a snapshot from memory that writes outrun | half of what the member receives; nothing if the backlog is critical |
//! | reads the log | two thirds of what it reads |
//! | is stalled, or belongs to the standby site | any amount |
//!
//! The room shrinks and the time grows, so the log nears its limit ever more slowly. Writers that stay below the rate notice nothing.
//! Proposals are released in order, when the rate allows or after [`MAX_DELAY_SECONDS`]. The server's own requests never wait: removals of
//! keys overtake the queue. Any other request without commands, such as a pause, releases all earlier proposals too.

use std::collections::VecDeque;

use storage::snapshot::Backlog;

use crate::peer::Peer;
use crate::peer::catch_up::{CatchUpStage, Lagging, SECOND_NS};
use crate::time::clock::Now;

/// The longest wait of a proposal: half the timeout of a forwarded request.
const MAX_DELAY_SECONDS: u64 = 5;

/// Writers may always fill the log within this time. A member that needs longer cannot catch up with that log.
const LONGEST_FILLING_SECONDS: u64 = 2 * 60 * 60;

/// Caps the forecast of a snapshot's total time at this multiple of the time so far, because its percentage is only an estimate.
const MAX_FORECAST: u64 = 8;

/// Writers can save up a burst of `1 / BURST_PARTS` of a second's bytes.
const BURST_PARTS: u64 = 4;

/// Writers count as slowed for this long after a proposal has waited.
const SHOWN_NS: u64 = 3 * SECOND_NS;

/// The leader's throttle: the allowed rate, and the proposals that wait for it.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// `None` while no member needs throttling.
    bytes_per_second: Option<u64>,
    /// Proposals wait while the log has reached this offset.
    end_offset: u64,
    /// The time of the last tick.
    last_tick_ns: u64,
    /// When each pending proposal began to wait, in queue order.
    waiting_ns: VecDeque<u64>,
    /// When a proposal last had to wait.
    waited_ns: Option<u64>,
}

impl Lagging {
    /// Half of the bytes per second at which its snapshot has arrived. `None` unless it is making progress.
    fn half_of_snapshot_speed(&self, now_ns: u64) -> Option<u64> {
        let snapshot = self
            .snapshot
            .filter(|it| it.bytes > 0 && !self.is_stalled(now_ns))?;
        let seconds = now_ns.saturating_sub(self.since_ns).max(1) as f64 / SECOND_NS as f64;
        Some((snapshot.bytes as f64 / seconds / 2.0).ceil() as u64)
    }
}

impl Peer {
    /// Called once a tick: sets the rate, and lets the log grow by its share.
    pub(crate) fn tick_throttle(&mut self, now: Now) {
        let now_ns = now.monotonic_ns;
        let listed = (self.catch_ups.iter())
            .filter(|(store, _)| self.is_leader() && !self.members.is_standby(**store));
        let rates = listed.flat_map(|(store, lagging)| {
            let of_backlog = match self.transfers.backlog(*store) {
                Backlog::Small => None,
                Backlog::Critical if lagging.is_moving(now_ns) => Some(0),
                Backlog::Large | Backlog::Critical => lagging.half_of_snapshot_speed(now_ns),
            };
            [self.rate_for(lagging, now_ns), of_backlog]
        });
        let of_next_snapshot = self.memory_only.holds_writers.then_some(0);
        let rate = rates.flatten().chain(of_next_snapshot).min();
        let offset = self.log_end_offset();
        let throttle = &mut self.flow.throttle;
        let passed_ns =
            now_ns.saturating_sub(std::mem::replace(&mut throttle.last_tick_ns, now_ns));
        let was_on = std::mem::replace(&mut throttle.bytes_per_second, rate).is_some();
        let Some(rate) = rate else {
            throttle.waiting_ns.clear();
            if throttle.waited_ns.take().is_some() {
                tracing::info!("writes are no longer slowed");
            }
            return;
        };
        let most = offset + rate.div_ceil(BURST_PARTS);
        let share = (rate as f64 * passed_ns as f64 / SECOND_NS as f64).ceil() as u64;
        // A large write is paid for afterwards, but the debt is limited to the longest wait of a proposal.
        let least = offset.saturating_sub(rate.saturating_mul(MAX_DELAY_SECONDS));
        throttle.end_offset = match was_on {
            true => throttle.end_offset.saturating_add(share).clamp(least, most),
            false => most,
        };
    }

    /// The bytes per second by which the log may grow so that this member catches up. `None` means no limit.
    fn rate_for(&self, lagging: &Lagging, now_ns: u64) -> Option<u64> {
        if lagging.is_stalled(now_ns) || lagging.is_mute() {
            return None;
        }
        let (limit, kept) = (
            self.log_limit(),
            self.storage().log_bytes_after(lagging.index),
        );
        let room = limit.checked_sub(kept).filter(|room| *room > 0)?;
        let rate = match lagging.bytes_per_second {
            Some(speed) => speed - speed / 3,
            None if kept < self.log_retention() => return None,
            None => {
                let so_far_ns = now_ns.saturating_sub(lagging.since_ns).max(SECOND_NS);
                let forecast = match lagging.stage() {
                    CatchUpStage::Snapshot { percent } => 100.0 / f64::from(percent),
                    CatchUpStage::Install | CatchUpStage::Log => 1.0,
                };
                let in_all_ns = so_far_ns as f64 * forecast.min(MAX_FORECAST as f64);
                (room as f64 * SECOND_NS as f64 / in_all_ns) as u64
            }
        };
        Some(rate.max(limit / LONGEST_FILLING_SECONDS).max(1))
    }

    /// Whether proposals may have to wait.
    #[inline]
    pub(crate) fn is_throttling(&self) -> bool {
        self.flow.throttle.bytes_per_second.is_some()
    }

    /// Whether proposals wait for a snapshot from memory, however short they are.
    pub(crate) fn stops_writers(&self) -> bool {
        self.flow.throttle.bytes_per_second == Some(0)
    }

    /// Returns how many of the pending proposals are released now. The caller must take them.
    #[inline]
    pub(super) fn released_by_throttle(&mut self, now: Now) -> usize {
        match self.flow.throttle.bytes_per_second {
            Some(rate) if self.is_leader() => self.release_at(rate, now.monotonic_ns),
            _ => {
                self.flow.throttle.waiting_ns.clear();
                self.pending_proposals.sizes().len()
            }
        }
    }

    fn release_at(&mut self, rate: u64, now_ns: u64) -> usize {
        let mut offset = self.log_end_offset();
        let (throttle, sizes) = (&mut self.flow.throttle, self.pending_proposals.sizes());
        throttle.waiting_ns.resize(sizes.len(), now_ns);
        let may_go = |(bytes, since_ns): &(usize, &u64)| {
            let has_room = offset < throttle.end_offset;
            offset += *bytes as u64;
            has_room || now_ns >= *since_ns + MAX_DELAY_SECONDS * SECOND_NS
        };
        let due = sizes.zip(&throttle.waiting_ns).take_while(may_go).count();
        let last_own = self.pending_proposals.sizes().rposition(|bytes| bytes == 0);
        let released = due.max(last_own.map_or(0, |at| at + 1));
        throttle.waiting_ns.drain(..released);
        if !throttle.waiting_ns.is_empty() && throttle.waited_ns.replace(now_ns).is_none() {
            tracing::warn!(
                "writes are slowed, at first to {} KB/s, so that a node can catch up. RAFT.INFO shows the node and its progress",
                rate.div_ceil(1 << 10).max(1)
            );
        }
        released
    }

    /// The rate in bytes per second, if writers have had to wait for it lately.
    pub(crate) fn slowed_to(&self) -> Option<u64> {
        let is_recent = |waited_ns: u64| self.last_tick_ns < waited_ns + SHOWN_NS;
        // To those who read it, 0 means no limit.
        let rate = self.flow.throttle.bytes_per_second.map(|it| it.max(1));
        rate.filter(|_| self.flow.throttle.waited_ns.is_some_and(is_recent))
    }

    fn log_end_offset(&self) -> u64 {
        self.storage().log_offset(self.storage().last_index())
    }
}
