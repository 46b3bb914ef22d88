//! Which node is the master of which slots, as reported to Redis Cluster clients.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::join_all;
use node::route::Target;
use node::services::Shared;
use node::services::members::{AbsentNodes, MemberInfo, Topology, voters};
use storage::ids::{RegionId, SLOT_COUNT, StoreId};
use tokio::time::timeout;

/// What one change of the map adds to the epoch. It is far above usual terms, so the epoch rises even if a Region ends.
const EPOCHS_PER_REVISION: u64 = 1_000_000;

/// How long a sharded cluster's leaders may take to be confirmed. ioredis waits a second for the whole map.
const TIMEOUT: Duration = Duration::from_millis(250);

/// Where clients are sent for the slots of a Region.
#[derive(Clone, Copy)]
pub(super) enum SlotMaster {
    Leader(StoreId),
    /// There is no leader, but clients refuse a map with a hole. This node holds their requests, or redirects them if it knows more.
    Substitute(StoreId),
}

impl SlotMaster {
    /// `position` is that of the Region among all that serve slots.
    async fn of(shared: &Shared, region: &Target, position: usize, absent: &AbsentNodes) -> Self {
        let (store, is_stopped) = (&shared.store, absent.stop(region));
        if !is_stopped {
            // If the leader is not confirmed in time, use what this node knows.
            let _ = timeout(TIMEOUT, shared.regions.confirm_leader(region.id())).await;
            if let Some(leader) = shared.regions.master_of(region) {
                return Self::Leader(leader);
            }
        }
        if shared.regions.reaches_root() {
            return Self::Substitute(store.id);
        }
        // This node may be cut off. So it sends its clients to the side on which the Region has its majority.
        let mut others = voters(&shared.regions.root().members(), region);
        others.retain(|it| *it != store.id);
        if is_stopped {
            others.retain(|it| absent.has(*it));
        } else {
            // The links to silent nodes time out one by one. The last one must not get all clients, if its node counts as lost.
            let mut alive = Topology::of(shared).all;
            alive.retain(|it| others.contains(&it.store) && !it.is_lost && store.reaches(it.store));
            if !alive.is_empty() {
                others = alive.iter().map(|it| it.store).collect();
            }
        }
        // The Regions take turns, whatever their ids and the order of their members.
        others.sort_unstable();
        let nth = position.checked_rem(others.len());
        Self::Substitute(nth.map_or(store.id, |nth| others[nth]))
    }
}

/// The cluster at one moment.
pub(super) struct ClusterLayout {
    /// The nodes, and the Root's leader.
    pub(super) members: Topology,
    /// Every node is a master, and a shard of its own. Otherwise the leader is the master of all others.
    pub(super) is_sharded: bool,
    /// The slot ranges and their masters, ascending. Adjacent ranges of one master are merged.
    pub(super) ranges: Vec<(RangeInclusive<u16>, StoreId)>,
    /// Slots whose Region has no leader.
    pub(super) failing_slots: u16,
    /// Rises with every election and every move.
    pub(super) epoch: u64,
}

impl ClusterLayout {
    /// The layout. With one Region it waits for an election, as a request does. One Region of many must not delay the others' clients.
    pub(super) async fn with_leaders(shared: &Shared, is_tls: bool) -> Self {
        let mut layout = match shared.regions.is_sharded() {
            true => Self::of_all_regions(shared).await,
            false => Self::of_one_region(Topology::with_leader(shared).await),
        };
        layout.members = layout.members.seen_by(is_tls);
        let shard = shared.regions.root().shard();
        let others = shard
            .map()
            .regions
            .iter()
            .filter_map(|it| shared.regions.target(RegionId(it.id)));
        layout.epoch += shard.map().revision * EPOCHS_PER_REVISION
            + others
                .map(|region| region.leadership().term.get())
                .sum::<u64>();
        layout
    }

    async fn of_all_regions(shared: &Shared) -> Self {
        let (serving, absent) = (shared.regions.serving(), &AbsentNodes::of(shared));
        let find = async |(at, region): (usize, &Target)| {
            (
                region.id(),
                SlotMaster::of(shared, region, at, absent).await,
            )
        };
        let masters = BTreeMap::from_iter(join_all(serving.iter().enumerate().map(find)).await);
        // A Region may have got its first slots meanwhile.
        let master = |id| {
            let leader = || shared.regions.target(id)?.leader().map(SlotMaster::Leader);
            masters.get(&id).copied().or_else(leader)
        };
        let mut layout = Self::of_one_region(Topology::of(shared));
        let owners = shared.regions.owners();
        let ranges = owners.ranges().iter();
        layout.divide(
            ranges.map(|it| {
                (
                    it.first as u16..=it.last as u16,
                    master(RegionId(it.region)),
                )
            }),
            shared.store.id,
        );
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

    /// Gives each range to its master, or to `own` if that is no known member.
    pub(super) fn divide(
        &mut self,
        masters: impl Iterator<Item = (RangeInclusive<u16>, Option<SlotMaster>)>,
        own: StoreId,
    ) {
        (self.is_sharded, self.ranges, self.failing_slots) = (true, Vec::new(), 0);
        for (slots, master) in masters {
            let store =
                master.map(|(SlotMaster::Leader(store) | SlotMaster::Substitute(store))| store);
            let member = self
                .members
                .all
                .iter_mut()
                .find(|member| Some(member.store) == store);
            let master = match (master, member) {
                (Some(SlotMaster::Leader(store)), Some(leader)) => {
                    // The Root may not list it as a live member yet.
                    leader.is_lost = false;
                    store
                }
                (_, substitute) => {
                    self.failing_slots += slots.len() as u16;
                    substitute.map_or(own, |member| member.store)
                }
            };
            match self.ranges.last_mut() {
                Some((last, same)) if *same == master => *last = *last.start()..=*slots.end(),
                _ => self.ranges.push((slots, master)),
            }
        }
    }

    pub(super) fn is_master(&self, member: &MemberInfo) -> bool {
        self.is_sharded || Some(member.store) == self.members.leader
    }

    /// The nodes that are not masters. They all have the same master.
    pub(super) fn replicas(&self) -> impl Iterator<Item = &MemberInfo> {
        self.members
            .all
            .iter()
            .filter(|member| !self.is_master(member))
    }

    /// The nodes that CLUSTER SLOTS lists after a master. While one node has all slots, these are all others, even in a sharded cluster.
    /// Clients forget unlisted nodes, and would lose the cluster if that one node failed.
    pub(super) fn stand_ins(&self) -> impl Iterator<Item = &MemberInfo> {
        let stands_in = |member: &&MemberInfo| matches!(self.ranges[..], [(_, only)] if only != member.store && !member.is_lost);
        self.members.all.iter().filter(stands_in)
    }

    pub(super) fn slots_of(
        &self,
        master: &MemberInfo,
    ) -> impl Iterator<Item = &RangeInclusive<u16>> {
        self.ranges
            .iter()
            .filter(|(_, store)| *store == master.store)
            .map(|(slots, _)| slots)
    }

    /// The nodes of each shard.
    pub(super) fn shards(&self) -> Vec<&[MemberInfo]> {
        if self.is_sharded {
            self.members.all.chunks(1).collect()
        } else {
            vec![&self.members.all]
        }
    }
}
