//! Writes of strings.

use storage::Result;

use super::{Expiry, Txn};
use crate::dataset::format::position::Position;
use crate::dataset::memory::access;
use crate::dataset::memory::entry::{Entry, Flat};
use crate::dataset::object::is_expired;
use crate::dataset::watch::Happened;
use crate::types::{Edit, Encoding, Kind, StringValue};

impl Txn<'_> {
    /// Sets `key` to a string, whatever it was; a canonical number becomes an integer.
    pub fn set_string(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<()> {
        if value.is_empty()
            && let Some(upload) = self.upload.take()
        {
            return self.store_upload(key, upload, expiry);
        }
        self.store(key, value, Encoding::of(value), expiry)
    }

    /// Sets `key` to a string without checking whether it is an integer, as INCRBYFLOAT does.
    pub fn set_text(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<()> {
        self.store(key, value, Encoding::of_text(value), expiry)
    }

    /// Sets `key` to a string that may be changed in place next, as BITOP does.
    pub fn set_raw(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<()> {
        self.store(key, value, Encoding::Raw, expiry)
    }

    /// Sets `key` to a number.
    pub fn set_int(&mut self, key: &[u8], value: i64, expiry: Expiry) -> Result<()> {
        let mut digits = itoa::Buffer::new();
        self.store(key, digits.format(value).as_bytes(), Encoding::Int, expiry)
    }

    #[inline]
    fn store(
        &mut self,
        key: &[u8],
        value: &[u8],
        encoding: Encoding,
        expiry: Expiry,
    ) -> Result<()> {
        if value.len() > self.limits.string_max_flat_bytes {
            return self.store_in_chunks(key, value, expiry);
        }
        let at = self.position(key);
        let (db, index) = (self.physical, self.index);
        let (now_ms, expiry_ms) = (self.now_ms, self.expiry_ms);
        self.capture_expiry(db, at, key)?;
        let record_key = self.record_key(db, at, key);
        let database = self.dataset.database_mut(db);
        let flat = |expire_at_ms| Flat {
            value,
            kind: Kind::String,
            encoding,
            expire_at_ms,
        };
        let replaced = database.update(at, key, |entry| {
            let old = entry.expire_at_ms();
            let parts = flat(expiry.after(old, expiry_ms));
            let mut gone = None;
            if entry.collected().is_some() {
                let fresh = Entry::flat(key, parts, entry.access().clone());
                gone = Some(std::mem::replace(entry, fresh));
            } else {
                entry.set_flat(parts);
            }
            entry.access().touch(now_ms, access::chance(at.hash, index));
            (old, parts, gone)
        });
        let is_new = replaced.is_none() && database.is_complete(at.slot);
        let (old_expire, parts) = match replaced {
            Some((old, parts, gone)) => {
                if let Some(gone) = gone {
                    if gone.has_element_records() {
                        database.note_flattened(&record_key);
                    }
                    database.mark_for_cleanup(&gone);
                    database.discard(gone);
                }
                (old, parts)
            }
            None if is_new => {
                let parts = flat(expiry.after(None, expiry_ms));
                database.create_flat(at, key, parts, now_ms);
                self.note_new(db, key);
                (None, parts)
            }
            None => self.store_cold(at, key, flat(None), expiry)?,
        };
        self.dataset
            .database_mut(db)
            .write_flat(&record_key, key, parts, self.index, is_new);
        self.note_change(db, at, key, Happened::Written);
        if is_expired(old_expire, expiry_ms) {
            self.note_blessing(db, key, false);
            self.note_expired(db, key);
        }
        Ok(())
    }

    /// Stores a key that is not in memory but may be on disk. Returns its old expiry, and the string as stored.
    #[cold]
    fn store_cold<'v>(
        &mut self,
        at: Position,
        key: &[u8],
        parts: Flat<'v>,
        expiry: Expiry,
    ) -> Result<(Option<u64>, Flat<'v>)> {
        let (db, now_ms, expiry_ms) = (self.physical, self.now_ms, self.expiry_ms);
        let stored = self.dataset.read_cold(db, at, key)?;
        let record_key = self.record_key(db, at, key);
        if stored.is_none() {
            self.note_new(db, key);
        }
        let database = self.dataset.database_mut(db);
        let old_expire = stored.as_ref().and_then(|stored| stored.expire_at_ms);
        if let Some(stored) = &stored {
            database.write_set.note_replaced(at, stored.payload.len());
            // The key is counted already, and creating the new value counts it again.
            database.counts.subtract(at.slot);
            database.count_expiring(old_expire, None);
        }
        if let Some(stored) = stored.filter(|stored| !stored.encoding.is_flat()) {
            let (place, _) = stored.elements(db, at.slot)?;
            database.note_flattened(&record_key);
            database.mark_elements_for_cleanup(place);
        }
        let parts = Flat {
            expire_at_ms: expiry.after(old_expire, expiry_ms),
            ..parts
        };
        database.create_flat(at, key, parts, now_ms);
        Ok((old_expire, parts))
    }

    /// Sets `key` to a string that is stored in chunks.
    #[cold]
    fn store_in_chunks(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<()> {
        // First an empty string replaces the old value.
        self.store(key, b"", Encoding::Raw, expiry)?;
        let (db, at) = (self.physical, self.position(key));
        let was_quiet = std::mem::replace(&mut self.quiet, true);
        let replace = |string: &mut StringValue, edit: &mut Edit<'_>| string.replace(value, edit);
        let stored = self.edit_present(db, at, key, replace);
        self.quiet = was_quiet;
        stored
    }

    /// Gives the string at `key` the encoding of an edited one. WATCH ignores this.
    pub fn make_raw(&mut self, key: &[u8]) -> Result<()> {
        let was_quiet = std::mem::replace(&mut self.quiet, true);
        let edited = self.edit_string(key, |_, _| ());
        self.quiet = was_quiet;
        edited
    }

    /// Changes the string at `key` in place, starting from an empty string if the key is missing. Its encoding becomes raw, and its expiry
    /// stays. The caller has checked that it is a string.
    pub fn edit_string<R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut StringValue, &mut Edit<'_>) -> R,
    ) -> Result<R> {
        self.edit(key, |string: &mut StringValue, edit| {
            let result = change(string, edit);
            // At least the encoding changes.
            edit.changed();
            result
        })
    }
}

impl Expiry {
    /// The new expiry of a key whose expiry at `now_ms` was `old`.
    #[inline]
    fn after(self, old: Option<u64>, now_ms: u64) -> Option<u64> {
        match self {
            Self::Clear => None,
            Self::Keep => old.filter(|_| !is_expired(old, now_ms)),
            Self::AtMs(at_ms) => Some(at_ms),
        }
    }
}
