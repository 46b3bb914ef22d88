//! Runs a read that goes through many elements on an excerpt of its keys, on a thread of its own. Only its client waits for it. See
//! [`storage::dataset::Excerpt`].

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use storage::proto::command::Request;
use tokio::sync::Semaphore;

use super::reader::{OnDisk, Reader};
use super::segment::run_reads_under;
use super::shared::Shared;
use crate::machine::{self, Call, batch};

/// Long reads that run at once; further ones wait. Each takes a core, and memory for its reply.
const AT_ONCE: usize = 4;

/// The first size of a reply's buffer. A block of this size has a mapping of its own: only what is written becomes resident, and growing
/// leaves no smaller blocks behind.
const REPLY_BYTES: usize = 8 << 20;

/// Bounds the long reads of a Store.
pub struct LongReads(Arc<Semaphore>);

impl Default for LongReads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(AT_ONCE)))
    }
}

/// Whether the keys of a request are all that it looks at.
pub fn fits_an_excerpt(request: &Request) -> bool {
    let is_plain = request
        .transaction
        .as_ref()
        .is_none_or(|asked| asked.watched.is_empty() && asked.selected.is_empty());
    is_plain
        && batch::iter(&request.commands)
            .flatten()
            .all(|args| Call::find(&args).is_some_and(|call| call.command.stays_within_keys(&args)))
}

/// Answers a request that [fits an excerpt](fits_an_excerpt), as of a moment during this call. `None` if a large collection at one of
/// its keys is only on disk.
pub async fn run(shared: &Shared, request: &Request) -> Option<Bytes> {
    let turn = Arc::clone(&shared.long_reads.0).acquire_owned().await;
    let (shared, request) = (shared.to_arc(), request.clone());
    let ran = tokio::task::spawn_blocking(move || {
        // The read goes on when its client is gone.
        let _turn = turn;
        read(&shared, &request).unwrap_or_else(|error| shared.fatal(&error))
    });
    // The runtime is about to stop.
    ran.await.ok()?
}

fn read(shared: &Shared, request: &Request) -> storage::Result<Option<Bytes>> {
    let mut keys = Vec::new();
    for args in batch::iter(&request.commands) {
        let args = args?;
        if let Some(Call { command, .. }) = Call::find(&args) {
            let positions = command.spec.keys.positions(&args);
            keys.extend(positions.filter_map(|at| args.get(at).copied()));
        }
    }
    let mut dataset = shared.machine.change();
    let Some(excerpt) = dataset.excerpt(machine::database(request.db)?, &keys)? else {
        return Ok(None);
    };
    let mut reader = Reader::of(shared, request, OnDisk::REFUSED);
    // Still under the lock: the client's copies are out of date with the next change, not only when the reply is ready.
    let keeper = std::mem::take(&mut reader.traces.keeper);
    if keeper.is_any() {
        keeper.has_read(keys.iter().copied());
    }
    drop(dataset);
    let buffer = BytesMut::with_capacity(REPLY_BYTES);
    let replies = run_reads_under(|| Some(excerpt.dataset()), shared, request, reader, buffer)?;
    Ok(replies.and_then(Result::ok))
}
