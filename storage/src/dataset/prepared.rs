//! Large collections that are built before their command enters the log.
//!
//! Decoding a payload of a million elements takes about a second. The leader does it first, without the lock, on an empty data set of its
//! own. RESTORE then takes the finished collection. A replica that has nothing prepared decodes the payload itself, with the same result.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::Dataset;
use super::collection::Collected;
use super::copies::Snapshot;
use super::offers::Offers;
use super::txn::Txn;
use crate::Result;
use crate::ids::{DbIndex, LogIndex, Term};
use crate::level::Level;
use crate::types::Limits;

/// The key of the collection while it is built.
const KEY: &[u8] = b"";

/// A collection and its records.
pub struct PreparedValue {
    object: Collected,
    records: Arc<Snapshot>,
}

/// A prepared value, and all that it depends on. Dropping the offer withdraws it.
pub struct Offer {
    payload: Bytes,
    limits: Limits,
    level: Level,
    value: Mutex<Option<PreparedValue>>,
}

/// Builds one value, on any thread.
pub struct Preparation {
    scratch: Dataset,
    offers: Arc<Offers<Offer>>,
}

impl Dataset {
    /// Begins to prepare a value for this data set.
    pub fn preparation(&self) -> Result<Preparation> {
        let (scratch, offers) = (self.scratch()?, Arc::clone(&self.prepared));
        Ok(Preparation { scratch, offers })
    }
}

impl Preparation {
    /// Has `store` decode `payload` into the key that it is given, and offers the result. `None` if that is no large collection. The
    /// result must not depend on the time or on random numbers.
    pub fn offer(
        mut self,
        payload: Bytes,
        limits: Limits,
        store: impl FnOnce(&mut Txn<'_>, &[u8]) -> Result<()>,
    ) -> Result<Option<Arc<Offer>>> {
        let index = LogIndex(self.scratch.applied.applied_index).next();
        let mut txn = self.scratch.begin(index, Term(0), 0, 0);
        txn.set_limits(limits);
        let (limits, level) = (*txn.limits(), txn.level());
        store(&mut txn, KEY)?;
        drop(txn);
        let Some(value) = self.take_value() else {
            return Ok(None);
        };
        let value = Mutex::new(Some(value));
        Ok(Some(self.offers.add(Offer {
            payload,
            limits,
            level,
            value,
        })))
    }

    fn take_value(&mut self) -> Option<PreparedValue> {
        let scratch = &mut self.scratch;
        let (db, at) = (scratch.physical(DbIndex(0)), scratch.hasher.position(KEY));
        let mut entry = scratch.database_mut(db).take(at, KEY)?;
        let (place, _) = entry.collected()?;
        let records = scratch.snapshot_elements(place);
        records.sort();
        let object = entry.take_collected()?;
        Some(PreparedValue { object, records })
    }
}

impl Txn<'_> {
    /// Takes the value that was prepared from `payload` under the limits and the level of this entry.
    pub fn take_prepared(&mut self, payload: &[u8]) -> Option<PreparedValue> {
        let wanted = (self.level(), self.limits(), payload);
        self.dataset().prepared.find_map(|offer| {
            let fits = (offer.level, &offer.limits, &offer.payload[..]) == wanted;
            offer.value.lock().take_if(|_| fits)
        })
    }
}

impl PreparedValue {
    /// Sets `key` to this value, whatever it was.
    pub fn store(self, txn: &mut Txn<'_>, key: &[u8], expire_at_ms: Option<u64>) -> Result<()> {
        txn.adopt(key, self.object, self.records)?;
        if expire_at_ms.is_some() {
            txn.set_expiry(key, expire_at_ms)?;
        }
        Ok(())
    }
}
