//! Small items in order, for the indexes of expiries.
//!
//! The nodes of a `BTreeSet` are little more than half full if items arrive in order, as times do. Here the items are in sorted arrays,
//! the *leaves*, which have little unused room.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::blocks::Mover;

/// A longer leaf is split. Removing its first item moves all others. Small in tests, so that few items make many leaves.
const LEAF_MAX_ITEMS: usize = if cfg!(test) { 8 } else { 64 };
/// A shorter leaf is merged into the one before it.
const LEAF_MIN_ITEMS: usize = LEAF_MAX_ITEMS / 4;
/// A full leaf grows by this many items.
const GROWTH_ITEMS: usize = LEAF_MAX_ITEMS / 8;

/// Items in ascending order; an item may be there several times.
#[derive(Clone)]
pub(crate) struct Multiset<T> {
    /// The items below all keys of `rest`.
    first: Vec<T>,
    /// Each leaf has the items from its key up to the next key.
    rest: BTreeMap<T, Vec<T>>,
    len: usize,
}

impl<T> Default for Multiset<T> {
    fn default() -> Self {
        Self {
            first: Vec::new(),
            rest: BTreeMap::new(),
            len: 0,
        }
    }
}

impl<T: Copy + Ord> Multiset<T> {
    /// Number of items.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The approximate bytes allocated: a quarter more than the items take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.len * (size_of::<T>() + size_of::<T>() / 4)
    }

    /// Offers the leaves after the item `after`, or all leaves, to `mover` until it is spent. Returns the argument for the next call, or
    /// `None` at the end.
    pub(crate) fn relocate(&mut self, after: Option<T>, mover: &mut Mover<'_>) -> Option<T> {
        if after.is_none() {
            mover.relocate(&mut self.first);
        }
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut leaves = self.rest.range_mut((start, Bound::Unbounded));
        leaves.find_map(|(key, leaf)| {
            mover.relocate(leaf);
            mover.is_spent().then_some(*key)
        })
    }

    /// The least item.
    #[inline]
    pub(crate) fn first(&self) -> Option<T> {
        let leaf = || self.rest.first_key_value()?.1.first();
        self.first.first().or_else(leaf).copied()
    }

    /// The greatest item.
    pub(crate) fn last(&self) -> Option<T> {
        let leaf = self.rest.last_key_value().map(|(_, leaf)| leaf);
        leaf.unwrap_or(&self.first).last().copied()
    }

    /// All items, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = T> {
        self.first
            .iter()
            .chain(self.rest.values().flatten())
            .copied()
    }

    /// The items from `start` on, in order.
    pub(crate) fn iter_from(&self, start: T) -> impl Iterator<Item = T> {
        let leaf = self.rest.range(..=start).next_back();
        let leaf = leaf.map_or(&self.first, |(_, leaf)| leaf);
        let later = self.rest.range((Bound::Excluded(start), Bound::Unbounded));
        let own = leaf.iter().skip(leaf.partition_point(|item| *item < start));
        own.chain(later.flat_map(|(_, leaf)| leaf)).copied()
    }

    /// The leaf in which an item belongs, and its key in `rest`.
    fn leaf_mut(&mut self, item: T) -> (Option<T>, &mut Vec<T>) {
        // New expiries nearly always belong in the last leaf.
        let last = self.rest.last_key_value().map(|(key, _)| *key);
        let found = match last.is_some_and(|key| key <= item) {
            true => self.rest.iter_mut().next_back(),
            false => self.rest.range_mut(..=item).next_back(),
        };
        match found {
            Some((key, leaf)) => (Some(*key), leaf),
            None => (None, &mut self.first),
        }
    }

    /// Adds an item.
    pub(crate) fn insert(&mut self, item: T) {
        self.len += 1;
        let (_, leaf) = self.leaf_mut(item);
        if leaf.len() == leaf.capacity() {
            leaf.reserve_exact(GROWTH_ITEMS);
        }
        leaf.insert(leaf.partition_point(|other| *other <= item), item);
        let upper = split(leaf);
        self.rest.extend(upper);
    }

    /// Removes an item once. True if it was there.
    pub(crate) fn remove(&mut self, item: T) -> bool {
        let (key, leaf) = self.leaf_mut(item);
        // A binary search would wait for one cache miss after the other. The processor prefetches for a scan.
        let Some(at) = leaf.iter().position(|other| *other == item) else {
            return false;
        };
        leaf.remove(at);
        if let Some(key) = key.filter(|_| leaf.len() < LEAF_MIN_ITEMS) {
            self.merge(key);
        } else if leaf.len() * 2 < leaf.capacity() {
            leaf.shrink_to(leaf.len().next_multiple_of(GROWTH_ITEMS));
        }
        self.len -= 1;
        true
    }

    /// Appends the leaf with this key to the one before it.
    fn merge(&mut self, key: T) {
        let short = self.rest.remove(&key).unwrap_or_default();
        let (_, leaf) = self.leaf_mut(key);
        leaf.reserve_exact(short.len());
        leaf.extend(short);
        let upper = split(leaf);
        self.rest.extend(upper);
    }
}

/// Takes the upper half of a full leaf, and returns it with its key. Equal items stay together.
fn split<T: Copy + Ord>(leaf: &mut Vec<T>) -> Option<(T, Vec<T>)> {
    if leaf.len() < LEAF_MAX_ITEMS {
        return None;
    }
    let middle = *leaf.get(leaf.len() / 2)?;
    let cut = match leaf.partition_point(|item| *item < middle) {
        0 => leaf.partition_point(|item| *item == middle),
        cut => cut,
    };
    let key = *leaf.get(cut)?;
    let upper = leaf.split_off(cut);
    leaf.shrink_to_fit();
    Some((key, upper))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn is_a_sorted_vector(range in 1..200u8, steps in proptest::collection::vec((0..5u8, any::<u8>()), 0..500)) {
            let (mut set, mut model) = (Multiset::default(), Vec::new());
            for (action, number) in steps {
                let item = number % range;
                match (action, model.binary_search(&item)) {
                    (0..3, Ok(at) | Err(at)) => {
                        set.insert(item);
                        model.insert(at, item);
                    }
                    (_, Ok(at)) => prop_assert!(set.remove(model.remove(at))),
                    (_, Err(_)) => prop_assert!(!set.remove(item)),
                }
                prop_assert!(set.iter_from(item).eq(model.iter().copied().filter(|other| *other >= item)));
            }
            while !model.is_empty() {
                prop_assert_eq!(set.iter().collect::<Vec<_>>(), &model[..]);
                prop_assert_eq!((set.len(), set.first(), set.last()), (model.len(), model.first().copied(), model.last().copied()));
                prop_assert!(set.remove(model.remove(usize::from(range) % model.len())));
            }
            prop_assert_eq!((set.first(), set.last(), set.first.capacity(), set.rest.len()), (None, None, 0, 0));
        }
    }

    #[test]
    fn items_in_order_fill_their_leaves() {
        let mut set = Multiset::default();
        (0..1000).for_each(|item| set.insert(item));
        let room: usize = set
            .rest
            .values()
            .chain([&set.first])
            .map(Vec::capacity)
            .sum();
        assert!(room <= 1000 + GROWTH_ITEMS, "{room}");
    }
}
