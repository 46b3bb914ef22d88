//! Chooses the node that should lead each Region.
//!
//! A node can lead only Regions of which it has a replica. A node that leads too many may share no Region with one that leads too few, so
//! leadership is passed along a chain of nodes.

use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use storage::ids::StoreId;
use storage::proto::shard::Leaders;

use super::PlannedCluster;

/// The Regions that each node should lead.
type Led = BTreeMap<StoreId, Vec<u64>>;

/// The leader changes that even out the nodes as far as their replicas allow.
pub(super) fn choose(cluster: &PlannedCluster<'_>) -> Option<Leaders> {
    let placements = &cluster.map.placements;
    let candidates = |region: u64| {
        placements[&region]
            .staying()
            .filter(|it| cluster.stays(*it))
    };
    let stores = cluster.nodes.keys().filter(|it| cluster.stays(**it));
    let mut led: Led = stores.map(|store| (*store, Vec::new())).collect();
    let mut open = Vec::new();
    for (&region, placement) in placements {
        match candidates(region).find(|store| store.get() == placement.leader) {
            Some(store) => led.entry(store).or_default().push(region),
            None => open.push(region),
        }
    }
    for region in open {
        if let Some(store) = candidates(region).min_by_key(|store| led[store].len()) {
            led.entry(store).or_default().push(region);
        }
    }
    while let Some(chain) = shortest_chain(&led, candidates) {
        for (from, region, to) in chain {
            led.entry(from).or_default().retain(|it| *it != region);
            led.entry(to).or_default().push(region);
        }
    }
    let chosen = led
        .iter()
        .flat_map(|(store, regions)| regions.iter().map(|it| (*it, store.get())));
    let stores: BTreeMap<_, _> = chosen
        .filter(|(it, store)| placements[it].leader != *store)
        .collect();
    (!stores.is_empty()).then_some(Leaders { stores })
}

/// A chain of transfers that takes a Region from one node, and gives one to a node that leads at least two fewer.
fn shortest_chain<C: Iterator<Item = StoreId>>(
    led: &Led,
    candidates: impl Fn(u64) -> C,
) -> Option<Vec<(StoreId, u64, StoreId)>> {
    let fewest = led.values().map(Vec::len).min()?;
    let mut starts: Vec<_> = led
        .keys()
        .filter(|it| led[it].len() >= fewest + 2)
        .collect();
    starts.sort_by_key(|store| Reverse(led[store].len()));
    starts.into_iter().find_map(|&start| {
        // For each node reached: from which node, and through which Region.
        let (mut reached, mut next) = (BTreeMap::from([(start, None)]), VecDeque::from([start]));
        while let Some(mut store) = next.pop_front() {
            if led[&store].len() + 2 <= led[&start].len() {
                let mut chain = Vec::new();
                while let Some((from, region)) = reached[&store] {
                    chain.push((from, region, std::mem::replace(&mut store, from)));
                }
                return Some(chain);
            }
            for &region in &led[&store] {
                for other in candidates(region) {
                    if let Entry::Vacant(new) = reached.entry(other) {
                        new.insert(Some((store, region)));
                        next.push_back(other);
                    }
                }
            }
        }
        None
    })
}
