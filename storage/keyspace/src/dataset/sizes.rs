//! Counts keys by the size of their values, for INFO keysizes.
//!
//! The keys are walked when somebody asks. Running counts would cost each write time, and would have to be stored for cold keys.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use storage::Result;
use storage::ids::DbIndex;

use super::Dataset;
use super::cold::walk::{self, Range};
use super::format::position::Position;
use super::object::Object;
use crate::types::{Kind, len_of_meta};

/// One step reads about this much, and then lets writers go on.
const STEP_BYTES: usize = 1 << 20;
/// What a key counts for besides its bytes.
const KEY_BYTES: usize = 1024;

/// The number of keys for each type and size. A size is rounded down to a power of two, or is 0.
pub type SizeCounts = BTreeMap<(Kind, u64), u64>;

impl Dataset {
    /// Adds some keys from a cursor of SCAN on to `counts`. Returns the next cursor, or `None` at the end.
    pub fn count_sizes(
        &self,
        db: DbIndex,
        cursor: u64,
        counts: &mut SizeCounts,
    ) -> Result<Option<u64>> {
        let Some(start) = Position::from_cursor(cursor) else {
            return Ok(None);
        };
        let (db, mut bytes) = (self.physical(db), 0);
        for slot in self.owned_slots(db, start.slot) {
            let hash = if slot == start.slot { start.hash } else { 0 };
            let (range, mut next) = (Range::of_names(db, Position { slot, hash }, u32::MAX), None);
            let flow = walk::walk_slot(self, range, |hash, group| {
                for found in group {
                    let size = size_of_value(&found.object)
                        .checked_ilog2()
                        .map_or(0, |bits| 1 << bits);
                    *counts.entry((found.object.kind(), size)).or_default() += 1;
                    bytes += KEY_BYTES + found.flat_bytes();
                }
                next = Position { slot, hash }.next();
                match bytes < STEP_BYTES {
                    true => ControlFlow::Continue(()),
                    false => ControlFlow::Break(()),
                }
            })?;
            if flow.is_break() {
                return Ok(next.map(Position::cursor));
            }
        }
        Ok(None)
    }
}

/// The bytes of a string, or the elements of any other value.
fn size_of_value(object: &Object<'_>) -> u64 {
    if object.kind() != Kind::String {
        return object.element_count();
    }
    let of_cold_chunks = || len_of_meta(object.stored()?.meta().ok()?).ok();
    object
        .string_ref()
        .map(|string| string.len())
        .or_else(of_cold_chunks)
        .unwrap_or(0) as u64
}
