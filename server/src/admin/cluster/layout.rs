//! Which Store is the master of which slots, as clients of Redis Cluster are told.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use storage::ids::{RegionId, SLOT_COUNT, StoreId};
use tokio::time::timeout;

use crate::route::Target;
use crate::services::Shared;
use crate::services::members::{Member, Topology, until_confirmed};

/// What one change of the map adds to the epoch. It outweighs the term of a Region that this change ends.
const EPOCHS_PER_REVISION: u64 = 1_000_000;

/// The cluster at one moment.
pub(super) struct Layout {
    /// The Stores, and the Root's leader.
    pub(super) members: Topology,
    /// Every Store is a master, and a shard of its own. Otherwise the leader is the master of all others.
    pub(super) is_sharded: bool,
    /// Ascending, and as long as possible.
    pub(super) ranges: Vec<(RangeInclusive<u16>, StoreId)>,
    /// Slots whose Region has no leader.
    pub(super) failing_slots: u16,
    /// Rises with every election and every move.
    pub(super) epoch: u64,
}

impl Layout {
    /// Waits for elections as long as a request would.
    pub(super) async fn with_leaders(shared: &Shared, is_tls: bool) -> Self {
        let (targets, owners) = (shared.regions.targets(), shared.regions.owners());
        let owning: BTreeSet<_> = owners
            .ranges()
            .iter()
            .map(|it| RegionId(it.region))
            .collect();
        // A Root without slots holds no client up.
        let serving = targets.iter().filter(|it| owning.contains(&it.id()));
        join_all(serving.map(async |target| {
            match target {
                Target::Replica(region) => until_confirmed(shared, region).await,
                Target::Remote(remote) => drop(
                    timeout(
                        shared.store.election_hold(),
                        shared.regions.confirm(remote, false),
                    )
                    .await,
                ),
            }
        }))
        .await;
        let shard = shared.regions.root().shard();
        let mut layout = Self::of_one_region(Topology::of(shared).seen_by(is_tls));
        let others = shard
            .map()
            .regions
            .iter()
            .filter_map(|it| shared.regions.target(RegionId(it.id)));
        layout.epoch += shard.map().revision * EPOCHS_PER_REVISION
            + others
                .map(|region| region.leadership().term.get())
                .sum::<u64>();
        if shared.regions.is_sharded() {
            let leader = |id| shared.regions.target(id)?.leader();
            let owners = shared.regions.owners();
            layout.divide(
                owners.ranges().iter().map(|it| {
                    (
                        it.first as u16..=it.last as u16,
                        leader(RegionId(it.region)),
                    )
                }),
                shared.store.id,
            );
        }
        layout
    }

    pub(super) fn of_one_region(members: Topology) -> Self {
        Self {
            is_sharded: false,
            ranges: Vec::from_iter(
                members
                    .leader()
                    .map(|leader| (0..=SLOT_COUNT - 1, leader.store)),
            ),
            failing_slots: members.leader.map_or(SLOT_COUNT, |_| 0),
            epoch: members.term,
            members,
        }
    }

    /// Gives each range to its leader. Clients refuse a map with a hole. So a range without a leader goes to `own`, which holds requests
    /// until there is one.
    pub(super) fn divide(
        &mut self,
        leaders: impl Iterator<Item = (RangeInclusive<u16>, Option<StoreId>)>,
        own: StoreId,
    ) {
        (self.is_sharded, self.ranges, self.failing_slots) = (true, Vec::new(), 0);
        for (slots, leader) in leaders {
            let leader = self
                .members
                .all
                .iter_mut()
                .find(|member| Some(member.store) == leader);
            let master = match leader {
                Some(leader) => {
                    // It may still be off the Root's roster.
                    leader.is_lost = false;
                    leader.store
                }
                None => {
                    self.failing_slots += slots.len() as u16;
                    own
                }
            };
            match self.ranges.last_mut() {
                Some((last, same)) if *same == master => *last = *last.start()..=*slots.end(),
                _ => self.ranges.push((slots, master)),
            }
        }
    }

    pub(super) fn is_master(&self, member: &Member) -> bool {
        self.is_sharded || Some(member.store) == self.members.leader
    }

    /// The Stores that are no masters. They all have the same master.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &Member> {
        self.members
            .all
            .iter()
            .filter(|member| !self.is_master(member))
    }

    /// The Stores that CLUSTER SLOTS lists behind a master. While one has all slots, these are the others, also in a sharded cluster:
    /// clients forget the Stores that are not listed, and would be lost with that one.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = &Member> {
        let stands_in = |member: &&Member| matches!(self.ranges[..], [(_, only)] if only != member.store && !member.is_lost);
        self.members.all.iter().filter(stands_in)
    }

    pub(super) fn slots_of(&self, master: &Member) -> impl Iterator<Item = &RangeInclusive<u16>> {
        self.ranges
            .iter()
            .filter(|(_, store)| *store == master.store)
            .map(|(slots, _)| slots)
    }

    /// The Stores of each shard.
    pub(super) fn shards(&self) -> Vec<&[Member]> {
        if self.is_sharded {
            self.members.all.chunks(1).collect()
        } else {
            vec![&self.members.all]
        }
    }
}
