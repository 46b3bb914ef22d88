//! What snapshots must know about the contents of records, which are otherwise opaque to this crate.

use crate::Result;
use crate::ids::RegionId;

/// Receives the key and the value of each record of a snapshot, in order, and returns whether to install the record.
pub type RecordFilter = Box<dyn FnMut(&[u8], &[u8]) -> Result<bool>>;

/// The functions that interpret a Region's records. The crate `keyspace` defines the records, and provides this value.
#[derive(Clone, Copy, Debug)]
pub struct RecordFormat {
    /// The size of the value that a record refers to, if that value is stored in the last slot. Otherwise 0.
    pub detached_bytes: fn(key: &[u8], value: &[u8]) -> u64,
    /// Creates a filter that rejects the records of this Region that a FLUSHDB or FLUSHALL has hidden.
    pub live_records: fn(RegionId) -> RecordFilter,
}
