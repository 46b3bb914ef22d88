//! The bytes of a large collection's elements, packed into pages.
//!
//! With an allocation of its own, a short element would pay for a pointer, a length and the rest of its size class: about as much as for
//! its bytes. Here it pays two bytes of lengths and an address of four.
//!
//! A removed element leaves a *hole*, which the next element of the same size fills. When holes stay, a *compaction* empties the pages that
//! have many, a few elements at each step.

mod boxed;
#[cfg(test)]
mod tests;

use smallvec::SmallVec;

use self::boxed::BoxedElements;
use super::blocks::Block;
use super::room::clone_with_room;
use crate::cpu_cache;

/// Elements begin at multiples of this.
const UNIT_BYTES: usize = 2;
/// Small in tests, so that few elements need many pages.
const PAGE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 32 << 10 };
const PAGE_UNITS: usize = PAGE_BYTES / UNIT_BYTES;
/// Marks the address of an element with an allocation of its own.
const BOXED: u32 = 1 << 31;
/// Addresses reach 4 GB of pages. Further elements are boxed.
const MAX_PAGES: usize = if cfg!(test) {
    256
} else {
    BOXED as usize / PAGE_UNITS
};
/// The last page grows by the size of all elements divided by this, so a small collection has little unused room.
const GROWTH_PARTS: usize = 8;

/// An element in a page begins with the lengths of its key and of its value. Longer elements are boxed.
const LENGTHS_BYTES: usize = 2;
const MAX_LENGTH: usize = u8::MAX as usize - 1;
const MAX_ELEMENT_BYTES: usize = LENGTHS_BYTES + 2 * MAX_LENGTH;
/// A hole begins with this byte, its size in units, and the address of the next hole of that size.
const HOLE: u8 = u8::MAX;
const HOLE_BYTES: usize = LENGTHS_BYTES + size_of::<Address>();
/// Ends a list of holes.
const NO_HOLE: Address = Address(u32::MAX);

/// Fewer bytes of holes are not worth a compaction.
const MIN_COMPACTION_BYTES: usize = 1 << 10;
/// A shrinking arena is compacted when its holes take this many times as much as its elements. So emptying it moves half of them.
const SHRUNKEN_FACTOR: usize = 2;
/// An arena that must grow is compacted when its holes take the elements' size divided by this: the sizes in use have changed.
const UNFIT_PARTS: usize = 4;
/// A compaction empties a page if holes take more than its size divided by this.
const SPARSE_PARTS: usize = 8;
/// The most elements that one step of a compaction moves.
pub(super) const STEP_ELEMENTS: usize = cpu_cache::WARM_KEYS;

/// The bytes that are prefetched at an address. Most elements are no longer.
const USUAL_BYTES: usize = 64;

/// Where an element is: its page and offset, or its number among the boxed ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Address(u32);

impl Address {
    fn new(page: usize, offset: usize) -> Self {
        Self((page * PAGE_UNITS + offset / UNIT_BYTES) as u32)
    }

    /// Page and offset. A boxed element's page does not exist.
    #[inline]
    fn in_page(self) -> (usize, usize) {
        let units = self.0 as usize;
        (units / PAGE_UNITS, units % PAGE_UNITS * UNIT_BYTES)
    }

    fn boxed(number: usize) -> Self {
        // That many boxed elements would take more than 100 GB.
        assert!(
            number < BOXED as usize,
            "a collection has too many elements"
        );
        Self(number as u32 | BOXED)
    }

    fn boxed_number(self) -> usize {
        (self.0 ^ BOXED) as usize
    }
}

/// A member or a field, and its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

#[derive(Default)]
struct Page {
    bytes: Vec<u8>,
    hole_bytes: u32,
    /// A compaction empties it, so its holes are not used again.
    is_draining: bool,
}

impl Clone for Page {
    fn clone(&self) -> Self {
        let bytes = clone_with_room(&self.bytes);
        Self { bytes, ..*self }
    }
}

