//! Which Regions a cluster has. With the Root alone, the state after any entry is consistent. With more Regions, only a cut is.

use node::route::Target;
use node::services::Shared;
use storage::ids::{FIRST_REGION, RegionId};
use storage::proto::backup::Cut;
use storage::proto::shard::Map;

/// The Regions of a cluster. Ids are never reused, so if two layouts are equal, the cluster had no other layout between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::transfer) struct RegionLayout {
    /// All but the Root, ascending.
    pub(super) others: Vec<RegionId>,
    /// The greatest id that such a Region ever had, or 0.
    pub(in crate::transfer) last_region: u64,
}

impl RegionLayout {
    /// The layout, as far as this node has executed the Root's log.
    pub(in crate::transfer) fn of(shared: &Shared) -> Self {
        Self::of_map(shared.regions.root().memory().shard().map())
    }

    pub(super) fn of_map(map: &Map) -> Self {
        Self {
            others: map.regions.iter().map(|it| RegionId(it.id)).collect(),
            last_region: if map.last_region > FIRST_REGION.get() {
                map.last_region
            } else {
                0
            },
        }
    }

    pub(super) fn of_cut(cut: &Cut) -> Self {
        let ids = cut.indexes.keys().copied().map(RegionId);
        Self {
            others: ids.filter(|id| *id != FIRST_REGION).collect(),
            last_region: cut.last_region,
        }
    }

    /// Whether there is, or was, a Region besides the Root since the cut `last`.
    pub(super) fn needs_cut(&self, last: Option<&Cut>) -> bool {
        !self.others.is_empty() || *self != last.map(Self::of_cut).unwrap_or_default()
    }

    /// The Regions, the Root first. `None` if this node cannot reach one of them yet.
    pub(in crate::transfer) fn regions(&self, shared: &Shared) -> Option<Vec<Target>> {
        let ids = [&FIRST_REGION].into_iter().chain(&self.others);
        ids.map(|id| shared.regions.target(*id)).collect()
    }
}

/// The last entry of a Region in a cut; 0 if the cut lacks that Region.
pub(super) fn index_in(cut: &Cut, region: RegionId) -> u64 {
    cut.indexes.get(&region.get()).copied().unwrap_or(0)
}

/// Whether `cut` has all entries of `earlier`, in the Regions that both have. Times cannot tell: they come from different clocks.
pub(super) fn covers(cut: &Cut, earlier: &Cut) -> bool {
    (cut.indexes.iter()).all(|(id, index)| *index >= index_in(earlier, RegionId(*id)))
}
