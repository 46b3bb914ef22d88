//! Gives room to slots that are much larger or busier than the others. These are pure functions; `survey` measures.
//!
//! An ordinary slot weighs 1. The map lists the *heavy* ones, each with its weight and its Region. Ordinary slots fill the Regions up to
//! the same weight. So a slot that is heavier than a Region's share gets a Region of its own.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use storage::ids::{RegionId, SLOT_COUNT, Slot};
use storage::proto::shard::{Heavy, Map};
use storage::shard::Shard;

/// Amounts below these are not worth a move: for all slots together, and for one slot.
const LEAST_BYTES: Least = Least {
    total: 32 << 20,
    slot: 1 << 20,
};
const LEAST_RATES: Least = Least {
    total: 5000,
    slot: 500,
};

/// A heavy slot has at least this many times the average.
const LEAST_WEIGHT: u64 = 4;
/// A heavy slot also has at least a Region's share divided by this. Lighter slots are numerous enough to even themselves out.
const SHARE_PARTS: u64 = 128;
/// The ordinary slots count for at least the total divided by this, however empty they are: new keys go there.
const ORDINARY_PARTS: u64 = 10;
/// Slots move if that narrows the gap between the heaviest and the lightest Region by the lightest's weight divided by this.
const GAIN_PARTS: u64 = 8;
/// The list is limited, because the whole map is written at each change.
const MOST_HEAVY_SLOTS: usize = 4096;

struct Least {
    total: u64,
    slot: u64,
}

/// Bytes, or requests in a second.
#[derive(Clone, Debug, Default)]
pub struct Amounts {
    /// The sum over all slots.
    pub total: u64,
    /// The amounts of the slots that stand out.
    pub of_slots: BTreeMap<u32, u64>,
}

/// What a survey has found.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// The size of the data.
    pub bytes: Amounts,
    /// The load.
    pub rates: Amounts,
}

impl Amounts {
    /// The heavy slots, and their weights.
    fn weights(&self, least: &Least, regions: usize) -> Vec<(u32, u64)> {
        let slots = u64::from(SLOT_COUNT);
        let threshold = (LEAST_WEIGHT * self.total / slots)
            .max(self.total / regions as u64 / SHARE_PARTS)
            .max(least.slot);
        let heavy = || {
            self.of_slots
                .iter()
                .filter(|(_, amount)| self.total >= least.total && **amount >= threshold)
        };
        let of_heavy: u64 = heavy().map(|(_, amount)| amount).sum();
        let of_ordinary = self
            .total
            .saturating_sub(of_heavy)
            .max(self.total / ORDINARY_PARTS);
        heavy()
            .map(|(slot, amount)| (*slot, amount * slots / of_ordinary))
            .collect()
    }
}

/// A new list of heavy slots for a balanced cluster, if it is worth its moves.
pub fn improve(root: &Shard, regions: &[RegionId], measured: &Measured) -> Option<Vec<Heavy>> {
    let mut heavy = weigh(root, regions.len(), measured);
    let mut present = sums(&heavy, regions);
    let ordinary = || (0..SLOT_COUNT).filter(|slot| !root.map().is_pinned(Slot(*slot)));
    for slot in ordinary() {
        *present
            .entry(RegionId(root.owners().of(Slot(slot)).region))
            .or_default() += 1;
    }
    for it in &heavy {
        present
            .entry(RegionId(it.region))
            .and_modify(|weight| *weight -= 1);
    }
    present.retain(|region, _| regions.contains(region));
    let count = ordinary().count() - heavy.len();
    spread(&mut heavy, regions, count);
    let mut planned = sums(&heavy, regions);
    for (region, room) in rooms(&heavy, regions, count) {
        *planned.entry(region).or_default() += room as u64;
    }
    let ends =
        |weights: &BTreeMap<_, u64>| Some((*weights.values().min()?, *weights.values().max()?));
    let ((least, most), (least_then, most_then)) = (ends(&present)?, ends(&planned)?);
    (most - least > most_then - least_then + least_then / GAIN_PARTS).then_some(heavy)
}

