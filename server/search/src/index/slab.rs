//! Items with small numbers, which are used again.

use std::ops::{Index, IndexMut};

use roaring::RoaringBitmap;

/// A new item gets the lowest free number. So the numbers stay dense, and the end can be freed when most items are gone.
#[derive(Default)]
pub(crate) struct Slab<T> {
    items: Vec<T>,
    free: RoaringBitmap,
}

impl<T: Default> Slab<T> {
    pub(crate) fn insert(&mut self, item: T) -> u32 {
        if let Some(number) = self.free.min() {
            self.free.remove(number);
            self[number] = item;
            return number;
        }
        if self.items.len() == self.items.capacity() {
            // Doubling would waste up to half of the memory.
            self.items.reserve_exact(self.items.len() / 8 + 4);
        }
        self.items.push(item);
        u32::try_from(self.items.len() - 1).expect("memory ends before")
    }

    pub(crate) fn remove(&mut self, number: u32) -> T {
        let item = std::mem::take(&mut self[number]);
        assert!(self.free.insert(number), "an item is removed once");
        while !self.items.is_empty() && self.free.remove(self.items.len() as u32 - 1) {
            self.items.pop();
        }
        if self.items.len() < self.items.capacity() / 4 {
            self.items.shrink_to(self.items.len() * 2);
        }
        item
    }

    /// No item has this number, or a higher one.
    pub(crate) fn end(&self) -> u32 {
        self.items.len() as u32
    }

    pub(crate) fn has(&self, number: u32) -> bool {
        number < self.end() && !self.free.contains(number)
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len() - self.free.len() as usize
    }
}

impl<T> Index<u32> for Slab<T> {
    type Output = T;

    #[inline]
    fn index(&self, number: u32) -> &T {
        &self.items[number as usize]
    }
}

impl<T> IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, number: u32) -> &mut T {
        &mut self.items[number as usize]
    }
}
