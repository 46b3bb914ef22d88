//! Keeps a node without data from bootstrapping a second cluster beside an existing one.
//!
//! A node that has lost its disk looks like a new one. It must not bootstrap if `allow-bootstrap` is `no`, or if it has ever learned of an
//! existing cluster from a node that knows the secret. That knowledge is recorded in a file, because a supervisor restarts the node, and
//! the other nodes may be unreachable then. The node can still join a cluster.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::config::Settings;
use base::process::folders;
use storage::engine::Engines;
use storage::ids::FIRST_REGION;
use storage::peer_storage::PeerStorage;
use storage::peer_storage::vacant::{Holding, holding};

/// Holds the reason, as text.
const FILE: &str = "existing-cluster";

/// How long a new single node with a secret waits before it serves. The members of a cluster dial a lost node at least once a second.
pub const WAIT_FOR_CONTACT: Duration = Duration::from_millis(1250);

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
