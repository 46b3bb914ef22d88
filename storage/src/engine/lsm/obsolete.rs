//! Drops unreachable pairs during the LSM's normal compactions.
//!
//! Log entries in tables are removed this way. A filter costs nothing until a compaction reads the entry, and then saves writing it.
//! [`super::trim`] drops entries that are still in memory, so few reach a table at all. Both are safe, because reads below the truncated
//! index are refused before they reach the engine. So it does not matter when, or whether, an entry disappears.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound;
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

/// Forgotten ranges, start to end.
#[derive(Clone, Default)]
pub(super) struct ForgottenRanges(BTreeMap<Vec<u8>, Vec<u8>>);

impl ForgottenRanges {
    /// The end of the range that has this key. An empty end means that the range has none.
    pub(super) fn end_of(&self, key: &[u8]) -> Option<&[u8]> {
        let before = (Bound::Unbounded, Bound::Included(key));
        let (_, end) = self.0.range::<[u8], _>(before).next_back()?;
        (end.is_empty() || key < end.as_slice()).then_some(end.as_slice())
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.end_of(key).is_some()
    }

    pub(super) fn starts(&self) -> impl Iterator<Item = &[u8]> {
        self.0.keys().map(Vec::as_slice)
    }
}

/// Decides which pairs an engine may drop.
pub(super) struct Obsolete {
    filter: Option<ObsoleteFilter>,
    forgotten: RwLock<ForgottenRanges>,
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

    /// Records a forgotten range. An empty one cancels the range with this `start`.
    pub(super) fn forget(&self, start: &[u8], end: &[u8]) {
        let mut forgotten = self
            .forgotten
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        match start == end {
            true => forgotten.0.remove(start),
            false => forgotten.0.insert(start.to_vec(), end.to_vec()),
        };
    }

    /// The ranges that are forgotten now.
    pub(super) fn forgotten(&self) -> ForgottenRanges {
        self.forgotten
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Factory for Obsolete {
    fn name(&self) -> &str {
        "obsolete"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(ObsoleteRanges {
            filter: self.filter.clone(),
            forgotten: self.forgotten(),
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
    forgotten: ForgottenRanges,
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
        if self.forgotten.contains(key) {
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
        let now = obsolete.forgotten();
        let forgotten: Vec<&str> = ["a", "b", "c", "d", "w", "x", "z"]
            .into_iter()
            .filter(|key| now.contains(key.as_bytes()))
            .collect();
        assert_eq!(forgotten, ["b", "c", "x", "z"]);
        obsolete.forget(b"b", b"e");
        assert!(obsolete.forgotten().contains(b"d"));
        assert_eq!(obsolete.forgotten().0.len(), 2);
    }
}
