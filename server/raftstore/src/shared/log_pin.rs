//! Tells the compaction of a log which entries the backups still need.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use storage::ids::LogIndex;

/// Keeps entries in the log until backups have them. At first it keeps all entries. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct LogPin {
    state: Arc<PinState>,
    /// The node makes no backups. All its pins share this.
    is_off: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct PinState {
    first_kept: AtomicU64,
    uploads_fail: AtomicBool,
}

impl LogPin {
    /// A pin for another log of the same node.
    pub fn sibling(&self) -> Self {
        Self {
            state: Arc::default(),
            is_off: Arc::clone(&self.is_off),
        }
    }

    /// Reports whether the node makes backups. While it does not, neither this pin nor its siblings keep anything.
    pub fn set_backups_on(&self, is_on: bool) {
        self.is_off.store(!is_on, Ordering::Relaxed);
    }

    /// Releases the entries before `index`.
    pub fn keep_from(&self, index: LogIndex) {
        self.state.first_kept.store(index.get(), Ordering::Relaxed);
    }

    /// Reports whether uploads of the log fail. While they do, only the retention decides how much is kept.
    pub fn set_uploads_fail(&self, fail: bool) {
        self.state.uploads_fail.store(fail, Ordering::Relaxed);
    }

    pub(crate) fn is_on(&self) -> bool {
        !self.is_off.load(Ordering::Relaxed)
    }

    /// The last entry that the backups have.
    pub(crate) fn saved(&self) -> LogIndex {
        LogIndex(
            self.state
                .first_kept
                .load(Ordering::Relaxed)
                .saturating_sub(1),
        )
    }

    pub(crate) fn uploads_fail(&self) -> bool {
        self.state.uploads_fail.load(Ordering::Relaxed)
    }
}
