//! Runs a read of many elements on a read snapshot of its keys, on a thread of its own. Only its client waits for it. See
//! [`storage::dataset::ReadSnapshot`].

use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use machine::{Call, framing};
use storage::dataset::NotedUses;
use storage::proto::command::Request;
use transport::LinkRoom;

use super::read::{self, ReadProof};
use super::{CommandReader, OnDisk, Region, searches};
use crate::store::unreadable;

/// Long reads of a Region that run at once; further ones wait. Each takes a core, and memory for its reply.
pub(super) const AT_ONCE: usize = 4;

/// The first size of a reply's buffer. A block of this size has a mapping of its own: only what is written becomes resident, and growing
/// leaves no smaller blocks behind.
const REPLY_BYTES: usize = 8 << 20;

/// Why a long read has no reply.
pub(super) enum NoReply {
    /// A large collection at one of its keys is only on disk.
    NotLoaded,
    /// It has to run under the lock.
    NeedsLock,
    /// Its link has no room for the reply.
    NoRoom,
}

impl Region {
    /// False if no command can take long. Takes no lock.
    #[inline]
    pub fn has_large_keys(&self) -> bool {
        self.machine.large_slots().is_any()
    }

    /// False if this command cannot take long. Takes no lock.
    pub fn may_be_long(&self, call: Call<'_>) -> bool {
        call.may_be_long(&self.machine)
    }
}

/// Answers a request as of a moment during this call. `None` if the proof fails.
pub(super) async fn run(
    region: &Arc<Region>,
    request: &Request,
    proof: ReadProof,
    room: Option<&LinkRoom>,
) -> Option<Result<Bytes, NoReply>> {
    let (is_search, began) = (searches::has_search(request), Instant::now());
    if !is_search && !fits_a_read_snapshot(request) {
        return Some(Err(NoReply::NeedsLock));
    }
    let turns = if is_search {
        &region.searches
    } else {
        &region.long_reads
    };
    let turn = Arc::clone(turns).acquire_owned().await;
    // It must not wait for room with its turn: one slow link would stop the long reads of all clients.
    if room.is_some_and(|it| !it.is_free()) {
        return Some(Err(NoReply::NoRoom));
    }
    let (region, request) = (Arc::clone(region), request.clone());
    let ran = tokio::task::spawn_blocking(move || {
        // The read goes on when its client is gone.
        let _turn = turn;
        region.with_proof(proof, || match is_search {
            true => searches::run(&region, &request, began),
            false => read(&region, &request).unwrap_or_else(unreadable),
        })
    });
    // The runtime is about to stop.
    ran.await.unwrap_or(Some(Err(NoReply::NeedsLock)))
}

/// Whether a request reads only the keys that it names.
fn fits_a_read_snapshot(request: &Request) -> bool {
    let asked = request.transaction.as_ref();
    asked.is_none_or(|asked| asked.watched.is_empty() && asked.selected.is_empty())
        && !Call::any(request, |call| !call.command.stays_within_keys(call.args))
}

fn read(region: &Region, request: &Request) -> storage::Result<Result<Bytes, NoReply>> {
    let mut keys = Vec::new();
    for args in framing::iter(&request.commands) {
        let args = args?;
        let positions = Call::of(&args)?.command.spec.keys.positions(&args);
        keys.extend(positions.filter_map(|at| args.get(at).copied()));
    }
    let mut dataset = region.machine.change();
    if !dataset.shard().accepts(request) {
        return Ok(Err(NoReply::NeedsLock));
    }
    let mut reader = CommandReader::of(region, request, OnDisk::REFUSED);
    // Uses of keys in the read snapshot do not reach the memory.
    reader.noted_uses = (NotedUses::All, 1);
    let Some(read_snapshot) = dataset.read_snapshot(machine::database(request.db)?, &keys)? else {
        return Ok(Err(NoReply::NotLoaded));
    };
    // Track the keys while still under the lock: the next change invalidates the client's copies, even before the reply is ready.
    let keeper = std::mem::take(&mut reader.effects.keeper);
    if keeper.is_any() {
        keeper.has_read(keys.iter().copied());
    }
    drop(dataset);
    let buffer = BytesMut::with_capacity(REPLY_BYTES);
    let replies = read::run(|| Some(read_snapshot.dataset()), request, reader, buffer)?;
    Ok(replies.and_then(Result::ok).ok_or(NoReply::NotLoaded))
}
