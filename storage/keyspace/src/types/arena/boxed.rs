//! Long elements, each in an allocation of its own, by number.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Element, length};
use crate::types::Block;

/// The last element moves to a lower number while fewer than one number in this many is in use.
const SPARSE_PARTS: usize = 4;

#[derive(Clone)]
struct BoxedElement {
    key_len: usize,
    bytes: Box<[u8]>,
}

#[derive(Clone, Default)]
pub(super) struct BoxedElements {
    /// The last one is never `None`.
    elements: Vec<Option<BoxedElement>>,
    /// The unused numbers, and some beyond the end of `elements`. The lowest is used first.
    vacant: BinaryHeap<Reverse<u32>>,
    len: usize,
    bytes: usize,
}

impl BoxedElements {
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + size_of_val(&*self.elements) + size_of_val(self.vacant.as_slice())
    }

    pub(super) fn visit_blocks(&self, visit: &mut dyn FnMut(Block)) {
        visit(Block::of_vec(&self.elements));
        for element in self.elements.iter().flatten() {
            visit(Block::of(&*element.bytes));
        }
    }

    #[inline]
    pub(super) fn get(&self, number: usize) -> Option<Element<'_>> {
        let boxed = self.elements.get(number)?.as_ref()?;
        let (key, value) = boxed.bytes.split_at_checked(boxed.key_len)?;
        Some(Element { key, value })
    }

    pub(super) fn value_mut(&mut self, number: usize) -> Option<&mut [u8]> {
        let boxed = self.elements.get_mut(number)?.as_mut()?;
        boxed.bytes.get_mut(boxed.key_len..)
    }

    /// Adds an element, and returns its number.
    pub(super) fn insert(&mut self, key: &[u8], value: &[&[u8]]) -> usize {
        let mut bytes = Vec::with_capacity(key.len() + length(value));
        bytes.extend_from_slice(key);
        value.iter().for_each(|part| bytes.extend_from_slice(part));
        let (key_len, bytes) = (key.len(), bytes.into());
        self.put(BoxedElement { key_len, bytes })
    }

    /// Adds a copy of an element, and returns its number.
    pub(super) fn copy(&mut self, number: usize) -> Option<usize> {
        let copy = self.elements.get(number)?.clone()?;
        Some(self.put(copy))
    }

    fn put(&mut self, element: BoxedElement) -> usize {
        self.len += 1;
        self.bytes += element.bytes.len();
        if let Some(Reverse(number)) = self.vacant.pop()
            && let Some(place) = self.elements.get_mut(number as usize)
        {
            *place = Some(element);
            return number as usize;
        }
        self.vacant.clear();
        self.elements.push(Some(element));
        self.elements.len() - 1
    }

    /// Removes an element. Returns the length of its key and value.
    pub(super) fn remove(&mut self, number: usize) -> Option<usize> {
        let bytes = self.elements.get_mut(number)?.take()?.bytes.len();
        self.len -= 1;
        self.bytes -= bytes;
        self.vacant.push(Reverse(number as u32));
        while self.elements.pop_if(|last| last.is_none()).is_some() {}
        let end = self.elements.len();
        if end * SPARSE_PARTS < self.elements.capacity() {
            self.elements.shrink_to_fit();
            self.vacant
                .retain(|&Reverse(number)| (number as usize) < end);
            self.vacant.shrink_to_fit();
        }
        Some(bytes)
    }

    /// The element that keeps many unused numbers below it from being freed.
    #[inline]
    pub(super) fn next_to_move(&self) -> Option<usize> {
        (self.len * SPARSE_PARTS < self.elements.len()).then(|| self.elements.len() - 1)
    }
}
