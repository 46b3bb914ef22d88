//! Moves the allocations of an entry, for [defragmentation](crate::dataset::defrag).

use std::sync::Arc;

use super::pointer::Form;
use super::{BoxedValue, Entry, SHARED_VEC_BYTES};
use crate::dataset::memory::collection::LargeValue;
use crate::types::{Block, Mover};

/// A collection up to this size is copied if any of its allocations should move. Even a small one would keep its page.
const CHEAP_COPY_BYTES: usize = 64 << 10;
/// A larger one is copied if at least its bytes divided by this should move.
const MOVED_PARTS: usize = 4;

impl Entry {
    /// Offers each allocation to `mover`, and copies those that it chooses. A value that a checkpoint or a reader shares stays, because a
    /// copy would double it.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        let large = match self.0.get_mut() {
            Form::Large(large) => large,
            Form::Packed(packed) => {
                if mover.moves(Block::of(packed)) {
                    *self = Self::flat(packed.key(), packed.parts(), packed.access.clone());
                }
                return;
            }
        };
        match &mut large.value {
            BoxedValue::Flat { bytes, .. } => relocate_bytes(bytes, mover),
            BoxedValue::Elements { object, .. } => relocate_collection(object, mover),
            BoxedValue::Shared { object, .. } => {
                if let Some(object) = Arc::get_mut(object) {
                    relocate_collection(object, mover);
                }
            }
            BoxedValue::Taken => {}
        }
        let blocks = [Block::of(large), Block::of(&*large.key)];
        if blocks.map(|block| mover.moves(block)).contains(&true) {
            let value = std::mem::replace(&mut large.value, BoxedValue::Taken);
            *self = Self::large(&large.key, value, large.expire_at_ms, large.access.clone());
        }
    }
}

fn relocate_bytes(shared: &mut Arc<Vec<u8>>, mover: &mut Mover<'_>) {
    let header = Block {
        bytes: SHARED_VEC_BYTES,
        ..Block::of(&**shared)
    };
    if let Some(bytes) = Arc::get_mut(shared) {
        mover.relocate(bytes);
        if mover.moves(header) {
            *shared = Arc::new(std::mem::take(bytes));
        }
    }
}

/// A collection moves as a whole. One that is not ordinary stays: even counting its allocations would hold the lock for too long.
fn relocate_collection(object: &mut LargeValue, mover: &mut Mover<'_>) {
    if !object.is_ordinary() {
        return;
    }
    let mut sparse_bytes = 0;
    object.visit_blocks(&mut |block| {
        if mover.offer(block) {
            sparse_bytes += block.bytes;
        }
    });
    let bytes = object.memory_bytes();
    let ignored_bytes = if bytes > CHEAP_COPY_BYTES {
        bytes / MOVED_PARTS
    } else {
        0
    };
    if sparse_bytes > ignored_bytes && mover.charge(bytes) {
        *object = object.duplicate();
    }
}
