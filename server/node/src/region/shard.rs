//! A Region's slots, its outgoing move, and its end.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use keyspace::dataset::Resident;
use parking_lot::Mutex;
use state_machine::Machine;
use storage::ids::{LogIndex, RegionId, Slot, StoreId};
use storage::peer_storage::bootstrap;
use storage::peer_storage::read::stored_entries;
use storage::proto::command::Request;
use storage::proto::remote::ReplicaState;
use storage::proto::shard::SlotRange;
use storage::proto::stats::SlotSizes;
use storage::shard::{Shard, Slots, survivor};
use tokio::sync::watch;

use super::Region;

/// The keys sampled to estimate a slot's size. The second number applies if the first estimates miss the Region's bytes by more than
/// 1/`MISS_PARTS`. Writers wait while a slot is sampled.
const SAMPLES: [usize; 2] = [32, 65_536];
const MISS_PARTS: u64 = 16;
/// How many of the largest slots are reported with their sizes.
const LARGEST_SLOTS: usize = 256;

/// A move has at least this many keys or slots, whatever the average key size: one large value, or deleted keys on disk, distort it.
const LEAST_KEYS: u64 = 1000;
const LEAST_SLOTS: usize = 64;

/// How far a move is, on the node that copies it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    /// The move.
    pub id: u64,
    /// The keys that were copied once.
    pub copied_keys: u64,
    /// The keys of its slots when it began.
    pub keys: u64,
    /// The bytes sent so far.
    pub bytes: u64,
    /// The throttle: writes to the moving slots wait this long, because they come faster than the target takes them.
    pub throttle: Duration,
}

/// The move that this node copies.
#[derive(Default)]
pub(super) struct OutgoingMove {
    progress: Mutex<Option<MoveProgress>>,
    throttle_ms: AtomicU64,
}

impl Region {
    /// Its id.
    pub fn id(&self) -> RegionId {
        self.id
    }

    /// Whether the rules of a sharded cluster hold, as far as this node has executed the log.
    #[inline]
    pub fn is_sharded(&self) -> bool {
        self.machine.is_sharded()
    }

    /// Its slots, as far as this node has executed the log. Does not take the lock.
    pub fn shard(&self) -> Arc<Shard> {
        self.machine.shard()
    }

    /// Subscribes to changes of its slots. Borrow from the receiver only briefly.
    pub fn subscribe_shard(&self) -> watch::Receiver<Arc<Shard>> {
        self.machine.shard_changes()
    }

    /// Whether it serves the slots of a request. Only the answer under the lock, or in the entry, is binding.
    #[inline]
    pub fn accepts(&self, request: &Request) -> bool {
        (request.region == 0 && !self.is_sharded()) || self.shard().accepts(request)
    }

    /// Whether the Region is placed: only some nodes have a replica.
    pub fn is_placed(&self) -> bool {
        self.events().history().is_some()
    }

    /// How many of these slots fit into `bytes`, if their keys are as large as the Region's average. Takes the lock.
    pub fn fitting(&self, slots: &Slots, bytes: u64) -> usize {
        let dataset = self.memory();
        let on_disk = if dataset.has_cold_keys() {
            self.data_disk_bytes()
        } else {
            0
        };
        let key_bytes =
            dataset.data_bytes().max(on_disk) / dataset.count_keys_in(&[SlotRange::ALL]).max(1);
        let mut keys = 0;
        let fits = |(nth, slot): &(usize, Slot)| {
            let is_tiny = keys == 0 || (keys < LEAST_KEYS && *nth < LEAST_SLOTS);
            keys += dataset.count_keys_in(&[SlotRange::of(*slot)]);
            is_tiny || keys * key_bytes <= bytes
        };
        slots.iter().enumerate().take_while(fits).count()
    }

    /// The sizes of its slots, as they are in memory. A key that is only on disk counts as an average one. Takes the lock for each slot.
    pub fn slot_sizes(&self) -> SlotSizes {
        let (slots, whole) = (
            self.shard().slots().clone(),
            self.memory().resident_in_all(),
        );
        let mut sizes = Vec::new();
        for sample in SAMPLES {
            sizes = slots
                .iter()
                .map(|slot| (slot, self.memory().resident_in(slot, sample)))
                .collect();
            let estimate: Resident = sizes.iter().map(|(_, size)| *size).sum();
            if estimate.bytes.abs_diff(whole.bytes) <= whole.bytes / MISS_PARTS {
                break;
            }
        }
        let keys_in = |range| self.memory().count_keys_in(&[range]);
        let key_bytes = self.data_disk_bytes() / keys_in(SlotRange::ALL).max(1);
        let with_cold = |(slot, size): (Slot, Resident)| {
            let cold = keys_in(SlotRange::of(slot)).saturating_sub(size.keys);
            (u32::from(slot.get()), size.bytes + cold * key_bytes)
        };
        let mut sizes: Vec<_> = sizes.into_iter().map(with_cold).collect();
        sizes.sort_unstable_by_key(|(_, bytes)| Reverse(*bytes));
        SlotSizes {
            bytes: sizes.iter().map(|(_, bytes)| bytes).sum(),
            largest: sizes.into_iter().take(LARGEST_SLOTS).collect(),
        }
    }

