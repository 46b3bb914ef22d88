//! Runs the threads that make backups while there is a `backup-url`, and replaces them when the location changes.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use base::config::backup::{BackupSettings, LOCATION};
use crossbeam_channel::{Receiver, Sender, bounded, select};
use node::services::Shared;
use node::services::backups::BackupState;

use super::repository::Repository;
use super::{lineage, maker, shipper};

/// How long a stopping node waits until the end of its log is saved.
const FINISH_LIMIT: Duration = Duration::from_secs(5);

/// The handle with which a stopping node ends its backups.
pub struct BackupThreads {
    /// Dropping it stops the threads.
    stop: Sender<()>,
    /// Disconnected once the end of the log is saved.
    log_saved: Receiver<()>,
}

/// Finds mistakes in the URL, the credentials and the keys, without contacting the storage.
pub fn check_location(settings: &BackupSettings) -> anyhow::Result<()> {
    if settings.is_on() {
        Repository::open(&settings.url, settings)?;
    }
    Ok(())
}

/// Starts to follow the settings. A wrong location in this node's configuration is an error; storage that does not answer is tried again.
///
/// `is_vacant`: this node is an initial member, and has never taken part in a cluster. `has_moved`: all addresses of the cluster have
/// changed, so it may be a copy.
pub fn start(
    shared: &Arc<Shared>,
    is_vacant: bool,
    has_moved: bool,
) -> anyhow::Result<BackupThreads> {
    let (config, of_cluster) = (&shared.store.config, shared.regions.root().settings());
    // Only a running node can correct a setting of the cluster. It reports the mistake in INFO.
    if LOCATION.iter().all(|name| of_cluster.get(name).is_none()) {
        check_location(&config.load().backup).context("backup-url")?;
    }
    lineage::recall(shared);
    if has_moved {
        lineage::dispute_all(shared);
    }
    let (changing, changes) = bounded(1);
    for name in LOCATION {
        let changing = changing.clone();
        config.on_set(name, move |_| {
            // One signal that waits is enough.
            let _ = changing.try_send(());
            Ok(())
        });
    }
    let ((stop, stopped), (saved, log_saved)) = (bounded(0), bounded(0));
    let shared = Arc::clone(shared);
    thread::Builder::new()
        .name("backup-switch".into())
        .spawn(move || {
            while run_at_location(&shared, is_vacant, &changes, &stopped) {}
            drop(saved);
        })?;
    Ok(BackupThreads { stop, log_saved })
}

impl BackupThreads {
    /// Saves the end of the log. A backup under way is given up.
    pub fn finish(self) {
        drop(self.stop);
        let saved = self.log_saved.recv_timeout(FINISH_LIMIT);
        if saved.is_err_and(|error| error.is_timeout()) {
            tracing::warn!("backup: the end of the log is not saved yet");
        }
    }
}

/// Makes backups at the location in force, if there is one, until it changes. False if the node stops.
fn run_at_location(
    shared: &Arc<Shared>,
    is_vacant: bool,
    changes: &Receiver<()>,
    stopped: &Receiver<()>,
) -> bool {
    let location = shared.store.config.settled().backup.clone();
    if let Some(pin) = shared.regions.root().log_pin() {
        pin.set_backups_on(location.is_on());
    }
    let mut state = shared.backups.state.lock();
    *state = BackupState {
        location: location.clone(),
        since: Some(Instant::now()),
        failures: state.failures,
        ..BackupState::default()
    };
    drop(state);
    let (end, ended) = bounded::<()>(0);
    let spawn = || {
        let (own, own_ended) = (Arc::clone(shared), ended.clone());
        thread::Builder::new()
            .name("backup".into())
            .spawn(move || maker::run(&own, &own_ended))?;
        let (own, own_ended) = (Arc::clone(shared), ended.clone());
        thread::Builder::new()
            .name("backup-log".into())
            .spawn(move || shipper::run(&own, is_vacant, &own_ended))
    };
    let shipper = location.is_on().then(spawn).transpose();
    if let Err(error) = &shipper {
        shared.backups.state.lock().log_error = Some(format!("cannot start a thread: {error}"));
    }
    let goes_on = loop {
        select! {
            recv(stopped) -> _ => break false,
            recv(changes) -> _ => {}
        }
        if !location.has_location_of(&shared.store.config.settled().backup) {
            break true;
        }
    };
    drop(end);
    if let Ok(Some(shipper)) = shipper {
        // It saves the end of the log, and must not report about this location once the next one is in use.
        let _ = shipper.join();
    }
    goes_on
}
