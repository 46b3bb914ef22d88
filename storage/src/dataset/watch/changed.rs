//! Names of changed keys, for client-side caching.
//!
//! Every change of a value or an expiry is listed, and nothing else. [`crate::dataset::KeyEvent`] follows other rules.

use crate::dataset::Dataset;
use crate::shard::Slots;

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed {
    /// A key, which a command has written or deleted.
    Key(Box<[u8]>),
    /// A key that has expired, or a hash with expired fields.
    Expired(Box<[u8]>),
    /// All keys of a database.
    All,
    /// All keys of these slots: they have moved to another Region, where they may change.
    Slots(Slots),
}

impl Dataset {
    /// Turns the recording of changes on or off. [`crate::dataset::Txn::take_changes`] returns them.
    pub fn record_changes(&mut self, enabled: bool) {
        self.changes = enabled.then(Vec::new);
    }

    /// Whether changes are recorded.
    #[inline]
    pub fn records_changes(&self) -> bool {
        self.changes.is_some()
    }

    #[inline]
    pub(crate) fn note_changed(&mut self, changed: impl FnOnce() -> Changed) {
        if let Some(changes) = &mut self.changes {
            changes.push(changed());
        }
    }
}
