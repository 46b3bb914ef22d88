//! The first half of a start: opens the data directory, and starts the Regions. Nothing is served yet.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use base::acl;
use base::config::Config;
use base::process::open_files;
use base::stats::Stats;
use keyspace::dataset::FlushedRecords;
use node::region::Region;
use node::route::Regions;
use node::services::registry::Registry;
use node::services::standby::Standby;
use node::services::{Shared, settings};
use node::store::counters::Counters;
use node::store::{StopMode, Store};
use ops::cluster::identity::{self, Identity};
use ops::cluster::next_start::{self, NextStart};
use ops::cluster::{bootstrap_guard, directory, rejoin};
use ops::transfer::{backup, dump_file};
use os::tls::Tls;
use parking_lot::RwLock;
use raftstore::RegionThreads;
use state_machine::{Machine, PendingRequests};
use storage::ids::FIRST_REGION;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::links::StoreLinks;
use super::open::{
    self, Opener, first_dataset, open_dataset, open_engines, open_reserve, open_storage,
};
use super::regions::RegionManager;
use super::{current_thread_runtime, hooks};

/// A node whose Regions run.
pub(super) struct StartedNode {
    pub(super) shared: Arc<Shared>,
    pub(super) identity: Identity,
    /// The runtime of the main thread.
    pub(super) runtime: Runtime,
    /// The Root's threads.
    pub(super) threads: RegionThreads,
    pub(super) region_manager: RegionManager,
    pub(super) links: Arc<StoreLinks>,
}

/// `None` if the process must restart first, because the data directory has to follow a changed configuration.
pub(super) fn start(
    config: &Arc<Config>,
    tls: Arc<Tls>,
    registry: Registry,
) -> anyhow::Result<Option<StartedNode>> {
    let (settings, obsolete) = (config.snapshot(), FlushedRecords::default());
    let contents = directory::verify(&settings)?;
    let reserve = open_reserve(&settings)?;
    let stats = Arc::new(Stats::default());
    if settings.metrics_port != 0 {
        ops::admin::metrics::start_recording(&stats)?;
    }
    let kv = open::KvEngines::new(&settings, &reserve, &stats);
    let engines = open_engines(&settings, contents, &obsolete, &kv)?;
    next_start::run(&settings, &engines)?;
    if let Some(next) = rejoin::reconsider(&settings, &tls, &engines)? {
        if matches!(next, NextStart::Found) {
            backup::restore::check_share(&settings)?;
        }
        next_start::note(&settings.dir, &next)?;
        return Ok(None);
    }
    let may_bootstrap = bootstrap_guard::check(&settings, &engines)?;
    let identity = identity::establish(&settings, &tls, &engines)?;
    if settings.import.is_empty() {
        for notice in dump_file::not_loaded(&settings, identity.birth) {
            tracing::warn!("{notice}");
        }
    }
    let storage = open_storage(FIRST_REGION, &engines, &settings)?;
    let open = open_dataset(FIRST_REGION, &engines, &settings, &obsolete);
    let pending_requests = PendingRequests::of(identity.store, identity::random_u64()?);
    let dataset = first_dataset(&open, &settings, identity.is_vacant)?;
    open::check_memory_only(&settings, &dataset)?;
    hooks::set_counting(&settings);
    let commands = registry.entries().iter().map(|entry| entry.profile);
    let machine = Machine::new(Arc::new(RwLock::new(dataset)))
        .recognising(pending_requests)
        .with_stats(stats)
        .with_users(acl::CommandDirectory::new(settings.users.clone(), commands))?;
    let standby = Standby::open(&settings.dir, &identity.cluster_id)?;
    let opener = Opener::start(
        &settings,
        identity.store,
        &engines.raft,
        reserve,
        standby.hold.clone(),
    )?;
    bootstrap_guard::hold_if_in_doubt(
        &settings,
        &identity,
        &opener.identity,
        backup::earlier::find,
    )?;
    let threads = opener.start_peer(&settings, (storage, 0), &machine, open)?;
    let runtime = current_thread_runtime()?;
    let router = threads.router();
    if !may_bootstrap {
        router.bar_bootstrap(identity.store, true);
    }
    let store = Arc::new(Store {
        id: identity.store,
        cluster_id: identity.cluster_id,
        birth: identity.birth,
        run_id: identity::random_hex()?,
        started: Instant::now(),
        config: Arc::clone(config),
        cluster_enabled: settings.cluster_enabled,
        databases: settings.databases,
        tls,
        time: Arc::clone(router.time()),
        reserve: Arc::clone(&opener.reserve),
        users: Arc::clone(machine.users()),
        tracking: Arc::clone(machine.tracking()),
        stats: Arc::clone(machine.stats()),
        called: Arc::clone(machine.called()),
        counters: Counters::new(registry.entries().len(), &machine.stats().metrics),
        pause: Default::default(),
        active_expire: Arc::clone(&opener.active_expire),
        read_leases: opener.read_leases.clone(),
        has_damaged_data: Default::default(),
        sends_typed_calls: false.into(),
        cluster_identity: opener.identity.clone(),
        is_drained: false.into(),
        stop: watch::Sender::new(StopMode::No),
        background: runtime.handle().clone(),
        transport: OnceLock::new(),
        random: identity::random_u64()?.into(),
    });
    let regions = Regions::new(
        &store,
        Region::start(&store, router.clone(), machine, engines.clone()),
    );
    if identity.is_restarted && !identity.is_vacant {
        regions.note_restart();
    }
    let shared = Arc::new(Shared::new(
        store,
        regions,
        registry,
        standby,
        crate::COMMIT,
    ));
    let (links, limits, priority, upgrade_hold) = (
        Arc::clone(&opener.links),
        opener.limits.clone(),
        opener.priority.clone(),
        opener.upgrade_hold.clone(),
    );
    let region_manager = RegionManager::open(&shared, opener, kv, engines)?;
    hooks::install(&shared, limits, priority, upgrade_hold);
    open_files::enforce_maxclients(config);
    settings::adopt(&shared);
    Ok(Some(StartedNode {
        shared,
        identity,
        runtime,
        threads,
        region_manager,
        links,
    }))
}
