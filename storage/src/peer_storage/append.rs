//! `append`: adds entries to the raft write batch.

use raft::eraftpb::Entry;
use raft::util::entry_approximate_size;

use super::PeerStorage;
use super::install::delete_entries_after;
use crate::ids::{LogIndex, Term};
use crate::{Result, keys};

/// An entry of this size that is stored as a stub stays in its own buffer. A smaller one might keep a much larger packet alive.
const UNCOPIED_BYTES: usize = 16 << 10;

impl PeerStorage {
    /// Puts `entries` into the staged batch, and moves `last_index` and `last_term` to the last of them. They can be read at once, before the batch
    /// is committed. If they overwrite a longer conflicting tail, the rest of that tail is deleted. Otherwise it could be mistaken for
    /// entries of this log after a restart.
    ///
    /// # Panics
    /// When `entries` have a gap, leave one after the log, or overwrite what is applied: raft never does.
    pub fn append(&mut self, entries: &[Entry]) -> Result<()> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        self.assert_appendable(LogIndex(first.index), entries);
        let mut stale_bytes = 0;
        self.stubs.cut(LogIndex(first.index));
        for entry in entries {
            let index = LogIndex(entry.index);
            self.stubs.note(entry);
            self.terms.append(index, Term(entry.term));
            let (cached, value) = match self.stub_of(entry)? {
                Some(stub) if entry.data.len() >= UNCOPIED_BYTES => (entry.clone(), stub),
                // The cache shares the value's memory with the engine, so the entry's own buffer is soon free for the next one.
                stub => {
                    let value = self.value_of(entry)?;
                    (
                        super::entry::decode(index, value.clone())?,
                        stub.unwrap_or(value),
                    )
                }
            };
            stale_bytes += self.cache.append(&[cached]) as u64;
            let key = keys::log_entry(self.region_id, index);
            self.staged.batch.put(key, value);
        }
        let (batch, new_last) = (&mut self.staged.batch, LogIndex(last.index));
        delete_entries_after(batch, self.region_id, new_last, self.last_index);
        let bytes: usize = entries.iter().map(entry_approximate_size).sum();
        self.sizes.cut(LogIndex(first.index), stale_bytes);
        self.sizes.append(LogIndex(last.index), bytes as u64);
        self.last_index = LogIndex(last.index);
        self.last_term = Term(last.term);
        Ok(())
    }

    fn assert_appendable(&self, first: LogIndex, entries: &[Entry]) {
        assert!(
            first <= self.last_index.next(),
            "Region {}: entry {first} would leave a gap after {}",
            self.region_id,
            self.last_index
        );
        assert!(
            first > self.applied_index && first > self.truncated_index,
            "Region {}: entry {first} would overwrite what is applied up to {}",
            self.region_id,
            self.applied_index
        );
        assert!(
            entries.is_sorted_by(
                |earlier, later| earlier.index + 1 == later.index && earlier.term <= later.term
            ),
            "Region {}: appended entries have a gap",
            self.region_id
        );
    }
}
