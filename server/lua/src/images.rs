//! Compiled code, stored as the changes that the compiler made to an arena.
//!
//! An image is much larger than its source, and each arena needs its own. So all images of the process form one cache of limited size,
//! which evicts those that were not used recently. An evicted image is made again when it is needed, which no script can notice.

use crate::arena::{Arena, Image};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The limit of the cache until [`limit_compiled_code`] is called.
const DEFAULT_MAX_BYTES: usize = 64 << 20;

/// Lock this before any [`Slot`].
static CACHE: Mutex<Cache> = Mutex::new(Cache {
    queue: BTreeMap::new(),
    next: 0,
    bytes: 0,
    max_bytes: DEFAULT_MAX_BYTES,
});

/// The memory of the compiled code of all scripts and libraries in this process.
pub fn compiled_code_bytes() -> usize {
    lock(&CACHE).bytes
}

/// Sets the limit of [`compiled_code_bytes`]. The newest piece of code stays even if it is larger.
pub fn limit_compiled_code(max_bytes: usize) {
    let mut cache = lock(&CACHE);
    cache.max_bytes = max_bytes;
    cache.make_room(0);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A second-chance cache.
struct Cache {
    /// The slots that have images, by their place. The first is evicted next.
    queue: BTreeMap<u64, Arc<Mutex<Slot>>>,
    next: u64,
    bytes: usize,
    max_bytes: usize,
}

#[derive(Default)]
struct Slot {
    /// Each with the address of its arena.
    images: Vec<(usize, Arc<Image>)>,
    bytes: usize,
    /// Its key in [`Cache::queue`].
    place: Option<u64>,
    /// It was used since it got its place.
    is_used: bool,
}

impl Cache {
    fn make_room(&mut self, bytes: usize) {
        // Other threads keep using slots meanwhile, so the second chances are limited.
        let mut chances = self.queue.len();
        while self.bytes + bytes > self.max_bytes
            && let Some((_, shared)) = self.queue.pop_first()
        {
            let mut slot = lock(&shared);
            if std::mem::take(&mut slot.is_used) && chances > 0 {
                chances -= 1;
                self.move_to_end(&shared, &mut slot);
            } else {
                self.evict(&mut slot);
            }
        }
    }

    fn move_to_end(&mut self, shared: &Arc<Mutex<Slot>>, slot: &mut Slot) {
        if let Some(place) = slot.place.replace(self.next) {
            self.queue.remove(&place);
        }
        self.queue.insert(self.next, Arc::clone(shared));
        self.next += 1;
    }

    fn evict(&mut self, slot: &mut Slot) {
        let evicted = std::mem::take(slot);
        self.bytes -= evicted.bytes;
        if let Some(place) = evicted.place {
            self.queue.remove(&place);
        }
    }
}

/// One piece of code, compiled for several arenas. The code holds addresses, so each arena needs its own image.
pub(crate) struct Images(Arc<Mutex<Slot>>);

impl Images {
    pub(crate) fn new(arena: &Arena, image: Image) -> Self {
        let images = Images(Arc::default());
        images.add(arena, image);
        images
    }

    /// The image for an arena, if the cache has it.
    #[inline]
    pub(crate) fn get(&self, arena: &Arena) -> Option<Arc<Image>> {
        let mut slot = lock(&self.0);
        slot.is_used = true;
        let found = slot.images.iter().find(|it| it.0 == arena.address());
        found.map(|(_, image)| Arc::clone(image))
    }

    pub(crate) fn add(&self, arena: &Arena, image: Image) {
        let (mut cache, bytes) = (lock(&CACHE), image.memory_bytes());
        cache.make_room(bytes);
        let mut slot = lock(&self.0);
        slot.images.push((arena.address(), Arc::new(image)));
        slot.bytes += bytes;
        cache.bytes += bytes;
        cache.move_to_end(&self.0, &mut slot);
    }

    /// In bytes, all images together.
    pub(crate) fn size(&self) -> usize {
        lock(&self.0).bytes
    }
}

impl Drop for Images {
    fn drop(&mut self) {
        let mut cache = lock(&CACHE);
        cache.evict(&mut lock(&self.0));
    }
}
