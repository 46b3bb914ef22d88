//! Placed Regions that begin with data: a recovered Region, which replaces one that has lost its majority, and the Regions of a restore.
//!
//! A recovered Region has a new id, because its log does not continue the lost one. So nothing that names the old Region reaches it: no
//! message of a Peer that returns, no index in a feed, and no saved log.

use super::Shard;
use crate::ids::{RegionId, StoreId};
use crate::proto::shard::{Lost, Move, Owner, Recovery, RecoverySource};
use crate::proto::store::{Peer, Region, RegionEpoch};

impl Shard {
    /// The listed move in which a Region takes part.
    pub fn move_of(&self, region: RegionId) -> Option<&Move> {
        self.map.move_of(region)
    }

    /// Replaces lost Regions. Takes effect only if `recovery` has the decision of the listed move, and names replicas that still exist.
    pub(super) fn recover(&mut self, recovery: &Recovery) -> bool {
        let is_current = |lost: &Lost| {
            let (region, store) = (RegionId(lost.region), StoreId(lost.store));
            self.map.placement(region).is_some()
                && (lost.replica_id == 0
                    || self.map.replica_id(region, store) == Some(lost.replica_id))
                && self.move_of(region).map(|it| it.id) == recovery.decision.map(|it| it.id)
        };
        if !recovery.lost.iter().all(is_current) {
            return false;
        }
        if let Some(decision) = &recovery.decision {
            self.finish(decision);
        }
        recovery.lost.iter().for_each(|lost| self.replace(lost));
        true
    }

    fn replace(&mut self, lost: &Lost) {
        let Some(at) = self.map.regions.iter().position(|it| it.id == lost.region) else {
            return;
        };
        let mut recovered = self.map.regions.remove(at);
        self.map.placements.remove(&lost.region);
        self.map.failures.remove(&lost.region);
        self.map.last_region += 1;
        recovered.id = self.map.last_region;
        set_initial_members(&mut recovered, &[StoreId(lost.store)]);
        self.map.place_initial_members(&mut recovered);
        self.reassign_region(RegionId(lost.region), RegionId(recovered.id));
        if let Some(placement) = self.map.placements.get_mut(&recovered.id) {
            placement.recovery_source = Some(RecoverySource {
                region: lost.region,
                replica_id: lost.replica_id,
                owners: self.owners.ranges().to_vec(),
            });
        }
        self.map.regions.push(recovered);
        self.map.is_balanced = false;
    }

    /// Gives the recovered Region everything that the map assigned to the lost one. The slots get a new version, as in a move.
    fn reassign_region(&mut self, lost: RegionId, recovered: RegionId) {
        let map = &mut self.map;
        map.last_move += 1;
        self.owners.commit(&Move {
            id: map.last_move,
            target: recovered.get(),
            slots: self.owners.slots_of(lost).ranges(),
            ..Move::default()
        });
        let masters = map.source.iter_mut().flat_map(|it| &mut it.masters);
        let named = (map.pins.iter_mut().map(|it| &mut it.region))
            .chain(map.heavy.iter_mut().map(|it| &mut it.region))
            .chain(masters.map(|it| &mut it.region));
        for region in named {
            if *region == lost.get() {
                *region = recovered.get();
            } else if *region >= recovered.get() {
                // A master waits for a Region that does not exist yet, and the recovered Region has taken the next id.
                *region += 1;
            }
        }
    }

    /// Turns the state of a lost Region's replica into the initial state of the recovered Region.
    pub fn become_recovered(&mut self, recovered: RegionId, owners: &[Owner]) {
        assert!(
            self.open().is_none(),
            "Region {}: a move is open",
            self.region
        );
        let own = owners.iter().filter(|it| it.region == recovered.get());
        let version = own.map(|it| it.version).max().unwrap_or(0);
        (self.state.last_move, self.state.last_commit) = (version, version);
        (self.region, self.owners) = (recovered, super::Owners::default());
        self.owners.learn(owners);
        self.derive_slots();
    }

    /// Places the Regions other than the Root. `initial_members` returns the initial members of the nth one, counted from 0.
    pub fn place(&mut self, replicas: u32, initial_members: impl Fn(usize) -> Vec<StoreId>) {
        let mut regions = std::mem::take(&mut self.map.regions);
        for (nth, region) in regions.iter_mut().enumerate() {
            set_initial_members(region, &initial_members(nth));
            self.map.place_initial_members(region);
        }
        (self.map.regions, self.map.replicas, self.map.is_balanced) = (regions, replicas, false);
    }
}

fn set_initial_members(region: &mut Region, initial_members: &[StoreId]) {
    let peer = |store: &StoreId| Peer {
        id: store.get(),
        store_id: store.get(),
        replica_id: 0,
    };
    region.peers = initial_members.iter().map(peer).collect();
    region.stores.clear();
    region.epoch = Some(RegionEpoch {
        conf_ver: 1,
        version: 1,
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{FIRST_REGION, Slot};
    use crate::proto::shard::shard_command::Action;
    use crate::proto::shard::{Decision, Master, SlotRange, Source};

    const SLOTS: SlotRange = SlotRange { first: 0, last: 9 };

    fn counts(root: &mut Shard, action: Action) -> bool {
        root.change_map(&action, root.map.revision, 0)
    }

    /// Regions 2 and 3 are on node 1. The first has [`SLOTS`].
    fn root() -> Shard {
        let (mut root, mut region) = (Shard::new(FIRST_REGION), Region::default());
        set_initial_members(&mut region, &[StoreId(1)]);
        let add = Action::AddRegion(region);
        for action in [Action::TurnOn(1), Action::Replicas(1), add.clone(), add] {
            assert!(counts(&mut root, action));
        }
        root.map.last_move = 1;
        root.owners.commit(&Move {
            id: 1,
            ..plan(1, 2)
        });
        root.derive_slots();
        root
    }

    fn plan(source: u64, target: u64) -> Move {
        Move {
            source,
            target,
            slots: vec![SLOTS],
            ..Move::default()
        }
    }

    fn recovery(regions: &[u64], decision: Option<Decision>) -> Action {
        let lost = regions.iter().map(|&region| Lost {
            region,
            store: 7,
            replica_id: 0,
        });
        Action::Recover(Recovery {
            lost: lost.collect(),
            decision,
        })
    }

    #[test]
    fn both_ends_of_a_move_are_recovered_only_with_its_decision() {
        let mut root = root();
        assert!(counts(&mut root, Action::Plan(plan(2, 3))));
        assert!(!counts(&mut root, recovery(&[2, 3], None)));
        let decision = Some(Decision {
            id: 2,
            is_committed: true,
            at_ms: 0,
        });
        assert!(counts(&mut root, recovery(&[2, 3], decision)));
        assert!(
            !counts(&mut root, recovery(&[2, 3], decision)),
            "it is late"
        );
        assert!(root.map.region_ids().eq([1, 4, 5].map(RegionId)));
        let owner = root.owners.of(Slot(0));
        assert!(owner.region == 5 && owner.version > 2 && root.map.moves.is_empty());
    }

    #[test]
    fn a_recovery_takes_no_region_that_a_master_waits_for() {
        let mut root = root();
        let masters = (2..=4)
            .map(|region| Master {
                region,
                ..Master::default()
            })
            .collect();
        assert!(counts(
            &mut root,
            Action::Follow(Source { copy: 0, masters })
        ));
        assert!(counts(&mut root, recovery(&[2], None)));
        assert!(root.map.masters().iter().map(|it| it.region).eq([4, 3, 5]));
    }
}
