//! Keeps the first items of a stream, in the order of their [ranks](crate::Value::write_rank).

use std::collections::BTreeSet;

use crate::error::{Error, Result};
use crate::request::MAX_ROWS;
use crate::source::Meter;

struct Entry<T> {
    rank: Vec<u8>,
    item: T,
    /// The memory that the meter holds for it.
    bytes: usize,
}

/// The items with the least ranks, one for each rank. It takes at most twice their memory.
pub(super) struct Ranking<T> {
    entries: Vec<Entry<T>>,
    /// How many of the entries are in order.
    sorted: usize,
    most: usize,
    identity: Option<Identity<T>>,
}

/// Returns bytes that are equal for the items that count as the same.
type Identity<T> = fn(&T) -> Vec<u8>;

impl<T> Ranking<T> {
    pub(super) fn new(most: usize) -> Self {
        Self {
            entries: Vec::new(),
            sorted: 0,
            most,
            identity: None,
        }
    }

    /// A ranking that keeps, of the items with the same identity, only the one with the least rank.
    pub(super) fn distinct(most: usize, identity: Identity<T>) -> Self {
        Self {
            identity: Some(identity),
            ..Self::new(most)
        }
    }

    /// Adds an item that takes `bytes` of memory.
    pub(super) fn add(
        &mut self,
        rank: Vec<u8>,
        item: T,
        bytes: usize,
        meter: &mut Meter<'_>,
    ) -> Result {
        meter.spend(100 + rank.len() + bytes / 4, 1)?;
        let last = self.entries[..self.sorted].last();
        if self.sorted == self.most && last.is_none_or(|it| it.rank <= rank) {
            return Ok(());
        }
        let bytes = size_of::<Entry<()>>() + rank.capacity() + bytes;
        meter.hold(bytes)?;
        if self.entries.is_empty() {
            // Most groups of a large result have one row.
            self.entries.reserve_exact(1);
        }
        self.entries.push(Entry { rank, item, bytes });
        match self.entries.len() >= 2 * self.sorted {
            true => self.sort(meter),
            false => Ok(()),
        }
    }

    fn bytes(&self) -> usize {
        self.entries.iter().map(|it| it.bytes).sum()
    }

    fn sort(&mut self, meter: &mut Meter<'_>) -> Result {
        let (count, before) = (self.entries.len(), self.bytes());
        meter.spend(count - self.sorted, 20 * u64::from((count + 1).ilog2()))?;
        self.entries.sort_by(|a, b| a.rank.cmp(&b.rank));
        self.entries.dedup_by(|a, b| a.rank == b.rank);
        if let Some(identity) = self.identity {
            // The identities take about as much memory as their items.
            meter.hold(before)?;
            meter.spend(before, 2)?;
            let mut seen = BTreeSet::new();
            self.entries.retain(|it| seen.insert(identity(&it.item)));
            meter.release(before);
        }
        self.entries.truncate(self.most);
        self.sorted = self.entries.len();
        meter.release(before - self.bytes());
        match self.sorted > MAX_ROWS {
            true => Err(Error::too_many_rows()),
            false => Ok(()),
        }
    }

    /// The ranks and items in order. Their memory is no longer held.
    pub(super) fn finish(
        mut self,
        meter: &mut Meter<'_>,
    ) -> Result<impl Iterator<Item = (Vec<u8>, T)> + use<T>> {
        self.sort(meter)?;
        meter.release(self.bytes());
        Ok(self.entries.into_iter().map(|it| (it.rank, it.item)))
    }
}
