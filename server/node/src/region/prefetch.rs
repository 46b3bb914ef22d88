//! Reads the records of cold keys on another thread, before their commands run.
//!
//! A read that waits for the device would stop all clients of its I/O thread. It would also hold the shared lock, so a waiting writer would
//! stop all other readers. After a prefetch, the command finds its record in a cache. The elements of large collections are not prefetched.

use machine::{Call, framing};
use storage::dataset::ColdKeys;
use storage::ids::DbIndex;
use storage::proto::command::Request;

use super::Region;

/// The most threads that prefetch for one Region. Further clients wait for one.
pub(super) const AT_ONCE: usize = 16;

impl Region {
    /// Whether keys may be only on disk, and reads there [have been slow](base::insight::DiskReads).
    #[inline]
    pub fn needs_prefetch(&self) -> bool {
        self.may_be_cold() && self.store.insight.disk_reads.are_slow()
    }

    /// The keys of these commands that are only on disk.
    pub fn cold_keys<'a>(&self, db: DbIndex, calls: impl Iterator<Item = Call<'a>>) -> ColdKeys {
        let dataset = self.memory();
        let mut cold = dataset.cold_keys();
        for call in calls {
            for key in call.keys() {
                dataset.add_cold_key(&mut cold, db, key, None);
            }
        }
        cold
    }

    /// Reads the records of these keys into the caches.
    pub async fn prefetch(&self, cold: ColdKeys) {
        if cold.count() > 0 {
            let _turn = self.prefetches.acquire().await;
            // After an error, the command meets the same error.
            let _ = tokio::task::spawn_blocking(move || cold.may_need_loading()).await;
        }
    }

    /// Prefetches the cold keys of a request.
    pub(super) async fn prefetch_request(&self, request: &Request) {
        let cold = {
            let commands: Vec<_> = framing::iter(&request.commands).flatten().collect();
            let calls = commands.iter().filter_map(|args| Call::find(args));
            self.cold_keys(DbIndex(request.db as u8), calls)
        };
        self.prefetch(cold).await;
    }
}
