//! Keeps a node without data from bootstrapping a second cluster beside an existing one.
//!
//! A node that has lost its disk looks like a new one. It must not bootstrap if `allow-bootstrap` is `no`, or if it has ever learned of an
//! existing cluster from a node that knows the secret. That knowledge is recorded in a file, because a supervisor restarts the node, and
//! the other nodes may be unreachable then. The node can still join a cluster.
//!
//! Weaker signs of an existing cluster only make the node wait for RAFT.CLUSTER INIT: see [`hold_if_in_doubt`].

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use base::config::Settings;
use base::process::folders;
use raftstore::SharedIdentity;
use storage::engine::Engines;
use storage::ids::FIRST_REGION;
use storage::peer_storage::PeerStorage;
use storage::peer_storage::vacant::{Holding, holding};

use super::identity::Identity;

/// Holds the reason, as text.
const FILE: &str = "existing-cluster";

/// The pause between two attempts to read `backup-url`.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

const ALONE: &str = "it has a cluster secret, but no peers and no data of its own. To bootstrap a new cluster, send it RAFT.CLUSTER INIT. If \
    it has lost its data and its cluster exists, send RAFT.NODE REMOVE with its id to a member, and start it with --join HOST:PORT of a member";

/// Returns the URL of the backups of the cluster with this configuration and id, if there are any. It may block.
type FindBackups = fn(&Settings, [u8; 16]) -> anyhow::Result<Option<String>>;

/// Makes a node that has never taken part in a cluster wait for RAFT.CLUSTER INIT if its cluster may exist already:
///
/// * It has a secret, but no peers to ask. It may be the first node of a cluster that grew by joins.
/// * Its `backup-url` has backups of this cluster, or cannot be read. All members may have lost their disks.
///
/// Call it before the Root's Peer starts.
pub fn hold_if_in_doubt(
    settings: &Arc<Settings>,
    identity: &Identity,
    shared: &SharedIdentity,
    find_backups: FindBackups,
) -> io::Result<()> {
    if !identity.is_vacant || !settings.has_cluster_secret() {
        return Ok(());
    }
    if settings.cluster_peers.len() <= 1 {
        shared.bootstrap_gate().hold(ALONE.to_owned());
    } else if settings.backup.is_on() && !identity.is_restored {
        let reason = "it is checking whether backup-url has backups of this cluster";
        shared.bootstrap_gate().hold(reason.to_owned());
        let (settings, shared, id) = (Arc::clone(settings), shared.clone(), identity.cluster_id);
        thread::Builder::new()
            .name("backup-check".into())
            .spawn(move || {
                let gate = shared.bootstrap_gate();
                while gate.revise_hold(doubt_from(find_backups(&settings, id))) {
                    thread::sleep(RETRY_INTERVAL);
                }
            })?;
    }
    Ok(())
}

fn doubt_from(backups: anyhow::Result<Option<String>>) -> Option<String> {
    match backups {
        Ok(found) => found.map(|url| {
            format!(
                "its data directory is empty, but backup-url has backups of this cluster. If another node has the data, start that node. \
                 To restore the backups, stop all nodes, delete the files that this start has left in their data directories, and start \
                 them with --restore {url}. To bootstrap an empty cluster instead, send RAFT.CLUSTER INIT"
            )
        }),
        Err(error) => Some(format!(
            "it cannot check whether backup-url has backups of this cluster: {error:#}. Correct that, or send RAFT.CLUSTER INIT to \
             bootstrap an empty cluster"
        )),
    }
}

/// Durably records that a cluster exists. Returns `reason`, followed by the way to undo this.
pub fn record(dir: &Path, reason: &str) -> String {
    if let Err(error) = folders::write_durably(dir, FILE, reason.as_bytes()) {
        tracing::error!("cannot write {}: {error}", path(dir).display());
    }
    with_override(dir, reason)
}

/// Whether this node may bootstrap a cluster with the other nodes of `cluster-peers`. Fails if it would bootstrap a single-node cluster,
/// and must not. Call it before [`super::identity::establish`].
pub fn check(settings: &Settings, engines: &Engines) -> anyhow::Result<bool> {
    let recorded = recorded(&settings.dir)?;
    if recorded.is_none() && settings.allow_bootstrap {
        return Ok(true);
    }
    let is_new = PeerStorage::store_ident(engines)?.is_none();
    let reason = match recorded {
        Some(_) if !is_new && holding(engines, FIRST_REGION)? == Holding::Membership => {
            fs::remove_file(path(&settings.dir))?;
            return Ok(true);
        }
        Some(reason) => with_override(&settings.dir, &reason),
        None if is_new => format!(
            "the data directory {} is empty, and allow-bootstrap is no. If this node has lost its data, send RAFT.NODE REMOVE with \
             its id to a member, and start it with --join HOST:PORT of a member. To bootstrap a new cluster, start it once with \
             --allow-bootstrap yes",
            settings.dir.display()
        ),
        None => return Ok(false),
    };
    if settings.join.is_empty() {
        anyhow::ensure!(settings.cluster_peers.len() > 1, reason);
        tracing::warn!(
            "this node does not bootstrap a cluster, but waits for an existing one: {reason}"
        );
    }
    Ok(false)
}

fn recorded(dir: &Path) -> io::Result<Option<String>> {
    match fs::read(path(dir)) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn with_override(dir: &Path, reason: &str) -> String {
    format!(
        "{reason}. To bootstrap a new cluster here instead, use another address or another cluster-secret, and remove {}",
        path(dir).display()
    )
}

fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}
