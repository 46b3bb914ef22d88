//! A Store's *share*: the slots that it leads. Clients of Redis Cluster ask every master, and expect each to answer for its share.
//!
//! # Scans
//!
//! A client scans the masters at different times. A slot that changes its master meanwhile may go to a Store that the client has finished,
//! or does not know. So the cursor of a share names the *version* of all shares. If that has changed, the scan begins again, and covers all
//! slots as for a plain client. It then returns keys twice, which SCAN may do, and it ends however much moves.
//!
//! A slot may also change its master between the last page of one Store and the first page of the next. So a scan covers all slots from
//! the start if its Store has just lost some, while the client was connected.
//!
//! | a cursor's bits above the position | the scan covers |
//! |---|---|
//! | 0 | all slots. Only the cursor 0 itself begins a scan of the share |
//! | 1 to 126 | the share of this version |
//! | 127 | all slots, from the start |
//!
//! Versions are a Store's own, and begin at random when it starts. Cursors stay below 2^53, because some clients keep them in a double.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use commands::scan;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use storage::ids::{RegionId, StoreId, Term};
use storage::proto::shard::Owner;
use storage::shard::Slots;

use super::{Regions, Target};
use crate::region::outcome::Failure;

/// The bits of a cursor that hold a slot and a hash.
const POSITION_BITS: u32 = 46;
const VERSIONS: RangeInclusive<u64> = 1..=126;

/// The cursor that begins a scan of all slots, and its digits.
pub(super) const ALL_SLOTS: u64 = 127 << POSITION_BITS;
const ALL_SLOTS_TEXT: &[u8] = b"8936830510563328";

/// The longest pause of a client between the scans of two masters that is allowed for.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// What a Store remembers of the shares.
#[derive(Default)]
pub(super) struct Shares {
    seen: Mutex<Seen>,
    /// When this Store has last lost slots.
    lost_at: Mutex<Option<Instant>>,
}

/// All shares at the last call of [`Regions::share`].
#[derive(Default)]
struct Seen {
    /// The term tells of a leader that has gone and come back.
    masters: Vec<(Owner, Option<(StoreId, Term)>)>,
    version: Option<u64>,
}

impl Shares {
    pub(super) fn note_loss(&self) {
        *self.lost_at.lock() = Some(Instant::now());
    }
}

/// This Store's share at one moment.
pub(super) struct Share {
    pub(super) slots: Slots,
    pub(super) version: u64,
}

impl Share {
    /// The cursor of a position in this share.
    pub(super) fn cursor(&self, position: u64) -> u64 {
        self.version << POSITION_BITS | position
    }
}

/// Whether only a sharded cluster understands a cursor.
fn has_version(cursor: u64) -> bool {
    VERSIONS.contains(&(cursor >> POSITION_BITS)) || cursor == ALL_SLOTS
}

impl Regions {
    /// The ways to the Regions that have slots.
    pub fn serving(&self) -> Vec<Target> {
        let owners = self.owners();
        let ids: BTreeSet<_> = owners.ranges().iter().map(|it| it.region).collect();
        ids.into_iter()
            .filter_map(|id| self.target(RegionId(id)))
            .collect()
    }

    /// The leader of a Region, unless it seems to have died. Clients that are sent there use up their retries before the election ends.
    pub fn master_of(&self, region: &Target) -> Option<StoreId> {
        region.leader().filter(|leader| {
            self.store.reaches(*leader)
                || !self.is_sharded()
                || (self.reaches_root() && self.root.status().roster.contains(leader))
        })
    }

    /// Whether this Store has a link to the Root's leader, or is that leader.
    pub fn reaches_root(&self) -> bool {
        self.root.leader().is_some_and(|it| self.store.reaches(it))
    }

    /// Ready when a majority has confirmed the leader of a Region, or the Region has ended. It waits through an election.
    pub async fn confirm_leader(&self, id: RegionId) -> Result<(), Failure> {
        let confirm = |target| async move {
            match &target {
                Target::Replica(region) if region.has_lease() => Ok(()),
                Target::Replica(region) => self.catch_up_in(region).await,
                Target::Remote(remote) => self.confirm(remote, false).await.map(drop),
            }
        };
        match self.by_any_way(id, confirm).await {
            Err(Failure::Elsewhere) => Ok(()),
            outcome => outcome,
        }
    }

    /// An error if a Region has no leader: its keys would be in nobody's answer.
    pub(super) async fn confirmed_share(&self) -> Result<Share, Failure> {
        let serving = self.serving();
        try_join_all(serving.iter().map(|it| self.confirm_leader(it.id()))).await?;
        Ok(self.share())
    }

    fn share(&self) -> Share {
        let master = |owner: &Owner| {
            let target = self.target(RegionId(owner.region))?;
            Some((target.leader()?, target.leadership().term))
        };
        let (mut seen, owners) = (self.shares.seen.lock(), self.owners());
        let masters: Vec<_> = owners.ranges().iter().map(|it| (*it, master(it))).collect();
        let version = match seen.version {
            Some(version) if seen.masters == masters => version,
            last => last.unwrap_or_else(|| self.store.random()) % VERSIONS.end() + 1,
        };
        let slots = masters
            .iter()
            .filter(|(_, master)| master.is_some_and(|(store, _)| store == self.store.id))
            .map(|(owner, _)| owner.range())
            .collect();
        (seen.masters, seen.version) = (masters, Some(version));
        Share { slots, version }
    }

    /// The position at which a scan goes on, and its share unless it covers all slots.
    pub(super) async fn resume_scan(&self, cursor: u64) -> Result<(u64, Option<Share>), Failure> {
        if !self.store.cluster_enabled || !(cursor == 0 || has_version(cursor)) {
            return Ok((cursor, None));
        }
        if cursor == 0 {
            return Ok((0, Some(self.confirmed_share().await?)));
        }
        let (share, position) = (self.share(), cursor % (1 << POSITION_BITS));
        Ok(match share.cursor(position) == cursor {
            true => (position, Some(share)),
            false => (0, None),
        })
    }

    /// The cursor with which SCAN runs for a cluster client that has sent `text`, and has `connected` then.
    pub fn cursor_for<'a>(&self, text: &'a [u8], connected: Instant) -> &'a [u8] {
        let may_have_missed = || {
            let lost_at = *self.shares.lost_at.lock();
            lost_at.is_some_and(|at| connected < at && at.elapsed() < LONGEST_PAUSE)
        };
        match (scan::cursor(text), self.is_sharded()) {
            (Ok(0), true) if may_have_missed() => ALL_SLOTS_TEXT,
            // Sharding has ended during the scan.
            (Ok(cursor), false) if has_version(cursor) => b"0",
            _ => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use storage::dataset::first_cursor;
    use storage::ids::{SLOT_COUNT, Slot};

    use super::*;

    #[test]
    fn versions_lie_above_all_positions_and_fit_a_double() {
        assert_eq!(first_cursor(Slot(SLOT_COUNT)), 1 << POSITION_BITS);
        assert_eq!(ALL_SLOTS.to_string().as_bytes(), ALL_SLOTS_TEXT);
        assert_eq!((ALL_SLOTS - 1) as f64 as u64, ALL_SLOTS - 1);
    }
}
