//! Finds the backups that a cluster made before its nodes lost their disks.

use base::config::Settings;
use storage::proto::store::StoreAddress;

use super::repository::{Repository, Unavailable};
use super::series::Series;

/// The URL of the newest series of the cluster that `cluster-peers` describes, if `backup-url` has one. Blocks.
///
/// A recovery, a restore or a new secret makes the id of a cluster differ from the one that its configuration gives. So a series also counts
/// if its newest backup names a member at an address of `cluster-peers`.
pub fn find(settings: &Settings, cluster_id: [u8; 16]) -> anyhow::Result<Option<String>> {
    let url = &settings.backup.url;
    let repository = Repository::open(url, &settings.backup)?;
    let is_peer = |member: &StoreAddress| {
        let mut peers = settings.cluster_peers.iter();
        peers.any(|peer| peer.host == member.host && u32::from(peer.port) == member.port)
    };
    for series in Series::all(&repository)?.iter().rev() {
        if series.has_id(cluster_id) || members(series)?.iter().any(is_peer) {
            return Ok(Some(series.url(url)));
        }
    }
    Ok(None)
}

/// The members in the newest backup. None if that is damaged, or encrypted with another cluster's key.
fn members(series: &Series<'_>) -> anyhow::Result<Vec<StoreAddress>> {
    let Some(newest) = series.backups()?.pop() else {
        return Ok(Vec::new());
    };
    match series.manifest(newest) {
        Err(error) if error.is::<Unavailable>() => Err(error),
        manifest => {
            let region = manifest.ok().and_then(|it| it.header?.region);
            Ok(region.unwrap_or_default().stores)
        }
    }
}