/// The heavy slots where they are now, ascending. A slot that is large and hot has the greater of its two weights.
fn weigh(root: &Shard, regions: usize, measured: &Measured) -> Vec<Heavy> {
    let large = measured
        .bytes
        .weights(&LEAST_BYTES, regions)
        .into_iter()
        .map(|it| (it, false));
    let hot = measured
        .rates
        .weights(&LEAST_RATES, regions)
        .into_iter()
        .map(|it| (it, true));
    let mut heavy: Vec<_> = (large.chain(hot))
        .map(|((slot, weight), is_hot)| Heavy {
            slot,
            weight,
            is_hot,
            region: root.owners().of(Slot(slot as u16)).region,
        })
        .filter(|it| !root.map().is_pinned(Slot(it.slot as u16)))
        .collect();
    heavy.sort_by_key(|it| (it.slot, Reverse(it.weight)));
    heavy.dedup_by_key(|it| it.slot);
    heavy.sort_by_key(|it| Reverse(it.weight));
    heavy.truncate(MOST_HEAVY_SLOTS);
    heavy.sort_by_key(|it| it.slot);
    heavy
}

/// Assigns the map's heavy slots anew, if the set of wanted Regions has changed.
pub(super) fn reassign(map: &Map, regions: &[RegionId]) -> Option<Vec<Heavy>> {
    let mut heavy = map.heavy.clone();
    let ordinary = usize::from(SLOT_COUNT) - map.pinned_slots() - heavy.len();
    spread(&mut heavy, regions, ordinary);
    (heavy != map.heavy).then_some(heavy)
}

/// Takes heavy slots from Regions that have more than their share, for as long as that helps. Each change lowers the sum of the squares of
/// the Regions' weights, so this ends, and changes nothing the next time.
fn spread(heavy: &mut [Heavy], regions: &[RegionId], ordinary: usize) {
    let total = heavy.iter().map(|it| it.weight).sum::<u64>() + ordinary as u64;
    let (share, mut sums) = (total.div_ceil(regions.len() as u64), sums(heavy, regions));
    while let Some((&lightest, &least)) = sums.iter().min_by_key(|(_, sum)| **sum) {
        // The slots of Regions that end go first, the heaviest of them first.
        let rank = |it: &Heavy| match sums.get(&RegionId(it.region)) {
            None => Some((Reverse(u64::MAX), u64::MAX - it.weight)),
            Some(&sum) if sum > share && it.weight < sum - least => {
                let ideal = (sum - share).min((sum - least) / 2);
                Some((Reverse(sum), it.weight.abs_diff(ideal)))
            }
            Some(_) => None,
        };
        let ranked = heavy.iter_mut().filter_map(|it| Some((rank(it)?, it)));
        let Some((_, moved)) = ranked.min_by_key(|(rank, _)| *rank) else {
            return;
        };
        sums.entry(RegionId(moved.region))
            .and_modify(|sum| *sum -= moved.weight);
        sums.insert(lightest, least + moved.weight);
        moved.region = lightest.get();
    }
}

/// How many of the `ordinary` slots each Region gets.
pub(super) fn rooms(
    heavy: &[Heavy],
    regions: &[RegionId],
    mut ordinary: usize,
) -> BTreeMap<RegionId, usize> {
    let mut sums: Vec<_> = sums(heavy, regions)
        .into_iter()
        .map(|(region, sum)| (region, sum as usize))
        .collect();
    // What a Region above its share cannot take is left for the lighter ones.
    sums.sort_by_key(|(_, sum)| Reverse(*sum));
    let mut weight: usize = sums.iter().map(|(_, sum)| sum).sum();
    let mut rooms = BTreeMap::new();
    for (nth, (region, sum)) in sums.into_iter().enumerate() {
        let room = ((ordinary + weight) / (regions.len() - nth)).saturating_sub(sum);
        rooms.insert(region, room);
        (ordinary, weight) = (ordinary - room, weight - sum);
    }
    rooms
}

/// The weight of the heavy slots in each of these Regions.
fn sums(heavy: &[Heavy], regions: &[RegionId]) -> BTreeMap<RegionId, u64> {
    let mut sums: BTreeMap<_, _> = regions.iter().map(|region| (*region, 0)).collect();
    for it in heavy {
        sums.entry(RegionId(it.region))
            .and_modify(|sum| *sum += it.weight);
    }
    sums
}