    /// Its slots when its log is executed up to `last`. Takes the lock, and reads the log.
    pub fn last_shard(&self, last: LogIndex) -> storage::Result<Shard> {
        let memory = self.memory();
        let (mut shard, applied) = (
            Shard::clone(memory.shard()),
            LogIndex(memory.apply_state().applied_index),
        );
        drop(memory);
        let log = &*self.engines.raft;
        for entry in stored_entries(log, self.id, applied.next(), last.max(applied).next()) {
            survivor::apply_to_slots(&mut shard, &entry?)?;
        }
        Ok(shard)
    }

    /// The state of this replica, for recovering its Region. `None` if it has no data yet, or cannot read its log.
    pub async fn replica_state(self: Arc<Self>) -> Option<ReplicaState> {
        let check = move || {
            let status = self.status();
            let last = status.last_index;
            let term = match stored_entries(&*self.engines.raft, self.id, last, last.next()).next()
            {
                Some(entry) => entry.ok()?.term,
                None => self.memory().apply_state().applied_term,
            };
            let voters = status.members.list.iter().filter(|it| it.voter);
            Some(ReplicaState {
                replica_id: status.members.get(self.store.id)?.replica_id,
                last_term: term,
                last_index: last.get(),
                state: Some(self.last_shard(last).ok()?.to_state()),
                leader: status.leader.map_or(0, StoreId::get),
                voters: voters.map(|it| it.store.get()).collect(),
                is_witness: self.is_witness(),
            })
        };
        tokio::task::spawn_blocking(check).await.ok()?
    }

    /// The seed of the order of keys, which all Regions of a cluster share.
    pub fn hash_seed(&self) -> storage::Result<Bytes> {
        Ok(bootstrap::region(&self.engines, self.id)?.hash_seed)
    }

    /// The state machine. The mover uses it to read the keys of moving slots.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The progress of the outgoing move, if this node copies one.
    pub fn progress(&self) -> Option<MoveProgress> {
        *self.outgoing.progress.lock()
    }

    /// Sets the progress of the outgoing move, and its throttle.
    pub fn set_progress(&self, progress: Option<MoveProgress>) {
        *self.outgoing.progress.lock() = progress;
        self.outgoing.throttle_ms.store(
            progress.map_or(0, |it| it.throttle.as_millis() as u64),
            Ordering::Relaxed,
        );
    }

    /// How long a write has to wait for the outgoing move, or for the outboxes of change streams.
    #[inline]
    pub(super) fn throttle_delay_for(&self, request: &Request) -> Option<Duration> {
        self.delay_for_move(request)
            .max(self.machine().outbox_delay())
    }

    #[inline]
    fn delay_for_move(&self, request: &Request) -> Option<Duration> {
        let ms = Some(self.outgoing.throttle_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)?;
        let moving = Slots::of(&self.shard().outgoing()?.slots);
        let mut slots = request.slots.iter().flat_map(|range| range.slots());
        slots
            .any(|slot| moving.has(slot))
            .then(|| Duration::from_millis(ms))
    }

    /// Marks the Region as removed from this node, which ends its tasks.
    pub fn end(&self) {
        self.has_ended.send_replace(true);
        self.pending_requests().forget();
    }

    /// Whether it was removed.
    pub fn has_ended(&self) -> bool {
        *self.has_ended.borrow()
    }

    /// Ready when the Region is removed.
    pub async fn ended(&self) {
        // This cannot fail: `self` owns the sender.
        let _ = self
            .has_ended
            .subscribe()
            .wait_for(|has_ended| *has_ended)
            .await;
    }

    /// Runs `work` on the node's main thread, until it is done or the Region is removed.
    pub(crate) fn spawn(self: &Arc<Self>, work: impl Future<Output = ()> + Send + 'static) {
        let work = Arc::clone(self).until_ended(work);
        self.store.background.spawn(work);
    }

    /// Runs `work` until it is done, or the Region is removed.
    pub async fn until_ended<T>(self: Arc<Self>, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            done = work => Some(done),
            () = self.ended() => None,
        }
    }
}
