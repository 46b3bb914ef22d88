//! Runs a read of many elements on a read snapshot of its keys, on a thread of its own. Only its client waits for it. See
//! [`storage::dataset::ReadSnapshot`].

use std::sync::Arc;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use machine::{Call, framing};
use storage::dataset::NotedUses;
use storage::proto::command::Request;

use super::obstacle::{BatchRun, Goal};
use super::replica::Replica;
use super::{OnDisk, Region, read, searches};
use crate::store::unreadable;

/// Long reads of a Region that run at once; further ones wait. Each takes a core, and memory for its reply.
pub(super) const AT_ONCE: usize = 4;

/// The first size of a reply's buffer. A block of this size has a mapping of its own: only what is written becomes resident, and growing
/// leaves no smaller blocks behind.
const REPLY_BYTES: usize = 8 << 20;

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

impl<R: Replica> BatchRun<'_, R> {
    /// Answers the reads as of a moment during this call. `None` if they need another try.
    pub(super) async fn run_long_read(&mut self) -> raftstore::Result<Option<Bytes>> {
        let Goal::Read(proof) = self.goal else {
            unreachable!("only reads are tried");
        };
        let (request, turns) = (Request::clone(&self.request), self.replica.turns());
        let (is_search, began) = (searches::has_search(&request), Instant::now());
        if !is_search && !fits_a_read_snapshot(&request) {
            self.may_defer = false;
            return Ok(None);
        }
        let turns = match is_search {
            true => &turns.searches,
            false => &turns.long_reads,
        };
        let turn = Arc::clone(turns).acquire_owned().await;
        // It must not wait for room with its turn: one slow link would stop the long reads of all clients.
        if self.link.is_some_and(|it| !it.is_free()) {
            return Ok(None);
        }
        let ran = self.replica.on_thread(move |replica| {
            // The read goes on when its client is gone.
            let _turn = turn;
            proof.guard(replica, || match is_search {
                true => replica.search(&request, began),
                false => read(replica, &request).unwrap_or_else(unreadable),
            })
        });
        match ran.await.ok_or(raftstore::Error::Stopped)? {
            Some(Some(replies)) => return Ok(Some(replies)),
            Some(None) if is_search => self.may_defer = false,
            Some(None) => self.loads.count_try(),
            None => self.pass_barrier().await?,
        }
        Ok(None)
    }
}

/// Whether a request reads only the keys that it names.
fn fits_a_read_snapshot(request: &Request) -> bool {
    let asked = request.transaction.as_ref();
    asked.is_none_or(|asked| asked.watched.is_empty() && asked.selected.is_empty())
        && !Call::any(request, |call| !call.command.stays_within_keys(call.args))
}

/// `None` if a large collection at one of the keys is only on disk, or the slots have moved.
fn read(replica: &impl Replica, request: &Request) -> storage::Result<Option<Bytes>> {
    let mut keys = Vec::new();
    for args in framing::iter(&request.commands) {
        let args = args?;
        let positions = Call::of(&args)?.command.spec.keys.positions(&args);
        keys.extend(positions.filter_map(|at| args.get(at).copied()));
    }
    let mut dataset = replica.machine().change();
    if !dataset.shard().accepts(request) {
        return Ok(None);
    }
    let mut reader = replica.reader(request, OnDisk::REFUSED);
    // Uses of keys in the read snapshot do not reach the memory.
    reader.noted_uses = (NotedUses::All, 1);
    let Some(read_snapshot) = dataset.read_snapshot(machine::database(request.db)?, &keys)? else {
        return Ok(None);
    };
    // Track the keys while still under the lock: the next change invalidates the client's copies, even before the reply is ready.
    let tracking_client = std::mem::take(&mut reader.effects.tracking_client);
    if tracking_client.is_any() {
        tracking_client.has_read(keys.iter().copied());
    }
    drop(dataset);
    let buffer = BytesMut::with_capacity(REPLY_BYTES);
    let lock = || Some(read_snapshot.dataset());
    Ok(read::run(replica, lock, request, reader, buffer).and_then(Result::ok))
}
