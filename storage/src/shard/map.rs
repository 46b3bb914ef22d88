//! The shard commands that change the cluster's map, in the Root. Each returns whether it took effect.
//!
//! A move is listed from before it begins until both ends know its decision, and a Region takes part in one at a time. So for a Region
//! without a listed move, the Root's owners are exact.

use super::Shard;
use super::owners::overwrite;
use crate::ids::{FIRST_REGION, RegionId, Slot};
use crate::proto::shard::shard_command::Action;
use crate::proto::shard::{Decision, Heavy, Leaving, Map, Move, Owner, Resets, SlotRange};
use crate::proto::store::Region;

impl Map {
    /// All Regions, the Root first.
    pub fn region_ids(&self) -> impl Iterator<Item = RegionId> {
        std::iter::once(FIRST_REGION).chain(self.regions.iter().map(|region| RegionId(region.id)))
    }

    /// Whether a Region exists, and takes part in no move.
    pub fn is_free(&self, region: RegionId) -> bool {
        self.has(region) && self.move_of(region).is_none()
    }

    /// The listed move in which a Region takes part.
    pub(super) fn move_of(&self, region: RegionId) -> Option<&Move> {
        let takes_part = |plan: &&Move| [plan.source, plan.target].contains(&region.get());
        self.moves.iter().find(takes_part)
    }

    /// Whether a Region exists.
    pub fn has(&self, region: RegionId) -> bool {
        let listed = self.regions.binary_search_by_key(&region.get(), |it| it.id);
        region == FIRST_REGION || listed.is_ok()
    }

    /// Whether a Region existed and has been removed. An id above all assigned ones belongs to a Region that is not listed yet.
    pub fn has_ended(&self, region: RegionId) -> bool {
        region.get() <= self.last_region && !self.has(region)
    }

    /// Whether an operator has chosen a slot's Region.
    pub fn is_pinned(&self, slot: Slot) -> bool {
        let slot = u32::from(slot.get());
        let next = self.pins.partition_point(|pin| pin.last < slot);
        self.pins.get(next).is_some_and(|pin| pin.first <= slot)
    }

    /// How many slots are pinned.
    pub fn pinned_slots(&self) -> usize {
        self.pins
            .iter()
            .map(|pin| (pin.last - pin.first + 1) as usize)
            .sum()
    }

    /// How often a Region other than the Root is known to have lost its keys.
    pub fn resets_of(&self, region: RegionId) -> u64 {
        self.resets.get(&region.get()).copied().unwrap_or(0)
    }

    fn note_resets(&mut self, resets: &Resets) -> bool {
        let region = RegionId(resets.region);
        let new = resets.count.saturating_sub(self.resets_of(region));
        let counts = new > 0 && self.has(region);
        if counts {
            self.resets.insert(resets.region, resets.count);
            self.all_resets += new;
            self.reset_ms = self.reset_ms.max(resets.at_ms);
        }
        counts
    }

    fn set_heavy(&mut self, heavy: &[Heavy]) -> bool {
        let counts = self.is_wanted && self.is_placed();
        if counts {
            (self.heavy, self.is_balanced) = (heavy.to_vec(), false);
        }
        counts
    }
}

impl Shard {
    /// Executes a shard command that was prepared for the map at `revision`.
    pub fn change_map(&mut self, action: &Action, revision: u64, now_ms: u64) -> bool {
        if !self.is_root() || !(self.is_sharded() || matches!(action, Action::TurnOn(_))) {
            return false;
        }
        let was_at_rest = self.map.is_balanced || !self.is_sharded();
        let is_current = revision == self.map.revision;
        let counts = match action {
            Action::Pin(_) | Action::TurnOff(_) | Action::Replicas(_) | Action::Weigh(_)
                if self.map.source.is_some() =>
            {
                false
            }
            Action::Follow(source) => is_current && self.follow(source),
            Action::Recover(recovery) => self.recover(recovery),
            Action::Promote(placements) => self.map.promote(placements),
            Action::Pin(pin) => self.pin(*pin),
            Action::AddRegion(region) => is_current && self.add_region(region),
            Action::RemoveRegion(id) => is_current && self.remove_region(RegionId(*id)),
            Action::Plan(plan) => is_current && self.add_move(plan, now_ms),
            Action::Settle(_) => is_current && self.settle(),
            Action::Finish(decision) => self.finish(decision),
            Action::Replicas(replicas) => is_current && self.map.set_replicas(*replicas),
            Action::MoveReplica(move_replica) => is_current && self.map.move_replica(*move_replica),
            Action::Leaders(leaders) => is_current && self.map.set_leaders(leaders),
            Action::Weigh(heavy) => is_current && self.map.set_heavy(&heavy.slots),
            Action::NoteResets(resets) => self.map.note_resets(resets),
            Action::ReplicaAdded(replica_id) => self.map.promote_replica(*replica_id),
            Action::ReplicaRemoved(replica_id) => self.map.remove_replica(*replica_id),
            order => self.apply_unconditional(order, now_ms),
        };
        self.map.revision += u64::from(counts);
        if was_at_rest && self.is_sharded() && !self.map.is_balanced {
            (self.map.since_ms, self.map.moved_slots) = (now_ms, 0);
        }
        counts
    }

