//! Tells the storage layer what its snapshots must know about the records.

use storage::ids::RegionId;
use storage::snapshot::{RecordFilter, RecordFormat};

use crate::dataset::checkpoint::FlushedRecords;
use crate::dataset::format::record::detached::detached_bytes;

/// The format of the records that a [`Dataset`](crate::dataset::Dataset) writes.
pub const RECORD_FORMAT: RecordFormat = RecordFormat {
    detached_bytes,
    live_records,
};

fn live_records(region: RegionId) -> RecordFilter {
    let flushed = FlushedRecords::default();
    Box::new(move |key, value| {
        flushed.learn(region, key, value)?;
        Ok(!flushed.is_obsolete(key, value))
    })
}
