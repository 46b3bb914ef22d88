//! A node's *share*: the slots that it leads. Clients of Redis Cluster ask every master, and expect each to answer for its share.
//!
//! # Scans
//!
//! A client scans the masters at different times. A slot that changes its master meanwhile may go to a node that the client has finished,
//! or does not know. So a cursor of a share holds only until any master changes. The scan then begins again, and covers all slots as for
//! a plain client. It returns keys twice, which SCAN may do, and it ends however much moves.
//!
//! A slot may also change its master between the last page of one node and the first page of the next. So a scan covers all slots from
//! the start if its node has just lost slots: any while the client was connected, or some with keys. A restart counts as such a loss.
//!
//! | cursor | the scan covers |
//! |---|---|
//! | 0 | the share |
//! | below 2^46 | all slots, from this position on |
//! | [`ALL_SLOTS`] | all slots, from the start |
//! | above it | the share, from the position that this node has kept under that number. If it has none: all slots, from the start |
//!
//! The numbers begin at random, so those of another node or an earlier process are unknown. They stay below 2^53, because some clients
//! keep them in a double.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use commands::scan;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use storage::ids::{LogIndex, RegionId, StoreId, Term};
use storage::proto::shard::{Owner, SlotRange};
use storage::shard::{Owners, Slots};

use super::{Regions, Target, ok_if_ended};
use crate::region::Region;
use crate::region::failure::Failure;

/// The cursor that begins a scan of all slots, as a number and as text. It lies just above all positions.
pub(super) const ALL_SLOTS: u64 = 1 << 46;
const ALL_SLOTS_TEXT: &[u8] = b"70368744177664";

/// The size of the random range from which the first cursor number is drawn.
const FIRST_NUMBERS: u64 = 1 << 52;

/// The most positions kept. A scan whose position is forgotten restarts, and covers all slots.
const MOST_POSITIONS: usize = 1 << 17;

/// The longest supported pause of a client between the scans of two masters.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// After this long without the Region's lock, lost slots count as having keys.
const LOCK_TIMEOUT: Duration = Duration::from_millis(10);

/// A node's state for the scans of its share.
#[derive(Default)]
pub(super) struct Shares {
    seen: Mutex<ShareSnapshot>,
    /// When this node last lost slots, and when it last lost slots with keys.
    lost_at: Mutex<Option<Instant>>,
    lost_keys_at: Mutex<Option<Instant>>,
}

/// All shares at the last call of [`Regions::share`], and the scan positions since they last changed.
#[derive(Default)]
struct ShareSnapshot {
    /// The term reveals a leader that has gone and come back.
    masters: Vec<(Owner, Option<(StoreId, Term)>)>,
    /// Counts the changes of the masters.
    version: u64,
    positions: VecDeque<u64>,
    /// The number of the first position.
    first: u64,
}

impl Shares {
    /// Records that this node no longer leads these slots of a Region.
    pub(super) fn note_loss(&self, region: &Region, slots: &[SlotRange]) {
        *self.lost_at.lock() = Some(Instant::now());
        // The keys of a move may be purged already.
        let were_empty = region.try_memory(LOCK_TIMEOUT).is_some_and(|dataset| {
            dataset.count_keys_in(slots) == 0 && dataset.last_purge() == LogIndex(0)
        });
        if !were_empty {
            *self.lost_keys_at.lock() = Some(Instant::now());
        }
    }

    /// The cursor of a position in a share.
    pub(super) fn cursor(&self, share: &SlotShare, position: u64) -> u64 {
        let seen = &mut *self.seen.lock();
        if seen.version != share.version {
            return ALL_SLOTS;
        }
        if seen.positions.len() == MOST_POSITIONS {
            seen.positions.pop_front();
            seen.first += 1;
        }
        seen.positions.push_back(position);
        seen.first + seen.positions.len() as u64 - 1
    }

    fn position(&self, share: &SlotShare, cursor: u64) -> Option<u64> {
        let seen = self.seen.lock();
        let nth = usize::try_from(cursor.checked_sub(seen.first)?).ok()?;
        let position = seen.positions.get(nth).copied();
        position.filter(|_| seen.version == share.version)
    }
}

/// This node's share at one moment.
pub(super) struct SlotShare {
    pub(super) slots: Slots,
    pub(super) version: u64,
}

/// Whether only a sharded cluster understands a cursor.
fn is_of_share(cursor: u64) -> bool {
    (ALL_SLOTS..1 << 53).contains(&cursor)
}

