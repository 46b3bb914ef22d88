//! Which nodes have a replica of each Region, and the shard commands that change this. Each returns whether it took effect.
//!
//! ```text
//! balancer: reseat ─► joining ─► leader: seated ─► taken ─► replaced, or reseat ─► leaving ─► leader: unseated ─► gone
//! ```
//!
//! A node creates its Peer when the replica is listed, and deletes it when the replica is unlisted. In between, the Region's leader adjusts
//! its members to the listed replicas. So no node deletes a Peer that the Region still relies on.

use crate::ids::{RegionId, StoreId};
use crate::proto::shard::seat::State;
use crate::proto::shard::{Leaders, Map, Placement, Reseat, Seat};
use crate::proto::store::Region;

impl Placement {
    /// The replica of a node.
    pub fn seat_of(&self, store: StoreId) -> Option<&Seat> {
        self.seats.iter().find(|seat| seat.store == store.get())
    }

    /// The nodes of all replicas.
    pub fn stores(&self) -> impl Iterator<Item = StoreId> {
        self.seats.iter().map(|seat| StoreId(seat.store))
    }

    /// The nodes whose replicas are neither joining nor leaving.
    pub fn taken(&self) -> impl Iterator<Item = StoreId> {
        let taken = self.seats.iter().filter(|it| it.state() == State::Taken);
        taken.map(|seat| StoreId(seat.store))
    }

    /// The nodes that have the Region once all changes under way are done.
    pub fn staying(&self) -> impl Iterator<Item = StoreId> {
        let stays = |seat: &&Seat| {
            seat.state() != State::Leaving && self.seats.iter().all(|it| it.replaces != seat.store)
        };
        self.seats.iter().filter(stays).map(|it| StoreId(it.store))
    }

    /// Whether no replica joins or leaves.
    pub fn is_settled(&self) -> bool {
        self.taken().count() == self.seats.len()
    }

    /// Marks a node's replica as leaving. The last replica in the state `Taken` never leaves.
    fn let_go(&mut self, store: u64, reason: i32) -> bool {
        let has_others = self.taken().any(|other| other.get() != store);
        let seat = self.seats.iter_mut().find(|seat| seat.store == store);
        let Some(seat) = seat.filter(|seat| has_others && seat.state() != State::Leaving) else {
            return false;
        };
        seat.set_state(State::Leaving);
        (seat.replaces, seat.reason) = (0, reason);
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
    pub fn seat_id(&self, region: RegionId, store: StoreId) -> Option<u64> {
        match self.placement(region) {
            Some(placement) => placement.seat_of(store).map(|seat| seat.id),
            None => Some(0),
        }
    }

    /// Whether the Peer with this replica id must be deleted. An id above all assigned ones belongs to a replica that is not listed yet.
    pub fn is_over(&self, region: RegionId, seat: u64) -> bool {
        let is_listed = |placement: &Placement| placement.seats.iter().any(|it| it.id == seat);
        self.has_ended(region)
            || ((1..=self.last_seat).contains(&seat)
                && !self.placement(region).is_some_and(is_listed))
    }

    pub(super) fn set_replicas(&mut self, replicas: u32) -> bool {
        let counts = self.is_wanted && replicas > 0;
        if counts {
            (self.replicas, self.is_balanced) = (replicas, false);
        }
        counts
    }

    pub(super) fn seat_founders(&mut self, region: &mut Region) {
        let mut placement = Placement::default();
        for peer in &mut region.peers {
            self.last_seat += 1;
            peer.seat = self.last_seat;
            placement.seats.push(Seat {
                id: peer.seat,
                store: peer.store_id,
                ..Seat::default()
            });
        }
        self.placements.insert(region.id, placement);
    }

    /// Moves a replica. A Region gets one new replica at a time. A replica may be removed at any time, even while it joins.
    pub(super) fn reseat(
        &mut self,
        Reseat {
            region,
            from,
            to,
            reason,
        }: Reseat,
    ) -> bool {
        let Some(placement) = self.placements.get_mut(&region) else {
            return false;
        };
        let has = |store| placement.seat_of(StoreId(store)).is_some();
        let counts = if to == 0 {
            placement.let_go(from, reason)
        } else if placement.is_settled()
            && !has(to)
            && (from == 0 || has(from))
            && !self.leaving.contains(&to)
        {
            self.last_seat += 1;
            placement.seats.push(Seat {
                id: self.last_seat,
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

    pub(super) fn set_leaders(&mut self, leaders: &Leaders) -> bool {
        for (region, store) in &leaders.stores {
            if let Some(placement) = self.placements.get_mut(region) {
                placement.leader = *store;
            }
        }
        self.is_balanced = false;
        true
    }

    pub(super) fn take_seat(&mut self, id: u64) -> bool {
        for placement in self.placements.values_mut() {
            let joins = |seat: &&mut Seat| seat.id == id && seat.state() == State::Joining;
            if let Some(seat) = placement.seats.iter_mut().find(joins) {
                seat.set_state(State::Taken);
                let (replaced, reason) = (
                    std::mem::take(&mut seat.replaces),
                    std::mem::take(&mut seat.reason),
                );
                placement.let_go(replaced, reason);
                return true;
            }
        }
        false
    }

    pub(super) fn remove_seat(&mut self, id: u64) -> bool {
        self.placements.values_mut().any(|placement| {
            let leaves = |seat: &Seat| seat.id == id && seat.state() == State::Leaving;
            let at = placement.seats.iter().position(leaves);
            at.map(|at| placement.seats.remove(at)).is_some()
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
            seat: 0,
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
        map.seat_founders(&mut region);
        map.regions.push(region);
        map
    }

    fn reseat(map: &mut Map, from: u64, to: u64) -> bool {
        map.reseat(Reseat {
            region: 2,
            from,
            to,
            reason: 0,
        })
    }

    #[test]
    fn a_seat_is_over_only_when_another_is_taken_and_its_peer_is_removed() {
        let mut map = map();
        assert!(reseat(&mut map, 1, 7));
        assert!(!reseat(&mut map, 2, 8), "one at a time");
        assert!(!map.remove_seat(1), "it does not leave yet");
        assert!(map.take_seat(4) && !map.take_seat(4));
        assert!(!map.is_over(REGION, 1));
        assert!(map.remove_seat(1) && map.is_over(REGION, 1));
        assert_eq!(map.seat_id(REGION, StoreId(1)), None);
    }

    #[test]
    fn a_store_that_returns_has_another_seat() {
        let mut map = map();
        assert!(reseat(&mut map, 1, 0) && map.remove_seat(1));
        assert!(
            !map.is_over(REGION, 4),
            "the map may be older than the Peer"
        );
        assert!(reseat(&mut map, 0, 1));
        assert_eq!(map.seat_id(REGION, StoreId(1)), Some(4));
        assert!(map.is_over(REGION, 1) && !map.is_over(REGION, 4));
    }

    #[test]
    fn a_seat_that_is_given_up_replaces_nobody() {
        let mut map = map();
        assert!(reseat(&mut map, 1, 7) && reseat(&mut map, 7, 0));
        assert!(!map.take_seat(4), "the report is late");
        assert!(map.placements[&2].staying().eq([1, 2, 3].map(StoreId)));
    }

    #[test]
    fn the_last_seat_stays() {
        let mut map = map();
        assert!(reseat(&mut map, 1, 0) && reseat(&mut map, 2, 0));
        assert!(!reseat(&mut map, 3, 0));
    }
}
