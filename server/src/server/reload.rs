//! SIGHUP: reopens the log file, and rereads the TLS files and the cluster secret's file. The server keeps running. If a file cannot be
//! used, the previous state stays in force.

use std::sync::Arc;

use base::config::{Secret, Settings};
use node::services::Shared;
use os::logging;
use tokio::signal::unix::{SignalKind, signal};

/// Reloads on every SIGHUP.
pub(super) async fn at_hangup(shared: Arc<Shared>) {
    let mut hangups = match signal(SignalKind::hangup()) {
        Ok(hangups) => hangups,
        Err(error) => {
            tracing::warn!("cannot install the handler for SIGHUP: {error}");
            return;
        }
    };
    while hangups.recv().await.is_some() {
        reload(&shared);
    }
}

fn reload(shared: &Shared) {
    let settings = shared.store.config.snapshot();
    if let Err(error) = logging::reopen(&settings.logfile) {
        tracing::warn!("SIGHUP: cannot reopen the log file, so the old one stays in use: {error}");
    }
    tracing::info!(
        "SIGHUP received: reopening the log file, and reloading the certificates and the cluster secret"
    );
    if let Err(error) = shared.store.tls.replace(&settings.tls) {
        tracing::warn!("cannot load the TLS files; the previous ones stay in use: {error}");
    }
    let Some(transport) = shared.store.transport() else {
        return;
    };
    if settings.cluster_secret_file.is_empty() {
        tracing::info!(
            "cluster-secret is not reloaded. To change it while the node runs, give it in a cluster-secret-file"
        );
        return;
    }
    match secrets(&settings) {
        Ok(secrets) => {
            let count = secrets.len();
            transport.set_secrets(secrets);
            tracing::info!(
                "cluster-secret-file has {count} secrets: the first is used, all are accepted"
            );
        }
        Err(error) => tracing::warn!(
            "cannot reload the cluster secret; the previous one stays in use: {error}"
        ),
    }
}

/// The cluster secrets, as the links take them.
pub(super) fn secrets(settings: &Settings) -> Result<Vec<Vec<u8>>, String> {
    let bytes = |secret: &Secret| secret.expose().as_bytes().to_vec();
    Ok(settings.cluster_secrets()?.iter().map(bytes).collect())
}
