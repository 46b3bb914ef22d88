//! Assembles a node: opens its engines, starts its threads, and shuts it down again.

mod hooks;
mod links;
mod open;
mod regions;
mod reload;
mod start;
mod stop;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use base::config::{Config, Settings};
use base::process::supervisor;
use node::client;
use node::region::cold_expiry;
use node::services::registry::Registry;
use node::services::{Shared, cache, defrag, events, memory_guard, resets, settings, users};
use node::store::StopMode;
use ops::cluster::identity::Identity;
use ops::cluster::repair::{self, Repair};
use ops::cluster::{announce, follow_root, former_addresses, next_start, record, rejoin, rivals};
use ops::transfer::import::unfinished::{self, Left, Trigger};
use ops::transfer::import::{self, ImportRequest};
use ops::transfer::{backup, replicaof};
use ops::{admin, sharding};
use os::logging::list;
use os::tls::{self, Tls};
use storage::level;
use tokio::runtime::Runtime;

use crate::net::{IoThreads, Listeners};
use links::LinkThread;
use start::StartedNode;

/// How a node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// It stopped on request.
    Stopped,
    /// The process is to start again: a command has noted what the next start is to do.
    Restart,
}

/// Serves until a signal or SHUTDOWN.
pub fn run(config: Config) -> anyhow::Result<ExitReason> {
    let config = Arc::new(config);
    let settings = config.snapshot();
    let tls = Arc::new(Tls::open(&settings.tls)?);
    let listeners = Listeners::bind(&settings, &tls)?;
    let registry = registry(&settings)?;
    let is_cleared = next_start::clear(&settings.dir)?;
    let answer_probes = |progress| listeners.answer_probes(&progress);
    let attempt = repair::at_start(&settings, &tls, answer_probes)?;
    if matches!(attempt, Repair::Done) {
        return Ok(ExitReason::Restart);
    }
    match is_cleared {
        true => unfinished::forget(&settings.dir)?,
        false => backup::restore::at_first_start(&settings, &registry, answer_probes)?,
    }
    let left = unfinished::check(&settings)?;
    repair::watch_for_damage(&settings);
    match start::start(&config, tls, registry) {
        Ok(Some(node)) => serve_until_stopped(node, listeners, left),
        Ok(None) => Ok(ExitReason::Restart),
        Err(error) => {
            repair::after_failure(&settings, attempt, error).map(|()| ExitReason::Restart)
        }
    }
}

