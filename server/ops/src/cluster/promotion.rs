//! Carries out the promotion of a standby site in this node's data directory, before the node starts. It is safe to repeat.

use base::config::Settings;
use base::process::folders;
use storage::engine::Engines;
use storage::peer_storage::promote::promote_node;
use storage::proto::standby::Promotion;

use super::identity::{offline_engines, offline_options};

/// For a node that keeps its data. `engines` are the Root's.
pub(super) fn run(
    settings: &Settings,
    engines: &Engines,
    promotion: &Promotion,
) -> anyhow::Result<()> {
    promote_node(
        (engines, &offline_options(settings)),
        promotion,
        |id| offline_engines(settings, engines, id),
        |id| Ok(folders::remove(&settings.dir, id)?),
    )?;
    tracing::warn!(
        "this node belongs to the promoted site {} from now on. To get a standby site again, start its nodes with empty directories, \
         their site, and --join",
        promotion.site
    );
    Ok(())
}
