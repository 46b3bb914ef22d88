//! The changes of a script or transaction that may still be undone. They abort no WATCH until they are kept.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use storage::ids::LogIndex;

use super::{KeyChange, KeyWatcher, Watches};

/// Room for more changes than this is freed, instead of being kept for the next savepoint.
const KEPT_ROOM: usize = 1024;

#[derive(Default)]
pub(super) struct Deferred {
    is_on: bool,
    changes: Vec<KeyChange>,
    /// The watches that a flush or a swap has affected. That depends on the keys at that moment.
    affected: Vec<Arc<AtomicBool>>,
}

impl Deferred {
    /// `None` while changes count at once.
    #[inline]
    pub(super) fn if_on(&mut self) -> Option<&mut Self> {
        self.is_on.then_some(self)
    }

    #[inline]
    pub(super) fn add_change(&mut self, change: KeyChange) {
        if self.changes.last() != Some(&change) {
            self.changes.push(change);
        }
    }

    pub(super) fn add_watcher(&mut self, index: LogIndex, watcher: &KeyWatcher) {
        if index > watcher.since {
            self.affected.push(Arc::clone(&watcher.changed));
        }
        // A script may flush in a loop.
        if self.affected.len() == self.affected.capacity() {
            self.affected.sort_unstable_by_key(Arc::as_ptr);
            self.affected.dedup_by(|a, b| Arc::ptr_eq(a, b));
            self.affected.reserve(self.affected.len());
        }
    }
}

impl Watches {
    /// Holds back the next changes, until [`Self::commit_deferred`] or [`Self::drop_deferred`].
    #[inline]
    pub(in crate::dataset) fn defer(&mut self) {
        self.deferred.is_on = true;
    }

    /// Notes the changes that were held back in the entry at `index`.
    pub(in crate::dataset) fn commit_deferred(&mut self, index: LogIndex) {
        self.deferred.is_on = false;
        let changes = std::mem::take(&mut self.deferred.changes);
        for &change in &changes {
            self.record_change(index, change);
            if !self.watchers.is_empty() && !change.is_of_database() {
                self.watchers.notify(index, change);
            }
        }
        for changed in &self.deferred.affected {
            changed.store(true, Ordering::Relaxed);
        }
        self.deferred.changes = changes;
        self.drop_deferred();
    }

    /// Forgets the changes that were held back.
    pub(in crate::dataset) fn drop_deferred(&mut self) {
        let deferred = &mut self.deferred;
        (deferred.is_on, deferred.affected) = (false, Vec::new());
        deferred.changes.clear();
        deferred.changes.shrink_to(KEPT_ROOM);
    }
}
