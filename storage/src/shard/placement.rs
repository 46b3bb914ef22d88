//! Which nodes have a replica of each Region, and the shard commands that change this. Each returns whether it took effect.
//!
//! ```text
//! balancer: move_replica ─► Joining ─► leader: replica_added ─► Taken (it votes)
//! Taken ─► its replacement votes, or balancer: move_replica ─► Leaving ─► leader: replica_removed ─► unlisted
//! ```
//!
//! A node creates its Peer when the replica is listed, and deletes it when the replica is unlisted. In between, the Region's leader adjusts
//! its members to the listed replicas. So no node deletes a Peer that the Region still relies on.

use crate::ids::{RegionId, StoreId};
use crate::proto::shard::placed_replica::State;
use crate::proto::shard::{Leaders, Map, MoveReplica, PlacedReplica, Placement, Placements};
use crate::proto::store::Region;

impl Placement {
    /// The replica of a node.
    pub fn replica_of(&self, store: StoreId) -> Option<&PlacedReplica> {
        self.replicas
            .iter()
            .find(|replica| replica.store == store.get())
    }

    /// The nodes of all replicas.
    pub fn stores(&self) -> impl Iterator<Item = StoreId> {
        self.replicas.iter().map(|replica| StoreId(replica.store))
    }

    /// The nodes whose replicas are neither joining nor leaving.
    pub fn taken(&self) -> impl Iterator<Item = StoreId> {
        let taken = self.replicas.iter().filter(|it| it.state() == State::Taken);
        taken.map(|replica| StoreId(replica.store))
    }

    /// The nodes that have the Region once all changes under way are done.
    pub fn staying(&self) -> impl Iterator<Item = StoreId> {
        let stays = |replica: &&PlacedReplica| {
            replica.state() != State::Leaving
                && self.replicas.iter().all(|it| it.replaces != replica.store)
        };
        self.replicas
            .iter()
            .filter(stays)
            .map(|it| StoreId(it.store))
    }

    /// Whether no replica joins or leaves.
    pub fn is_settled(&self) -> bool {
        self.taken().count() == self.replicas.len()
    }

    /// Marks a node's replica as leaving. The last replica in the state `Taken` never leaves.
    fn mark_leaving(&mut self, store: u64, reason: i32) -> bool {
        let has_others = self.taken().any(|other| other.get() != store);
        let replica = self
            .replicas
            .iter_mut()
            .find(|replica| replica.store == store);
        let Some(replica) =
            replica.filter(|replica| has_others && replica.state() != State::Leaving)
        else {
            return false;
        };
        replica.set_state(State::Leaving);
        (replica.replaces, replica.reason) = (0, reason);
        if self.leader == store {
            self.leader = 0;
        }
        true
    }
}

impl Map {
    /// Whether new Regions are placed on some nodes only. Then the Root gives up its slots, because every node has the Root.
    #[inline]
    pub fn is_placed(&self) -> bool {
        self.replicas > 0
    }

    /// The replicas of a Region. `None` if it is on every node, or does not exist.
    pub fn placement(&self, region: RegionId) -> Option<&Placement> {
        self.placements.get(&region.get())
    }

    /// The id of the replica that a node should have of a listed Region, or `None`. 0 if every node has the Region.
    pub fn replica_id(&self, region: RegionId, store: StoreId) -> Option<u64> {
        match self.placement(region) {
            Some(placement) => placement.replica_of(store).map(|replica| replica.id),
            None => Some(0),
        }
    }

    /// Whether the Peer with this replica id must be deleted. An id above all assigned ones belongs to a replica that is not listed yet.
    pub fn is_over(&self, region: RegionId, replica_id: u64) -> bool {
        let is_listed =
            |placement: &Placement| placement.replicas.iter().any(|it| it.id == replica_id);
        self.has_ended(region)
            || ((1..=self.last_replica_id).contains(&replica_id)
                && !self.placement(region).is_some_and(is_listed))
    }

    pub(super) fn set_replicas(&mut self, replicas: u32) -> bool {
        let counts = self.is_wanted && replicas > 0;
        if counts {
            (self.replicas, self.is_balanced) = (replicas, false);
        }
        counts
    }

    pub(super) fn place_initial_members(&mut self, region: &mut Region) {
        let mut placement = Placement::default();
        for peer in &mut region.peers {
            self.last_replica_id += 1;
            peer.replica_id = self.last_replica_id;
            placement.replicas.push(PlacedReplica {
                id: peer.replica_id,
                store: peer.store_id,
                ..PlacedReplica::default()
            });
        }
        self.placements.insert(region.id, placement);
    }

