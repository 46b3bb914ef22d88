//! Keeps the checkpoints of a standby node from passing the newest consistent point, so that a promotion can replay the logs up to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use storage::ids::{LogIndex, RegionId};
use storage::proto::standby::{Mark, StandbyState};

/// The limits for the checkpoints of all Regions of a node. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct CheckpointHold(Arc<Mutex<HoldState>>);

#[derive(Debug, Default)]
struct HoldState {
    /// `None` while nothing is held. A Region without a limit may write no checkpoint.
    limits: Option<BTreeMap<RegionId, LogIndex>>,
    regions: BTreeMap<RegionId, HeldRegion>,
}

/// What a Region has asked of the hold.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldRegion {
    /// The index of the last checkpoint that has passed.
    pub passed: LogIndex,
    /// The index of the checkpoint that waits.
    pub waiting: Option<LogIndex>,
}

impl CheckpointHold {
    /// Holds the checkpoints at the point of the accepted promotion, or else at the newest one. Without a point, the hold ends.
    pub fn follow(&self, stored: &StandbyState) {
        let promotion = stored
            .accepted
            .as_ref()
            .and_then(|it| it.promotion.as_ref());
        let point = promotion.map_or(stored.points.last(), |it| it.point.as_ref());
        let limit = |(id, mark): (&u64, &Mark)| (RegionId(*id), LogIndex(mark.index));
        self.0.lock().limits = point.map(|it| it.marks.iter().map(limit).collect());
    }

    /// Whether checkpoints may have to wait.
    pub fn is_on(&self) -> bool {
        self.0.lock().limits.is_some()
    }

    /// A Region's limit, if the point includes it.
    pub fn limit(&self, region: RegionId) -> Option<LogIndex> {
        self.0.lock().limits.as_ref()?.get(&region).copied()
    }

    /// What a Region has asked so far.
    pub fn of(&self, region: RegionId) -> HeldRegion {
        let state = self.0.lock();
        state.regions.get(&region).copied().unwrap_or_default()
    }

    /// Lets a checkpoint pass whatever the limit is.
    pub fn excuse(&self, region: RegionId, index: LogIndex) {
        let mut state = self.0.lock();
        let held = state.regions.entry(region).or_default();
        (held.passed, held.waiting) = (held.passed.max(index), None);
    }

    /// Whether the checkpoint at `index` may be written now. Otherwise it counts as waiting.
    pub(crate) fn passes(&self, region: RegionId, index: LogIndex) -> bool {
        let HoldState { limits, regions } = &mut *self.0.lock();
        let held = regions.entry(region).or_default();
        let allows = |limits: &BTreeMap<_, _>| limits.get(&region).is_some_and(|it| index <= *it);
        let passes = index <= held.passed || limits.as_ref().is_none_or(allows);
        held.waiting = (!passes).then_some(index);
        if passes {
            held.passed = held.passed.max(index);
        }
        passes
    }
}
