//! Carries out the promotion of a standby site in this node's data directory, before the node starts. It is safe to repeat.

use anyhow::Context;
use base::config::Settings;
use base::process::folders;
use storage::engine::Engines;
use storage::ids::FIRST_REGION;
use storage::peer_storage::promote::promote;
use storage::peer_storage::{PeerStorage, life};
use storage::proto::standby::Promotion;
use storage::snapshot;

use super::identity::{offline_engines, offline_options, snapshot_dir};

/// For a node that keeps its data. `engines` are the Root's.
pub(super) fn run(
    settings: &Settings,
    engines: &Engines,
    promotion: &Promotion,
) -> anyhow::Result<()> {
    let own = PeerStorage::any_ident(engines)?
        .context("the data directory is empty")?
        .store_id;
    let raft = engines.raft.as_ref();
    for (id, record) in life::read(raft)? {
        if promotion.keeps(id, own) {
            let engines = offline_engines(settings, engines, id)?;
            promote(&engines, id, offline_options(settings), promotion)?;
        } else {
            // The new cluster may give its ids to other Regions and replicas.
            life::end(raft, id, record.replica_id)?;
            life::delete_log(raft, id)?;
            snapshot::clean(&snapshot_dir(&settings.dir), id)?;
            folders::remove(&settings.dir, id)?;
            life::forget(raft, id)?;
        }
    }
    promote(engines, FIRST_REGION, offline_options(settings), promotion)?;
    tracing::warn!(
        "this node belongs to the promoted site {} from now on. To get a standby site again, start its nodes with empty directories, \
         their site, and --join",
        promotion.site
    );
    Ok(())
}
