//! Writes that set, keep or carry the [blessing](crate::dataset::memory::blessed) of a key.

use storage::Result;

use super::Txn;
use crate::dataset::format::record::PhysicalDb;

impl Txn<'_> {
    /// Protects `key` from eviction, or ends that. Returns whether this is a change, or `None` if the key does not exist.
    pub fn set_blessed(&mut self, key: &[u8], is_blessed: bool) -> Result<Option<bool>> {
        let Some(expire_at_ms) = self.lookup(key)?.map(|it| it.expire_at_ms()) else {
            return Ok(None);
        };
        let is_change = self.is_blessed(key) != is_blessed;
        if is_change {
            self.note_blessing(self.physical, key, is_blessed);
            // Moves and cross-Region transactions send a key only if its record was written.
            self.set_expiry(key, expire_at_ms)?;
        }
        Ok(Some(is_change))
    }

    /// Like [`Self::remove`]. If the caller gives the key a new value next (`is_replaced`), the key stays blessed.
    #[inline]
    pub fn remove_value(&mut self, key: &[u8], is_replaced: bool) -> Result<bool> {
        self.keeping_blessing(key, is_replaced, |txn| txn.remove(key))
    }

    /// Runs `erase`, which returns whether `key` existed.
    #[inline]
    pub(super) fn keeping_blessing(
        &mut self,
        key: &[u8],
        is_replaced: bool,
        erase: impl FnOnce(&mut Self) -> Result<bool>,
    ) -> Result<bool> {
        let db = self.physical;
        self.dataset.database_mut(db).blessed.survives_deletion = is_replaced;
        let existed = erase(self)?;
        self.dataset.database_mut(db).blessed.survives_deletion = false;
        if !existed {
            self.note_blessing(db, key, false);
        }
        Ok(existed)
    }

    /// Whether a key of the selected database is blessed. In a private data set, it must have been read.
    pub(super) fn is_blessed(&self, key: &[u8]) -> bool {
        self.dataset.is_blessed(self.physical, key)
    }

    #[inline]
    pub(super) fn note_blessing(&mut self, db: PhysicalDb, key: &[u8], is_blessed: bool) {
        if is_blessed || !self.dataset.database(db).blessed.is_unused() {
            let at = self.position(key);
            self.dataset
                .database_mut(db)
                .blessed
                .set(at, key, is_blessed);
        }
    }
}
