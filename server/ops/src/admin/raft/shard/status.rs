//! A sharded cluster as this node sees it: for RAFT.SHARD STATUS and the status page. It needs no leader, and hardly waits for a lock.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base::stats::Measure;
use node::health::copies::RegionCopies;
use node::health::findings;
use node::health::report::Reports;
use node::services::{Shared, link};
use os::logging::{counted, list, named};
use raftstore::Members;
use storage::ids::{RegionId, StoreId};
use storage::proto::shard::placed_replica::State;
use storage::proto::shard::{Map, Master, Move, MoveReplica, PlacedReplica, Placement};
use storage::proto::stats::{Finding, Load, MoveReport};
use storage::proto::store::{LinkState, Primary};
use storage::shard::{Shard, Slots, slot_of};

use crate::admin::info::regions::{RegionFacts, Sharding};
use crate::admin::info::text::human;
use crate::sharding::{balancer, describe};

/// The most heavy slots that are named, and the most hot keys.
const MOST_NAMED: usize = 8;
/// A key is hot if it has this many requests per second, and 1/`HOT_PARTS` of all requests.
const HOT_RATE: u64 = 5000;
const HOT_PARTS: u64 = 20;

/// The Regions, moves and problems of a sharded cluster.
pub struct Overview {
    /// The state, in a sentence.
    pub summary: String,
    /// How much of all moves is done; `None` while the cluster is balanced.
    pub percent: Option<u64>,
    /// The Regions, the Root first.
    pub regions: Vec<RegionRow>,
    /// The moves under way.
    pub moves: Vec<MoveRow>,
    pub(super) pins: BTreeMap<u64, Slots>,
    /// Nodes that are being removed.
    leaving: Vec<u64>,
    /// The replicas that join or leave, each in a sentence.
    pub replica_moves: Vec<String>,
    /// The Regions of each node. Empty unless Regions are placed.
    nodes: Vec<String>,
    /// The masters of a Redis Cluster that is copied, each in a sentence.
    links: Vec<String>,
    /// The heaviest slots and the hot keys, each in a sentence.
    heavy: Vec<String>,
    /// Why slots do not move, or are not served.
    pub(super) hindrances: Vec<Finding>,
}

/// A Region. A figure is `None` while this node lacks the Region, or finds it locked.
pub struct RegionRow {
    /// Its id.
    pub id: RegionId,
    /// Its leader, if known.
    pub leader: Option<StoreId>,
    /// The slots that it owns.
    pub slots: Slots,
    /// The number of keys in all databases.
    pub keys: Option<u64>,
    /// The nodes that have it; `None` if all do.
    pub stores: Option<Vec<StoreId>>,
    /// How its copies are doing.
    pub copies: RegionCopies,
    /// Its memory on this node, or on its leader if it is placed.
    pub memory_bytes: Option<u64>,
    /// Its disk space on the same node, without the log.
    pub disk_bytes: Option<u64>,
}

/// A move.
pub struct MoveRow {
    /// Where the slots go.
    pub target: RegionId,
    /// The slots.
    pub slots: Slots,
    /// How many of their keys are copied.
    pub percent: u64,
    /// The whole move, in a sentence.
    pub text: String,
}

