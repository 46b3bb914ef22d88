//! Tracks which elements of one collection change while it is loaded, for [`crate::dataset::cold::loading`].

use std::collections::BTreeSet;

use crate::dataset::format::record::{ElementsPrefix, RecordKey};

/// Beyond this many changes, tracking stops.
const MAX_FOLLOWED: usize = 1 << 20;

/// The engine keys of the elements that have changed since the collection's load began.
pub(crate) struct Followed {
    load: u64,
    prefix: ElementsPrefix,
    changed: BTreeSet<Box<[u8]>>,
    /// Whether there were too many changes to track.
    is_lost: bool,
}

impl Followed {
    /// Tracks, for load number `load`, the collection whose elements' engine keys begin with `prefix`.
    pub(crate) fn new(load: u64, prefix: ElementsPrefix) -> Self {
        Self {
            load,
            prefix,
            changed: BTreeSet::new(),
            is_lost: false,
        }
    }

    pub(super) fn load(&self) -> u64 {
        self.load
    }

    /// Notes a changed record, if it belongs to the collection.
    #[inline]
    pub(super) fn note(&mut self, key: &RecordKey<'_>) {
        if key.head().starts_with(&self.prefix) {
            self.note_own(key);
        }
    }

    fn note_own(&mut self, key: &RecordKey<'_>) {
        self.is_lost |= self.changed.len() >= MAX_FOLLOWED;
        if !self.is_lost {
            self.changed.insert(key.to_vec().into());
        }
    }

    /// Whether there were too many changes to track.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Takes up to `most` changes. Also returns whether more are left.
    pub(crate) fn take(&mut self, most: usize) -> (Vec<Box<[u8]>>, bool) {
        let keys = std::iter::from_fn(|| self.changed.pop_first());
        let keys = keys.take(most).collect();
        (keys, !self.changed.is_empty())
    }
}
