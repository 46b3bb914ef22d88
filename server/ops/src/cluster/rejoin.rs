//! Lets a data directory without data follow a changed configuration. So after a mistake at the first start, or a lost disk, the operator
//! only has to correct the cause.

use std::sync::Arc;
use std::time::Duration;

use base::config::Settings;
use node::services::Shared;
use node::store::StopMode;
use os::tls::Tls;
use raftstore::refuse_to_serve;
use storage::engine::Engines;
use storage::ids::FIRST_REGION;
use storage::peer_storage::PeerStorage;
use storage::peer_storage::bootstrap::FIRST_TERM;
use storage::peer_storage::vacant::{Holding, holding};

use super::next_start::{self, NextStart};
use super::{identity, join};

/// Time between two checks whether the members know this node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The task to restart with, if the configuration has changed since the first start and following it loses no data.
pub fn reconsider(
    settings: &Settings,
    tls: &Tls,
    engines: &Engines,
) -> anyhow::Result<Option<NextStart>> {
    let Some(ident) = PeerStorage::store_ident(engines)? else {
        return Ok(None);
    };
    if settings.join.is_empty() && settings.cluster_peers.len() <= 1 {
        return Ok(None);
    }
    let dir = settings.dir.display();
    match holding(engines, FIRST_REGION)? {
        Holding::Nothing { .. } | Holding::NothingAlone if !settings.join.is_empty() => {
            Ok(Some(NextStart::Join(join::ask(settings, tls)?)))
        }
        Holding::DataAlone if !settings.join.is_empty() => anyhow::bail!(
            "the data directory {dir} has data of its own, so this node cannot join a cluster with it: use an empty dir. To keep \
             that data and run as a single node, start without join"
        ),
        Holding::NothingAlone => Ok(Some(NextStart::Anew)),
        Holding::DataAlone => anyhow::bail!(
            "the data directory {dir} holds the data of a single node, but cluster-peers bootstraps a new, empty cluster: use \
             another dir. To make a cluster of this node, start it with cluster-secret and without cluster-peers, and the others \
             with --join"
        ),
        Holding::Nothing {
            bootstrapped: false,
        } if ident.cluster_id.as_ref() != identity::bootstrap_cluster_id(settings, engines)?
            || ident.store_id != settings.node_id =>
        {
            Ok(Some(NextStart::Found))
        }
        Holding::Nothing { .. } | Holding::Membership => Ok(None),
    }
}

/// A node of `cluster-peers` whose disk was lost, and that was removed because of that, comes back as a new member.
pub async fn when_removed(shared: &Arc<Shared>, is_vacant: bool) -> ! {
    if !is_vacant || !is_turned_away(shared).await {
        std::future::pending::<!>().await;
    }
    let settings = shared.store.config.snapshot();
    let others = settings.cluster_peers.iter();
    let others = others.filter(|peer| peer.store_id.get() != settings.node_id);
    let join: Vec<String> = others.map(|peer| peer.client_address()).collect();
    tracing::warn!(
        "node {} was removed from the cluster, and the data directory is empty: this node joins as a new member",
        shared.store.id
    );
    let dir = settings.dir.clone();
    let settings = Settings {
        join,
        ..settings.as_ref().clone()
    };
    let tls = Arc::clone(&shared.store.tls);
    let joined = tokio::task::spawn_blocking(move || join::ask(&settings, &tls)).await;
    let joined = joined.unwrap_or_else(|error| Err(error.into()));
    let noted = joined.and_then(|joined| Ok(next_start::note(&dir, &NextStart::Join(joined))?));
    if let Err(error) = noted {
        refuse_to_serve(&format!("{error:#}"));
    }
    shared.store.stop.send_replace(StopMode::Restart);
    std::future::pending().await
}

/// Waits until this node takes part (false) or a member rejects it (true). A node that takes part and is removed later stays removed.
async fn is_turned_away(shared: &Shared) -> bool {
    loop {
        let Some(links) = shared.store.transport() else {
            return false;
        };
        let status = shared.regions.root().status();
        if status.term > FIRST_TERM || status.members.excludes(shared.store.id) {
            return false;
        }
        if links.is_expelled() {
            return true;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
