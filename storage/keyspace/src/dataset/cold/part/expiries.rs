//! Reads field expiries for a *part* of a cold hash: the few fields that one command loads.
//!
//! The command also needs to know when the other fields expire, for example to count the live ones. Each expiring field has an *order
//! record*, whose key begins with its expiry time. A scan of these records answers that without reading any value.

use bytes::Bytes;
use storage::{Error, Result};

use super::reader::{ElementReader, PartElements, PartRecords};
use crate::dataset::format::record::TIME_BYTES;
use crate::dataset::object::is_expired;
use crate::types::{MissingExpiries, expiry_bounds_of_meta, record_without_value};

/// Expired fields are counted one by one, up to this many. If there are more, the whole hash is read.
const PART_MAX_EXPIRED: usize = 4096;

/// Splits an order record's key into a time and the key (hash and rest) of the field that expires then.
fn parse(key: &Bytes) -> Result<(u64, Bytes)> {
    match key.split_first_chunk::<TIME_BYTES>() {
        Some((time, field)) => Ok((u64::from_be_bytes(*time), key.slice_ref(field))),
        None => Err(Error::corrupt("expiry of a field", format!("{key:02x?}"))),
    }
}

impl ElementReader<'_> {
    /// Iterates over the expiry time and key of each field, earliest first unless `backwards`. The scan stays between the earliest and
    /// latest time in `meta`, because thousands of deleted records may lie outside them.
    fn expiries(&self, meta: &[u8], backwards: bool) -> impl Iterator<Item = Result<(u64, Bytes)>> {
        let walk = expiry_bounds_of_meta(meta).map(|(next, latest)| {
            let (from, after) = (next.to_be_bytes(), latest.saturating_add(1).to_be_bytes());
            let place = self.place.expiries();
            ElementReader { place, ..*self }.walk(&from, &after, backwards)
        });
        walk.into_iter().flatten().map(|pair| parse(&pair?.0))
    }

    /// Summarizes the expiries of the fields that are not in `records`. Returns `Some(None)` if none of them has an expiry.
    /// With `counts`, it counts those that have expired at `now_ms`, and returns `None` above [`PART_MAX_EXPIRED`].
    pub(super) fn missing_expiries(
        &self,
        meta: &[u8],
        records: &PartRecords,
        now_ms: u64,
        counts: bool,
    ) -> Result<Option<Option<MissingExpiries>>> {
        let is_missing = |found: &Result<(u64, Bytes)>| match found {
            Ok((_, field)) => !records.contains_key(field),
            Err(_) => true,
        };
        let (mut first, mut over) = (None, 0);
        for found in self.expiries(meta, false).filter(is_missing) {
            let (at_ms, _) = found?;
            first.get_or_insert(at_ms);
            if !counts || !is_expired(Some(at_ms), now_ms) {
                break;
            }
            over += 1;
            if over > PART_MAX_EXPIRED {
                return Ok(None);
            }
        }
        let last = self.expiries(meta, true).find(is_missing).transpose()?;
        let times = first
            .zip(last)
            .map(|(first, (last, _))| MissingExpiries { first, last, over });
        Ok(Some(times))
    }

    /// Up to `limit` fields that have expired at `now_ms`, earliest first. Their values are left out: the fields are about to be removed,
    /// and thousands may not fit into memory.
    pub(super) fn expired_fields(
        &self,
        meta: &[u8],
        now_ms: u64,
        limit: usize,
    ) -> Result<PartElements> {
        let mut found = PartElements::default();
        for expiry in self.expiries(meta, false).take(limit) {
            let (at_ms, field) = expiry?;
            if !is_expired(Some(at_ms), now_ms) {
                break;
            }
            found.records.insert(field, record_without_value(at_ms));
        }
        Ok(found)
    }

    /// The length of the values that [`Self::expired_fields`] leaves out.
    pub(crate) fn expired_value_bytes(
        &self,
        meta: &[u8],
        now_ms: u64,
        limit: usize,
    ) -> Result<usize> {
        let fields = self.expired_fields(meta, now_ms, limit)?.records;
        fields
            .iter()
            .map(|(field, head)| Ok(self.element(field)?.1.len() - head.len()))
            .sum()
    }

    /// Whether more than [`PART_MAX_EXPIRED`] fields have expired at `now_ms`.
    pub(crate) fn has_many_expired(&self, meta: &[u8], now_ms: u64) -> Result<bool> {
        let nth = self
            .expiries(meta, false)
            .nth(PART_MAX_EXPIRED)
            .transpose()?;
        Ok(nth.is_some_and(|(at_ms, _)| is_expired(Some(at_ms), now_ms)))
    }
}
