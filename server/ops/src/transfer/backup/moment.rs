//! A backup holds a checkpoint of each Region. The checkpoints are from different moments, so several Regions also need a later cut.

use node::services::Shared;
use storage::ids::RegionId;
use storage::proto::backup::Cut;

use super::layout::{self, RegionLayout};
use super::remote_snapshot::CheckpointSource;
use super::series::BackupId;

/// The checkpoints of one backup, and its cut.
pub(super) struct BackupMoment<'s> {
    /// Its time is after all checkpoints, and not before the cut.
    pub(super) id: BackupId,
    /// The Root's first.
    pub(super) sources: Vec<(RegionId, CheckpointSource<'s>)>,
    pub(super) cut: Option<Cut>,
}

impl<'s> BackupMoment<'s> {
    /// Makes the checkpoints. `None` if this node's Regions differ from `layout` at any time meanwhile, or if there is no leader.
    pub(super) fn now(shared: &'s Shared, layout: &RegionLayout) -> anyhow::Result<Option<Self>> {
        let Some(regions) = layout.regions(shared) else {
            return Ok(None);
        };
        // A Peer that lags could be before the start of the series, or before the pruned end of its log.
        if regions.len() == 1 && shared.regions.root().barrier().wait().is_err() {
            return Ok(None);
        }
        let mut sources = Vec::new();
        for region in &regions {
            sources.push((
                region.id(),
                CheckpointSource::make(shared, region, regions.len() > 1)?,
            ));
        }
        let id = BackupId {
            unix_ms: shared.store.time.unix_now_ms(),
            index: sources[0].1.index().get(),
        };
        Ok((RegionLayout::of(shared) == *layout).then_some(Self {
            id,
            sources,
            cut: None,
        }))
    }

    /// Gives the backup the moment of `cut`. `None` unless the cut has the same Regions and includes all checkpoints.
    pub(super) fn at(mut self, cut: Cut) -> Option<Self> {
        let fits = cut.indexes.len() == self.sources.len()
            && (self.sources.iter())
                .all(|(id, source)| source.index().get() <= layout::index_in(&cut, *id));
        self.id.unix_ms = self.id.unix_ms.max(cut.unix_ms);
        self.cut = Some(cut);
        fits.then_some(self)
    }
}

/// Moves `id` to the next millisecond that belongs to this node. The members take turns, so their backups have different names.
pub(super) fn own_id(shared: &Shared, id: BackupId) -> BackupId {
    let members = shared.regions.root().members();
    let before = members.list.iter().filter(|it| it.store < shared.store.id);
    let (turn, count) = (before.count() as u64, members.list.len().max(1) as u64);
    BackupId {
        unix_ms: id.unix_ms + (turn + count - id.unix_ms % count) % count,
        ..id
    }
}
