//! Times at which a key can serve blocked clients without a write: a pending entry becomes idle enough for XREADGROUP CLAIM.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;

/// At most one time for each key, in milliseconds of the Region's time.
#[derive(Default)]
pub(super) struct Alarms {
    by_key: HashMap<Bytes, u64>,
    by_time: BTreeSet<(u64, Bytes)>,
}

impl Alarms {
    /// Replaces the time of a key.
    pub(super) fn set(&mut self, key: &Bytes, at_ms: Option<u64>) {
        if let Some((key, before_ms)) = self.by_key.remove_entry(key) {
            self.by_time.remove(&(before_ms, key));
        }
        if let Some(at_ms) = at_ms {
            // A copy: it may outlive the buffer of a request.
            let key = Bytes::copy_from_slice(key);
            self.by_key.insert(key.clone(), at_ms);
            self.by_time.insert((at_ms, key));
        }
    }

    pub(super) fn first_ms(&self) -> Option<u64> {
        self.by_time.first().map(|(at_ms, _)| *at_ms)
    }

    /// Takes a key whose time has come.
    pub(super) fn take(&mut self, now_ms: u64) -> Option<Bytes> {
        let (_, key) = self
            .by_time
            .first()
            .filter(|(at_ms, _)| *at_ms <= now_ms)?
            .clone();
        self.set(&key, None);
        Some(key)
    }
}
