//! A world that is a cache: its leaders drive the server's [`Evictor`].
//!
//! Clients write *fillers* instead of locks. Only fillers have an expiry, so a volatile policy protects the keys of all other checkers.
//! Memory is mostly tables, which differ between nodes. So each node's limit follows from what it uses.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use keyspace::dataset::{CACHE_SETTING, Dataset, EvictionPolicy, NodeLimits, Resource};
use resp::Frame;
use state_machine::{Eviction, Evictor, Machine};
use storage::ids::{DbIndex, FIRST_REGION, RegionId, StoreId};
use storage::proto::command::{Request, SettingChange};

use super::Options;
use super::World;
use super::clients::request_of;
use super::scene::Scene;
use super::store::Store;

const FILLERS_DB: u8 = 6;

/// `maxmemory-samples`.
const SAMPLES: usize = 1;

/// The most memory that a round frees under load. With few keys, each sample walks over all slots, which is slow.
const ROUND_BYTES: u64 = 1_000;

/// No run reaches this limit.
const AMPLE_BYTES: u64 = 256 << 20;

/// The number and size of the fillers that are written at rest.
const LAST_FILLERS: u64 = 100;
const LAST_FILLER_BYTES: u64 = 4_000;

/// Leaders on different nodes may leave an excess of the limit divided by this.
const SLACK_PARTS: u64 = 256;

/// The configuration of a cache, and what it has evicted.
pub(super) struct Cache {
    resource: Resource,
    policy: EvictionPolicy,
    max_bytes: RefCell<BTreeMap<StoreId, u64>>,
    evicted_keys: Cell<usize>,
}

impl Cache {
    fn max_bytes(&self, store: StoreId) -> u64 {
        *self.max_bytes.borrow().get(&store).unwrap_or(&AMPLE_BYTES)
    }

    fn limits(&self, store: StoreId) -> NodeLimits {
        let of = |resource| u64::from(resource == self.resource) * self.max_bytes(store);
        NodeLimits {
            maxmemory_bytes: of(Resource::Memory),
            maxdisk_bytes: of(Resource::Disk),
            policy: self.policy,
            ..NodeLimits::default()
        }
    }
}

impl Store {
    /// Writes fillers that outlive the run.
    pub(super) async fn fill(self: &Rc<Self>, count: u64, bytes: u64) -> Vec<Frame> {
        let value = "x".repeat(bytes as usize);
        let line = |_| format!("SET filler:{} {value} EX 9000", self.scene.any(0..1 << 30));
        let lines: Vec<_> = (0..count).map(line).collect();
        self.ask(request_of(FILLERS_DB.into(), &lines), lines.len())
            .await
    }

    /// Evicts while this node leads the Region. Runs as long as the replica exists.
    pub(super) async fn keep_room(self: Rc<Self>, region: RegionId) -> Option<()> {
        let (cache, machine) = (self.scene.cache.as_ref()?, self.machine(region)?);
        let mut evictor = Evictor::default();
        loop {
            let leads = self.inspect(region, |it| it.peer().is_leader_and_applied())?;
            self.measure(&machine, cache.limits(self.id), leads);
            if !leads {
                evictor.give_up(&machine);
            }
            if !leads || self.evict(cache, &machine, &mut evictor).await.is_none() {
                self.scene.until_next_poll().await;
            }
        }
    }

    /// Makes all data count, sooner than the apply worker would: loads it into memory, or saves and counts it on disk.
    fn measure(self: &Rc<Self>, machine: &Machine, limits: NodeLimits, leads: bool) {
        let (region, mut dataset) = (machine.shard().region(), machine.change());
        dataset.set_limits(limits);
        dataset.set_cache_role(leads, false);
        if dataset.is_to_load_more() {
            dataset.load_again();
            dataset.load_next(usize::MAX).expect("the engine works");
            dataset
                .promote(usize::MAX, false)
                .expect("the engine works");
        }
        machine.pressure().check(&dataset);
        let may_write = limits.resource() == Resource::Disk && !dataset.is_checkpointing();
        if may_write && dataset.databases().write_set_records() > 0 {
            drop(dataset);
            self.checkpoint(region);
        }
    }