impl Overview {
    /// `None` unless the cluster is sharded. The reports give the progress of the moves.
    pub fn of(shared: &Shared, reports: &Reports) -> Option<Self> {
        let (shard, owners) = (shared.regions.root().shard(), shared.regions.owners());
        let map = shard.map();
        let reported = || {
            reports
                .answered
                .iter()
                .flat_map(|report| &report.regions)
                .filter_map(|it| it.outgoing)
        };
        let moves: Vec<_> = map
            .moves
            .iter()
            .map(|plan| MoveRow::of(plan, reported().find(|it| it.id == plan.id)))
            .collect();
        let (state, percent) = match Sharding::of(&shard) {
            Sharding::Off => return None,
            Sharding::Balanced => ("Sharding is balanced".to_owned(), None),
            Sharding::Moving => {
                // Otherwise the time left would grow during each batch.
                let copied: u64 = moves
                    .iter()
                    .map(|it| it.slots.len() as u64 * it.percent / 100)
                    .sum();
                let moved = map.moved_slots + copied;
                let left = slots_left(shared, &shard).saturating_sub(copied);
                (
                    pace(map, moved, left, shared.store.time.now_ms()),
                    Some(percent(moved, moved + left)),
                )
            }
        };
        let regions: Vec<_> = map
            .region_ids()
            .map(|id| {
                let (slots, copies) = (owners.slots_of(id), RegionCopies::of(shared, reports, id));
                match map.placement(id) {
                    Some(placement) => RegionRow::of_placed(id, placement, slots, copies, reports),
                    None => RegionRow::of(shared, id, slots, copies),
                }
            })
            .collect();
        let mut summary = format!("{state}{}.", shortfall(&regions));
        if map.is_paused && percent.is_none() {
            summary += " Further moves are paused.";
        }
        let mut hindrances = findings::of_moves(shared, 1);
        let leaderless = regions.iter().filter(|it| it.leader.is_none());
        hindrances.extend(leaderless.map(|it| Finding {
            problem: format!("This node knows no leader of Region {}.", it.id),
            advice: "If that lasts, start a majority of its voters, and check that they reach each other.".to_owned(),
        }));
        hindrances.extend(findings::of_placement(shared, reports));
        hindrances.extend(findings::reported_holds(reports));
        let mut pins = BTreeMap::<_, Slots>::new();
        for pin in map.pins.iter().filter(|_| map.source.is_none()) {
            pins.entry(pin.region).or_default().insert(pin.range());
        }
        Some(Self {
            summary,
            percent,
            regions,
            moves,
            pins,
            leaving: map.leaving.clone(),
            replica_moves: replica_moves(map),
            nodes: nodes(shared, map, reports),
            links: link::masters(shared).iter().map(describe_link).collect(),
            heavy: heavy_slots(map)
                .into_iter()
                .chain(hot_keys(reports))
                .chain(crossing(reports))
                .collect(),
            hindrances,
        })
    }
}

/// The end of the summary if copies are missing. Balanced slots must not suggest that all is well.
fn shortfall(regions: &[RegionRow]) -> String {
    let of_data = || {
        let all = regions.iter();
        all.filter(|it| it.stores.is_some() || !it.slots.is_empty())
    };
    let lacking = of_data().filter(|it| it.copies.missing().next().is_some());
    let stores: BTreeSet<_> = of_data().flat_map(|it| it.copies.missing()).collect();
    if stores.is_empty() {
        return String::new();
    }
    format!(
        ", but copies of {} are missing: no answer from {}",
        counted(lacking.count(), "Region"),
        named("node", &Vec::from_iter(stores))
    )
}

fn describe_link((master, link): &(Master, Primary)) -> String {
    let state = match link.state() {
        LinkState::Up => "up".to_owned(),
        LinkState::Copying => format!("copying, {} so far", human(link.copied_bytes)),
        LinkState::Down if link.error.is_empty() => "down".to_owned(),
        LinkState::Down => format!("down: {}", link.error),
    };
    format!(
        "Region {} copies the slots {} of {} {}. The link is {state}.",
        master.region,
        Slots::of(&master.slots),
        link.host,
        link.port
    )
}

fn replica_moves(map: &Map) -> Vec<String> {
    let of_replica = |region: u64, replica: &PlacedReplica| {
        let (from, to) = match replica.state() {
            State::Taken => return None,
            State::Joining => (replica.replaces, replica.store),
            State::Leaving => (replica.store, 0),
        };
        Some(
            describe(MoveReplica {
                region,
                from,
                to,
                reason: replica.reason,
                ..MoveReplica::default()
            }) + ".",
        )
    };
    let all = map.placements.iter();
    all.flat_map(|(id, it)| {
        it.replicas
            .iter()
            .filter_map(|replica| of_replica(*id, replica))
    })
    .collect()
}

fn heavy_slots(map: &Map) -> Vec<String> {
    let mut heavy: Vec<_> = map.heavy.iter().collect();
    heavy.sort_by_key(|it| Reverse(it.weight));
    let named = heavy.iter().take(MOST_NAMED).map(|it| {
        let cause = if it.is_hot { "hot" } else { "large" };
        format!(
            "Slot {} is {cause}, and counts as {} slots of Region {}.",
            it.slot, it.weight, it.region
        )
    });
    let more = heavy.len().saturating_sub(MOST_NAMED);
    named
        .chain((more > 0).then(|| format!("{more} more slots are large or hot.")))
        .collect()
}