/// The Regions that have slots, ascending.
pub(super) fn regions_with_slots(owners: &Owners) -> BTreeSet<RegionId> {
    owners
        .ranges()
        .iter()
        .map(|it| RegionId(it.region))
        .collect()
}

impl Regions {
    /// The routes to the Regions that have slots.
    pub fn serving(&self) -> Vec<Target> {
        let ids = regions_with_slots(&self.owners()).into_iter();
        ids.filter_map(|id| self.target(id)).collect()
    }

    /// The leader of a Region, unless it seems to have died. Clients that are sent there use up their retries before the election ends.
    pub fn master_of(&self, region: &Target) -> Option<StoreId> {
        region.leader().filter(|leader| {
            self.store.reaches(*leader)
                || !self.is_sharded()
                || (self.reaches_root() && self.root.status().live_members.contains(leader))
        })
    }

    /// Whether this node has a link to the Root's leader, or is that leader.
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
        ok_if_ended(self.with_target(id, confirm).await)
    }

    /// This node's share, after all leaders are confirmed. Fails if a Region has no leader: no node would return its keys.
    pub(super) async fn confirmed_share(&self) -> Result<SlotShare, Failure> {
        let serving = self.serving();
        try_join_all(serving.iter().map(|it| self.confirm_leader(it.id()))).await?;
        Ok(self.share())
    }

    fn share(&self) -> SlotShare {
        let master = |owner: &Owner| {
            let target = self.target(RegionId(owner.region))?;
            Some((target.leader()?, target.leadership().term))
        };
        let (mut seen, owners) = (self.shares.seen.lock(), self.owners());
        let masters: Vec<_> = owners.ranges().iter().map(|it| (*it, master(it))).collect();
        let slots = masters
            .iter()
            .filter(|(_, master)| master.is_some_and(|(store, _)| store == self.store.id))
            .map(|(owner, _)| owner.range())
            .collect();
        if seen.masters != masters {
            *seen = ShareSnapshot {
                masters,
                version: seen.version + 1,
                positions: VecDeque::new(),
                first: ALL_SLOTS + 1 + self.store.random() % FIRST_NUMBERS,
            };
        }
        let version = seen.version;
        SlotShare { slots, version }
    }

    /// The position at which a scan goes on, and its share unless it covers all slots.
    pub(super) async fn resume_scan(
        &self,
        cursor: u64,
    ) -> Result<(u64, Option<SlotShare>), Failure> {
        if !self.store.cluster_enabled || !(cursor == 0 || is_of_share(cursor)) {
            return Ok((cursor, None));
        }
        if cursor == 0 {
            // Confirm first: a node that was frozen learns of its lost slots here.
            let share = self.confirmed_share().await?;
            let lost_at = *self.shares.lost_keys_at.lock();
            let may_have_missed = lost_at.is_some_and(|at| at.elapsed() < LONGEST_PAUSE);
            return Ok((0, (!may_have_missed).then_some(share)));
        }
        let share = self.share();
        let position = self.shares.position(&share, cursor);
        Ok(position.map_or((0, None), |position| (position, Some(share))))
    }

    /// Counts a restart as a loss of slots: an earlier process of this node may have led any slot.
    pub fn note_restart(&self) {
        *self.shares.lost_keys_at.lock() = Some(Instant::now());
    }

    /// The cursor that SCAN uses for a cluster client that has sent the cursor `text`, and connected at `connected`.
    pub fn cursor_for<'a>(&self, text: &'a [u8], connected: Instant) -> &'a [u8] {
        let may_have_missed = || {
            let lost_at = *self.shares.lost_at.lock();
            lost_at.is_some_and(|at| connected < at && at.elapsed() < LONGEST_PAUSE)
        };
        match (scan::cursor(text), self.is_sharded()) {
            (Ok(0), true) if may_have_missed() => ALL_SLOTS_TEXT,
            // Sharding has ended during the scan.
            (Ok(cursor), false) if is_of_share(cursor) => b"0",
            _ => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use keyspace::dataset::first_cursor;
    use storage::ids::{SLOT_COUNT, Slot};

    use super::*;

    #[test]
    fn the_cursor_of_all_slots_lies_above_all_positions() {
        assert_eq!(first_cursor(Slot(SLOT_COUNT)), ALL_SLOTS);
        assert_eq!(ALL_SLOTS.to_string().as_bytes(), ALL_SLOTS_TEXT);
    }
}
