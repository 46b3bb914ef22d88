//! Log positions: one index for each Region. They say which entries' messages must reach subscribers first.

use smallvec::SmallVec;
use storage::ids::{LogIndex, RegionId};

/// A log index for each Region; 0 for Regions that are not listed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogPositions(SmallVec<(RegionId, LogIndex), 1>);

impl LogPositions {
    /// The index of a Region.
    pub fn of(&self, region: RegionId) -> LogIndex {
        self.iter()
            .find(|(own, _)| *own == region)
            .map_or(LogIndex(0), |(_, index)| index)
    }

    /// Makes the index of a Region at least `index`.
    pub fn raise(&mut self, region: RegionId, index: LogIndex) {
        match self.0.iter_mut().find(|(own, _)| *own == region) {
            Some((_, own)) => *own = index.max(*own),
            None if index > LogIndex(0) => self.0.push((region, index)),
            None => {}
        }
    }

    /// The listed Regions, with their indexes.
    pub fn iter(&self) -> impl Iterator<Item = (RegionId, LogIndex)> {
        self.0.iter().copied()
    }

    /// Whether no Region is listed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The form for other nodes, as in `Request::after`: pairs of Region id and index, in one flat list.
    pub fn numbers(&self) -> Vec<u64> {
        self.iter()
            .flat_map(|(region, index)| [region.get(), index.get()])
            .collect()
    }

    /// Raises the indexes to at least the positions in `numbers`, which has the form of [`Self::numbers`].
    pub fn raise_to(&mut self, numbers: &[u64]) {
        for &[region, index] in numbers.as_chunks().0 {
            self.raise(RegionId(region), LogIndex(index));
        }
    }
}