/// Elements by address. An address stays until the element is removed, resized or moved by [`Self::relocate`].
#[derive(Clone, Default)]
pub(super) struct Arena {
    pages: Vec<Page>,
    /// The page to which elements are appended.
    last: Option<usize>,
    /// Pages that a compaction has freed.
    vacant: Vec<usize>,
    /// The first hole of each size, by units.
    holes: Vec<Address>,
    boxed: BoxedElements,
    /// The pages that a compaction has yet to empty. It works on the last one, at `drained_bytes`.
    draining: Vec<usize>,
    drained_bytes: usize,
    /// An element was appended although there were many holes.
    has_unfit_holes: bool,
    /// The sizes of all elements in pages, and of all holes.
    element_bytes: usize,
    hole_bytes: usize,
    /// Allocated by the pages.
    allocated_bytes: usize,
    /// The lengths of all keys and values.
    content_bytes: usize,
}

/// The bytes that an element takes in a page.
#[inline]
fn size_in_page(key_len: usize, value_len: usize) -> usize {
    let bytes = (LENGTHS_BYTES + key_len + value_len).max(HOLE_BYTES);
    bytes.next_multiple_of(UNIT_BYTES)
}

#[inline]
fn length(parts: &[&[u8]]) -> usize {
    parts.iter().map(|part| part.len()).sum()
}

/// Copies the parts to the beginning of `room`, one after the other.
#[inline]
fn fill(mut room: &mut [u8], parts: &[&[u8]]) {
    for part in parts {
        let own = room.split_off_mut(..part.len());
        debug_assert!(own.is_some(), "the caller has made room");
        own.into_iter().for_each(|own| own.copy_from_slice(part));
    }
}

