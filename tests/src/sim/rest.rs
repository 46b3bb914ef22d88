//! Decides whether a cluster is *at rest*, with no work left, and checks the invariants of that state. All nodes must be running.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ops::sharding::{balancer, placement};
use state_machine::Machine;
use storage::ids::{FIRST_REGION, RegionId, SLOT_COUNT, StoreId};
use storage::proto::shard::Map;
use storage::shard::Shard;

use super::jobs::has_locks;
use super::placed::Placing;
use super::scene::Scene;
use super::store::Store;

const BALANCER_HAS_WORK: &str = "the balancer has work";

/// The nodes that have a replica of each Region, ascending.
type Holders = BTreeMap<RegionId, Vec<Rc<Store>>>;

impl Scene {
    fn holders(&self) -> Holders {
        let mut holders = Holders::new();
        for store in self.running() {
            for region in store.regions() {
                holders.entry(region).or_default().push(Rc::clone(&store));
            }
        }
        holders
    }

    /// Why the cluster is not at rest yet, or `None` if it is.
    pub(super) fn pending_work(&self) -> Option<&'static str> {
        let (root, ids) = (self.running()[0].root(), self.ids());
        if root.is_sharded() && !root.map().is_balanced {
            return Some(BALANCER_HAS_WORK);
        }
        let holders = self.holders();
        if !root.map().region_ids().eq(holders.keys().copied()) {
            return Some("the Stores have other Regions than the map");
        }
        let mut regions = holders.iter();
        regions
            .find_map(|(region, stores)| pending_work_of(*region, stores, &root, &ids))
            .or_else(|| self.pending_placement(&root, self.placing?))
    }

    /// Why placement is not at rest yet. The map still counts as balanced until the Root's leader notices a change of the nodes.
    fn pending_placement(&self, root: &Shard, placing: Placing) -> Option<&'static str> {
        let (map, ids) = (root.map(), self.ids());
        let nodes = ids.iter().map(|id| (*id, placing.node(*id))).collect();
        let regions = balancer::wanted_regions(root, ids.len(), 0);
        let members = self.running()[0].root_members();
        let voters = match root.slots().is_empty() && map.is_placed() {
            true => ids
                .len()
                .min(placing.root_voters.max(map.replicas as usize)),
            false => ids.len(),
        };
        let has_work = map.is_paused
            || members.list.iter().filter(|it| it.voter).count() != voters
            || !map.leaving.is_empty()
            || (map.is_wanted && map.replicas != self.replicas.get())
            || placement::next_step(root, &nodes, regions, u64::MAX).is_some();
        has_work.then_some(BALANCER_HAS_WORK)
    }

    /// Checks that every slot has one owner, which the Root knows, that replicas are equal, and that the balancer has no task left.
    pub(super) fn check_rest(&self) {
        let (stores, holders) = (self.running(), self.holders());
        let (root, root_machine) = (stores[0].root(), stores[0].machine(FIRST_REGION));
        let machines = |region: RegionId| {
            holders[&region]
                .iter()
                .filter_map(move |it| it.machine(region))
        };
        assert_one_owner(holders.keys().filter_map(|region| machines(*region).next()));
        let settings = |machine: &Machine| machine.dataset().read().catalog().settings().clone();
        let state = |machine: &Machine| {
            (
                machine.dataset().read().digest().expect("a digest"),
                machine.shard(),
            )
        };
        for &region in holders.keys() {
            let machine = machines(region).next().expect("a replica");
            assert_eq!(
                &root.owners().slots_of(region),
                machine.shard().slots(),
                "the Root is wrong about Region {region}"
            );
            assert_eq!(
                Some(settings(&machine)),
                root_machine.as_ref().map(settings),
                "Region {region} has another catalog"
            );
            self.assert_counts_own_keys(&machine);
            self.assert_has_functions(&machine);
            let first = state(&machine);
            for other in machines(region).skip(1) {
                assert_eq!(state(&other), first, "replicas of Region {region} differ");
            }
        }
        let regions = balancer::wanted_regions(&root, stores.len(), 0);
        assert_eq!(
            balancer::next_step(&root, regions, u64::MAX, |_, _| 1),
            None,
            "the balancer does not rest"
        );
        if let Some(placing) = self.placing.filter(|_| root.map().is_placed()) {
            self.check_spread(root.map(), &holders, placing);
        }
    }

    /// Checks that each Region has its number of replicas, in as many zones as possible. Without zones, nodes differ by at most one in the
    /// Regions that they have and lead. It counts the real replicas, not those in the map.
    fn check_spread(&self, map: &Map, holders: &Holders, placing: Placing) {
        let ids = self.ids();
        let zones = |stores: &[StoreId]| {
            let zones = stores.iter().map(|it| placing.node(*it).zone);
            zones.collect::<BTreeSet<_>>().len()
        };
        let (copies, all_zones) = (ids.len().min(self.replicas.get() as usize), zones(&ids));
        let mut had: BTreeMap<_, _> = ids.iter().map(|id| (*id, 0)).collect();
        let mut led = had.clone();
        for (&region, stores) in holders
            .iter()
            .filter(|(id, _)| map.placement(**id).is_some())
        {
            let ids: Vec<_> = stores.iter().map(|it| it.id).collect();
            assert_eq!(ids.len(), copies, "the copies of Region {region}");
            assert_eq!(
                zones(&ids),
                all_zones.min(copies),
                "the zones of Region {region}"
            );
            for store in stores {
                *had.entry(store.id).or_default() += 1;
                *led.entry(store.id).or_default() += usize::from(store.leads(region));
            }
        }
        for (what, counts) in [("seats", had), ("leaders", led)] {
            let (least, most) = (counts.values().min(), counts.values().max());
            assert!(
                placing.zones > 0 || most.copied() <= least.map(|it| it + 1),
                "the {what} are uneven: {counts:?}"
            );
        }
    }
}

