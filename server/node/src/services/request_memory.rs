//! Limits the memory of large requests on their way, over all clients and Regions of a node. Clients wait for room, in order of arrival.
//!
//! | a request needs a permit | before | until |
//! |---|---|---|
//! | to be received | its rest is read from the socket | it has run with its transaction, or it waits for its client, a key or the end of a pause |
//! | to be written | it is proposed or forwarded, which copies it several times | it is answered |
//!
//! The two have separate limits, and a client that writes never waits to receive. So nothing deadlocks. A permit ends with its connection.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Shared;
use crate::region::batch::CommandBatch;

/// A limit is divided into this many permits, so that it can change while they are out.
const PERMITS: usize = 1 << 16;

/// One request takes at most this many, so that others pass a huge one.
const MOST_PERMITS: usize = PERMITS / 2;

/// Smaller writes take no more memory than their connection does, and never wait.
const LARGE_WRITE_BYTES: usize = 8 << 10;

/// Room for one request, until it is dropped.
pub type Permit = OwnedSemaphorePermit;

/// The room that is left on a node.
pub struct RequestMemory {
    receiving: Arc<Semaphore>,
    writing: Arc<Semaphore>,
}

impl Default for RequestMemory {
    fn default() -> Self {
        Self {
            receiving: Arc::new(Semaphore::new(PERMITS)),
            writing: Arc::new(Semaphore::new(PERMITS)),
        }
    }
}

/// Waits for room to receive a request of this size.
pub async fn to_receive(shared: &Shared, bytes: usize) -> Permit {
    acquire(shared, &shared.request_memory.receiving, bytes).await
}

/// Waits for room to write a batch. `None` if it needs none.
#[inline]
pub(crate) async fn to_write(shared: &Shared, batch: &CommandBatch) -> Option<Permit> {
    let bytes = batch.request.commands.len();
    if bytes < LARGE_WRITE_BYTES || batch.reads_only() {
        return None;
    }
    Some(Box::pin(acquire(shared, &shared.request_memory.writing, bytes)).await)
}

async fn acquire(shared: &Shared, room: &Arc<Semaphore>, bytes: usize) -> Permit {
    let permit_bytes = shared.store.config.load().requests_max_bytes() / PERMITS;
    let permits = bytes.div_ceil(permit_bytes).min(MOST_PERMITS);
    let permit = Arc::clone(room).acquire_many_owned(permits as u32).await;
    permit.expect("the semaphore is never closed")
}
