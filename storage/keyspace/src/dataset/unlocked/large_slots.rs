//! Which slots may hold a large value. Connections check this without the lock, so commands on small values need no extra lookup.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use storage::ids::SLOT_COUNT;
use storage::shard::slot_of;

use crate::dataset::memory::collection::LargeValue;

const SLOTS_PER_WORD: usize = u64::BITS as usize;

/// The slots, of any database, that have had a large value in memory. Slots are never removed.
pub struct LargeSlots {
    is_any: AtomicBool,
    words: [AtomicU64; SLOT_COUNT as usize / SLOTS_PER_WORD],
}

impl Default for LargeSlots {
    fn default() -> Self {
        Self {
            is_any: AtomicBool::new(false),
            words: [const { AtomicU64::new(0) }; _],
        }
    }
}

impl LargeSlots {
    /// Whether any slot has ever had a large value.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// False if the value of `key` is small, or not in memory.
    pub fn may_hold(&self, key: &[u8]) -> bool {
        self.has(slot_of(key).get())
    }

    #[inline]
    fn has(&self, slot: u16) -> bool {
        let (word, bit) = self.bit_of(slot);
        word.is_some_and(|word| word.load(Ordering::Relaxed) & bit != 0)
    }

    fn add(&self, slot: u16) {
        if let (Some(word), bit) = self.bit_of(slot) {
            word.fetch_or(bit, Ordering::Relaxed);
            self.is_any.store(true, Ordering::Relaxed);
        }
    }

    #[inline]
    fn bit_of(&self, slot: u16) -> (Option<&AtomicU64>, u64) {
        let slot = usize::from(slot);
        (
            self.words.get(slot / SLOTS_PER_WORD),
            1 << (slot % SLOTS_PER_WORD),
        )
    }
}

/// What takes too long to run under the lock. Clones share the large slots.
#[derive(Clone)]
pub struct WorkLimits {
    /// This field and the next are copied from [`crate::dataset::DatasetOptions`].
    pub(crate) preload_from_elements: u64,
    longest_work: u64,
    large_slots: Arc<LargeSlots>,
}

impl WorkLimits {
    pub(crate) fn new(preload_from_elements: u64, longest_work: u64) -> Self {
        Self {
            preload_from_elements,
            longest_work,
            large_slots: Arc::default(),
        }
    }

    /// Whether this amount of [work](crate::dataset::Object::work) takes too long to run under the lock.
    #[inline]
    pub fn is_long(&self, work: u64) -> bool {
        work > self.longest_work
    }

    /// The most work that may run under the lock.
    pub fn longest_work(&self) -> u64 {
        self.longest_work
    }

    /// The slots in which commands may take long.
    pub fn large_slots(&self) -> &Arc<LargeSlots> {
        &self.large_slots
    }

    /// Marks the slot if a collection in memory is large enough to make commands take long.
    pub(crate) fn note_size(&self, slot: u16, object: &LargeValue) {
        if !self.large_slots.has(slot) {
            self.note_work(slot, object.work(usize::MAX));
        }
    }

    /// Like [`Self::note_size`], given the work of going through the collection.
    pub(crate) fn note_work(&self, slot: u16, work: u64) {
        if work >= self.preload_from_elements {
            self.large_slots.add(slot);
        }
    }

    /// Takes over the limits of the data set that this one replaces, and adds its own large slots to that one's.
    pub(crate) fn succeed(&mut self, before: &Self) {
        let own = std::mem::replace(self, before.clone()).large_slots;
        let large = (0..SLOT_COUNT).filter(|slot| own.has(*slot));
        large.for_each(|slot| self.large_slots.add(slot));
    }
}