/// Why a Region that these `stores` have is not at rest yet. `all` are the nodes of the cluster.
fn pending_work_of(
    region: RegionId,
    stores: &[Rc<Store>],
    root: &Shard,
    all: &[StoreId],
) -> Option<&'static str> {
    let leads = |store: &&Rc<Store>| {
        store.inspect(region, |it| it.peer().is_leader_and_applied()) == Some(true)
    };
    let Some(leader) = stores.iter().find(leads) else {
        return Some("a Region has no leader");
    };
    let placement = root.map().placement(region);
    let listed: BTreeSet<_> = match placement {
        Some(placement) => placement
            .replicas
            .iter()
            .map(|it| (StoreId(it.store), it.id))
            .collect(),
        None => all.iter().map(|store| (*store, 0)).collect(),
    };
    let there = stores
        .iter()
        .filter_map(|store| store.inspect(region, |it| (store.id, it.replica_id)));
    let (members, machine) = (leader.members(region)?, leader.machine(region)?);
    let end = leader.inspect(region, |it| it.peer().storage().last_index());
    let reasons = [
        (
            !there.eq(listed.iter().copied()),
            "other nodes have a Region than the map lists",
        ),
        (
            !members
                .list
                .iter()
                .map(|it| (it.store, it.replica_id))
                .eq(listed)
                || members.list.iter().any(|it| !it.has_joined()),
            "a Region has other voters than the map lists",
        ),
        (
            placement.is_some_and(|it| !it.is_settled() || it.leader != leader.id.get()),
            "a replica or the leadership is yet to be handed over",
        ),
        (
            stores
                .iter()
                .any(|store| store.inspect(region, |it| it.peer().applied()) != end),
            "a replica is behind",
        ),
        (
            (stores.iter()).any(|it| {
                it.machine(region)
                    .is_some_and(|it| it.memory_only().is_witness())
            }),
            "a replica has no keys",
        ),
        (machine.shard().open().is_some(), "a move is open"),
        (
            machine.dataset().read().changes().outbox_bytes() > 0,
            "an outbox has records",
        ),
        (has_locks(&machine), "a lock has not expired"),
        (machine.commits().held().is_some(), "a slot stays held"),
        (
            !machine.commits().unreleased().is_empty(),
            "a change set is not forgotten",
        ),
        (
            machine.shard().catalog() != root.catalog(),
            "a Region lacks the catalog",
        ),
        (
            machine.dataset().read().has_leftovers(),
            "keys are left over",
        ),
    ];
    reasons
        .into_iter()
        .find_map(|(holds, reason)| holds.then_some(reason))
}

/// Panics unless every slot belongs to exactly one of these Regions.
fn assert_one_owner(regions: impl Iterator<Item = Machine>) {
    let mut owners = vec![None; SLOT_COUNT.into()];
    for shard in regions.map(|it| it.shard()) {
        for slot in shard.slots().iter() {
            if let Some(other) = owners[usize::from(slot.get())].replace(shard.region()) {
                panic!(
                    "a slot has two owners: Regions {other} and {}",
                    shard.region()
                );
            }
        }
    }
    assert!(!owners.contains(&None), "a slot has no owner");
}
