//! Regions with seats that begin with data: the heir of a Region that has lost its majority, and those of a restore.
//!
//! An heir has a new id, because its log does not go on from the lost one. So nothing that names the old Region reaches it: no message of a
//! Peer that returns, no index in a feed, and no saved log.

use super::Shard;
use crate::ids::{RegionId, StoreId};
use crate::proto::shard::{Legacy, Move, Owner, Recovery};
use crate::proto::store::{Peer, Region, RegionEpoch};

impl Shard {
    /// The listed move in which a Region takes part.
    pub fn move_of(&self, region: RegionId) -> Option<&Move> {
        let takes_part = |plan: &&Move| [plan.source, plan.target].contains(&region.get());
        self.map.moves.iter().find(takes_part)
    }

    /// It counts only with the decision of the Region's listed move.
    pub(super) fn recover(&mut self, recovery: &Recovery) -> bool {
        let lost = RegionId(recovery.region);
        let (Some(placement), Some(at)) = (
            self.map.placement(lost),
            self.map.regions.iter().position(|it| it.id == lost.get()),
        ) else {
            return false;
        };
        let seat = placement.seat_of(StoreId(recovery.store));
        if (recovery.seat > 0 && seat.map(|it| it.id) != Some(recovery.seat))
            || self.move_of(lost).map(|it| it.id) != recovery.decision.map(|it| it.id)
        {
            return false;
        }
        if let Some(decision) = &recovery.decision {
            self.finish(decision);
        }
        let mut heir = self.map.regions.remove(at);
        self.map.placements.remove(&lost.get());
        self.map.failures.remove(&lost.get());
        self.map.last_region += 1;
        heir.id = self.map.last_region;
        found(&mut heir, &[StoreId(recovery.store)]);
        self.map.seat_founders(&mut heir);
        self.hand_down(lost, RegionId(heir.id));
        if let Some(placement) = self.map.placements.get_mut(&heir.id) {
            placement.legacy = Some(Legacy {
                region: lost.get(),
                seat: recovery.seat,
                owners: self.owners.ranges().to_vec(),
            });
        }
        self.map.regions.push(heir);
        self.map.is_balanced = false;
        true
    }

    /// Gives the heir all that the map has given to the lost Region. The slots get a new version, as in a move.
    fn hand_down(&mut self, lost: RegionId, heir: RegionId) {
        let map = &mut self.map;
        map.last_move += 1;
        self.owners.commit(&Move {
            id: map.last_move,
            target: heir.get(),
            slots: self.owners.slots_of(lost).ranges(),
            ..Move::default()
        });
        let masters = map.source.iter_mut().flat_map(|it| &mut it.masters);
        let named = (map.pins.iter_mut().map(|it| &mut it.region))
            .chain(map.heavy.iter_mut().map(|it| &mut it.region))
            .chain(masters.map(|it| &mut it.region));
        for region in named.filter(|it| **it == lost.get()) {
            *region = heir.get();
        }
    }

    /// Makes the state of a lost Region's replica the first one of its heir.
    pub(crate) fn bequeath(&mut self, heir: RegionId, owners: &[Owner]) {
        assert!(
            self.open().is_none(),
            "Region {}: a move is open",
            self.region
        );
        let own = owners.iter().filter(|it| it.region == heir.get());
        let version = own.map(|it| it.version).max().unwrap_or(0);
        (self.state.last_move, self.state.last_commit) = (version, version);
        (self.region, self.owners) = (heir, super::Owners::default());
        self.owners.learn(owners);
        self.derive_slots();
    }

    /// `founders` tells the Stores of the first Region besides the Root, of the second, and so on.
    pub(crate) fn place(&mut self, replicas: u32, founders: impl Fn(usize) -> Vec<StoreId>) {
        let mut regions = std::mem::take(&mut self.map.regions);
        for (nth, region) in regions.iter_mut().enumerate() {
            found(region, &founders(nth));
            self.map.seat_founders(region);
        }
        (self.map.regions, self.map.replicas, self.map.is_balanced) = (regions, replicas, false);
    }
}

fn found(region: &mut Region, founders: &[StoreId]) {
    let peer = |store: &StoreId| Peer {
        id: store.get(),
        store_id: store.get(),
        seat: 0,
    };
    region.peers = founders.iter().map(peer).collect();
    region.stores.clear();
    region.epoch = Some(RegionEpoch {
        conf_ver: 1,
        version: 1,
    });
}