    /// Moves a replica. A Region gets one new replica at a time. A replica may be removed at any time, even while it joins.
    pub(super) fn move_replica(
        &mut self,
        MoveReplica {
            region,
            from,
            to,
            reason,
            has_sites,
        }: MoveReplica,
    ) -> bool {
        let Some(placement) = self.placements.get_mut(&region) else {
            return false;
        };
        let has = |store| placement.replica_of(StoreId(store)).is_some();
        let counts = if to == 0 {
            placement.mark_leaving(from, reason)
        } else if (has_sites || placement.is_settled())
            && !has(to)
            && (from == 0 || has(from))
            && !self.leaving.contains(&to)
        {
            self.last_replica_id += 1;
            placement.replicas.push(PlacedReplica {
                id: self.last_replica_id,
                store: to,
                state: State::Joining.into(),
                replaces: from,
                reason,
            });
            true
        } else {
            false
        };
        self.is_balanced &= !counts;
        counts
    }

    /// Leaves only the replicas of a standby site. No Region has initial members any more: a new replica gets a snapshot.
    pub(super) fn promote(&mut self, promoted: &Placements) -> bool {
        self.placements.clone_from(&promoted.by_region);
        let replicas = self.placements.values().flat_map(|it| &it.replicas);
        self.last_replica_id = replicas.fold(self.last_replica_id, |last, it| last.max(it.id));
        for region in &mut self.regions {
            region.peers.clear();
            region.stores.clear();
        }
        self.leaving.clear();
        self.is_balanced = false;
        true
    }

    pub(super) fn set_leaders(&mut self, leaders: &Leaders) -> bool {
        for (region, store) in &leaders.stores {
            if let Some(placement) = self.placements.get_mut(region) {
                placement.leader = *store;
            }
        }
        self.is_balanced = false;
        true
    }

    pub(super) fn promote_replica(&mut self, id: u64) -> bool {
        for placement in self.placements.values_mut() {
            let joins = |replica: &&mut PlacedReplica| {
                replica.id == id && replica.state() == State::Joining
            };
            if let Some(replica) = placement.replicas.iter_mut().find(joins) {
                replica.set_state(State::Taken);
                let (replaced, reason) = (
                    std::mem::take(&mut replica.replaces),
                    std::mem::take(&mut replica.reason),
                );
                placement.mark_leaving(replaced, reason);
                return true;
            }
        }
        false
    }

    pub(super) fn remove_replica(&mut self, id: u64) -> bool {
        self.placements.values_mut().any(|placement| {
            let leaves =
                |replica: &PlacedReplica| replica.id == id && replica.state() == State::Leaving;
            let at = placement.replicas.iter().position(leaves);
            at.map(|at| placement.replicas.remove(at)).is_some()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::store::Peer;

    const REGION: RegionId = RegionId(2);

    /// Region 2 is on the nodes 1, 2 and 3, with replicas of the same ids.
    fn map() -> Map {
        let peer = |id| Peer {
            id,
            store_id: id,
            replica_id: 0,
        };
        let mut region = Region {
            id: 2,
            peers: [1, 2, 3].map(peer).into(),
            ..Region::default()
        };
        let mut map = Map {
            replicas: 3,
            last_region: 2,
            ..Map::default()
        };
        map.place_initial_members(&mut region);
        map.regions.push(region);
        map
    }

    fn move_replica(map: &mut Map, from: u64, to: u64) -> bool {
        map.move_replica(MoveReplica {
            region: 2,
            from,
            to,
            ..MoveReplica::default()
        })
    }

    #[test]
    fn a_replica_is_retired_only_after_its_successor_votes_and_its_peer_is_removed() {
        let mut map = map();
        assert!(move_replica(&mut map, 1, 7));
        assert!(!move_replica(&mut map, 2, 8), "one at a time");
        assert!(!map.remove_replica(1), "it does not leave yet");
        assert!(map.promote_replica(4) && !map.promote_replica(4));
        assert!(!map.is_over(REGION, 1));
        assert!(map.remove_replica(1) && map.is_over(REGION, 1));
        assert_eq!(map.replica_id(REGION, StoreId(1)), None);
    }

    #[test]
    fn a_store_that_returns_has_another_replica_id() {
        let mut map = map();
        assert!(move_replica(&mut map, 1, 0) && map.remove_replica(1));
        assert!(
            !map.is_over(REGION, 4),
            "the map may be older than the Peer"
        );
        assert!(move_replica(&mut map, 0, 1));
        assert_eq!(map.replica_id(REGION, StoreId(1)), Some(4));
        assert!(map.is_over(REGION, 1) && !map.is_over(REGION, 4));
    }

    #[test]
    fn an_abandoned_replica_replaces_no_other() {
        let mut map = map();
        assert!(move_replica(&mut map, 1, 7) && move_replica(&mut map, 7, 0));
        assert!(!map.promote_replica(4), "the report is late");
        assert!(map.placements[&2].staying().eq([1, 2, 3].map(StoreId)));
    }

    #[test]
    fn the_last_replica_stays() {
        let mut map = map();
        assert!(move_replica(&mut map, 1, 0) && move_replica(&mut map, 2, 0));
        assert!(!move_replica(&mut map, 3, 0));
    }
}