fn hot_keys(reports: &Reports) -> Vec<String> {
    let hot = reports.hot_spots();
    let total = hot.total.unwrap_or_default().requests;
    let duration_ms = hot.duration_ms.max(1);
    let least = (HOT_RATE * duration_ms / 1000)
        .max(total / HOT_PARTS)
        .max(1);
    let keys = Measure::Requests
        .heaviest(&hot.keys, MOST_NAMED)
        .into_iter();
    let describe = |key: &Load| {
        format!(
            "Key \"{}\" in slot {} is hot, with {} requests a second. More nodes do not help one key: split it, or cache it in the clients.",
            key.name.escape_ascii(),
            slot_of(&key.name).get(),
            key.requests * 1000 / duration_ms
        )
    };
    keys.filter(|key| key.requests >= least)
        .map(describe)
        .collect()
}

fn nodes(shared: &Shared, map: &Map, reports: &Reports) -> Vec<String> {
    let row = |store: StoreId| {
        let replicas = map
            .placements
            .values()
            .filter(|it| it.replica_of(store).is_some())
            .count();
        let Some(report) = reports.of(store) else {
            return format!("Node {store}: {replicas} Regions, does not answer");
        };
        let placed = || {
            report
                .regions
                .iter()
                .filter(|it| map.placements.contains_key(&it.id))
        };
        let zone = if report.zone.is_empty() {
            String::new()
        } else {
            format!(" in zone {}", report.zone)
        };
        format!(
            "Node {store}{zone}: {replicas} Regions, leads {}, {} in memory, {} on disk",
            placed().filter(|it| it.leads).count(),
            human(placed().filter_map(|it| it.memory_bytes).sum()),
            human(placed().map(|it| it.disk_bytes).sum())
        )
    };
    let members = shared.regions.root().members();
    let stores = members.list.iter().filter(|_| map.is_placed());
    stores
        .map(|it| row(it.store))
        .chain(voters(&members))
        .collect()
}

fn voters(root: &Members) -> Option<String> {
    let voters = root.list.iter().filter(|it| it.voter).map(|it| it.store);
    let has_observers = root.list.iter().any(|it| it.observer);
    has_observers.then(|| {
        format!(
            "Nodes {} vote in the Root. The others observe it.",
            list(voters)
        )
    })
}

fn slots_left(shared: &Shared, root: &Shard) -> u64 {
    let nodes = shared.regions.root().status().nodes;
    let per_node = shared.store.config.load().regions_per_node;
    balancer::slots_left(root, balancer::wanted_regions(root, nodes, per_node)) as u64
}

/// The time left is estimated from the slots that have moved since the cluster was last at rest.
fn pace(map: &Map, moved: u64, slots_left: u64, now_ms: u64) -> String {
    let goal = if map.is_wanted {
        ""
    } else {
        " back to Region 1"
    };
    let left_ms = (now_ms.saturating_sub(map.since_ms) * slots_left).checked_div(moved);
    let time = match left_ms {
        _ if map.is_paused => ", paused".to_owned(),
        Some(ms @ 1..) => format!(", about {} s", ms.div_ceil(1000)),
        _ => String::new(),
    };
    format!("Sharding is moving slots{goal}: {moved} moved, {slots_left} left{time}")
}

fn percent(part: u64, whole: u64) -> u64 {
    (100 * part).checked_div(whole).unwrap_or(0).min(100)
}

impl RegionRow {
    /// The row of a placed Region, from its leader's report.
    fn of_placed(
        id: RegionId,
        placement: &Placement,
        slots: Slots,
        copies: RegionCopies,
        reports: &Reports,
    ) -> Self {
        let leader = reports.leader_of(id);
        Self {
            id,
            slots,
            copies,
            stores: Some(placement.taken().collect()),
            leader: leader.map(|(store, _)| store),
            keys: leader.and_then(|(_, led)| led.keys),
            memory_bytes: leader.and_then(|(_, led)| led.memory_bytes),
            disk_bytes: leader.map(|(_, led)| led.disk_bytes),
        }
    }

