//! Defragmentation: a pass over all allocations of the keys in memory, which copies those that the caller chooses.
//!
//! One live allocation keeps its whole page resident. The caller knows the allocator's pages. It counts the live bytes of each in a first
//! pass that moves nothing, and empties the sparse pages in a second pass.
//!
//! A move is not a write. It changes no access statistics, record, watch or index, and each replica makes its own.

use storage::ids::{ALL_DB_COUNT, SLOT_COUNT};

use super::Dataset;
use super::format::position::Position;
use super::format::record::PhysicalDb;
use crate::types::{Block, Mover};

/// One step does about as much work as copying this many bytes. It holds the lock for well under a millisecond.
const STEP_BYTES: usize = 256 << 10;

/// Where a pass resumes. The default is its beginning. Keys may change between two steps; an allocation may then be missed, or seen twice.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragCursor {
    db: u8,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    Keys(Position),
    Expiries(Option<(u64, Position)>),
}

impl Default for Stage {
    fn default() -> Self {
        Self::Keys(Position::FIRST)
    }
}

/// The result of one step of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragStep {
    /// `None` at the end of the pass.
    pub next: Option<DefragCursor>,
    /// The allocations that it has seen.
    pub blocks: u64,
    /// The allocations that it has moved. A collection counts as one.
    pub moved_blocks: u64,
    /// The keys that it has seen.
    pub keys: u64,
    /// The keys of which it has moved an allocation.
    pub moved_keys: u64,
}

impl Dataset {
    /// Takes one step of a pass: calls `is_sparse` for the next allocations, and moves those for which it returns true.
    pub fn defragment(
        &mut self,
        mut cursor: DefragCursor,
        is_sparse: &mut dyn FnMut(Block) -> bool,
    ) -> DefragStep {
        let (mut mover, mut step) = (Mover::new(is_sparse, STEP_BYTES), DefragStep::default());
        while cursor.db < ALL_DB_COUNT && !mover.is_spent() {
            let database = self.databases.of_mut(PhysicalDb(cursor.db));
            let next = match cursor.stage {
                Stage::Keys(at) if at.slot < SLOT_COUNT && database.resident > 0 => {
                    let next_hash = database.relocate_segment(at, &mut mover, |has_moved| {
                        step.keys += 1;
                        step.moved_keys += u64::from(has_moved);
                    });
                    let (slot, hash) = next_hash.map_or((at.slot + 1, 0), |hash| (at.slot, hash));
                    Some(Stage::Keys(Position { slot, hash }))
                }
                Stage::Keys(_) => Some(Stage::Expiries(None)),
                Stage::Expiries(after) => {
                    let after = database.expiry.relocate(after, &mut mover);
                    after.is_some().then_some(Stage::Expiries(after))
                }
            };
            cursor.db += u8::from(next.is_none());
            cursor.stage = next.unwrap_or_default();
        }
        DefragStep {
            next: (cursor.db < ALL_DB_COUNT).then_some(cursor),
            blocks: mover.offered,
            moved_blocks: mover.moved,
            ..step
        }
    }
}
