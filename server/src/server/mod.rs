//! Puts a Store together: opens its engines, starts its threads, and takes it down again.

mod hooks;
mod links;
mod open;
mod reload;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::Context;
use parking_lot::RwLock;
use storage::dataset::Obsolete;
use storage::level;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::cluster::{announce, identity, next_start, rejoin};
use crate::config::{Config, Settings};
use crate::insight::Insight;
use crate::machine::{Machine, Outstanding};
use crate::net::{IoThreads, Listeners};
use crate::os::bootstrap::stop_signal;
use crate::os::tls::{self, Tls};
use crate::os::{open_files, supervisor};
use crate::raftstore::{LogHold, Role, SharedLimits, SharedPriority};
use crate::region::{Region, cold_expiry};
use crate::route::Regions;
use crate::services::registry::Registry;
use crate::services::{Shared, cache, notices, settings, users};
use crate::store::stats::Stats;
use crate::store::{Stop, Store};
use crate::transfer::import::unfinished::{self, Left, Trigger};
use crate::transfer::import::{self, Order};
use crate::transfer::{backup, dump_file, replicaof};
use crate::{acl, admin, client, sharding};
use links::{LinkThread, Links};
use open::{Live, open_dataset, open_engines, open_reserve, start_store};

/// How long a stopping Store waits for its last checkpoint; the log has everything anyway.
const LAST_CHECKPOINT: Duration = Duration::from_secs(10);

/// How long a stopping leader waits for another one.
const HAND_OVER: Duration = Duration::from_secs(1);

/// How a Store has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// As it was told to.
    Stopped,
    /// The process is to start again: a command has noted what the next start is to do.
    Restart,
}

/// Serves until a signal or SHUTDOWN.
pub fn run(config: Config) -> anyhow::Result<End> {
    let config = Arc::new(config);
    let settings = config.snapshot();
    let tls = Arc::new(Tls::open(&settings.tls)?);
    let mut listeners = Listeners::bind(&settings)?;
    let registry = registry(&settings)?;
    let obsolete = Obsolete::default();
    let next = next_start::read(&settings.dir)?;
    if next_start::clear(&settings.dir, next.as_ref())? {
        unfinished::forget(&settings.dir)?;
    }
    backup::restore::at_first_start(&settings, &registry, |progress| {
        listeners.answer_probes(&progress)
    })?;
    let left = unfinished::look(&settings)?;
    let reserve = open_reserve(&settings)?;
    let insight = Arc::new(Insight::default());
    let engines = open_engines(&settings, &obsolete, &reserve, &insight)?;
    next_start::run(&settings, &engines, next)?;
    if let Some(next) = rejoin::reconsider(&settings, &tls, &engines)? {
        next_start::note(&settings.dir, &next)?;
        return Ok(End::Restart);
    }
    let identity = identity::establish(&settings, &tls, &engines)?;
    if settings.import.is_empty() {
        for notice in dump_file::not_loaded(&settings, identity.birth) {
            tracing::warn!("{notice}");
        }
    }
    let open = open_dataset(&engines, &settings, &obsolete);
    let outstanding = Outstanding::of(identity.store, identity::random_u64()?);
    let mut dataset = open()?;
    dataset.agree_to_evict(settings.evict_stored_data);
    if (identity.is_vacant && dataset.is_empty()) || cache::mark::is_set(&settings.dir) {
        dataset.go_on_as_cache();
    }
    hooks::set_counting(&settings);
    let commands = registry.entries().iter().map(|entry| entry.profile);
    let machine = Machine::new(Arc::new(RwLock::new(dataset)))
        .recognising(outstanding)
        .with_insight(insight)
        .with_users(acl::Directory::new(settings.users.clone(), commands))?;
    let links = Arc::new(Links::default());
    let live = Live {
        log_hold: settings.backup.is_on().then(LogHold::default),
        active_expire: Arc::new(AtomicBool::new(true)),
        limits: SharedLimits::new(settings.limits),
        priority: SharedPriority::new(settings.priority()),
        reserve,
    };
    let threads = start_store(
        &settings, &engines, &identity, &machine, &links, &live, open,
    )?;
    let runtime = current_thread_runtime()?;
    let router = threads.router();
    let store = Arc::new(Store {
        id: identity.store,
        cluster_id: identity.cluster_id,
        birth: identity.birth,
        run_id: identity::random_hex()?,
        started: Instant::now(),
        config: Arc::clone(&config),
        cluster_enabled: settings.cluster_enabled,
        databases: settings.databases,
        tls,
        time: Arc::clone(router.time()),
        reserve: live.reserve,
        users: Arc::clone(machine.users()),
        tracking: Arc::clone(machine.tracking()),
        insight: Arc::clone(machine.insight()),
        called: Arc::clone(machine.called()),
        stats: Stats::new(registry.entries().len()),
        pause: Default::default(),
        active_expire: live.active_expire,
        stop: watch::Sender::new(Stop::No),
        background: runtime.handle().clone(),
        transport: OnceLock::new(),
        random: identity::random_u64()?.into(),
    });
    let regions = Regions::new(
        &store,
        Region::start(&store, router.clone(), machine, engines),
    );
    let shared = Arc::new(Shared::new(store, regions, registry));
    hooks::install(&shared, live.limits, live.priority);
    settings::adopt(&shared);
    open_files::heed_maxclients(&config);
    let io_threads = IoThreads::start(&shared, settings.io_thread_count())?;
    let link_thread = LinkThread::start_for(&settings)?;
    let backups = live
        .log_hold
        .map(|hold| backup::start(&shared, hold, identity.is_vacant))
        .transpose()?;
    let end = runtime.block_on(async {
        begin_upkeep(&shared);
        listeners.answer_watchers(&shared)?;
        if let Some(thread) = &link_thread {
            thread.connect(&shared, router, &identity, &links).await?;
        }
        serve(
            &shared,
            &settings,
            identity.is_vacant,
            &io_threads,
            listeners,
            left,
        )
        .await
    })?;
    tracing::info!("stopping");
    // What clients were promised may still go over links.
    let stopped = runtime.spawn_blocking(move || io_threads.stop());
    runtime.block_on(stopped)?;
    if let Some(backups) = backups {
        backups.finish();
    }
    if let Some(transport) = shared.store.transport() {
        runtime.block_on(transport.shutdown());
    }
    drop(link_thread);
    threads.stop();
    tracing::info!("bye");
    Ok(end)
}

