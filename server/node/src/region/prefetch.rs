//! Reads the records of cold keys on another thread, before their commands run.
//!
//! A read that waits for the device would stop all clients of its I/O thread. It would also hold the shared lock, so a waiting writer would
//! stop all other readers. After a prefetch, the command finds its record in a cache. The elements of large collections are not prefetched.

use keyspace::dataset::ColdKeys;
use state_machine::{Call, Machine, framing};
use storage::ids::DbIndex;
use storage::proto::command::Request;

use super::replica::Replica;

/// The most threads that prefetch for one Region. Further clients wait for one.
pub(super) const AT_ONCE: usize = 16;

/// The keys of these commands that are only on disk.
pub(crate) fn keys<'a>(
    machine: &Machine,
    db: DbIndex,
    calls: impl Iterator<Item = Call<'a>>,
) -> ColdKeys {
    let dataset = machine.dataset().read();
    let mut cold = dataset.cold_keys();
    for call in calls {
        for key in call.keys() {
            dataset.add_cold_key(&mut cold, db, key, None);
        }
    }
    cold
}

/// The keys of a request that are only on disk.
pub(super) fn keys_of(machine: &Machine, request: &Request) -> ColdKeys {
    let commands: Vec<_> = framing::iter(&request.commands).flatten().collect();
    let calls = commands.iter().filter_map(|args| Call::find(args));
    keys(machine, DbIndex(request.db as u8), calls)
}

/// Reads the records of these keys into the caches.
pub(crate) async fn run(replica: &impl Replica, cold: ColdKeys) {
    if cold.count() > 0 {
        let _turn = replica.turns().prefetches.acquire().await;
        // After an error, the command meets the same error.
        let _ = replica.on_thread(move |_| cold.may_need_loading()).await;
    }
}
