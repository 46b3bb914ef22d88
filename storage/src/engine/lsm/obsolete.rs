//! Drops unreachable pairs during the LSM's normal compactions.
//!
//! Log entries in tables are removed this way. A filter costs nothing until a compaction reads the entry, and then saves writing it.
//! [`super::trim`] deletes entries that are still in memory, so few reach a table at all. Both are safe, because reads below the truncated
//! index are refused before they reach the engine. So it does not matter when, or whether, an entry disappears.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use fjall::compaction::filter::{
    CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict,
};

use super::reclaim;
use super::space::{CHECK_BYTES, DiskSpace};
use super::writeback::Writeback;
use crate::engine::reserve::SpacePriority;

/// `filter(key, value)` is true if the pair, and every older value of the same key, can never be seen again in the state on disk. A pair
/// that is deleted only in memory must be kept: after a crash, replay from the last checkpoint needs it. Runs on the LSM's threads; must
/// not panic or block.
pub type ObsoleteFilter =
    Arc<dyn Fn(&[u8], &[u8]) -> bool + Send + Sync + UnwindSafe + RefUnwindSafe>;

/// Decides which pairs an engine may drop.
pub(super) struct Obsolete {
    filter: Option<ObsoleteFilter>,
    /// Forgotten ranges, start to end.
    forgotten: RwLock<BTreeMap<Vec<u8>, Vec<u8>>>,
    /// Where compactions make tables; known once the keyspace is open.
    tables: OnceLock<PathBuf>,
    space: DiskSpace,
    /// Every compaction fails.
    #[cfg(test)]
    pub(super) fails: AtomicBool,
}

impl Obsolete {
    pub(super) fn new(filter: Option<ObsoleteFilter>, space: DiskSpace) -> Self {
        Self {
            filter,
            forgotten: RwLock::default(),
            tables: OnceLock::new(),
            space,
            #[cfg(test)]
            fails: AtomicBool::new(false),
        }
    }

    /// Compactions make their tables here.
    pub(super) fn set_tables(&self, tables: PathBuf) {
        // If it is already set, the same opening set it to the same path.
        let _ = self.tables.set(tables);
    }

    /// Records a forgotten range, and returns the start of its newly forgotten part. `None` if it cancels a range, or is the first with this
    /// `start`: that one may be as old as the directory.
    pub(super) fn forget(&self, start: &[u8], end: &[u8]) -> Option<Vec<u8>> {
        let mut forgotten = self
            .forgotten
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        let before = forgotten.insert(start.to_vec(), end.to_vec())?;
        if start == end && before != end {
            forgotten.remove(start);
            return None;
        }
        Some(before)
    }

    /// The number of forgotten ranges.
    pub(super) fn ranges(&self) -> usize {
        self.forgotten
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

impl Factory for Obsolete {
    fn name(&self) -> &str {
        "obsolete"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let forgotten = self
            .forgotten
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        Box::new(ObsoleteRanges {
            filter: self.filter.clone(),
            forgotten: forgotten.clone(),
            writeback: self.tables.get().cloned().map(Writeback::new),
            stop: reclaim::stop_of_this_thread(),
            space: self.space.clone(),
            unclaimed_bytes: CHECK_BYTES,
            #[cfg(test)]
            fails: self.fails.load(Ordering::Relaxed),
        })
    }
}

/// One compaction's filter. It uses the forgotten ranges as of the compaction's start.
struct ObsoleteRanges {
    filter: Option<ObsoleteFilter>,
    forgotten: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Starts the writeback of the compaction's tables.
    writeback: Option<Writeback>,
    /// Aborts the compaction once it is true. Only compactions that have this flag may fail.
    stop: Option<Arc<AtomicBool>>,
    space: DiskSpace,
    /// Bytes that the filter has kept since room was last claimed.
    unclaimed_bytes: u64,
    #[cfg(test)]
    fails: bool,
}

impl ObsoleteRanges {
    fn is_forgotten(&self, key: &[u8]) -> bool {
        let range = (std::ops::Bound::Unbounded, std::ops::Bound::Included(key));
        self.forgotten
            .range::<[u8], _>(range)
            .next_back()
            .is_some_and(|(_, end)| end.is_empty() || key < end.as_slice())
    }

    /// Claims disk room for `bytes` more.
    fn claim(&mut self, bytes: usize) -> io::Result<()> {
        self.unclaimed_bytes += bytes as u64;
        if self.unclaimed_bytes < CHECK_BYTES {
            return Ok(());
        }
        self.unclaimed_bytes = 0;
        match self.stop {
            Some(_) => self
                .space
                .claim(SpacePriority::Compaction, CHECK_BYTES)
                .map_err(|_| ErrorKind::StorageFull.into()),
            None => {
                // The log's own compactions write little. If there is no room at all, they fail and are tried again.
                let _ = self.space.claim(SpacePriority::Log, CHECK_BYTES);
                Ok(())
            }
        }
    }
}

impl CompactionFilter for ObsoleteRanges {
    fn filter_item(&mut self, item: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        if let Some(stop) = &self.stop
            && stop.load(Ordering::Relaxed)
        {
            return Err(reclaim::broken_off());
        }
        #[cfg(test)]
        if self.fails {
            return Err(io::Error::other("the filter fails").into());
        }
        let key = item.key();
        // Destroy leaves no tombstone, so an older value of the key may come back: harmless, because it is obsolete too.
        if self.is_forgotten(key) {
            return Ok(Verdict::Destroy);
        }
        let value = item.value()?;
        if let Some(filter) = &self.filter
            && filter(key, &value)
        {
            return Ok(Verdict::Destroy);
        }
        self.claim(key.len() + value.len())?;
        if let Some(writeback) = &mut self.writeback {
            writeback.wrote(key.len() + value.len());
        }
        Ok(Verdict::Keep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgotten_ranges_are_half_open_and_replaced() {
        let obsolete = Obsolete::new(None, DiskSpace::default());
        obsolete.forget(b"b", b"d");
        obsolete.forget(b"x", b"");
        let filter = |obsolete: &Obsolete| ObsoleteRanges {
            filter: None,
            forgotten: obsolete.forgotten.read().unwrap().clone(),
            writeback: None,
            stop: None,
            space: DiskSpace::default(),
            unclaimed_bytes: 0,
            fails: false,
        };
        let now = filter(&obsolete);
        let forgotten: Vec<&str> = ["a", "b", "c", "d", "w", "x", "z"]
            .into_iter()
            .filter(|key| now.is_forgotten(key.as_bytes()))
            .collect();
        assert_eq!(forgotten, ["b", "c", "x", "z"]);
        obsolete.forget(b"b", b"e");
        assert!(filter(&obsolete).is_forgotten(b"d"));
        assert_eq!(obsolete.forgotten.read().unwrap().len(), 2);
    }
}