/// Every command, under its configured name.
pub fn registry(settings: &Settings) -> anyhow::Result<Registry> {
    let mut registry = Registry::new(&client::commands::FAMILIES, &admin::FAMILIES);
    for (command, name) in &settings.renamed_commands {
        registry
            .rename(command, name)
            .with_context(|| format!("rename-command {command} {name:?}"))?;
    }
    Ok(registry)
}

fn current_thread_runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
}

/// Starts the tasks of the main thread that go on while the Store stops.
fn begin_upkeep(shared: &Arc<Shared>) {
    tokio::spawn(reload::at_hangup(Arc::clone(shared)));
    tokio::spawn(notices::serve(Arc::clone(shared)));
    tokio::spawn(settings::follow(Arc::clone(shared)));
    tokio::spawn(settings::compare(Arc::clone(shared)));
    tokio::spawn(supervisor::stay_awake(shared.store.config.snapshot()));
    tokio::spawn(users::wake_at_changes(Arc::clone(shared)));
}

/// Everything else that runs on the main thread, until the Store is to stop.
async fn serve(
    shared: &Arc<Shared>,
    settings: &Settings,
    is_vacant: bool,
    io_threads: &IoThreads,
    listeners: Listeners,
    left: Left,
) -> anyhow::Result<End> {
    if let Left::PartFor(file) = &left {
        tracing::warn!(
            "RAFT.IMPORT of {file} was broken off when this node ended: a part of its keys is there. Send it again, with REPLACE"
        );
        // INFO tells it, as of an import that has failed.
        drop(shared.imports.begin(file));
    }
    let addresses = listeners.addresses();
    let imports = !settings.import.is_empty() && !import::unfinished::is_done(settings);
    shared.imports.hold_clients(imports);
    let mut stop = shared.store.stop.subscribe();
    let accept = async {
        until_level_is_in_force(shared).await;
        io_threads.accept(shared, listeners).await
    };
    // A proposal is handed over by a task of its thread.
    let seeding = tokio::task::LocalSet::new();
    seeding.spawn_local(users::seed(Arc::clone(shared)));
    let how = tokio::select! {
        never = seeding.run_until(std::future::pending::<std::convert::Infallible>()) => match never {},
        accepted = accept => return accepted.map(|()| End::Stopped),
        failed = become_ready(shared, settings, &left, addresses) => match failed? {},
        never = admin::watch::run(shared) => match never {},
        never = sharding::run(shared) => match never {},
        never = replicaof::keep_link(shared) => match never {},
        never = cold_expiry::sweep(shared.regions.all()) => match never {},
        never = cache::keep_room(shared) => match never {},
        never = announce::keep_address(shared) => match never {},
        never = rejoin::when_removed(shared, is_vacant) => match never {},
        never = tls::keep_current(&shared.store.tls, &shared.store.config) => match never {},
        signal = stop_signal() => {
            let signal = signal?;
            tracing::info!("{signal} received");
            if shared.imports.progress().is_some() {
                tracing::warn!("the import is not complete");
            }
            Stop::Checkpoint
        }
        changed = stop.wait_for(|stop| *stop != Stop::No) => changed.map_or(Stop::Now, |stop| *stop),
    };
    if how != Stop::Restart {
        supervisor::stopping(settings);
    }
    shared.regions.all().begin_to_stop();
    hand_over(shared).await;
    if how != Stop::Now {
        last_checkpoint(shared).await;
    }
    shared.store.stop.send_replace(Stop::Now);
    Ok(if how == Stop::Restart {
        End::Restart
    } else {
        End::Stopped
    })
}

