//! Limits that all apply workers of a node share, so that they do not multiply with the number of Regions.
//!
//! `maxmemory` and `checkpoint-size` limit sums over all Regions. When one Region begins a checkpoint, all do: this is a *round*. The
//! reason: their logs share a memtable, which is flushed after a checkpoint. Entries still needed then would be written to tables.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use keyspace::dataset::{Dataset, StoreMemory};
use parking_lot::Mutex;
use state_machine::Machine;
use storage::engine::reserve::Reserve;
use storage::sum::{Sum, SumShare};

use crate::apply::ApplyMessage;
use crate::apply::memory_budget::MemoryBudget;
use crate::queue::MpscQueue;

/// The state that a node's apply workers share.
#[derive(Default)]
pub struct ApplyBudget {
    memory: StoreMemory,
    for_data: Mutex<MemoryBudget>,
    counted: Sum,
    changed: Sum,
    applied: Sum,
    /// How many rounds have begun.
    rounds: AtomicU64,
    workers: Mutex<Vec<Weak<MpscQueue<ApplyMessage>>>>,
    /// The size of all Regions' logs: [`storage::peer_storage::PeerStorage::share_limits`].
    pub(crate) logs: Sum,
}

/// One Region's share of the node's budget.
pub(crate) struct RegionBudget {
    store: Arc<ApplyBudget>,
    /// The Region's memory, by its own count.
    counted: SumShare,
    /// The size of its write set.
    pub(crate) changed: SumShare,
    /// The bytes of entries that it has applied since the last checkpoint began.
    pub(crate) applied: SumShare,
    /// The disk space that its next checkpoints need: [`Reserve::owe`].
    pub(crate) debt: SumShare,
    /// The last round in which it has taken part.
    round: u64,
}

impl ApplyBudget {
    /// Registers the Region whose worker has this inbox, and returns its share.
    pub(crate) fn join(
        self: &Arc<Self>,
        machine: &Machine,
        inbox: &Arc<MpscQueue<ApplyMessage>>,
        reserve: &Reserve,
    ) -> RegionBudget {
        machine.change().share_memory(&self.memory);
        let store = Arc::clone(self);
        machine.pressure().on_lack_of_room(move || store.wake_all());
        self.workers.lock().push(Arc::downgrade(inbox));
        RegionBudget {
            store: Arc::clone(self),
            counted: self.counted.share(),
            changed: self.changed.share(),
            applied: self.applied.share(),
            debt: reserve.debt(),
            round: self.rounds.load(Ordering::Acquire),
        }
    }

    fn wake_all(&self) {
        if self.counted.shares() > 1 {
            let mut workers = self.workers.lock();
            workers.retain(|inbox| inbox.strong_count() > 0);
            workers
                .iter()
                .filter_map(Weak::upgrade)
                .for_each(|inbox| inbox.push(ApplyMessage::Check));
        }
    }
}

impl RegionBudget {
    /// Returns the memory that the data of all Regions may take. `counted_bytes` is this Region's current use.
    pub(crate) fn data_bytes(
        &self,
        maxmemory_bytes: u64,
        counted_bytes: u64,
        resident_bytes: impl FnOnce() -> Option<u64>,
    ) -> u64 {
        self.counted.set(counted_bytes);
        self.store.for_data.lock().check(
            maxmemory_bytes,
            self.store.counted.bytes(),
            resident_bytes,
        )
    }

    /// Returns the memory that the data of all Regions of a cache may take, if the process is near `machine_bytes`.
    pub(crate) fn cache_bytes(&self, machine_bytes: u64) -> Option<u64> {
        self.store.for_data.lock().check_cache(machine_bytes)
    }

    /// Reports this Region's memory use to the other Regions, and wakes them if it is their turn to drop objects.
    pub(crate) fn report(&self, dataset: &Dataset) {
        dataset.report_memory();
        if dataset.is_crowded() {
            self.store.wake_all();
        }
    }

    /// Whether another Region has begun a round.
    pub(crate) fn is_called(&self) -> bool {
        self.round != self.store.rounds.load(Ordering::Acquire)
    }

    /// Notes that this Region has frozen its write set. If `has_news`, a new round begins, unless another Region has just begun one.
    pub(crate) fn note_freeze(&mut self, has_news: bool) {
        self.changed.set(0);
        self.applied.set(0);
        let rounds = &self.store.rounds;
        if has_news
            && rounds
                .compare_exchange(
                    self.round,
                    self.round + 1,
                    Ordering::AcqRel,
                    Ordering::Acquire,
                )
                .is_ok()
        {
            self.store.wake_all();
        }
        self.round = rounds.load(Ordering::Acquire);
    }
}
