//! Reads the cold keys of waiting entries in parallel, a window at a time, before the apply worker executes them.
//!
//! Without this, a follower or a restarted node would apply one cold key per device read, however many reads the disk can serve at once.
//! It runs only while [reads are slow](base::stats::DiskReads): handing a cached read to another thread costs more than the read.

use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use crossbeam_channel::bounded;
use os::allocator;
use state_machine::{DiskRead, Machine, PARALLEL_READS, ReadAhead, framing};
use storage::engine::Engine;
use storage::ids::LogIndex;
use storage::proto::command::RaftCmdRequest;
use tokio::runtime::{Builder, Runtime};

use crate::apply::ApplyTask;

/// A window ends after this many arguments of commands, or keys to remove. Its first entry waits for all its reads.
const WINDOW_ARGUMENTS: usize = 1024;

/// A volume reads about this much in sequence for the cost of one random read: 125 MB/s and 3,000 IOPS.
const BYTES_PER_RANDOM_READ: u64 = 40 << 10;

/// The threads that read for all Regions. They start on demand, and end when they are idle.
static READERS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_current_thread()
        .max_blocking_threads(PARALLEL_READS)
        .thread_keep_alive(allocator::POOL_KEEP_ALIVE)
        .thread_name("read-ahead")
        .build()
});

/// An entry that waits for the apply worker.
struct WaitingEntry {
    index: LogIndex,
    data: Bytes,
    /// This node has proposed it, so the keys of its commands were read before.
    is_own: bool,
}

/// The entries that the apply worker has received, and has not read ahead for.
pub(crate) struct ApplyReadAhead {
    kv: Arc<dyn Engine>,
    waiting: VecDeque<WaitingEntry>,
}

impl ApplyReadAhead {
    pub(crate) fn new(kv: Arc<dyn Engine>) -> Self {
        Self {
            kv,
            waiting: VecDeque::new(),
        }
    }

    /// Notes a task that has arrived.
    pub(crate) fn add(&mut self, task: &ApplyTask) {
        let entries = task.entries.iter().filter(|it| it.configuration.is_none());
        self.waiting.extend(entries.map(|it| WaitingEntry {
            index: LogIndex(it.entry.index),
            data: it.entry.data.clone(),
            is_own: !it.callbacks.is_empty(),
        }));
    }

    /// Whether the entry at `index` should wait for [`Self::read_window`].
    pub(crate) fn is_due(&self, machine: &Machine, index: LogIndex) -> bool {
        self.waiting.front().is_some_and(|it| it.index <= index)
            && machine.may_be_cold()
            && machine.stats().disk_reads.are_slow()
    }

    /// Forgets the entries that are applied.
    pub(crate) fn on_applied(&mut self, index: LogIndex) {
        let applied = self.waiting.partition_point(|it| it.index <= index);
        self.waiting.drain(..applied);
    }

    /// Reads for the next entries. Returns whether the remaining entries will probably cost more than reading all data in sequence.
    pub(crate) fn read_window(&mut self, machine: &Machine) -> bool {
        let (window, bytes) = self.take_window();
        let (mut read_ahead, mut count) = (ReadAhead::default(), 0);
        loop {
            let reads = read_ahead.next_round(machine, |keys| {
                window.iter().for_each(|entry| keys.read_entry(entry));
            });
            if reads.is_empty() {
                break;
            }
            count += reads.len() as u64;
            run_all(reads);
        }
        let remaining_bytes: u64 = self.waiting.iter().map(|it| it.data.len() as u64).sum();
        let remaining_reads = count * remaining_bytes / bytes.max(1);
        remaining_reads * BYTES_PER_RANDOM_READ > self.kv.disk_bytes()
    }

    /// Returns the entries of the next window, and their size in the log.
    fn take_window(&mut self) -> (Vec<RaftCmdRequest>, u64) {
        let (mut window, mut bytes, mut arguments) = (Vec::new(), 0, 0);
        while arguments < WINDOW_ARGUMENTS
            && let Some(waiting) = self.waiting.pop_front()
        {
            // The worker reports an entry that cannot be decoded.
            let Ok(Some(mut entry)) = state_machine::decode_entry(&waiting.data) else {
                continue;
            };
            arguments += entry.delete_expired.as_ref().map_or(0, |it| it.keys.len());
            for request in &mut entry.requests {
                arguments += framing::count_arguments(&request.commands) + request.evicted.len();
                if waiting.is_own {
                    request.commands.clear();
                }
            }
            bytes += waiting.data.len() as u64;
            window.push(entry);
        }
        (window, bytes)
    }
}

fn run_all(reads: Vec<DiskRead>) {
    let readers = match &*READERS {
        Ok(readers) if reads.len() > 1 => readers,
        _ => return reads.into_iter().for_each(DiskRead::run),
    };
    let (running, all_done) = bounded::<()>(0);
    for read in reads {
        let running = running.clone();
        readers.spawn_blocking(move || {
            read.run();
            drop(running);
        });
    }
    drop(running);
    // Nothing is ever sent: this returns when the last sender is dropped.
    let _ = all_done.recv();
}
