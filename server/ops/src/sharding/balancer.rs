//! Decides which Regions exist, and which slots move next. It is a pure function of the Root's state, and converges.
//!
//! Pinned and [heavy](weights) slots go to their Regions. Other slots fill the Regions up. Each Region keeps its lowest slots.
//! Only its surplus moves. Once the cluster places replicas, only placed Regions get slots. The Root and older Regions are emptied,
//! because every node has them.

use std::collections::BTreeMap;

use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, Slot};
use storage::proto::shard::{Heavy, Map, Move, SlotRange};
use storage::shard::{Shard, Slots};

use super::weights;

/// The maximum number of Regions. Each takes threads and files on every node.
pub const MOST_REGIONS: usize = 256;
/// The maximum number of placed Regions. Each still has 16 slots.
const MOST_PLACED_REGIONS: usize = 1024;

/// What the Root's leader does next.
#[derive(Clone, Debug, PartialEq)]
pub enum BalancerTask {
    /// Create an empty Region.
    AddRegion,
    /// List these heavy slots instead of the present ones.
    Weigh(Vec<Heavy>),
    /// Plan this move.
    Plan(Move),
    /// End this Region, which has no slots.
    RemoveRegion(RegionId),
    /// Note that nothing is left to do.
    Settle,
}

/// The wanted number of Regions: one per master while copying a Redis Cluster. `configured` is this node's `regions-per-node`.
pub fn wanted_regions(root: &Shard, nodes: usize, configured: u32) -> usize {
    let per_node = if configured > 0 {
        configured
    } else {
        root.map().regions_per_node
    };
    let most = if root.map().is_placed() {
        MOST_PLACED_REGIONS
    } else {
        MOST_REGIONS
    };
    match root.map().is_wanted {
        true if root.map().source.is_some() => root.map().masters().len(),
        true => (nodes * per_node as usize).clamp(1, most),
        false => 1,
    }
}

/// The next task on the way to this number of `regions`. `batch` returns how many of the given slots of a Region fit one move.
pub fn next_step(
    root: &Shard,
    regions: usize,
    now_ms: u64,
    batch: impl Fn(RegionId, &[Slot]) -> usize,
) -> Option<BalancerTask> {
    let map = root.map();
    if !root.is_sharded() || map.is_paused {
        return None;
    }
    if eligible(map).count() < regions {
        return map.leaving.is_empty().then_some(BalancerTask::AddRegion);
    }
    let wanted = wanted(map, regions);
    if let Some(heavy) = weights::reassign(map, &wanted) {
        return Some(BalancerTask::Weigh(heavy));
    }
    let flows = flows(root, regions);
    let mut free = flows
        .iter()
        .filter(|((source, target), _)| map.is_free(*source) && map.is_free(*target));
    if let Some((&(source, target), slots)) = free.next().filter(|_| now_ms >= map.rest_until_ms) {
        let slots: Slots = slots
            .iter()
            .take(batch(source, slots).max(1))
            .map(|slot| SlotRange::of(*slot))
            .collect();
        return Some(BalancerTask::Plan(Move {
            source: source.get(),
            target: target.get(),
            slots: slots.ranges(),
            ..Move::default()
        }));
    }
    if !flows.is_empty() || !map.moves.is_empty() {
        return None;
    }
    let mut others = map
        .region_ids()
        .filter(|region| *region != FIRST_REGION && !wanted.contains(region));
    let empty = others.find(|region| root.owners().slots_of(*region).is_empty());
    empty
        .map(BalancerTask::RemoveRegion)
        .or((!map.is_balanced).then_some(BalancerTask::Settle))
}

/// The Regions that may get slots, ascending.
fn eligible(map: &Map) -> impl Iterator<Item = RegionId> {
    let needs_placement = map.is_wanted && map.is_placed();
    map.region_ids()
        .filter(move |id| !needs_placement || map.placement(*id).is_some())
}

/// The ids of the Regions that should have the slots, ascending. `regions` is their number. Some may not exist yet.
pub fn wanted(map: &Map, regions: usize) -> Vec<RegionId> {
    let to_be_made = (map.last_region.max(1) + 1..).map(RegionId);
    eligible(map).chain(to_be_made).take(regions).collect()
}

/// How many slots are not yet where they belong among this number of `regions`.
pub fn slots_left(root: &Shard, regions: usize) -> usize {
    flows(root, regions).values().map(Vec::len).sum()
}

/// The slots that have to move, ascending, by source and target.
fn flows(root: &Shard, regions: usize) -> BTreeMap<(RegionId, RegionId), Vec<Slot>> {
    let map = root.map();
    let mut pins = vec![None; SLOT_COUNT.into()];
    for pin in &map.pins {
        pins[pin.first as usize..=pin.last as usize].fill(Some(RegionId(pin.region)));
    }
    for heavy in &map.heavy {
        pins[heavy.slot as usize] = Some(RegionId(heavy.region));
    }
    let ordinary = pins.iter().filter(|pin| pin.is_none()).count();
    let mut room = weights::rooms(&map.heavy, &wanted(map, regions), ordinary);
    let mut leaving = Vec::new();
    for owner in root.owners().ranges() {
        let source = RegionId(owner.region);
        let room = room.entry(source).or_default();
        for slot in owner.range().slots() {
            match pins[usize::from(slot.get())] {
                None if *room > 0 => *room -= 1,
                Some(pin) if pin == source => {}
                pin => leaving.push((slot, source, pin)),
            }
        }
    }
    let mut places = room
        .into_iter()
        .flat_map(|(id, room)| std::iter::repeat_n(id, room));
    let mut flows: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (slot, source, pin) in leaving {
        let target = pin
            .or_else(|| places.next())
            .expect("there is room for every slot");
        flows.entry((source, target)).or_default().push(slot);
    }
    flows
}