    /// Marks the cluster as unbalanced until the balancer checks it again, for example after a change of the Root's members.
    ///
    /// No later shard command may depend on this, not even through the revision: a restore does not execute membership changes.
    pub fn mark_unbalanced(&mut self, now_ms: u64) {
        let map = &mut self.map;
        if std::mem::take(&mut map.is_balanced) {
            (map.since_ms, map.moved_slots) = (now_ms, 0);
        }
    }

    /// Removes every reference to a node from the map, and turns replica placement off.
    pub fn forget_stores(&mut self) {
        self.end_copy(self.map.since_ms);
        self.map.leaving.clear();
        self.map.placements.clear();
        self.map.heavy.clear();
        self.map.replicas = 0;
        for region in &mut self.map.regions {
            region.peers.clear();
            region.stores.clear();
        }
    }

    /// Executes the shard commands that always take effect.
    fn apply_unconditional(&mut self, order: &Action, now_ms: u64) -> bool {
        let map = &mut self.map;
        match *order {
            Action::TurnOn(regions_per_node) => {
                (map.is_wanted, map.is_balanced, map.regions_per_node) =
                    (true, false, regions_per_node);
                // A new version makes every new Region get a copy of the catalog.
                self.state.catalog += 1;
                self.state.is_sharded = true;
            }
            Action::TurnOff(_) => {
                (map.is_wanted, map.is_balanced) = (false, false);
                map.pins.clear();
                map.heavy.clear();
            }
            Action::Pause(is_paused) => map.is_paused = is_paused,
            Action::RestMs(ms) => {
                map.rest_until_ms = map.rest_until_ms.max(now_ms.saturating_add(ms))
            }
            Action::Leaving(Leaving { store, is_over }) => {
                map.leaving.retain(|other| *other != store);
                map.leaving.extend((!is_over).then_some(store));
            }
            _ => return false,
        }
        true
    }

    fn pin(&mut self, pin: Owner) -> bool {
        let is_range = pin.first <= pin.last && pin.last <= SlotRange::ALL.last;
        let counts = self.map.is_wanted
            && is_range
            && (pin.region == 0 || self.map.has(RegionId(pin.region)));
        if counts {
            overwrite(&mut self.map.pins, Owner { version: 0, ..pin });
            self.map.pins.retain(|pin| pin.region != 0);
            self.map
                .heavy
                .retain(|it| pin.region == 0 || !(pin.first..=pin.last).contains(&it.slot));
            self.map.is_balanced = false;
        }
        counts
    }

    fn add_region(&mut self, initial_region: &Region) -> bool {
        let map = &mut self.map;
        // An initial member that is being removed could leave the Region without a majority.
        let counts = map.is_wanted && map.leaving.is_empty();
        if counts {
            map.last_region = map.last_region.max(FIRST_REGION.get()) + 1;
            let mut region = Region {
                id: map.last_region,
                ..initial_region.clone()
            };
            if map.is_placed() {
                map.place_initial_members(&mut region);
            }
            map.regions.push(region);
            map.is_balanced = false;
        }
        counts
    }

    fn remove_region(&mut self, id: RegionId) -> bool {
        let is_named = self
            .owners
            .ranges()
            .iter()
            .chain(&self.map.pins)
            .any(|it| it.region == id.get());
        let counts = id != FIRST_REGION && self.map.is_free(id) && !is_named;
        if counts {
            self.map.regions.retain(|region| region.id != id.get());
            self.map.failures.remove(&id.get());
            self.map.resets.remove(&id.get());
            self.map.placements.remove(&id.get());
        }
        counts
    }

    fn add_move(&mut self, plan: &Move, now_ms: u64) -> bool {
        let (map, source, target) = (&mut self.map, RegionId(plan.source), RegionId(plan.target));
        let are_free = source != target && map.is_free(source) && map.is_free(target);
        let counts = are_free
            && !map.is_paused
            && now_ms >= map.rest_until_ms
            && self.owners.slots_of(source).has_all(&plan.slots);
        if counts {
            map.last_move += 1;
            let failures = map.failures.get(&plan.source).copied().unwrap_or(0);
            map.moves.push(Move {
                id: map.last_move,
                catalog: self.state.catalog,
                failures,
                ..plan.clone()
            });
            map.is_balanced = false;
        }
        counts
    }

    pub(super) fn finish(&mut self, decision: &Decision) -> bool {
        let Some(at) = self
            .map
            .moves
            .iter()
            .position(|plan| plan.id == decision.id)
        else {
            return false;
        };
        let plan = self.map.moves.remove(at);
        if decision.is_committed {
            self.owners.commit(&plan);
            assert!(
                self.owners.slots_of(self.region) == self.owned,
                "move {} is finished before the Root's part in it",
                plan.id
            );
            self.map.moved_slots += super::Slots::of(&plan.slots).len() as u64;
            self.map.failures.remove(&plan.source);
        } else {
            self.map
                .failures
                .insert(plan.source, plan.failures.saturating_add(1));
        }
        true
    }

    fn settle(&mut self) -> bool {
        let map = &mut self.map;
        let counts = !map.is_paused
            && map.moves.is_empty()
            && (map.is_wanted || (map.regions.is_empty() && map.leaving.is_empty()));
        if counts {
            (map.is_balanced, self.state.is_sharded) = (map.is_wanted, map.is_wanted);
            map.failures.clear();
            if !map.is_wanted {
                map.replicas = 0;
            }
        }
        counts
    }
}
