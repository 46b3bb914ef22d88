//! Decodes large payloads of RESTORE before their request enters the log, so that only the sender waits for it. See
//! [`storage::dataset::Preparation`].

use std::sync::Arc;

use bytes::Bytes;
use storage::dataset::Offer;
use storage::proto::command::Request;
use storage::rdb;

use super::segment;
use super::shared::Shared;

/// Smaller payloads are decoded under the lock, in some milliseconds.
const PREPARED_FROM_BYTES: usize = 128 << 10;

fn large(request: &Request) -> impl Iterator<Item = &[u8]> {
    segment::payloads(request).filter(|payload| payload.len() >= PREPARED_FROM_BYTES)
}

/// Whether [`prepare`] has anything to do.
pub fn has_large(request: &Request) -> bool {
    request.takes_long
        && request.commands.len() >= PREPARED_FROM_BYTES
        && large(request).next().is_some()
}

/// Builds the values. The caller keeps the offers until the request is answered.
pub async fn prepare(shared: &Shared, request: &Request) -> Vec<Arc<Offer>> {
    if !has_large(request) {
        return Vec::new();
    }
    let payloads = large(request).map(|payload| request.commands.slice_ref(payload));
    let payloads: Vec<Bytes> = payloads.collect();
    let (machine, limits) = (shared.machine.clone(), shared.config.load().limits);
    let offers = tokio::task::spawn_blocking(move || {
        // After a failure the command decodes its payload itself, and meets the same error.
        let offers = payloads.iter().filter_map(|payload| {
            let preparation = machine.dataset().read().preparation().ok()?;
            rdb::prepare(preparation, payload, limits).ok()?
        });
        offers.collect()
    });
    offers.await.unwrap_or_default()
}
