//! Writes that begin and end a pause: see [`crate::dataset::catalog::pause`].

use super::Txn;
use crate::proto::store::Pause;

impl Txn<'_> {
    /// Begins a pause of writes, or of `all` commands. Of two pauses, the later end and the stricter mode count.
    pub fn begin_pause(&mut self, length_ms: u64, all: bool) {
        let before = self.dataset.pause;
        // The entry's time is rounded down, and a pause must not be shorter than requested.
        let until_ms = self.now_ms.saturating_add(length_ms).saturating_add(1);
        self.dataset.count_catalog_change(false);
        self.dataset.pause = Pause {
            version: before.version + 1,
            all: all || (before.all && self.dataset.is_paused()),
            since_ms: self.now_ms,
            until_ms: until_ms.max(before.until_ms),
        };
    }

    /// Ends the pause. This counts as a change of the catalog even if no pause is active.
    pub fn end_pause(&mut self) {
        self.dataset.count_catalog_change(false);
        self.dataset.pause = Pause {
            version: self.dataset.pause.version + 1,
            ..Pause::default()
        };
    }
}
