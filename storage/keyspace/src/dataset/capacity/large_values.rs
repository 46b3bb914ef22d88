//! The values that take most of a cache's limit. Making room for one that does not fit would evict all other keys, in vain.
//!
//! So the leader refuses a write that would take a value above [`NodeLimits::most_value_bytes`]. It cannot foresee what a script or a
//! command such as SUNIONSTORE stores. A value that has become larger than the whole limit is *oversized*: it alone is evicted.
//!
//! Each replica notes the few large keys when they are written, so nobody has to search for them. No result of an entry depends on them.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use storage::Result;
use storage::ids::DbIndex;

use super::NodeLimits;
use super::limit::Resource;
use crate::dataset::Dataset;
use crate::dataset::cold::footprint;
use crate::dataset::format::position::Position;
use crate::dataset::format::record::{PhysicalDb, elements_of};
use crate::dataset::memory::evict::Victim;
use crate::dataset::object::is_expired;

/// A value leaves the limit divided by this to other keys. That also covers the errors of estimates, and writes that are under way.
const SPARED_PARTS: u64 = 8;

/// A value of this size is accepted whatever the limit is. An empty data set takes a good part of such a limit.
const ALWAYS_FITS_BYTES: u64 = 1 << 20;

/// A key and its database.
type Name = (PhysicalDb, Box<[u8]>);

/// The keys that had more than half of [`NodeLimits::most_value_bytes`] when they were last written.
#[derive(Default)]
pub(super) struct LargeKeys(Mutex<BTreeSet<Name>>);

/// A key that has more than half of [`NodeLimits::most_value_bytes`].
pub struct LargeKey {
    /// The key, and what it counts towards the limit now.
    pub victim: Victim,
    /// It exceeds the whole limit.
    pub is_oversized: bool,
    /// The policy allows its eviction.
    pub is_evictable: bool,
}

/// What a key counts towards the limit of the data.
#[derive(Default)]
struct Measured {
    bytes: u64,
    expire_at_ms: Option<u64>,
    is_in_memory: bool,
}

impl NodeLimits {
    /// `maxdisk`, or else `maxmemory`.
    fn data_bytes(&self) -> u64 {
        match self.resource() {
            Resource::Disk => self.maxdisk_bytes,
            _ => self.maxmemory_bytes,
        }
    }

    /// The largest value that a cache with these limits accepts. `None` if they are not those of a cache.
    #[inline]
    pub fn most_value_bytes(&self) -> Option<u64> {
        let limit = self.data_bytes();
        (limit > 0 && self.policy.evicts())
            .then(|| ALWAYS_FITS_BYTES.max(limit - limit / SPARED_PARTS))
    }
}

impl Dataset {
    /// [`NodeLimits::most_value_bytes`], if keys are evicted.
    #[inline]
    pub fn most_value_bytes(&self) -> Option<u64> {
        let most_bytes = self.limits().most_value_bytes();
        most_bytes.filter(|_| self.cache().evicts())
    }

    /// About the bytes that a key counts towards the limit of the data. 0 if it does not exist.
    pub fn value_bytes(&self, db: DbIndex, key: &[u8]) -> Result<u64> {
        let measured = self.measure(self.physical(db), self.hasher.position(key), key)?;
        Ok(match is_expired(measured.expire_at_ms, self.now_ms()) {
            true => 0,
            false => measured.bytes,
        })
    }

    fn measure(&self, db: PhysicalDb, at: Position, key: &[u8]) -> Result<Measured> {
        let is_on_disk = self.limits().resource() == Resource::Disk;
        if let Some(entry) = self.database(db).find(at, key) {
            let value = entry.collected().filter(|_| is_on_disk);
            let on_disk = value.and_then(|(_, it)| {
                Some(footprint::on_disk(
                    it.kind(),
                    it.recorded_len() as u64,
                    it.size()?,
                ))
            });
            return Ok(Measured {
                bytes: on_disk.unwrap_or_else(|| entry.allocated_bytes() as u64),
                expire_at_ms: entry.expire_at_ms(),
                is_in_memory: true,
            });
        }
        let Some(stored) = self.read_if_cold(db, at, key)? else {
            return Ok(Measured::default());
        };
        let bytes = match stored.size().filter(|_| is_on_disk) {
            _ if stored.encoding.is_flat() => stored.payload.len() as u64,
            Some(size) => footprint::on_disk(stored.kind, elements_of(stored.meta()?), size),
            None => stored.guessed_footprint(),
        };
        Ok(Measured {
            bytes,
            expire_at_ms: stored.expire_at_ms,
            is_in_memory: false,
        })
    }

    /// Notes a key that was written, if it is large.
    #[inline]
    pub(crate) fn note_if_large(&self, db: PhysicalDb, at: Position, key: &[u8]) {
        if let Some(most_bytes) = self.most_value_bytes()
            && self.private.is_none()
            && (self.measure(db, at, key)).is_ok_and(|it| it.bytes > most_bytes / 2)
        {
            self.capacity.large_keys.0.lock().insert((db, key.into()));
        }
    }

    /// The keys that are large now. Usually there is none. A key whose record cannot be read is left to the command that needs it.
    pub fn large_keys(&self) -> Vec<LargeKey> {
        let (mut found, limits) = (Vec::new(), self.limits());
        let Some(most_bytes) = self.most_value_bytes() else {
            return found;
        };
        self.capacity.large_keys.0.lock().retain(|(db, key)| {
            let at = self.hasher.position(key);
            let measured = self.measure(*db, at, key).unwrap_or_default();
            let db = self.databases.logical(*db);
            let Some(db) = db.filter(|_| measured.bytes > most_bytes / 2) else {
                return false;
            };
            // The size on disk counts only after a checkpoint, and a cold key takes no memory.
            let counted_bytes = match measured.is_in_memory || limits.resource() == Resource::Disk {
                true => measured.bytes.min(self.data_limit().used_bytes()),
                false => 0,
            };
            found.push(LargeKey {
                victim: Victim {
                    db,
                    key: key.clone(),
                    bytes: counted_bytes,
                    element_bytes: 0,
                },
                is_oversized: counted_bytes > most_bytes.max(limits.data_bytes()),
                is_evictable: (measured.expire_at_ms.is_some() || !limits.policy.is_volatile())
                    && !self.is_spared(self.physical(db), key),
            });
            true
        });
        found
    }
}
