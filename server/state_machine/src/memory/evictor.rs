//! The leader's choice of keys to evict, for any of its limits.
//!
//! A round has three steps: [`Eviction::due`] measures, [`Evictor::choose`] finds victims, and [`Eviction::finish`] gives the room to
//! the writers. The driver proposes [`Eviction::request`] before the last step, and supplies threads, time and randomness.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use commands::search::contents;
use keyspace::dataset::{Chooser, DiskChooser, EvictionPolicy, Resource, Victim};
use storage::Result;
use storage::proto::command::{EvictedKey, Request};

use crate::Machine;

/// Samples whose victims go in one entry.
const SAMPLES_PER_ENTRY: usize = 64;

/// From this many victims on disk, no further sample goes in the entry. Deleting a cold key takes longer, and readers wait meanwhile.
const DISK_VICTIMS_PER_ENTRY: usize = 256;

/// Writers do not wait if less than the data on disk divided by this may be evicted. Such keys take long to find.
const SCARCE_PARTS: u64 = 16;

/// The keys of an index among which victims are chosen.
const SAMPLE_KEYS: usize = 512;

/// How long eviction waits for a writer that holds the lock. After that, the next round tries again.
const LOCK_TIMEOUT: Duration = Duration::from_millis(5);

/// One round of eviction in a Region.
pub struct Eviction {
    resource: Resource,
    /// The bytes to free.
    pub bytes: u64,
    /// The chosen keys.
    pub victims: Vec<Victim>,
    /// A key that exceeds the whole limit. It is the only victim of its round.
    oversized: Option<Victim>,
    /// Whether the policy allows any key to be evicted.
    may_evict: bool,
    /// Whether such keys take long to find.
    are_scarce: bool,
    /// Whether a follower has asked for room in its indexes.
    is_asked: bool,
}

impl Eviction {
    /// What the Region has to free of a resource, on a node with this `maxdisk`. `None` if that is not known now.
    pub fn due(machine: &Machine, resource: Resource, maxdisk_bytes: u64) -> Option<Self> {
        let pressure = machine.pressure();
        let lock = || machine.dataset().try_read_for(LOCK_TIMEOUT);
        let mut due = Self {
            resource,
            bytes: 0,
            victims: Vec::new(),
            oversized: None,
            may_evict: true,
            are_scarce: false,
            is_asked: false,
        };
        if resource == Resource::Indexes {
            let asked = std::mem::take(&mut pressure.asked().index_bytes);
            let dataset = machine.has_index_memory().then(lock).flatten();
            let own = dataset.map_or(0, |it| it.limit(resource).bytes_to_evict(0));
            (due.bytes, due.is_asked) = (own.max(asked), asked > 0);
            return Some(due);
        }
        // A new Region has yet to follow the Root. It must not cut the cache down to `maxmemory` meanwhile.
        let dataset = lock().filter(|it| it.limits().maxdisk_bytes == maxdisk_bytes)?;
        // Keys are also loaded without an entry.
        pressure.check(&dataset);
        if dataset.is_counting_disk() {
            pressure.note_old_data();
        }
        let limit = dataset.limit(resource);
        due.bytes = pressure.bytes_to_evict().max(pressure.asked().bytes);
        let mut large_keys = dataset.large_keys().into_iter();
        let oversized = large_keys.find(|it| it.is_oversized && it.is_evictable);
        due.oversized = oversized.map(|it| it.victim);
        due.may_evict = limit.has_victims();
        due.are_scarce = limit.evictable_bytes() < dataset.used_disk() / SCARCE_PARTS;
        Some(due)
    }

    /// Whether [`Evictor::choose`] waits for the disk, and for the lock.
    pub fn reads_disk(&self) -> bool {
        self.bytes > 0 && self.may_evict && self.resource != Resource::Memory
    }

    /// The request that deletes the victims. After a refusal they stay, and may be chosen again.
    pub fn request(&self, policy: EvictionPolicy) -> Request {
        let is_on_disk = self.resource != Resource::Memory;
        let evicted = |victim: &Victim| EvictedKey {
            db: victim.db.get().into(),
            key: Bytes::copy_from_slice(&victim.key),
            record_bytes: if is_on_disk { victim.bytes } else { 0 },
            element_bytes: victim.element_bytes,
            needs_expiry: policy.is_volatile(),
        };
        Request {
            protocol: 2,
            evicted: self.victims.iter().map(evicted).collect(),
            ..Request::default()
        }
    }

    /// Ends the round, after its request was executed or has failed.
    pub fn finish(self, machine: &Machine, is_executed: bool) {
        let (pressure, freed) = (machine.pressure(), Victim::total_bytes(&self.victims));
        let (begun, mut asked) = (machine.events().begun(), pressure.asked());
        match (self.resource, is_executed) {
            (Resource::Indexes, true) if self.is_asked => {
                (asked.index_bytes, asked.evicted_at) = (0, begun)
            }
            (Resource::Indexes, _) => {}
            (_, true) => {
                pressure.note_evicted(freed);
                if asked.bytes > 0 {
                    (asked.bytes, asked.evicted_at) = (asked.bytes.saturating_sub(freed), begun);
                }
            }
            (_, false) => pressure.set_stalled(true),
        }
    }
}

