//! With `memory-only`, the disk gets a *stub* for each ordinary entry: its index and term, without its data. So a restarted Peer still votes
//! by Raft's rule.
//!
//! The data stays in the cache until the entry is applied, and all members have it. When the log stops omitting data, it writes out what
//! the cache has. Entries that [concern others](PeerStorage::concerns_others) are always stored whole.
//!
//! A Peer is a *witness* if its checkpoint is partial, or if it has only the stub of a later entry. A Reset later in its log ends that.

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::{PeerStorage, entry};
use crate::ids::{LogIndex, Term};
use crate::{Result, keys};

/// The context of a stub.
pub const STUB_CONTEXT: &[u8] = b"s";

/// The context of a Reset: the entry after which all replicas are empty.
pub const RESET_CONTEXT: &[u8] = b"reset";

/// Whether an entry has lost its data.
#[inline]
pub fn is_stub(entry: &Entry) -> bool {
    entry.data.is_empty() && entry.context == STUB_CONTEXT
}

/// Which entries have their data, and where.
#[derive(Debug, Default)]
pub(super) struct Stubs {
    /// The entries from here on are stored as stubs. `None` while entries are stored whole.
    omitted_from: Option<LogIndex>,
    /// A member lacks the entries after this one.
    needed_after: LogIndex,
    /// All entries after this one have their data, in the cache or on disk.
    pub(super) lost_up_to: LogIndex,
    /// The last entry whose effects this replica cannot know, until a Reset after it is applied.
    unknown: Option<LogIndex>,
    /// The first Reset after that.
    reset: Option<LogIndex>,
}

impl Stubs {
    /// The state of a log that continues from the checkpoint at `index`.
    pub(super) fn after(index: LogIndex, is_partial: bool) -> Self {
        let unknown = is_partial.then_some(index);
        Self {
            lost_up_to: unknown.unwrap_or_default(),
            unknown,
            ..Self::default()
        }
    }

    /// Notes the next entry of the log.
    #[inline]
    pub(super) fn note(&mut self, entry: &Entry) {
        let index = LogIndex(entry.index);
        if is_stub(entry) {
            (self.lost_up_to, self.unknown, self.reset) = (index, Some(index), None);
        } else if self.unknown.is_some() && entry.context == RESET_CONTEXT {
            self.reset.get_or_insert(index);
        }
    }

    /// Notes that the entries from `first` on are overwritten. A witness stays one, because earlier entries may be stubs too.
    pub(super) fn cut(&mut self, first: LogIndex) {
        let kept = LogIndex(first.get() - 1);
        self.omitted_from = self.omitted_from.map(|it| it.min(first));
        self.lost_up_to = self.lost_up_to.min(kept);
        self.unknown = self.unknown.map(|it| it.min(kept));
        self.reset.take_if(|it| *it > kept);
    }
}

impl PeerStorage {
    /// Whether this replica would have no keys after executing its whole log.
    #[inline]
    pub fn is_witness(&self) -> bool {
        self.lacks_keys() && self.stubs.reset.is_none()
    }

    /// Whether it is a witness, or has yet to execute its Reset. Only such a leader sends stubs.
    #[inline]
    pub fn lacks_keys(&self) -> bool {
        self.stubs.unknown.is_some()
    }

    /// Whether entries are stored as stubs.
    #[inline]
    pub fn omits_data(&self) -> bool {
        self.stubs.omitted_from.is_some()
    }

    /// The first entry that can be sent to another member.
    pub fn first_available(&self) -> LogIndex {
        match self.lacks_keys() {
            true => self.first_index(),
            false => self.truncated_index.max(self.stubs.lost_up_to).next(),
        }
    }

    /// Whether the cache may keep all applied entries after `index`.
    pub fn fits_in_cache(&self, index: LogIndex) -> bool {
        let lag_bytes = self
            .log_offset(self.applied_index)
            .saturating_sub(self.log_offset(index));
        let lag_entries = self.applied_index.get().saturating_sub(index.get());
        lag_bytes + lag_entries * size_of::<Entry>() as u64 <= self.most_cached_bytes()
    }

    /// Stores stubs from now on, and keeps the data after `needed_after` in memory. If that is too much, it stores whole entries instead: a
    /// member that stalls for a moment should not need a snapshot.
    pub fn omit_data(&mut self, needed_after: LogIndex) -> Result<()> {
        if !self.fits_in_cache(needed_after) {
            return self.store_data();
        }
        self.stubs
            .omitted_from
            .get_or_insert(self.last_index.next());
        self.stubs.needed_after = needed_after;
        self.shrink_cache();
        Ok(())
    }

    /// Stores whole entries from now on, and in place of the stubs whose data is in the cache.
    pub fn store_data(&mut self) -> Result<()> {
        let Some(from) = self.stubs.omitted_from.take() else {
            return Ok(());
        };
        for entry in self.cache.from(from) {
            let key = keys::log_entry(self.region_id, LogIndex(entry.index));
            self.staged.batch.put(key, entry::encode(entry)?);
            self.staged.replaces_stubs = true;
        }
        Ok(())
    }

    /// The value to store in place of this entry. `None` if it is stored whole.
    #[inline]
    pub(super) fn stub_of(&self, entry: &Entry) -> Result<Option<Bytes>> {
        let is_omitted =
            self.omits_data() && !entry.data.is_empty() && !self.concerns_others(entry);
        is_omitted
            .then(|| entry::head(entry.entry_type, Term(entry.term), STUB_CONTEXT))
            .transpose()
    }

    /// Drops applied entries from the cache while it is too large. While it has the only copy, it keeps those that a member lacks.
    pub(super) fn shrink_cache(&mut self) {
        let limit_bytes = self.part_of(self.options.log_cache_bytes as u64) as usize;
        if self.is_replacing_stubs() {
            return;
        }
        let stubs = &mut self.stubs;
        let Some(from) = stubs.omitted_from else {
            return self.cache.shrink(self.applied_index, limit_bytes);
        };
        match stubs.needed_after {
            // A follower does not know what the others lack while one member is far behind. It may have to serve them as their leader.
            LogIndex(u64::MAX) => self.cache.shrink(self.applied_index, limit_bytes),
            needed_after => self.cache.compact(self.applied_index.min(needed_after)),
        }
        let first = self.cache.first_index().unwrap_or(self.last_index.next());
        if first > from {
            stubs.lost_up_to = stubs.lost_up_to.max(LogIndex(first.get() - 1));
        }
    }

    /// Called when entries are applied.
    #[inline]
    pub(super) fn note_reset(&mut self) {
        if self
            .stubs
            .reset
            .take_if(|it| *it <= self.applied_index)
            .is_some()
        {
            self.stubs.unknown = None;
        }
    }
}
