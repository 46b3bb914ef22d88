//! The live part of the log's memtable: the newest pair of each key that is not forgotten.
//!
//! Dead pairs are left behind by a copy or a flush, and never removed. The skip list would not free a removed pair that a scan has passed.

use std::ops::Bound;
use std::sync::Arc;

use fjall::{AbstractTree, Keyspace, LsmError};
use lsm_tree::{InternalValue, Memtable, SeqNo};

use super::obsolete::ForgottenRanges;

/// A memtable, without the ranges that were forgotten when this was made. All work follows the number of live pairs.
pub(super) struct LivePart {
    pub(super) memtable: Arc<Memtable>,
    pub(super) forgotten: ForgottenRanges,
}

impl LivePart {
    /// The newest pair of the first key from `start` on.
    fn seek(&self, start: Bound<&[u8]>) -> Option<InternalValue> {
        // The pairs of a key are ordered from the newest to the oldest.
        let place = |key: &[u8], seqno| InternalValue::new_tombstone(key, seqno).key;
        let start = match start {
            Bound::Included([]) | Bound::Unbounded => Bound::Unbounded,
            Bound::Included(key) => Bound::Included(place(key, SeqNo::MAX)),
            Bound::Excluded(key) => Bound::Excluded(place(key, 0)),
        };
        let pair = self.memtable.items.lower_bound(start.as_ref())?;
        Some(InternalValue::new(pair.key().clone(), pair.value().clone()))
    }

    fn seek_live(&self, start: Bound<&[u8]>) -> Option<InternalValue> {
        let mut pair = self.seek(start)?;
        loop {
            pair = match self.forgotten.end_of(&pair.key.user_key) {
                None => return Some(pair),
                Some([]) => return None,
                Some(end) => self.seek(Bound::Included(end))?,
            };
        }
    }

    fn pairs(&self) -> impl Iterator<Item = InternalValue> {
        std::iter::successors(self.seek_live(Bound::Unbounded), |pair| {
            self.seek_live(Bound::Excluded(&pair.key.user_key))
        })
    }

    /// Whether the memtable has a forgotten pair.
    pub(super) fn has_forgotten(&self) -> bool {
        let starts = self.forgotten.starts();
        let mut firsts = starts.filter_map(|start| self.seek(Bound::Included(start)));
        firsts.any(|pair| self.forgotten.contains(&pair.key.user_key))
    }

    /// The number of pairs, and their bytes as [`Memtable::size`] counts them.
    pub(super) fn size(&self) -> (usize, u64) {
        self.pairs().fold((0, 0), |(pairs, bytes), pair| {
            let own = size_of::<InternalValue>() + pair.key.user_key.len() + pair.value.len();
            (pairs + 1, bytes + own as u64)
        })
    }

    /// Replaces the active memtable with this part of it. The values are shared. Nobody may write meanwhile.
    pub(super) fn replace_active(&self, keyspace: &Keyspace) {
        let copy = Memtable::new(self.memtable.id());
        for pair in self.pairs() {
            copy.insert(pair);
        }
        let mut states = keyspace.tree.get_version_history_lock();
        let mut state = states.latest_version();
        // fjall seals a full memtable by itself.
        if Arc::ptr_eq(&state.active_memtable, &self.memtable) {
            state.active_memtable = Arc::new(copy);
            states.replace_latest_version(state);
        }
    }

    /// Replaces the only sealed memtable with tables of this part of it. Needs the flush lock.
    pub(super) fn flush(&self, keyspace: &Keyspace, seqno: SeqNo) -> Result<(), LsmError> {
        let tree = &keyspace.tree;
        match tree.flush_to_tables(self.pairs().map(Ok))? {
            Some((tables, _)) => {
                tree.register_tables(&tables, None, None, &[self.memtable.id()], seqno)
            }
            None => Ok(()),
        }
    }
}
