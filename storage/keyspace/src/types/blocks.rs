//! The allocations behind values, and how they are moved for [defragmentation](crate::dataset::defrag).

use std::collections::BTreeMap;

/// Larger allocations have pages of their own, which are not rounded up to a size class.
const LARGEST_CLASS_BYTES: usize = 512 << 10;
/// Each doubling of the size has two to the power of this many size classes.
const CLASS_BITS: u32 = 2;

/// The work of looking at one allocation, in bytes that could be copied in that time.
const VISIT_BYTES: usize = 256;

/// The memory that common allocators take for `bytes`.
#[inline]
pub(crate) fn size_class(bytes: usize) -> usize {
    match bytes {
        0..=64 => bytes.next_multiple_of(size_of::<usize>()),
        65..=LARGEST_CLASS_BYTES => {
            let unused_bits = (1 << (bytes.ilog2() - CLASS_BITS)) - 1;
            (bytes + unused_bits) & !unused_bits
        }
        _ => bytes,
    }
}

/// The memory of a leaf of the standard library's B-tree. It has room for 11 pairs, and a small header.
pub(crate) fn btree_leaf_bytes<K, V>() -> usize {
    size_class(11 * (size_of::<K>() + size_of::<V>()) + 16)
}

/// The first leaf of a tree, which is all of a small one.
pub(crate) fn btree_leaf<K, V>(tree: &BTreeMap<K, V>) -> Option<Block> {
    tree.keys().next().map(|first| Block {
        bytes: btree_leaf_bytes::<K, V>(),
        ..Block::of(first)
    })
}

/// One allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// An address inside it.
    pub address: usize,
    /// The size that was requested.
    pub bytes: usize,
}

impl Block {
    /// The allocation of a boxed object.
    pub(crate) fn of<T: ?Sized>(object: &T) -> Self {
        Self {
            address: std::ptr::from_ref(object).addr(),
            bytes: size_of_val(object),
        }
    }

    /// The allocation of a vector.
    pub(crate) fn of_vec<T>(items: &Vec<T>) -> Self {
        Self {
            address: items.as_ptr().addr(),
            bytes: items.capacity() * size_of::<T>(),
        }
    }
}

/// Decides which allocations move during one step, and limits the work of that step.
pub(crate) struct Mover<'a> {
    is_sparse: &'a mut dyn FnMut(Block) -> bool,
    budget_bytes: usize,
    work_bytes: usize,
    /// The allocations that were offered.
    pub(crate) offered: u64,
    /// The allocations and whole collections that were copied.
    pub(crate) moved: u64,
}

impl<'a> Mover<'a> {
    /// A step that moves the blocks for which `is_sparse` is true, with about as much work as copying `budget_bytes`.
    pub(crate) fn new(is_sparse: &'a mut dyn FnMut(Block) -> bool, budget_bytes: usize) -> Self {
        Self {
            is_sparse,
            budget_bytes,
            work_bytes: 0,
            offered: 0,
            moved: 0,
        }
    }

    /// Whether the step should end at the next place where it can resume.
    pub(crate) fn is_spent(&self) -> bool {
        self.work_bytes >= self.budget_bytes
    }

    /// Whether the block should move.
    pub(crate) fn offer(&mut self, block: Block) -> bool {
        if block.bytes == 0 {
            return false;
        }
        self.work_bytes += VISIT_BYTES;
        self.offered += 1;
        (self.is_sparse)(block)
    }

    /// Counts a copy of `bytes`. Returns false if the step is far beyond its budget: the next pass then makes the copy.
    pub(crate) fn charge(&mut self, bytes: usize) -> bool {
        const MOST_BUDGETS: usize = 16;
        let is_allowed = self.work_bytes < MOST_BUDGETS * self.budget_bytes;
        if is_allowed {
            self.work_bytes += bytes;
            self.moved += 1;
        }
        is_allowed
    }

    /// Whether the caller is to copy the block now.
    pub(crate) fn moves(&mut self, block: Block) -> bool {
        self.offer(block) && self.charge(block.bytes)
    }

    /// Gives a vector a new allocation of the same capacity, if its block should move.
    pub(crate) fn relocate<T>(&mut self, items: &mut Vec<T>) {
        if self.moves(Block::of_vec(items)) {
            let mut moved = Vec::with_capacity(items.capacity());
            moved.append(items);
            *items = moved;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::size_class;

    #[test]
    fn each_doubling_has_four_size_classes() {
        let requested = [0, 9, 65, 1024, 1025, 1900, 2100, 15_900, 600_000];
        let taken = [0, 16, 80, 1024, 1280, 2048, 2560, 16_384, 600_000];
        assert_eq!(requested.map(size_class), taken);
    }
}