/// The places at which the leader takes its next samples.
#[derive(Default)]
pub struct Evictor {
    in_memory: Chooser,
    on_disk: DiskChooser,
}

impl Evictor {
    /// Stops evicting because this node does not lead, and releases the writes that wait.
    pub fn give_up(&mut self, machine: &Machine) {
        machine.pressure().set_stalled(true);
        let mut asked = machine.pressure().asked();
        (asked.bytes, asked.index_bytes, self.on_disk) = Default::default();
    }

    /// Chooses the victims. `None` if there are none now, which ends the round. `samples` is `maxmemory-samples`. No further sample is read
    /// from the disk once it `is_late`.
    pub fn choose(
        &mut self,
        machine: &Machine,
        mut due: Eviction,
        samples: usize,
        mut random: impl FnMut() -> u64,
        is_late: impl Fn() -> bool,
    ) -> Result<Option<Eviction>> {
        let (dataset, mut left) = (machine.dataset(), if due.may_evict { due.bytes } else { 0 });
        if let Some(victim) = due.oversized.take().filter(|_| left > 0) {
            due.victims = match due.resource {
                Resource::Memory => vec![victim],
                _ => {
                    let keys = (victim.db, vec![victim.key]);
                    (self.on_disk).victims_among(|| dataset.read(), keys, 1, random())?
                }
            };
            left = 0;
        }
        for _ in 0..SAMPLES_PER_ENTRY {
            let sample = match due.resource {
                _ if left == 0 => break,
                Resource::Memory => match dataset.try_read_for(LOCK_TIMEOUT) {
                    Some(dataset) => self.in_memory.victims(&dataset, left, samples, random()),
                    // No key was sampled, so eviction must not count as stalled.
                    None if due.victims.is_empty() => return Ok(None),
                    None => break,
                },
                Resource::Disk => self.on_disk.victims(|| dataset.read(), left, random())?,
                Resource::Indexes => self.indexed_victims(machine, left, [random(), random()])?,
            };
            // With few keys to choose from, each sample has the same ones.
            if due.resource == Resource::Memory
                && sample.first().is_some_and(|it| due.victims.contains(it))
            {
                break;
            }
            let is_last = match due.resource {
                Resource::Memory => sample.is_empty(),
                Resource::Disk => {
                    due.victims.len() + sample.len() >= DISK_VICTIMS_PER_ENTRY || is_late()
                }
                Resource::Indexes => true,
            };
            left = left.saturating_sub(Victim::total_bytes(&sample));
            due.victims.extend(sample);
            if is_last {
                break;
            }
        }
        let (pressure, has_none) = (machine.pressure(), due.victims.is_empty());
        if due.resource != Resource::Indexes {
            pressure.set_stalled(due.bytes > 0 && (due.are_scarce || has_none));
            if has_none {
                pressure.asked().bytes = 0;
            }
        }
        Ok((!has_none).then_some(due))
    }

    /// The worst keys of a sample from one search index or from the labels, until their removal frees about `bytes` there.
    fn indexed_victims(
        &mut self,
        machine: &Machine,
        bytes: u64,
        [for_index, random]: [u64; 2],
    ) -> Result<Vec<Victim>> {
        let lock = || machine.dataset().read();
        let (db, index, is_volatile) = {
            let dataset = lock();
            // An index's chance is its share of the memory.
            let (drawn, mut sum) = (
                for_index % dataset.limit(Resource::Indexes).used_bytes().max(1),
                0,
            );
            let Some((db, index)) = dataset.all_indexes().find(|(_, it)| {
                sum += it.bytes();
                drawn < sum
            }) else {
                let Some((db, keys, bytes_per_key)) = dataset.sample_labelled(SAMPLE_KEYS, random)
                else {
                    return Ok(Vec::new());
                };
                drop(dataset);
                return self.on_disk.victims_among(
                    lock,
                    (db, keys),
                    bytes.div_ceil(bytes_per_key) as usize,
                    random,
                );
            };
            (db, Arc::clone(index), dataset.limits().policy.is_volatile())
        };
        let derived = contents::of(&index);
        let (keys, summary) = {
            let index = &derived.contents.read().index;
            let keys = index.sample(&mut derived.eviction_hand.lock(), SAMPLE_KEYS, is_volatile);
            (keys, index.summary())
        };
        let bytes_per_key = summary.bytes / (summary.documents + summary.failures).max(1);
        let most = bytes.div_ceil(bytes_per_key.max(1)) as usize;
        self.on_disk.victims_among(lock, (db, keys), most, random)
    }
}