/// A single node raises its level a tick after its first start. Clients wait for that in the listeners' queues, because libraries ask
/// once for `redis_version` and the modules, and keep the answer.
async fn until_level_is_in_force(shared: &Shared) {
    /// A full disk, or a long log to replay, keeps clients out no longer than this.
    const LIMIT: Duration = Duration::from_secs(3);
    let raised = async {
        while shared.store.transport().is_none() && shared.regions.root().level() < level::NEWEST {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let _ = tokio::time::timeout(LIMIT, raised).await;
}

/// Imports what was asked for, while clients are told to wait, and says that the node is ready. Never ends without an error.
async fn become_ready(
    shared: &Arc<Shared>,
    settings: &Settings,
    left: &Left,
    addresses: Vec<SocketAddr>,
) -> anyhow::Result<Infallible> {
    if shared.imports.progress().is_none() {
        if !settings.import.is_empty() {
            tracing::info!("{} was imported by an earlier start", settings.import);
        }
    } else {
        let importing = shared.imports.begin(&settings.import);
        let importing = importing.context("an import is under way already")?;
        let order = Order {
            file: Path::new(&settings.import),
            replace: settings.import_replace,
            skip_unreadable: settings.import_skip_unreadable,
            again: *left == Left::PartOfTheSame,
            trigger: Trigger::AtStart,
        };
        tokio::select! {
            imported = import::run(shared, order, importing) => imported?,
            never = supervisor::starting(settings, || shared.imports.progress()) => match never {},
        };
        shared.imports.hold_clients(false);
    }
    for address in addresses {
        tracing::info!("ready to accept connections at {address}");
    }
    supervisor::ready(settings);
    std::future::pending().await
}

/// A leader lets another voter take over before it stops, so that nobody has to wait for an election.
async fn hand_over(shared: &Shared) {
    let status = shared.regions.all().status();
    let Some(to) = status.successor().filter(|_| status.role == Role::Leader) else {
        return;
    };
    let mut leaders = shared.regions.all().subscribe_leader();
    shared.regions.all().transfer_leader(to);
    let other = leaders.wait_for(|leader| leader.is_some_and(|leader| leader != shared.store.id));
    match tokio::time::timeout(HAND_OVER, other).await {
        Ok(Ok(_)) => tracing::info!("node {to} leads from now on"),
        _ => tracing::warn!("no other node has taken over: there will be an election"),
    }
}

/// Makes the next start short. Whatever it misses is in the log.
async fn last_checkpoint(shared: &Shared) {
    match tokio::time::timeout(LAST_CHECKPOINT, shared.regions.all().checkpoint()).await {
        Ok(Ok(index)) => {
            tracing::info!("everything up to log index {index} is in the last checkpoint")
        }
        _ => tracing::warn!("no last checkpoint: the next start replays more of the log"),
    }
}