    fn of(shared: &Shared, id: RegionId, slots: Slots, copies: RegionCopies) -> Self {
        let region = shared.regions.get(id);
        let facts = region.as_deref().map(RegionFacts::at_a_glance);
        Self {
            id,
            slots,
            copies,
            stores: None,
            leader: facts.as_ref().and_then(|it| it.raft.leader),
            keys: facts.as_ref().and_then(RegionFacts::keys),
            memory_bytes: facts.as_ref().and_then(RegionFacts::memory_bytes),
            disk_bytes: region.map(|it| it.data_disk_bytes()),
        }
    }
}

impl MoveRow {
    fn of(plan: &Move, progress: Option<MoveReport>) -> Self {
        let slots = Slots::of(&plan.slots);
        let copied = progress.map_or("waiting for the two Regions".to_owned(), |it| {
            format!(
                "{} of {} keys copied, {} sent",
                it.copied_keys,
                it.keys,
                human(it.bytes)
            )
        });
        let throttle = progress
            .filter(|it| it.throttle_ms > 0)
            .map(|it| format!(" Writes to these slots wait {} ms each.", it.throttle_ms));
        Self {
            target: RegionId(plan.target),
            percent: progress.map_or(0, |it| percent(it.copied_keys, it.keys)),
            text: format!(
                "Move of slots {slots} from Region {} to Region {}: {copied}.{}",
                plan.source,
                plan.target,
                throttle.unwrap_or_default()
            ),
            slots,
        }
    }
}

impl fmt::Display for Overview {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary)?;
        writeln!(
            f,
            "Region  leader  slots        keys    memory      disk  ranges"
        )?;
        for row @ RegionRow { id, slots, .. } in &self.regions {
            let figures = [
                row.leader.map(|it| it.to_string()),
                row.keys.map(|it| it.to_string()),
                row.memory_bytes.map(human),
                row.disk_bytes.map(human),
            ];
            let [leader, keys, memory, disk] =
                figures.map(|it| it.unwrap_or_else(|| "-".to_owned()));
            writeln!(
                f,
                "{:>6}{leader:>8}{:>7}{keys:>12}{memory:>10}{disk:>10}  {slots}",
                id.get(),
                slots.len()
            )?;
        }
        for RegionRow { id, stores, .. } in &self.regions {
            if let Some(stores) = stores {
                let mut ids: Vec<_> = stores.iter().map(|store| store.get()).collect();
                ids.sort_unstable();
                writeln!(f, "Region {id} is on nodes {}", list(&ids))?;
            }
        }
        for line in [&self.nodes, &self.replica_moves, &self.links, &self.heavy]
            .into_iter()
            .flatten()
        {
            writeln!(f, "{line}")?;
        }
        for (region, slots) in &self.pins {
            writeln!(f, "Pinned to Region {region}: {slots}")?;
        }
        for node in &self.leaving {
            writeln!(
                f,
                "Node {node} is leaving: it is being removed from every Region."
            )?;
        }
        for row in &self.moves {
            writeln!(f, "{}", row.text)?;
        }
        for Finding { problem, advice } in &self.hindrances {
            writeln!(f, "{problem} {advice}")?;
        }
        Ok(())
    }
}

/// The keys that cross-Region transactions have used most often.
fn crossing(reports: &Reports) -> Option<String> {
    const NAMED_KEYS: usize = 5;
    let hot = reports.crossing();
    let requests = hot.total?.requests;
    let keys = Measure::Requests
        .heaviest(&hot.keys, NAMED_KEYS)
        .into_iter();
    let keys: Vec<_> = keys
        .map(|it| format!("{} ({})", it.name.escape_ascii(), it.requests))
        .collect();
    let advice = match keys.is_empty() {
        true => String::new(),
        false => format!(" A hash tag would speed up those of {}.", keys.join(", ")),
    };
    (requests > 0).then(|| {
        format!(
            "{requests} requests have crossed Regions in the last {} s.{advice}",
            hot.duration_ms.div_ceil(1000)
        )
    })
}