    /// One round of eviction. `None` if no key was deleted.
    async fn evict(&self, cache: &Cache, machine: &Machine, evictor: &mut Evictor) -> Option<()> {
        let mut due = Eviction::due(machine, cache.resource, cache.limits(self.id).maxdisk_bytes)?;
        if cache.resource == Resource::Memory && self.scene.has_load.get() {
            due.bytes = due.bytes.min(ROUND_BYTES);
        }
        let (random, is_late) = (|| self.scene.any(0..u64::MAX), || self.scene.any(0..2) == 0);
        let chosen = evictor.choose(machine, due, SAMPLES, random, is_late);
        let eviction = chosen.expect("the engine works")?;
        for victim in &eviction.victims {
            let key = victim.key.escape_ascii();
            assert_eq!(
                victim.db,
                DbIndex(FILLERS_DB),
                "a key without an expiry is evicted: {key}"
            );
        }
        let (request, keys) = (eviction.request(cache.policy), eviction.victims.len());
        let is_executed = self
            .propose(machine.shard().region(), request)
            .await
            .is_ok();
        eviction.finish(machine, is_executed);
        is_executed.then(|| cache.evicted_keys.update(|it| it + keys))
    }

    fn used_bytes(&self) -> u64 {
        self.sum(|it| it.data_limit().used_bytes())
    }

    fn sum(&self, of: impl Fn(&Dataset) -> u64) -> u64 {
        let replicas = self.replicas.borrow();
        let datasets = replicas.values().map(|it| it.machine.dataset());
        datasets.map(|it| of(&it.read())).sum()
    }
}

impl World {
    /// Like [`Self::with_keys`], for a cache with ample room.
    pub(super) fn of_cache(options: Options, resource: Resource, policy: EvictionPolicy) -> Self {
        let mut scene = Scene::new(options.for_sharding(), None);
        scene.cache = Some(Cache {
            resource,
            policy,
            max_bytes: RefCell::default(),
            evicted_keys: Cell::default(),
        });
        let world = Self::bootstrap(scene);
        let (name, value) = (CACHE_SETTING.to_owned(), Some(String::new()));
        let request = Request {
            settings: vec![SettingChange { name, value }],
            ..Request::default()
        };
        world.complete(async move |store| {
            while store.log_in(FIRST_REGION, request.clone()).await.is_err() {
                store.scene.until_next_poll().await;
            }
        });
        world
    }

    fn cache(&self) -> &Cache {
        self.scene.cache.as_ref().expect("the world is a cache")
    }

    /// Sets the limit of each running node to `bytes` less than it uses.
    pub(super) fn limit_below_use(&self, bytes: u64) {
        for store in self.scene.running() {
            let limit = store.used_bytes().saturating_sub(bytes).max(1);
            self.cache().max_bytes.borrow_mut().insert(store.id, limit);
        }
    }

    /// Checks that keys were evicted so far. Then checks at rest that a lower limit is reached, and that fillers are left.
    pub(super) fn check_eviction(&self) {
        let (cache, cut_bytes) = (self.cache(), LAST_FILLERS * LAST_FILLER_BYTES / 3);
        assert!(cache.evicted_keys.get() > 0, "no key was evicted");
        cache.max_bytes.take();
        self.come_to_rest();
        let is_ok = |reply: &Frame| matches!(reply, Frame::Simple(_));
        let fill =
            || self.complete(async |store| store.fill(LAST_FILLERS, LAST_FILLER_BYTES).await);
        assert!(
            (0..3).any(|_| fill().iter().all(is_ok)),
            "no write of fillers succeeds at rest"
        );
        self.run_ms(300);
        self.come_to_rest();
        self.limit_below_use(cut_bytes);
        self.run_ms(1_000);
        self.come_to_rest();
        for store in self.scene.running() {
            let (id, used, limit) = (store.id, store.used_bytes(), cache.max_bytes(store.id));
            assert!(
                store.sum(|it| it.stats().keys[usize::from(FILLERS_DB)]) > 0,
                "all fillers are evicted"
            );
            assert!(
                used <= limit + limit / SLACK_PARTS,
                "node {id} uses {used} bytes at rest, with a limit of {limit}"
            );
        }
        cache.max_bytes.take();
    }
}