/// Starts the threads for clients, for other nodes and for backups, and stops all threads at the end.
fn serve_until_stopped(
    node: StartedNode,
    mut listeners: Listeners,
    left: Left,
) -> anyhow::Result<ExitReason> {
    let StartedNode {
        shared,
        identity,
        runtime,
        threads,
        region_manager,
        links,
    } = node;
    let settings = shared.store.config.snapshot();
    let io_threads = IoThreads::start(&shared, settings.io_thread_count())?;
    let link_thread = LinkThread::start_for(&settings)?;
    let members = threads.router().status().members;
    let former = former_addresses::update(&settings, identity.store, &members)?;
    let backups = backup::start(&shared, identity.is_vacant, former.has_moved)?;
    let end = runtime.block_on(async {
        begin_upkeep(&shared);
        tokio::spawn(region_manager.clone().follow_map(Arc::clone(&shared)));
        listeners.serve_http(&shared)?;
        if let Some(thread) = &link_thread {
            thread
                .connect(
                    &shared,
                    threads.router(),
                    &identity,
                    &links,
                    former.addresses,
                )
                .await?;
        }
        serve(&shared, &settings, &identity, &io_threads, listeners, left).await
    })?;
    tracing::info!("stopping");
    // Replies that clients still wait for may need the links.
    let stopped = runtime.spawn_blocking(move || io_threads.stop());
    runtime.block_on(stopped)?;
    backups.finish();
    if let Some(transport) = shared.store.transport() {
        runtime.block_on(transport.shutdown());
    }
    drop(link_thread);
    threads.stop();
    region_manager.stop();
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

/// Starts the tasks of the main thread that go on while the node stops.
fn begin_upkeep(shared: &Arc<Shared>) {
    tokio::spawn(reload::at_hangup(Arc::clone(shared)));
    tokio::spawn(repair::report_damaged_data(Arc::clone(shared)));
    tokio::spawn(events::serve(Arc::clone(shared)));
    tokio::spawn(defrag::run(Arc::clone(shared)));
    tokio::spawn(resets::follow(Arc::clone(shared)));
    tokio::spawn(shared.regions.clone().coordinate());
    tokio::spawn(shared.regions.clone().retire_marks());
    tokio::spawn(settings::follow(Arc::clone(shared)));
    tokio::spawn(settings::compare(Arc::clone(shared)));
    tokio::spawn(supervisor::stay_awake(shared.store.config.snapshot()));
    tokio::spawn(users::wake_at_changes(Arc::clone(shared)));
}

/// Everything else that runs on the main thread, until the node is to stop.
async fn serve(
    shared: &Arc<Shared>,
    settings: &Settings,
    identity: &Identity,
    io_threads: &IoThreads,
    listeners: Listeners,
    left: Left,
) -> anyhow::Result<ExitReason> {
    if let Left::PartFor(file) = &left {
        tracing::warn!(
            "RAFT.IMPORT of {file} was interrupted when this node stopped, so only some of its keys were imported. Send it again, with REPLACE"
        );
        // INFO reports it as a failed import.
        drop(shared.imports.begin(file));
    }
    let addresses = listeners.addresses();
    let imports = !settings.import.is_empty() && !import::unfinished::is_done(settings);
    shared.imports.block_clients(imports);
    let accept = async {
        until_level_is_in_force(shared).await;
        io_threads.accept(shared, listeners).await
    };
    // These tasks make proposals, which need a `LocalSet`.
    let seeding = tokio::task::LocalSet::new();
    seeding.spawn_local(users::seed(Arc::clone(shared)));
    seeding.spawn_local(admin::raft::shard::at_bootstrap(
        Arc::clone(shared),
        identity.is_vacant,
    ));
    let how = tokio::select! {
        accepted = accept => return accepted.map(|()| ExitReason::Stopped),
        failed = seeding.run_until(become_ready(shared, settings, &left, addresses)) => match failed? {},
        never = admin::watch::run(shared) => never,
        never = sharding::run(shared) => never,
        never = replicaof::keep_links(shared) => never,
        never = shared.regions.for_each_region(async |region| cold_expiry::sweep(&region).await) => never,
        never = cache::keep_room(shared) => never,
        never = memory_guard::run(shared) => never,
        never = follow_root::run(shared) => never,
        never = ops::standby::run(shared) => never,
        never = announce::keep_address(shared) => never,
        never = rejoin::when_removed(shared, identity.is_vacant) => never,
        never = record::keep_current(shared) => never,
        never = rivals::run(shared, identity) => never,
        never = tls::keep_current(&shared.store.tls, || shared.store.config.load().tls.clone()) => never,
        how = stop::until_requested(shared) => how?,
    };
    stop::finish(shared, how).await;
    Ok(if how == StopMode::Restart {
        ExitReason::Restart
    } else {
        ExitReason::Stopped
    })
}

/// A single node raises its level a tick after its first start. Clients wait for that in the listeners' queues, so that their first
/// command already has all features.
async fn until_level_is_in_force(shared: &Shared) {
    /// A full disk, or a long log to replay, keeps clients out no longer than this.
    const LIMIT: Duration = Duration::from_secs(3);
    let will_rise = || {
        let in_force = shared.regions.root().level();
        let holds_upgrade = shared.store.config.load().hold_upgrade;
        in_force < level::supported(level::NEWEST, in_force, holds_upgrade)
    };
    let raised = async {
        while shared.store.transport().is_none() && will_rise() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let _ = tokio::time::timeout(LIMIT, raised).await;
}

/// Runs the configured import while clients must wait, then announces that the node is ready. Returns only with an error.
async fn become_ready(
    shared: &Arc<Shared>,
    settings: &Settings,
    left: &Left,
    addresses: Vec<SocketAddr>,
) -> anyhow::Result<!> {
    if shared.imports.progress().is_none() {
        if !settings.import.is_empty() {
            tracing::info!("{} was imported by an earlier start", settings.import);
        }
    } else {
        let importing = shared.imports.begin(&settings.import);
        let importing = importing.context("an import is already in progress")?;
        let order = ImportRequest {
            file: Path::new(&settings.import),
            replace: settings.import_replace,
            skip_unreadable: settings.import_skip_unreadable,
            again: *left == Left::PartOfTheSame,
            trigger: Trigger::AtStart,
        };
        tokio::select! {
            imported = import::run(shared, order, importing) => imported?,
            never = supervisor::report_progress(settings, || shared.imports.progress()) => never,
        };
        shared.imports.block_clients(false);
    }
    until_level_is_in_force(shared).await;
    let socket = Some(settings.unixsocket.clone()).filter(|path| !path.is_empty());
    let places = list(addresses.iter().map(ToString::to_string).chain(socket));
    // Redis's line, for which tools such as Testcontainers wait.
    tracing::info!("* Ready to accept connections");
    tracing::info!("ready to accept connections at {places}");
    supervisor::ready(settings);
    std::future::pending().await
}
