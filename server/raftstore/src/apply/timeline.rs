//! When an entry of this leader reached each stage. Its responses carry the durations to the clients' nodes.

use storage::proto::stats::WriteTimes;

/// The times at which an entry was proposed, appended and committed, by the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timeline {
    proposed_ns: u64,
    appended_ns: Option<u64>,
    committed_ns: u64,
}

impl Timeline {
    pub(crate) fn proposed(now_ns: u64) -> Self {
        Self {
            proposed_ns: now_ns,
            ..Self::default()
        }
    }

    /// Notes that the leader's log has the entry. Returns false if that was noted before.
    pub(crate) fn note_appended(&mut self, now_ns: u64) -> bool {
        let is_new = self.appended_ns.is_none();
        self.appended_ns.get_or_insert(now_ns);
        is_new
    }

    /// Notes that a majority has the entry. `now_ns` may have been read before the append.
    pub(crate) fn note_committed(&mut self, now_ns: u64) {
        self.committed_ns = now_ns.max(self.appended_ns.unwrap_or(0));
    }

    /// The duration of each stage, for a request that is answered at `now_ns`.
    #[inline]
    pub(crate) fn times(&self, now_ns: u64) -> WriteTimes {
        let between_us = |from_ns: u64, to_ns: u64| {
            u32::try_from(to_ns.saturating_sub(from_ns) / 1000).unwrap_or(u32::MAX)
        };
        let appended_ns = self.appended_ns.unwrap_or(self.committed_ns);
        WriteTimes {
            proposed_ns: self.proposed_ns,
            append_us: between_us(self.proposed_ns, appended_ns),
            replicate_us: between_us(appended_ns, self.committed_ns),
            apply_us: between_us(self.committed_ns, now_ns),
        }
    }
}

/// For how long entries of this leader have waited for their commit. Time in which several waited counts once.
#[derive(Debug, Default)]
pub(crate) struct WritingTime {
    pub(crate) total_ns: u64,
    until_ns: u64,
}

impl WritingTime {
    /// Adds a committed entry's wait. Entries must come in log order.
    pub(crate) fn add(&mut self, committed: &Timeline) {
        let from_ns = committed.proposed_ns.max(self.until_ns);
        self.total_ns += committed.committed_ns.saturating_sub(from_ns);
        self.until_ns = self.until_ns.max(committed.committed_ns);
    }
}