impl Arena {
    /// Reports its allocations.
    pub(super) fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        visit(Block::of_vec(&self.pages));
        for page in &self.pages {
            visit(Block::of_vec(&page.bytes));
        }
        self.boxed.visit_blocks(visit);
    }

    /// Bytes allocated.
    pub(super) fn memory_bytes(&self) -> usize {
        self.allocated_bytes
            + self.pages.len() * size_of::<Page>()
            + self.holes.len() * size_of::<Address>()
            + self.boxed.memory_bytes()
    }

    /// The lengths of all keys and values. Unlike the memory, it does not depend on how the arena came to be.
    pub(super) fn content_bytes(&self) -> usize {
        self.content_bytes
    }

    /// The rest of the page from an address on. `None` for a boxed element.
    #[inline]
    fn bytes_at(&self, address: Address) -> Option<&[u8]> {
        let (page, offset) = address.in_page();
        self.pages.get(page)?.bytes.get(offset..)
    }

    #[inline]
    fn bytes_at_mut(&mut self, address: Address) -> Option<&mut [u8]> {
        let (page, offset) = address.in_page();
        self.pages.get_mut(page)?.bytes.get_mut(offset..)
    }

    /// The element at an address.
    #[inline]
    pub(super) fn get(&self, address: Address) -> Element<'_> {
        let element = match self.bytes_at(address) {
            Some(&[key_len, value_len, ref rest @ ..]) => rest
                .get(..usize::from(key_len) + usize::from(value_len))
                .and_then(|bytes| bytes.split_at_checked(key_len.into()))
                .map(|(key, value)| Element { key, value }),
            _ => self.boxed.get(address.boxed_number()),
        };
        debug_assert!(element.is_some(), "no element is at {address:?}");
        element.unwrap_or_default()
    }

    /// Prefetches the element at an address.
    #[inline]
    pub(super) fn warm_cache(&self, address: Address) {
        if let Some(bytes) = self.bytes_at(address) {
            cpu_cache::bytes(bytes.as_ptr(), USUAL_BYTES);
        } else if let Some(boxed) = self.boxed.get(address.boxed_number()) {
            cpu_cache::bytes(boxed.key.as_ptr(), boxed.key.len() + boxed.value.len());
        }
    }

    /// Adds an element, whose value is the concatenation of the parts.
    #[inline]
    pub(super) fn insert(&mut self, key: &[u8], value: &[&[u8]]) -> Address {
        let value_len = length(value);
        self.content_bytes += key.len() + value_len;
        if key.len().max(value_len) <= MAX_LENGTH {
            let size = size_in_page(key.len(), value_len);
            if let Some(address) = self.take_hole(size).or_else(|| self.append(size)) {
                self.element_bytes += size;
                self.write(address, key, value);
                return address;
            }
        }
        Address::boxed(self.boxed.insert(key, value))
    }

    #[inline]
    fn write(&mut self, address: Address, key: &[u8], value: &[&[u8]]) {
        if let Some([key_len, value_len, rest @ ..]) = self.bytes_at_mut(address) {
            (*key_len, *value_len) = (key.len() as u8, length(value) as u8);
            fill(rest, &[key]);
            fill(rest.get_mut(key.len()..).unwrap_or_default(), value);
        }
    }

    /// Gives the element at an address, which has this key, another value. Returns its address from now on.
    #[inline]
    pub(super) fn set_value(&mut self, address: Address, key: &[u8], value: &[&[u8]]) -> Address {
        let new = length(value);
        if let Some([_, old, rest @ ..]) = self.bytes_at_mut(address) {
            let size = |value_len| size_in_page(key.len(), value_len);
            if new <= MAX_LENGTH && size(new) == size(usize::from(*old)) {
                let old = std::mem::replace(old, new as u8);
                fill(rest.get_mut(key.len()..).unwrap_or_default(), value);
                self.content_bytes = self.content_bytes + new - usize::from(old);
                return address;
            }
        } else if let Some(old) = self.boxed.value_mut(address.boxed_number())
            && old.len() == new
        {
            fill(old, value);
            return address;
        }
        self.remove(address);
        self.insert(key, value)
    }

    /// Removes the element at an address.
    #[inline]
    pub(super) fn remove(&mut self, address: Address) {
        let (number, offset) = address.in_page();
        let Some(page) = self.pages.get_mut(number) else {
            return self.remove_boxed(address);
        };
        let hole = page
            .bytes
            .get_mut(offset..)
            .and_then(|it| it.first_chunk_mut::<HOLE_BYTES>());
        let Some([first, second, next @ ..]) = hole else {
            return debug_assert!(false, "no element is at {address:?}");
        };
        debug_assert_ne!(*first, HOLE);
        let size = size_in_page(usize::from(*first), usize::from(*second));
        self.content_bytes -= usize::from(*first) + usize::from(*second);
        let units = size / UNIT_BYTES;
        (*first, *second) = (HOLE, units as u8);
        page.hole_bytes += size as u32;
        self.hole_bytes += size;
        self.element_bytes -= size;
        if self.holes.len() <= units {
            self.holes.resize(units + 1, NO_HOLE);
        }
        if let Some(head) = self.holes.get_mut(units).filter(|_| !page.is_draining) {
            *next = std::mem::replace(head, address).0.to_le_bytes();
        }
    }

    fn remove_boxed(&mut self, address: Address) {
        let bytes = self.boxed.remove(address.boxed_number());
        debug_assert!(bytes.is_some(), "no element is at {address:?}");
        self.content_bytes -= bytes.unwrap_or(0);
    }

    #[inline]
    fn take_hole(&mut self, size: usize) -> Option<Address> {
        let head = self.holes.get_mut(size / UNIT_BYTES)?;
        let (number, offset) = head.in_page();
        let page = self.pages.get_mut(number)?;
        let next = page.bytes.get(offset + LENGTHS_BYTES..)?.first_chunk()?;
        let next = Address(u32::from_le_bytes(*next));
        page.hole_bytes -= size as u32;
        self.hole_bytes -= size;
        Some(std::mem::replace(head, next))
    }

    /// Makes room at the end of the last page, or in a new one. `None` if there are no more addresses.
    #[inline]
    fn append(&mut self, size: usize) -> Option<Address> {
        self.has_unfit_holes |= self.hole_bytes * UNFIT_PARTS > self.element_bytes;
        let has_room = |page: &Page| page.bytes.len() + size <= PAGE_BYTES;
        let last = self
            .last
            .filter(|&last| self.pages.get(last).is_some_and(has_room));
        let number = last.or_else(|| self.add_page())?;
        let bytes = &mut self.pages.get_mut(number)?.bytes;
        let (offset, before) = (bytes.len(), bytes.capacity());
        if offset + size > before {
            let more = (self.element_bytes / GROWTH_PARTS).max(size);
            bytes.reserve_exact(more.min(PAGE_BYTES - offset));
            self.allocated_bytes += bytes.capacity() - before;
        }
        bytes.resize(offset + size, 0);
        Some(Address::new(number, offset))
    }

    fn add_page(&mut self) -> Option<usize> {
        self.last = self.vacant.pop();
        if self.last.is_none() && self.pages.len() < MAX_PAGES {
            self.last = Some(self.pages.len());
            self.pages.push(Page::default());
        }
        self.last
    }

    /// Whether [`Self::next_to_move`] has work.
    #[inline]
    pub(super) fn needs_compaction(&self) -> bool {
        self.has_many_holes() || !self.draining.is_empty() || self.boxed.next_to_move().is_some()
    }

    #[inline]
    fn has_many_holes(&self) -> bool {
        let is_shrunken = self.hole_bytes > SHRUNKEN_FACTOR * self.element_bytes;
        self.hole_bytes >= MIN_COMPACTION_BYTES && (is_shrunken || self.has_unfit_holes)
    }

    /// One step of a compaction: the elements that the caller must [`Self::relocate`] before it changes anything else.
    pub(super) fn next_to_move(&mut self) -> SmallVec<Address, STEP_ELEMENTS> {
        let mut found = self.next_in_page();
        if found.is_empty() {
            found.extend(self.boxed.next_to_move().map(Address::boxed));
        }
        found
    }

    fn next_in_page(&mut self) -> SmallVec<Address, STEP_ELEMENTS> {
        if self.draining.is_empty() && self.has_many_holes() {
            self.begin_compaction();
        }
        let mut found = SmallVec::new();
        let Some(&number) = self.draining.last() else {
            return found;
        };
        let page = self.pages.get(number).filter(|page| !page.is_all_holes());
        let bytes = page.map_or(&[][..], |page| &page.bytes);
        while found.len() < STEP_ELEMENTS
            && let Some(&[first, second, ..]) = bytes.get(self.drained_bytes..)
        {
            self.drained_bytes += match first {
                HOLE => usize::from(second) * UNIT_BYTES,
                _ => {
                    found.push(Address::new(number, self.drained_bytes));
                    size_in_page(first.into(), second.into())
                }
            };
        }
        if found.is_empty() {
            self.free_drained_page();
        }
        found
    }

    fn begin_compaction(&mut self) {
        // The lists lead through the pages that will go. Holes in the other pages are few, and wait for a later compaction.
        self.holes.clear();
        for (number, page) in self.pages.iter_mut().enumerate() {
            if page.hole_bytes as usize * SPARSE_PARTS > page.bytes.len() {
                page.is_draining = true;
                self.draining.push(number);
                self.last.take_if(|last| *last == number);
            }
        }
        self.has_unfit_holes = false;
    }

    fn free_drained_page(&mut self) {
        let Some(number) = self.draining.pop() else {
            return;
        };
        let page = self
            .pages
            .get_mut(number)
            .map(std::mem::take)
            .unwrap_or_default();
        debug_assert!(page.is_all_holes(), "the caller moves what it is given");
        self.allocated_bytes -= page.bytes.capacity();
        self.hole_bytes -= page.bytes.len();
        self.vacant.push(number);
        self.drained_bytes = 0;
        // The moved elements were appended beside the holes that are now gone.
        self.has_unfit_holes = false;
    }

    /// Moves an element of [`Self::next_to_move`]. `moved` gets the new address, while the old one is still valid too.
    pub(super) fn relocate(&mut self, old: Address, moved: impl FnOnce(&Self, Address)) {
        let Element { key, value } = self.get(old);
        let (key_len, value_len) = (key.len(), value.len());
        let new = if self.bytes_at(old).is_some() {
            let mut copy = [0; MAX_ELEMENT_BYTES];
            fill(&mut copy, &[key, value]);
            let (key, rest) = copy.split_at(key_len);
            self.insert(key, &[rest.split_at(value_len).0])
        } else if let Some(number) = self.boxed.copy(old.boxed_number()) {
            self.content_bytes += key_len + value_len;
            Address::boxed(number)
        } else {
            return;
        };
        moved(self, new);
        self.remove(old);
    }
}

impl Page {
    fn is_all_holes(&self) -> bool {
        self.hole_bytes as usize == self.bytes.len()
    }
}
