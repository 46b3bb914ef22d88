//! Read-ahead: brings the records of cold keys into the caches before their commands run, in parallel and without the lock.
//!
//! A cloud volume takes a millisecond for a read, but serves many reads at once. Commands read one record after the other, and under the
//! Region's lock. So read-ahead works in rounds. Each round tries the commands' reads without touching the disk, and finds the next record
//! that each key needs. The caller fetches those records on several threads. No result of a command changes.

use std::sync::Arc;

use keyspace::dataset::{CacheMiss, EarlyReads};
use os::allocator;

use crate::Machine;
use crate::memory::early_reads::KeyReader;

/// The most reads that one Region's clients, or the node's apply workers, have in flight. That fills the queue of a cloud volume.
pub const PARALLEL_READS: usize = 16;

/// The most rounds. A command that needs more records of one key, one after the other, reads the rest itself.
const MAX_ROUNDS: usize = 128;

/// The read-ahead for some commands.
#[derive(Default)]
pub struct ReadAhead {
    cache: Option<Arc<EarlyReads>>,
    rounds: usize,
}

/// A read that waits for the disk.
pub struct DiskRead(Arc<EarlyReads>, CacheMiss);

impl DiskRead {
    /// Reads, and blocks meanwhile. After an error, the command meets the same error.
    pub fn run(self) {
        let _ = self.0.fetch(&self.1);
        // Other threads free the blocks that this one has put into the engine's cache.
        allocator::collect_if_asked();
    }
}

impl ReadAhead {
    /// Returns the reads that `name_keys` needs next. Run them all, and call this again until it returns none.
    pub fn next_round(
        &mut self,
        machine: &Machine,
        name_keys: impl FnOnce(&mut KeyReader<'_>),
    ) -> Vec<DiskRead> {
        let dataset = machine.dataset().read();
        let cache = (self.cache).get_or_insert_with(|| dataset.early_reads().without_disk().into());
        self.rounds += 1;
        if self.rounds > MAX_ROUNDS || !cache.is_valid_at(dataset.checkpoint_index()) {
            return Vec::new();
        }
        name_keys(&mut KeyReader::new(&dataset, cache));
        let misses = cache.take_misses().into_iter();
        misses.map(|it| DiskRead(Arc::clone(cache), it)).collect()
    }
}
